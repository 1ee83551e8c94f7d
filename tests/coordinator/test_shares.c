/* SPDX-License-Identifier: MIT */
/* The plans of an elastic group, from made-up reports. */
#include <check.h>
#include <math.h>
#include <stdlib.h>

#include "tests/cluster/random.h"
#include <coordinator/elastic/identity.h>
#include <coordinator/elastic/roles.h>

#define MS UINT64_C(1000000)

enum { FLOATS = 100000 };

static struct member members[ELASTIC_MEMBERS_MAX];
static struct group_table table;
static struct plan running;
static struct roles roles;

/* Equal members in mode local on a gigabit network, which need 10 ms for a sample. */
static void reset(uint32_t count, uint32_t batch)
{
    table = (struct group_table){0};
    running = (struct plan){.size = 0};
    for (uint32_t i = 0; i < count; i++) {
        members[i] = (struct member){.state = MEMBER_READY, .id = i + 2};
        table.all[i] = (struct group_member){
            .member = &members[i],
            .has_model = true,
            .has_report = true,
            .role = ROLE_ACTIVE,
            .model = {.count = FLOATS,
                      .mode = ELASTIC_LOCAL,
                      .codec = STRATEGY_CODEC_AUTO,
                      .optimizer = OPTIMIZER_ADAPTIVE},
            .report = {.history = {.position = 9},
                       .totals = {.applied = 9,
                                  .batch = batch,
                                  .micro_batch = batch,
                                  .steps_total = 1000,
                                  .samples = 1},
                       .times = {.sample_ns = 10 * MS, .rate_bps = 125000000}}};
    }
}

static struct roles_config config(void)
{
    static const struct group_map map;

    return (struct roles_config){.policy = &policy_default,
                                 .map = &map,
                                 .table = &table,
                                 .leader = &table.all[0],
                                 .running = &running,
                                 .slowdown = {.lasted_ns = 60000 * MS, .lasted_steps = 100}};
}

/* Whether the view would change. */
static bool review(void)
{
    const struct roles_config now = config();

    roles_choose(&now, &roles);
    return roles.needs_view;
}

static void install(void)
{
    review();
    running = roles.decision.winner;
    for (struct group_member *at = table.all; at->member; at++) {
        at->role = roles.decision.roles[at - table.all];
        at->report.exchanges = 0;
    }
}

static void measure_wait(uint64_t wait_ms)
{
    for (struct group_member *at = table.all; at->member; at++) {
        at->report.exchanges = 5;
        at->report.times.wait_ns = wait_ms * MS;
    }
}

static void set_costs(uint64_t leaf_ns, uint64_t sample_ns, uint64_t apply_ns)
{
    for (struct group_member *at = table.all; at->member; at++) {
        at->report.times.leaf_ns = leaf_ns;
        at->report.times.sample_ns = sample_ns;
        at->report.times.apply_ns = apply_ns;
    }
    measure_wait(0);
}

static void assert_shares(uint32_t least, uint32_t most)
{
    for (uint32_t rank = 0; rank < running.size; rank++) {
        ck_assert_uint_ge(running.ranks[rank].count, least);
        ck_assert_uint_le(running.ranks[rank].count, most);
    }
}

static void assert_period_ms(double period_ms)
{
    ck_assert_double_eq_tol(running.period_ns / MS, period_ms, 0.01);
}

/* ---------- the period ---------- */

START_TEST(period__is_four_steps_on_any_link)
{
    reset(2, 16);
    install();
    assert_period_ms(4 * 80);
    ck_assert_double_eq_tol(running.exchange_ns / MS, 0.8, 0.05);
    measure_wait(400);
    ck_assert(!review());
    install();
    assert_period_ms(4 * 80);
    ck_assert_double_eq_tol(running.exchange_ns / MS, 400, 0.05);
}
END_TEST

START_TEST(period__grows_with_the_square_root_of_the_cost_of_a_merge)
{
    reset(2, 16);
    install();
    table.all[1].report.times.merge_ns = 160 * MS;
    measure_wait(1);
    ck_assert(review());
    install();
    assert_period_ms(sqrt(48 * 160.2 * 80));
}
END_TEST

