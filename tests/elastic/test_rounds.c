/* SPDX-License-Identifier: MIT */
/* Buckets, and the arithmetic of local rounds on them. */
#include <cluster/collective/half.h>
#include <cluster/collective/operation.h>
#include <lib/src/elastic/contribution.h>
#include <lib/src/elastic/exchange.h>
#include <lib/src/elastic/local_steps.h>
#include <lib/src/elastic/options.h>
#include <lib/src/elastic/sweep.h>

#include <check.h>
#include <math.h>
#include <stdlib.h>

enum { FLOATS = 10240, BUCKET = 2560, SMALL_BUCKET = 256, TENSORS = 6, MEMBERS = 2 };

static struct buckets buckets;
static struct replica {
    struct rounds rounds;
    struct sweep sweep;
    float weights[FLOATS];
    size_t moved; /* floats that it has been asked to get or set */
} replicas[MEMBERS];

static void close_all(void)
{
    for (struct replica *at = replicas; at < replicas + MEMBERS; at++) {
        rounds_close(&at->rounds);
        sweep_fini(&at->sweep);
    }
    buckets_close(&buckets);
}

/* ---------- buckets ---------- */

static size_t draw_tensors(uint64_t random, struct gradwire_tensor tensors[TENSORS])
{
    size_t end = 0;

    for (size_t i = 0; i < TENSORS; i++) {
        random = hash_mix(random, i);
        tensors[i] = (struct gradwire_tensor){.first = end + random % 3,
                                              .rows = (random >> 8) % 12,
                                              .columns = (random >> 16) % (i % 3 ? 40 : 400)};
        end = tensors[i].first + tensors[i].rows * tensors[i].columns;
    }
    return end + 1;
}

START_TEST(buckets__cover_the_vector_with_whole_rows)
{
    struct gradwire_tensor tensors[TENSORS];
    const size_t floats = draw_tensors((uint64_t)_i, tensors);
    float *values = malloc(floats * sizeof *values);
    size_t end = 0, kept = 0, listed = 0;

    ck_assert(values && buckets_open(&buckets, floats, tensors, TENSORS, SMALL_BUCKET));
    for (size_t i = 0; i < floats; i++)
        values[i] = 1;
    for (size_t i = 0; i < buckets.count; end += buckets.list[i++].count) {
        ck_assert_uint_eq(buckets.list[i].first, end);
        ck_assert_uint_le(buckets.list[i].count, 400 + 3 * TENSORS);
        for (const struct gradwire_tensor *at = tensors; at < tensors + TENSORS; at++) {
            const size_t count = at->rows * at->columns;

            if (end > at->first && end < at->first + count)
                ck_assert(count > SMALL_BUCKET && (end - at->first) % at->columns == 0);
        }
        buckets_clear_gaps(&buckets, i, values + end);
    }
    for (size_t i = 0; i < floats; i++)
        kept += values[i] > 0;
    for (const struct gradwire_tensor *at = tensors; at < tensors + TENSORS; at++)
        listed += at->rows * at->columns;
    free(values);
    ck_assert_uint_eq(end, floats);
    ck_assert_uint_eq(kept, listed);
}
END_TEST

START_TEST(buckets__refuse_tensors_that_do_not_fit_the_vector)
{
    const struct gradwire_tensor first = {.rows = 2, .columns = 5};
    const struct gradwire_tensor seconds[] = {
        {.first = 10, .rows = 2, .columns = 5}, /* the only valid one */
        {.first = 9, .rows = 1, .columns = 1},
        {.first = 21},
        {.first = 11, .rows = 2, .columns = 5},
        {.first = 10, .rows = SIZE_MAX / 2 + 1, .columns = 2},
        {.first = 10, .rows = 1, .columns = 1, .dtype = GRADWIRE_I8}};
    const struct gradwire_tensor tensors[] = {first, seconds[_i]};
    struct gradwire_elastic_options options = {.count = 20, .tensors = tensors, .tensors_count = 2};
    struct elastic_model model;

    ck_assert_int_eq(options_read_model(&model, &options), _i == 0 ? 0 : GRADWIRE_EINVAL);
    options.tensors = NULL;
    ck_assert_int_eq(options_read_model(&model, &options), GRADWIRE_EINVAL);
}
END_TEST

