/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: time is counted in steps: step s runs forward at s, the loss at `count`, backward of s at
 * 2 count - s.  What a step leaves or works with is needed from one time to another.
 */
#include "arena.h"

#include "../base/lifetimes.h"
#include "ops/op.h"
#include "ops/signs.h"

/* Until when the output of step s is read. */
static uint32_t read_until(const struct layout *layout, const struct plan *plan, uint32_t s,
                           bool training)
{
    const struct plan_step *step = &plan->steps[s];
    uint32_t until = s == plan->count - 1 ? plan->count : s;

    if (training && step->trains && shortcuts_reads_y(&layout->shortcuts[s], step))
        until = 2 * plan->count - s;
    for (uint32_t r = s + 1; r < plan->count; r++) {
        const struct plan_step *reader = &plan->steps[r];
        const bool again = training && reader->trains && reader->input[0] == (int32_t)s &&
                           (op_of(reader->node)->reads & OP_READS_X) != 0;
        const uint32_t time = again ? 2 * plan->count - r : r;

        if ((reader->input[0] == (int32_t)s || reader->input[1] == (int32_t)s) && time > until)
            until = time;
    }
    return until;
}

/* When the first gradient by the output of step s is written. */
static uint32_t written_from(const struct plan *plan, uint32_t s)
{
    for (uint32_t r = plan->count; r-- > s + 1;) {
        const struct plan_step *reader = &plan->steps[r];

        if (reader->input[0] == (int32_t)s || reader->input[1] == (int32_t)s)
            return 2 * plan->count - r;
    }
    return plan->count;
}

/* Of the gradient by a step's output. */
struct heirs {
    bool inherits; /* it is in the memory of a later step's */
    uint32_t last; /* the last step of the backward pass that has its dy in this one */
};

static void find_heirs(struct heirs *out, const struct shortcuts *shortcuts,
                       const struct plan *plan)
{
    for (uint32_t s = 0; s < plan->count; s++) {
        out[s] = (struct heirs){false, s};
        for (int k = 0; k < 2; k++) {
            if (!shortcuts_has_heir(&shortcuts[s], &plan->steps[s], k))
                continue;
            struct heirs *heir = &out[plan->steps[s].input[k]];

            heir->inherits = true;
            out[s].last = heir->last < out[s].last ? heir->last : out[s].last;
        }
    }
}

static void lay_out(struct layout *out, const struct plan *plan, size_t samples, bool training)
{
    struct lifetimes items = {.count = 0};
    struct heirs heirs[GRAPH_NODES_MAX];

    shortcuts_find(out->shortcuts, plan);
    find_heirs(heirs, out->shortcuts, plan);
    for (uint32_t s = 0; s < plan->count; s++) {
        const struct plan_step *step = &plan->steps[s];
        const struct op *op = op_of(step->node);
        const uint32_t back = 2 * plan->count - s;
        const size_t floats = shape_size(step->out) * samples;
        const size_t keep = op->keep ? op->keep(step->node, &step->tail, samples) : 0;
        const size_t scratch = op->scratch ? op->scratch(step->node, &step->tail, samples) : 0;

        lifetimes_add(&items, &out->y[s], s, read_until(out, plan, s, training), floats);
        lifetimes_add(&items, &out->keep[s], s, training && step->trains ? back : s, keep);
        lifetimes_add(&items, &out->forward[s], s, s, scratch);
        if (!training || !step->trains)
            continue;
        if (out->shortcuts[s].keeps_signs)
            lifetimes_add(&items, &out->signs[s], s, back, signs_floats(step->out, samples));
        if (!heirs[s].inherits)
            lifetimes_add(&items, &out->dy[s], written_from(plan, s),
                          2 * plan->count - heirs[s].last, floats);
        lifetimes_add(&items, &out->backward[s], back, back, scratch);
        for (int k = 0; k < 2; k++) {
            if (step->adds_dx[k] && !out->shortcuts[s].hands_on_dy[k])
                lifetimes_add(&items, &out->sum[k][s], back, back,
                              shape_size(plan->steps[step->input[k]].out) * samples);
        }
    }
    out->floats = lifetimes_place(&items);
    for (uint32_t s = plan->count; training && s-- > 0;) {
        for (int k = 0; k < 2; k++) {
            if (shortcuts_has_heir(&out->shortcuts[s], &plan->steps[s], k))
                out->dy[plan->steps[s].input[k]] = out->dy[s];
        }
    }
}

void arena_lay_out(struct layout *out, const struct plan *plan, size_t samples)
{
    lay_out(out, plan, samples, true);
}

void arena_lay_out_inference(struct layout *out, const struct plan *plan, size_t samples)
{
    lay_out(out, plan, samples, false);
}

size_t arena_workspace(const struct plan *plan, size_t samples)
{
    size_t most = 0;

    for (const struct plan_step *step = plan->steps; step < plan->steps + plan->count; step++) {
        const struct op *op = op_of(step->node);

        if (op->workspace != NULL)
            most = size_max(most, op->workspace(step->node, &step->tail, samples));
    }
    return whole_lines(most);
}
