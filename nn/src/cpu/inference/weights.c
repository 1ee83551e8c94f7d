/* SPDX-License-Identifier: MIT */
#include "weights.h"

#include "../../base/thread.h"
#include "../kernels/tiles.h"
#include "../kernels/transforms.h"
#include "../ops/norm.h"

#include <stdlib.h>
#include <string.h>

enum {
    TRANSPOSED_TERMS = 64,    /* that are packed at once, so that their lines stay in the cache */
    CACHED_KERNELS = 96 * 96, /* their points are not much more than the second-level cache holds */
    SHARED_KERNELS = 256 * 256 /* likewise for a core's share of the last cache */
};

static size_t groups_of(const struct node *node)
{
    return node->layer.kind == NN_CONV ? node->layer.groups : 1;
}

size_t infer_panels(const struct node *node)
{
    const size_t groups = groups_of(node);

    return groups * div_ceil(node->layer.units / groups, blocked_best()->panel_blocks * BLOCK);
}

struct panel infer_panel(const struct node *node, size_t idx)
{
    const size_t units = node->layer.units / groups_of(node), blocks = div_ceil(units, BLOCK);
    const size_t panels = div_ceil(blocks, blocked_best()->panel_blocks);
    const size_t group = idx / panels, place = idx % panels;
    const size_t first = blocks * place / panels, end = blocks * (place + 1) / panels;

    return (struct panel){group * units + first * BLOCK, end - first, group};
}

bool infer_stores_points(const struct node *node)
{
    const size_t tiles =
        div_ceil(node->out.height, TILE_SIDE) * div_ceil(node->out.width, TILE_SIDE);
    const size_t kernels = (size_t)node->in.channels * node->layer.units;
    const size_t few = kernels <= SHARED_KERNELS ? FEW_TILES : 2 * FEW_TILES;

    return infer_method_of(node) == INFER_TILED && (tiles > few || kernels <= CACHED_KERNELS);
}

/* The lengths of the arrays in struct node_weights. */
struct lengths {
    size_t packed, bias, at;
};

static struct lengths lengths_of(const struct node *node)
{
    const size_t units = whole_lines(node->layer.units), channels = node->in.channels;

    if (node->layer.kind == NN_BATCH_NORM)
        return (struct lengths){.packed = div_ceil(channels, BLOCK) * NORM_FLOATS};
    if ((node->layer.kind != NN_DENSE && node->layer.kind != NN_CONV) ||
        infer_method_of(node) == INFER_OP)
        return (struct lengths){0, 0, 0};
    if (infer_stores_points(node))
        return (struct lengths){units * POINTS * channels, units, channels};
    return (struct lengths){units * node_fan_in(node), units, node_fan_in(node)};
}

static struct lengths total_lengths(const struct graph *graph)
{
    struct lengths total = {.packed = PREFETCHED_FLOATS};

    for (uint32_t i = 0; i < graph->count; i++) {
        const struct lengths lengths = lengths_of(&graph->nodes[i]);

        total.packed += lengths.packed;
        total.bias += lengths.bias;
        total.at += lengths.at;
    }
    return total;
}

static void pack_norm(const struct node *node, const float *from, float *to)
{
    for (size_t c = 0; c < node->in.channels; c++) {
        const struct affine map = batch_norm_running_map(node, from, c);
        float *lane = to + c / BLOCK * NORM_FLOATS + c % BLOCK;

        lane[0] = map.mean;
        lane[BLOCK] = map.scale;
        lane[2 * BLOCK] = map.shift;
    }
}

static void pack_panel(const struct node *node, struct panel panel, const float *from, float *to)
{
    const size_t terms = node_fan_in(node), width = panel.blocks * BLOCK;
    const size_t units = size_min(node->layer.units - panel.unit, width);

    from += node->at.weight + panel.unit * terms;
    if (infer_stores_points(node)) {
        const size_t channels = node->in.channels;

        transforms_best()->kernel(
            &(struct kernel_transform){.units = units,
                                       .channels = channels,
                                       .from = from,
                                       .to = to + panel.unit * POINTS * channels,
                                       .unit = terms,
                                       .point = channels * width,
                                       .row = width});
        return;
    }
    for (size_t t = 0; t < terms; t += TRANSPOSED_TERMS) {
        tiles_best()->transpose(&(struct copy){to + panel.unit * terms + t * width, width, from + t,
                                               terms, units,
                                               size_min(terms - t, TRANSPOSED_TERMS)});
    }
}

