/* SPDX-License-Identifier: MIT */
#include "rdt/core/conn/lender.h"

#include "suite.h"

enum { BLOCKS = 3, BORROWERS = 10, BYTES = 100 };

static struct lender lender;
static uint8_t *memory;

static void set_up(void)
{
    const struct lender_config config = {
        .block_bytes = BYTES, .blocks = BLOCKS, .borrowers = BORROWERS};
    const size_t size = (lender_bytes(&config) + 63) / 64 * 64;

    memory = aligned_alloc(64, size);
    ck_assert_ptr_nonnull(memory);
    memset(memory, 0xcc, size);
    lender_init(&lender, memory, &config);
}

START_TEST(lender__blocks_are_few_and_apart)
{
    uint8_t *first;

    set_up();
    ck_assert_uint_eq(lender_take(&lender, 7), 0);
    ck_assert_uint_eq(lender_take(&lender, 8), 1);
    ck_assert_uint_eq(lender_take(&lender, 9), 2);
    ck_assert_uint_eq(lender_take(&lender, 1), CHAIN_NIL);
    first = lender_memory(&lender, 0);
    for (uint32_t i = 0; i < BLOCKS; i++) {
        ck_assert_ptr_eq(lender_memory(&lender, i), first + (size_t)i * 128);
        memset(lender_memory(&lender, i), 0xff, BYTES);
    }
    ck_assert_uint_eq(lender.blocks[1].borrower, 8);
    free(memory);
}
END_TEST

START_TEST(lender__used_ones_are_lent_before_new_ones)
{
    set_up();
    lender_take(&lender, 7);
    lender_take(&lender, 8);
    lender_give(&lender, 0);
    lender_give(&lender, 1);
    ck_assert_uint_eq(lender_take(&lender, 1), 1); /* the one that is still in the cache */
    ck_assert_uint_eq(lender_take(&lender, 2), 0);
    ck_assert_uint_eq(lender.touched, 2);
    free(memory);
}
END_TEST

START_TEST(lender__the_oldest_is_found)
{
    set_up();
    ck_assert_uint_eq(lender_oldest(&lender), CHAIN_NIL);
    lender_take(&lender, 7);
    lender_take(&lender, 8);
    ck_assert_uint_eq(lender_oldest(&lender), 0);
    lender_look(&lender);
    ck_assert_uint_eq(lender_oldest(&lender), 1);
    lender_pass(&lender, 1, 3);
    ck_assert_uint_eq(lender_oldest(&lender), 0);
    ck_assert_uint_eq(lender.blocks[1].borrower, 3);
    free(memory);
}
END_TEST

START_TEST(lender__who_waits_is_served_in_turn)
{
    set_up();
    ck_assert(!lender_is_wanted(&lender));
    for (uint32_t i = 0; i < 4; i++)
        lender_wait(&lender, i);
    lender_leave(&lender, 0);
    lender_leave(&lender, 2);
    ck_assert_uint_eq(lender_next_waiting(&lender), 1);
    lender_wait(&lender, 0);
    ck_assert_uint_eq(lender_next_waiting(&lender), 3);
    ck_assert_uint_eq(lender_next_waiting(&lender), 0);
    ck_assert(!lender_is_wanted(&lender));
    free(memory);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        lender__blocks_are_few_and_apart,
        lender__used_ones_are_lent_before_new_ones,
        lender__the_oldest_is_found,
        lender__who_waits_is_served_in_turn,
    };

    return SUITE_MAIN(argc, argv, "lender", tests);
}
