/* SPDX-License-Identifier: MIT */
#include "oracle_segments.h"

#include <train/round_rule.h>

#include <math.h>
#include <stdlib.h>

enum { CHUNK_FLOATS = 8000 };

/* What arrives of a vector.  Each chunk of an owner's slice is encoded on its own. */
static void transmit(const struct oracle_segments *o, float *values, bool is_pull)
{
    const struct codec codec = {o->mode.codec,
                                (uint32_t)(o->problem->coord.strategy.topk * CODEC_PPM *
                                           (is_pull ? fmin(o->mode.workers, 3) : 1))};
    const size_t owners = o->mode.servers > 0 ? o->mode.servers : o->mode.workers;

    assert(owners > 0);
    const size_t chunks = owners * (o->count / owners / CHUNK_FLOATS + 1);
    float bytes[CHUNK_FLOATS];

    for (size_t i = 0; i < chunks; i++) {
        const size_t first = o->count * i / chunks, count = o->count * (i + 1) / chunks - first;

        codec_encode(codec, values + first, NULL, count, bytes);
        if (!codec_decode(codec, bytes, codec_len(codec, count), values + first, count))
            abort();
    }
}

static void add(const struct oracle_segments *o, float *to, float factor, const float *from)
{
    for (size_t i = 0; i < o->count; i++) {
        const volatile float term = factor * from[i]; /* not fused with the addition */

        to[i] += term;
    }
}

static void transmit_with_feedback(const struct oracle_segments *o, float *values, float *residual)
{
    if (o->mode.codec == CODEC_TOPK) {
        add(o, residual, 1, values);
        memcpy(values, residual, o->count * sizeof *values);
    }
    transmit(o, values, residual == o->total_residual);
    if (o->mode.codec == CODEC_TOPK)
        add(o, residual, -1, values);
}

/* ---------- averaging ---------- */

static bool has_residual(const struct oracle_segments *o)
{
    return o->problem->coord.strategy.codec >= CODEC_TOPK || o->problem->coord.strategy.overlap;
}

static void exchange(struct oracle_segments *o, uint64_t step, uint32_t samples, float fraction)
{
    const struct coord_config *run = &o->problem->coord;
    const struct nn_optim mean = {
        .kind = NN_SGD,
        .lr = fraction < 1 && o->mode.workers > 1 && !mode_equalizes(&o->mode) ? 1.5 : 1};
    const bool is_local = o->mode.exchange == EXCHANGE_DELTAS;
    float *total = o->total;

    memset(total, 0, o->count * sizeof *total);
    for (struct oracle_worker *w = o->workers; w < o->workers + o->mode.workers; w++) {
        const float share =
            run->strategy.overlap ? 1 / (float)o->mode.workers : (float)w->samples / (float)samples;

        for (size_t i = 0; has_residual(o) && i < o->count; i++)
            w->update[i] = fraction * w->residual[i];
        transmit(o, w->update, false);
        if (has_residual(o))
            add(o, w->residual, -1, w->update);
        add(o, total, is_local ? share : 1, w->update);
    }
    transmit_with_feedback(o, total, o->total_residual);
    if (fraction < 1 && mode_equalizes(&o->mode))
        round_rule_extend_total(run->model, o->round_steps, o->weights, total);
    nn_optim_apply(run->strategy.kind == STRATEGY_AUTO ? &mean : &run->optim, run->model, step + 1,
                   is_local ? 1 : samples, o->weights, total, o->state);
}

static double local_steps(struct oracle_segments *o, struct oracle_worker *w, uint64_t first,
                          struct slice own, uint64_t all, uint64_t covered)
{
    const bool keeps = o->problem->coord.strategy.keeps_inner;
    const uint64_t scale = o->mode.batch_scale;
    const uint32_t steps = (uint32_t)fmin(
        ceil((double)covered / o->problem->coord.schedule.batch / (double)scale), own.count);
    struct nn_optim optim = o->problem->local;
    double loss = 0;

    optim.lr *= sqrt((double)scale);
    if (keeps && optim.kind == NN_ADAM)
        optim.lr *= sqrt(o->mode.workers);
    if (!keeps)
        memset(w->inner, 0, 2 * o->count * sizeof *w->inner);
    if (has_residual(o))
        add(o, w->residual, 1, w->weights);
    for (uint32_t i = 0; i < steps; i++) {
        const struct slice batch = schedule_part(own, steps, i);

        loss += o->gradient(o->context, w->weights, first + i * scale * all / covered, batch,
                            w->update);
        nn_optim_apply(&optim, o->problem->model, keeps ? ++w->steps : i + 1, batch.count,
                       w->weights, w->update, w->inner);
    }
    if (has_residual(o))
        add(o, w->residual, -1, w->weights);
    for (size_t i = 0; i < o->count; i++)
        w->update[i] = o->weights[i] - w->weights[i];
    return loss;
}

