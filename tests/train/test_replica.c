/* SPDX-License-Identifier: MIT */
/* The replica against nn_gradient, tree_reduce and nn_optim_apply on whole vectors, bit for bit. */
#include "problem.h"
#include "tests/nn/nets.h"
#include "tests/nn/suite.h"

#include <math.h>
#include <string.h>

#define COUNT(array) (sizeof(array) / sizeof *(array))

enum { LEAF_MAX = 32 };

static const struct nn_layer wide_layers[] = {
    {.kind = NN_DENSE, .units = 331},
    {.kind = NN_RELU, .name = "skip"},
    {.kind = NN_DENSE, .units = 331, .no_bias = true},
    {.kind = NN_BATCH_NORM},
    {.kind = NN_DROPOUT, .value = 0.2},
    {.kind = NN_ADD, .with = "skip"},
    {.kind = NN_DENSE, .units = 270},
    {.kind = NN_TANH},
    {.kind = NN_DENSE, .units = 5},
};
static const struct nn_description wide = {
    .input = {70, 1, 1}, .layers = wide_layers, .count = COUNT(wide_layers)};

static const struct nn_layer lenet_layers[] = {
    {.kind = NN_CONV, .units = 6, .kernel = {5, 5}, .pad = {2, 2}},
    {.kind = NN_TANH},
    {.kind = NN_MAX_POOL, .kernel = {2, 2}},
    {.kind = NN_CONV, .units = 16, .kernel = {5, 5}},
    {.kind = NN_TANH},
    {.kind = NN_MAX_POOL, .kernel = {2, 2}},
    {.kind = NN_DENSE, .units = 120},
    {.kind = NN_DENSE, .units = 84},
    {.kind = NN_DENSE, .units = 10},
};
static const struct nn_description lenet = {
    .input = {1, 28, 28}, .layers = lenet_layers, .count = COUNT(lenet_layers)};

/* Its packed gradient is over 1 MiB, so a group has at most seven leaves. */
static const struct nn_layer heavy_layers[] = {{.kind = NN_CONV, .units = 520, .kernel = {3, 3}},
                                               {.kind = NN_DENSE, .units = 5}};
static const struct nn_description heavy = {
    .input = {57, 3, 3}, .layers = heavy_layers, .count = COUNT(heavy_layers)};

/* Its leaves go through the layers together, and a group has at most eight of 32 samples. */
static const struct nn_layer chain_layers[] = {
    {.kind = NN_DENSE, .units = 2100}, {.kind = NN_RELU}, {.kind = NN_DROPOUT, .value = 0.5},
    {.kind = NN_DENSE, .units = 80},   {.kind = NN_RELU}, {.kind = NN_DENSE, .units = 5}};
static const struct nn_description chain = {
    .input = {79, 1, 1}, .layers = chain_layers, .count = COUNT(chain_layers)};

/* ---------- the reference ---------- */

struct reference {
    const struct problem *problem;
    struct leaves_work work;
};

typedef struct leaves_sum term_fn(const struct reference *ref, uint32_t idx, float *out);

static struct leaves_sum leaf_term(const struct reference *ref, uint32_t idx, float *out)
{
    const struct problem *problem = ref->problem;
    const struct slice slice = schedule_piece(&problem->schedule, ref->work.batch, idx);
    float *x = nn_floats(slice.count * nn_model_inputs(problem->model));
    uint32_t labels[LEAF_MAX];
    uint64_t ids[LEAF_MAX];
    const struct nn_batch batch = {.x = x,
                                   .labels = labels,
                                   .count = slice.count,
                                   .ids = ids,
                                   .seed = PROBLEM_SEED,
                                   .step = ref->work.step};
    struct nn_scratch *scratch;
    struct nn_result result;

