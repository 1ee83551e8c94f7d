/* SPDX-License-Identifier: MIT */
#include "rdt/core/util/copy.h"

#include "suite.h"

#include <stdbool.h>
#include <string.h>

enum { ROOM = 400, EDGE = 64 };

static uint8_t pattern(size_t at)
{
    return (uint8_t)(at * 131 + (at >> 8) + 7);
}

/* Copies, and looks at every byte of the place and around it. */
static void check(size_t to, size_t from, size_t len)
{
    static _Alignas(64) uint8_t source[ROOM + 2 * EDGE];
    static _Alignas(64) uint8_t place[ROOM + 2 * EDGE];

    for (size_t i = 0; i < sizeof source; i++)
        source[i] = pattern(i);
    memset(place, 0xAA, sizeof place);
    copy_prepare(place + to, sizeof place - to);
    copy_past_cache(place + to, source + from, len);
    copy_settle();
    for (size_t i = 0; i < sizeof place; i++) {
        const bool inside = i >= to && i < to + len;

        ck_assert_uint_eq(place[i], inside ? pattern(from + i - to) : 0xAA);
    }
}

START_TEST(copy__any_length_from_anywhere_to_anywhere)
{
    for (size_t len = 0; len <= ROOM; len += len < 200 ? 1 : 37) {
        check(EDGE, EDGE, len);
        check(EDGE + len % 64, EDGE + len * 7 % 64, len);
        check(EDGE + 1, EDGE + 63, len);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {copy__any_length_from_anywhere_to_anywhere};

    return SUITE_MAIN(argc, argv, "copy", tests);
}
