/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_FINETUNE_H
#define COORDINATOR_ELASTIC_FINETUNE_H

#include <stdbool.h>
#include <stdint.h>

/* What `gradwire finetune` knows about its run beyond the members' reports.  It changes only what
 * the user reads.  Zeroed for a script. */
struct finetune {
    bool is_used;
    bool has_steps; /* the run's length is given by --steps, so it grows with the batch */
    uint32_t rank;  /* 0: --rank cannot change the run */
    /* The shared prefix, which every share repeats, takes as long as so many mean samples. */
    double prefix_samples;
    double alpha; /* of LoRA; 0: unknown */
};

#endif