    for (uint32_t i = 0; i < slice.count; i++)
        ids[i] =
            nn_order(PROBLEM_SEED, ref->work.epoch, problem->schedule.samples, slice.position + i);
    ck_assert(nn_dataset_gather(problem->train, &problem->normalize, ids, slice.count, x, labels) ==
                  0 &&
              nn_scratch_open(&scratch, problem->model, slice.count) == 0 &&
              nn_gradient(scratch, ref->work.weights, &batch, out, &result) == 0);
    nn_scratch_free(scratch);
    nn_floats_free(x);
    return (struct leaves_sum){result.loss, result.count, result.correct, result.finite,
                               idx | (uint64_t)(result.bad_layer + 1) << 32};
}

static struct leaves_sum sum_terms(const struct reference *ref, term_fn *term, struct span span,
                                   float *out)
{
    const size_t parameters = nn_model_parameters(ref->problem->model);
    float *vectors = nn_floats(span.count * parameters);
    struct partial *partials = calloc(span.count, sizeof *partials);
    struct leaves_sum sum = {.finite = true};

    for (uint32_t i = 0; i < span.count; i++) {
        const struct leaves_sum one = term(ref, span.first + i, vectors + i * parameters);

        partials[i] =
            (struct partial){.span = {i, 1}, .values = vectors + i * parameters, .loss = one.loss};
        leaves_sum_add(&sum, &one);
    }
    tree_reduce(span.count, partials, span.count, (struct element_op){ELEMENT_F32, ELEMENT_SUM},
                parameters, out);
    sum.loss = tree_sum_loss(span.count, partials, span.count);
    free(partials);
    nn_floats_free(vectors);
    return sum;
}

static struct leaves_sum worker_term(const struct reference *ref, uint32_t idx, float *out)
{
    const struct problem *problem = ref->problem;
    const size_t parameters = nn_model_parameters(problem->model);
    const struct schedule_work work = schedule_work(&problem->schedule, ref->work.step, idx);
    float *state = nn_floats(3 * parameters);
    struct reference local = {problem, {.weights = state, .epoch = ref->work.epoch}};
    struct leaves_sum sum = {.finite = true};

    memcpy(state, ref->work.weights, parameters * sizeof *state);
    for (uint32_t i = 0; i < work.steps; i++) {
        local.work.step = work.first + i;
        local.work.batch = schedule_local(&work, i);
        const struct span all = {0, schedule_pieces(&problem->schedule, local.work.batch)};
        const struct leaves_sum one = sum_terms(&local, leaf_term, all, out);

        nn_optim_apply(&problem->local, problem->model, i + 1, one.samples, state, out,
                       state + parameters);
        leaves_sum_add(&sum, &one);
    }
    for (size_t i = 0; i < parameters; i++)
        out[i] = (float)sum.samples * (ref->work.weights[i] - state[i]);
    nn_floats_free(state);
    return sum;
}

/* ---------- comparisons ---------- */

/* Takes each bucket as soon as it is finished and overwrites it, as a collective does. */
static void collect(struct replica *replica, const struct replica_work *work, size_t parts,
                    float *out, struct leaves_sum sums[TREE_PARTS_MAX])
{
    struct vector_range buckets[BUCKETS_MAX];
    const uint32_t count = replica_buckets(replica, buckets);
    const size_t parameters = buckets[0].first + buckets[0].count;
    float *zeros = nn_floats(parameters);

    for (uint32_t i = 0; i < count; i++) {
        ck_assert_int_eq(replica_compute(replica, work, i, sums), 0);
        for (size_t part = 0; part < parts; part++) {
            float *floats = replica_gradient(replica, part) + buckets[i].first;

            memcpy(out + part * parameters + buckets[i].first, floats,
                   buckets[i].count * sizeof *out);
            memset(floats, 0, buckets[i].count * sizeof *floats);
        }
    }
    for (size_t part = 0; part < parts; part++)
        ck_assert_mem_eq(replica_gradient(replica, part), zeros, parameters * sizeof *zeros);
    nn_floats_free(zeros);
}

static float *fetch_floats(const struct replica *replica, size_t count)
{
    float *floats = nn_floats(count);

    replica_fetch(replica, (struct vector_range){0, count}, floats);
    return floats;
}