START_TEST(merge_rule__is_refused_where_it_cannot_apply)
{
    const struct gradwire_tensor tensor = {.rows = 4, .columns = 5};
    const struct gradwire_elastic_options valid = {
        .count = 20, .tensors = &tensor, .tensors_count = 1, .merge = GRADWIRE_MERGE_EQUALIZE};
    struct gradwire_elastic_options options[] = {valid, valid, valid, valid};
    const int unknown = ELASTIC_MERGES;
    struct elastic_model model;

    options[1].mode = GRADWIRE_MODE_SYNC;
    options[2].tensors_count = 0;
    memcpy(&options[3].merge, &unknown, sizeof unknown);
    ck_assert_int_eq(options_read_model(&model, &options[_i]), _i == 0 ? 0 : GRADWIRE_EINVAL);
}
END_TEST

START_TEST(buckets__of_rounds_cut_a_small_model_too)
{
    ck_assert_uint_eq(buckets_limit_in_rounds(1000, BUCKET_FLOATS), 1 << 14);
    ck_assert_uint_eq(buckets_limit_in_rounds(900000, BUCKET_FLOATS), 1 << 16);
    ck_assert_uint_eq(buckets_limit_in_rounds(1 << 30, BUCKET_FLOATS), BUCKET_FLOATS);
}
END_TEST

/* Otherwise a large value of one tensor would set the int8 scale of the next tensor's first. */
START_TEST(buckets__travel_in_chunks_of_whole_codec_blocks)
{
    static float values[100001];
    struct collective_block block = {values, values, sizeof values / sizeof *values};
    struct operation *op =
        operation_new((struct route_group){ROUTE_MESH, 0, 3},
                      &(struct collective_call){
                          .schedule = ROUTE_MESH, .blocks = &block, .granule = CODEC_INT8_BLOCK});
    size_t end = 0;

    ck_assert_ptr_nonnull(op);
    for (uint32_t i = 0; i < op->chunks_count; end += op->chunks[i++].range.count) {
        ck_assert_uint_eq(op->chunks[i].range.first, end);
        ck_assert_uint_eq(end % CODEC_INT8_BLOCK, 0);
        ck_assert_uint_le(op->chunks[i].range.count, COLLECTIVE_CHUNK);
    }
    free(op);
    ck_assert_uint_eq(end, block.count);
}
END_TEST

/* ---------- rounds ---------- */

static void store(float *weight, float value)
{
    *weight = buckets.has_narrow_tensors ? from_bf16(to_bf16(value)) : value;
}

static void sweep(struct replica *replica, enum sweep_kind kind, struct merge merge)
{
    replica->sweep.merge = merge;
    replica->sweep.sets = true;
    ck_assert(sweep_begin(&replica->sweep, kind, &replica->rounds));
    while (replica->sweep.kind != SWEEP_NONE) {
        struct gradwire_task task = {.kind = GRADWIRE_TASK_NONE};

        if (!sweep_describe(&replica->sweep, &replica->rounds, &task))
            sweep_work(&replica->sweep, &replica->rounds);
        replica->moved += task.floats;
        for (size_t i = 0; i < task.floats; i++) {
            if (task.kind == GRADWIRE_TASK_GET_WEIGHTS)
                task.vector[i] = replica->weights[task.first + i];
            else
                store(&replica->weights[task.first + i], task.vector[i]);
        }
    }
}

/* All weights start as 1. */
static void start_with(const struct gradwire_tensor *tensors, size_t count, enum codec_kind codec)
{
    ck_assert(buckets_open(&buckets, FLOATS, tensors, count, BUCKET));
    for (struct replica *at = replicas; at < replicas + MEMBERS; at++) {
        at->rounds.buckets = &buckets;
        at->sweep.task_floats = at == replicas ? FLOATS : 0; /* which must make no difference */
        for (size_t i = 0; i < FLOATS; i++)
            at->weights[i] = 1;
        ck_assert(rounds_open(&at->rounds) && rounds_choose_codec(&at->rounds, codec));
        sweep(at, SWEEP_START, (struct merge){.weight = 0});
    }
}

