/* SPDX-License-Identifier: MIT */
/*
 * Ordered messages of 100 bytes to 16 MB over links that a seed draws: steady, traced, policed,
 * bunched, paused, with CoDel or with a narrow return path.  The goodput and the longest wait for a
 * message must stay within bounds that follow from the link alone.
 *
 * Usage: test_rdt_real_links FIRST_SEED COUNT.  LINKS_SHOW=1 prints every run.
 */
#include "sim_transfer.h"

#include "tests/cluster/random.h"

#include <check.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    TEXT_MAX = 160,
    PACKET_BYTES = 1500,
    PAYLOAD_BYTES = 1420,      /* of such a packet */
    MESSAGE_HEADER_BYTES = 32, /* each message adds at most this */
    WARM_UP_S = 3,
    SECONDS_MIN = 20,
    MESSAGES_MIN = 8,
};

enum kind { STEADY, LTE, STARLINK, WIFI, POLICED, BUNCHED, PAUSED, CODEL, NARROW_RETURN, KINDS };

struct scenario {
    char forward[TEXT_MAX];
    char back[TEXT_MAX];
    size_t message_len;
    double bytes_per_s; /* the forward link's mean */
    double queue_bytes;
    double round_trip_s; /* the longest, without queues */
    double loss;         /* in each direction */
    double drop_share;   /* what a well-behaved sender may lose at the bottleneck for a while */
    double share;        /* of the possible goodput that is required */
};

/* Each order of magnitude is equally likely. */
static double magnitude(uint64_t *random, double least, double most)
{
    return least * pow(most / least, (double)random_below(random, 1001) / 1000);
}

/* Consecutive seeds go through the kinds and the ranges of sizes, whose counts are coprime. */
static size_t draw_message_len(uint64_t *random, uint64_t seed)
{
    static const double ranges[][2] = {{100, 100}, {100, 5e3},  {5e3, 7e4},  {7e4, 5e5},
                                       {5e5, 2e6}, {2e6, 16e6}, {16e6, 16e6}};
    const double *range = ranges[seed % (sizeof ranges / sizeof *ranges)];

    return (size_t)magnitude(random, range[0], range[1]);
}

/* Starts both texts with the settings of this kind. */
static void draw_kind(struct scenario *s, enum kind kind, uint64_t *random)
{
    static const char *const profiles[] = {
        [LTE] = "lte", [STARLINK] = "starlink", [WIFI] = "wifi-busy"};
    const double kbit = s->bytes_per_s / 125;
    const double bunch_ms = round(magnitude(random, 5, 100));

    switch (kind) {
    case LTE:
    case STARLINK:
    case WIFI:
        snprintf(s->forward, TEXT_MAX, "%s,", profiles[kind]);
        s->round_trip_s += 0.012; /* their varying delay and bunching */
        s->queue_bytes = fmax(s->queue_bytes, s->bytes_per_s / 4);
        s->share = kind == STARLINK ? 0.8 : 0.6; /* a sender learns of a higher rate late */
        break;
    case POLICED:
        snprintf(s->forward, TEXT_MAX, "police=%.0fkbit:%.0fk,", kbit, magnitude(random, 64, 1000));
        s->drop_share = 0.25;
        break;
    case BUNCHED:
        snprintf(random_below(random, 2) ? s->forward : s->back, TEXT_MAX, "bunch=0:%.0fms,",
                 bunch_ms);
        s->round_trip_s += bunch_ms / 1000;
        break;
    case PAUSED:
        snprintf(s->forward, TEXT_MAX, "pause=%.0fms:10s,", magnitude(random, 100, 4000));
        snprintf(s->back, TEXT_MAX, "%s", random_below(random, 2) ? s->forward : "");
        break;
    case CODEL:
        snprintf(s->forward, TEXT_MAX, "codel%s,", random_below(random, 2) ? "=ecn" : "");
        break;
    case NARROW_RETURN:
        snprintf(s->back, TEXT_MAX, "rate=%.0fkbit,", fmax(100, kbit / magnitude(random, 20, 100)));
        s->round_trip_s += 0.04; /* a few acknowledgements at 100 kbit/s */
        break;
    case STEADY:
    case KINDS:
        break;
    }
}

static struct scenario draw_scenario(uint64_t seed)
{
    static const double losses[] = {0, 0.001, 0.01, 0.01, 0.05};
    const enum kind kind = (enum kind)(seed % KINDS);
    uint64_t random = seed;
    struct scenario s = {
        .message_len = draw_message_len(&random, seed), .drop_share = 0.02, .share = 0.8};
    const double kbit = round(magnitude(&random, 2e3, 4e4));
    const double delay_ms = round(magnitude(&random, 1, 80));

