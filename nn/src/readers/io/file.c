/* SPDX-License-Identifier: MIT */
/*
 * Reads files strictly and replaces them atomically: what every format of nn stands on.
 */

/* For O_TMPFILE. */
#define _GNU_SOURCE

#include "file.h"
#include "../../base/fail.h"
#include "gunzip.h"
#include "nn/data.h"

#include <assert.h>

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <nn/internal/file_guard.h>
#include <nn/shares.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <time.h>
#include <unistd.h>

#include <zlib.h>

enum {
    PATH_SHOWN = 200, /* of a path in an error: the end is the telling part */
    REASON_BYTES = 400,
    UNPACK_CHUNK = 1 << 24,
    GZIP_RATIO = 4,               /* a first guess: that of images */
    IO_CHUNK = 1 << 30,           /* Linux moves at most 2 GiB a call */
    TEMPORARY_TRIES = 1000,       /* names left behind by killed processes before we give up */
    PATH_BYTES = NN_PATH_MAX + 32 /* with the temporary name */
};

int file_fail(struct nn_error *error, int code, const char *path, const char *reason, ...)
{
    char text[REASON_BYTES];
    size_t len = strlen(path);
    va_list args;

    va_start(args, reason);
    vsnprintf(text, sizeof text, reason, args);
    va_end(args);
    const size_t left = sizeof error->text - sizeof "...: " - strlen(text);
    const size_t shown = left < PATH_SHOWN ? left : PATH_SHOWN,
                 skip = len > shown ? len - shown : 0;
    return nn_fail(error, code, NULL, "%s%s: %s", skip > 0 ? "..." : "", path + skip, text);
}

bool file_has_suffix(const char *path, const char *suffix)
{
    const size_t len = strlen(path), tail = strlen(suffix);

    return len >= tail && strcasecmp(path + len - tail, suffix) == 0;
}

bool file_peek(const char *path, void *bytes, unsigned len)
{
    return file_peek_up_to(path, bytes, len) == len;
}

size_t file_peek_up_to(const char *path, void *bytes, unsigned len)
{
    struct file_in file = {.fd = -1};

    if (file_open(&file, path, NULL))
        return 0;
    gzFile gz = gzdopen(file.fd, "rb");
    if (!gz) {
        file_close(&file);
        return 0;
    }
    const int got = gzread(gz, bytes, len);
    gzclose(gz);
    return got > 0 ? (size_t)got : 0;
}

int file_check_expansion(uint64_t packed, uint64_t unpacked, const char *path,
                         struct nn_error *error)
{
    /* Sparse data reaches ratios of several hundred; only constant bytes exceed 1000. */
    static const struct {
        unsigned mib, ratio;
    } limits[] = {{256, 1000}, {2048, 200}, {16384, 20}};

    for (size_t i = 0; i < sizeof limits / sizeof *limits; i++) {
        if (unpacked > (uint64_t)limits[i].mib << 20 && unpacked / limits[i].ratio > packed) {
            return file_fail(
                error, NN_EFORMAT, path,
                "exceeds the decompression limit (a ratio of %u above %u MiB); decompress it first",
                limits[i].ratio, limits[i].mib);
        }
    }
    return NN_OK;
}

int file_open(struct file_in *file, const char *path, struct nn_error *error)
{
    struct stat info;
    /* Without O_NONBLOCK a pipe would hold us until somebody writes into it. */
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    if (fd < 0)
        return file_fail(error, NN_EIO, path, "%s", strerror(errno));
    if (fstat(fd, &info) < 0) {
        file_fail(error, NN_EIO, path, "%s", strerror(errno));
        goto out;
    }
    if (!S_ISREG(info.st_mode)) {
        file_fail(error, NN_EIO, path, "is %s, not a file",
                  S_ISDIR(info.st_mode) ? "a directory" : "a device or a pipe");
        goto out;
    }
    *file = (struct file_in){.path = path, .len = (uint64_t)info.st_size, .fd = fd};
    return NN_OK;
out:
    close(fd);
    return NN_EIO;
}

