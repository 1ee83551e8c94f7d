/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a layer with enough channels reads and writes blocked values.  Any other is left to its
 * op, and a value is converted when a reader first wants it in another form.  Only values that are
 * alike share memory, so margins are never written and stay zero.
 *
 * One fusion of training is part of the bits, and is repeated here: a plain max pool behind a
 * convolution comes before the activation, and decides where Winograd's tiles lie.
 */
#include "plan.h"

#include "../ops/winograd.h"

#include <stdlib.h>
#include <string.h>

/* A node adds at most its own step, and two conversions for each input.  Each makes one value. */
enum { STEPS_A_NODE = 5 };

/* The output of a node, or the sample. */
struct output {
    int32_t value[FORMS];
    uint32_t margin[2];
    uint32_t reads;
    int32_t reader; /* the last one */
    bool is_done;
};

struct builder {
    struct infer_plan *plan;
    const struct nn_model *model;
    uint32_t count; /* nodes, without a last one that belongs to the loss */
    struct output outputs[GRAPH_NODES_MAX + 1];
};

/* At least four fifths of the lanes are used. */
static bool fills_blocks(size_t channels)
{
    return 5 * channels >= 4 * whole_lines(channels);
}

enum infer_method infer_method_of(const struct node *node)
{
    const struct nn_layer *l = &node->layer;

    if (l->kind == NN_DENSE)
        return INFER_DIRECT;
    /* Even with half-empty blocks, since its op would transform the kernels in every call. */
    if (winograd_predicts(node))
        return INFER_TILED;
    if (!fills_blocks(l->units))
        return INFER_OP;
    if (l->groups == 1)
        return INFER_DIRECT;
    if (l->groups == l->units && l->groups == node->in.channels)
        return INFER_WINDOW;
    const bool has_whole_blocks =
        l->units / l->groups % BLOCK == 0 && node->in.channels / l->groups % BLOCK == 0;

    return has_whole_blocks ? INFER_DIRECT : INFER_OP;
}

/* ---------- the graph ---------- */

static struct output *output_of(struct builder *b, int32_t node)
{
    return &b->outputs[node - NODE_SAMPLE];
}

static struct nn_shape shape_of(const struct builder *b, int32_t node)
{
    assert(b->plan->nodes != NULL);
    return node == NODE_SAMPLE ? b->model->graph.input : b->plan->nodes[node].out;
}

/* Does the node pass its input on as it is?  A flatten does for a reader that ignores the shape. */
static bool is_idle(const struct node *node, bool ignores_shape)
{
    const bool keeps_shape = node->in.channels == node->out.channels;

    return node->layer.kind == NN_DROPOUT ||
           (node->layer.kind == NN_FLATTEN && (ignores_shape || keeps_shape));
}

static int32_t source_of(const struct builder *b, int32_t node, bool ignores_shape)
{
    while (node >= 0 && is_idle(&b->plan->nodes[node], ignores_shape))
        node = b->plan->nodes[node].input[0];
    return node;
}

/* NULL if there are several readers, or none. */
static struct node *only_reader(struct builder *b, const struct node *node)
{
    const struct output *output = output_of(b, (int32_t)node->idx);

    return output->reads == 1 ? &b->plan->nodes[output->reader] : NULL;
}

static void find_readers(struct builder *b)
{
    for (const struct node *node = b->plan->nodes; node < b->plan->nodes + b->count; node++) {
        for (int k = 0; k < 2 && node->input[k] != NODE_NONE; k++) {
            output_of(b, node->input[k])->reads++;
            output_of(b, node->input[k])->reader = (int32_t)node->idx;
        }
        if (node->layer.kind != NN_CONV)
            continue;
        const enum infer_method method = infer_method_of(node);
        uint32_t *margin = output_of(b, source_of(b, node->input[0], false))->margin;

        for (int axis = 0; axis < 2 && (method == INFER_DIRECT || method == INFER_WINDOW); axis++)
            margin[axis] = (uint32_t)size_max(margin[axis], node->layer.pad[axis]);
    }
}

