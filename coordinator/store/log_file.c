/* SPDX-License-Identifier: MIT */
#include <coordinator/store/log_file.h>

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

void log_file_init(struct log_file *log, int fd, off_t len)
{
    *log = (struct log_file){.is_open = true, .fd = fd, .len = len};
}

void log_file_close(struct log_file *log)
{
    if (log->is_open)
        close(log->fd);
    free(log->pending);
    *log = (struct log_file){.is_open = false};
}

bool log_file_append(struct log_file *log, const char *line)
{
    const size_t len = strlen(line), total = log->pending_len + len;

    assert(log->is_open);
    if (total >= log->pending_cap) {
        char *larger = total < LOG_FILE_PENDING_MAX ? realloc(log->pending, 2 * total + 1) : NULL;

        if (!larger)
            return false;
        log->pending = larger;
        log->pending_cap = 2 * total + 1;
    }
    memcpy(log->pending + log->pending_len, line, len + 1);
    log->pending_len = total;
    log_file_flush(log);
    return true;
}

/* 0 or an errno. */
static int write_pending(struct log_file *log)
{
    if (log->has_tail && ftruncate(log->fd, log->len) < 0)
        return errno;
    log->has_tail = false;
    for (size_t done = 0; done < log->pending_len;) {
        const ssize_t written =
            pwrite(log->fd, log->pending + done, log->pending_len - done, log->len + (off_t)done);
        const int error = written < 0 ? errno : EIO;

        if (written > 0) {
            done += (size_t)written;
        } else if (error != EINTR) {
            log->has_tail = done > 0 && ftruncate(log->fd, log->len) < 0;
            return error;
        }
    }
    log->len += (off_t)log->pending_len;
    log->pending_len = 0;
    return 0;
}

bool log_file_flush(struct log_file *log)
{
    log->error = write_pending(log);
    return log->error == 0;
}

void log_file_cut(struct log_file *log, off_t len)
{
    assert(len >= 0);
    if (len <= log->len) {
        log->has_tail |= len < log->len;
        log->len = len;
    }
    assert((size_t)(len - log->len) <= log->pending_len);
    log->pending_len = (size_t)(len - log->len);
    log_file_flush(log);
}

static ssize_t read_log(void *cookie, char *out, size_t cap)
{
    struct log_file *log = cookie;
    const bool is_in_file = log->read_at < log->len;
    const off_t end = is_in_file ? log->len : log->len + (off_t)log->pending_len;
    const size_t left = (size_t)(end - log->read_at);
    ssize_t len = (ssize_t)(left < cap ? left : cap);

    if (is_in_file)
        len = pread(log->fd, out, (size_t)len, log->read_at);
    else if (len > 0)
        memcpy(out, log->pending + (log->read_at - log->len), (size_t)len);
    if (len > 0)
        log->read_at += len;
    return len;
}

static int tell_position(void *cookie, off64_t *offset, int whence)
{
    if (whence != SEEK_CUR || *offset != 0) {
        errno = ESPIPE;
        return -1;
    }
    *offset = ((const struct log_file *)cookie)->read_at;
    return 0;
}

FILE *log_file_reader(struct log_file *log)
{
    log->read_at = 0;
    return fopencookie(log, "r", (cookie_io_functions_t){.read = read_log, .seek = tell_position});
}
