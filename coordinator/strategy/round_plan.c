/* SPDX-License-Identifier: MIT */
#include <coordinator/strategy/round_plan.h>

#include <coordinator/strategy/compression.h>
#include <coordinator/strategy/learning.h>

#include <math.h>

/* Rounds of the whole run that keep one node's accuracy, for each worker.  One node is harder to
 * match if its own rate decays, since its last steps are then no noisier than the mean. */
static const double rounds_per_worker = 4, decaying_rounds_per_worker = 8,
                    batch_norm_rounds_per_worker = 20;

/* For each worker, SGD needs this product of its rate and its steps.  From a rate on at which noise
 * limits it, the lower noise of the mean makes up for most of the missing steps. */
static const double sgd_distance_per_worker = 400, noisy_distance_per_worker = 100,
                    noisy_sgd_rate = 0.5;

/* Where those allow it, a round computes for this many times the duration of these. */
static const double per_exchange = 2, per_merge = 20, per_newcomer_wait = 4;

/* Until it is measured, merging a parameter takes as long as so many operations of training.  The
 * bounds are for nodes with many threads, and for models whose time is not that of their
 * operations. */
static const double merge_flops = 600, merge_ns_min = 8, merge_ns_max = 100;
static const double pause_ns = 1e6; /* between two segments */

/* From this many operations for a parameter and sample, an optimizer step costs little. */
static const double cheap_update_flops = 24;

static const double worth_other_workers = 1.15; /* speed-up, since their state restarts */
static const double worth_another_period = 1.3; /* factor by which it changes at least */

/* The mean divides what one worker has learned by their number, so each must meet a rare thing
 * often enough itself.  A category needs less than a class, since it has weights of its own.
 * These limits were chosen on synthetic tables, and that for categories on only one.
 * tools/bench/train/rare_classes.py checks those for classes on public tables. */
struct exposure {
    double per_worker; /* samples in the whole run */
    double epochs_max; /* that count; later ones add little, and the run may stop early */
};

static const struct exposure class_exposure = {100, 5}, category_exposure = {25, 10};

/* If a batch has fewer samples of a rare class, a worker's smaller batch often has none.  A clip
 * then shortens just the gradients that do have one, which favours the common classes. */
static const double clipped_per_batch_min = 8;

/* With fewer training samples in a rare class, some runs lost several points of its recall. */
enum { RARE_CLASS_SAMPLES_MIN = 300 };

enum { LOCAL_STEPS_MIN = 2, BATCH_SCALE_MIN = 2 };

/* For each worker and round: enough for train/exchange/shares.c to divide them by speed. */
enum { BALANCED_BATCHES = 6 };

/* A worker's steps are noisier than one node's by the inverse of its part of a batch.  So it takes
 * half of a batch, or a quarter if the further steps are cheap, and at least a leaf.  Plain SGD has
 * no momentum whose shortening would offset that noise. */
static struct mode mode_of(const struct strategy_context *context, uint32_t workers)
{
    const bool has_cheap_updates =
        context->sample_flops >= cheap_update_flops * (double)context->parameters;
    const bool is_plain_sgd = !context->rate_scales && context->learning.momentum == 0;
    const bool limits_rate = context->learning.rate_cut > 0;
    const double leaf_part = (double)context->schedule.leaf / context->schedule.batch;
    const double part = fmax(has_cheap_updates && !is_plain_sgd ? 0.25 : 0.5, leaf_part);
    const double scale =
        fmin(fmax(round(part * workers), BATCH_SCALE_MIN), fmin(workers, UINT8_MAX));

    return (struct mode){.exchange = EXCHANGE_DELTAS,
                         .codec = compression_of_rounds(context),
                         .workers = (uint16_t)workers,
                         .batch_scale = (uint8_t)scale,
                         .rule = limits_rate ? ROUND_RULE_LIMITED_RATE : ROUND_RULE_EQUALIZED};
}

/* The run's steps that all workers together cover with one local step. */
static double steps_per_local_step(const struct strategy_context *context, const struct mode *mode)
{
    const struct schedule *schedule = &context->schedule;

    return (double)mode->workers * mode_worker_batch(mode, schedule->batch, schedule->leaf) /
           schedule->batch;
}

