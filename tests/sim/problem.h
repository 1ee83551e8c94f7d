/* SPDX-License-Identifier: MIT */
#ifndef TESTS_SIM_PROBLEM_H
#define TESTS_SIM_PROBLEM_H

/*
 * Small trainings, and what each must come to: the hash of the weights after every step, computed
 * here by one thread without coordinator, node or network.  One of them stops early.
 */

#include <cluster/proto/body.h>
#include <coordinator/train/coord.h>

enum {
    PROBLEMS = 8,
    PROBLEM_ROUNDS = 3,
    PROBLEMS_ALL = PROBLEMS + PROBLEM_ROUNDS,
    PROBLEM_STEPS_MAX = 32
};

struct problem {
    struct coord_config coord; /* but for nodes and wait_ns */
    struct nn_model *model;
    struct nn_dataset *train, *test;
    struct nn_optim local; /* of virtual workers */
    uint8_t *welcome;
    char hashes[PROBLEM_STEPS_MAX][COMMIT_HASH_TEXT]; /* after step i */
    uint64_t steps;                                   /* when it is done */
    uint64_t result;                                  /* the weights after so many are its result */
    uint64_t evals;
    double eval_loss[PROBLEM_STEPS_MAX];
    uint64_t eval_correct[PROBLEM_STEPS_MAX];
};

/* Those from PROBLEMS on average weights in rounds.  Makes problem `idx` with its data files in the
 * directory `dir`.  Dies when that fails. */
void problem_open(struct problem *problem, uint32_t idx, const char *dir);

/* Writes files of the same names and sizes with other contents. */
void problem_write_others(uint32_t idx, const char *dir);

void problem_close(struct problem *problem);

#endif
