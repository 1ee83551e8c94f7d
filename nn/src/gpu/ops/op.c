/* SPDX-License-Identifier: MIT */
/* What all ops share. */
#include "op.h"

#include "../../base/sizes.h"
#include "../kernels/parts_jobs.h"

static_assert((int)NN_TANH - (int)NN_RELU == (int)ACTIVATION_TANH - (int)ACTIVATION_RELU,
              "one order");

struct columns gpu_columns(uint64_t leaves, uint64_t leaf, uint64_t last_leaf)
{
    const uint64_t longest = leaves == 1 ? last_leaf : leaf, pitch = div_ceil(longest, 4) * 4;

    return (struct columns){.count = (uint32_t)size_min(leaves * pitch, INT32_MAX - 3),
                            .leaves = (uint32_t)leaves,
                            .leaf = (uint32_t)longest,
                            .last_leaf = (uint32_t)last_leaf,
                            .pitch = divisor_of(pitch)};
}

struct activation gpu_activation(const struct node *node)
{
    if (node == NULL)
        return (struct activation){.kind = ACTIVATION_NONE};
    assert(kind_is_pointwise(node->layer.kind));
    return (struct activation){.kind = (uint32_t)(node->layer.kind - NN_RELU) + ACTIVATION_RELU,
                               .is_fast = node->fast_math,
                               .value = (float)node->layer.value};
}

struct gradient_target gpu_target(struct recorder *recorder, const struct gpu_gradient *gradient)
{
    return (struct gradient_target){
        .at = recorder_writes(recorder, gradient->region),
        .adds = gradient->adds,
        .gate = gpu_activation(gradient->gate),
        .gate_outputs = gradient->gate ? recorder_reads(recorder, gradient->input) : 0};
}

place gpu_reads_tensor(const struct gpu_pass *pass, size_t offset, size_t count)
{
    assert(offset + count <= pass->weights.count);
    return recorder_reads(pass->recorder, region_part(pass->weights, offset, count));
}

place gpu_reads_weight(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;

    return gpu_reads_tensor(pass, node->at.weight, node->layer.units * node_fan_in(node));
}

place gpu_reads_bias(const struct gpu_pass *pass)
{
    const struct node *node = pass->node;

    return node->layer.no_bias ? 0 : gpu_reads_tensor(pass, node->at.bias, node->layer.units);
}

struct region gpu_leaf_parts(const struct gpu_pass *pass, size_t offset, size_t count)
{
    if (pass->columns.leaves == 1)
        return region_part(pass->gradient, offset, count);
    return recorder_scratch(pass->recorder, pass->columns.leaves * count);
}

void gpu_add_vectors(struct recorder *recorder, struct region parts, uint32_t part_count,
                     struct region sum)
{
    const struct parts_job job = {.parts = recorder_reads(recorder, parts),
                                  .sum = recorder_writes(recorder, sum),
                                  .count = (uint32_t)sum.count,
                                  .stride = (uint32_t)(parts.count / part_count),
                                  .part_count = part_count};

    assert(part_count <= PARTS_MAX);
    recorder_launch(recorder, "add_parts",
                    (struct grid){{div_ceil(sum.count, PARTS_THREADS)}, PARTS_THREADS, 0}, &job,
                    sizeof job);
}

void gpu_add_parts(const struct gpu_pass *pass, struct region parts, uint32_t part_count,
                   size_t offset)
{
    const struct region sum = region_part(pass->gradient, offset, parts.count / part_count);

    if (parts.at != sum.at)
        gpu_add_vectors(pass->recorder, parts, part_count, sum);
}
