/* SPDX-License-Identifier: MIT */
#include "rdt/core/msg/segments.h"
#include "suite.h"

static struct segment ring[SEGMENTS_MAX];
static struct segments segments;

START_TEST(segments__first_in_first_out)
{
    uint32_t next = 0;

    segments_init(&segments, ring);
    for (uint32_t i = 0; i < 3 * SEGMENTS_MAX; i++) {
        segments_push(&segments, (struct segment){.offset = i});
        if (i % 3 == 2)
            continue; /* one more each third time */
        ck_assert_uint_eq(segments_pop(&segments).offset, next++);
    }
    ck_assert_uint_eq(segments_room(&segments), 0);
    while (segments.count > 0)
        ck_assert_uint_eq(segments_pop(&segments).offset, next++);
    ck_assert_uint_eq(segments_room(&segments), SEGMENTS_MAX);
}
END_TEST

START_TEST(segments__borrowed_ones_are_counted)
{
    segments_init(&segments, ring);
    segments_push(&segments, (struct segment){.borrowed = true});
    segments_push(&segments, (struct segment){.borrowed = false});
    segments_push(&segments, (struct segment){.borrowed = true});
    ck_assert_uint_eq(segments.borrowed, 2);
    segments_pop(&segments);
    segments_pop(&segments);
    ck_assert_uint_eq(segments.borrowed, 1);
    segments_pop(&segments);
    ck_assert_uint_eq(segments.borrowed, 0);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        segments__first_in_first_out,
        segments__borrowed_ones_are_counted,
    };

    return SUITE_MAIN(argc, argv, "segments", tests);
}
