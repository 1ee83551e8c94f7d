/* SPDX-License-Identifier: MIT */
/* The limits come from tools/bench/data/auto_quality.py, which trains with AdamW on tables and
 * small sets of images.  Their aim is a score at most 0.5 points below that of sync. */
#include <coordinator/strategy/auto_quality.h>

#include <coordinator/strategy/round_plan.h>

#include <math.h>

/* Below these, `auto` takes no rounds. */
enum { EPOCH_STEPS_MIN = 16, WORKERS_MIN = 2 };

/* Tables of up to 18,000 samples lost nothing with a rate above mode_rate_max. */
enum { LARGE_SET_SAMPLES = 20000 };

/* Up to this rate, rounds on larger tables need no warm-up either. */
static const double safe_rate = 0.002;

bool auto_keeps_quality(const struct schedule *schedule, const struct learning *learning)
{
    return !learning->has_few_samples && schedule_epoch_batches(schedule) >= EPOCH_STEPS_MIN &&
           round_plan_rare_limit(learning, schedule).workers >= WORKERS_MIN;
}

double auto_rate_cut(const struct schedule *schedule, double rate)
{
    const bool is_too_high = schedule->samples >= LARGE_SET_SAMPLES && rate > safe_rate;

    return is_too_high ? fmin(mode_rate_max / rate, 1) : 0;
}
