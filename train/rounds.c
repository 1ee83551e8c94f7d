/* SPDX-License-Identifier: MIT */
#include <train/rounds.h>

#include <train/backends/backends.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct rounds {
    struct backends *backends;
    const struct leaves_config *config;
    size_t parameters;
    float *weights, *grad, *state; /* of the worker at hand */
    float **waiting;               /* sums of right subtrees, one for each level of the tree */
    uint32_t levels;
};

static uint32_t levels_of(uint32_t workers)
{
    uint32_t levels = 0;

    while ((1u << levels) < workers)
        levels++;
    return levels;
}

static int take_memory(struct rounds *rounds)
{
    size_t count = rounds->parameters;

    rounds->weights = nn_floats(count);
    rounds->grad = nn_floats(count);
    rounds->state = nn_floats(count * nn_optim_vectors(&rounds->config->optim) + 1);
    rounds->waiting = calloc(rounds->levels + 1, sizeof *rounds->waiting);
    if (!rounds->weights || !rounds->grad || !rounds->state || !rounds->waiting)
        return NN_ENOMEM;
    for (uint32_t level = 0; level < rounds->levels; level++) {
        rounds->waiting[level] = nn_floats(count);
        if (!rounds->waiting[level])
            return NN_ENOMEM;
    }
    return 0;
}

int rounds_open(struct rounds **out, struct backends *backends)
{
    const struct leaves_config *config = backends_config(backends);
    const struct leaves_work largest = {.batch = {0, schedule_gradient_max(&config->schedule)},
                                        .span = {0, schedule_pieces_max(&config->schedule)}};
    struct rounds *rounds;
    int err;

    *out = NULL;
    if (config->schedule.workers == 0)
        return 0;
    if (leaves_reserve(backends->cpu.leaves, &largest) < 0)
        return NN_ENOMEM;
    rounds = calloc(1, sizeof *rounds);
    if (!rounds)
        return NN_ENOMEM;
    rounds->backends = backends;
    rounds->config = config;
    rounds->parameters = nn_model_parameters(config->model);
    rounds->levels = levels_of(schedule_leaves_max(&config->schedule));
    err = take_memory(rounds);
    if (err < 0)
        rounds_free(rounds);
    else
        *out = rounds;
    return err;
}

void rounds_free(struct rounds *rounds)
{
    if (!rounds)
        return;
    nn_floats_free(rounds->weights);
    nn_floats_free(rounds->grad);
    nn_floats_free(rounds->state);
    for (uint32_t level = 0; rounds->waiting && level < rounds->levels; level++)
        nn_floats_free(rounds->waiting[level]);
    free(rounds->waiting);
    free(rounds);
}

static void way_of(const float *restrict from, const float *restrict to, uint64_t samples,
                   size_t count, float *restrict way)
{
    const float weight = (float)samples;

    for (size_t i = 0; i < count; i++)
        way[i] = weight * (from[i] - to[i]);
}

static void one_worker(struct rounds *rounds, const struct rounds_work *work, float *way,
                       struct leaves_sum *sum)
{
    const struct schedule *schedule = &rounds->config->schedule;
    struct local_steps steps = {.weights = rounds->weights,
                                .gradient = rounds->grad,
                                .state = rounds->state,
                                .batches = 1,
                                .per_steps = 1,
                                .epoch = schedule_step(schedule, work->round).epoch,
                                .work = schedule_work(schedule, work->round, work->span.first),
                                .sum = {.finite = true, .bad = work->span.first}};

    memcpy(rounds->weights, work->weights, rounds->parameters * sizeof *rounds->weights);
    memset(rounds->state, 0,
           rounds->parameters * nn_optim_vectors(&rounds->config->optim) * sizeof *rounds->state);
    const int err = local_steps_run(&steps, rounds->backends, UINT64_MAX);

    assert(err == 0); /* rounds_open has reserved the memory */
    *sum = steps.sum;
    way_of(work->weights, rounds->weights, sum->samples, rounds->parameters, way);
    sum->finite = sum->finite && nn_all_finite(way, rounds->parameters);
}

/* Like tree_reduce: the left part waits in `ways` while the right one is computed. */
static void subtree(struct rounds *rounds, const struct rounds_work *work, float *ways,
                    uint32_t level, struct leaves_sum *sum)
{
    struct rounds_work left = *work, right = *work;
    struct leaves_sum right_sum;

    if (work->span.count == 1) {
        one_worker(rounds, work, ways, sum);
        return;
    }
    assert(level < rounds->levels);
    left.span.count = tree_split(work->span.count);
    right.span =
        (struct span){left.span.first + left.span.count, work->span.count - left.span.count};
    subtree(rounds, &left, ways, level, sum);
    subtree(rounds, &right, rounds->waiting[level], level + 1, &right_sum);
    nn_add(ways, rounds->waiting[level], rounds->parameters);
    leaves_sum_add(sum, &right_sum);
}

void rounds_sum(struct rounds *rounds, const struct rounds_work *work, float *ways,
                struct leaves_sum *sum)
{
    assert(tree_has(schedule_step(&rounds->config->schedule, work->round).leaves, work->span));
    subtree(rounds, work, ways, 0, sum);
}
