/* SPDX-License-Identifier: MIT */
#include <coordinator/job/tasks.h>

#include <stdlib.h>

bool tasks_open(struct tasks *tasks, uint64_t count)
{
    tasks_close(tasks);
    tasks->all = calloc(count + 1, sizeof *tasks->all);
    tasks->count = tasks->all ? count : 0;
    return tasks->all != NULL;
}

void tasks_close(struct tasks *tasks)
{
    free(tasks->all);
    free(tasks->runs);
    *tasks = (struct tasks){.all = NULL};
}

static int compare_runs(const void *a, const void *b)
{
    const struct task_run *left = a, *right = b;
    const int by_rank = (left->rank > right->rank) - (left->rank < right->rank);

    return by_rank != 0 ? by_rank : (left->first > right->first) - (left->first < right->first);
}

void tasks_set_order(struct tasks *tasks, struct task_run *runs, uint64_t count)
{
    qsort(runs, count, sizeof *runs, compare_runs);
    free(tasks->runs);
    tasks->runs = runs;
    tasks->runs_count = count;
    tasks->first_run = 0;
}

bool tasks_take(struct tasks *tasks, uint32_t holder, uint64_t *idx)
{
    if (!tasks_peek(tasks, idx))
        return false;
    tasks_hold(tasks, holder, *idx);
    return true;
}

bool tasks_peek(struct tasks *tasks, uint64_t *idx)
{
    for (; tasks->first_run < tasks->runs_count; tasks->first_run++) {
        const struct task_run *run = &tasks->runs[tasks->first_run];

        for (uint64_t i = run->first; i < run->end; i++) {
            if (tasks_is_free(tasks, i)) {
                *idx = i;
                return true;
            }
        }
    }
    for (; tasks->first_free < tasks->count; tasks->first_free++) {
        if (tasks_is_free(tasks, tasks->first_free)) {
            *idx = tasks->first_free;
            return true;
        }
    }
    return false;
}

bool tasks_is_free(const struct tasks *tasks, uint64_t idx)
{
    return !tasks->all[idx].done && tasks->all[idx].holders[0] == 0;
}

void tasks_hold(struct tasks *tasks, uint32_t holder, uint64_t idx)
{
    tasks->taken += tasks_is_free(tasks, idx);
    if (idx >= tasks->held_end)
        tasks->held_end = idx + 1;
    tasks->all[idx].holders[0] = holder;
}

void tasks_complete(struct tasks *tasks, uint64_t idx)
{
    tasks->taken += tasks_is_free(tasks, idx);
    tasks->all[idx].done = true;
    tasks->done++;
    while (tasks->first_open < tasks->count && tasks->all[tasks->first_open].done)
        tasks->first_open++;
}

void tasks_reopen(struct tasks *tasks, uint64_t idx)
{
    tasks->all[idx] = (struct task){.done = false};
    tasks->done--;
    tasks->taken--;
    tasks->repeated++;
    if (idx < tasks->first_open)
        tasks->first_open = idx;
    tasks->first_free = tasks->first_open;
    tasks->first_run = 0;
}

bool tasks_take_copy(struct tasks *tasks, uint32_t holder, uint64_t *idx)
{
    for (uint64_t i = tasks->count; i-- > tasks->first_open;) {
        struct task *task = &tasks->all[i];

        if (!task->done && task->holders[0] != 0 && task->holders[0] != holder &&
            task->holders[1] == 0) {
            task->holders[1] = holder;
            tasks->repeated++;
            *idx = i;
            return true;
        }
    }
    return false;
}

/* Keeps a remaining holder in the first place. */
static bool release(struct tasks *tasks, uint64_t idx, uint32_t holder)
{
    struct task *task = &tasks->all[idx];

    if (task->holders[0] == holder)
        task->holders[0] = task->holders[1];
    else if (task->holders[1] != holder)
        return false;
    task->holders[1] = 0;
    tasks->taken -= tasks_is_free(tasks, idx);
    return true;
}

enum task_result tasks_finish(struct tasks *tasks, uint32_t holder, uint64_t idx)
{
    if (idx >= tasks->count || !release(tasks, idx, holder))
        return TASK_NOT_HELD;
    if (tasks->all[idx].done)
        return TASK_DUPLICATE;
    tasks_complete(tasks, idx);
    return TASK_FIRST;
}

void tasks_requeue(struct tasks *tasks, uint32_t holder)
{
    for (uint64_t i = tasks->first_open; i < tasks->held_end; i++)
        tasks->repeated += release(tasks, i, holder) && tasks_is_free(tasks, i);
    tasks->first_free = tasks->first_open;
    tasks->first_run = 0;
}
