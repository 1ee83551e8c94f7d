/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: time is counted in steps: step s runs forward at s, the loss at `count`, backward of s at
 * 2 count - s.  What a step leaves or works with is needed from one time to another; two of these
 * share memory unless their times overlap.  The largest first, each takes the lowest place that is
 * free all the while: small ones then fit into what is left between large ones.
 */
#include "plan.h"

#include "../cpu/ops/signs.h"
#include "../cpu/ops/winograd.h"

#include <assert.h>
#include <stdlib.h>

enum { LINE_FLOATS = 16, ITEMS_MAX = 8 * GRAPH_NODES_MAX };

static const struct op *const ops[NN_KINDS] = {
    [NN_DENSE] = &op_dense,           [NN_CONV] = &op_conv,
    [NN_MAX_POOL] = &op_max_pool,     [NN_AVG_POOL] = &op_avg_pool,
    [NN_GLOBAL_POOL] = &op_avg_pool,  [NN_RELU] = &op_pointwise,
    [NN_LEAKY_RELU] = &op_pointwise,  [NN_SIGMOID] = &op_pointwise,
    [NN_TANH] = &op_pointwise,        [NN_GELU] = &op_curved,
    [NN_SILU] = &op_curved,           [NN_SOFTMAX] = &op_softmax,
    [NN_DROPOUT] = &op_dropout,       [NN_BATCH_NORM] = &op_batch_norm,
    [NN_LAYER_NORM] = &op_layer_norm, [NN_ADD] = &op_add,
    [NN_CONCAT] = &op_concat,         [NN_NORMALIZE] = &op_normalize,
};

const struct op *plan_op(enum nn_kind kind)
{
    return ops[kind];
}

/* ---------- steps ---------- */

/* The only node that reads node idx; NULL if there are several, or none. */
static const struct node *only_reader(const struct graph *graph, uint32_t idx)
{
    const struct node *reader = NULL;

    for (uint32_t i = idx + 1; i < graph->count; i++) {
        for (int k = 0; k < 2; k++) {
            if (graph->nodes[i].input[k] != (int32_t)idx)
                continue;
            if (reader != NULL)
                return NULL;
            reader = &graph->nodes[i];
        }
    }
    return reader;
}

/* Ops that take an activation along. */
static bool takes_activation(enum nn_kind kind)
{
    return kind == NN_DENSE || kind == NN_CONV || kind == NN_ADD || kind == NN_BATCH_NORM ||
           kind == NN_LAYER_NORM;
}

/* Windows that neither overlap nor reach over the edge. */
static bool is_plain_pool(const struct node *node)
{
    const struct nn_layer *l = &node->layer;

    return l->kind == NN_MAX_POOL && l->stride[0] == l->kernel[0] && l->stride[1] == l->kernel[1] &&
           l->pad[0] == 0 && l->pad[1] == 0;
}

static bool is_part_of_loss(const struct graph *graph, const struct node *node)
{
    if (node->idx != graph->count - 1)
        return false;
    if (graph->loss.kind == NN_BCE)
        return node->layer.kind == NN_SIGMOID && node->layer.value == 1.0;
    return graph->loss.kind == NN_CROSS_ENTROPY && node->layer.kind == NN_SOFTMAX;
}

static bool has_batch_norm(const struct plan_step *step)
{
    return step->node->layer.kind == NN_BATCH_NORM || step->tail.norm != NULL;
}

static int32_t step_of(const struct plan *plan, int32_t node)
{
    return node < 0 ? node : plan->made_by[node];
}

/* The place in the tail for a layer that reads the step's output; NULL if there is none.  A norm or
 * an add must be adjacent in the list, so that parameters and gradients keep their order.  A step
 * reads its weights from one vector, so it is frozen as a whole or not at all. */
