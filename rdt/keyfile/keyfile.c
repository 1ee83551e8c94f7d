/* SPDX-License-Identifier: MIT */
/* The functions of rdt/key.h that read and write files. */
#define _GNU_SOURCE
#include <rdt/key.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    FILE_MAX = RDT_SECRET_MAX + 64, /* with white space at its end */
    PROBLEM_MAX = 128,
    LINE_LEN = 2 * RDT_KEY_BYTES + 1,
};

static int fail(int err, const char *path, const char *problem, char *why, size_t why_cap)
{
    if (why)
        snprintf(why, why_cap, "%s: %s", path, err == RDT_ESYS ? strerror(errno) : problem);
    return err;
}

static bool write_key(int fd)
{
    uint8_t key[RDT_KEY_BYTES];
    char line[LINE_LEN + 1];
    bool is_written;

    if (getrandom(key, sizeof key, 0) != (ssize_t)sizeof key)
        return false;
    for (size_t i = 0; i < sizeof key; i++)
        snprintf(line + 2 * i, sizeof line - 2 * i, "%02x\n", key[i]);
    errno = ENOSPC; /* for a short write */
    is_written = write(fd, line, LINE_LEN) == LINE_LEN && fsync(fd) == 0;
    rdt_wipe(key, sizeof key);
    rdt_wipe(line, sizeof line);
    return is_written;
}

int rdt_key_create(const char *path, char *why, size_t why_cap)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    int err = 0;

    if (fd < 0)
        return fail(RDT_ESYS, path, "", why, why_cap);
    if (!write_key(fd)) {
        err = fail(RDT_ESYS, path, "", why, why_cap);
        unlink(path);
    }
    close(fd);
    return err;
}

int rdt_key_read(uint8_t key[RDT_KEY_BYTES], const char *path, char *why, size_t why_cap)
{
    uint8_t secret[RDT_SECRET_MAX];
    const int len = rdt_secret_read(secret, path, why, why_cap);
    int err;

    if (len < 0)
        return len;
    err = rdt_key_derive(key, secret, (size_t)len);
    rdt_wipe(secret, sizeof secret);
    return err ? fail(err, path, "not enough memory to derive the key", why, why_cap) : 0;
}

bool rdt_key_warning(const char *path, char *why, size_t why_cap)
{
    struct stat status;

    if (stat(path, &status) < 0 || !S_ISREG(status.st_mode) ||
        status.st_mode & (S_IROTH | S_IWOTH) || !(status.st_mode & (S_IRGRP | S_IWGRP)))
        return false;
    if (why) {
        snprintf(why, why_cap, "%s: mode %04o gives its group access; run chmod 600 on it", path,
                 (unsigned)status.st_mode & 07777u);
    }
    return true;
}

static int check_length(long long len, char problem[PROBLEM_MAX])
{
    const char *fault = len > RDT_SECRET_MAX ? "too long" : "too short";

    if (len >= RDT_SECRET_MIN && len <= RDT_SECRET_MAX)
        return (int)len;
    snprintf(problem, PROBLEM_MAX, "the secret is %s: %lld bytes (allowed: %d to %d bytes)",
             len == 0 ? "empty" : fault, len, RDT_SECRET_MIN, RDT_SECRET_MAX);
    return RDT_EINVAL;
}

static int check_file(int fd, char problem[PROBLEM_MAX])
{
    struct stat status;

    if (fstat(fd, &status) < 0)
        return RDT_ESYS;
    if (!S_ISREG(status.st_mode)) {
        snprintf(problem, PROBLEM_MAX, "not a regular file");
        return RDT_EINVAL;
    }
    if (status.st_mode & (S_IROTH | S_IWOTH)) {
        snprintf(problem, PROBLEM_MAX, "mode %04o gives all users access; run chmod 600 on it",
                 (unsigned)status.st_mode & 07777u);
        return RDT_EINVAL;
    }
    return status.st_size > FILE_MAX ? check_length(status.st_size, problem) : 0;
}

static bool is_space(uint8_t byte)
{
    return byte == '\n' || byte == '\r' || byte == ' ' || byte == '\t';
}

static int read_secret(int fd, uint8_t secret[RDT_SECRET_MAX], char problem[PROBLEM_MAX])
{
    uint8_t bytes[FILE_MAX + 1];
    size_t len = 0;
    ssize_t got;
    int result;

    do {
        got = read(fd, bytes + len, sizeof bytes - len);
        if (got > 0)
            len += (size_t)got;
    } while ((got > 0 && len < sizeof bytes) || (got < 0 && errno == EINTR));
    while (len > 0 && is_space(bytes[len - 1]))
        len--;
    result = got < 0 ? RDT_ESYS : check_length((long long)len, problem);
    if (result > 0)
        memcpy(secret, bytes, len);
    rdt_wipe(bytes, sizeof bytes);
    return result;
}

int rdt_secret_read(uint8_t secret[RDT_SECRET_MAX], const char *path, char *why, size_t why_cap)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO must not block */
    char problem[PROBLEM_MAX] = "";
    int result = fd < 0 ? RDT_ESYS : check_file(fd, problem);

    if (result == 0)
        result = read_secret(fd, secret, problem);
    if (result < 0)
        fail(result, path, problem, why, why_cap);
    if (fd >= 0)
        close(fd);
    return result;
}
