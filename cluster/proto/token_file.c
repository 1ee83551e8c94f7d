/* SPDX-License-Identifier: MIT */
/* A token from a file that must be fit to hold one. */
#define _GNU_SOURCE /* O_CLOEXEC */

#include <cluster/proto/token.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FILE_MAX = TOKEN_MAX + 64 }; /* with white space at its end */

static int bad(const char *path, const char *problem, char *why, size_t cap)
{
    text_format(why, cap, "--token-file %s: %s", path, problem);
    return -1;
}

static int check_file(int fd, const char *path, char *why, size_t cap)
{
    struct stat status;
    char problem[128];

    if (fstat(fd, &status) < 0)
        return bad(path, strerror(errno), why, cap);
    if (!S_ISREG(status.st_mode))
        return bad(path, "not a regular file", why, cap);
    if (status.st_mode & (S_IROTH | S_IWOTH)) {
        text_format(problem, sizeof problem,
                    "mode %04o gives all users access; run chmod 600 on it",
                    (unsigned)status.st_mode & 07777u);
        return bad(path, problem, why, cap);
    }
    if (status.st_size > FILE_MAX) {
        text_format(problem, sizeof problem,
                    "the token is too long: %lld bytes (allowed: %d to %d bytes)",
                    (long long)status.st_size, TOKEN_MIN, TOKEN_MAX);
        return bad(path, problem, why, cap);
    }
    return 0;
}

static bool is_space(uint8_t byte)
{
    return byte == '\n' || byte == '\r' || byte == ' ' || byte == '\t';
}

static int take(struct token *out, int fd, const char *path, const uint8_t seed[TOKEN_SEED],
                char *why, size_t cap)
{
    uint8_t bytes[FILE_MAX + 1];
    char problem[128];
    size_t len = 0;
    ssize_t got;
    int err = 0;

    do {
        got = read(fd, bytes + len, sizeof bytes - len);
        if (got > 0)
            len += (size_t)got;
    } while ((got > 0 && len < sizeof bytes) || (got < 0 && errno == EINTR));
    if (got < 0) {
        token_wipe(bytes, sizeof bytes);
        return bad(path, strerror(errno), why, cap);
    }
    while (len > 0 && is_space(bytes[len - 1]))
        len--;
    if (len < TOKEN_MIN || len > TOKEN_MAX) {
        text_format(problem, sizeof problem, "the token is %s: %zu bytes (allowed: %d to %d bytes)",
                    len == 0          ? "empty"
                    : len < TOKEN_MIN ? "too short"
                                      : "too long",
                    len, TOKEN_MIN, TOKEN_MAX);
        err = bad(path, problem, why, cap);
    } else {
        token_init(out, bytes, len, seed);
    }
    token_wipe(bytes, sizeof bytes);
    return err;
}

int token_read(struct token *out, const char *path, const uint8_t seed[TOKEN_SEED], char *why,
               size_t why_cap)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO must not hold us up */
    int err;

    if (fd < 0)
        return bad(path, strerror(errno), why, why_cap);
    err = check_file(fd, path, why, why_cap);
    if (err == 0)
        err = take(out, fd, path, seed, why, why_cap);
    close(fd);
    return err;
}
