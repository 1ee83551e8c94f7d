/* SPDX-License-Identifier: MIT */
#include "plan.h"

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

bool plan_has_batch_norm(const struct plan_step *step)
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
    if (adjacent && next->layer.kind == NN_MAX_POOL && plan_has_batch_norm(step) &&
        tail->add == NULL)
        return &tail->last_pool;
    if (adjacent && is_conv && next->layer.kind == NN_BATCH_NORM && tail->activation == NULL &&
        next->frozen == step->node->frozen)
        return &tail->norm;
    return adjacent && next->layer.kind == NN_ADD && plan_has_batch_norm(step) ? &tail->add : NULL;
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

/* Which inputs want a gradient, and which of these get more than one. */
static void find_gradients(struct plan *plan)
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
    }
}

void plan_steps(struct plan *out, const struct graph *graph, bool fused)
{
    bool done[GRAPH_NODES_MAX] = {false};
    const uint32_t last = graph->count - 1;

    *out = (struct plan){.is_fused = fused};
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
        *step = (struct plan_step){.node = node};
        for (int k = 0; k < 2; k++)
            step->input[k] = step_of(out, node->input[k]);
        step->out = node->out;
        out->made_by[i] = (int32_t)out->count;
        if (fused && takes_activation(node->layer.kind))
            fuse(out, graph, done);
        out->count++;
    }
    find_gradients(out);
}