/* The reader of a node, if it is a max pool whose windows neither overlap nor leave the image. */
static struct node *plain_pool_after(struct builder *b, const struct node *node)
{
    struct node *pool = only_reader(b, node);

    if (pool == NULL || b->model->unfused || pool->layer.kind != NN_MAX_POOL)
        return NULL;
    for (int axis = 0; axis < 2; axis++) {
        if (pool->layer.stride[axis] != pool->layer.kernel[axis] || pool->layer.pad[axis] != 0)
            return NULL;
    }
    return pool;
}

/* Turns convolution, activation, pool into convolution, pool, activation. */
static void advance_pool(struct builder *b, const struct node *conv)
{
    struct node *first = only_reader(b, conv);

    if (first == NULL || !kind_is_pointwise(first->layer.kind))
        return;
    struct node *second = plain_pool_after(b, first);

    if (second == NULL)
        return;
    const struct nn_layer activation = first->layer;

    first->layer = second->layer;
    first->out = second->in = second->out;
    second->layer = activation;
}

/* ---------- values ---------- */

static int32_t add_value(struct builder *b, int32_t node, enum form form)
{
    struct infer_plan *plan = b->plan;
    struct output *output = output_of(b, node);

    plan->values[plan->value_count].layout = value_layout(form, shape_of(b, node), output->margin);
    output->value[form] = (int32_t)plan->value_count++;
    output->is_done = true;
    return output->value[form];
}

static void add_step(struct builder *b, struct infer_step step)
{
    struct infer_plan *plan = b->plan;

    assert(plan->step_count < STEPS_A_NODE * b->model->graph.count);
    for (int k = 0; k < 2; k++) {
        if (step.x[k] != VALUE_NONE)
            plan->values[step.x[k]].last_read = plan->step_count;
    }
    plan->steps[plan->step_count++] = step;
}

/* The output of a node in some form; VALUE_NONE if it has not been made. */
static int32_t any_value(struct builder *b, int32_t node)
{
    for (int form = 0; form < FORMS; form++) {
        if (output_of(b, node)->value[form] != VALUE_NONE)
            return output_of(b, node)->value[form];
    }
    return node == NODE_SAMPLE ? VALUE_SAMPLES : VALUE_NONE;
}

static int32_t convert(struct builder *b, int32_t from, int32_t node, enum form form)
{
    if (output_of(b, node)->value[form] == VALUE_NONE) {
        add_step(b, (struct infer_step){.method = INFER_CONVERT,
                                        .x = {from, VALUE_NONE},
                                        .y = add_value(b, node, form)});
    }
    return output_of(b, node)->value[form];
}

/* The output of a node in this form.  Only a grouped value can be read in another shape. */
static int32_t value_in(struct builder *b, int32_t node, enum form form)
{
    const int32_t shaped = source_of(b, node, false), source = source_of(b, node, true);

    if (shaped == source || form == FORM_GROUPED)
        return convert(b, any_value(b, source), source, form);
    return convert(b, convert(b, any_value(b, source), source, FORM_GROUPED), shaped, form);
}

static bool is_blocked(struct builder *b, int32_t node)
{
    return output_of(b, source_of(b, node, false))->value[FORM_BLOCKED] != VALUE_NONE;
}

/* ---------- steps ---------- */

/* The reader of *last, if it is of this kind.  It is then done, and becomes *last. */
static const struct node *take(struct builder *b, const struct node **last, enum nn_kind kind)
{
    const struct node *next = only_reader(b, *last);

    if (next == NULL || next->layer.kind != kind)
        return NULL;
    output_of(b, (int32_t)next->idx)->is_done = true;
    *last = next;
    return next;
}

/* Takes an add whose other operand has been made, and returns that. */
static int32_t take_shortcut(struct builder *b, const struct node **last)
{
    const struct node *add = only_reader(b, *last);

    if (add == NULL || add->layer.kind != NN_ADD)
        return VALUE_NONE;
    const int32_t other = add->input[add->input[0] == (int32_t)(*last)->idx];

    if (any_value(b, source_of(b, other, true)) == VALUE_NONE)
        return VALUE_NONE;
    take(b, last, NN_ADD);
    return value_in(b, other, FORM_BLOCKED);
}

