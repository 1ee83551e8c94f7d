/* SPDX-License-Identifier: MIT */
/*
 * The generated traces against the statistics of public recordings, which rdt_link_model_load(3)
 * names.  LINKS_SHOW=1 prints the figures of that page.
 */
#include "link_fixture.h"
#include "suite.h"

#include <math.h>

enum { SECONDS = 600, SEEDS = 10 };

/* Means over the seeds. */
struct statistics {
    double mbit;
    double spread;         /* the standard deviation of each second's rate, over the mean */
    double correlation_s;  /* the first lag with an autocorrelation below 1/e */
    double outage_percent; /* of the intervals of 100 ms carry nothing */
};

static double covariance(const double deviations[SECONDS], int lag)
{
    double sum = 0;

    for (int i = lag; i < SECONDS; i++)
        sum += deviations[i] * deviations[i - lag];
    return sum / SECONDS;
}

static void add_link(struct statistics *sum, const struct rdt_link *link)
{
    const double mean = (double)capacity(link, 0, SECONDS * 1e3) / SECONDS;
    double deviations[SECONDS];
    int lag = 1;

    for (int i = 0; i < SECONDS; i++)
        deviations[i] = (double)capacity(link, i * 1e3, (i + 1) * 1e3) - mean;
    while (covariance(deviations, lag) > covariance(deviations, 0) * exp(-1))
        lag++;
    for (int ms = 0; ms < SECONDS * 1000; ms += 100)
        sum->outage_percent += capacity(link, ms, ms + 100) == 0 ? 10.0 / SECONDS / SEEDS : 0;
    sum->mbit += mean * 8e-6 / SEEDS;
    sum->spread += sqrt(covariance(deviations, 0)) / mean / SEEDS;
    sum->correlation_s += (double)lag / SEEDS;
}

static struct statistics measure(const char *profile)
{
    struct statistics s = {0};

    for (int seed = 1; seed <= SEEDS; seed++) {
        char text[64];

        snprintf(text, sizeof text, "profile=%s,seed=%d", profile, seed);
        struct rdt_link *link = open_link(text, NULL);

        add_link(&s, link);
        rdt_link_free(link);
    }
    if (getenv("LINKS_SHOW"))
        fprintf(stderr, "%s: %.1f Mbit/s, spread %.2f, correlation %.1f s, outages %.1f %%\n",
                profile, s.mbit, s.spread, s.correlation_s, s.outage_percent);
    return s;
}

static void expect_between(double value, double least, double most)
{
    ck_assert_msg(value >= least && value <= most, "%g is not in %g to %g", value, least, most);
}

START_TEST(link_profile__lte_lies_in_the_middle_half_of_the_recordings)
{
    const struct statistics s = measure("lte");

    expect_between(s.mbit, 4.6, 12.8);
    expect_between(s.spread, 0.56, 0.78);
    expect_between(s.correlation_s, 4, 12);
    expect_between(s.outage_percent, 2.1, 8);
}
END_TEST

START_TEST(link_profile__wifi_lies_in_the_middle_half_of_the_recordings)
{
    const struct statistics s = measure("wifi-busy");

    expect_between(s.mbit, 15, 41);
    expect_between(s.spread, 0.48, 0.98);
    expect_between(s.correlation_s, 5, 10.5);
}
END_TEST

START_TEST(link_profile__starlink_is_close_to_the_recording)
{
    const struct statistics s = measure("starlink");

    ck_assert_double_eq_tol(s.mbit, 48.7, 2);
    ck_assert_double_eq_tol(s.spread, 0.18, 0.03);
    expect_between(s.correlation_s, 5, 10); /* two minutes give only a rough estimate, of 5 s */
}
END_TEST

START_TEST(link_profile__starlink_stops_for_a_handover_every_15_s)
{
    struct rdt_link *link = open_link("starlink,seed=3", NULL);
    double delay_sum_ms = 0;

    for (int ms = 0; ms < SECONDS * 1000; ms += 15000) {
        ck_assert_uint_gt(capacity(link, ms + 14999, ms + 15000), 0);
        ck_assert_uint_eq(capacity(link, ms, ms + 50), 0);
        ck_assert_uint_gt(capacity(link, ms + 135, ms + 136), 0);
        put(link, 1, 100, ms + 5000);
        delay_sum_ms += take_ms(link) - (ms + 5000);
    }
    ck_assert_double_eq_tol(delay_sum_ms / 40, 10.7, 0.5);
    rdt_link_free(link);
}
END_TEST

START_TEST(link_profile__the_seed_picks_the_trace_and_the_rate_scales_it)
{
    struct rdt_link *links[] = {open_link("lte,seed=1", NULL), open_link("lte,seed=2", NULL),
                                open_link("rate=60mbit,seed=1,lte,offset=5s", NULL)};

    ck_assert_uint_ne(capacity(links[0], 0, 9000), capacity(links[1], 0, 9000));
    ck_assert_double_eq_tol((double)capacity(links[2], 0, 4000),
                            10 * (double)capacity(links[0], 5000, 9000), 20);
    for (int i = 0; i < 3; i++)
        rdt_link_free(links[i]);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        link_profile__lte_lies_in_the_middle_half_of_the_recordings,
        link_profile__wifi_lies_in_the_middle_half_of_the_recordings,
        link_profile__starlink_is_close_to_the_recording,
        link_profile__starlink_stops_for_a_handover_every_15_s,
        link_profile__the_seed_picks_the_trace_and_the_rate_scales_it,
    };

    return SUITE_MAIN(argc, argv, "link_profile", tests);
}
