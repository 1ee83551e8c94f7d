/* SPDX-License-Identifier: MIT */
#include <coordinator/train/best.h>

#include <math.h>

/* Lower is better. */
static double cost_of(enum best_metric metric, struct test_score score, uint64_t samples)
{
    if (metric == BEST_TEST_ACCURACY)
        return -(double)score.correct / (double)samples;
    return isfinite(score.loss) ? score.loss : (double)INFINITY;
}

void best_judge(const struct best_config *config, struct scores *scores, struct test_score score,
                uint64_t samples)
{
    scores->last = score;
    if (config->metric == BEST_NONE)
        return;
    if (scores->best.step == 0 ||
        cost_of(config->metric, score, samples) <
            cost_of(config->metric, scores->best, samples) - config->min_delta) {
        scores->best = score;
        scores->stale = 0;
    } else {
        scores->stale++;
    }
}

bool best_is_over(const struct best_config *config, const struct scores *scores)
{
    return config->metric != BEST_NONE && scores->stale >= config->patience;
}

struct best_state best_state_of(const struct scores *scores)
{
    return (struct best_state){scores->best.step, scores->best.correct, scores->best.loss,
                               scores->stale, scores->samples};
}
