/* SPDX-License-Identifier: MIT */
#include <train/leaves.h>

#include <cluster/threads/thread_system.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <nn/internal/group.h>
#include <nn/parallel.h>
#include <train/fold.h>
#include <train/samples.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/*
 * DESIGN: a share is computed in groups of as many leaves as there is memory for packed gradients.
 * The threads first take whole leaves of a group, then tiles of its sum (fold.h).  A thread that
 * finds no leaf left helps with the layers of the others.
 *
 * A range of the sum is final only once every leaf has reached it.  To finish ranges early, the
 * last leaves of the last group each keep a lane and pause their backward pass after every range.
 * All other leaves run to the end in their thread's lane, which stays in the cache.
 *
 * Where it is faster, all leaves of a group go through the layers together instead (nn_group),
 * and all of them pause.  The lanes then serve only evaluations.
 */

enum {
    /* Packed gradients and lanes may each take this much, or a quarter of a parameter vector if
     * that is more.  Each thread that can get a leaf has one of both in any case. */
    BUDGET_BYTES = 8 << 20,
    SLICE_BYTES = 64 << 20, /* a lane may grow to this for the sake of evaluation */
    SLICE_SAMPLES = 32,
    FOLD_PART_TERMS_MIN = 16 * 1024 /* fewer are added sooner than handed to another thread */
};

struct lane { /* the inputs and activations of one leaf */
    struct nn_scratch *scratch;
    struct sample_buffers samples;
};

struct together {           /* the same of a group whose leaves go through the layers together */
    struct nn_group *group; /* NULL: each leaf is computed alone, in a lane */
    struct sample_buffers *samples; /* (group_max) */
    uint32_t count;                 /* of the samples that are open */
};

struct leaves {
    struct leaves_config config;
    size_t parameters;
    struct order *order; /* of the training samples */
    struct step_threads threads;
    struct nn_pool *pool; /* NULL: one thread */
    uint32_t owners;      /* leaves that can run at once: each in its own lane */
    struct lane *lanes;   /* one for each owner, then more for paused leaves */
    uint32_t lanes_count, lanes_max;
    uint32_t group_max;
    struct together together;
    float *stacks; /* (threads, stack_size), for fold_run */
    size_t stack_size;
    struct nn_result *leaf_results; /* (leaves of a batch) */
    /* the work at hand */
    struct leaves_work work;
    struct fold fold;
    uint32_t paused;           /* the last so many leaves of the group */
    uint32_t parts;            /* of the loop that folds or evaluates */
    struct nn_result *results; /* of an evaluation */
    float *outputs;            /* (test samples, outputs), or NULL */
};

static void close_lane(struct lane *lane)
{
    nn_scratch_free(lane->scratch);
    samples_close(&lane->samples);
}

/* The samples that go through the layers at once.  Test leaves are cut into slices of this size. */
static size_t slice_samples(const struct leaves_config *config, size_t samples)
{
    size_t slice = SLICE_SAMPLES;

    while (slice > 4 && nn_model_cost(config->model, slice, false).arena_bytes > SLICE_BYTES)
        slice /= 2;
    slice = slice > config->schedule.leaf ? slice : config->schedule.leaf;
    return slice < samples ? slice : samples;
}

static bool computes_together(const struct leaves_config *config)
{
    return nn_group_suits(config->model, config->schedule.leaf);
}

/* What a leaf keeps beside its packed gradient until its group is folded. */
static size_t activation_bytes(const struct leaves_config *config)
{
    const size_t values = nn_model_inputs(config->model) + nn_model_outputs(config->model);

    if (!computes_together(config))
        return 0;
    return nn_group_leaf_bytes(config->model, config->schedule.leaf) +
           values * config->schedule.leaf * sizeof(float);
}

struct demand leaves_demand(const struct leaves_config *config, uint64_t test_samples)
{
    const struct nn_model *model = config->model;
    const size_t samples = schedule_leaf_max(&config->schedule, test_samples);
    const size_t values = samples * (nn_model_inputs(model) + nn_model_outputs(model));
    const uint64_t arena_len =
        nn_model_cost(model, slice_samples(config, samples), false).arena_bytes;
    const uint32_t pieces = schedule_pieces_max(&config->schedule);
    const size_t floats = values + fold_stack_size(pieces);
    const size_t task_len =
        nn_packed_bytes(model, config->schedule.leaf) + activation_bytes(config);