static void start(enum gradwire_dtype dtype, enum codec_kind codec)
{
    start_with(&(struct gradwire_tensor){.rows = FLOATS, .columns = 1, .dtype = dtype}, 1, codec);
}

static void take_step(struct replica *replica, size_t idx, float change)
{
    store(&replica->weights[idx], replica->weights[idx] + change);
    replica->rounds.unsent++;
}

/* The first member has this part of the weight. */
static void offer_all(float part)
{
    sweep(&replicas[0], SWEEP_MERGE, (struct merge){.weight = part, .takes = buckets.count});
    sweep(&replicas[1], SWEEP_MERGE, (struct merge){.weight = 1 - part, .takes = buckets.count});
}

static struct total add_offers(float total[FLOATS])
{
    float term[BUCKET];

    memset(total, 0, FLOATS * sizeof *total);
    for (const struct replica *at = replicas; at < replicas + MEMBERS; at++) {
        for (size_t i = 0; i < at->rounds.taken; i++) {
            tile_decode(buckets_whole(&buckets, i), at->rounds.codec, at->rounds.delta->bytes,
                        term);
            element_add_scaled(total + i * BUCKET, 1, term, BUCKET);
        }
    }
    return (struct total){(const uint8_t *)total, CODEC_F32, 1};
}

static void settle_all(struct total total)
{
    for (struct replica *at = replicas; at < replicas + MEMBERS; at++)
        sweep(at, SWEEP_MERGE, (struct merge){.total = total, .settles = true});
}

static void merge_all(void)
{
    float total[FLOATS];

    settle_all(add_offers(total));
}

static void sweep_all(struct merge merge)
{
    for (struct replica *at = replicas; at < replicas + MEMBERS; at++)
        sweep(at, SWEEP_MERGE, merge);
}

static float agreed(size_t idx)
{
    ck_assert_mem_eq(replicas[0].rounds.agreed->bytes, replicas[1].rounds.agreed->bytes,
                     FLOATS * sizeof(float));
    return block_floats(replicas[0].rounds.agreed, 0)[idx];
}

START_TEST(rounds__keep_the_steps_that_were_taken_during_an_exchange)
{
    start(GRADWIRE_F32, CODEC_F32);
    take_step(&replicas[0], 4700, 8);
    take_step(&replicas[1], 4700, 4);
    offer_all(0.25f);
    take_step(&replicas[0], 4700, 16);
    merge_all();
    ck_assert_float_eq(agreed(4700), 1 + 0.25f * 8 + 0.75f * 4);
    ck_assert_float_eq(replicas[0].weights[4700], agreed(4700) + 16);
    ck_assert_float_eq_tol(replicas[1].weights[4700], agreed(4700), 1e-6f);
}
END_TEST

enum { EARLY = 5, LATE = FLOATS - 5 }; /* weights of the first and the last bucket */

static void step_at_both_ends(struct replica *replica, float change)
{
    take_step(replica, EARLY, change);
    take_step(replica, LATE, change);
}

/* Leaves the first member with a preview of the first bucket, and all buckets taken. */
static struct total take_turns(float total[FLOATS])
{
    step_at_both_ends(&replicas[0], 8);
    step_at_both_ends(&replicas[1], 4);
    sweep_all((struct merge){.weight = 0.5f, .takes = 1});
    step_at_both_ends(&replicas[0], 16);
    replicas[0].rounds.preview = add_offers(total);
    sweep(&replicas[0], SWEEP_MERGE, (struct merge){.previews = 1});
    sweep_all((struct merge){.takes = buckets.count});
    return add_offers(total);
}