    s.bytes_per_s = kbit * 125;
    s.round_trip_s = 2 * delay_ms / 1000;
    s.loss = losses[random_below(&random, sizeof losses / sizeof *losses)];
    s.queue_bytes = fmax(32e3, s.bytes_per_s * s.round_trip_s * magnitude(&random, 1, 4));
    draw_kind(&s, kind, &random);
    const size_t forward_len = strlen(s.forward);
    const size_t back_len = strlen(s.back);

    snprintf(s.forward + forward_len, TEXT_MAX - forward_len,
             "rate=%.0fkbit,queue=%.0f,delay=%.0fms,loss=%g%%", kind == POLICED ? 10 * kbit : kbit,
             s.queue_bytes, delay_ms, 100 * s.loss);
    snprintf(s.back + back_len, TEXT_MAX - back_len, "delay=%.0fms,loss=%g%%", delay_ms,
             100 * s.loss);
    return s;
}

/* The time to repair the run's unluckiest packet.  It is lost so many times in a row in one run of
 * a thousand.  Each time costs two round trips, and two more go to a large message's grant. */
static double recovery_s(const struct scenario *s, double seconds)
{
    const double packets = s->bytes_per_s * seconds / PACKET_BYTES;
    const double losses = ceil(log(1000 * packets) / -log(s->loss + s->drop_share));
    const double packet_s = PACKET_BYTES / s->bytes_per_s;

    return 2 * (losses + 1) * (s->round_trip_s + 4 * packet_s); /* later packets reveal a loss */
}

/* One message may be unfinished at the end. */
static double goodput_min_mbit(const struct scenario *s, double capacity_mbit, double seconds)
{
    const double len = (double)s->message_len;
    const double efficiency = len / (len + MESSAGE_HEADER_BYTES) * PAYLOAD_BYTES / PACKET_BYTES;

    return s->share * capacity_mbit * efficiency * (1 - s->loss) - len * 8e-6 / seconds;
}

START_TEST(real_links__messages_arrive_fast_and_at_an_even_pace)
{
    const struct scenario s = draw_scenario((uint64_t)_i);
    const double len = (double)s.message_len;
    const double seconds = ceil(fmax(SECONDS_MIN, MESSAGES_MIN * len / s.bytes_per_s));
    /* A message may go at half the link's rate, and it and its repair may each find a full queue.
     */
    const struct transfer_config config = {.forward = s.forward,
                                           .back = s.back,
                                           .message_len = s.message_len,
                                           .warm_up_s = WARM_UP_S,
                                           .seconds = seconds,
                                           .seed = (uint64_t)_i,
                                           .span_bytes = (uint64_t)(2 * len + 2 * s.queue_bytes)};
    const struct transfer_result result = transfer_run(&config);
    const double wait_s = (double)result.longest_wait_ns / 1e9;
    const double wait_max_s = (double)result.longest_span_ns / 1e9 + recovery_s(&s, seconds);
    const double goodput_min = goodput_min_mbit(&s, result.capacity_mbit, seconds);
    char report[4 * TEXT_MAX];

    snprintf(report, sizeof report,
             "seed %d: %.2f of %.2f Mbit/s (at least %.2f), wait %.2f s (at most %.2f); "
             "%s back %s, %zu bytes, %.0f s",
             _i, result.goodput_mbit, result.capacity_mbit, goodput_min, wait_s, wait_max_s,
             s.forward, s.back, s.message_len, seconds);
    if (getenv("LINKS_SHOW"))
        fprintf(stderr, "%s\n", report);
    ck_assert_msg(!result.is_closed, "closed: %s", report);
    ck_assert_msg(wait_s <= wait_max_s, "stalled: %s", report);
    ck_assert_msg(result.goodput_mbit >= goodput_min, "slow: %s", report);
}
END_TEST

int main(int argc, char **argv)
{
    if (argc != 3) {
        fprintf(stderr, "usage: test_rdt_real_links FIRST_SEED COUNT\n");
        return 2;
    }
    const int first = (int)strtol(argv[1], NULL, 10);
    const int count = (int)strtol(argv[2], NULL, 10);
    Suite *suite = suite_create("real_links");
    TCase *tcase = tcase_create("real_links");
    SRunner *runner = srunner_create(suite);

    tcase_set_timeout(tcase, 300);
    tcase_add_loop_test(tcase, real_links__messages_arrive_fast_and_at_an_even_pace, first,
                        first + count);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed > 0;
}