    return (struct demand){.threads = config->threads,
                           .least_len = (double)arena_len,
                           .thread_len = (double)(arena_len + floats * sizeof(float)),
                           .task_len = (double)task_len,
                           .tasks = pieces};
}

static int open_lane(struct lane *lane, const struct leaves *leaves, size_t samples)
{
    const struct leaves_config *config = &leaves->config;

    if (nn_scratch_open(&lane->scratch, config->model, slice_samples(config, samples)) < 0 ||
        nn_scratch_reserve_evaluation(lane->scratch, samples) < 0)
        return NN_ENOMEM;
    if (leaves->pool)
        nn_scratch_use_pool(lane->scratch, leaves->pool);
    return samples_open(&lane->samples, config->model, samples);
}

static int grow_lanes(struct leaves *leaves, uint32_t count, size_t samples)
{
    while (leaves->lanes_count < count) {
        struct lane lane = {.scratch = NULL};

        if (open_lane(&lane, leaves, samples) < 0) {
            close_lane(&lane);
            return NN_ENOMEM;
        }
        leaves->lanes[leaves->lanes_count++] = lane;
    }
    return 0;
}

/* How many leaves may take `bytes` each: the threads times a power of two, which keeps all threads
 * busy and the carries few. */
static uint32_t within_budget(const struct leaves *leaves, size_t bytes)
{
    const size_t quarter = leaves->parameters * sizeof(float) / 4;
    const size_t budget = quarter > BUDGET_BYTES ? quarter : BUDGET_BYTES;
    const uint32_t pieces = schedule_pieces_max(&leaves->config.schedule);
    uint32_t count = leaves->config.threads;

    while (count < pieces && bytes * min32(2 * count, pieces) <= budget)
        count *= 2;
    return count;
}

/* Threads beyond the number of leaves only help with layers, so they need no lane.  Large lanes are
 * not added for the sake of evaluation either. */
static uint32_t count_owners(const struct leaves_config *config, size_t lane_bytes)
{
    const uint32_t pieces = schedule_pieces_max(&config->schedule);
    const bool counts_test = config->test && (lane_bytes <= SLICE_BYTES || pieces == 0);
    const uint64_t test_leaves =
        counts_test ? schedule_eval_leaves(nn_dataset_count(config->test)) : 0;
    const uint64_t most = test_leaves > pieces ? test_leaves : pieces;

    return most > 0 && most < config->threads ? (uint32_t)most : config->threads;
}

static int open_tables(struct leaves *leaves)
{
    const struct leaves_config *config = &leaves->config;
    const size_t samples = config->schedule.leaf;
    const uint32_t pieces = schedule_pieces_max(&config->schedule);
    const size_t values = nn_model_inputs(config->model) + nn_model_outputs(config->model);
    const size_t lane_bytes =
        nn_model_cost(config->model, samples, false).arena_bytes + values * samples * sizeof(float);
    const size_t packed_bytes = nn_packed_bytes(config->model, samples);

    leaves->owners = count_owners(config, lane_bytes);
    /* Activations take the budget of the lanes, of which none are then added for paused leaves. */
    leaves->group_max = min32(within_budget(leaves, packed_bytes),
                              within_budget(leaves, (packed_bytes + activation_bytes(config)) / 2));
    /* However small its arena, a lane has tables of its own. */
    leaves->lanes_max = min32(within_budget(leaves, lane_bytes), THREAD_POOL_MAX);
    leaves->stack_size = fold_stack_size(pieces);
    leaves->order = malloc(sizeof *leaves->order);
    if (!leaves->order)
        return NN_ENOMEM;
    order_init(leaves->order, config->seed, config->schedule.samples);
    leaves->lanes = calloc(leaves->lanes_max, sizeof *leaves->lanes);
    leaves->stacks = nn_floats(config->threads * leaves->stack_size);
    leaves->leaf_results = calloc(pieces + 1, sizeof *leaves->leaf_results);
    leaves->fold.model = config->model;
    leaves->fold.packed = calloc(leaves->group_max, sizeof(struct nn_packed *));
    return leaves->lanes && leaves->stacks && leaves->leaf_results && leaves->fold.packed
               ? 0
               : NN_ENOMEM;
}

