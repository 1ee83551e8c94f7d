/* SPDX-License-Identifier: MIT */
/*
 * Messages to both sides of a file transfer, each after its length in one byte.  A receiver writes
 * only within the range that it asked for, and a server without files sends no data.
 */
#define _GNU_SOURCE
#include "fuzz.h"

#include <lib/src/files/files.h>
#include <rdt/rdt.h>

#include <assert.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { RANGE_LEN = 300 };

static int receive(void *socket, void *buf, size_t cap, size_t *len, uint64_t timeout_ns)
{
    struct fuzz_input *input = socket;

    (void)timeout_ns;
    if (input->left == 0)
        return RDT_ECLOSED;
    const struct fuzz_input message = fuzz_take(input, fuzz_u8(input));

    *len = message.left;
    if (message.left > cap)
        return RDT_EMSGSIZE;
    if (message.left > 0)
        memcpy(buf, message.at, message.left);
    return 0;
}

static int send_missing(void *socket, const void *bytes, size_t len, uint64_t timeout_ns)
{
    (void)socket, (void)bytes, (void)timeout_ns;
    assert(len == 1);
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {bytes, len};
    const struct files_link link = {.socket = &input, .send = send_missing, .receive = receive};
    struct files_range left = {.len = RANGE_LEN};
    const int fd = memfd_create("range", MFD_CLOEXEC);
    int err = gradwire_files_serve(&link, -1);

    assert(fd >= 0);
    assert(err == RDT_ECLOSED || err == FILES_EMALFORMED);
    input = (struct fuzz_input){bytes, len};
    do
        err = gradwire_files_take(&link, fd, &left, 0);
    while (!err);
    const off_t written = lseek(fd, 0, SEEK_END);

    assert(err == RDT_ECLOSED || err == FILES_EMALFORMED || err == FILES_EMISSING);
    assert(written <= RANGE_LEN);
    assert(left.offset == (uint64_t)written);
    assert(left.offset + left.len == RANGE_LEN);
    close(fd);
    return 0;
}
