/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_DEVICE_PRODUCT_H
#define NN_INTERNAL_DEVICE_PRODUCT_H

/*
 * The product of ordered.h on a device.  Copies and products are only queued.  Calls fail as in
 * lane.h.  This header is not installed.
 */
#include "lane.h"

/* Memory on the device, which all of its lanes can use. */
struct device_memory;

/* NN_ENOMEM also if less than the lane's spared_len would stay free.  The same lane releases it. */
int nn_lane_allocate(struct nn_lane *lane, uint64_t len, struct device_memory **out);
void nn_lane_release(struct nn_lane *lane, struct device_memory *memory);

/* Its used_len counts what this lane has allocated. */
const struct nn_device *nn_lane_device(const struct nn_lane *lane);

/* The lane's pinned buffer, with at least `len` bytes.  The lane must have no work queued. */
int nn_lane_stage(struct nn_lane *lane, size_t len, void **out);

/* `staged` lies in that buffer, and is in use until nn_lane_finish. */
int nn_lane_upload(struct nn_lane *lane, struct device_memory *memory, void *staged, size_t len);
int nn_lane_download(struct nn_lane *lane, struct device_memory *memory, void *staged, size_t len);

/* Returns when all of the lane's work has ended. */
int nn_lane_finish(struct nn_lane *lane);

/* Distances in elements: between matrices, between the rows of A or the columns of B, and between
 * terms. */
struct nn_factor_strides {
    uint64_t matrix, outer, term;
};

/* C (ranges, count, m, n) has no gaps.  m, n and k are 1 to INT32_MAX. */
struct nn_device_product {
    uint64_t count, m, n, k;
    struct nn_factor_strides strides[2];
    bool f64;
    bool adds;            /* to C */
    uint64_t range_terms; /* each range of so many terms has a product of its own; 0: all terms */
};

/* `memories` has A, B and C.  After NN_ENOMEM, C is unchanged. */
int nn_lane_multiply(struct nn_lane *lane, const struct nn_device_product *product,
                     struct device_memory *const memories[3]);

/* A product in the memory and on the stream of a different library that uses the same card. */
struct nn_foreign_product {
    struct nn_device_product shape; /* it does not add */
    uint64_t a, b, c;               /* addresses on the card */
    void *stream;
    /* With several ranges, it gets their products, which are then added as by nn_weighted_sum. */
    uint64_t partials;
};

/* For CUDA only. */
int nn_lane_multiply_foreign(struct nn_lane *lane, const struct nn_foreign_product *product);

/* Compares the device with the CPU in both types.  NN_EDEVICE: they differ. */
int nn_lane_prove_products(struct nn_lane *lane, struct nn_error *error);

#endif