void file_close(struct file_in *file)
{
    close(file->fd);
    file->fd = -1;
}

int file_read(struct file_in *file, void *bytes, size_t len, const char *what,
              struct nn_error *error)
{
    char *to = bytes;
    size_t done = 0;

    while (done < len) {
        size_t want = len - done < IO_CHUNK ? len - done : IO_CHUNK;
        ssize_t got = pread(file->fd, to + done, want, (off_t)file->at);

        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0)
            return file_fail(error, NN_EIO, file->path, "%s", strerror(errno));
        if (got == 0)
            return file_fail(error, NN_EFORMAT, file->path,
                             "truncated: ends %zu bytes before the end of the %s", len - done,
                             what);
        done += (size_t)got;
        file->at += (uint64_t)got;
    }
    return NN_OK;
}

static int unpack(struct file_bytes *out, const struct file_in *file, gzFile gz,
                  struct nn_error *error)
{
    size_t room = 0;
    const char *text;
    int got, code;

    do {
        if (out->len == room) {
            room = room > 0 ? 2 * room : (size_t)file->len * GZIP_RATIO;
            uint8_t *grown = realloc(out->at, room);
            if (!grown)
                return file_fail(error, NN_ENOMEM, file->path,
                                 "not enough memory to decompress it");
            out->at = grown;
        }
        got = gzread(gz, out->at + out->len,
                     (unsigned)(room - out->len < UNPACK_CHUNK ? room - out->len : UNPACK_CHUNK));
        out->len += got > 0 ? (size_t)got : 0;
        if (file_check_expansion((uint64_t)gzoffset(gz), out->len, file->path, error))
            return NN_EFORMAT;
    } while (got > 0);
    text = gzerror(gz, &code);
    if (code == Z_OK && out->len > 0)
        return NN_OK;
    return file_fail(error, code == Z_ERRNO ? NN_EIO : NN_EFORMAT, file->path,
                     "corrupt gzip stream (%s)", *text ? text : "no data");
}

static _Thread_local const struct nn_file_guard *thread_guard;

void nn_set_file_guard(const struct nn_file_guard *guard)
{
    thread_guard = guard;
}

const struct nn_contents *file_in_memory(const char *path)
{
    for (size_t i = 0; thread_guard && i < thread_guard->contents_count; i++) {
        if (strcmp(thread_guard->contents[i].name, path) == 0)
            return &thread_guard->contents[i];
    }
    return NULL;
}

static int map_file(struct file_bytes *out, const struct file_in *file, struct nn_error *error)
{
    void *bytes = mmap(NULL, (size_t)file->len, PROT_READ, MAP_PRIVATE, file->fd, 0);

    if (bytes == MAP_FAILED)
        return file_fail(error, NN_EIO, file->path, "cannot be mapped: %s", strerror(errno));
    *out = (struct file_bytes){.at = bytes, .len = (size_t)file->len, .mapped = true};
    return NN_OK;
}

static int take_guarded(struct file_bytes *out, struct file_in *file, struct nn_error *error)
{
    const size_t len = (size_t)file->len;
    const void *mapped = NULL;

    if (thread_guard->map(thread_guard->context, file->path, file->fd, len, &mapped))
        return file_no_memory(error, file->path);
    if (mapped) {
        /* NOLINTNEXTLINE(performance-no-int-to-ptr): mapped bytes are never written. */
        uint8_t *at = (uint8_t *)(uintptr_t)mapped;

        *out = (struct file_bytes){.at = at, .len = len, .mapped = true, .borrowed = true};
        return NN_OK;
    }
    *out = (struct file_bytes){.at = malloc(len), .len = len};
    if (!out->at)
        return file_no_memory(error, file->path);
    file->at = 0;
    const int err = file_read(file, out->at, len, "file", error);

    if (err)
        file_unload(out);
    return err;
}

