/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_WINOGRAD_H
#define NN_SRC_WINOGRAD_H

/*
 * The three passes of a 3 x 3 convolution by Winograd's F(4x4, 3x3), with a quarter of the
 * multiplications.  Each may use all of pass->scratch.
 *
 * DESIGN: between the transforms (kernels/transforms.h) every point is a matrix product of its own.
 * Its sums run over channels, or for the weights over columns, term after term.  Block sizes and
 * threads therefore change no bit.  Transformed values take 2.25 to 4 times the memory, so they are
 * made block by block and used while they are in the cache.
 */
#include "../kernels/transforms.h"
#include "conv.h"

/* Does winograd_output do the tail's pool itself? */
bool winograd_pools(const struct tail *tail);

/* Writes y (out, count), before any activation.  If it leaves a pool to the caller, it writes only
 * the outputs which that reads. */
void winograd_output(const struct op_pass *pass, float *y);

/* Writes pass->dx[0], or adds to pass->dx_total. */
void winograd_input_gradient(const struct op_pass *pass, const float *dy);

/* For either of the two. */
struct conv_memory winograd_memory(const struct node *node);

/* Writes the gradient of the weight, but not of the bias. */
void winograd_weight_gradient(const struct op_pass *pass, const float *dy);
struct conv_memory winograd_weight_gradient_memory(const struct node *node, size_t count);

/* ---------- shared by the passes ---------- */

/* Covers winograd_outputs. */
struct tiling winograd_tiling(const struct node *node, const struct node *pool, size_t count);

size_t winograd_columns(const struct tiling *tiling);

/* The points that any of these columns needs, as in patch_mask. */
uint64_t winograd_points(const struct tiling *tiling, struct range columns);

/* The size of equal blocks of at most `most` channels, in whole vectors. */
size_t winograd_block(size_t channels, size_t most);

/* From one point's matrix to the next: an odd number of cache lines, to spread them over sets. */
size_t winograd_stride(size_t floats);

#endif
