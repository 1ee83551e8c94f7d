/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_PROBLEM_H
#define TESTS_SIM_PROBLEM_H

/*
 * Small trainings, and what each must come to: the hash of the weights after every step, computed
 * by one thread without coordinator, node or network.  One of them stops early.
 */

#include <cluster/proto/body.h>
#include <coordinator/train/coord.h>

enum {
    PROBLEM_STOPS = 5, /* early */
    PROBLEM_LARGE = 6,
    PROBLEM_LARGE_ROUNDS = 9,
    PROBLEM_BUCKETS = 11,
    PROBLEM_LONG,
    PROBLEMS_SEEDED,
    PROBLEM_WIDE = PROBLEMS_SEEDED, /* 1,024 leaves */
    PROBLEM_SLICES,                 /* 32 leaves, and a vector of 4 slices */
    PROBLEM_STILL,                  /* steps change only the optimizer's state */
    PROBLEM_BULK, /* 120 steps of 16 leaves, with a vector large enough to measure rates */
    PROBLEM_INT8, /* this and the following have a strategy with workers */
    PROBLEM_TOPK,
    PROBLEM_KEEP,
    PROBLEM_OVERLAP,
    PROBLEM_PERIOD,
    PROBLEM_SSP,
    PROBLEM_ASYNC,
    PROBLEM_SWITCH,
    PROBLEM_AUTO,
    PROBLEM_MANY_GRADIENTS, /* this and the next two have more than 64 workers */
    PROBLEM_MANY_DELTAS,
    PROBLEM_MANY_CHOSEN,
    PROBLEM_CURVE,     /* 1,024 leaves of a large model; this and the following are slow to open */
    PROBLEM_JOIN_BF16, /* these have a state that takes over a second at 2 Mbit/s */
    PROBLEM_JOIN_INT8,
    PROBLEM_JOIN_TOPK,
    PROBLEM_JOIN_KEEP,
    PROBLEM_JOIN_OVERLAP,
    PROBLEM_JOIN_ALL, /* topk, overlap and kept optimizers */
    PROBLEM_JOIN_PERIOD,
    PROBLEM_JOIN_AUTO,
    PROBLEM_ZONES,        /* 16 steps of 16 leaves, with a vector that outweighs the headers */
    PROBLEM_ZONES_ROUNDS, /* the same with 8 workers, whose weights are averaged */
    PROBLEM_SMALL, /* 1,600 steps of four leaves, whose samples have a fifth of a vector's bytes */
    PROBLEM_SMALL_AUTO,
    PROBLEM_CARDS,        /* 1,600 steps of 16 leaves, which are quick to simulate */
    PROBLEM_CARDS_ROUNDS, /* the same samples in 200 rounds of 8 workers */
    PROBLEM_CARDS_AUTO,
    PROBLEMS_ALL,
    PROBLEM_STEPS_MAX = 1600
};

struct problem {
    struct coord_config coord; /* but for what the plan decides */
    struct nn_model *model;
    struct nn_dataset *train, *test;
    struct nn_optim local; /* of virtual workers */
    uint8_t *welcome;
    struct nn_normalize normalize;
    uint64_t hashes[PROBLEM_STEPS_MAX];            /* after step i */
    struct step_note notes[PROBLEM_STEPS_MAX + 1]; /* how the oracle is to take each step */
    double losses[PROBLEM_STEPS_MAX];
    float *weights;  /* the result */
    uint64_t steps;  /* when it is done */
    uint64_t result; /* the weights after so many are its result */
    uint64_t evals;
    double eval_loss[PROBLEM_STEPS_MAX];
    uint64_t eval_correct[PROBLEM_STEPS_MAX];
};

/* Makes problem `idx` with its data files in the
 * directory `dir`.  Dies when that fails. */
void problem_open(struct problem *problem, uint32_t idx, const char *dir);

/* Writes files of the same names and sizes with other contents. */
void problem_write_others(uint32_t idx, const char *dir);

void problem_close(struct problem *problem);

#endif