START_TEST(rounds__take_each_bucket_when_it_is_due_and_preview_its_total)
{
    float total[FLOATS];

    start_with(&(struct gradwire_tensor){.rows = FLOATS, .columns = 1}, (size_t)_i, CODEC_F32);
    const struct total complete = take_turns(total);

    ck_assert_float_eq(agreed(EARLY), 1);
    ck_assert_float_eq(replicas[0].weights[EARLY], 1 + 6 + 16);
    ck_assert_float_eq(replicas[0].weights[LATE], 1 + 8 + 16);
    replicas[0].moved = 0;
    settle_all(complete);
    ck_assert_uint_eq(replicas[0].moved, (size_t)2 * (_i ? FLOATS - BUCKET : FLOATS));
    ck_assert_float_eq(agreed(EARLY), 1 + 6);
    ck_assert_float_eq(agreed(LATE), 1 + 6 + 8);
    ck_assert_float_eq(replicas[0].weights[EARLY], agreed(EARLY) + 16);
    ck_assert_float_eq(replicas[0].weights[LATE], agreed(LATE));
    step_at_both_ends(&replicas[1], 0);
    offer_all(0.5f);
    merge_all();
    ck_assert_float_eq(agreed(EARLY), agreed(LATE));
}
END_TEST

/* The exchange is repeated without the second member. */
START_TEST(rounds__undo_the_preview_of_an_abandoned_exchange)
{
    struct rounds *own = &replicas[0].rounds;
    float total[FLOATS];

    start(GRADWIRE_F32, CODEC_F32);
    take_turns(total);
    sweep(&replicas[0], SWEEP_MERGE,
          (struct merge){.total = {own->delta->bytes, CODEC_F32, 2}, .settles = true});
    ck_assert_float_eq(block_floats(own->agreed, 0)[EARLY], 1 + 8);
    ck_assert_float_eq(replicas[0].weights[EARLY], 1 + 8 + 16);
    ck_assert_float_eq(replicas[0].weights[LATE], 1 + 8 + 16);
}
END_TEST

/* In each tensor, the singular values of the delta are 4 and 1.  The members can afford strips of
 * different heights. */
START_TEST(rounds__equalize_only_matrices_and_still_agree)
{
    enum { COLUMNS = 40, SECOND = COLUMNS + 1 /* on the diagonal */ };
    const struct gradwire_tensor tensors[] = {
        {.rows = BUCKET / COLUMNS, .columns = COLUMNS},
        {.first = BUCKET, .rows = BUCKET / COLUMNS, .columns = COLUMNS, .uses_mean = 1},
        {.first = (size_t)2 * BUCKET, .rows = 1, .columns = BUCKET},
        {.first = (size_t)3 * BUCKET, .rows = BUCKET, .columns = 1}};

    start_with(tensors, 4, CODEC_F32);
    for (struct replica *at = replicas; at < replicas + MEMBERS; at++) {
        ck_assert(merge_rule_plan(&at->rounds.rule, &buckets, 4, MEMBERS, 1e9));
        for (size_t i = 0; i < 4; i++) {
            take_step(at, tensors[i].first, 4);
            take_step(at, tensors[i].first + SECOND, 1);
        }
    }
    replicas[1].rounds.rule.equalizer.strip = EQUALIZE_STRIP_MIN;
    offer_all(0.5f);
    merge_all();
    const float first = agreed(0) - 1, second = agreed(SECOND) - 1;

    ck_assert(second > 1.5f && second < first);
    ck_assert_float_eq_tol(64 * first + second, 257, 0.1f);
    ck_assert_mem_eq(replicas[0].weights, replicas[1].weights, sizeof replicas[0].weights);
    for (size_t i = 1; i < 4; i++) {
        ck_assert_float_eq(agreed(tensors[i].first), 5);
        ck_assert_float_eq(agreed(tensors[i].first + SECOND), 2);
    }
}
END_TEST

