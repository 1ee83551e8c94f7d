/* SPDX-License-Identifier: MIT */
/* An echo over a path whose two transports count at known rates. */
#include <cluster/proto/probe.h>
#include <cluster/runtime/echo.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>

enum { RTT_NS = 1000000, LEN_MAX = 64 * PROBE_LEN_MAX };

static const struct rates {
    double out, in; /* bytes a second */
} cases[] = {{1e6, 1e6}, {1e8, 3e5}, {3e5, 1e8}, {3.4e6, 5e6}, {1e8, 1e8}};

static uint64_t deliver(struct rdt_stats *stats, uint32_t len, double bytes_per_s)
{
    const uint64_t taken_ns = RTT_NS + (uint64_t)(1e9 * len / bytes_per_s);

    stats->payload_delivered += len;
    stats->delivery_ns += taken_ns;
    return taken_ns;
}

/* The peer writes all echoes before any is acknowledged, as behind a slow uplink. */
static void run_round(struct echo *echo, struct echo_path *path, struct rdt_stats *peer,
                      struct rates rates)
{
    struct message answer = echo_answer(peer);
    uint32_t count = 0, len = 0;

    for (struct message head; echo_next_probe(echo, &head); count++)
        len += head.probe.answer_bytes;
    ck_assert_uint_gt(count, 0);
    ck_assert_uint_le(len, LEN_MAX);
    const uint64_t out_ns = deliver(&path->stats, len, rates.out);
    const uint64_t in_ns = deliver(peer, len, rates.in);

    path->now_ns += out_ns > in_ns ? out_ns : in_ns;
    for (; count > 0; count--) {
        answer.probed.is_last = count == 1;
        echo_on_answer(echo, path, &answer);
    }
}

START_TEST(echo__soon_finds_the_slower_direction_whatever_was_sent_before)
{
    struct rdt_stats peer = {
        .payload_delivered = 1000000000, .delivery_ns = 5000, .rtt_min_ns = RTT_NS};
    struct echo_path path = {.stats = peer, .len_max = LEN_MAX};
    const double expected = fmin(cases[_i].out, cases[_i].in);
    struct echo echo;

    echo_start(&echo, &path, PROBE_LEN_MAX);
    while (echo.state != ECHO_DONE)
        run_round(&echo, &path, &peer, cases[_i]);
    ck_assert_double_eq_tol(echo_bytes_per_s(&echo, RTT_NS), expected, 0.001 * expected);
    ck_assert_uint_lt(path.now_ns, 250000000);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("echo");
    TCase *tcase = tcase_create("echo");

    tcase_add_loop_test(tcase, echo__soon_finds_the_slower_direction_whatever_was_sent_before, 0,
                        sizeof cases / sizeof *cases);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
