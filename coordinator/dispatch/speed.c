/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/speed.h>

#include <blocks/tile_compute.h>
#include <coordinator/dispatch/ops/op.h>

#include <math.h>

enum {
    MEMORY_NS = 20000000,   /* a sample of this duration counts as much as all before it */
    RECOVERY_STEPS = 300,   /* half a minute of ticks */
    SAMPLE_SIZE_MIN = 64,   /* thinner products measure memory, not arithmetic */
    INFERENCE_SLOWDOWN = 2, /* against BLAS, until it is measured */
    DEVICE_SPEEDUP = 8      /* likewise */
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

    return (struct speed){
        .blas = {blas, blas}, .inference = {blas / INFERENCE_SLOWDOWN, 0}, .only_probed = true};
}

static bool is_thick(const struct block *block)
{
    return block->m >= SAMPLE_SIZE_MIN && block->n >= SAMPLE_SIZE_MIN;
}

/* A guess that is too high must not return through rate_recover. */
void speed_set_device(struct speed *speed, bool has_device)
{
    for (size_t op = 0; op < BLOCK_OPS && has_device != speed->has_device; op++)
        speed->device[op] = (struct rate){.now = DEVICE_SPEEDUP * speed->blas.now};
    speed->has_device = has_device;
}

bool speed_uses_device(const struct speed *speed, const struct block *block)
{
    return block->suits_device && is_thick(block) && speed->has_device;
}

static bool uses_integers(const struct speed *speed, const struct block *block)
{
    return block->has_integers && is_thick(block) && speed->integers.now > 0;
}

void speed_sample(struct speed *speed, const struct block *block, uint64_t taken_ns)
{
    if (dispatch_op_of(block)->runs_model) {
        rate_sample(&speed->inference, block_cost(block), taken_ns);
    } else if (speed_uses_device(speed, block)) {
        struct rate *rate = &speed->device[block->op];

        /* The guess may be a hundred times too low, and a slice far shorter than MEMORY_NS. */
        if (rate->best <= 0)
            rate->now = block_cost(block) / (1 + (double)taken_ns);
        rate_sample(rate, block_cost(block), taken_ns);
    } else if (is_thick(block) && block->has_integers) {
        if (speed->integers.now <= 0)
            speed->integers = speed->blas;
        rate_sample(&speed->integers, block_cost(block), taken_ns);
    } else if (is_thick(block)) {
        rate_sample(&speed->blas, block_cost(block), taken_ns);
        speed->only_probed = false;
    }
}

void speed_recover(struct speed *speed)
{
    rate_recover(&speed->blas);
    rate_recover(&speed->integers);
    if (speed->inference.best > 0)
        rate_recover(&speed->inference);
    for (size_t op = 0; op < BLOCK_OPS; op++)
        if (speed->device[op].best > 0)
            rate_recover(&speed->device[op]);
}

double speed_for(const struct speed *speed, const struct block *block)
{
    if (dispatch_op_of(block)->runs_model)
        return speed->inference.now;
    if (speed_uses_device(speed, block))
        return speed->device[block->op].now;
    return uses_integers(speed, block) ? speed->integers.now : speed->blas.now;
}

bool speed_is_only_probed(const struct speed *speed, const struct block *block)
{
    if (speed_uses_device(speed, block))
        return speed->device[block->op].best <= 0;
    return speed->only_probed && !uses_integers(speed, block);
}

bool speed_has_untimed_device(const struct speed *speed, const struct block *block)
{
    return speed_uses_device(speed, block) && speed_is_only_probed(speed, block);
}

double speed_beside(const struct speed *speed, const struct speed *other, const struct block *block)
{
    if (uses_integers(speed, block) == uses_integers(other, block) ||
        speed_uses_device(speed, block) || speed_uses_device(other, block))
        return speed_for(speed, block);
    return speed->blas.now * speed_for(other, block) / other->blas.now;
}
