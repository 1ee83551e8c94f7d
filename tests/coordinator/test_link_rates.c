/* SPDX-License-Identifier: MIT */
#include <coordinator/train/link_rates.h>

#include <check.h>
#include <stdlib.h>

static const struct link_rates rates = {.vector_bytes = 1e6, .fastest_bps = 1e8, .budget_ns = 1e9};

START_TEST(link_rates__a_probe_that_gave_no_rate_counts_like_no_probe)
{
    const struct roster_node unprobed = {0};
    const struct roster_node probed = {.measured.path.partner_id = 2};

    ck_assert_double_eq(link_rates_of(&rates, &unprobed), rates.fastest_bps);
    ck_assert_double_eq(link_rates_of(&rates, &probed), rates.fastest_bps);
}
END_TEST

START_TEST(link_rates__a_probed_rate_limits_the_expected_one)
{
    const struct roster_node node = {.measured.path = {.partner_id = 2, .rate_bytes_per_s = 2e7}};

    ck_assert_double_eq(link_rates_of(&rates, &node), LINKS_ALIKE * 2e7);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("link_rates");
    TCase *tcase = tcase_create("link_rates");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(tcase, link_rates__a_probe_that_gave_no_rate_counts_like_no_probe);
    tcase_add_test(tcase, link_rates__a_probed_rate_limits_the_expected_one);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