uint64_t round_plan_segment_max(const struct strategy_context *context)
{
    const uint64_t epoch_steps = schedule_epoch_steps(&context->schedule);
    const uint64_t saved_steps = context->checkpoint_every;

    return saved_steps > 0 && saved_steps < epoch_steps ? saved_steps : epoch_steps;
}

static double longest_period(const struct strategy_context *context, double rounds)
{
    const double segment_steps = (double)round_plan_segment_max(context);

    return fmin(fmin((double)schedule_steps(&context->schedule) / rounds, segment_steps),
                STRATEGY_PERIOD_MAX);
}

/* More workers take fewer steps, and make up for that with a higher rate.  A limited rate rules
 * that out, and SGD regains little of it. */
static uint32_t workers_for_rate(const struct learning *learning)
{
    if (learning->rate_cut > 0)
        return learning_workers_max(learning);
    if (learning->sgd_rate <= 0)
        return STRATEGY_WORKERS_MAX;
    const double distance = learning->sgd_rate * learning->full_rate_steps;
    const double per_worker =
        learning->sgd_rate < noisy_sgd_rate ? sgd_distance_per_worker : noisy_distance_per_worker;

    return (uint32_t)fmin(distance / per_worker, STRATEGY_WORKERS_MAX);
}

uint32_t round_plan_workers_max(const struct strategy_context *context)
{
    const uint32_t most = workers_for_rate(&context->learning);
    uint32_t workers = 2;

    for (; workers <= most; workers++) {
        const struct mode mode = mode_of(context, workers);
        const double shortest = LOCAL_STEPS_MIN * steps_per_local_step(context, &mode);

        if (shortest > longest_period(context, rounds_per_worker * workers))
            break;
    }
    return workers - 1;
}

static uint32_t exposed_workers(struct exposure exposure, uint64_t samples, uint32_t epochs)
{
    const double workers =
        (double)samples * fmin(epochs, exposure.epochs_max) / exposure.per_worker;

    if (samples == 0)
        return STRATEGY_WORKERS_MAX;
    return (uint32_t)fmin(fmax(workers, 1), STRATEGY_WORKERS_MAX);
}

struct rare_limit round_plan_rare_limit(const struct learning *learning,
                                        const struct schedule *schedule)
{
    const struct rarity *rarity = &learning->rarity;
    const uint32_t epochs = schedule->epochs;
    const double per_batch =
        (double)rarity->class_samples * schedule->batch / (double)schedule->samples;
    const uint32_t for_class = exposed_workers(class_exposure, rarity->class_samples, epochs);
    const uint32_t for_categories =
        exposed_workers(category_exposure, rarity->category_samples, epochs);

    if (rarity->class_samples > 0 && rarity->class_samples < RARE_CLASS_SAMPLES_MIN)
        return (struct rare_limit){.workers = 1, .cause = RARE_CLASS};
    if (learning->clips && per_batch > 0 && per_batch < clipped_per_batch_min)
        return (struct rare_limit){.workers = 1, .cause = RARE_CLIPPED_CLASS};
    if (for_categories < for_class)
        return (struct rare_limit){.workers = for_categories, .cause = RARE_CATEGORIES};
    return (struct rare_limit){.workers = for_class, .cause = RARE_CLASS};
}

/* The updates and totals that a node sends in a round, in whole vectors. */
static double vectors_sent(double workers, double nodes)
{
    return (workers / nodes + 1) * (nodes - 1) / nodes;
}

