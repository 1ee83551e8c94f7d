/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_CONV_JOBS_H
#define NN_SRC_GPU_CONV_JOBS_H

/* What convolutions need beside products.  Pairs are (height, width). */
#include "jobs.h"

enum { CONV_THREADS = 128, WINOGRAD_TILE = 4, WINOGRAD_PATCH = 6, WINOGRAD_POINTS = 36 };

/* The weights for one phase of the gradient by the input, with the taps reversed: (channels, tap
 * row, units of the channel's group, tap column), with `line` floats for each channel. */
struct flip_job {
    place from, to;
    uint32_t count;
    struct divisor line, units, channels, taps_across; /* units and channels of a group */
    uint32_t terms;                                    /* of a line */
    uint32_t taps[2], stride[2], last_tap[2];
};

/*
 * Between an image (channels, height, width, columns) and its points (WINOGRAD_POINTS, channels,
 * tile columns), for the channel BLOCK_Y.  A leaf of the tile columns is (tile, sample) without
 * gaps, which is the order in which the gradient of the weights adds them.
 */
struct tiles_job {
    struct gradient_target image;
    place points, bias;
    struct activation activation;
    uint32_t channels, size[2]; /* of the image */
    uint32_t outputs[2];        /* that the tiles cover */
    uint32_t pad[2];            /* of an input */
    struct divisor tiles_across;
    struct columns columns, tile_columns;
    struct divisor samples[2]; /* of the other leaves, and of the last */
};

/* From weights (units, channels, 3, 3) to points (WINOGRAD_POINTS, in, out), with `line` floats for
 * each `in`.  These are the channels, or for the gradient by the input the units. */
struct kernel_points_job {
    place weights, points;
    uint32_t units, channels, is_backward;
    struct divisor line;
};

/* From sums (WINOGRAD_POINTS, leaves, pairs) to gradients (leaves, pairs, 3, 3), for the leaf
 * BLOCK_Y.  A pair is a unit and a channel. */
struct kernel_gradient_job {
    place sums, gradients;
    uint32_t leaves, pairs;
};

#endif
