/* SPDX-License-Identifier: MIT */
/* Each type of exchange, through its common interface.  One rank alone is the oracle. */
#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "ranks.h"

enum { WORKERS = 5, PERIOD = 4 };
enum variant { PLAIN, GRADIENTS, DELTAS, OVERLAPPED, SERVERS, VARIANTS };

static struct ranks ranks;
static uint32_t cuts[RANKS_MAX + 1];

/* Opens the ranks.  With fixed settings a round is a step of the schedule; here, as in an adaptive
 * run, the mode gives its length. */
static struct exchange_config open_variant(enum variant variant, enum codec_kind codec,
                                           struct route_group group)
{
    const bool is_local = variant == DELTAS || variant == OVERLAPPED;
    const uint32_t leaves = variant == PLAIN ? 2 : WORKERS;
    struct exchange_config config = {.count = 3 * PERIOD, .group = group, .cuts = cuts};

    ranks_open(&ranks, group.size);
    for (uint32_t r = 0; r <= group.size; r++)
        cuts[r] = leaves * r / group.size;
    if (variant == PLAIN)
        return config;
    config.settings = (struct strategy_settings){.kind = is_local             ? STRATEGY_LOCAL
                                                         : variant == SERVERS ? STRATEGY_SSP
                                                                              : STRATEGY_SYNC,
                                                 .codec = codec,
                                                 .workers = WORKERS,
                                                 .staleness = 1,
                                                 .keeps_inner = variant == OVERLAPPED,
                                                 .overlap = variant == OVERLAPPED,
                                                 .topk = 0.25};
    config.mode =
        (struct mode){.exchange = (uint8_t)strategy_traits(config.settings.kind)->exchange,
                      .codec = (uint8_t)codec,
                      .workers = WORKERS,
                      .servers = variant == SERVERS ? 2 : 0,
                      .rule = variant == SERVERS ? SERVER_RULE_LOOKAHEAD : 0,
                      .batch_scale = 1,
                      .reset = true,
                      .period = is_local ? PERIOD : 1};
    return config;
}

static struct exchange *exchange_of(uint32_t rank)
{
    return ranks.list[rank].exchange;
}

/* Delivers the newest message first. */
static void finish(void)
{
    for (uint32_t r = 0; r < ranks.size; r++)
        ranks_settle(&ranks, r);
    while (ranks.network.head) {
        struct mail_queue older = {NULL, NULL};
        struct mail *mail = mail_pop(&ranks.network);

        for (; ranks.network.head; mail = mail_pop(&ranks.network)) {
            mail->next = NULL;
            mail_move_all(&older, &(struct mail_queue){mail, mail});
        }
        ranks.network = older;
        ranks_deliver(&ranks, mail);
    }
}

/* Returns the hash of the state, on which all ranks must agree. */
static uint64_t run(const struct exchange_config *config)
{
    ranks_start(&ranks, config);
    finish();
    for (uint32_t r = 0; r < ranks.size; r++) {
        ck_assert_int_eq(exchange_of(r)->outcome.status, EXCHANGE_DONE);
        ck_assert_uint_eq(exchange_of(r)->committed, config->count);
        ck_assert_uint_eq(ranks_hash(&ranks, r), ranks_hash(&ranks, 0));
    }
    return ranks_hash(&ranks, 0);
}

static void check_groups(enum variant variant, enum codec_kind codec)
{
    struct exchange_config config =
        open_variant(variant, codec, (struct route_group){ROUTE_MESH, 0, 1});
    const uint64_t initial = ranks_hash(&ranks, 0), want = run(&config);
    const double loss = exchange_of(0)->reports[config.count - 1].loss;

    ck_assert_uint_ne(want, initial);
    ranks_close(&ranks);
    for (uint32_t i = 0; i < 3 * ROUTE_SCHEDULES; i++) {
        const struct route_group group = {(enum route_schedule)(i / 3), 0,
                                          i % 3 < 2 ? 2 + i % 3 : 5};

        if (variant == PLAIN && group.schedule == ROUTE_RING) /* it adds in its own order */
            continue;
        config = open_variant(variant, codec, group);
        ck_assert_msg(run(&config) == want, "%s of %u", route_name(group.schedule), group.size);
        ck_assert_double_eq(exchange_of(group.size - 1)->reports[config.count - 1].loss, loss);
        ranks_close(&ranks);
    }
}

START_TEST(exchange__every_group_and_route_gives_the_bits_of_one_rank)
{
    const enum variant variant = (enum variant)_i;

    if (variant == PLAIN)
        check_groups(variant, CODEC_F32);
    for (int codec = variant == GRADIENTS; variant != PLAIN && codec < CODEC_KINDS; codec++)
        check_groups(variant, (enum codec_kind)codec);
}
END_TEST