static const struct node **slot_for(struct plan_step *step, const struct node *next, bool adjacent)
{
    struct tail *tail = &step->tail;
    const bool is_conv = step->node->layer.kind == NN_CONV && tail->norm == NULL;

    if (tail->last_pool != NULL)
        return NULL;
    if (kind_is_pointwise(next->layer.kind))
        return tail->add == NULL ? &tail->activation : &tail->add_activation;
    if (is_conv && is_plain_pool(next))
        return &tail->pool;
    if (adjacent && next->layer.kind == NN_MAX_POOL && has_batch_norm(step) && tail->add == NULL)
        return &tail->last_pool;
    if (adjacent && is_conv && next->layer.kind == NN_BATCH_NORM && tail->activation == NULL &&
        next->frozen == step->node->frozen)
        return &tail->norm;
    return adjacent && next->layer.kind == NN_ADD && has_batch_norm(step) ? &tail->add : NULL;
}

/* Moves the layers that can follow the plan's newest step into its tail. */
static void fuse(struct plan *plan, const struct graph *graph, bool *done)
{
    struct plan_step *step = &plan->steps[plan->count];
    bool adjacent = true;

    for (uint32_t idx = step->node->idx;;) {
        const struct node *next = only_reader(graph, idx);

        if (next == NULL || is_part_of_loss(graph, next))
            return;
        adjacent &= next->idx == idx + 1;
        const struct node **slot = slot_for(step, next, adjacent);

        if (slot == NULL || *slot != NULL)
            return;
        if (next->layer.kind == NN_ADD) {
            const int32_t other = step_of(plan, next->input[next->input[0] == (int32_t)idx]);

            if (other == step->input[0]) /* its two gradients would be added in another order */
                return;
            step->input[1] = other;
        }
        *slot = next;
        idx = next->idx;
        step->out = next->out;
        done[idx] = true;
        plan->made_by[idx] = (int32_t)plan->count;
    }
}

/* Does the backward pass read the step's output? */
static bool reads_y(const struct plan_step *step)
{
    if (has_batch_norm(step))
        return step->tail.add_activation != NULL && !step->keeps_signs;
    return (step->op->reads & OP_READS_Y) != 0 || step->tail.activation != NULL;
}

/* Which inputs want a gradient, and which of these get more than one. */
static void find_gradients(struct plan *plan, bool fused)
{
    bool trains[GRAPH_NODES_MAX];
    bool written[GRAPH_NODES_MAX] = {false};

    plan->first_trained = plan->count;
    for (uint32_t s = 0; s < plan->count; s++) {
        struct plan_step *step = &plan->steps[s];

        trains[s] = node_is_trained(step->node);
        for (int k = 0; k < 2; k++) {
            step->needs_dx[k] = step->input[k] >= 0 && trains[step->input[k]];
            trains[s] |= step->needs_dx[k];
        }
        if (trains[s] && plan->first_trained == plan->count)
            plan->first_trained = s;
    }
    for (uint32_t s = plan->count; s-- > plan->first_trained;) {
        struct plan_step *step = &plan->steps[s];

        step->trains = trains[s];
        for (int k = 0; k < 2; k++) {
            if (!step->needs_dx[k])
                continue;
            step->adds_dx[k] = written[step->input[k]];
            written[step->input[k]] = true;
        }
        step->fuses_sum =
            fused && step->adds_dx[0] && step->op == &op_conv && !node_has_stride(step->node);
    }
}

/* The step that completes the gradient by the output of step s, or NULL. */
static struct plan_step *first_reader(struct plan *plan, uint32_t s)
{
    for (uint32_t r = s + 1; r < plan->count; r++) {
        if (plan->steps[r].input[0] == (int32_t)s || plan->steps[r].input[1] == (int32_t)s)
            return &plan->steps[r];
    }
    return NULL;
}

/* A flatten between the two would change what a channel is. */
static bool can_gate(const struct plan_step *reader, const struct plan_step *step, uint32_t s)
{
    return reader->op == &op_conv && reader->input[0] == (int32_t)s &&
           reader->node->in.channels == step->out.channels && !node_has_stride(reader->node) &&
           !winograd_applies(reader->node);
}

