/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_ARENA_H
#define NN_SRC_ARENA_H

/*
 * Where in one arena each value of a leaf lies while some step still needs it.  A function of the
 * plan and the number of samples alone.
 */
#include "shortcuts.h"

/* Offsets in floats of what each step needs, for leaves of up to `samples`. */
struct layout {
    struct shortcuts shortcuts[GRAPH_NODES_MAX]; /* which the offsets rely on */
    size_t y[GRAPH_NODES_MAX], keep[GRAPH_NODES_MAX], signs[GRAPH_NODES_MAX];
    size_t dy[GRAPH_NODES_MAX]; /* gradient by its output; see dy_skip */
    size_t forward[GRAPH_NODES_MAX], backward[GRAPH_NODES_MAX]; /* scratch while it is at work */
    size_t sum[2]
              [GRAPH_NODES_MAX]; /* where its gradient by an input waits to be added to another */
    size_t floats;               /* of the arena */
};

void arena_lay_out(struct layout *out, const struct plan *plan, size_t samples);

/* For forward passes outside training: sets only shortcuts, y, keep, forward and floats. */
void arena_lay_out_inference(struct layout *out, const struct plan *plan, size_t samples);

/* Floats that each thread needs beside the arena. */
size_t arena_workspace(const struct plan *plan, size_t samples);

#endif
