/* SPDX-License-Identifier: MIT */
#include "step.h"

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

bool step_open(struct step *step, struct step_shape shape)
{
    assert(shape.share.count > 0);
    if (shape.len > step->samples_cap) {
        free(step->samples);
        step->samples = calloc(shape.len, sizeof *step->samples);
        step->samples_cap = step->samples ? shape.len : 0;
    }
    step->shape = shape;
    step->leaf = shape.share.first;
    step->computed = 0;
    step->counted = 0;
    step->loss = (struct loss){0, 0};
    step->finished = step->depth = 0;
    step->subtrees_count = tree_parts(shape.leaves, shape.share, step->subtrees);
    step->is_open = step->samples;
    return step->is_open;
}

void step_fini(struct step *step)
{
    free(step->samples);
    for (size_t i = 0; i < STEP_VECTORS_MAX; i++)
        free(step->vectors[i]);
}

/* A last leaf of one sample starts one earlier, unless that leaves one sample to the leaf before.
 * Then it is empty, and the leaf before has three. */
static uint32_t leaf_start(const struct step_shape *shape, uint32_t leaf)
{
    const uint64_t first = (uint64_t)leaf * shape->leaf_len;
    const bool is_single = leaf > 0 && shape->leaf_len > 1 && first + 1 == shape->len;

    if (is_single && shape->avoids_single_samples)
        return shape->leaf_len > 2 ? shape->len - 2 : shape->len;
    return first < shape->len ? (uint32_t)first : shape->len;
}

struct span step_leaf_samples(const struct step_shape *shape, uint32_t leaf)
{
    const uint32_t first = leaf_start(shape, leaf);
    const bool is_own = leaf < shape->share.first + shape->share.count;

    return (struct span){first, is_own ? leaf_start(shape, leaf + 1) - first : 0};
}

static uint32_t leaf_len(const struct step *step)
{
    return step_leaf_samples(&step->shape, step->leaf).count;
}

bool step_has_leaf(const struct step *step)
{
    return leaf_len(step) > 0;
}

static float *next_vector(struct step *step)
{
    assert(step->depth < STEP_VECTORS_MAX);
    assert(step->floats > 0);
    if (!step->vectors[step->depth])
        step->vectors[step->depth] = calloc(step->floats, sizeof(float));
    return step->vectors[step->depth];
}

bool step_describe_leaf(struct step *step, struct gradwire_task *task)
{
    assert(step_has_leaf(step));
    task->kind = GRADWIRE_TASK_COMPUTE;
    task->leaf = step->leaf;
    task->samples = step->samples + leaf_start(&step->shape, step->leaf);
    task->samples_count = leaf_len(step);
    task->count = (double)task->samples_count;
    task->weight = (double)task->samples_count / step->shape.len;
    task->vector = step->shape.adds ? next_vector(step) : NULL;
    return task->vector || !step->shape.adds;
}

static void add_top_two(struct step *step)
{
    const size_t right = --step->depth, left = right - 1;

    assert(left >= step->finished);
    element_combiner((struct element_op){ELEMENT_F32, ELEMENT_SUM})(
        step->vectors[left], step->vectors[left], step->vectors[right], step->floats);
    step->sum_leaves[left] += step->sum_leaves[right];
}

static void finish_subtree(struct step *step)
{
    while (step->depth > step->finished + 1)
        add_top_two(step);
    step->finished = step->depth;
}

/* A subtree splits at the largest power of two, so its sums merge as a binary counter's digits. */
bool step_add_leaf(struct step *step, double loss, double count)
{
    const double whole = ceil(count);

    loss_add(&step->loss, (struct loss){loss * whole, (uint64_t)whole});
    step->counted += count;
    step->computed += leaf_len(step);
    step->leaf++;
    if (!step->shape.adds)
        return true;
    const struct span subtree = step->subtrees[step->finished];

    if (!floats_are_finite(step->vectors[step->depth], step->floats))
        return false;
    step->sum_leaves[step->depth++] = 1;
    while (step->depth > step->finished + 1 &&
           step->sum_leaves[step->depth - 1] == step->sum_leaves[step->depth - 2])
        add_top_two(step);
    if (step->leaf == subtree.first + subtree.count || !step_has_leaf(step))
        finish_subtree(step);
    return true;
}

/* Adding -0 changes no bit, so it stands for the empty leaves of a short step. */
bool step_list_sums(struct step *step, struct partial parts[TREE_PARTS_MAX])
{
    assert(!step_has_leaf(step));
    for (; step->depth < step->subtrees_count; step->finished = ++step->depth) {
        float *empty = next_vector(step);

        if (!empty)
            return false;
        for (size_t i = 0; i < step->floats; i++)
            empty[i] = -0.0f;
    }
    for (size_t i = 0; i < step->subtrees_count; i++)
        parts[i] = (struct partial){step->subtrees[i], step->vectors[i], 0};
    return true;
}

/* On the bits, so that the loop vectorizes. */
bool floats_are_finite(const float *values, size_t count)
{
    const uint32_t exponent = 0x7f800000;
    uint32_t is_special = 0;

    for (size_t i = 0; i < count; i++) {
        uint32_t bits;

        memcpy(&bits, &values[i], sizeof bits);
        is_special |= (bits & exponent) == exponent;
    }
    return !is_special;
}
