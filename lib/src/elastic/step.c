/* SPDX-License-Identifier: MIT */
#include "step.h"

#include <math.h>
#include <stdlib.h>

static bool is_added_here(const struct step *step)
{
    return step->shape.is_synchronous && !step->buckets->tensors;
}

/* Keeps the first `count` of the vectors, and frees the others. */
static bool keep_vectors(const struct step *step, struct block **vectors, size_t count, size_t cap)
{
    bool has_all = true;

    for (size_t i = 0; i < count; i++) {
        if (!vectors[i])
            vectors[i] = block_new(step->buckets->floats * sizeof(float));
        has_all &= vectors[i] != NULL;
    }
    for (size_t i = count; i < cap; i++) {
        block_release(vectors[i]);
        vectors[i] = NULL;
    }
    return has_all;
}

bool step_open(struct step *step, struct step_shape shape, struct block *entry, size_t head_len)
{
    assert(shape.share.count > 0);
    assert(shape.is_synchronous || !(entry || shape.follows_tree));
    step_close(step);
    if (shape.len > step->samples_cap) {
        free(step->samples);
        step->samples = calloc(shape.len, sizeof *step->samples);
        step->samples_cap = step->samples ? shape.len : 0;
    }
    step->shape = shape;
    step->leaf = shape.share.first;
    step->computed = step->finished = step->depth = step->next_part = 0;
    step->counted = 0;
    step->loss = (struct loss){0, 0};
    step->parts[0] = shape.share;
    step->parts_count =
        shape.follows_tree ? (uint32_t)tree_parts(shape.leaves, shape.share, step->parts) : 1;
    step->entry = entry;
    step->head_len = head_len;
    step->ready = 0;
    step->largest = 0;
    if (!is_added_here(step))
        keep_vectors(step, step->stack, 0, TREE_PARTS_MAX);
    step->is_open =
        step->samples && keep_vectors(step, step->sent, entry && shape.keeps_gradient, 1) &&
        keep_vectors(step, step->sent + 1, entry ? step->parts_count - 1 : 0, TREE_PARTS_MAX - 1);
    return step->is_open;
}

void step_close(struct step *step)
{
    block_release(step->entry);
    step->entry = NULL;
    step->is_open = false;
}

void step_fini(struct step *step)
{
    step_close(step);
    free(step->samples);
    keep_vectors(step, step->stack, 0, TREE_PARTS_MAX);
    keep_vectors(step, step->sent, 0, TREE_PARTS_MAX);
}

/* ---------- leaves ---------- */

/* A last leaf of one sample starts one earlier, unless that leaves one sample to the leaf before.
 * Then it is empty, and the leaf before has three. */
