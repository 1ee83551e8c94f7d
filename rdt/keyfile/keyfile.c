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
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    FILE_MAX = RDT_SECRET_MAX + 64, /* with white space at its end */
    PROBLEM_MAX = 128,
    LINE_LEN = 2 * RDT_KEY_BYTES + 1,
};

enum access { ACCESS_PRIVATE, ACCESS_WARNED, ACCESS_REFUSED };

static const uint32_t tmpfs_magic = 0x01021994, ramfs_magic = 0x858458f6;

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

/*
 * Kubernetes and systemd provide a secret as root's file on a read-only mount in memory.  The mount
 * decides who sees it, and its mode is commonly 0644 or 0440.  A file on any other read-only mount
 * may be exposed at its source, which cannot be seen or changed from here.
 */
static enum access judge_access(int fd, const struct stat *status, char problem[PROBLEM_MAX])
{
    const unsigned mode = status->st_mode & 07777u;
    const bool is_open_to_all = mode & (S_IROTH | S_IWOTH), is_roots = status->st_uid == 0;
    struct statfs mount;

    if (!is_open_to_all && !(mode & (S_IRGRP | S_IWGRP)))
        return ACCESS_PRIVATE;
    const bool is_read_only = fstatfs(fd, &mount) == 0 && (mount.f_flags & ST_RDONLY);
    const bool is_mounted_secret =
        is_read_only && is_roots &&
        ((uint32_t)mount.f_type == tmpfs_magic || (uint32_t)mount.f_type == ramfs_magic);
    /* Root lets this user read it through a group, or an ACL, whose mask shows as the group's. */
    const bool is_granted = is_roots && geteuid() != 0 && !is_open_to_all && !(mode & S_IWGRP);

    snprintf(problem, PROBLEM_MAX, "mode %04o gives %s access; run chmod 600 on %s", mode,
             is_open_to_all ? "all users" : "its group",
             is_read_only ? "the source of this read-only mount" : "it");
    if ((mode & S_IWOTH) || (is_open_to_all && !is_read_only))
        return ACCESS_REFUSED;
    return is_mounted_secret || is_granted ? ACCESS_PRIVATE : ACCESS_WARNED;
}

bool rdt_key_warning(const char *path, char *why, size_t why_cap)
{
    const int fd = open(path, O_PATH | O_CLOEXEC);
    char problem[PROBLEM_MAX];
    struct stat status;

    if (fd < 0)
        return false;
    const bool warns = fstat(fd, &status) == 0 && S_ISREG(status.st_mode) &&
                       judge_access(fd, &status, problem) == ACCESS_WARNED;
    close(fd);
    if (warns && why)
        snprintf(why, why_cap, "%s: %s", path, problem);
    return warns;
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
    if (judge_access(fd, &status, problem) == ACCESS_REFUSED)
        return RDT_EINVAL;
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