START_TEST(period__leaves_the_link_to_a_follower)
{
    reset(3, 16);
    table.all[2].role = ROLE_NEW;
    table.all[2].report.history.position = 0;
    install();
    ck_assert_int_eq(table.all[2].role, ROLE_FOLLOWER);
    measure_wait(300);
    ck_assert(review());
    install();
    assert_period_ms(4 * 300);
    table.all[2].report.times.rate_bps = 100000; /* a total takes about a second */
    measure_wait(400);
    install();
    ck_assert_double_gt(running.period_ns, 2000.0 * MS);
    table.all[2].report.history.position = 9;
    table.all[2].report.times.rate_bps = 125000000;
    install();
    ck_assert_uint_eq(running.size, 2); /* until it has rehearsed */
    table.all[2].transfer = 1;
    table.all[2].report.is_caught_up = true;
    install();
    ck_assert_uint_eq(running.size, 3);
    ck_assert_double_lt(running.period_ns, 4 * 80 * MS);
}
END_TEST

START_TEST(period__of_an_only_member_is_short_if_it_equalizes)
{
    reset(1, 16);
    table.all[0].model.merge = (enum elastic_merge)_i;
    install();
    assert_period_ms(_i == MERGE_EQUALIZE ? 4 * 160 : 2000);
    ck_assert_uint_eq(running.codec, CODEC_F32);
}
END_TEST

/* ---------- the codec and the mode ---------- */

START_TEST(codec__follows_the_measured_exchange_with_hysteresis)
{
    /* A step takes 80 ms.  Each wait is that of the codec before it. */
    static const struct {
        uint64_t wait_ms;
        uint32_t codec;
    } sequence[] = {{460, CODEC_INT8}, {1000, CODEC_INT4}, {500, CODEC_INT4},
                    {380, CODEC_INT4}, {150, CODEC_INT8},  {300, CODEC_INT8}};

    reset(2, 16);
    install();
    for (size_t i = 0; i < sizeof sequence / sizeof *sequence; i++) {
        measure_wait(sequence[i].wait_ms);
        table.all[1].report.times.wait_ns = 0; /* it starts last, and finds the data there */
        ck_assert(review() == (running.codec != sequence[i].codec));
        install();
        ck_assert_uint_eq(running.codec, sequence[i].codec);
        ck_assert(!review()); /* although the probed rates are high */
    }
}
END_TEST

START_TEST(codec__is_int4_on_a_slow_probed_link_unless_the_user_chose)
{
    reset(2, 16);
    for (struct group_member *at = table.all; at->member; at++) {
        at->report.times.rate_bps = 100000;
        at->model.codec = _i == 0 ? STRATEGY_CODEC_AUTO : CODEC_INT8;
    }
    install();
    ck_assert_uint_eq(running.codec, _i == 0 ? CODEC_INT4 : CODEC_INT8);
}
END_TEST

START_TEST(codec__stays_int8_if_the_wait_is_latency)
{
    reset(2, 16);
    for (struct group_member *at = table.all; at->member; at++)
        at->report.times.rtt_ns = 600 * MS;
    install();
    measure_wait(610);
    install();
    ck_assert_uint_eq(running.codec, CODEC_INT8);
}
END_TEST

START_TEST(mode__returns_to_sync_by_the_length_of_the_measured_codec)
{
    reset(2, 16);
    for (struct group_member *at = table.all; at->member; at++) {
        at->model.mode = ELASTIC_AUTO;
        at->report.totals.micro_batch = 8;
        at->report.totals.is_local = true;
    }
    install();
    running.codec = _i == 0 ? CODEC_INT8 : CODEC_INT4;
    set_costs(0, 12 * MS, 0);
    measure_wait(1); /* a gradient then takes 4 or 8 ms, of a step of 96 ms */
    review();
    ck_assert(roles.decision.winner.ends_rounds == (_i == 0));
}
END_TEST

/* ---------- the run's length ---------- */

struct adapter_run {
    uint32_t members, steps, step_ms, mbit; /* a step of 8 samples takes one machine so long */
};

/* An adapter of 2.4 million parameters in mode auto, after the trial of its members. */
static void plan_adapter(struct adapter_run run)
{
    reset(run.members, 8);
    for (struct group_member *at = table.all; at->member; at++) {
        at->model.mode = ELASTIC_AUTO;
        at->model.count = 2442240;
        at->report.totals.micro_batch = 1;
        at->report.totals.steps_total = run.steps;
        at->report.times = (struct elastic_times){.sample_ns = run.step_ms * MS / 8,
                                                  .rate_bps = UINT64_C(125000) * run.mbit,
                                                  .rtt_ns = 6 * MS};
    }
    install();
}