/* tests/train/test_round_rule.c checks the rule's own arithmetic. */
static double equalized_steps(struct oracle_segments *o, struct oracle_worker *w, uint64_t first,
                              struct slice own)
{
    const struct problem *problem = o->problem;
    const struct schedule *schedule = &problem->coord.schedule;
    const double most = mode_worker_batch(&o->mode, schedule->batch, schedule->leaf);
    const uint32_t steps = (uint32_t)ceil(own.count / most);
    float *delta = malloc((o->count + ROUND_RULE_SCRATCH_FLOATS) * sizeof *delta);
    struct nn_optim configured = problem->local;
    double loss = 0;

    assert(delta);
    configured.steps = schedule_steps(schedule);
    memcpy(delta, w->weights, o->count * sizeof *delta);
    for (uint32_t i = 0; i < steps; i++) {
        const struct slice batch = schedule_part(own, steps, i);
        const uint64_t step = first + i * o->round_steps / steps;
        struct nn_optim optim = configured;

        round_rule_adapt(&o->mode, &configured, step, &optim);
        loss += o->gradient(o->context, w->weights, step, batch, w->update);
        nn_optim_apply(&optim, problem->model, ++w->steps, batch.count, w->weights, w->update,
                       w->inner);
    }
    add(o, delta, -1, w->weights);
    round_rule_add_delta(
        &(struct round_result){problem->model, &o->mode, o->round_steps, delta, w->weights},
        delta + o->count, w->residual);
    free(delta);
    return loss;
}

/* The batches that the notes give to a worker. */
static struct slice logged_share(const struct oracle_segments *o, uint64_t first, uint64_t end,
                                 uint32_t worker)
{
    struct slice own = {0, 0};

    for (uint64_t step = end; step-- > first;) {
        const struct slice batch = schedule_step(&o->problem->coord.schedule, step).slice;

        assert(o->problem->notes[step].worker < o->mode.workers);
        if (o->problem->notes[step].worker != worker)
            continue;
        assert(own.count == 0 || own.position == batch.position + batch.count);
        own = (struct slice){batch.position, own.count + batch.count};
    }
    return own;
}

static void one_round(struct oracle_segments *o, uint64_t first, uint64_t end, bool is_first,
                      bool is_last)
{
    const struct coord_config *run = &o->problem->coord;
    struct schedule_step at = schedule_step(&run->schedule, first);
    const uint64_t batch =
        at.epoch * schedule_epoch_batches(&run->schedule) + at.slice.position / run->schedule.batch;
    double mean = 0;

    o->round_steps = (uint32_t)(end - first);
    for (uint64_t step = first + 1; step < end; step++)
        at.slice.count += schedule_step(&run->schedule, step).slice.count;
    for (struct oracle_worker *w = o->workers; w < o->workers + o->mode.workers; w++)
        for (size_t i = 0; i < o->count; i++)
            w->weights[i] = o->weights[i] - w->residual[i];
    if (run->strategy.overlap && !is_first)
        exchange(o, first, at.slice.count, 0.5f);
    for (uint32_t i = 0; i < o->mode.workers; i++) {
        struct oracle_worker *w = &o->workers[i];
        const bool is_balanced = o->problem->notes[end - 1].worker > 0;
        const struct slice own = is_balanced ? logged_share(o, first, end, i)
                                             : schedule_part(at.slice, o->mode.workers, i);
        const uint32_t covered = is_balanced ? own.count * o->mode.workers : at.slice.count;

        w->samples = own.count;
        memset(w->update, 0, o->count * sizeof *w->update);
        if (own.count > 0 && mode_equalizes(&o->mode)) {
            mean += equalized_steps(o, w, batch, own) / at.slice.count;
        } else if (own.count > 0 && o->mode.exchange == EXCHANGE_DELTAS) {
            mean += local_steps(o, w, batch, own, at.slice.count, covered) / at.slice.count;
        } else if (own.count > 0) {
            mean += o->gradient(o->context, o->weights, batch, own, w->update) / at.slice.count;
            add(o, w->residual, has_residual(o), w->update);
        }
    }
    if (!run->strategy.overlap || is_last)
        exchange(o, first, at.slice.count, 1);
    for (uint64_t step = first; step < end; step++)
        o->problem->losses[step] = mean;
}

/* ---------- servers ---------- */

static double bias(double beta, uint64_t steps)
{
    double power = 1;

    while (steps-- > 0)
        power *= beta;
    return 1 - power;
}

/* How far weight i would fall if the last of `steps` steps were repeated `horizon` times. */
static float extrapolation(const struct oracle_segments *o, size_t i, uint64_t steps,
                           double horizon)
{
    if (steps == 0)
        return 0;
    const struct nn_optim optim = o->problem->coord.optim;
    const double rate = horizon * nn_optim_rate(&optim, steps);

    if (optim.kind == NN_MOMENTUM)
        return (float)rate * o->state[i];
    const double root = sqrt(bias(optim.beta2, steps));
    const float deviation = sqrtf(o->state[o->count + i]) + (float)(optim.epsilon * root);

    return (float)(rate * root / bias(optim.beta1, steps)) * o->state[i] / deviation;
}

