/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_JOBS_H
#define NN_SRC_GPU_JOBS_H

/*
 * What the arguments of all kernels are made of.  The host and the kernels both read this file and
 * the other *_jobs.h, so their structs have only uint32_t, int32_t, float, uint64_t and double.
 *
 * All data lies in one array of floats, and a `place` is an index in it.  Place 0 means "none".
 */
#if defined(__OPENCL_VERSION__)
typedef uchar uint8_t;
typedef int int32_t;
typedef uint uint32_t;
typedef ulong uint64_t;
#else
#include <stdbool.h>
#include <stdint.h>
#endif

typedef uint32_t place;

/* Of a sum that the plan deals to partial sums; see docs/design/determinism.md. */
enum { SUM_LANES = 16 };

/* Divides any number below 2^31 with a multiplication; see quotient() in common.h. */
struct divisor {
    uint32_t by, magic, shift;
};

/*
 * The samples of a pass.  A value of a layer is a row of `count` columns, in which all leaves lie
 * side by side.  Each leaf begins at a multiple of `pitch`, which like `count` is a multiple of 4,
 * so rows and leaves are aligned for float4.  The columns between leaves hold anything, NaN
 * included.  A kernel may compute them like samples, but never adds them to a sum over samples.
 */
struct columns {
    uint32_t count;
    uint32_t leaves;
    uint32_t leaf;      /* samples of each leaf but the last */
    uint32_t last_leaf; /* 1 ... leaf */
    struct divisor pitch;
};

/* As in enum nn_kind.  The slope of these follows from their output. */
enum activation_kind {
    ACTIVATION_NONE,
    ACTIVATION_RELU,
    ACTIVATION_LEAKY_RELU,
    ACTIVATION_SIGMOID,
    ACTIVATION_TANH
};

struct activation {
    uint32_t kind;
    uint32_t is_fast;
    float value;
};

/* Where a kernel leaves the gradient by an input; see store_gradient() in activations.h. */
struct gradient_target {
    place at;
    uint32_t adds; /* to the gradient that a later reader of that input has left there */
    /* If the sum is then complete, it goes back through the activation that gave the input. */
    struct activation gate;
    place gate_outputs;
};

/* What differs between the steps that run one graph. */
struct step_header {
    uint64_t step; /* as in struct nn_batch */
    uint32_t epoch;
    uint32_t unused;
};

#endif