static void assert_reason_has(struct group_member *who, const char *part)
{
    const struct roles_config now = config();
    char why[BODY_TEXT_MAX];

    ck_assert_int_eq(who->role, ROLE_STANDBY);
    roles_explain(&now, &roles, who, why);
    ck_assert_msg(strstr(why, part), "%s", why);
}

START_TEST(length__a_short_run_on_wifi_uses_both_members_in_sync)
{
    static const struct adapter_run runs[] = {{2, 24, 13000, 90}, {2, 53, 2700, 90}};

    plan_adapter(runs[_i % 2]);
    for (struct group_member *at = table.all; at->member && _i >= 2; at++) {
        at->report.totals.has_costs = true;
        at->report.totals.micro_batch = 8;
    }
    install();
    measure_wait(1000);
    ck_assert(!review());
    ck_assert(!running.is_local);
    ck_assert_uint_eq(running.size, 2);
    assert_shares(4, 4);
}
END_TEST

START_TEST(length__decides_whether_auto_leaves_sync)
{
    static const struct {
        struct adapter_run run;
        uint32_t done, passes;
        bool is_local;
        uint32_t size;
    } cases[] = {{{4, 19, 2700, 3}, 0, 1, false, 1},    {{8, 19, 2700, 3}, 0, 1, false, 1},
                 {{4, 120, 2700, 3}, 0, 1, false, 1},   {{4, 300, 2700, 3}, 0, 1, true, 4},
                 {{4, 300, 2700, 3}, 297, 1, false, 1}, {{4, 300, 2700, 3}, 297, 30, true, 4},
                 {{2, 127, 2700, 90}, 0, 1, false, 2},  {{2, 129, 2700, 90}, 0, 1, true, 2},
                 {{8, 300, 2700, 20}, 0, 1, true, 4},   {{8, 300, 2700, 3}, 0, 1, true, 4},
                 {{8, 1000, 2700, 20}, 0, 1, true, 4}};

    plan_adapter(cases[_i].run);
    running = (struct plan){.size = 0};
    for (struct group_member *at = table.all; at->member; at++) {
        at->report.totals.steps = cases[_i].done;
        at->report.totals.passes = cases[_i].passes;
    }
    install();
    ck_assert_int_eq(running.is_local, cases[_i].is_local);
    ck_assert_uint_eq(running.size, cases[_i].size);
    ck_assert(!review());
    if (running.size < cases[_i].run.members) {
        /* Even in a longer run, rounds have work for only four members. */
        const uint32_t asked = running.is_local ? cases[_i].run.members : 4;
        struct group_member *last = &table.all[asked - 1];

        assert_reason_has(last, running.is_local ? "too few samples" : "Mbit/s costs more");
    }
}
END_TEST

START_TEST(length__only_mode_local_takes_fewer_steps)
{
    reset(8, 32);
    set_costs(36 * MS, MS, 0);
    for (struct group_member *at = table.all; at->member; at++) {
        at->model.mode = _i == 0 ? ELASTIC_AUTO : ELASTIC_LOCAL;
        at->report.totals.is_local = true;
        at->report.totals.steps_total = 100000;
    }
    install();
    if (_i == 0)
        assert_shares(4, 4);
    else
        ck_assert_uint_gt(running.ranks[0].count, 4);
}
END_TEST

START_TEST(length__a_short_run_takes_int4_before_its_members_wait)
{
    reset(2, 16);
    for (struct group_member *at = table.all; at->member; at++)
        at->report.totals.steps_total = _i == 0 ? 1000 : 20;
    install();
    measure_wait(240); /* three steps */
    install();
    ck_assert_uint_eq(running.codec, _i == 0 ? CODEC_INT8 : CODEC_INT4);
}
END_TEST

/* ---------- compressed gradients ---------- */