/* Adds a step that has got as far as `last`, with the layers that it can finish. */
static void add_finished(struct builder *b, struct infer_step step, const struct node *last)
{
    if (step.x[1] == VALUE_NONE) {
        if (step.norm == NULL)
            step.norm = take(b, &last, NN_BATCH_NORM);
        step.rectifies = take(b, &last, NN_RELU) != NULL;
        step.x[1] = take_shortcut(b, &last);
    }
    step.rectifies_sum = take(b, &last, NN_RELU) != NULL;
    step.y = add_value(b, (int32_t)last->idx, FORM_BLOCKED);
    add_step(b, step);
}

static void add_product(struct builder *b, const struct node *node)
{
    const bool is_dense = node->layer.kind == NN_DENSE;
    const int32_t input = source_of(b, node->input[0], is_dense);
    struct infer_step step = {.method = infer_method_of(node), .node = node};
    /* A direct product reads single floats, so it does not need its input in blocks. */
    const bool takes_planar = step.method == INFER_DIRECT && !is_blocked(b, input) &&
                              (is_dense || node->in.channels < BLOCK);

    step.x[0] = value_in(b, input, takes_planar ? FORM_PLANAR : FORM_BLOCKED);
    step.x[1] = VALUE_NONE;
    if (step.method == INFER_TILED)
        step.tail.pool = plain_pool_after(b, node);
    add_finished(b, step, node);
}

static void add_op(struct builder *b, const struct node *node)
{
    const enum nn_kind kind = node->layer.kind;
    const struct node *last = node;
    struct infer_step step = {.method = INFER_OP, .node = node, .op = op_of(node)};

    for (int k = 0; k < 2; k++) {
        step.x[k] =
            node->input[k] == NODE_NONE ? VALUE_NONE : value_in(b, node->input[k], FORM_GROUPED);
    }
    if (kind == NN_CONV && plain_pool_after(b, node) != NULL)
        step.tail.pool = take(b, &last, NN_MAX_POOL);
    const struct node *next = only_reader(b, last);

    if (next != NULL && kind_is_pointwise(next->layer.kind) &&
        (node_has_weight(node) || kind == NN_ADD))
        step.tail.activation = take(b, &last, next->layer.kind);
    step.y = add_value(b, (int32_t)last->idx, FORM_GROUPED);
    add_step(b, step);
}

/* Adds a layer without products whose input is blocked.  False: it needs its op. */
static bool add_blocked(struct builder *b, const struct node *node)
{
    const enum nn_kind kind = node->layer.kind;
    const bool is_pool = kind == NN_MAX_POOL || kind == NN_AVG_POOL || kind == NN_GLOBAL_POOL;
    const bool activates = kind_is_pointwise(kind) || kind == NN_GELU || kind == NN_SILU;
    const bool joins_blocks = kind == NN_CONCAT && node->in.channels % BLOCK == 0;
    struct infer_step step = {.x = {value_in(b, node->input[0], FORM_BLOCKED), VALUE_NONE}};

    if (kind == NN_ADD || joins_blocks)
        step.x[1] = value_in(b, node->input[1], FORM_BLOCKED);
    if (is_pool || kind == NN_BATCH_NORM || kind == NN_ADD) {
        step.method = INFER_WINDOW;
        step.node = is_pool ? node : NULL;
        step.norm = kind == NN_BATCH_NORM ? node : NULL;
        add_finished(b, step, node);
        return true;
    }
    if (!activates && !joins_blocks)
        return false;
    step.method = activates ? INFER_ACTIVATE : INFER_CONCAT;
    step.node = node;
    step.y = add_value(b, (int32_t)node->idx, FORM_BLOCKED);
    add_step(b, step);
    return true;
}

