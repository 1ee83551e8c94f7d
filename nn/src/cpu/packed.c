/* SPDX-License-Identifier: MIT */
#include "packed.h"

#include "nn/internal/merge.h"
#include "ops/dense.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_FLOATS = 16 };

/* The dense layer whose weight this is, if its factors are smaller than the weight. */
static const struct node *factored_node(const struct nn_model *model,
                                        const struct nn_tensor *tensor, size_t samples)
{
    for (uint32_t i = 0; i < model->graph.count; i++) {
        const struct node *node = &model->graph.nodes[i];

        if (node->layer.kind == NN_DENSE && !node->frozen && node->at.weight == tensor->offset)
            return dense_factors_are_smaller(node, samples) ? node : NULL;
    }
    return NULL;
}

/* Returns the floats needed, and fills the table of `packed` unless that is NULL. */
static size_t lay_out(const struct nn_model *model, size_t samples, struct nn_packed *packed)
{
    size_t at = 0;

    for (uint32_t i = 0; i < model->tensor_count; i++) {
        const struct node *node = factored_node(model, &model->tensors[i], samples);

        if (node != NULL)
            at = (at + LINE_FLOATS - 1) / LINE_FLOATS * LINE_FLOATS;
        if (packed != NULL)
            packed->tensors[i] = (struct packed_tensor){packed->floats + at, node};
        at += node != NULL ? dense_factors_size(node, samples) : model->tensors[i].count;
    }
    return at;
}

size_t nn_packed_bytes(const struct nn_model *model, size_t samples_max)
{
    return lay_out(model, samples_max, NULL) * sizeof(float);
}

int nn_packed_open(struct nn_packed **out, const struct nn_model *model, size_t samples_max)
{
    struct nn_packed *packed =
        calloc(1, sizeof *packed + model->tensor_count * sizeof *packed->tensors);

    if (packed == NULL)
        return NN_ENOMEM;
    packed->model = model;
    packed->samples_max = samples_max;
    packed->floats = nn_floats(lay_out(model, samples_max, NULL));
    if (packed->floats == NULL) {
        free(packed);
        return NN_ENOMEM;
    }
    lay_out(model, samples_max, packed);
    *out = packed;
    return 0;
}

void nn_packed_free(struct nn_packed *packed)
{
    if (packed == NULL)
        return;
    nn_floats_free(packed->floats);
    free(packed);
}

const struct packed_tensor *packed_weight(const struct nn_packed *packed, const struct node *node)
{
    uint32_t idx = 0;

    assert(node_is_trained(node));
    while (packed->model->tensors[idx].offset != node->at.weight)
        idx++;
    return &packed->tensors[idx];
}

size_t nn_tensor_cols(const struct nn_tensor *tensor)
{
    return tensor->rank < 2 ? tensor->count : tensor->count / tensor->shape[0];
}

void nn_packed_read(const struct nn_packed *packed, const struct nn_tile *tile, float *out)
{
    nn_packed_merge(packed, tile, out, 0, 0);
}

void nn_packed_merge(const struct nn_packed *packed, const struct nn_tile *tile, float *top,
                     size_t merges, size_t stride)
{
    nn_packed_merge_ahead(packed, tile,
                          &(struct nn_merge){.top = top, .merges = merges, .stride = stride});
}

void nn_packed_merge_ahead(const struct nn_packed *packed, const struct nn_tile *tile,
                           const struct nn_merge *merge)
{
    assert(tile->tensor < packed->model->tensor_count);
    const struct nn_tensor *tensor = &packed->model->tensors[tile->tensor];
    const struct packed_tensor *from = &packed->tensors[tile->tensor];
    const size_t cols = nn_tensor_cols(tensor);
    float *top = merge->top;

    assert(tile->col + tile->cols <= cols);
    assert((tile->row + tile->rows) * cols <= tensor->count);
    if (from->factored != NULL) {
        dense_expand(from->factored, from->floats, packed->samples, tile, merge);
        return;
    }
    for (size_t i = 0; i < tile->rows; i++)
        memcpy(top + i * tile->cols, from->floats + (tile->row + i) * cols + tile->col,
               tile->cols * sizeof *top);
    for (size_t i = 0; i < merge->merges; i++, top -= merge->stride)
        nn_add(top - merge->stride, top, tile->rows * tile->cols);
}