START_TEST(exchange__workers_carry_their_state_to_the_next_segment)
{
    const struct route_group group = {ROUTE_MESH, 0, 2};
    uint64_t hashes[2];

    struct exchange_config config = open_variant(GRADIENTS, CODEC_TOPK, group);
    const uint64_t want = run(&config);

    ranks_close(&ranks);
    for (int resets = 0; resets < 2; resets++) {
        config = open_variant(GRADIENTS, CODEC_TOPK, group);
        config.count /= 2;
        run(&config);
        config.step = config.count;
        config.mode.reset = resets;
        hashes[resets] = run(&config);
        ranks_close(&ranks);
    }
    ck_assert_uint_eq(hashes[0], want);
    ck_assert_uint_ne(hashes[1], want);
}
END_TEST

/* Servers depend on the order of arrival, and balanced rounds on the ranks' speeds. */
START_TEST(exchange__the_notes_of_an_adaptive_segment_reproduce_it_on_one_rank)
{
    uint16_t order[RANKS_STEPS];
    uint64_t hashes[2];

    for (uint32_t size = 2; size > 0; size--) {
        struct exchange_config config = open_variant(_i ? OVERLAPPED : SERVERS, CODEC_INT8,
                                                     (struct route_group){ROUTE_MESH, 0, size});

        config.count = RANKS_STEPS;
        config.order = size == 1 ? order : NULL;
        if (_i) {
            config.settings.kind = STRATEGY_AUTO;
            config.mode.period = RANKS_STEPS / 4;
            cuts[size] = config.mode.workers = 2;
            cuts[size - 1] = size - 1;
        }
        hashes[size - 1] = run(&config);
        for (uint32_t i = 0; i < RANKS_STEPS; i++)
            order[i] = exchange_of(0)->reports[i].note.worker;
        if (_i && size == 2) /* rank 1 is four times slower */
            ck_assert_uint_gt(ranks.list[0].samples, 3 * ranks.list[1].samples / 2);
        ranks_close(&ranks);
    }
    ck_assert_uint_eq(hashes[0], hashes[1]);
}
END_TEST

START_TEST(exchange__it_measures_its_speed_and_the_divergence_of_local_steps)
{
    struct exchange_config config =
        open_variant((enum variant)_i, CODEC_INT8, (struct route_group){ROUTE_MESH, 0, 1});
    struct status status = {.leaves = 0};

    run(&config);
    exchange_of(0)->type->measure(exchange_of(0), &status);
    ck_assert_uint_eq(status.leaves, 2 * (uint64_t)config.count);
    ck_assert_uint_eq(status.leaf_ns, RANKS_BATCH / 2 + (_i == PLAIN)); /* a median is never 0 */
    ck_assert_int_eq(status.divergence_ppm > 0, _i == DELTAS || _i == OVERLAPPED);
    ranks_close(&ranks);
}
END_TEST

/* Between tasks, the replica has the weights of the last step that was applied. */
START_TEST(exchange__every_step_is_reported_with_the_hash_of_its_weights)
{
    const struct exchange_config config =
        open_variant(PLAIN, CODEC_F32, (struct route_group){ROUTE_MESH, 0, 1});
    uint64_t hashes[RANKS_STEPS + 1] = {replica_hash(ranks.list[0].replica)};
    uint32_t applied = 0, late = 0;

    ranks_start(&ranks, &config);
    while (ranks_step(&ranks, 0)) {
        const uint64_t hash = replica_hash(ranks.list[0].replica);

        if (hash != hashes[applied])
            hashes[++applied] = hash;
        late += exchange_of(0)->committed < applied;
    }
    ck_assert_uint_eq(exchange_of(0)->committed, config.count);
    ck_assert_uint_eq(late, config.count - 1);
    for (uint32_t i = 0; i < config.count; i++)
        ck_assert_uint_eq(exchange_of(0)->reports[i].hash, hashes[i + 1]);
    ranks_close(&ranks);
}
END_TEST

START_TEST(exchange__settling_commits_the_step_that_is_in_the_replica)
{
    const struct exchange_config config =
        open_variant(PLAIN, CODEC_F32, (struct route_group){ROUTE_MESH, 0, 1});

    ranks_start(&ranks, &config);
    ranks_step(&ranks, 0);
    ranks_step(&ranks, 0);
    ck_assert_uint_eq(exchange_of(0)->committed, 0);
    for (int i = 0; i < 2; i++) {
        exchange_of(0)->type->settle(exchange_of(0));
        ck_assert_uint_eq(exchange_of(0)->committed, 1);
        ck_assert_uint_eq(exchange_of(0)->reports[0].hash, replica_hash(ranks.list[0].replica));
    }
    ranks_close(&ranks);
}
END_TEST

START_TEST(exchange__an_unfinished_segment_leaves_the_replica_alone)
{
    const struct exchange_config config =
        open_variant((enum variant)_i, CODEC_TOPK, (struct route_group){ROUTE_MESH, 0, 1});
    const uint64_t initial = ranks_hash(&ranks, 0);

    ranks_start(&ranks, &config);
    while (ranks_step(&ranks, 0)) {
        ck_assert_uint_eq(exchange_of(0)->committed, 0);
        ck_assert_uint_eq(ranks_hash(&ranks, 0), initial);
        ck_assert_ptr_null(ranks.list[0].workers.floats);
    }
    ck_assert_uint_ne(ranks_hash(&ranks, 0), initial);
    ck_assert_uint_eq(ranks.list[0].workers.span.count, WORKERS);
    ranks_close(&ranks);
}
END_TEST

