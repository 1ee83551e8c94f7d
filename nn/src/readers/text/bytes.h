/* SPDX-License-Identifier: MIT */
#ifndef NN_BYTES_H
#define NN_BYTES_H

/*
 * Looks at eight bytes of text at once, as an integer whose lowest byte is the first.  A search
 * gives the top bit of each byte that matches, and may also mark bytes after the first match.
 */

#include <assert.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

enum { BYTES_AT_ONCE = 8 };

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the first byte is the lowest");

static inline uint64_t bytes_all(unsigned char byte)
{
    return UINT64_C(0x0101010101010101) * byte;
}

static inline uint64_t bytes_load(const char *at)
{
    uint64_t bytes;

    memcpy(&bytes, at, sizeof bytes);
    return bytes;
}

/* One to eight bytes, followed by zeros.  The loads overlap instead of reading beyond them. */
static inline uint64_t bytes_load_few(const char *at, size_t len)
{
    const unsigned char *text = (const unsigned char *)at;
    uint32_t head, tail;

    if (len < sizeof head) {
        return text[0] | (uint64_t)text[len / 2] << 8 * (len / 2) |
               (uint64_t)text[len - 1] << 8 * (len - 1);
    }
    memcpy(&head, at, sizeof head);
    memcpy(&tail, at + len - sizeof tail, sizeof tail);
    return head | (uint64_t)tail << 8 * (len - sizeof tail);
}

/* The limits of both are below 128. */
static inline uint64_t bytes_below(uint64_t bytes, unsigned char limit)
{
    return (bytes - bytes_all(limit)) & ~bytes & bytes_all(0x80);
}

static inline uint64_t bytes_above(uint64_t bytes, unsigned char limit)
{
    return ((bytes + bytes_all((unsigned char)(0x7f - limit))) | bytes) & bytes_all(0x80);
}

static inline uint64_t bytes_equal(uint64_t bytes, char wanted)
{
    return bytes_below(bytes ^ bytes_all((unsigned char)wanted), 1);
}

/* The position of the first match, which must exist. */
static inline size_t bytes_first(uint64_t matches)
{
    return (size_t)__builtin_ctzll(matches) / 8;
}

#endif