int file_load(struct file_bytes *out, struct file_in *file, struct nn_error *error)
{
    struct file_bytes bytes = {.at = NULL};
    gzFile gz;

    if (file->len == 0)
        return file_fail(error, NN_EFORMAT, file->path, "truncated: the file is empty");
    int err = thread_guard ? take_guarded(&bytes, file, error) : map_file(&bytes, file, error);

    if (err)
        return err;
    if (bytes.len < 2 || bytes.at[0] != 0x1f || bytes.at[1] != 0x8b) {
        *out = bytes;
        return NN_OK;
    }
    struct file_bytes unpacked = {.mapped = false};

    unpacked.at = nn_gunzip(bytes.at, bytes.len, &unpacked.len);
    file_unload(&bytes);
    if (unpacked.at) {
        *out = unpacked;
        return NN_OK;
    }
    gz = gzdopen(dup(file->fd), "rb");
    if (!gz)
        return file_fail(error, NN_ENOMEM, file->path, "not enough memory to decompress it");
    err = unpack(&bytes, file, gz, error);
    gzclose(gz);
    if (err)
        file_unload(&bytes);
    else
        *out = bytes;
    return err;
}

int file_load_path(struct file_bytes *out, const char *path, struct nn_error *error)
{
    struct file_in file = {.path = path, .fd = -1};
    int err = file_open(&file, path, error);

    if (err)
        return err;
    err = file_load(out, &file, error);
    file_close(&file);
    return err;
}

void file_release(const struct file_bytes *bytes, size_t *from, size_t to)
{
    to -= to % (size_t)sysconf(_SC_PAGESIZE);
    if (bytes->mapped && !bytes->borrowed)
        madvise(bytes->at + *from, to - *from, MADV_DONTNEED);
    *from = to;
}

static enum nn_share share_of(const struct statfs *system)
{
    switch ((uint32_t)system->f_type) {
    case 0xff534d42: /* SMB 1 */
    case 0xfe534d42: /* SMB 2 and 3 */
        return NN_SHARE_SMB;
    case 0x00006969: /* NFS */
    case 0x65735546: /* FUSE: sshfs, virtiofs and object stores */
    case 0x01021997: /* 9P, which WSL uses for Windows drives */
    case 0x00c36400: /* Ceph */
    case 0x5346414f: /* AFS */
    case 0x0bd00bd0: /* Lustre */
    case 0x47504653: /* GPFS */
    case 0x19830326: /* BeeGFS */
        return NN_SHARE_OTHER;
    default:
        return NN_SHARE_NONE;
    }
}

static void fetch_times(const char *path)
{
#ifdef STATX_MTIME
    struct statx ignored;

    statx(AT_FDCWD, path, AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &ignored);
#else
    (void)path;
#endif
}

/* SMB's client closes a file a second after its writer did, and the server then sets the time once
 * more.  A flush, even by a reader, makes it do so now, whatever the two clocks say. */
static void finish_smb_writes(const char *path)
{
    struct file_in file = {.fd = -1};

    if (file_open(&file, path, NULL))
        return;
    fsync(file.fd);
    file_close(&file);
}

void nn_file_settle(const char *path)
{
    struct statfs system;

    if (statfs(path, &system) == 0 && share_of(&system) == NN_SHARE_SMB)
        finish_smb_writes(path);
    fetch_times(path);
}

struct file_stamp file_stamp(const char *path)
{
    struct stat info;

    if (!path || file_in_memory(path))
        return (struct file_stamp){.inode = 0};
    nn_file_settle(path);
    if (stat(path, &info) < 0 || !S_ISREG(info.st_mode))
        return (struct file_stamp){.inode = 0};
    const uint64_t modified_ns =
        (uint64_t)info.st_mtim.tv_sec * 1000000000 + (uint64_t)info.st_mtim.tv_nsec;
    return (struct file_stamp){info.st_ino, (uint64_t)info.st_size, modified_ns};
}

