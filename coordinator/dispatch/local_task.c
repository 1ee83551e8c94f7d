/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/local_task.h>

#include <stdlib.h>

void local_task_run(struct local_task *task, struct local_context *context)
{
    struct operation *operation = task->operation;
    const struct tile tile = operation_tile(operation, task->idx);

    if (task->kind == LOCAL_HASH) {
        operation_set_keys(operation);
    } else if (task->kind == LOCAL_CHECK) {
        const enum check_result result =
            check_tile(&context->checker, &tile, &operation->data, task->seed);

        task->failed = result == CHECK_NO_MEMORY;
        task->wrong = result == CHECK_WRONG;
    } else {
        task->failed = !tile_compute(&context->compute, &tile, &operation->data);
    }
}

void local_context_close(struct local_context *context)
{
    inference_close(&context->compute.inference);
    checker_close(&context->checker);
}

void local_queue_push(struct local_queue *queue, struct local_task *task)
{
    task->next = NULL;
    *(queue->first ? &queue->last->next : &queue->first) = task;
    queue->last = task;
}

struct local_task *local_queue_pop(struct local_queue *queue)
{
    struct local_task *task = queue->first;

    if (task)
        queue->first = task->next;
    return task;
}

void local_queue_free(struct local_queue *queue)
{
    while (queue->first)
        free(local_queue_pop(queue));
}