START_TEST(exchange__it_waits_for_samples_and_for_capacity)
{
    const struct exchange_config config =
        open_variant((enum variant)_i, CODEC_INT8, (struct route_group){ROUTE_MESH, 0, 2});

    ranks_start(&ranks, &config);
    exchange_of(1)->runs_held = 0;
    ck_assert(!ranks_step(&ranks, 1));
    ck_assert(exchange_of(1)->awaits_samples);
    exchange_of(1)->runs_held = UINT32_MAX;
    ranks.is_congested = true;
    ranks_settle(&ranks, 1);
    ck_assert_uint_gt(ranks.list[1].samples, 0);
    ck_assert_ptr_null(ranks.network.head);
    ranks.is_congested = false;
    finish();
    ck_assert_int_eq(exchange_of(1)->outcome.status, EXCHANGE_DONE);
    ranks_close(&ranks);
}
END_TEST

START_TEST(exchange__a_gradient_that_is_not_finite_ends_it_before_anything_is_sent)
{
    const struct exchange_config config =
        open_variant((enum variant)_i, CODEC_INT8, (struct route_group){ROUTE_MESH, 0, 2});

    replica_store(ranks.list[1].replica, (struct vector_range){0, 1}, &(float){NAN});
    ranks_start(&ranks, &config);
    ranks_settle(&ranks, 1);
    ck_assert_int_eq(exchange_of(1)->outcome.status, EXCHANGE_BAD_GRADIENT);
    ck_assert_uint_eq((uint32_t)exchange_of(1)->outcome.bad, cuts[1]);
    ck_assert_uint_eq(exchange_of(1)->committed, 0);
    ck_assert_ptr_null(ranks.network.head);
    ranks_close(&ranks);
}
END_TEST

START_TEST(exchange__a_malformed_message_ends_it)
{
    const struct exchange_config config =
        open_variant((enum variant)_i, CODEC_INT8, (struct route_group){ROUTE_MESH, 0, 2});

    ranks_start(&ranks, &config);
    ranks_settle(&ranks, 0);
    ranks_settle(&ranks, 1);
    struct mail *mail = mail_pop(&ranks.network);
    const uint32_t to = mail->rank;

    mail->len--;
    ranks_deliver(&ranks, mail);
    finish();
    ck_assert_int_eq(exchange_of(to)->outcome.status, EXCHANGE_BAD_MESSAGE);
    ck_assert_uint_eq(exchange_of(to)->committed, 0);
    ranks_close(&ranks);
}
END_TEST

START_TEST(exchange__a_configuration_that_does_not_fit_is_refused)
{
    const struct exchange_config good = ranks_config(
        &ranks, 0,
        open_variant((enum variant)_i, CODEC_INT8, (struct route_group){ROUTE_MESH, 0, 2}));
    const uint32_t too_few[] = {0, 1, 1};
    struct exchange_config bad[6] = {good, good, good, good, good, good};

    bad[0].count = 0;
    bad[1].step = RANKS_STEPS - 1;
    bad[2].cuts = too_few;
    bad[3].mode.exchange = EXCHANGE_KINDS;
    bad[4].mode.reset = !good.mode.reset;
    bad[5].group.schedule = ROUTE_TREE;
    ck_assert(exchange_fits(&good));
    for (int i = 0; i < 6; i++)
        ck_assert_msg(exchange_fits(&bad[i]) == (i == 5 && _i != SERVERS), "case %d", i);
    ranks_close(&ranks);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("exchange");
    TCase *tcase = tcase_create("exchange");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, exchange__every_group_and_route_gives_the_bits_of_one_rank, 0,
                        SERVERS);
    tcase_add_test(tcase, exchange__every_step_is_reported_with_the_hash_of_its_weights);
    tcase_add_test(tcase, exchange__settling_commits_the_step_that_is_in_the_replica);
    tcase_add_test(tcase, exchange__workers_carry_their_state_to_the_next_segment);
    tcase_add_loop_test(tcase, exchange__the_notes_of_an_adaptive_segment_reproduce_it_on_one_rank,
                        0, 2);
    tcase_add_loop_test(tcase, exchange__an_unfinished_segment_leaves_the_replica_alone, GRADIENTS,
                        VARIANTS);
    tcase_add_loop_test(tcase, exchange__it_measures_its_speed_and_the_divergence_of_local_steps, 0,
                        VARIANTS);
    tcase_add_loop_test(tcase, exchange__it_waits_for_samples_and_for_capacity, 0, VARIANTS);
    tcase_add_loop_test(tcase,
                        exchange__a_gradient_that_is_not_finite_ends_it_before_anything_is_sent, 0,
                        VARIANTS);
    tcase_add_loop_test(tcase, exchange__a_malformed_message_ends_it, 0, VARIANTS);
    tcase_add_loop_test(tcase, exchange__a_configuration_that_does_not_fit_is_refused, 0, VARIANTS);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
