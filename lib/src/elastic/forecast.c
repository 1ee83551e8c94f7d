/* SPDX-License-Identifier: MIT */
#include "forecast.h"

#include "local_steps.h"

/* A member may have no leaf in a short step, and every step of a small data set is short. */
enum { EMPTY_STEPS_MAX = 4 };

/* The step that follows the first `skipped` samples, counted from the start of the open one. */
static struct step_shape later_shape(const struct trainer *t, uint64_t skipped)
{
    struct step_shape shape = t->step.shape;

    if (t->has_agreed)
        return local_step_shape(t, local_unused(t, skipped));
    shape.len = progress_step_len(&t->progress, skipped);
    return shape;
}

static void list_samples(const struct trainer *t, uint64_t skipped, uint32_t count, uint64_t *out)
{
    if (t->has_agreed)
        local_list_samples(t, skipped, count, out);
    else
        progress_list_free(&t->progress, skipped, count, out);
}

/* With costs, a member has at most one micro-batch in each synchronous step. */
static uint32_t forecast_share(const struct trainer *t, uint32_t ahead, uint64_t *out)
{
    struct division division = t->division;
    uint64_t skipped = 0, position = t->applied;

    for (uint32_t empty_steps = 0; empty_steps <= EMPTY_STEPS_MAX;) {
        const struct division_step step = {out, progress_step_len(&t->progress, skipped),
                                           t->step.shape.avoids_single_samples};

        if (step.len == 0)
            break;
        progress_list_free(&t->progress, skipped, step.len, out);
        if (division.tilt != TILT_NONE) /* the later steps are probably tilted too */
            division_tilt(&division, position++);
        const uint32_t len = division_choose_own(&division, step).len;

        if (len > 0 && ahead == 0)
            return len;
        ahead -= len > 0;
        empty_steps = len > 0 ? 0 : empty_steps + 1;
        skipped += step.len;
    }
    return 0;
}

uint32_t forecast_leaf(const struct trainer *t, uint32_t ahead, uint64_t *out)
{
    struct step_shape shape = t->step.shape;
    uint32_t leaf = t->step.leaf, empty_steps = 0;
    uint64_t skipped = 0;

    assert(t->task == GRADWIRE_TASK_COMPUTE);
    if (t->is_rehearsing) { /* the next task depends on the coordinator */
        const uint32_t count = ahead == 0 ? step_leaf_samples(&shape, leaf).count : 0;

        memcpy(out, t->step.samples, count * sizeof *out);
        return count;
    }
    if (shape.is_divided)
        return forecast_share(t, ahead, out);
    while (shape.len > 0 && empty_steps <= EMPTY_STEPS_MAX) {
        const struct span samples = step_leaf_samples(&shape, leaf);

        if (samples.count == 0) {
            skipped += shape.len;
            shape = later_shape(t, skipped);
            leaf = shape.share.first;
            empty_steps++;
        } else if (ahead == 0) {
            list_samples(t, skipped + samples.first, samples.count, out);
            return samples.count;
        } else {
            ahead--;
            leaf++;
            empty_steps = 0;
        }
    }
    return 0;
}