static void plan_compressible_adapter(struct adapter_run run)
{
    plan_adapter(run);
    running = (struct plan){.size = 0};
    for (struct group_member *at = table.all; at->member; at++) {
        at->role = ROLE_ACTIVE;
        at->model.matrix_parameters = at->model.parameters = at->model.count;
        at->model.hands_in_early = true;
        at->report.totals.has_costs = true;
        at->report.totals.micro_batch = 8;
    }
    install();
    install();
}

START_TEST(gradients__are_compressed_unless_rounds_gain_much_in_a_long_run)
{
    static const struct {
        struct adapter_run run;
        bool is_local;
        uint32_t size;
        enum codec_kind codec;
    } cases[] = {
        {{2, 30, 2700, 1000}, false, 2, CODEC_F32}, {{2, 30, 2700, 40}, false, 2, CODEC_ROT8},
        {{2, 30, 2700, 10}, false, 2, CODEC_ROT4},  {{2, 9000, 2700, 40}, false, 2, CODEC_ROT8},
        {{2, 100, 2700, 3}, false, 1, CODEC_F32},   {{2, 9000, 2700, 3}, true, 2, CODEC_INT8}};

    plan_compressible_adapter(cases[_i].run);
    ck_assert_int_eq(running.is_local, cases[_i].is_local);
    ck_assert_uint_eq(running.size, cases[_i].size);
    ck_assert_int_eq(running.codec, cases[_i].codec);
    ck_assert(!review());
}
END_TEST

START_TEST(gradients__of_fine_tuning_never_give_way_to_rounds)
{
    plan_compressible_adapter((struct adapter_run){2, 30, 2700, 3});
    table.is_fine_tuning = _i == 0;
    table.all[0].report.totals.steps_total = 9000;
    install();
    ck_assert_int_eq(running.is_local, _i == 1);
}
END_TEST

START_TEST(gradients__keep_eight_bits_if_members_differ_in_their_optimizer)
{
    plan_compressible_adapter((struct adapter_run){2, 30, 2700, 20});
    ck_assert_uint_lt(codec_bits(running.codec), 8);
    table.all[1].model.optimizer = OPTIMIZER_ORTHOGONAL;
    install();
    ck_assert_int_eq(running.codec, CODEC_ROT8);
}
END_TEST

START_TEST(rounds__of_a_model_with_one_output_are_the_shortest)
{
    plan_compressible_adapter((struct adapter_run){2, 9000, 2700, 3});
    ck_assert_uint_eq(running.round_steps_max, 8);
    table.all[0].model.has_one_output = true;
    measure_wait(3000);
    install();
    ck_assert_uint_eq(running.round_steps_max, 4);
}
END_TEST

static void report_fitness(uint32_t member, enum fitness_verdict verdict)
{
    table.all[member].report.fitness.verdict = verdict;
    table_note_fitness(&table, &table.all[member]);
}

/* On this link, one member is faster than two that share gradients. */
START_TEST(rounds__wait_until_every_member_has_measured_the_job)
{
    plan_compressible_adapter((struct adapter_run){2, 9000, 2700, 3});
    running = (struct plan){.size = 0};
    report_fitness(0, FITNESS_PENDING);
    report_fitness(1, FITNESS_PENDING);
    report_fitness(0, FITNESS_PASSED);
    install();
    measure_wait(3000);
    install();
    ck_assert(!running.is_local);
    ck_assert_uint_eq(running.size, 2);
    report_fitness(1, _i == 0 ? FITNESS_PASSED : FITNESS_UNSUITED);
    report_fitness(0, FITNESS_PASSED);
    measure_wait(3000);
    install();
    ck_assert_int_eq(running.is_local, _i == 0);
}
END_TEST

START_TEST(rounds__have_steps_of_whole_micro_batches_and_no_tiny_ones)
{
    ck_assert_uint_eq(elastic_whole_step_len(2, 4, 64, 16), 16);
    ck_assert_uint_eq(elastic_whole_step_len(2, 4, 64, 1), 8);
    ck_assert_uint_eq(elastic_whole_step_len(29, 4, 64, 16), 32);
    ck_assert_uint_eq(elastic_whole_step_len(32, 2, 64, 64), 64);
    ck_assert_uint_eq(elastic_whole_step_len(32, 2, 64, 100), 64);
}
END_TEST