static void expect_state(const struct replica *replica, const float *expected, size_t count)
{
    float *state = fetch_floats(replica, count);

    ck_assert_mem_eq(state, expected, count * sizeof *state);
    nn_floats_free(state);
}

/* Leaves the sum of the last subtree in the gradient of part 0, and returns its report. */
static struct leaves_sum check_share(const struct problem *problem, struct replica *replica,
                                     struct replica_work work)
{
    const struct schedule_step at = schedule_step(&problem->schedule, work.step);
    const size_t parameters = nn_model_parameters(problem->model);
    float *weights = fetch_floats(replica, parameters);
    const struct reference ref = {
        problem, {.weights = weights, .step = work.step, .epoch = at.epoch, .batch = at.slice}};
    struct span parts[TREE_PARTS_MAX];
    const size_t count = tree_parts(at.leaves, work.share, parts);
    float *got = nn_floats(count * parameters), *expected = replica_gradient(replica, 0);
    struct leaves_sum sums[TREE_PARTS_MAX] = {0}, sum = {.finite = true};

    collect(replica, &work, count, got, sums);
    for (size_t i = 0; i < count; i++) {
        sum = sum_terms(&ref, problem->schedule.workers ? worker_term : leaf_term, parts[i],
                        expected);
        ck_assert(sums[i].samples == sum.samples && sums[i].correct == sum.correct);
        ck_assert(sums[i].finite == sum.finite);
        ck_assert(sum.finite ? sums[i].loss == sum.loss : sums[i].bad == sum.bad);
        if (sum.finite)
            ck_assert_mem_eq(got + i * parameters, expected, parameters * sizeof *got);
    }
    nn_floats_free(got);
    nn_floats_free(weights);
    return sum;
}

/* One epoch.  `variant` selects the threads, the optimizer and the shares. */
static void check_training(const struct nn_description *description, struct schedule schedule,
                           uint32_t variant)
{
    schedule.epochs = 1;
    struct problem *problem = problem_open(description, &schedule);
    problem->update.kind = (enum nn_optim_kind)(variant / 2 % (NN_RMSPROP + 1));
    problem->update.momentum = 0.5;
    struct replica *replica = problem_replica(problem, 1 + variant % 3);
    const size_t parameters = nn_model_parameters(problem->model);
    const size_t floats = (1 + nn_optim_vectors(&problem->update)) * parameters;
    float *state = nn_floats(floats);
    struct leaves_sum sums[TREE_PARTS_MAX];
    char bad[NN_NAME_MAX];

    nn_model_init(problem->model, PROBLEM_SEED, state);
    for (uint64_t step = 0; step < schedule_steps(&schedule); step++) {
        const uint32_t leaves = schedule_step(&schedule, step).leaves;
        const uint32_t cut = (variant + 1) % leaves;
        const bool overlap = variant % 2 == 0;
        const struct replica_work abandoned = {step, {0, 1}, true, NULL};

        replica_rehearse(replica);
        ck_assert_int_eq(replica_compute(replica, &abandoned, 0, sums), 0);
        check_share(problem, replica, (struct replica_work){step, {0, cut}, overlap, NULL});
        check_share(problem, replica,
                    (struct replica_work){step, {cut, leaves - cut}, !overlap, NULL});
        const struct leaves_sum sum =
            check_share(problem, replica, (struct replica_work){step, {0, leaves}, overlap, NULL});

        ck_assert(sum.finite);
        nn_optim_apply(&problem->update, problem->model, step + 1, sum.samples, state,
                       replica_gradient(replica, 0), state + parameters);
        ck_assert(replica_apply(replica, step, bad));
        expect_state(replica, state, floats);
    }
    nn_floats_free(state);
    replica_free(replica);
    problem_close(problem);
}

