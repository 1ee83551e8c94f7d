/* SPDX-License-Identifier: MIT */
#include "oracle.h"

#include "oracle_segments.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* The terms of one tree sum.  `term` fills a vector and returns its loss. */
struct terms {
    double (*term)(const struct terms *terms, uint32_t idx, float *out);
    struct problem *problem;
    struct nn_scratch *scratch;
    size_t parameters;
    const float *weights;
    uint64_t step;
    uint32_t epoch;
    struct slice batch;
};

static float *zeros(size_t count)
{
    float *floats = nn_floats(count + 1);

    assert(floats);
    return floats;
}

static double sum(const struct terms *terms, uint32_t first, uint32_t count, float *out)
{
    uint32_t left = 1;

    if (count == 1)
        return terms->term(terms, first, out);
    while (2 * left < count)
        left *= 2;
    float *right = zeros(terms->parameters);
    const double loss =
        sum(terms, first, left, out) + sum(terms, first + left, count - left, right);

    for (size_t i = 0; i < terms->parameters; i++)
        out[i] += right[i];
    nn_floats_free(right);
    return loss;
}

/* Evaluates test samples if `gradient` is NULL. */
static struct nn_result compute(const struct terms *terms, struct slice slice, float *gradient)
{
    const struct problem *problem = terms->problem;
    const struct coord_config *run = &problem->coord;
    uint64_t ids[SCHEDULE_EVAL_LEAF];
    uint32_t labels[SCHEDULE_EVAL_LEAF];
    float *x = zeros(slice.count * nn_model_inputs(problem->model));
    const struct nn_batch batch = {x, labels, NULL, slice.count, ids, run->seed, terms->step};
    struct nn_result result;

    for (uint32_t i = 0; i < slice.count; i++)
        ids[i] = gradient
                     ? nn_order(run->seed, terms->epoch, run->schedule.samples, slice.position + i)
                     : slice.position + i;
    if (nn_dataset_gather(gradient ? run->train : run->test, &problem->normalize, ids, slice.count,
                          x, labels) < 0 ||
        (gradient ? nn_gradient(terms->scratch, terms->weights, &batch, gradient, &result)
                  : nn_evaluate(terms->scratch, terms->weights, &batch, &result)) < 0)
        abort();
    nn_floats_free(x);
    return result;
}

static double leaf_gradient(const struct terms *terms, uint32_t idx, float *out)
{
    return compute(terms, schedule_piece(&terms->problem->coord.schedule, terms->batch, idx), out)
        .loss;
}

/* How far a virtual worker's local steps move the weights, times its samples. */
static double worker_delta(const struct terms *terms, uint32_t idx, float *out)
{
    const struct schedule *schedule = &terms->problem->coord.schedule;
    const struct schedule_work work = schedule_work(schedule, terms->step, idx);
    float *weights = zeros(terms->parameters), *state = zeros(2 * terms->parameters);
    struct nn_optim optim = terms->problem->local;
    struct terms local = *terms;
    double loss = 0;

    local.weights = memcpy(weights, terms->weights, terms->parameters * sizeof *weights);
    local.term = leaf_gradient;
    optim.reset = work.first;
    for (uint32_t i = 0; i < work.steps; i++) {
        local.step = work.first + i;
        local.batch = schedule_local(&work, i);
        loss += sum(&local, 0, schedule_pieces(schedule, local.batch), out);
        nn_optim_apply(&optim, terms->problem->model, local.step + 1, local.batch.count, weights,
                       out, state);
    }
    for (size_t i = 0; i < terms->parameters; i++)
        out[i] = (float)work.slice.count * (terms->weights[i] - weights[i]);
    nn_floats_free(weights);
    nn_floats_free(state);
    return loss;
}

static double batch_gradient(void *context, const float *weights, uint64_t step, struct slice batch,
                             float *out)
{
    struct terms terms = *(const struct terms *)context;

    terms.term = leaf_gradient;
    terms.weights = weights;
    terms.step = step;
    terms.batch = batch;
    return sum(&terms, 0, schedule_pieces(&terms.problem->coord.schedule, batch), out);
}

static void evaluate(const struct terms *terms)
{
    struct problem *problem = terms->problem;
    const uint64_t samples = nn_dataset_count(problem->test);
    const struct nn_result left = compute(terms, schedule_eval_leaf(samples, 0), NULL);
    const struct nn_result right = compute(terms, schedule_eval_leaf(samples, 1), NULL);

    assert(schedule_eval_leaves(samples) == 2);
    problem->eval_loss[problem->evals] = (left.loss + right.loss) / (double)samples;
    problem->eval_correct[problem->evals++] = left.correct + right.correct;
}

void oracle_run(struct problem *problem)
{
    const struct coord_config *run = &problem->coord;
    const size_t count = nn_model_parameters(problem->model);
    float *weights = zeros(count), *total = zeros(count), *state = zeros(2 * count);
    struct terms terms = {.term = run->schedule.workers > 0 ? worker_delta : leaf_gradient,
                          .problem = problem,
                          .parameters = count,
                          .weights = weights};
    struct oracle_segments segments = {.problem = problem,
                                       .gradient = batch_gradient,
                                       .context = &terms,
                                       .weights = weights,
                                       .state = state,
                                       .count = count};
    uint32_t best = 0;

    assert(schedule_steps(&run->schedule) <= PROBLEM_STEPS_MAX);
    if (nn_scratch_open(&terms.scratch, problem->model, SCHEDULE_EVAL_LEAF) < 0)
        abort();
    problem->weights = zeros(count);
    problem->steps = problem->evals = 0;
    nn_model_init(problem->model, run->seed, weights);
    for (; terms.step < schedule_steps(&run->schedule); terms.step++) {
        const struct schedule_step at = schedule_step(&run->schedule, terms.step);

        terms.epoch = at.epoch;
        terms.batch = at.slice;
        if (problem->notes[terms.step].mode.exchange == EXCHANGE_ALL_REDUCE) {
            problem->losses[terms.step] = sum(&terms, 0, at.leaves, total) / at.slice.count;
            nn_optim_apply(&run->optim, problem->model, ++problem->steps, at.slice.count, weights,
                           total, state);
        } else {
            problem->steps += oracle_segment(&segments, terms.step);
            terms.step = problem->steps - 1;
        }
        problem->hashes[terms.step] = nn_hash64(weights, count * sizeof *weights);
        if (!schedule_step(&run->schedule, terms.step).last_of_epoch)
            continue;
        evaluate(&terms);
        if (run->stop.metric == BEST_NONE || at.epoch == 0 ||
            problem->eval_loss[at.epoch] < problem->eval_loss[best] - run->stop.min_delta) {
            best = at.epoch;
            problem->result = problem->steps;
            memcpy(problem->weights, weights, count * sizeof *weights);
        } else if (at.epoch - best >= run->stop.patience) {
            break;
        }
    }
    free(segments.memory);
    nn_scratch_free(terms.scratch);
    nn_floats_free(weights);
    nn_floats_free(total);
    nn_floats_free(state);
}
