/* SPDX-License-Identifier: MIT */
#include "base.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

long setting(const char *name, long otherwise)
{
    char variable[64], *end;

    snprintf(variable, sizeof variable, "STAND_IN_%s", name);
    const char *text = getenv(variable);
    if (!text || !*text)
        return otherwise;
    const long value = strtol(text, &end, 10);
    if (*end)
        die("%s is '%s', but must be a number", variable, text);
    return value;
}

/* The upper half of Knuth's linear congruential generator. */
uint32_t random_below(uint32_t bound)
{
    static uint64_t state;

    if (state == 0)
        state = ((uint64_t)setting("SEED", 0) + 1) * 0x9e3779b97f4a7c15u;
    state = state * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)((state >> 32) * bound >> 32);
}

void die(const char *format, ...)
{
    va_list arguments;

    fputs("stand-in: ", stderr);
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    fputc('\n', stderr);
    abort();
}

void *allocate_or_die(size_t count, size_t len)
{
    void *bytes = calloc(count ? count : 1, len);

    if (!bytes)
        die("not enough memory");
    return bytes;
}
