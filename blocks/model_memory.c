/* SPDX-License-Identifier: MIT */
#include <blocks/model_memory.h>

#include <assert.h>
#include <stdlib.h>

void model_memory_init(struct model_memory *memory, size_t limit)
{
    *memory = (struct model_memory){.limit = limit};
    pthread_mutex_init(&memory->mutex, NULL);
    pthread_cond_init(&memory->has_freed, NULL);
    TAILQ_INIT(&memory->idle);
}

/* What the limit leaves beside the reservations and `len` further bytes. */
static size_t left_beside(const struct model_memory *memory, size_t len)
{
    const size_t unreserved =
        memory->limit > memory->reserved_len ? memory->limit - memory->reserved_len : 0;

    return unreserved > len ? unreserved - len : 0;
}

static void remove_idle(struct model_memory *memory, struct workspace *workspace)
{
    TAILQ_REMOVE(&memory->idle, workspace, link);
    memory->idle_len -= workspace->kind.len;
}

static void free_idle(struct model_memory *memory, struct workspace *workspace)
{
    remove_idle(memory, workspace);
    nn_inference_scratch_free(workspace->scratch);
    free(workspace);
}

/* Frees those that have been unused for longest, until the rest fit. */
static void evict(struct model_memory *memory)
{
    struct workspace *oldest = TAILQ_LAST(&memory->idle, idle);

    while (oldest && memory->idle_len > left_beside(memory, memory->busy_len)) {
        struct workspace *newer = TAILQ_PREV(oldest, idle, link);

        free_idle(memory, oldest);
        oldest = newer;
    }
}

static void unlock_and_wake(struct model_memory *memory)
{
    pthread_cond_broadcast(&memory->has_freed);
    pthread_mutex_unlock(&memory->mutex);
}

void model_memory_set_limit(struct model_memory *memory, size_t limit)
{
    pthread_mutex_lock(&memory->mutex);
    memory->limit = limit;
    evict(memory);
    unlock_and_wake(memory);
}

bool model_memory_reserve(struct model_memory *memory, size_t len, size_t workspace_len)
{
    pthread_mutex_lock(&memory->mutex);
    if (workspace_len < memory->workspace_len)
        workspace_len = memory->workspace_len;
    const bool fits = len <= left_beside(memory, workspace_len);

    if (fits) {
        memory->workspace_len = workspace_len;
        memory->reserved_len += len;
        while (memory->busy_len > left_beside(memory, 0))
            pthread_cond_wait(&memory->has_freed, &memory->mutex);
        evict(memory);
    }
    pthread_mutex_unlock(&memory->mutex);
    return fits;
}

void model_memory_release(struct model_memory *memory, size_t len)
{
    pthread_mutex_lock(&memory->mutex);
    assert(len <= memory->reserved_len);
    memory->reserved_len -= len;
    unlock_and_wake(memory);
}

size_t model_memory_unreserved(struct model_memory *memory)
{
    pthread_mutex_lock(&memory->mutex);
    const size_t len = left_beside(memory, 0);

    pthread_mutex_unlock(&memory->mutex);
    return len;
}

size_t model_memory_workspace_len(struct model_memory *memory)
{
    pthread_mutex_lock(&memory->mutex);
    const size_t len = memory->workspace_len;

    pthread_mutex_unlock(&memory->mutex);
    return len;
}

/* An idle one if there is any, or else a new one. */
static struct workspace *take_fitting(struct model_memory *memory,
                                      const struct workspace_kind *kind)
{
    struct workspace *workspace = TAILQ_FIRST(&memory->idle);

    while (workspace &&
           (workspace->kind.owner != kind->owner || workspace->kind.threads != kind->threads))
        workspace = TAILQ_NEXT(workspace, link);
    if (workspace)
        remove_idle(memory, workspace);
    else
        workspace = calloc(1, sizeof *workspace);
    if (!workspace)
        return NULL;
    workspace->kind = *kind;
    memory->busy_len += kind->len;
    evict(memory);
    return workspace;
}

struct workspace *model_memory_take(struct model_memory *memory, const struct workspace_kind *kind,
                                    bool waits)
{
    pthread_mutex_lock(&memory->mutex);
    while (waits && memory->busy_len > 0 && kind->len > left_beside(memory, memory->busy_len))
        pthread_cond_wait(&memory->has_freed, &memory->mutex);
    const bool may_take = waits || kind->len <= left_beside(memory, memory->busy_len);
    struct workspace *workspace = may_take ? take_fitting(memory, kind) : NULL;

    pthread_mutex_unlock(&memory->mutex);
    return workspace;
}

void model_memory_return(struct model_memory *memory, struct workspace *workspace)
{
    pthread_mutex_lock(&memory->mutex);
    memory->busy_len -= workspace->kind.len;
    memory->idle_len += workspace->kind.len;
    TAILQ_INSERT_HEAD(&memory->idle, workspace, link);
    unlock_and_wake(memory);
}

bool model_memory_has_idle(struct model_memory *memory, const void *owner)
{
    pthread_mutex_lock(&memory->mutex);
    const struct workspace *at = TAILQ_FIRST(&memory->idle);

    while (at && at->kind.owner != owner)
        at = TAILQ_NEXT(at, link);
    pthread_mutex_unlock(&memory->mutex);
    return at != NULL;
}

void model_memory_forget(struct model_memory *memory, const void *owner)
{
    pthread_mutex_lock(&memory->mutex);
    for (struct workspace *at = TAILQ_FIRST(&memory->idle), *next; at; at = next) {
        next = TAILQ_NEXT(at, link);
        if (at->kind.owner == owner)
            free_idle(memory, at);
    }
    pthread_mutex_unlock(&memory->mutex);
}