static void pull(const struct oracle_segments *o, struct oracle_worker *w, uint64_t steps,
                 uint64_t batch, bool is_exact)
{
    const double horizon = (double)(batch - steps) + o->mode.workers - 1;

    for (size_t i = 0; i < o->count; i++) {
        const volatile float ahead = extrapolation(o, i, steps, horizon); /* not fused */

        w->update[i] = o->weights[i] - ahead;
    }
    if (is_exact) {
        memcpy(w->weights, w->update, o->count * sizeof(float));
        return;
    }
    add(o, w->update, -1, w->weights);
    transmit(o, w->update, true);
    add(o, w->weights, 1, w->update);
}

static void serve(struct oracle_segments *o, uint64_t first, uint64_t end)
{
    const struct coord_config *run = &o->problem->coord;
    struct {
        bool busy;
        uint64_t batch, read_at, done;
    } jobs[ORACLE_WORKERS_MAX] = {0};
    uint64_t next = first;

    for (uint64_t step = first; step < end; step++) {
        const struct step_note *note = &o->problem->notes[step];
        struct oracle_worker *w = &o->workers[note->worker];
        const struct nn_optim optim = o->problem->coord.optim;

        for (uint32_t i = 0; i < o->mode.workers && next < end; i++) {
            bool may_start = !jobs[i].busy;

            for (uint32_t k = 0; run->strategy.kind != STRATEGY_ASYNC && k < o->mode.workers; k++)
                may_start &= jobs[i].done <= jobs[k].done + run->strategy.staleness;
            if (!may_start)
                continue;
            pull(o, &o->workers[i], step, next, step == first || o->mode.codec == CODEC_F32);
            jobs[i].busy = true;
            jobs[i].batch = next++;
            jobs[i].read_at = step;
        }
        assert(o->mode.rule == SERVER_RULE_LOOKAHEAD);
        assert(jobs[note->worker].busy);
        assert(note->staleness == step - jobs[note->worker].read_at);
        assert(run->strategy.kind == STRATEGY_ASYNC ||
               note->staleness <= (2 * run->strategy.staleness + 1) * (o->mode.workers - 1u));
        const struct slice batch = schedule_step(&run->schedule, jobs[note->worker].batch).slice;
        const double usual_max = 2.0 * o->mode.workers;
        const double weight = note->staleness > usual_max ? usual_max / note->staleness : 1;
        const struct nn_update update = {.step = step + 1,
                                         .samples = batch.count,
                                         .clip = weight,
                                         .weights = o->weights,
                                         .grad_sum = w->update,
                                         .state = o->state};

        o->problem->losses[step] =
            o->gradient(o->context, w->weights, jobs[note->worker].batch, batch, w->update) /
            batch.count;
        transmit_with_feedback(o, w->update, w->residual);
        nn_optim_try(&optim, run->model, &update);
        jobs[note->worker].busy = false;
        jobs[note->worker].done++;
    }
}

/* The moments of `auto`'s only worker become those of a run of so many steps. */
static void hand_over(struct oracle_segments *o, uint64_t steps)
{
    const struct nn_optim *optim = &o->problem->local;

    assert(optim->kind == NN_ADAM);
    for (size_t i = 0; i < 2 * o->count; i++) {
        const double beta = i < o->count ? optim->beta1 : optim->beta2;

        o->state[i] =
            o->workers->inner[i] * (float)(bias(beta, steps) / bias(beta, o->workers->steps));
    }
}

static void reset_workers(struct oracle_segments *o)
{
    const size_t count = o->count;

    free(o->memory);
    o->memory = calloc((2 + 5 * (size_t)o->mode.workers) * count, sizeof(float));
    if (!o->memory)
        abort();
    o->total = o->memory;
    o->total_residual = o->memory + count;
    memset(o->workers, 0, sizeof o->workers);
    for (size_t i = 0; i < o->mode.workers; i++) {
        float *own = o->memory + (2 + 5 * i) * count;

        o->workers[i] = (struct oracle_worker){.weights = own,
                                               .update = own + count,
                                               .residual = own + 2 * count,
                                               .inner = own + 3 * count};
    }
}

uint32_t oracle_segment(struct oracle_segments *o, uint64_t step)
{
    const struct problem *problem = o->problem;
    const struct schedule_step at = schedule_step(&problem->coord.schedule, step);
    uint32_t count = 1;

    o->mode = problem->notes[step].mode;
    assert(o->mode.workers <= ORACLE_WORKERS_MAX);
    while (problem->notes[step + count].continues)
        count++;
    if (o->mode.reset || !o->memory)
        reset_workers(o);
    if (o->mode.servers > 0) {
        serve(o, step, step + count);
    } else if (!strategy_is_adaptive(&problem->coord.strategy)) {
        one_round(o, step, step + 1, at.slice.position == 0, at.last_of_epoch);
    } else {
        const uint32_t rounds = (count - 1) / o->mode.period + 1;

        for (uint32_t i = 0; i < rounds; i++)
            one_round(o, step + count * i / rounds, step + count * (i + 1) / rounds, i == 0,
                      i + 1 == rounds);
    }
    if (problem->coord.strategy.kind == STRATEGY_AUTO && o->mode.workers == 1)
        hand_over(o, step + count);
    return count;
}