/* Lets the gradient along the shortcuts of a residual network stay where it is. */
static void fuse_shortcuts(struct plan *plan)
{
    for (uint32_t s = plan->first_trained; s < plan->count; s++) {
        struct plan_step *step = &plan->steps[s];
        const struct node *activation = step->tail.add_activation;

        if (step->tail.add == NULL || !step->trains)
            continue;
        struct plan_step *reader = first_reader(plan, s);

        /* An activation before the add changes dy for the norm alone. */
        step->hands_on_dy[1] =
            step->needs_dx[1] && !step->adds_dx[1] && step->tail.activation == NULL;
        step->keeps_signs = activation != NULL && activation->layer.kind == NN_RELU;
        if (step->keeps_signs && reader != NULL && can_gate(reader, step, s))
            step->dy_is_gated = reader->gates_dx = true;
    }
}

static bool is_join(const struct plan_step *step)
{
    return step->op == &op_add || step->op == &op_concat;
}

/* Does the backward pass of the step leave its dy as it is? */
static bool keeps_dy(const struct plan_step *step)
{
    const struct tail *tail = &step->tail;
    const bool has_tail = tail->pool != NULL || tail->norm != NULL || tail->activation != NULL ||
                          tail->add != NULL || tail->last_pool != NULL;

    return !has_tail && !is_join(step);
}

/* Can both inputs of the add at step s have their gradient in its dy?  They can if one is only
 * added to an earlier gradient, or is read by the very next step, before anything changes it. */
static bool can_share_dy(const struct plan *plan, uint32_t s)
{
    const struct plan_step *add = &plan->steps[s];

    if (!add->needs_dx[0] || !add->needs_dx[1] || add->adds_dx[0])
        return true;
    if (add->input[0] == add->input[1])
        return false;
    if (add->adds_dx[1])
        return true;
    const struct plan_step *next = &plan->steps[s - 1];
    const bool is_input = add->input[0] == (int32_t)s - 1 || add->input[1] == (int32_t)s - 1;
    const bool adds_to_other =
        next->fuses_sum && (next->input[0] == add->input[0] || next->input[0] == add->input[1]);

    return is_input && keeps_dy(next) && !adds_to_other;
}

size_t plan_dy_part(const struct plan_step *step, int k)
{
    return step->op == &op_concat && k == 1 ? shape_size(step->node->in) : 0;
}

/* Is the dy of the step's input k in the memory of its own? */
static bool has_heir(const struct plan_step *step, int k)
{
    return step->hands_on_dy[k] && !step->adds_dx[k];
}

/* Saves the copies of the backward pass of an add or a concat. */
static void fuse_joins(struct plan *plan)
{
    for (uint32_t s = plan->count; s-- > plan->first_trained;) {
        struct plan_step *step = &plan->steps[s];

        if (step->op == &op_add) {
            step->hands_on_dy[0] = step->needs_dx[0] && can_share_dy(plan, s);
            step->hands_on_dy[1] = step->needs_dx[1];
        } else if (step->op == &op_concat && plan_dy_part(step, 1) % LINE_FLOATS == 0) {
            step->hands_on_dy[0] = step->needs_dx[0];
            step->hands_on_dy[1] = step->needs_dx[1];
        }
        for (int k = 0; k < 2; k++) {
            if (has_heir(step, k))
                plan->steps[step->input[k]].dy_skip = step->dy_skip + plan_dy_part(step, k);
        }
    }
}