static void estimate_round(const struct strategy_context *context, struct round_plan *plan)
{
    const struct conditions *now = &context->now;
    const struct observation *last = &context->last;
    const double workers = plan->mode.workers;
    const double vectors = vectors_sent(workers, fmin(workers, now->nodes));

    /* Fewer workers go to the fastest nodes, so this is an upper bound. */
    plan->compute_ns = fmin(now->shared_ns * fmax(now->workers / workers, 1), now->alone_ns);
    plan->is_measured = last->steps > 0 && last->nodes > 1 && mode_equalizes(&last->mode);
    if (plan->is_measured) {
        const double transfer_ns = fmax(last->wait_ns - now->rtt_ns, 0);
        const double change = vectors / vectors_sent(last->mode.workers, last->nodes) - 1;

        plan->exchange_ns = last->wait_ns + change * transfer_ns;
        plan->merge_ns = last->codec_ns;
        return;
    }
    const struct codec codec = mode_codec(&plan->mode, &context->settings, false);
    const double bytes = vectors * (double)codec_len(codec, context->parameters);
    const double flop_ns = now->alone_ns / (context->schedule.batch * context->sample_flops);

    plan->exchange_ns = now->rtt_ns + (now->rate_bps > 0 ? 1e9 * bytes / now->rate_bps : 0);
    plan->merge_ns =
        (double)context->parameters * fmin(fmax(merge_flops * flop_ns, merge_ns_min), merge_ns_max);
}

static double rounds_for(const struct learning *learning)
{
    if (learning->has_batch_norm)
        return batch_norm_rounds_per_worker;
    return learning->rate_decays ? decaying_rounds_per_worker : rounds_per_worker;
}

static uint16_t choose_period(const struct strategy_context *context, const struct round_plan *plan)
{
    const struct mode *last = &context->last.mode;
    const double unit = steps_per_local_step(context, &plan->mode);
    const double rounds = plan->mode.workers * rounds_for(&context->learning);
    const double accurate = fmax(longest_period(context, rounds), LOCAL_STEPS_MIN * unit);
    const double cheap_ns = fmax(per_exchange * plan->exchange_ns, per_merge * plan->merge_ns);
    /* A newcomer waits for the end of a segment, so the rounds are not lengthened for balance. */
    const double shortest = context->now.newcomer_wait_ns > 0
                                ? LOCAL_STEPS_MIN * unit
                                : BALANCED_BATCHES * plan->mode.workers;
    const double cheap = fmax(cheap_ns / plan->compute_ns, shortest);
    const double for_newcomer =
        per_newcomer_wait * context->now.newcomer_wait_ns / plan->compute_ns;
    const double wanted = fmax(fmin(cheap, accurate), for_newcomer);
    const double period = fmin(floor(ceil(wanted / unit) * unit), longest_period(context, 1));
    const bool is_close = period < worth_another_period * last->period &&
                          last->period < worth_another_period * period;

    if (is_close && last->workers == plan->mode.workers && cheap < accurate)
        return last->period;
    return (uint16_t)period;
}

/* The first round of a segment has no exchange beside it, and the last exchange has no round. */
static struct round_plan plan_for(const struct strategy_context *context, uint32_t workers)
{
    const double segment_steps = (double)round_plan_segment_max(context);
    struct round_plan plan = {.mode = mode_of(context, workers)};

    estimate_round(context, &plan);
    plan.mode.period = choose_period(context, &plan);
    const double rounds = ceil(segment_steps / plan.mode.period);
    const double round_ns = plan.compute_ns * segment_steps / rounds + plan.merge_ns;
    const double overlapped_ns = (rounds - 1) * fmax(round_ns, plan.exchange_ns);

    plan.step_ns = (round_ns + overlapped_ns + plan.exchange_ns + pause_ns) / segment_steps;
    return plan;
}

static double cost_ns(const struct strategy_context *context, const struct round_plan *plan)
{
    return plan->step_ns *
           (plan->mode.workers == context->last.mode.workers ? 1 : worth_other_workers);
}

struct round_plan round_plan_choose(const struct strategy_context *context)
{
    const struct conditions *now = &context->now;
    const struct rare_limit rare = round_plan_rare_limit(&context->learning, &context->schedule);
    const double workers_max = fmin(round_plan_workers_max(context), rare.workers);
    /* More workers than nodes balance unequal speeds only in the surveyed number. */
    const double most = now->workers <= workers_max ? now->workers : fmin(workers_max, now->nodes);
    struct round_plan best = plan_for(context, (uint32_t)fmax(most, 2));

    if (context->uses_all_nodes)
        return best;
    for (uint32_t workers = (uint32_t)fmin(most, now->nodes); workers >= 2; workers--) {
        const struct round_plan plan = plan_for(context, workers);

        if (cost_ns(context, &plan) < cost_ns(context, &best))
            best = plan;
    }
    return best;
}
