/* SPDX-License-Identifier: MIT */
#include "rdt/core/util/extent_store.h"
#include "suite.h"

enum { MESSAGES = 64 };

/* Adds separate extents until one is refused. */
static void fill(struct extent_store *store, struct extents *set, uint32_t limit)
{
    uint32_t fresh;

    do
        extent_store_reserve(store, set, limit);
    while (extents_add(set, (struct extent){2 * set->count, 2 * set->count + 1}, &fresh));
    ck_assert_uint_eq(extents_total(set), set->count);
}

START_TEST(extent_store__sets_grow_and_leave_space_for_others)
{
    void *memory = malloc(extent_store_bytes(MESSAGES));
    struct extent own[2 * MESSAGES][EXTENTS_SHORT];
    struct extents sets[2 * MESSAGES];
    struct extent_store store;

    memset(memory, 0xCC, extent_store_bytes(MESSAGES));
    extent_store_init(&store, memory, MESSAGES);
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < 2 * MESSAGES; i++) {
            extents_init(&sets[i], own[i], EXTENTS_SHORT);
            fill(&store, &sets[i], i == 0 ? EXTENTS_USUAL : EXTENTS_LIMIT);
        }
        ck_assert_uint_eq(sets[0].count, EXTENTS_USUAL);
        ck_assert_uint_eq(sets[1].count, EXTENTS_LIMIT);
        ck_assert_uint_eq(sets[MESSAGES / 2].count, EXTENTS_USUAL);
        ck_assert_uint_eq(sets[2 * MESSAGES - 1].count, EXTENTS_SHORT);
        for (int i = 0; i < 2 * MESSAGES; i++)
            extent_store_give(&store, &sets[i]);
    }
    free(memory);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {extent_store__sets_grow_and_leave_space_for_others};

    return SUITE_MAIN(argc, argv, "extent_store", tests);
}