/* Steps of rank one, which the rule leaves as they are.  It would amplify their rounding errors. */
START_TEST(rounds__keep_rounding_errors_from_the_rule)
{
    enum { COLUMNS = 80, ROUNDS = 20 };
    const struct gradwire_tensor tensor = {.rows = FLOATS / COLUMNS, .columns = COLUMNS};
    static float steps[FLOATS];

    for (size_t row = 0; row < tensor.rows; row++)
        for (size_t column = 0; column < COLUMNS; column++)
            steps[row * COLUMNS + column] = sinf((float)row) * cosf((float)column);
    start_with(&tensor, 1, _i ? CODEC_INT4 : CODEC_INT8);
    for (int round = 0; round < ROUNDS; round++) {
        for (struct replica *at = replicas; at < replicas + MEMBERS; at++) {
            for (size_t i = 0; i < FLOATS; i++)
                take_step(at, i, steps[i]);
            at->rounds.unsent_steps = 4;
            ck_assert(rounds_plan_rule(&at->rounds, 8, 1e12));
            ck_assert_uint_gt(at->rounds.rule.equalizer.strip, 0);
        }
        if (round > 0)
            merge_all();
        offer_all(0.5f);
    }
    merge_all();
    for (size_t i = 0; i < FLOATS; i++)
        ck_assert_float_eq_tol(agreed(i), 1 + ROUNDS * steps[i], _i ? 0.3f : 0.03f);
}
END_TEST

/* The model is as wide as a large language model, and its floats are never touched. */
START_TEST(merge_rule__stays_within_its_share_of_a_round)
{
    const struct gradwire_tensor tensor = {.rows = 1 << 18, .columns = 4096};
    struct merge_rule *rule = &replicas[0].rounds.rule;
    uint32_t before = EQUALIZE_STRIP_MAX;

    ck_assert(buckets_open(&buckets, tensor.rows * tensor.columns, &tensor, 1, BUCKET_FLOATS));
    for (int halvings = 0; halvings < 12; halvings++) {
        const double round_ns = ldexp(4e12, -halvings);

        ck_assert(merge_rule_plan(rule, &buckets, 16, MEMBERS, round_ns));
        const uint32_t strip = rule->equalizer.strip;

        ck_assert(halvings == 0 ? strip == before : strip <= before);
        before = strip;
        rule->flops = strip ? equalize_flops(strip, tensor.rows, tensor.columns) : 0;
        rule->spent_ns = 0.03 * rule->flops;
        ck_assert(rule->spent_ns <= 0.0401 * round_ns);
    }
    ck_assert_uint_eq(before, 0);
    ck_assert_float_eq(rule->equalizer.blend, 0.25f);
}
END_TEST

START_TEST(merge_rule__blends_most_in_short_rounds_of_many)
{
    const struct gradwire_tensor tensor = {.rows = 16, .columns = 16};
    const float blends[] = {0.5f, 0.25f, 1.0f / 12, 0, 0}; /* at 8, 16, 24, ... steps */
    struct merge_rule *rule = &replicas[0].rounds.rule;

    ck_assert(buckets_open(&buckets, tensor.rows * tensor.columns, &tensor, 1, BUCKET_FLOATS));
    for (uint32_t i = 0; i < sizeof blends / sizeof *blends; i++) {
        ck_assert(merge_rule_plan(rule, &buckets, 8 * (i + 1), MEMBERS, 1e9));
        ck_assert_float_eq(rule->equalizer.strip > 0 ? rule->equalizer.blend : 0, blends[i]);
    }
    for (int members = 4; members <= 12; members++) {
        ck_assert(merge_rule_plan(rule, &buckets, 4, members, 1e9));
        ck_assert_float_eq(rule->equalizer.blend, members < 8 ? (float)members / 8 : 1);
    }
}
END_TEST

START_TEST(merge_rule__damps_only_matrices)
{
    const struct gradwire_tensor tensors[] = {{.rows = 2, .columns = 2},
                                              {.first = 4, .rows = 1, .columns = 2}};
    struct merge_rule rule = {.damping = 0.75f};
    float delta[] = {4, 4, 4, 4, 4, 4};
    const float expected[] = {1, 1, 1, 1, 4, 4};

    ck_assert(buckets_open(&buckets, 6, tensors, 2, BUCKET_FLOATS));
    merge_rule_apply(&rule, &buckets, 0, delta);
    ck_assert_mem_eq(delta, expected, sizeof delta);
}
END_TEST

