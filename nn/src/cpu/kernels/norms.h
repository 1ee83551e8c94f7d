/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_NORMS_H
#define NN_SRC_NORMS_H

/*
 * The loops of the norms, compiled once for each instruction set.  A sum along a row has the order
 * of `struct dots`, and a sum down a sample's column goes value after value, except with fast math.
 */
#include "../../formulas/deviation.h"

/* A batch norm takes several channels at once, since a dense layer's are only a few floats long. */
enum { CHANNELS_MAX = 16 };

struct channels {
    const float *x; /* (count, len) */
    size_t count, len;
};

/* (x - mean) scale + shift, with a number for each channel in each array. */
struct maps {
    const float *mean, *scale, *shift;
};

struct layer_norm {
    size_t values, count;
    const float *x;             /* (values, count) */
    const float *weight, *bias; /* (values); bias may be NULL */
    float *mean, *inverse;      /* (count): forward writes them, and backward reads them */
    float *y;
    bool has_partial_sums; /* in the forward pass; see each_wide_strip */
    float *sums;           /* (2, count), or with partial sums (2, LANES, count); is clobbered */

    /* Backward.  Any result may be NULL. */
    const float *dy;
    float *dx, *weight_gradient, *bias_gradient;
};

struct norms {
    void (*statistics)(struct channels channels, float *mean, float *variance);
    void (*inverse_deviations)(float *inverse, const float *variance, size_t count);

    /* The sums of dy, and of dy (x - mean). */
    void (*gradient_sums)(struct channels channels, const float *mean, const float *dy, float *sum,
                          float *moment);

    /* y = map(x), and dx = dy scale - map(x).  Both may work in place. */
    void (*normalize)(float *y, struct channels channels, struct maps maps);
    void (*normalize_backward)(float *dx, const float *dy, const float *scale,
                               struct channels channels, struct maps maps);

    void (*layer_forward)(const struct layer_norm *job);
    void (*layer_backward)(const struct layer_norm *job);
};

extern const struct norms norms_base;
#if defined(__x86_64__)
extern const struct norms norms_avx2;
extern const struct norms norms_avx512;
#endif

/* The widest that this processor runs. */
const struct norms *norms_best(void);

#endif