void plan_steps(struct plan *out, const struct graph *graph, bool fused)
{
    bool done[GRAPH_NODES_MAX] = {false};
    const uint32_t last = graph->count - 1;

    *out = (struct plan){.count = 0};
    out->fuses_last = is_part_of_loss(graph, &graph->nodes[last]);
    for (uint32_t i = 0; i < graph->count; i++) {
        const struct node *node = &graph->nodes[i];
        struct plan_step *step = &out->steps[out->count];

        if (done[i])
            continue;
        if (node->layer.kind == NN_FLATTEN || (i == last && out->fuses_last)) {
            out->made_by[i] = node->input[0] < 0 ? NODE_SAMPLE : out->made_by[node->input[0]];
            continue;
        }
        *step = (struct plan_step){.node = node, .op = ops[node->layer.kind]};
        for (int k = 0; k < 2; k++)
            step->input[k] = step_of(out, node->input[k]);
        step->out = node->out;
        out->made_by[i] = (int32_t)out->count;
        if (fused && takes_activation(node->layer.kind))
            fuse(out, graph, done);
        out->count++;
    }
    find_gradients(out, fused);
    fuse_shortcuts(out);
    if (fused)
        fuse_joins(out);
}

/* ---------- bytes moved ---------- */

/* What the step reads of its inputs. */
static size_t inputs_size(const struct plan *plan, const struct plan_step *step, bool with_gradient)
{
    size_t size = 0;

    for (int k = 0; k < 2; k++) {
        if (step->input[k] == NODE_NONE || (with_gradient && !step->needs_dx[k]))
            continue;
        size += step->input[k] < 0 ? shape_size(step->node->in)
                                   : shape_size(plan->steps[step->input[k]].out);
    }
    return size;
}

/* What an op keeps is written once and read once. */
struct traffic plan_traffic(const struct plan *plan, size_t samples)
{
    struct traffic traffic = {0, 0};

    for (uint32_t s = 0; s < plan->count; s++) {
        const struct plan_step *step = &plan->steps[s];
        const struct op *op = step->op;
        const size_t out = shape_size(step->out) * samples;
        const size_t keep = (op->keep ? op->keep(step->node, &step->tail, samples) : 0) +
                            (step->keeps_signs ? signs_floats(step->out, samples) : 0);
        const struct spill spill =
            op->spill ? op->spill(step->node, &step->tail, samples) : (struct spill){0, 0, 0};

        traffic.forward +=
            inputs_size(plan, step, false) * samples + out + keep + 2 * spill.forward;
        if (!step->trains)
            continue;
        traffic.backward += out + (reads_y(step) ? out : 0) + keep +
                            2 * (spill.backward + (step->needs_dx[0] ? spill.dx : 0));
        if ((op->reads & OP_READS_X) != 0)
            traffic.backward += shape_size(step->node->in) * samples;
        traffic.backward += inputs_size(plan, step, true) * samples;
        /* A dy that is handed on is written only if it has yet to go through an activation. */
        if (!step->dy_is_gated && step->tail.add_activation != NULL)
            continue;
        for (int k = 0; k < 2; k++) {
            if (step->hands_on_dy[k])
                traffic.backward -= shape_size(plan->steps[step->input[k]].out) * samples;
        }
    }
    return traffic;
}

/* ---------- memory ---------- */

struct item {
    uint32_t from, to; /* times, both included */
    size_t floats;
    size_t *at; /* in the layout */
};

struct items {
    struct item list[ITEMS_MAX];
    uint32_t count;
};

static void want(struct items *items, size_t *at, uint32_t from, uint32_t to, size_t floats)
{
    assert(from <= to);
    *at = 0;
    if (floats > 0)
        items->list[items->count++] = (struct item){
            .from = from, .to = to, .floats = (floats + LINE_FLOATS - 1) & ~(size_t)15, .at = at};
}

static int by_size(const void *left, const void *right)
{
    const struct item *a = left, *b = right;

    if (a->floats != b->floats)
        return a->floats < b->floats ? 1 : -1;
    return (a->at > b->at) - (a->at < b->at); /* the same layout whatever qsort does with equals */
}