static int open_threads(struct leaves *leaves, size_t samples)
{
    const struct leaves_config *config = &leaves->config;
    const struct step_threads_config threads = {
        .threads = config->threads,
        .is_tuned = config->tunes_threads,
        .step_flops = nn_model_flops(config->model) * schedule_gradient_max(&config->schedule)};

    if (step_threads_open(&leaves->threads, &threads) < 0)
        return NN_ENOMEM;
    if (config->threads == 1)
        return 0;
    return nn_pool_open(&leaves->pool, config->model, slice_samples(config, samples),
                        &leaves->threads.for_nn);
}

static int open_together(struct leaves *leaves)
{
    const struct leaves_config *config = &leaves->config;
    struct together *together = &leaves->together;

    together->samples = calloc(leaves->group_max, sizeof *together->samples);
    if (!together->samples)
        return NN_ENOMEM;
    return nn_group_open(&together->group, config->model, config->schedule.leaf, leaves->pool);
}

static void close_together(struct together *together)
{
    nn_group_free(together->group);
    for (uint32_t i = 0; i < together->count; i++)
        samples_close(&together->samples[i]);
    free(together->samples);
}

int leaves_open(struct leaves **out, const struct leaves_config *config, struct nn_error *error)
{
    struct leaves *leaves = calloc(1, sizeof *leaves);
    const uint32_t samples =
        schedule_leaf_max(&config->schedule, config->test ? nn_dataset_count(config->test) : 0);

    assert(config->threads >= 1);
    assert(config->threads <= THREAD_POOL_MAX);
    if (!leaves)
        goto out;
    leaves->config = *config;
    leaves->parameters = nn_model_parameters(config->model);
    if (open_tables(leaves) < 0 || open_threads(leaves, samples) < 0 ||
        grow_lanes(leaves, leaves->owners, samples) < 0)
        goto out;
    if (computes_together(config) && open_together(leaves) < 0)
        goto out;
    *out = leaves;
    return 0;
out:
    memset(error, 0, sizeof *error);
    text_format(error->text, sizeof error->text,
                "not enough memory to compute leaves of %u samples in %u threads (%zu parameters)",
                samples, config->threads, nn_model_parameters(config->model));
    leaves_free(leaves);
    return NN_ENOMEM;
}

void leaves_free(struct leaves *leaves)
{
    if (!leaves)
        return;
    step_threads_close(&leaves->threads);
    close_together(&leaves->together);
    nn_pool_free(leaves->pool);
    for (uint32_t i = 0; i < leaves->lanes_count; i++)
        close_lane(&leaves->lanes[i]);
    for (uint32_t i = 0; leaves->fold.packed && i < leaves->group_max; i++)
        nn_packed_free(leaves->fold.packed[i]);
    for (uint32_t i = 0; i < FOLD_DEPTH_MAX; i++)
        nn_floats_free(leaves->fold.carries[i]);
    free(leaves->fold.packed);
    free(leaves->leaf_results);
    nn_floats_free(leaves->stacks);
    free(leaves->lanes);
    free(leaves->order);
    free(leaves);
}

const struct leaves_config *leaves_config(const struct leaves *leaves)
{
    return &leaves->config;
}

struct step_threads *leaves_threads(struct leaves *leaves)
{
    return &leaves->threads;
}

static void set_work(struct leaves *leaves, const struct leaves_work *work)
{
    assert(work->span.count > 0);
    leaves->work = *work;
    leaves->fold.parts_count = tree_parts(schedule_pieces(&leaves->config.schedule, work->batch),
                                          work->span, leaves->fold.parts);
}

static int grow_together(struct leaves *leaves, uint32_t count)
{
    struct together *together = &leaves->together;

    for (; together->count < count; together->count++) {
        struct sample_buffers *buffers = &together->samples[together->count];

        if (samples_open(buffers, leaves->config.model, leaves->config.schedule.leaf) < 0) {
            samples_close(buffers);
            return NN_ENOMEM;
        }
    }
    return nn_group_reserve(together->group, count);
}