int file_check_stamp(const char *path, struct file_stamp stamp, struct nn_error *error)
{
    const struct file_stamp now = file_stamp(path);
    const bool differs = now.len != stamp.len || now.modified_ns != stamp.modified_ns;

    if (path && now.inode == stamp.inode && differs)
        return file_fail(error, NN_EIO, path, "was modified while it was being read");
    return NN_OK;
}

static int write_all(int fd, const struct file_span *span)
{
    const char *from = span->bytes;
    size_t done = 0;

    while (done < span->len) {
        size_t want = span->len - done < IO_CHUNK ? span->len - done : IO_CHUNK;
        ssize_t put = write(fd, from + done, want);

        if (put < 0 && errno == EINTR)
            continue;
        if (put < 0)
            return -1;
        done += (size_t)put;
    }
    return 0;
}

/* ".gradwire-PID-TRY.tmp" beside it: short, so that `path` may be as long as a name can be. */
static int temporary_name(char name[PATH_BYTES], const char *path, int try)
{
    const char *slash = strrchr(path, '/');
    int dir = slash ? (int)(slash + 1 - path) : 0;
    int len =
        snprintf(name, PATH_BYTES, "%.*s.gradwire-%ld-%d.tmp", dir, path, (long)getpid(), try);

    if (len >= 0 && len < PATH_BYTES)
        return 0;
    errno = ENAMETOOLONG;
    return -1;
}

/* Opens a file beside it that nobody else has. */
static int open_temporary(char name[PATH_BYTES], const char *path, mode_t mode)
{
    int fd = -1;

    for (int try = 0; try < TEMPORARY_TRIES; try++) {
        if (temporary_name(name, path, try) < 0)
            return -1;
        fd = open(name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
        if (fd >= 0 || errno != EEXIST)
            return fd;
    }
    return fd;
}

static void parent_of(char parent[PATH_BYTES], const char *path)
{
    const char *slash = strrchr(path, '/');
    size_t len = slash ? (size_t)(slash - path) : 0;

    assert(len + 1 < PATH_BYTES);
    if (len > 0)
        memcpy(parent, path, len);
    else
        parent[len++] = slash ? '/' : '.';
    parent[len] = '\0';
}

/* Errors that say no to the way and not to the file: of file systems, of a missing /proc. */
static bool is_unsupported(int code)
{
    return code == EOPNOTSUPP || code == EISDIR || code == EINVAL || code == ENOENT ||
           code == EPERM || code == ENOSYS;
}

static int open_nameless(const char *path, mode_t mode)
{
    char parent[PATH_BYTES];

    parent_of(parent, path);
    return open(parent, O_WRONLY | O_TMPFILE | O_CLOEXEC, mode);
}

/* Gives what was opened without a name one beside path. */
static int give_name(int fd, char name[PATH_BYTES], const char *path)
{
    char self[32];

    snprintf(self, sizeof self, "/proc/self/fd/%d", fd);
    for (int try = 0; try < TEMPORARY_TRIES; try++) {
        if (temporary_name(name, path, try) < 0)
            break;
        if (linkat(AT_FDCWD, self, AT_FDCWD, name, AT_SYMLINK_FOLLOW) == 0)
            return 0;
        if (errno != EEXIST)
            break;
    }
    return -1;
}

/* Makes the rename itself durable.  Some file systems cannot sync a directory: EINVAL. */
static int sync_parent(const char *path)
{
    char parent[PATH_BYTES];
    int status = 0;
    int fd;

    parent_of(parent, path);
    fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return -1;
    if (fsync(fd) < 0 && errno != EINVAL)
        status = -1;
    close(fd);
    return status;
}

/* Everything between opening and renaming; errno says what failed. */
static int fill_temporary(int fd, const struct file_span *spans, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (write_all(fd, &spans[i]) < 0)
            return -1;
    }
    return fsync(fd);
}

/* close may be the first to hear of a full disk (NFS). */
static int close_after(int fd, int status)
{
    int saved = errno;

    if (close(fd) < 0 && status == 0)
        return -1;
    errno = saved;
    return status;
}