START_TEST(gradients__stay_exact_in_mode_sync_and_with_a_codec_for_deltas)
{
    plan_compressible_adapter((struct adapter_run){2, 30, 2700, 50});
    if (_i == 0)
        table.all[0].model.mode = ELASTIC_SYNC;
    else
        table.all[0].model.codec = CODEC_F32;
    install();
    ck_assert_uint_eq(running.size, 2);
    ck_assert_int_eq(running.codec, CODEC_F32);
    ck_assert(running.overlaps);
}
END_TEST

static void make_second_follow(void)
{
    table.all[0].report.is_home = table.all[0].is_first = true;
    table.all[1].role = ROLE_FOLLOWER;
    table.all[1].transfer = 1;
    install();
    table.all[1].report.is_caught_up = true;
}

START_TEST(follower__gets_no_share_while_totals_are_on_their_way)
{
    plan_compressible_adapter((struct adapter_run){2, 30, 2700, 10});
    make_second_follow();
    table.all[1].report.history.position -= 4;
    install();
    ck_assert_int_eq(table.all[1].role, ROLE_FOLLOWER);
    table.all[1].report.history.position += 3;
    install();
    ck_assert_int_eq(table.all[1].role, ROLE_ACTIVE);
}
END_TEST

START_TEST(follower__replaces_the_home_member_only_if_it_is_clearly_faster)
{
    plan_compressible_adapter((struct adapter_run){2, 30, 2700, 1});
    make_second_follow();
    table.all[1].report.times.sample_ns =
        table.all[0].report.times.sample_ns / 4 * (_i == 0 ? 3 : 2);
    install();
    ck_assert_uint_eq(running.size, 1);
    ck_assert_int_eq(running.ranks[0].member, _i);
}
END_TEST

START_TEST(follower__is_not_taken_for_faster_by_a_noisy_fixed_cost)
{
    struct elastic_times *times = &table.all[1].report.times;

    plan_compressible_adapter((struct adapter_run){2, 30, 2700, 10});
    make_second_follow();
    times->task_cost = ELASTIC_MEAN_COST; /* which has taken as long as on the home member */
    times->sample_ns /= 3;
    times->leaf_ns = 2 * times->sample_ns;
    install();
    ck_assert_uint_eq(running.size, 2);
    assert_shares(4, 4);
}
END_TEST

START_TEST(follower__that_turns_out_equal_gives_the_work_back_to_the_home_member)
{
    plan_compressible_adapter((struct adapter_run){2, 30, 2700, 1});
    make_second_follow();
    table.all[0].role = ROLE_DONOR;
    table.all[1].role = ROLE_ACTIVE;
    table.all[1].report.history.position++;
    running.ranks[0].member = 1;
    struct roles_config now = config();

    now.leader = &table.all[1];
    roles_choose(&now, &roles);
    ck_assert_int_eq(roles.decision.roles[0], ROLE_FOLLOWER);
}
END_TEST

START_TEST(identity__of_an_earlier_release_admits_any_model_but_no_other_run)
{
    const struct run_identity identity = {.run = 1, .model = _i == 0 ? 0 : 5};
    char why[BODY_TEXT_MAX];

    reset(1, 16);
    table.all[0].model_hash = 6;
    table.all[0].report.history.samples = table.all[0].report.run = 1;
    ck_assert(identity_admits(&identity, &table, &table.all[0], why) == (_i == 0));
    table.all[0].report.run = 2;
    ck_assert(!identity_admits(&identity, &table, &table.all[0], why));
}
END_TEST

/* ---------- shares ---------- */

START_TEST(shares__follow_speed_and_sum_to_the_batch_if_fixed_costs_are_small)
{
    reset(2, 20);
    set_costs(MS, 10 * MS, MS);
    install();
    assert_shares(10, 10);
    table.all[1].report.times.sample_ns *= 4;
    measure_wait(1);
    ck_assert(review());
    install();
    ck_assert_uint_eq(running.ranks[0].count, 16);
    ck_assert_uint_eq(running.ranks[1].count, 4);
}
END_TEST

START_TEST(shares__grow_with_the_root_of_the_fixed_cost_and_then_stay)
{
    reset(8, 32);
    install();
    assert_shares(4, 4);
    set_costs(_i == 0 ? 36 * MS : 0, MS, _i == 0 ? 0 : 36 * MS); /* 9 times that of 4 samples */
    ck_assert(review());
    install();
    assert_shares(11, 13);
    ck_assert(!review());
    set_costs(0, MS, 0);
    ck_assert(review());
    install();
    assert_shares(4, 4);
}
END_TEST