static uint32_t leaf_start(const struct step_shape *shape, uint32_t leaf)
{
    const uint64_t first = (uint64_t)leaf * shape->leaf_len;
    const bool is_single = leaf > 0 && shape->leaf_len > 1 && first + 1 == shape->len;

    if (shape->is_divided)
        return leaf > shape->share.first && shape->len > 0 ? shape->leaf_len : 0;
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

void step_set_share(struct step *step, uint32_t leaf, uint32_t len)
{
    assert(!step->shape.follows_tree);
    assert(len <= step->shape.len);
    step->shape.is_divided = true;
    step->shape.leaf_len = len;
    step->shape.share = step->parts[0] = (struct span){leaf, 1};
    step->leaf = leaf;
}

static uint32_t leaf_len(const struct step *step)
{
    return step_leaf_samples(&step->shape, step->leaf).count;
}

bool step_has_leaf(const struct step *step)
{
    return leaf_len(step) > 0;
}

bool step_is_last_leaf(const struct step *step)
{
    return step_leaf_samples(&step->shape, step->leaf + 1).count == 0;
}

/* NULL: it is not sent. */
static float *sent_part(const struct step *step, uint32_t part)
{
    if (!step->entry)
        return NULL;
    if (part == 0 && !step->shape.keeps_gradient)
        return block_floats(step->entry, step->head_len);
    return block_floats(step->sent[part], 0);
}

/* Where the sum at this depth is, if they are added here. */
static float *stacked(struct step *step, uint32_t depth)
{
    struct block **block = &step->stack[depth - step->finished];

    if (depth == step->finished && step->entry)
        return sent_part(step, depth);
    if (!*block)
        *block = block_new(step->buckets->floats * sizeof(float));
    return *block ? block_floats(*block, 0) : NULL;
}

static bool completes_part(const struct step *step)
{
    const struct span part = step->parts[step->finished];

    return step->leaf + 1 == part.first + part.count || step_is_last_leaf(step);
}

/* A subtree splits at the largest power of two, so its sums merge as a binary counter's digits. */
static uint32_t count_adds(const struct step *step)
{
    uint32_t depth = step->depth;

    if (completes_part(step) || !step->shape.follows_tree)
        return depth - step->finished;
    for (uint32_t leaves = 1; depth > step->finished && step->sum_leaves[depth - 1] == leaves;
         leaves *= 2)
        depth--;
    return step->depth - depth;
}

bool step_describe_leaf(struct step *step, struct gradwire_task *task)
{
    assert(step_has_leaf(step));
    assert(step->finished < step->parts_count);
    assert(step->depth < TREE_PARTS_MAX);
    task->kind = GRADWIRE_TASK_COMPUTE;
    task->leaf = step->leaf;
    task->samples = step->samples + leaf_start(&step->shape, step->leaf);
    task->samples_count = leaf_len(step);
    task->count = (double)task->samples_count;
    task->weight = (double)task->samples_count / step->shape.len;
    task->is_synchronous = step->shape.is_synchronous;
    task->depth = step->depth;
    task->adds = count_adds(step);
    task->part = step->finished;
    task->more_follow = !completes_part(step);
    task->floats = step->buckets->floats;
    task->vector = is_added_here(step) ? stacked(step, step->depth) : sent_part(step, task->part);
    return task->vector || !is_added_here(step);
}

static void add_top_two(struct step *step)
{
    const uint32_t right = --step->depth, left = right - 1;

    assert(left >= step->finished);
    step->sum_leaves[left] += step->sum_leaves[right];
    if (is_added_here(step)) {
        element_combiner((struct element_op){ELEMENT_F32, ELEMENT_SUM})(
            stacked(step, left), stacked(step, left), stacked(step, right), step->buckets->floats);
    }
}

bool step_add_leaf(struct step *step, double loss, double count)
{
    const double whole = ceil(count);
    const uint32_t adds = count_adds(step);
    const bool completes = completes_part(step);

    loss_add(&step->loss, (struct loss){loss * whole, (uint64_t)whole});
    step->counted += count;
    step->computed += leaf_len(step);
    step->leaf++;
    if (is_added_here(step) &&
        !floats_are_finite(stacked(step, step->depth), step->buckets->floats))
        return false;
    step->sum_leaves[step->depth++] = 1;
    for (uint32_t i = 0; i < adds; i++)
        add_top_two(step);
    step->finished += completes;
    assert(!completes || step->finished == step->depth);
    return true;
}

void step_abandon_leaves(struct step *step)
{
    step->shape.len = step->finished = step->depth = step->next_part = 0;
}

float *step_own_sum(const struct step *step)
{
    return is_added_here(step) ? block_floats(step->stack[0], 0) : NULL;
}

/* ---------- buckets ---------- */

static bool is_with_caller(const struct step *step)
{
    return step->next_part < step->finished && !is_added_here(step);
}

static const struct bucket *next_bucket(const struct step *step)
{
    return &step->buckets->list[buckets_in_turn(step->buckets, step->ready)];
}

bool step_describe_bucket(const struct step *step, struct gradwire_task *task)
{
    const struct bucket *bucket = next_bucket(step);

    assert(!step_has_leaf(step));
    assert(step->ready < step->buckets->count);
    if (!is_with_caller(step))
        return false;
    task->kind = GRADWIRE_TASK_GET_GRADIENT;
    task->part = step->next_part;
    task->first = bucket->first;
    task->floats = bucket->count;
    task->vector = sent_part(step, step->next_part) + bucket->first;
    return true;
}

/* Of the next bucket.  false: it is not finite. */
static bool check_part(struct step *step, uint32_t part)
{
    const struct bucket *bucket = next_bucket(step);
    float *values = sent_part(step, part) + bucket->first;

    buckets_clear_gaps(step->buckets, buckets_in_turn(step->buckets, step->ready), values);
    return outliers_measure(step->outliers, bucket, values, &step->largest);
}

/* Adding -0 changes no bit, so it stands for the empty leaves of a short step. */
static void complete_bucket(struct step *step, uint32_t computed_parts)
{
    const struct bucket *bucket = next_bucket(step);

    for (uint32_t part = computed_parts; part < step->parts_count; part++) {
        float *values = sent_part(step, part) + bucket->first;

        for (size_t i = 0; i < bucket->count; i++)
            values[i] = -0.0f;
    }
    step->next_part = 0;
    step->ready++;
}

bool step_take_bucket(struct step *step)
{
    if (is_with_caller(step) && !check_part(step, step->next_part++))
        return false;
    if (is_with_caller(step))
        return true;
    for (uint32_t part = 0; is_added_here(step) && part < step->finished; part++)
        if (!check_part(step, part))
            return false;
    complete_bucket(step, step->finished);
    return true;
}

double step_take_early(struct step *step, size_t first)
{
    const struct buckets *buckets = step->buckets;
    const uint32_t computed_parts = step->finished + 1;
    bool is_finite = true;

    assert(buckets->is_reversed);
    assert(step_is_last_leaf(step));
    while (is_finite && step->ready < buckets->parameter_count &&
           next_bucket(step)->first >= first) {
        for (uint32_t part = 0; part < computed_parts; part++)
            is_finite &= check_part(step, part);
        if (is_finite)
            complete_bucket(step, computed_parts);
    }
    if (step->ready == 0)
        return 0;
    const size_t missing = buckets->list[buckets->parameter_count - step->ready].first;

    return 1 - (double)missing / (double)buckets->parameters;
}

void step_retract(struct step *step)
{
    step->ready = 0;
    step->largest = 0;
}

double step_peak(const struct step *step, double count)
{
    return (double)step->largest / fmax(step->counted + count, 1);
}

float *step_spare_vector(struct step *step)
{
    assert(!step->is_open);
    return keep_vectors(step, step->sent, 1, 1) ? block_floats(step->sent[0], 0) : NULL;
}

void step_list_parts(const struct step *step, struct partial parts[TREE_PARTS_MAX])
{
    for (uint32_t i = 0; i < step->parts_count; i++)
        parts[i] = (struct partial){step->parts[i], sent_part(step, i), 0};
}
