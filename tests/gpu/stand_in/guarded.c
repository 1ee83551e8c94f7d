/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "guarded.h"

#include "base.h"

#include <stdint.h>
#include <string.h>
#include <sys/mman.h>

enum {
    ALIGNMENT = 16,
    PAGE_LEN = 64 << 10, /* the largest of any host */
    GUARD_LEN = 16 << 20
};

static size_t round_up(size_t len, size_t unit)
{
    return (len + unit - 1) / unit * unit;
}

static char *end_of(struct guarded guarded)
{
    return guarded.bytes + round_up(guarded.len, ALIGNMENT);
}

bool guarded_open(struct guarded *out, size_t len)
{
    const size_t inner_len = round_up(len, PAGE_LEN), outer_len = inner_len + 2 * GUARD_LEN;
    char *outer = mmap(NULL, outer_len, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (outer == MAP_FAILED)
        return false;
    const struct guarded inner = {outer + GUARD_LEN, inner_len};
    if (mprotect(inner.bytes, inner.len, PROT_READ | PROT_WRITE) != 0) {
        munmap(outer, outer_len);
        return false;
    }
    madvise(outer, outer_len, MADV_DONTFORK);
    *out = guarded_tail(inner, len);
    memset(out->bytes + len, POISON, round_up(len, ALIGNMENT) - len);
    return true;
}

void guarded_close(struct guarded *guarded)
{
    const size_t inner_len = round_up(guarded->len, PAGE_LEN);

    munmap(end_of(*guarded) - inner_len - GUARD_LEN, inner_len + 2 * GUARD_LEN);
    *guarded = (struct guarded){0};
}

struct guarded guarded_tail(struct guarded whole, size_t len)
{
    return (struct guarded){end_of(whole) - round_up(len, ALIGNMENT), len};
}

void guarded_poison(struct guarded guarded)
{
    memset(guarded.bytes, POISON, round_up(guarded.len, ALIGNMENT));
}

bool guarded_has_overflowed(struct guarded guarded)
{
    for (const char *byte = guarded.bytes + guarded.len; byte < end_of(guarded); byte++)
        if ((unsigned char)*byte != POISON)
            return true;
    return false;
}

bool guarded_contains(struct guarded guarded, const void *start, size_t len)
{
    const size_t offset = (uintptr_t)start - (uintptr_t)guarded.bytes;

    return offset <= guarded.len && len <= guarded.len - offset;
}
