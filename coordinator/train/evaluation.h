/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_TRAIN_EVALUATION_H
#define COORDINATOR_TRAIN_EVALUATION_H

/* One pass over the test set, shared among the nodes that hold the current weights. */

#include <cluster/collective/tree.h>
#include <coordinator/job/tasks.h>
#include <coordinator/train/roster.h>

struct evaluation {
    struct roster *roster;
    uint64_t samples; /* 0: the run has no test set */
    struct position position;
    struct tasks tasks;
    uint32_t task_leaves;
    struct partial losses[TREE_LEAVES_MAX];
    uint64_t correct;
    uint64_t task_ns; /* at most, as expected */
    uint64_t started_ns, progress_ns;
};

/* At least one node must hold the position.  sample_ns: of one thread, as expected.  false: out of
 * memory. */
bool evaluation_start(struct evaluation *evaluation, const struct position *position,
                      double sample_ns);

/* Hands out what is left, and copies of tasks that are overdue. */
void evaluation_assign(struct evaluation *evaluation);

/* false: malformed or not asked for. */
bool evaluation_on_result(struct evaluation *evaluation, struct roster_node *node,
                          const struct input *input);

/* When all tasks are done.  Nodes that still work on a copy are set aside. */
struct test_score evaluation_finish(struct evaluation *evaluation);

#endif