/* The whole file, and only then its name: a process that is ended before leaves nothing behind.
 * 1: that cannot be done here, and the name has to be first; -1: it failed. */
static int write_nameless(char name[PATH_BYTES], const char *path, const struct file_span *spans,
                          size_t count, mode_t mode)
{
    int fd = open_nameless(path, mode);
    int status;

    if (fd < 0)
        return is_unsupported(errno) ? 1 : -1;
    status = fill_temporary(fd, spans, count);
    if (status == 0 && give_name(fd, name, path) < 0) {
        status = is_unsupported(errno) ? 1 : -1;
        name[0] = '\0';
    }
    return close_after(fd, status);
}

static int write_named(char name[PATH_BYTES], const char *path, const struct file_span *spans,
                       size_t count, mode_t mode)
{
    int fd = open_temporary(name, path, mode);
    int status;

    if (fd < 0) {
        name[0] = '\0';
        return -1;
    }
    status = fill_temporary(fd, spans, count);
    return close_after(fd, status);
}

enum nn_share nn_share_of(int fd)
{
    struct statfs system;

    return fstatfs(fd, &system) == 0 ? share_of(&system) : NN_SHARE_NONE;
}

static bool is_file_on_smb(const char *path)
{
    struct statfs system;
    struct stat info;

    if (lstat(path, &info) < 0 || !S_ISREG(info.st_mode) || statfs(path, &system) < 0)
        return false;
    return share_of(&system) == NN_SHARE_SMB;
}

/* A plain rename cannot be tried first: when SMB refuses it, Linux has already deleted `to`. */
int nn_file_move(const char *from, const char *to)
{
    char parent[PATH_BYTES], aside[PATH_BYTES + 32];
    struct timespec now;

    if (!is_file_on_smb(to))
        return rename(from, to);
    if (strlen(to) >= NN_PATH_MAX) {
        errno = ENAMETOOLONG;
        return -1;
    }
    /* An earlier name may still be taken by a deleted file, which no call shows. */
    timespec_get(&now, TIME_UTC);
    parent_of(parent, to);
    snprintf(aside, sizeof aside, "%s/.gradwire-%x-%x.old", parent, (unsigned)getpid(),
             (unsigned)now.tv_nsec);
    if (rename(to, aside) < 0)
        return errno == ENOENT ? rename(from, to) : -1;
    if (rename(from, to) == 0) {
        unlink(aside);
        return 0;
    }
    const int saved = errno;
    rename(aside, to);
    errno = saved;
    return -1;
}

static int replace(const char *path, const struct file_span *spans, size_t count, mode_t mode,
                   struct nn_error *error)
{
    char name[PATH_BYTES] = ""; /* while there is a file of that name */
    struct stat info;
    int status;

    /* A rename over /dev/null would replace the device. */
    if (stat(path, &info) == 0 && !S_ISREG(info.st_mode))
        return file_fail(error, NN_EIO, path, "exists and is not a regular file");
    status = write_nameless(name, path, spans, count, mode);
    if (status > 0)
        status = write_named(name, path, spans, count, mode);
    if (status == 0)
        status = nn_file_move(name, path);
    if (status < 0) {
        int saved = errno;

        if (name[0])
            unlink(name);
        return file_fail(error, NN_EIO, path, "cannot be written: %s", strerror(saved));
    }
    if (sync_parent(path) < 0)
        return file_fail(error, NN_EIO, path, "cannot be synced to disk: %s", strerror(errno));
    return NN_OK;
}

int file_replace(const char *path, const struct file_span *spans, size_t count,
                 struct nn_error *error)
{
    return replace(path, spans, count, 0666, error);
}

int file_replace_private(const char *path, const struct file_span *spans, size_t count,
                         struct nn_error *error)
{
    return replace(path, spans, count, 0600, error);
}

int nn_file_write(const char *path, const void *bytes, size_t len, struct nn_error *error)
{
    return file_replace(path, &(struct file_span){bytes, len}, 1, error);
}