START_TEST(replica__matches_the_reference_for_random_networks)
{
    for (uint32_t seed = 0; seed < 60; seed++) {
        struct net net;

        net_draw(&net, seed);
        check_training(&net.description,
                       (struct schedule){.samples = 30, .batch = 19, .leaf = 1 + seed % 5}, seed);
    }
}
END_TEST

START_TEST(replica__matches_the_reference_with_buckets_inside_dense_layers)
{
    for (uint32_t i = 0; i < 6; i++)
        check_training(
            &wide, (struct schedule){.samples = 9 + 20 * i, .batch = 7 + 15 * i, .leaf = 1 + 3 * i},
            i);
}
END_TEST

START_TEST(replica__matches_the_reference_when_leaves_go_together)
{
    for (uint32_t i = 0; i < 3; i++)
        check_training(&chain, (struct schedule){.samples = 41, .batch = 36, .leaf = 7 + 9 * i}, i);
    check_training(&chain, (struct schedule){.samples = 353, .batch = 353, .leaf = 32}, 0);
    check_training(
        &chain,
        (struct schedule){.samples = 40, .batch = 20, .leaf = 4, .workers = 2, .sync_every = 2}, 1);
}
END_TEST

START_TEST(replica__matches_the_reference_with_more_leaves_than_lanes)
{
    check_training(&lenet, (struct schedule){.samples = 400, .batch = 400, .leaf = 32}, 4);
}
END_TEST

START_TEST(replica__matches_the_reference_with_several_groups)
{
    for (uint32_t i = 0; i < 3; i++)
        check_training(&heavy, (struct schedule){.samples = 21, .batch = 21, .leaf = 1}, i);
}
END_TEST

START_TEST(replica__matches_the_reference_with_the_most_leaves)
{
    check_training(
        NULL, (struct schedule){.samples = TREE_LEAVES_MAX, .batch = TREE_LEAVES_MAX, .leaf = 1},
        4);
}
END_TEST

START_TEST(replica__matches_the_reference_in_rounds)
{
    check_training(
        &wide,
        (struct schedule){.samples = 70, .batch = 30, .leaf = 4, .workers = 3, .sync_every = 2}, 4);
    check_training(
        &heavy,
        (struct schedule){.samples = 31, .batch = 26, .leaf = 1, .workers = 2, .sync_every = 1}, 0);
}
END_TEST

/* The forward pass stays finite; only the product of the first layer's factors can overflow. */
START_TEST(replica__reports_overflow_in_a_factored_gradient)
{
    struct problem *problem =
        problem_open(NULL, &(struct schedule){.samples = 8, .batch = 8, .leaf = 2, .epochs = 1});
    const struct nn_tensor first = nn_model_tensor(problem->model, 0),
                           last = nn_model_tensor(problem->model, 2);
    struct leaves_sum sum;
    int doublings = 0;

    problem->normalize.deviation = 1e-36;
    struct replica *replica = problem_replica(problem, 2);
    const struct vector_range all = {0, nn_model_parameters(problem->model)};
    float *weights = fetch_floats(replica, all.count);
    for (size_t i = 0; i < first.count; i++)
        weights[i] *= 1e-30f;
    do {
        for (size_t i = 0; i < last.count; i++)
            weights[last.offset + i] *= 2;
        replica_store(replica, all, weights);
        sum = check_share(problem, replica, (struct replica_work){0, {2, 2}, true, NULL});
    } while (sum.finite && ++doublings < 20);
    ck_assert_int_gt(doublings, 0);
    ck_assert(isfinite(sum.loss));
    ck_assert_uint_eq(sum.bad >> 32, 1);
    nn_floats_free(weights);
    replica_free(replica);
    problem_close(problem);
}
END_TEST

