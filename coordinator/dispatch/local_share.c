/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/local_share.h>

#include <assert.h>
#include <math.h>

static_assert((int)LOCAL_KINDS <= (int)OPERATION_TASK_KINDS_MAX, "each kind has a counter");

static uint32_t threads_of(const struct local_task *task)
{
    return task->operation->threads[task->kind];
}

struct local_task *local_share_next(const struct local_queue *waiting,
                                    const struct operation *operations)
{
    struct local_task *best = waiting->first;

    if (!operations || !operations->next)
        return best;
    for (struct local_task *task = best->next; task && threads_of(best) > 0; task = task->next)
        if (threads_of(task) < threads_of(best))
            best = task;
    return best;
}

struct local_task *local_share_overtaker(const struct local_queue *waiting,
                                         const struct operation *operations)
{
    struct local_task *task = waiting->first;
    double shortest = (double)INFINITY;

    if (!operations || !operations->next || task->kind == LOCAL_QUICK)
        return NULL;
    for (const struct operation *other = operations; other; other = other->next)
        if (other->threads[task->kind] > 0)
            shortest = fmin(shortest, other->cost);
    while (task && !operation_cost_overtakes(task->operation->cost, shortest))
        task = task->next;
    return task;
}