static void add_node(struct builder *b, const struct node *node)
{
    const bool multiplies = node->layer.kind == NN_DENSE || node->layer.kind == NN_CONV;

    if (output_of(b, (int32_t)node->idx)->is_done || is_idle(node, true))
        return;
    if (node->layer.kind == NN_CONV)
        advance_pool(b, node);
    if (multiplies && infer_method_of(node) != INFER_OP)
        add_product(b, node);
    else if (multiplies || !is_blocked(b, node->input[0]) || !add_blocked(b, node))
        add_op(b, node);
}

/* ---------- memory ---------- */

/* The operand that a step can overwrite with its result, because it reads each float just once. */
static int32_t overwritable(const struct infer_step *step)
{
    if (step->method == INFER_ACTIVATE)
        return step->x[0];
    const bool finishes = step->method <= INFER_WINDOW;

    return finishes && step->x[1] != step->x[0] ? step->x[1] : VALUE_NONE;
}

/* A value whose memory the result of step s can take over; NULL if there is none. */
static struct infer_value *find_donor(struct infer_plan *plan, uint32_t s)
{
    const struct infer_step *step = &plan->steps[s];
    const struct value *layout = &plan->values[step->y].layout;
    const int32_t operand = overwritable(step);

    if (operand != VALUE_NONE && plan->values[operand].last_read == s &&
        value_is_alike(&plan->values[operand].layout, layout))
        return &plan->values[operand];
    /* The newest is the most likely to be in the cache. */
    for (int32_t v = step->y - 1; v > VALUE_SAMPLES; v--) {
        if (plan->values[v].last_read < s && value_is_alike(&plan->values[v].layout, layout))
            return &plan->values[v];
    }
    return NULL;
}

static void place_values(struct infer_plan *plan)
{
    plan->values[plan->result].last_read = UINT32_MAX;
    for (uint32_t s = 0; s < plan->step_count; s++) {
        struct infer_value *value = &plan->values[plan->steps[s].y];
        struct infer_value *donor = find_donor(plan, s);

        if (donor != NULL) {
            value->at = donor->at;
            donor->last_read = UINT32_MAX; /* it has nothing more to give */
        } else {
            value->at = plan->sample_floats;
            plan->sample_floats += whole_lines(value->layout.sample);
        }
    }
}

int infer_plan_open(struct infer_plan *plan, const struct nn_model *model)
{
    const size_t nodes = model->graph.count, steps = STEPS_A_NODE * nodes;
    struct builder b = {plan, model, model->graph.count - model->plan.fuses_last, {{.reads = 0}}};

    *plan = (struct infer_plan){.nodes = calloc(nodes, sizeof *plan->nodes),
                                .steps = calloc(steps, sizeof *plan->steps),
                                .values = calloc(steps + 1, sizeof *plan->values)};
    if (plan->nodes == NULL || plan->steps == NULL || plan->values == NULL) {
        infer_plan_close(plan);
        return NN_ENOMEM;
    }
    memcpy(plan->nodes, model->graph.nodes, nodes * sizeof *plan->nodes);
    plan->values[plan->value_count++].layout = value_of_caller(model->graph.input);
    for (size_t i = 0; i <= nodes; i++) {
        for (int form = 0; form < FORMS; form++)
            b.outputs[i].value[form] = VALUE_NONE;
    }
    find_readers(&b);
    if (output_of(&b, NODE_SAMPLE)->margin[0] == 0 && output_of(&b, NODE_SAMPLE)->margin[1] == 0)
        output_of(&b, NODE_SAMPLE)->value[FORM_PLANAR] = VALUE_SAMPLES;
    for (uint32_t i = 0; i < b.count; i++)
        add_node(&b, &plan->nodes[i]);
    plan->result = any_value(&b, source_of(&b, (int32_t)b.count - 1, true));
    place_values(plan);
    return 0;
}

void infer_plan_close(struct infer_plan *plan)
{
    free(plan->nodes);
    free(plan->steps);
    free(plan->values);
    *plan = (struct infer_plan){.nodes = NULL};
}

size_t infer_plan_bytes(const struct nn_model *model)
{
    const size_t step = sizeof(struct infer_step) + sizeof(struct infer_value);

    return model->graph.count * (sizeof(struct node) + STEPS_A_NODE * step) +
           sizeof(struct infer_value);
}
