/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_PRODUCT_H
#define NN_SRC_GPU_PRODUCT_H

/* Launches the products of kernels/product_jobs.h and kernels/dots_jobs.h, with a tile that suits
 * their shape and the device. */
#include "../kernels/product_jobs.h"
#include "op.h"

/* `batch` products of the same shape.  It fills in job.row_tiles. */
void product_launch(struct recorder *recorder, enum product_kind kind, struct product_job job,
                    uint64_t batch);

/* For a PRODUCT_LEAVES of this shape: the leaves that one block adds up, so that the device has
 * enough blocks.  The parts that result are never more than product_parts_max. */
uint32_t product_part_leaves(const struct recorder *recorder, const struct product_job *job);
uint32_t product_parts_max(const struct recorder *recorder, const struct product_job *job);

/* The gradients of a conv node's weights and bias, or only of the bias of a dense or conv node. */
void dots_weights_and_bias(const struct gpu_pass *pass);
void dots_bias(const struct gpu_pass *pass);

#endif