START_TEST(shares__do_not_grow_for_a_small_gain_or_with_own_data)
{
    reset(8, 32);
    set_costs(_i == 0 ? 8 * MS : 36 * MS, MS, 0);
    for (struct group_member *at = table.all; at->member; at++)
        at->report.totals.has_own_data = _i == 1;
    install();
    assert_shares(4, 4);
}
END_TEST

START_TEST(shares__are_between_two_samples_and_the_batch)
{
    reset(16, 8);
    install();
    assert_shares(2, 2);
    set_costs(100 * MS, 1, 0);
    install();
    assert_shares(8, 8);
}
END_TEST

START_TEST(shares__end_at_a_whole_micro_batch)
{
    reset(8, 32);
    for (struct group_member *at = table.all; at->member; at++)
        at->report.totals.micro_batch = 8;
    set_costs(36 * MS, MS, 0);
    install();
    assert_shares(8, 8);
}
END_TEST

START_TEST(shares__of_equal_members_settle_despite_noise)
{
    uint64_t seed = (uint64_t)_i + 1;
    uint32_t changes = 0;

    reset(2 + (uint32_t)_i % 7, 16 + 4 * ((uint32_t)_i / 7 % 3));
    for (int i = 0; i < 200; i++) {
        for (struct group_member *at = table.all; at->member; at++) {
            at->report.times.sample_ns = MS / 100 * (90 + random_below(&seed, 21));
            at->report.times.leaf_ns =
                MS / 20 * (uint64_t)(_i / 21) * (90 + random_below(&seed, 21));
        }
        measure_wait(1);
        if (!review())
            continue;
        install();
        changes++;
    }
    ck_assert_uint_ge(changes, 1);
    ck_assert_uint_le(changes, 3);
}
END_TEST

START_TEST(shares__of_synchronous_steps_count_the_fixed_cost_of_a_leaf)
{
    reset(2, 16);
    for (struct group_member *at = table.all; at->member; at++) {
        at->model.mode = ELASTIC_SYNC;
        at->report.totals.micro_batch = 4;
    }
    table.all[1].report.times.leaf_ns = 80 * MS;
    install();
    ck_assert_uint_eq(running.ranks[0].count, 3);
    ck_assert_uint_eq(running.ranks[1].count, 1);
}
END_TEST

/* ---------- growth ---------- */