static void pack_node(const struct node *node, const float *from, const struct node_weights *to)
{
    if (node->layer.kind == NN_BATCH_NORM) {
        pack_norm(node, from, to->packed);
        return;
    }
    if (infer_method_of(node) != INFER_DIRECT && !infer_stores_points(node)) {
        for (size_t unit = 0; unit < node->layer.units; unit += BLOCK)
            pack_panel(node, (struct panel){.unit = unit, .blocks = 1}, from, to->packed);
    } else {
        for (size_t i = 0; i < infer_panels(node); i++)
            pack_panel(node, infer_panel(node, i), from, to->packed);
    }
    if (!node->layer.no_bias)
        memcpy(to->bias, from + node->at.bias, node->layer.units * sizeof *from);
}

/* The terms are in the order (channel, y, x).  A dense layer's window is its whole input. */
static void find_terms(const struct node *node, const struct value *x, size_t *at)
{
    const bool is_dense = node->layer.kind == NN_DENSE;
    const size_t rows = is_dense ? x->shape.height : node->layer.kernel[0];
    const size_t cols = is_dense ? x->shape.width : node->layer.kernel[1];

    for (size_t c = 0; c < x->shape.channels / groups_of(node); c++) {
        for (size_t i = 0; i < rows; i++) {
            for (size_t j = 0; j < cols; j++)
                *at++ = value_channel(x, c) + i * x->row + j * x->pixel;
        }
    }
}

static void find_all_terms(const struct infer_weights *weights, const struct infer_plan *plan)
{
    for (const struct infer_step *step = plan->steps; step < plan->steps + plan->step_count;
         step++) {
        if (step->method == INFER_DIRECT)
            find_terms(step->node, &plan->values[step->x[0]].layout,
                       weights->nodes[step->node->idx].at);
        /* The channels of a point lie side by side. */
        for (size_t c = 0; step->method == INFER_TILED && c < step->node->in.channels; c++)
            weights->nodes[step->node->idx].at[c] = c;
    }
}

int infer_weights_open(struct infer_weights *weights, const struct nn_model *model,
                       const struct infer_plan *plan, const float *from)
{
    const struct lengths total = total_lengths(&model->graph);
    struct lengths used = {.bias = total.packed};

    *weights = (struct infer_weights){.nodes = calloc(model->graph.count, sizeof *weights->nodes),
                                      .floats = nn_floats(total.packed + total.bias),
                                      .offsets = calloc(total.at + 1, sizeof *weights->offsets)};
    if (weights->nodes == NULL || weights->floats == NULL || weights->offsets == NULL) {
        infer_weights_close(weights);
        return NN_ENOMEM;
    }
    /* Packing does arithmetic, and the caller need not be a thread that computes. */
    const bool flushed = thread_flush_denormals(true);

    for (uint32_t i = 0; i < model->graph.count; i++) {
        const struct node *node = &model->graph.nodes[i];
        const struct lengths lengths = lengths_of(node);

        weights->nodes[i] = (struct node_weights){
            weights->floats + used.packed, weights->floats + used.bias, weights->offsets + used.at};
        if (lengths.packed > 0)
            pack_node(node, node->frozen ? model->constants : from, &weights->nodes[i]);
        used.packed += lengths.packed;
        used.bias += lengths.bias;
        used.at += lengths.at;
    }
    thread_flush_denormals(flushed);
    find_all_terms(weights, plan);
    return 0;
}

void infer_weights_close(struct infer_weights *weights)
{
    free(weights->nodes);
    nn_floats_free(weights->floats);
    free(weights->offsets);
    *weights = (struct infer_weights){.nodes = NULL};
}

size_t infer_weights_bytes(const struct nn_model *model)
{
    const struct lengths total = total_lengths(&model->graph);

    return model->graph.count * sizeof(struct node_weights) +
           (total.packed + total.bias) * sizeof(float) + (total.at + 1) * sizeof(size_t);
}