/* One of two equal members offers 16 samples, and the other has so many left. */
START_TEST(offer__is_damped_as_the_others_run_out_of_samples)
{
    static const struct {
        uint64_t left;
        uint32_t merge;
        float damping;
    } cases[] = {
        {16, MERGE_AUTO, 0}, {8, MERGE_AUTO, 0.25f}, {0, MERGE_AUTO, 0.5f}, {0, MERGE_MEAN, 0}};
    static struct participant participant = {.instance = 1, .view.size = 2};
    static struct trainer t = {.participant = &participant, .unit = 4, .group_len = 8};

    ck_assert(buckets_open(&buckets, 1, NULL, 0, BUCKET_FLOATS));
    participant.model.merge = cases[_i].merge;
    t.rounds = (struct rounds){.buckets = &buckets, .unsent = 16, .unsent_steps = 4};
    t.progress.used = t.progress.settings.batch = 8;
    t.progress.leases.count = cases[_i].left > 0;
    t.progress.leases.list[0] = (struct sample_range){0, cases[_i].left, .owner = 2};
    ck_assert_int_eq(local_make_offer(&t), TRAINER_WORK);
    ck_assert_float_eq(t.rounds.rule.damping, cases[_i].damping);
    local_close(&t);
}
END_TEST

START_TEST(buckets__fine_ones_keep_blocks_within_tensors_and_the_counts_exact)
{
    static const struct gradwire_tensor listed[] = {{.first = 0, .rows = 2, .columns = 128},
                                                    {.first = 256, .rows = 3, .columns = 7},
                                                    {.first = 277, .rows = 1, .columns = 128},
                                                    {.first = 405, .rows = 1, .columns = 3}};
    const size_t firsts_in_turn[] = {277, 0, 405};
    struct buckets fine;

    ck_assert(buckets_open(&buckets, 408, listed, 4, BUCKET_FLOATS));
    ck_assert(buckets_open_fine(&fine, &buckets, 406, true)); /* within the last tensor */
    ck_assert_uint_eq(fine.count, 3);
    for (size_t turn = 0; turn < 3; turn++)
        ck_assert_uint_eq(fine.list[buckets_in_turn(&fine, turn)].first, firsts_in_turn[turn]);
    ck_assert_uint_eq(buckets_len(&fine, CODEC_ROT4), 148 + 68 + 3 * sizeof(float));
    buckets_close(&fine);
}
END_TEST

START_TEST(exchange__keeps_a_short_round_from_magnifying_the_last_error)
{
    static const struct elastic_view view = {.size = 1, .is_local = true};
    static struct exchange exchange = {
        .view = &view, .gradient_buckets = &buckets, .round_buckets = &buckets};
    const double weights[] = {16, 12, 0.75, 0.75, 16};
    const float errors[] = {8, 8, 0.5f, 0.5f, 0.5f};

    ck_assert(buckets_open(&buckets, 1, NULL, 0, BUCKET_FLOATS));
    exchange.residual = block_new(sizeof(float));
    ck_assert(exchange.residual);
    *block_floats(exchange.residual, 0) = 8;
    for (size_t i = 0; i < sizeof weights / sizeof *weights; i++) {
        exchange.gatherings[0] = (struct gathering){
            .present = 1,
            .has_vector = true,
            .list = {{.content = CONTENT_DELTA, .samples = 1, .weight = weights[i]}}};
        exchange_fit_residual(&exchange);
        ck_assert_float_eq(*block_floats(exchange.residual, 0), errors[i]);
    }
    block_release(exchange.residual);
}
END_TEST

