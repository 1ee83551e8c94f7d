/* SPDX-License-Identifier: MIT */
/*
 * Non-temporal stores where every CPU of the kind has them; see copy.h.
 */
#include "copy.h"

#include <string.h>

enum { LINE = 64 }; /* bytes of a cache line: a part of one is dear to write past the cache */

void copy_prepare(uint8_t *to, size_t len)
{
    const size_t end = len < COPY_AHEAD ? len : COPY_AHEAD;

    for (size_t at = 0; at < end; at += LINE)
        __builtin_prefetch(to + at, 1);
}

void copy_fetch_ahead(const uint8_t *next, size_t len, const uint8_t *end)
{
    const size_t left = (size_t)(end - next);
    const size_t stop = COPY_AHEAD + len < left ? COPY_AHEAD + len : left;

    for (size_t at = COPY_AHEAD; at < stop; at += LINE)
        __builtin_prefetch(next + at, 0, 2);
}

/* A sanitizer does not see what these stores do. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define COPY_IS_WATCHED
#elif defined(__has_feature)
#if __has_feature(address_sanitizer) || __has_feature(thread_sanitizer) ||                         \
    __has_feature(memory_sanitizer)
#define COPY_IS_WATCHED
#endif
#endif

#if defined(__SSE2__) && !defined(COPY_IS_WATCHED)
#include <emmintrin.h>

static void copy_line(uint8_t *to, const uint8_t *from)
{
    const __m128i *in = (const void *)from;
    __m128i *out = (void *)to;
    const __m128i first = _mm_loadu_si128(in);
    const __m128i second = _mm_loadu_si128(in + 1);
    const __m128i third = _mm_loadu_si128(in + 2);
    const __m128i fourth = _mm_loadu_si128(in + 3);

    _mm_stream_si128(out, first);
    _mm_stream_si128(out + 1, second);
    _mm_stream_si128(out + 2, third);
    _mm_stream_si128(out + 3, fourth);
}

void copy_past_cache(uint8_t *to, const uint8_t *from, size_t len)
{
    const size_t before = (LINE - (uintptr_t)to % LINE) % LINE;
    size_t at = before < len ? before : len;

    memcpy(to, from, at);
    for (; len - at >= LINE; at += LINE)
        copy_line(to + at, from + at);
    memcpy(to + at, from + at, len - at);
}

void copy_settle(void)
{
    _mm_sfence();
}

#else

void copy_past_cache(uint8_t *to, const uint8_t *from, size_t len)
{
    memcpy(to, from, len);
}

void copy_settle(void)
{
}

#endif
