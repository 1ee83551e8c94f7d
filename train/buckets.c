/* SPDX-License-Identifier: MIT */
#include <train/buckets.h>

enum {
    BUCKET_FLOATS = 64 * 1024, /* makes the fixed cost of a message negligible */
    EARLY_FLOATS = 16 * 1024   /* sending fewer early does not pay for another message */
};

static size_t row_start(const struct nn_model *model, size_t at)
{
    for (uint32_t i = 0;; i++) {
        const struct nn_tensor tensor = nn_model_tensor(model, i);

        if (at < tensor.offset + tensor.count)
            return at - (at - tensor.offset) % nn_tensor_cols(&tensor);
    }
}

/* Leading convolutions often have few parameters and much of the work.  Layers with at most an
 * eighth of the parameters and at least a quarter of the work get their own bucket, so that the
 * rest does not wait for them.  Returns its size, or 0. */
static size_t slow_prefix(const struct nn_model *model)
{
    const size_t parameters = nn_model_parameters(model);
    size_t seen = 0, prefix = 0;
    double flops = 0, prefix_flops = 0;

    for (uint32_t i = 0; i < nn_model_layers(model); i++) {
        const struct nn_layer_report layer = nn_model_layer(model, i);

        seen += layer.parameters;
        flops += seen > 0 ? layer.flops : 0; /* the backward pass ends at the first trained layer */
        if (seen <= parameters / 8) {
            prefix = seen;
            prefix_flops = flops;
        }
    }
    return 4 * prefix_flops >= flops && parameters - prefix >= EARLY_FLOATS ? prefix : 0;
}

uint32_t buckets_cut(const struct nn_model *model, bool overlaps,
                     struct vector_range out[BUCKETS_MAX])
{
    const size_t prefix = overlaps ? slow_prefix(model) : 0;
    const size_t most = prefix > 0 ? BUCKETS_MAX - 1 : BUCKETS_MAX;
    size_t end = nn_model_parameters(model);
    const size_t rest = end - prefix;
    size_t pieces = rest < BUCKET_FLOATS ? 1 : rest / BUCKET_FLOATS;
    uint32_t count = 0;

    if (pieces > most)
        pieces = most;
    for (size_t i = pieces; i-- > 0;) {
        const size_t first = row_start(model, prefix + rest * i / pieces);

        if (first < end)
            out[count++] = (struct vector_range){first, end - first};
        end = first;
    }
    if (end > 0)
        out[count++] = (struct vector_range){0, end};
    return count;
}
