/* SPDX-License-Identifier: MIT */
/* Two inputs become one output: added, or one behind the other. */
#include "../kernels/kernels.h"
#include "split.h"

#include <string.h>

enum { CHUNK_FLOATS = 2048 }; /* are activated while they are in the first-level cache */

/* For more than fits in the second-level cache, glibc's memcpy changes to a slower loop on AMD. */
enum { COPY_FLOATS = 64 * 1024 };

/* The plan may have left a gradient where it is. */
static void copy(float *to, const float *from, size_t count)
{
    for (size_t at = 0; to != from && at < count; at += COPY_FLOATS)
        memcpy(to + at, from + at, size_min(count - at, COPY_FLOATS) * sizeof *to);
}

static void add_values(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;

    for (size_t at = part.first; at < part.end; at += CHUNK_FLOATS) {
        const size_t len = size_min(part.end - at, CHUNK_FLOATS);

        kernels_best()->add(pass->y + at, pass->x[0] + at, pass->x[1] + at, len);
        tail_forward(&pass->tail, pass->y + at, len);
    }
}

static void add_forward(const struct op_pass *pass)
{
    split_outputs(pass, add_values);
}

static void add_values_back(const void *arg, struct part part)
{
    const struct op_pass *pass = arg;
    const size_t count = part.end - part.first;
    float *dy = pass->dy + part.first;

    tail_backward(&pass->tail, pass->y + part.first, dy, count);
    for (int k = 0; k < 2; k++) {
        if (pass->dx[k] != NULL)
            copy(pass->dx[k] + part.first, dy, count);
    }
}

static bool add_backward(const struct op_pass *pass)
{
    split_outputs(pass, add_values_back);
    return true;
}

const struct op op_add = {.forward = add_forward, .backward = add_backward};

/* Channels come first, so each input is one piece of the output. */
static void concat_forward(const struct op_pass *pass)
{
    const size_t first = shape_size(pass->node->in) * pass->count;
    const size_t count = shape_size(pass->node->out) * pass->count;

    copy(pass->y, pass->x[0], first);
    copy(pass->y + first, pass->x[1], count - first);
}

static bool concat_backward(const struct op_pass *pass)
{
    const size_t first = shape_size(pass->node->in) * pass->count;
    const size_t count = shape_size(pass->node->out) * pass->count;

    if (pass->dx[0] != NULL)
        copy(pass->dx[0], pass->dy, first);
    if (pass->dx[1] != NULL)
        copy(pass->dx[1], pass->dy + first, count - first);
    return true;
}

const struct op op_concat = {.forward = concat_forward, .backward = concat_backward};