START_TEST(replica__restores_the_weights_after_a_bad_update)
{
    struct problem *problem =
        problem_open(&wide, &(struct schedule){.samples = 8, .batch = 8, .leaf = 2, .epochs = 1});
    const size_t parameters = nn_model_parameters(problem->model);
    float *before = nn_floats(parameters);
    char bad[NN_NAME_MAX];

    nn_model_init(problem->model, PROBLEM_SEED, before);
    for (uint32_t i = 0; i < nn_model_tensors(problem->model); i++) {
        const struct nn_tensor tensor = nn_model_tensor(problem->model, i);
        struct replica *replica = problem_replica(problem, 1 + i % 3);

        memcpy(replica_gradient(replica, 0), before, parameters * sizeof *before);
        replica_gradient(replica, 0)[0] = 1;
        replica_gradient(replica, 0)[tensor.offset + tensor.count - 1] = NAN;
        ck_assert(!replica_apply(replica, 0, bad));
        ck_assert_str_eq(bad, tensor.name);
        expect_state(replica, before, parameters);
        replica_free(replica);
    }
    nn_floats_free(before);
    problem_close(problem);
}
END_TEST

START_TEST(replica__finishes_dense_layers_before_convolutions)
{
    struct problem *problem =
        problem_open(&lenet, &(struct schedule){.samples = 8, .batch = 8, .leaf = 4, .epochs = 1});
    struct replica *replica = problem_replica(problem, 1);
    const struct replica_work work = {0, {0, 2}, true, NULL};
    struct vector_range buckets[BUCKETS_MAX];
    struct leaves_sum sums[TREE_PARTS_MAX];

    ck_assert_uint_eq(buckets_cut(problem->model, false, buckets), 1);
    ck_assert_uint_eq(replica_buckets(replica, buckets), 2);
    ck_assert_uint_eq(buckets[0].first, nn_model_tensor(problem->model, 4).offset);
    ck_assert_int_eq(replica_compute(replica, &work, 0, sums), 0);
    /* Only a backward pass that has yet to run sees that the convolutions' weights are now zero. */
    float *zeros = nn_floats(buckets[1].count);

    replica_store(replica, buckets[1], zeros);
    nn_floats_free(zeros);
    ck_assert_int_eq(replica_compute(replica, &work, 1, sums), 0);
    ck_assert(replica_gradient(replica, 0)[0] == 0);
    ck_assert(replica_gradient(replica, 0)[buckets[1].count - 1] != 0);
    replica_free(replica);
    problem_close(problem);
}
END_TEST

START_TEST(buckets__cover_the_vector_from_its_end)
{
    static const uint32_t units[] = {10, 200, 1000, 7040}, counts[] = {1, 3, 15, 16};

    for (size_t i = 0; i < 2 * COUNT(units); i++) {
        const struct nn_layer layer = {.kind = NN_DENSE, .units = units[i / 2]};
        const struct nn_description description = {
            .input = {1000, 1, 1}, .layers = &layer, .count = 1};
        struct vector_range buckets[BUCKETS_MAX];
        struct nn_model *model;

        ck_assert_int_eq(nn_model_build(&model, &description, NULL), 0);
        size_t end = nn_model_parameters(model);
        ck_assert_uint_eq(buckets_cut(model, i % 2, buckets), counts[i / 2]);
        for (uint32_t k = 0; k < counts[i / 2]; k++) {
            ck_assert_uint_eq(buckets[k].first + buckets[k].count, end);
            end = buckets[k].first;
        }
        ck_assert_uint_eq(end, 0);
        nn_model_free(model);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        replica__matches_the_reference_for_random_networks,
        replica__matches_the_reference_with_buckets_inside_dense_layers,
        replica__matches_the_reference_when_leaves_go_together,
        replica__matches_the_reference_with_more_leaves_than_lanes,
        replica__matches_the_reference_with_several_groups,
        replica__matches_the_reference_with_the_most_leaves,
        replica__matches_the_reference_in_rounds,
        replica__reports_overflow_in_a_factored_gradient,
        replica__restores_the_weights_after_a_bad_update,
        replica__finishes_dense_layers_before_convolutions,
        buckets__cover_the_vector_from_its_end,
    };

    return RUN_SUITE("replica", tests);
}