int leaves_reserve(struct leaves *leaves, const struct leaves_work *work)
{
    const uint32_t group = min32(work->span.count, leaves->group_max);
    const size_t samples = leaves->config.schedule.leaf;
    struct fold *fold = &leaves->fold;

    set_work(leaves, work);
    for (uint32_t i = 0; i < group; i++)
        if (!fold->packed[i] && nn_packed_open(&fold->packed[i], fold->model, samples) < 0)
            return NN_ENOMEM;
    for (uint32_t done = group; done < work->span.count; done += group) {
        for (uint32_t i = 0; i < fold_carries(fold, work->span.first + done); i++) {
            if (!fold->carries[i])
                fold->carries[i] = nn_floats(leaves->parameters);
            if (!fold->carries[i])
                return NN_ENOMEM;
        }
    }
    if (leaves->together.group)
        return grow_together(leaves, group);
    return work->overlap ? grow_lanes(leaves, min32(group, leaves->lanes_max), samples) : 0;
}

/* The lane for a part of a loop.  Without a lane for each thread, there is one for each part. */
static struct lane *lane_of(struct leaves *leaves, uint32_t part, uint32_t thread)
{
    const uint32_t idx = leaves->owners == leaves->config.threads ? thread : part;

    assert(idx < leaves->owners);
    return &leaves->lanes[idx];
}

/* idx counts from the start of the group. */
static struct nn_batch gather(const struct leaves *leaves, const struct sample_buffers *buffers,
                              uint32_t idx)
{
    const struct leaves_config *config = &leaves->config;
    const struct leaves_work *work = &leaves->work;
    const struct slice slice =
        schedule_piece(&config->schedule, work->batch, leaves->fold.group.first + idx);

    return samples_for_training(buffers, config, leaves->order, work, slice, &leaves->threads);
}

static void forward(struct leaves *leaves, struct lane *lane, uint32_t idx)
{
    const struct nn_batch batch = gather(leaves, &lane->samples, idx);
    const int err =
        nn_forward(lane->scratch, leaves->work.weights, &batch, leaves->fold.packed[idx]);

    assert(err == 0); /* a configuration's samples have what its loss wants */
}

static bool is_first_range(const struct leaves *leaves)
{
    return leaves->fold.range.first + leaves->fold.range.count == leaves->parameters;
}

static void compute_whole_leaf(void *arg, uint32_t part, uint32_t thread)
{
    struct leaves *leaves = arg;
    struct lane *lane = lane_of(leaves, part, thread);

    forward(leaves, lane, part);
    nn_backward(lane->scratch, 0, &leaves->leaf_results[leaves->fold.group.first + part]);
}

/* Takes the leaf as far as the range. */
static void advance_paused_leaf(void *arg, uint32_t part, uint32_t thread)
{
    struct leaves *leaves = arg;
    const struct fold *fold = &leaves->fold;
    const uint32_t idx = fold->group.count - leaves->paused + part;
    struct lane *lane = &leaves->lanes[part];

    (void)thread;
    if (is_first_range(leaves))
        forward(leaves, lane, idx);
    nn_backward(lane->scratch, fold->range.first, &leaves->leaf_results[fold->group.first + idx]);
}

static void advance_alone(struct leaves *leaves)
{
    struct thread_pool *pool = leaves->threads.pool;

    if (is_first_range(leaves))
        thread_pool_run(pool, leaves->fold.group.count - leaves->paused, compute_whole_leaf,
                        leaves);
    thread_pool_run(pool, leaves->paused, advance_paused_leaf, leaves);
}

static void load_leaf(void *arg, uint32_t part, uint32_t thread)
{
    const struct leaves *leaves = arg;
    const struct nn_batch batch = gather(leaves, &leaves->together.samples[part], part);

    (void)thread;
    nn_group_load(leaves->together.group, part, &batch);
}

static void advance_together(struct leaves *leaves)
{
    const struct together *together = &leaves->together;
    const struct fold *fold = &leaves->fold;

    if (is_first_range(leaves)) {
        nn_group_begin(together->group, leaves->work.weights, fold->packed, fold->group.count);
        thread_pool_run(leaves->threads.pool, fold->group.count, load_leaf, leaves);
        nn_group_forward(together->group);
    }
    nn_group_backward(together->group, fold->range.first, leaves->leaf_results + fold->group.first);
}

