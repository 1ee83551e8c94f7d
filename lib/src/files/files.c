/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "files.h"

#include <cluster/runtime/interfaces.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { KIND_WANT = 1, KIND_DATA = 2, KIND_MISSING = 3 };
enum { WANT_LEN = 1 + FILES_DIGEST_LEN + 16, DATA_LEN_MAX = 1 + FILES_PIECE_MAX };

struct want {
    uint8_t digest[FILES_DIGEST_LEN];
    struct files_range range;
};

static void wire_want(struct wire_cursor *c, struct want *want)
{
    uint8_t kind = KIND_WANT;

    wire_u8(c, &kind);
    wire_check(c, kind == KIND_WANT);
    wire_bytes(c, want->digest, sizeof want->digest);
    wire_u64(c, &want->range.offset);
    wire_u64(c, &want->range.len);
    /* The range must end at a valid file position. */
    wire_check(c, want->range.offset <= INT64_MAX);
    wire_check(c, want->range.len <= INT64_MAX - want->range.offset);
}

static int receive(const struct files_link *link, void *buf, size_t cap, size_t *len,
                   uint64_t timeout_ns)
{
    const int err = link->receive(link->socket, buf, cap, len, timeout_ns);

    return err == RDT_EMSGSIZE ? FILES_EMALFORMED : err;
}

/* MISSING ends a range at the first piece that cannot be read. */
static int send_range(const struct files_link *link, int fd, struct files_range left,
                      uint8_t message[DATA_LEN_MAX])
{
    int err = 0;

    while (!err && left.len > 0) {
        const size_t wanted = left.len < FILES_PIECE_MAX ? (size_t)left.len : FILES_PIECE_MAX;
        const ssize_t len = fd < 0 ? 0 : pread(fd, message + 1, wanted, (off_t)left.offset);

        message[0] = len > 0 ? KIND_DATA : KIND_MISSING;
        if (len <= 0)
            return link->send(link->socket, message, 1, RDT_FOREVER);
        err = link->send(link->socket, message, 1 + (size_t)len, RDT_FOREVER);
        left.offset += (uint64_t)len;
        left.len -= (uint64_t)len;
    }
    return err;
}

static int answer(const struct files_link *link, int directory, uint8_t message[DATA_LEN_MAX])
{
    char name[2 * FILES_DIGEST_LEN + 1];
    struct want want = {0};
    size_t len;
    int err = receive(link, message, WANT_LEN, &len, RDT_FOREVER);

    if (err)
        return err;
    struct wire_cursor r = wire_reader(message, len);

    wire_want(&r, &want);
    if (!read_done(&r))
        return FILES_EMALFORMED;
    for (size_t i = 0; i < FILES_DIGEST_LEN; i++)
        snprintf(&name[2 * i], sizeof "ff", "%02x", want.digest[i]);
    const int fd = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    err = send_range(link, fd, want.range, message);
    if (fd >= 0)
        close(fd);
    return err;
}

int gradwire_files_serve(const struct files_link *link, int directory)
{
    uint8_t *message = malloc(DATA_LEN_MAX);
    int err = message ? 0 : RDT_ENOMEM;

    while (!err)
        err = answer(link, directory, message);
    free(message);
    return err;
}

int gradwire_files_ask(const struct files_link *link, const uint8_t digest[FILES_DIGEST_LEN],
                       const struct files_range *range)
{
    struct want want = {.range = *range};
    uint8_t message[WANT_LEN];
    struct wire_cursor w = wire_writer(message, sizeof message);

    memcpy(want.digest, digest, sizeof want.digest);
    wire_want(&w, &want);
    return link->send(link->socket, message, w.len, RDT_FOREVER);
}

static int store(int fd, const uint8_t *message, size_t len, struct files_range *left)
{
    if (len == 1 && message[0] == KIND_MISSING)
        return FILES_EMISSING;
    if (len < 2 || message[0] != KIND_DATA || len - 1 > left->len)
        return FILES_EMALFORMED;
    for (size_t at = 1; at < len;) {
        const ssize_t written = pwrite(fd, message + at, len - at, (off_t)left->offset);

        if (written <= 0)
            return FILES_EWRITE;
        at += (size_t)written;
        left->offset += (uint64_t)written;
        left->len -= (uint64_t)written;
    }
    return 0;
}

int gradwire_files_take(const struct files_link *link, int fd, struct files_range *left,
                        uint64_t timeout_ns)
{
    uint8_t *message = malloc(DATA_LEN_MAX);
    size_t len = 0;
    int err = message ? receive(link, message, DATA_LEN_MAX, &len, timeout_ns) : RDT_ENOMEM;

    if (!err)
        err = store(fd, message, len, left);
    const int cause = errno;

    free(message);
    errno = cause;
    return err;
}

void gradwire_files_addresses(char *text, size_t cap)
{
    struct rdt_addr any;
    const int err = rdt_addr_parse(&any, "[::]:0");
    size_t len = 0;

    assert(!err);
    assert(cap > 0);
    const struct addresses own = interfaces_list(&any, NULL);

    text[0] = '\0';
    for (uint32_t i = 0; i < own.count && len + RDT_ADDR_TEXT_MAX < cap; i++) {
        char address[RDT_ADDR_TEXT_MAX];

        rdt_addr_format(&own.list[i], address);
        len += (size_t)snprintf(text + len, cap - len, "%s ", address);
    }
}
