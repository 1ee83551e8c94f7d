/* SPDX-License-Identifier: MIT */
#include "rdt/core/util/extent_store.h"
#include "suite.h"

START_TEST(extent_store__long_arrays_are_shared_and_reused)
{
    const struct extent_store_config config = {
        .slot_count = 4, .long_count = 2, .long_capacity = 10, .short_capacity = 3};
    struct extent memory[2 * 10 + 4 * 3];
    struct extent_store store;

    ck_assert_uint_eq(extent_store_bytes(&config), sizeof memory);
    extent_store_init(&store, memory, &config);
    for (int round = 0; round < 2; round++) {
        ck_assert_ptr_eq(extent_store_take(&store, 3, false).at, memory + 29);
        ck_assert_ptr_eq(extent_store_take(&store, 2, true).at, memory);
        ck_assert_ptr_eq(extent_store_take(&store, 1, true).at, memory + 10);
        ck_assert_uint_eq(extent_store_take(&store, 0, true).capacity, 3);
        extent_store_give(&store, memory + 20);
        ck_assert_uint_eq(store.lent_count, 2);
        extent_store_give(&store, memory + 10);
        extent_store_give(&store, memory);
    }
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {extent_store__long_arrays_are_shared_and_reused};

    return SUITE_MAIN(argc, argv, "extent_store", tests);
}
