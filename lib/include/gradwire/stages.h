/* SPDX-License-Identifier: MIT */
#ifndef GRADWIRE_STAGES_H
#define GRADWIRE_STAGES_H

/*
 * Divides a chain of layers into the stages of a pipeline.  Pure arithmetic: it needs no group.
 * Sizes are in bytes.
 */

#include <gradwire/gradwire.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { GRADWIRE_LAYERS_MAX = 65536 };

enum {
    GRADWIRE_STAGES_TIED = 1,     /* the first layer must be on the rank that has the last */
    GRADWIRE_STAGES_STAND_BY = 2, /* a rank that would slow the pipeline gets no stage */
};

struct gradwire_layer {
    double state;     /* tensors that no earlier layer has, their gradients and optimizer state */
    double trainable; /* parameters among those */
    double largest;   /* trainable parameter */
    double kept;      /* for each micro-batch in flight */
    double peak;      /* during a forward or backward pass, including `kept` */
    double message;   /* its output, as sent */
    double buffers;   /* for each micro-batch, on a rank that sends or receives that output */
    int64_t may_cut;  /* after it */
};

struct gradwire_capacity {
    double free;
    double reserve;  /* needed for any stage */
    double overhead; /* a factor on `kept` */
    double copies;   /* of all trainable parameters, which the optimizer's step holds briefly */
};

struct gradwire_link_cost {
    double latency; /* one way, in seconds */
    double seconds_per_byte;
};

struct gradwire_stage_problem {
    size_t size;
    int32_t layer_count;
    int32_t rank_count;
    int32_t micro_batches; /* of one pass */
    uint32_t flags;
    const struct gradwire_layer *layers;
    const struct gradwire_capacity *ranks;
    const double *seconds;                  /* (rank, layer): a forward and a backward pass */
    const struct gradwire_link_cost *links; /* (sender, receiver) */
};

struct gradwire_stage {
    int32_t rank;
    int32_t first; /* layer */
    int32_t end;
    int32_t in_flight; /* micro-batches between their forward and backward passes */
};

struct gradwire_stage_plan {
    int32_t stage_count;
    struct gradwire_stage stages[GRADWIRE_RANKS_MAX + 1];
    double memory[GRADWIRE_RANKS_MAX]; /* each rank's peak; 0 without a stage */
    double missing;                    /* over all ranks */
    double seconds;                    /* of one pass */
};

/* Finds a fast plan that fits, or else the one that lacks the least.  GRADWIRE_EINVAL also if every
 * rank must have a stage, but the layers cannot be cut so often. */
GRADWIRE_API int gradwire_plan_stages(const struct gradwire_stage_problem *problem,
                                      struct gradwire_stage_plan *plan);

#ifdef __cplusplus
}
#endif
#endif