/* Gives every item its place; returns how many floats that takes. */
static size_t place(struct items *items)
{
    struct item *placed[ITEMS_MAX]; /* from the lowest to the highest */
    size_t top = 0;

    qsort(items->list, items->count, sizeof items->list[0], by_size);
    for (uint32_t i = 0; i < items->count; i++) {
        struct item *item = &items->list[i];
        uint32_t next = i;

        for (uint32_t k = 0; k < i; k++) {
            const struct item *other = placed[k];

            if (other->to < item->from || item->to < other->from)
                continue;
            if (*other->at >= *item->at + item->floats)
                break;
            if (*other->at + other->floats > *item->at)
                *item->at = *other->at + other->floats;
        }
        for (; next > 0 && *placed[next - 1]->at > *item->at; next--)
            placed[next] = placed[next - 1];
        placed[next] = item;
        if (*item->at + item->floats > top)
            top = *item->at + item->floats;
    }
    return top;
}

/* Until when the output of step s is read. */
static uint32_t read_until(const struct plan *plan, uint32_t s, bool training)
{
    const struct plan_step *step = &plan->steps[s];
    uint32_t until = s == plan->count - 1 ? plan->count : s;

    if (training && step->trains && reads_y(step))
        until = 2 * plan->count - s;
    for (uint32_t r = s + 1; r < plan->count; r++) {
        const struct plan_step *reader = &plan->steps[r];
        const bool again = training && reader->trains && reader->input[0] == (int32_t)s &&
                           (reader->op->reads & OP_READS_X) != 0;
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

static void find_heirs(struct heirs *out, const struct plan *plan)
{
    for (uint32_t s = 0; s < plan->count; s++) {
        out[s] = (struct heirs){false, s};
        for (int k = 0; k < 2; k++) {
            if (!has_heir(&plan->steps[s], k))
                continue;
            struct heirs *heir = &out[plan->steps[s].input[k]];

            heir->inherits = true;
            out[s].last = heir->last < out[s].last ? heir->last : out[s].last;
        }
    }
}

static void lay_out(struct layout *out, const struct plan *plan, size_t samples, bool training)
{
    struct items items = {.count = 0};
    struct heirs heirs[GRAPH_NODES_MAX];

    find_heirs(heirs, plan);
    for (uint32_t s = 0; s < plan->count; s++) {
        const struct plan_step *step = &plan->steps[s];
        const struct op *op = step->op;
        const uint32_t back = 2 * plan->count - s;
        const size_t floats = shape_size(step->out) * samples;
        const size_t keep = op->keep ? op->keep(step->node, &step->tail, samples) : 0;
        const size_t scratch = op->scratch ? op->scratch(step->node, &step->tail, samples) : 0;

        want(&items, &out->y[s], s, read_until(plan, s, training), floats);
        want(&items, &out->keep[s], s, training && step->trains ? back : s, keep);
        want(&items, &out->forward[s], s, s, scratch);
        if (!training || !step->trains)
            continue;
        if (step->keeps_signs)
            want(&items, &out->signs[s], s, back, signs_floats(step->out, samples));
        if (!heirs[s].inherits)
            want(&items, &out->dy[s], written_from(plan, s), 2 * plan->count - heirs[s].last,
                 floats);
        want(&items, &out->backward[s], back, back, scratch);
        for (int k = 0; k < 2; k++) {
            if (step->adds_dx[k] && !step->hands_on_dy[k])
                want(&items, &out->sum[k][s], back, back,
                     shape_size(plan->steps[step->input[k]].out) * samples);
        }
    }
    out->floats = place(&items);
    for (uint32_t s = plan->count; training && s-- > 0;) {
        for (int k = 0; k < 2; k++) {
            if (has_heir(&plan->steps[s], k))
                out->dy[plan->steps[s].input[k]] = out->dy[s];
        }
    }
}

void plan_layout(struct layout *out, const struct plan *plan, size_t samples)
{
    lay_out(out, plan, samples, true);
}

void plan_inference_layout(struct layout *out, const struct plan *plan, size_t samples)
{
    lay_out(out, plan, samples, false);
}

size_t plan_workspace(const struct plan *plan, size_t samples)
{
    size_t most = 0;

    for (const struct plan_step *step = plan->steps; step < plan->steps + plan->count; step++) {
        if (step->op->workspace != NULL)
            most = size_max(most, step->op->workspace(step->node, &step->tail, samples));
    }
    return whole_lines(most);
}
