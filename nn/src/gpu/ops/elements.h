/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_ELEMENTS_H
#define NN_SRC_GPU_ELEMENTS_H

/* Launches with one thread for each item, which several ops share.  Regions are (values, columns).
 */
#include "op.h"

/* Groups of four columns in so many values. */
uint64_t gpu_quads(const struct gpu_pass *pass, size_t values);

struct grid gpu_element_grid(uint64_t items);

/* `to` = `from`, for so many values. */
void gpu_copy_values(const struct gpu_pass *pass, struct region to, struct region from,
                     size_t values);

#endif
