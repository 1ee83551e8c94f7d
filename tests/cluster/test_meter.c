/* SPDX-License-Identifier: MIT */
#include <check.h>
#include <math.h>
#include <stdlib.h>

#include <cluster/runtime/meter.h>

static const uint64_t ms = 1000000;
static struct rdt_stats counters;

int fake_conn_stats(const struct rdt_endpoint *ep, struct rdt_conn conn,
                    struct rdt_stats *out) __asm__("__wrap_rdt_conn_stats");
int fake_conn_stats(const struct rdt_endpoint *ep, struct rdt_conn conn, struct rdt_stats *out)
{
    (void)ep;
    (void)conn;
    *out = counters;
    return 0;
}

START_TEST(meter__steady_work_gives_its_rates_and_idleness_keeps_the_speed)
{
    static struct meter meter;
    struct usage usage = {.cpu_s = 77, .joules = (double)NAN};
    struct metrics out = {.links_count = 0};
    uint64_t now = 1000 * ms;

    meter_read(&meter, &usage, NULL, now, &out);
    ck_assert(isnan(out.values[METRIC_GFLOPS]) && isnan(out.values[METRIC_CPU_CORES]));
    for (uint64_t i = 1; i <= 100; i++, now += 10 * ms) {
        meter_set_activity(&meter, METER_COMPUTING, now);
        meter_set_activity(&meter, METER_BLOCKED, now + 6 * ms);
        meter_set_activity(&meter, METER_IDLE, now + 9 * ms);
        meter_add_work(&meter, 3e7, 6 * ms);
        meter_add_step(&meter, (101 - i) * ms);
        meter_add_staleness(&meter, i % 4);
    }
    usage.cpu_s += 2;
    meter_read(&meter, &usage, NULL, now, &out);
    const double expected[METRICS] = {
        [METRIC_GFLOPS] = 5,         [METRIC_STEP_P50_S] = 0.05, [METRIC_STEP_P99_S] = 0.099,
        [METRIC_WAIT_SHARE] = 0.4,   [METRIC_CPU_CORES] = 2,     [METRIC_STALENESS_STEPS] = 1.5,
        [METRIC_BLOCKED_SHARE] = 0.3};
    for (size_t i = 0; i < METRICS; i++)
        ck_assert_double_eq_tol(fmax(out.values[i], 0), expected[i], 1e-9);
    ck_assert_double_nan(out.values[METRIC_POWER_WATTS]);
    for (uint64_t i = 1; i < 3600; i++)
        meter_read(&meter, &usage, NULL, now + i * 1000 * ms, &out);
    ck_assert_double_eq_tol(out.values[METRIC_GFLOPS], 5, 1e-6);
    ck_assert_double_eq_tol(out.values[METRIC_WAIT_SHARE], 1, 1e-6);
}
END_TEST

START_TEST(link_meter__late_acknowledgements_are_no_loss)
{
    const struct rdt_endpoint *ep = (const struct rdt_endpoint *)&counters;
    struct link_meter meter = {.read_ns = 0};
    struct rdt_conn conn = {.generation = 1};

    link_meter_read(&meter, ep, conn, 7, 1000 * ms);
    counters =
        (struct rdt_stats){.datagrams_sent = 100, .lost = 30, .spurious = 20, .payload_sent = 800};
    const struct link_metrics link = link_meter_read(&meter, ep, conn, 7, 3000 * ms);
    ck_assert_double_eq_tol((double)link.loss, 0.1, 1e-6);
    ck_assert_double_eq_tol((double)link.goodput, 400, 1e-6);
    conn.generation++;
    ck_assert(isnan(link_meter_read(&meter, ep, conn, 7, 4000 * ms).loss));
}
END_TEST

