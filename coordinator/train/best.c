/* SPDX-License-Identifier: MIT */
#include <coordinator/train/best.h>

#include <coordinator/train/record.h>

#include <math.h>
#include <string.h>

int best_open(struct best *best, const struct best_config *config, size_t parameters,
              const struct best_state *state, const float *weights)
{
    *best = (struct best){.config = *config};
    if (config->metric == BEST_NONE)
        return 0;
    best->spare = nn_floats(parameters);
    if (!best->spare)
        return NN_ENOMEM;
    if (state->step > 0) {
        best->state = *state;
        best->apart = true;
        memcpy(best->spare, weights, parameters * sizeof *weights);
    }
    return 0;
}

void best_close(struct best *best)
{
    nn_floats_free(best->spare);
    best->spare = NULL;
}

/* The less, the better. */
static double cost_of(enum best_metric metric, double loss, uint64_t correct, uint64_t samples)
{
    if (metric == BEST_TEST_ACCURACY)
        return -(double)correct / (double)samples;
    return isfinite(loss) ? loss : (double)INFINITY;
}

void best_judge(struct best *best, struct record *eval)
{
    const enum best_metric metric = best->config.metric;
    struct best_state *state = &best->state;
    double now, then;

    if (metric == BEST_NONE)
        return;
    now = cost_of(metric, eval->loss, eval->correct, eval->samples);
    then = cost_of(metric, state->loss, state->correct, eval->samples);
    if (state->step == 0 || now < then - best->config.min_delta) {
        *state =
            (struct best_state){.step = eval->step, .correct = eval->correct, .loss = eval->loss};
        best->apart = false;
    } else {
        state->stale++;
    }
    eval->best = *state;
}

bool best_is_over(const struct best *best)
{
    return best->config.metric != BEST_NONE && best->state.stale >= best->config.patience;
}

float *best_make_room(struct best *best, float *weights[2], uint64_t step)
{
    float **next = &weights[(step + 1) % 2];

    if (best->state.step > 0 && !best->apart && best->state.step + 1 == step) {
        float *kept = *next;

        *next = best->spare;
        best->spare = kept;
        best->apart = true;
    }
    return *next;
}

const float *best_weights(const struct best *best, float *const weights[2], uint64_t step)
{
    if (best->apart)
        return best->spare;
    return weights[(best->state.step > 0 ? best->state.step : step) % 2];
}
