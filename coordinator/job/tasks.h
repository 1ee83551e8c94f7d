/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_JOB_TASKS_H
#define COORDINATOR_JOB_TASKS_H

/*
 * The scheduler for independent tasks: blocks of a matrix product and parts of an evaluation.
 * Nodes take tasks as they have capacity, so faster ones do more.  A lost node's tasks are
 * requeued, and at the end an idle node may repeat a task that another has not finished.
 */

#include <stdbool.h>
#include <stdint.h>

enum { TASK_COPIES = 2 };

/* The tasks from `first` to `end` - 1. */
struct task_run {
    uint64_t first, end;
    double rank;
};

struct tasks {
    struct task {
        bool done;
        uint32_t holders[TASK_COPIES]; /* ids of members; 0: none */
    } * all;
    uint64_t count, done;
    uint64_t taken;      /* done or held */
    uint64_t first_open; /* all before it are done */
    uint64_t first_free; /* all before it are done or held */
    uint64_t held_end;   /* none from here on has ever been held */
    uint64_t repeated;   /* tasks requeued or copied */

    struct task_run *runs; /* NULL: tasks are handed out by their numbers */
    uint64_t runs_count;
    uint64_t first_run; /* those before it have no free task */
};

/* Replaces the tasks, if any, by `count` new ones.  false: out of memory. */
bool tasks_open(struct tasks *tasks, uint64_t count);
void tasks_close(struct tasks *tasks);

/* Hands out these runs first, by rising rank.  It takes over the array. */
void tasks_set_order(struct tasks *tasks, struct task_run *runs, uint64_t count);

/* A task that no member holds; false: there is none. */
bool tasks_take(struct tasks *tasks, uint32_t holder, uint64_t *idx);

/* For a caller that chooses: the first such task without taking it, and taking any such task. */
bool tasks_peek(struct tasks *tasks, uint64_t *idx);
bool tasks_is_free(const struct tasks *tasks, uint64_t idx);
void tasks_hold(struct tasks *tasks, uint32_t holder, uint64_t idx);

/* Marks an unfinished task as done, whoever holds it. */
void tasks_complete(struct tasks *tasks, uint64_t idx);

/* Makes a finished task free again. */
void tasks_reopen(struct tasks *tasks, uint64_t idx);

/* The newest unfinished task that exactly one other member holds; false: there is none. */
bool tasks_take_copy(struct tasks *tasks, uint32_t holder, uint64_t *idx);

enum task_result { TASK_FIRST, TASK_DUPLICATE, TASK_NOT_HELD };

enum task_result tasks_finish(struct tasks *tasks, uint32_t holder, uint64_t idx);
void tasks_requeue(struct tasks *tasks, uint32_t holder);

#endif