static void fold_part(void *arg, uint32_t part, uint32_t thread)
{
    struct leaves *leaves = arg;

    fold_run(&leaves->fold, part, leaves->parts, leaves->stacks + thread * leaves->stack_size);
}

static void advance_group(struct leaves *leaves, size_t first)
{
    struct step_threads *threads = &leaves->threads;
    struct fold *fold = &leaves->fold;
    const uint64_t started_ns = thread_clock_ns();

    assert(first < fold->range.first);
    fold->range = (struct vector_range){first, fold->range.first - first};
    if (leaves->together.group)
        advance_together(leaves);
    else
        advance_alone(leaves);
    leaves->parts =
        step_threads_parts(threads, fold->range.count * fold->group.count, FOLD_PART_TERMS_MIN);
    thread_pool_run(threads->pool, leaves->parts, fold_part, leaves);
    step_threads_charge(threads, started_ns);
}

void leaves_begin(struct leaves *leaves, const struct leaves_work *work, float *const *grads)
{
    struct fold *fold = &leaves->fold;
    const uint32_t end = work->span.first + work->span.count;
    const struct slice samples = leaves_slice(&leaves->config.schedule, work->batch, work->span);

    set_work(leaves, work);
    if (!work->synthetic)
        order_prepare(leaves->order, work->epoch);
    step_threads_begin_step(&leaves->threads, work->synthetic ? 0 : samples.count);
    memcpy(fold->sums, grads, fold->parts_count * sizeof *grads);
    leaves->paused = 0;
    for (uint32_t first = work->span.first; first < end; first += leaves->group_max) {
        fold->group = (struct span){first, min32(end - first, leaves->group_max)};
        fold->range = (struct vector_range){leaves->parameters, 0};
        if (first + fold->group.count < end)
            advance_group(leaves, 0);
    }
    if (work->overlap)
        leaves->paused = min32(fold->group.count, leaves->lanes_count);
}

void leaves_advance(struct leaves *leaves, size_t first, struct leaves_sum *sums)
{
    advance_group(leaves, first);
    for (size_t i = 0; first == 0 && i < leaves->fold.parts_count; i++)
        sums[i] = leaves_sum_results(leaves->leaf_results, leaves->fold.parts[i]);
}

static void keep_outputs(struct leaves *leaves, const struct lane *lane, struct slice slice)
{
    const float *from = nn_outputs(lane->scratch); /* (outputs, count) */
    size_t outputs = nn_model_outputs(leaves->config.model);
    float *to = leaves->outputs + (size_t)slice.position * outputs;

    for (size_t i = 0; i < slice.count; i++)
        for (size_t j = 0; j < outputs; j++)
            to[i * outputs + j] = from[j * slice.count + i];
}

static void evaluate_part(void *arg, uint32_t part, uint32_t thread)
{
    struct leaves *leaves = arg;
    struct lane *lane = lane_of(leaves, part, thread);
    const struct span span = leaves->work.span;

    for (uint32_t leaf = part; leaf < span.count; leaf += leaves->parts) {
        const struct slice slice =
            schedule_eval_leaf(nn_dataset_count(leaves->config.test), span.first + leaf);
        const struct nn_batch batch =
            samples_for_test(&lane->samples, &leaves->config, slice, &leaves->threads);
        const int err =
            nn_evaluate(lane->scratch, leaves->work.weights, &batch, &leaves->results[leaf]);

        assert(err == 0);
        if (leaves->outputs)
            keep_outputs(leaves, lane, slice);
    }
}

void leaves_evaluate(struct leaves *leaves, const struct test_work *work)
{
    const struct span span = work->span;

    leaves->work.weights = work->weights;
    leaves->work.span = span;
    leaves->results = work->results;
    leaves->outputs = work->outputs;
    leaves->parts =
        leaves->owners == leaves->config.threads ? span.count : min32(span.count, leaves->owners);
    step_threads_use_all(&leaves->threads);
    thread_pool_run(leaves->threads.pool, leaves->parts, evaluate_part, leaves);
}