START_TEST(growth__is_limited_by_the_batch_the_leaves_or_the_link)
{
    static const struct {
        enum elastic_mode mode;
        uint32_t size, batch, micro_batch;
        uint64_t apply_ms, wait_ms;
        enum growth_limit limit;
    } cases[] = {{ELASTIC_LOCAL, 4, 16, 16, 0, 1, GROWTH_OPEN},
                 {ELASTIC_LOCAL, 8, 16, 16, 0, 1, GROWTH_OPEN},
                 {ELASTIC_LOCAL, 16, 16, 16, 100, 1, GROWTH_BATCH},
                 {ELASTIC_LOCAL, 16, 1024, 16, 100, 1, GROWTH_OPEN},
                 {ELASTIC_LOCAL, 40, 4000, 16, 0, 1, GROWTH_OPEN},
                 {ELASTIC_LOCAL, 4, 64, 16, 0, 20000, GROWTH_LINK},
                 {ELASTIC_LOCAL, 16, 16, 16, 100, 0, GROWTH_BATCH},
                 {ELASTIC_SYNC, 2, 24, 4, 0, 3, GROWTH_OPEN},
                 {ELASTIC_SYNC, 4, 16, 4, 0, 3, GROWTH_LEAVES},
                 {ELASTIC_SYNC, 4, 4, 1, 0, 3, GROWTH_BATCH},
                 {ELASTIC_SYNC, 2, 24, 4, 3000, 3, GROWTH_BATCH},
                 {ELASTIC_SYNC, 2, 32, 4, 0, 100, GROWTH_LINK}};

    reset(cases[_i].size, cases[_i].batch);
    set_costs(0, 10 * MS, cases[_i].apply_ms * MS);
    for (struct group_member *at = table.all; at->member; at++) {
        at->model.mode = cases[_i].mode;
        at->report.totals.micro_batch = cases[_i].micro_batch;
    }
    install();
    ck_assert_uint_eq(running.size, cases[_i].size);
    const struct roles_config now = config();

    review();
    roles_advise(&now, &roles.input);
    ck_assert_int_eq(members[0].plan.growth, GROWTH_OPEN); /* until exchanges are measured */
    measure_wait(cases[_i].wait_ms);
    review();
    roles_advise(&now, &roles.input);
    ck_assert_int_eq(members[0].plan.growth, cases[_i].limit);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("shares");
    TCase *tcase = tcase_create("shares");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, period__is_four_steps_on_any_link);
    tcase_add_test(tcase, period__grows_with_the_square_root_of_the_cost_of_a_merge);
    tcase_add_test(tcase, period__leaves_the_link_to_a_follower);
    tcase_add_loop_test(tcase, period__of_an_only_member_is_short_if_it_equalizes, 0,
                        ELASTIC_MERGES);
    tcase_add_test(tcase, codec__follows_the_measured_exchange_with_hysteresis);
    tcase_add_loop_test(tcase, codec__is_int4_on_a_slow_probed_link_unless_the_user_chose, 0, 2);
    tcase_add_test(tcase, codec__stays_int8_if_the_wait_is_latency);
    tcase_add_loop_test(tcase, mode__returns_to_sync_by_the_length_of_the_measured_codec, 0, 2);
    tcase_add_loop_test(tcase, length__a_short_run_on_wifi_uses_both_members_in_sync, 0, 4);
    tcase_add_loop_test(tcase, length__decides_whether_auto_leaves_sync, 0, 11);
    tcase_add_loop_test(tcase, length__only_mode_local_takes_fewer_steps, 0, 2);
    tcase_add_loop_test(tcase, length__a_short_run_takes_int4_before_its_members_wait, 0, 2);
    tcase_add_loop_test(tcase, gradients__are_compressed_unless_rounds_gain_much_in_a_long_run, 0,
                        6);
    tcase_add_loop_test(tcase, gradients__stay_exact_in_mode_sync_and_with_a_codec_for_deltas, 0,
                        2);
    tcase_add_loop_test(tcase, gradients__of_fine_tuning_never_give_way_to_rounds, 0, 2);
    tcase_add_test(tcase, gradients__keep_eight_bits_if_members_differ_in_their_optimizer);
    tcase_add_test(tcase, rounds__of_a_model_with_one_output_are_the_shortest);
    tcase_add_loop_test(tcase, rounds__wait_until_every_member_has_measured_the_job, 0, 2);
    tcase_add_test(tcase, rounds__have_steps_of_whole_micro_batches_and_no_tiny_ones);
    tcase_add_test(tcase, follower__is_not_taken_for_faster_by_a_noisy_fixed_cost);
    tcase_add_test(tcase, follower__that_turns_out_equal_gives_the_work_back_to_the_home_member);
    tcase_add_test(tcase, follower__gets_no_share_while_totals_are_on_their_way);
    tcase_add_loop_test(tcase, follower__replaces_the_home_member_only_if_it_is_clearly_faster, 0,
                        2);
    tcase_add_loop_test(tcase, identity__of_an_earlier_release_admits_any_model_but_no_other_run, 0,
                        2);
    tcase_add_test(tcase, shares__follow_speed_and_sum_to_the_batch_if_fixed_costs_are_small);
    tcase_add_loop_test(tcase, shares__grow_with_the_root_of_the_fixed_cost_and_then_stay, 0, 2);
    tcase_add_loop_test(tcase, shares__do_not_grow_for_a_small_gain_or_with_own_data, 0, 2);
    tcase_add_test(tcase, shares__are_between_two_samples_and_the_batch);
    tcase_add_test(tcase, shares__end_at_a_whole_micro_batch);
    tcase_add_loop_test(tcase, shares__of_equal_members_settle_despite_noise, 0, 84);
    tcase_add_test(tcase, shares__of_synchronous_steps_count_the_fixed_cost_of_a_leaf);
    tcase_add_loop_test(tcase, growth__is_limited_by_the_batch_the_leaves_or_the_link, 0, 12);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
