/* SPDX-License-Identifier: MIT */
/* How stripes divide a call.  interfaces.py has groups that do so. */
#include "ranks.h"

#include <lib/src/shares.h>

enum { COUNT = 1000000 };

/* The elements that the first of two stripes takes. */
static size_t first_range(struct shares shares)
{
    shares_omit_slow(&shares);
    ck_assert_uint_eq(shares_border(&shares, 2, 0, COUNT), 0);
    ck_assert_uint_eq(shares_border(&shares, 2, 2, COUNT), COUNT);
    return shares_border(&shares, 2, 1, COUNT);
}

static const struct {
    struct work work[2];
    size_t least, most;
} cases[] = {
    {{{0, 0}, {0, 0}}, COUNT / 2, COUNT / 2},
    {{{1000, 5000}, {0, 0}}, COUNT / 2, COUNT / 2},
    {{{1000, 5000}, {1000, 6000}}, COUNT / 2, COUNT / 2},
    {{{1000, 5000}, {1000, 15000}}, 749000, 751000},
    {{{100, 5000}, {900, 5000}}, 99000, 101000},
    {{{1000, 5000}, {1000, 500000}}, COUNT, COUNT},
    {{{1000, 500000}, {1000, 5000}}, 0, 0},
    {{{UINT64_MAX, 1}, {UINT64_MAX, UINT64_MAX}}, 0, COUNT},
    {{{0, 1}, {0, 1}}, COUNT / 2, COUNT / 2},
};

START_TEST(shares__follow_the_rates)
{
    struct shares shares;

    shares_init(&shares, 2);
    shares_update(&shares, cases[_i].work);
    ck_assert_uint_ge(first_range(shares), cases[_i].least);
    ck_assert_uint_le(first_range(shares), cases[_i].most);
}
END_TEST

START_TEST(a_link_that_recovers__regains_its_share)
{
    struct shares shares;

    shares_init(&shares, 2);
    shares_update(&shares, (struct work[]){{1000, 5000}, {1000, 500000}});
    ck_assert_uint_gt(shares.weights[1], 0);
    for (int i = 0; i < 20; i++)
        shares_update(&shares, (struct work[]){{1000, 5000}, {1000, 5000}});
    ck_assert_uint_eq(first_range(shares), COUNT / 2);
}
END_TEST

START_TEST(a_short_block__is_whole_even_if_its_stripes_are_slow)
{
    const struct shares shares = {.count = 3, .weights = {0, 0, 1024}};

    ck_assert_uint_eq(shares_border(&shares, 2, 0, COUNT), 0);
    ck_assert_uint_eq(shares_border(&shares, 2, 1, COUNT), COUNT);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("shares");

    tcase_add_loop_test(tcase, shares__follow_the_rates, 0, sizeof cases / sizeof *cases);
    tcase_add_test(tcase, a_link_that_recovers__regains_its_share);
    tcase_add_test(tcase, a_short_block__is_whole_even_if_its_stripes_are_slow);
    return run_tests(tcase);
}