/* The second weight moves by a thousandth of the first, which the codec rounds to nothing. */
START_TEST(rounds__send_later_what_the_codec_rounded_off)
{
    start(GRADWIRE_F32, _i ? CODEC_INT4 : CODEC_INT8);
    for (int round = 0; round <= 100; round++) {
        for (struct replica *at = replicas; at < replicas + MEMBERS; at++) {
            take_step(at, 0, 1);
            take_step(at, 1, 1e-3f);
        }
        if (round > 0)
            merge_all();
        offer_all(0.5f);
    }
    ck_assert_float_eq_tol(agreed(0), 101, 0.01f);
    ck_assert_float_eq_tol(agreed(1), 1.1f, _i ? 0.075f : 0.01f);
}
END_TEST

/* Each round moves the mean by a sixteenth of the distance between two bfloat16 values. */
START_TEST(rounds__add_up_updates_below_the_precision_of_the_weights)
{
    const float spacing = 0x1p-7f;

    start(GRADWIRE_BF16, _i ? CODEC_INT8 : CODEC_F32);
    for (int round = 0; round < 160; round++) {
        take_step(&replicas[0], 5000, spacing);
        take_step(&replicas[1], 5000, 0);
        offer_all(1.0f / 16);
        merge_all();
        for (struct replica *at = replicas; round % 3 == 0 && at < replicas + MEMBERS; at++)
            sweep(at, SWEEP_RESTART, (struct merge){.weight = 0}); /* as between passes */
    }
    ck_assert_float_eq_tol(agreed(5000), 1 + 10 * spacing, 0.1f * spacing);
    ck_assert_float_eq(replicas[1].weights[5000], 1 + 10 * spacing);
    ck_assert_float_eq(agreed(6), 1);
}
END_TEST

START_TEST(rounds__notice_a_delta_that_is_not_finite)
{
    start(GRADWIRE_F32, CODEC_INT8);
    take_step(&replicas[0], 300, INFINITY);
    take_step(&replicas[1], 300, 1);
    offer_all(0.5f);
    ck_assert(!replicas[0].sweep.is_finite);
    ck_assert(replicas[1].sweep.is_finite);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("rounds");
    TCase *tcase = tcase_create("rounds");

    tcase_add_checked_fixture(tcase, NULL, close_all);
    tcase_add_loop_test(tcase, buckets__cover_the_vector_with_whole_rows, 0, 40);
    tcase_add_loop_test(tcase, buckets__refuse_tensors_that_do_not_fit_the_vector, 0, 6);
    tcase_add_loop_test(tcase, merge_rule__is_refused_where_it_cannot_apply, 0, 4);
    tcase_add_test(tcase, buckets__of_rounds_cut_a_small_model_too);
    tcase_add_test(tcase, buckets__travel_in_chunks_of_whole_codec_blocks);
    tcase_add_test(tcase, rounds__keep_the_steps_that_were_taken_during_an_exchange);
    tcase_add_loop_test(tcase, rounds__take_each_bucket_when_it_is_due_and_preview_its_total, 0, 2);
    tcase_add_test(tcase, rounds__undo_the_preview_of_an_abandoned_exchange);
    tcase_add_test(tcase, rounds__equalize_only_matrices_and_still_agree);
    tcase_add_loop_test(tcase, rounds__keep_rounding_errors_from_the_rule, 0, 2);
    tcase_add_test(tcase, merge_rule__stays_within_its_share_of_a_round);
    tcase_add_test(tcase, merge_rule__blends_most_in_short_rounds_of_many);
    tcase_add_test(tcase, merge_rule__damps_only_matrices);
    tcase_add_loop_test(tcase, offer__is_damped_as_the_others_run_out_of_samples, 0, 4);
    tcase_add_test(tcase, buckets__fine_ones_keep_blocks_within_tensors_and_the_counts_exact);
    tcase_add_test(tcase, exchange__keeps_a_short_round_from_magnifying_the_last_error);
    tcase_add_loop_test(tcase, rounds__send_later_what_the_codec_rounded_off, 0, 2);
    tcase_add_loop_test(tcase, rounds__add_up_updates_below_the_precision_of_the_weights, 0, 2);
    tcase_add_test(tcase, rounds__notice_a_delta_that_is_not_finite);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);

    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
