/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/speed.h>

#include <blocks/tile_compute.h>
#include <coordinator/dispatch/ops/op.h>

#include <math.h>

enum {
    MEMORY_NS = 20000000,  /* a sample of this duration counts as much as all before it */
    RECOVERY_STEPS = 300,  /* half a minute of ticks */
    SAMPLE_SIZE_MIN = 64,  /* thinner products measure memory, not arithmetic */
    INFERENCE_SLOWDOWN = 2 /* against BLAS, until it is measured */
};

void rate_sample(struct rate *rate, double amount, uint64_t taken_ns)
{
    rate->now = (rate->now * MEMORY_NS + amount) / (MEMORY_NS + (double)taken_ns);
    rate->best = fmax(rate->best, rate->now);
}

void rate_recover(struct rate *rate)
{
    rate->now += (rate->best - rate->now) / RECOVERY_STEPS;
}

struct speed speed_from_probe(uint64_t probe_ns)
{
    const double blas = block_cost(&tile_probe) / (1 + (double)probe_ns);

    return (struct speed){{blas, blas}, {blas / INFERENCE_SLOWDOWN, 0}, true};
}

void speed_sample(struct speed *speed, const struct block *block, uint64_t taken_ns)
{
    if (dispatch_op_of(block)->runs_model) {
        rate_sample(&speed->inference, block_cost(block), taken_ns);
    } else if (block->m >= SAMPLE_SIZE_MIN && block->n >= SAMPLE_SIZE_MIN) {
        rate_sample(&speed->blas, block_cost(block), taken_ns);
        speed->only_probed = false;
    }
}

void speed_recover(struct speed *speed)
{
    rate_recover(&speed->blas);
    if (speed->inference.best > 0)
        rate_recover(&speed->inference);
}

double speed_for(const struct speed *speed, const struct block *block)
{
    return dispatch_op_of(block)->runs_model ? speed->inference.now : speed->blas.now;
}