START_TEST(metrics__lengths_and_ranges_are_checked)
{
    static const double bad[] = {-1, 1.5, (double)INFINITY};
    struct metrics in = {.links_count = METRICS_LINKS_MAX, .links[3] = {9, 1, 2, 0, 3, 4}}, out;
    uint8_t body[2 * METRICS_BODY_MAX] = {0}, again[METRICS_BODY_MAX];
    const size_t least = METRICS_BODY_MAX - METRICS_LINK_LEN * METRICS_LINKS_MAX;

    in.values[METRIC_RTT_S] = (double)NAN;
    memset(in.card, 0xff, sizeof in.card - 1);
    ck_assert(metrics_decode(&out, body, metrics_encode(&in, body)));
    ck_assert_uint_eq(metrics_encode(&out, again), sizeof again);
    ck_assert_mem_eq(body, again, sizeof again);
    for (size_t len = 0; len <= sizeof body; len++)
        ck_assert(metrics_decode(&out, body, len) ==
                  (len >= least && len <= METRICS_BODY_MAX && (len - least) % 24 == 0));
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        in.values[METRIC_WAIT_SHARE] = bad[i];
        ck_assert(!metrics_decode(&out, body, metrics_encode(&in, body)));
    }
}
END_TEST

START_TEST(metrics__a_card_has_its_golden_bytes_and_a_name_without_nul)
{
    static const uint8_t golden[] = {0, 0,    0, 0x3f, 0, 0, 0x80, 0x3f, 0,   0,
                                     0, 0x40, 7, 0,    0, 0, 3,    'g',  'p', 'u'};
    const size_t offset = sizeof(float) * METRIC_CARD_LOAD;
    struct metrics in = {
        .values = {[METRIC_CARD_LOAD] = 0.5, 1, 2}, .relayed_id = 7, .card = "gpu"};
    struct metrics out;
    uint8_t body[METRICS_BODY_MAX];
    const size_t len = metrics_encode(&in, body);

    ck_assert_uint_eq(len, offset + sizeof golden);
    ck_assert_mem_eq(body + offset, golden, sizeof golden);
    ck_assert(metrics_decode(&out, body, len));
    ck_assert_str_eq(out.card, "gpu");
    body[len - 2] = 0;
    ck_assert(!metrics_decode(&out, body, len));
    in.values[METRIC_CARD_LOAD] = 1.5;
    ck_assert(!metrics_decode(&out, body, metrics_encode(&in, body)));
}
END_TEST

START_TEST(meter__a_card_has_a_load_until_it_is_given_up)
{
    struct meter meter = {.card = {.name = "gpu", .used_len = 3, .memory_len = 8}};
    const struct usage usage = {.cpu_s = 0};
    struct metrics out = {.links_count = 0};

    meter_read(&meter, &usage, NULL, 1000 * ms, &out);
    meter.card.busy_ns = 250 * ms;
    meter_read(&meter, &usage, NULL, 2000 * ms, &out);
    ck_assert_str_eq(out.card, "gpu");
    ck_assert_double_eq_tol(out.values[METRIC_CARD_LOAD], 0.25, 1e-9);
    ck_assert_double_eq_tol(out.values[METRIC_CARD_USED_BYTES], 3, 1e-9);
    ck_assert_double_eq_tol(out.values[METRIC_CARD_MEMORY_BYTES], 8, 1e-9);
    meter.card.busy_ns += 9000 * ms;
    meter_read(&meter, &usage, NULL, 3000 * ms, &out);
    ck_assert_double_eq_tol(out.values[METRIC_CARD_LOAD], 1, 1e-9);
    meter.card = (struct card_usage){.name = ""};
    meter_read(&meter, &usage, NULL, 4000 * ms, &out);
    ck_assert_str_eq(out.card, "");
    ck_assert_double_nan(out.values[METRIC_CARD_LOAD]);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("meter");
    TCase *tcase = tcase_create("meter");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tcase, 0);
    tcase_add_test(tcase, meter__steady_work_gives_its_rates_and_idleness_keeps_the_speed);
    tcase_add_test(tcase, link_meter__late_acknowledgements_are_no_loss);
    tcase_add_test(tcase, metrics__lengths_and_ranges_are_checked);
    tcase_add_test(tcase, metrics__a_card_has_its_golden_bytes_and_a_name_without_nul);
    tcase_add_test(tcase, meter__a_card_has_a_load_until_it_is_given_up);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
