/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "request.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* Unlike a condition variable, a futex lets a signal end the wait. */
enum { STATE_DONE = 1, STATE_HAS_WAITERS = 2 };

struct gradwire_request *request_new(enum call_kind kind, uint32_t rank, uint32_t size)
{
    struct gradwire_request *request = calloc(1, sizeof *request);

    if (!request) {
        error_set(GRADWIRE_ENOMEM, "not enough memory for a call");
        return NULL;
    }
    request->call = (struct call){.kind = kind, .rank = rank, .size = size};
    atomic_init(&request->references, 1);
    return request;
}

int gradwire_wait(struct gradwire_request *request, int64_t wait_ms)
{
    /* Always a finite time, or SA_RESTART would resume the wait after a signal. */
    const struct timespec limit = wait_ms < 0
                                      ? (struct timespec){INT_MAX, 0}
                                      : (struct timespec){wait_ms / 1000, wait_ms % 1000 * 1000000};

    if (!request)
        return error_set(GRADWIRE_EINVAL, "wait: request is NULL");
    while (wait_ms != 0 && !(atomic_fetch_or(&request->state, STATE_HAS_WAITERS) & STATE_DONE)) {
        if (syscall(SYS_futex, &request->state, FUTEX_WAIT_PRIVATE, STATE_HAS_WAITERS, &limit) <
                0 &&
            errno != EAGAIN)
            break;
    }
    if (!(atomic_load(&request->state) & STATE_DONE))
        return GRADWIRE_PENDING;
    return request->failure.code ? error_set(request->failure.code, "%s", request->failure.text)
                                 : 0;
}

int gradwire_source(const struct gradwire_request *request)
{
    return atomic_load(&request->state) & STATE_DONE ? request->call.peer : GRADWIRE_ANY_SOURCE;
}

void gradwire_request_free(struct gradwire_request *request)
{
    if (request && atomic_fetch_sub(&request->references, 1) == 1) {
        call_close(&request->call);
        free(request);
    }
}

void requests_push(struct requests *list, struct gradwire_request *request)
{
    request->next = NULL;
    *(list->head ? &list->tail->next : &list->head) = request;
    list->tail = request;
}

void requests_remove(struct requests *list, const struct gradwire_request *request)
{
    struct gradwire_request *previous = NULL, **at = &list->head;

    for (; *at != request; at = &previous->next)
        previous = *at;
    *at = request->next;
    if (list->tail == request)
        list->tail = previous;
}

struct gradwire_request *requests_pop(struct requests *list)
{
    struct gradwire_request *request = list->head;

    if (request)
        requests_remove(list, request);
    return request;
}

void requests_complete(struct requests *list, const struct failure *failure)
{
    for (struct gradwire_request *request; (request = requests_pop(list));) {
        if (failure)
            request->failure = *failure;
        if (atomic_fetch_or(&request->state, STATE_DONE) & STATE_HAS_WAITERS)
            syscall(SYS_futex, &request->state, FUTEX_WAKE_PRIVATE, INT_MAX);
        gradwire_request_free(request);
    }
}
