/* SPDX-License-Identifier: MIT */
#include <coordinator/train/divergence.h>

#include <cluster/util/text.h>

#include <inttypes.h>

/* A round has exploded at this multiple of the untrained loss. */
static const double explosion = 2;

/* An epoch has collapsed at this multiple of the best one's loss.  A loss near zero often doubles,
 * so it must also have risen by a part of the untrained loss. */
static const double collapse = 2, collapse_part = 0.1;

static void judge_round(struct divergence *divergence, uint64_t step, double samples, double loss)
{
    const struct untrained_loss *untrained = &divergence->untrained;

    if (loss <= explosion * (untrained->mean + untrained->largest / samples))
        return;
    divergence->stage = DIVERGENCE_FOUND;
    text_format(divergence->cause, sizeof divergence->cause,
                "the loss was %.3g at step %" PRIu64 ", and about %.3g before training", loss, step,
                untrained->mean);
}

/* Epochs have the same samples, so their losses differ only by the weights. */
static void judge_epoch(struct divergence *divergence)
{
    const double loss = divergence->epoch_loss_sum / (double)divergence->epoch_steps;
    const double best = divergence->best_epoch_loss;

    if (best <= 0 || loss < best) {
        divergence->best_epoch_loss = loss;
    } else if (loss > collapse * best && loss - best > collapse_part * divergence->untrained.mean) {
        divergence->stage = DIVERGENCE_FOUND;
        text_format(divergence->cause, sizeof divergence->cause,
                    "the loss of an epoch rose from %.3g to %.3g", best, loss);
    }
}

void divergence_on_step(struct divergence *divergence, const struct schedule *schedule,
                        uint64_t step, const struct mode *mode, double loss)
{
    const uint64_t epoch_steps = schedule_epoch_steps(schedule);
    const bool is_rewound = step != divergence->next_step;

    if (mode->workers > divergence->most_workers)
        divergence->most_workers = mode->workers;
    if (divergence->stage != DIVERGENCE_WATCHING || divergence->untrained.mean <= 0)
        return;
    divergence->next_step = step + 1;
    if (is_rewound)
        divergence->best_epoch_loss = 0;
    if (is_rewound || step % epoch_steps == 0) {
        divergence->epoch_steps = 0;
        divergence->epoch_loss_sum = 0;
    }
    if (mode->workers < 2)
        return;
    divergence->epoch_loss_sum += loss;
    if (++divergence->epoch_steps == epoch_steps)
        judge_epoch(divergence);
    judge_round(divergence, step, (double)mode->period * schedule->batch, loss);
}

bool divergence_on_fault(struct divergence *divergence, uint64_t step, const struct mode *mode)
{
    const bool has_had_rounds = mode->workers > 1 || divergence->most_workers > 1;

    if (divergence->stage == DIVERGENCE_WATCHING && has_had_rounds) {
        divergence->stage = DIVERGENCE_FOUND;
        text_format(divergence->cause, sizeof divergence->cause, "step %" PRIu64 " was not finite",
                    step);
    }
    return divergence->stage == DIVERGENCE_FOUND;
}

bool divergence_bars_rounds(const struct divergence *divergence)
{
    return divergence->stage == DIVERGENCE_RESET || divergence->stage == DIVERGENCE_RESTARTED;
}
