/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_INFERENCE_PASS_H
#define NN_SRC_INFERENCE_PASS_H

/* One step of inference on some samples, and the functions that do it for each method. */
#include "weights.h"

struct infer_pass {
    /* The samples' count, the threads and the scratch.  x and y point to the start of the values.
     */
    struct op_pass op;
    const struct infer_step *step;
    const struct value *x[2], *y;
    struct node_weights weights;
    const float *norm; /* packed; or NULL */
};

/* The threads that would share work of this cost now. */
static inline size_t infer_threads(const struct infer_pass *pass, size_t cost)
{
    const struct nn_pool *pool = pass->op.threads;

    if (pool == NULL)
        return 1;
    return size_min(split_width(&pass->op, cost), pool->config.available(pool->config.context));
}

/* As split, for products.  They repeat no packing, so finer parts cost nothing, and a few large
 * items would not divide evenly among coarse ones. */
static inline void infer_split(const struct infer_pass *pass, size_t count, size_t cost,
                               split_fn *fn, const void *arg)
{
    enum { FINE_PART_COST = 1 << 21, PARTS_A_THREAD_MAX = 16 };
    const size_t threads = infer_threads(pass, cost);
    const size_t fine = size_min(cost / FINE_PART_COST, threads * PARTS_A_THREAD_MAX);

    split_into(&pass->op, count, threads == 1 ? 1 : size_max(fine, threads), fn, arg);
}

/* For the results from this block on. */
static inline struct finish infer_finish(const struct infer_pass *pass, size_t block)
{
    struct finish finish = {.norm = pass->norm == NULL ? NULL : pass->norm + block * NORM_FLOATS,
                            .rectifies = pass->step->rectifies,
                            .rectifies_sum = pass->step->rectifies_sum,
                            .y = pass->op.y + block * pass->y->plane,
                            .y_block = pass->y->plane};

    if (pass->x[1] != NULL) {
        finish.shortcut = pass->op.x[1] + block * pass->x[1]->plane;
        finish.shortcut_block = pass->x[1]->plane;
    }
    return finish;
}

/* A pixel of a sample.  Coordinates before the image wrap around. */
struct pixel {
    size_t sample, y, x;
};

static inline size_t pixel_offset(const struct value *value, struct pixel pixel)
{
    return pixel.sample * value->sample + value->origin + pixel.y * value->row +
           pixel.x * value->pixel;
}

/* Of an output pixel whose window starts at `corner`. */
static inline struct spot infer_spot(const struct infer_pass *pass, struct pixel output,
                                     struct pixel corner)
{
    return (struct spot){.x = pixel_offset(pass->x[0], corner),
                         .shortcut = pass->x[1] == NULL ? 0 : pixel_offset(pass->x[1], output),
                         .y = pixel_offset(pass->y, output)};
}

void infer_direct(const struct infer_pass *pass);
void infer_tiled(const struct infer_pass *pass);
void infer_window(const struct infer_pass *pass);
void infer_activate(const struct infer_pass *pass);
void infer_op(const struct infer_pass *pass);

/* Floats of op.scratch for up to so many samples and threads. */
size_t infer_tiled_scratch(const struct infer_step *step, size_t count, size_t threads);
size_t infer_op_scratch(const struct infer_step *step, size_t count);

/* Floats that each thread needs. */
size_t infer_op_workspace(const struct infer_step *step, size_t count);

#endif
