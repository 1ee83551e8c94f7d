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
enum {
    STATE_DONE = 1,
    STATE_HAS_WAITERS = 2,
    STATE_HAS_RESULT = 4,
    STATE_HAS_RESULT_WAITERS = 8,
    STATE_WAS_AWAITED = 16
};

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

void request_announce_result(struct gradwire_request *request)
{
    const unsigned before = atomic_fetch_or(&request->state, STATE_HAS_RESULT);

    if ((before & STATE_HAS_RESULT_WAITERS) && !(before & STATE_HAS_RESULT))
        syscall(SYS_futex, &request->state, FUTEX_WAKE_PRIVATE, INT_MAX);
}

bool request_is_done(const struct gradwire_request *request)
{
    return atomic_load(&request->state) & STATE_DONE;
}

bool request_has_result(const struct gradwire_request *request)
{
    const unsigned state = atomic_load(&request->state);

    return state & STATE_DONE ? request->failure.code == 0 : (state & STATE_HAS_RESULT) != 0;
}

int request_hand_out_or_wait(struct gradwire_request *request, int err,
                             struct gradwire_request **out)
{
    int status = err < 0 ? err : GRADWIRE_PENDING;

    if (err == 0 && out) {
        *out = request;
        return 0;
    }
    while (status == GRADWIRE_PENDING)
        status = gradwire_wait(request, GRADWIRE_FOREVER);
    gradwire_request_free(request);
    return status;
}

bool request_poll_waiters(struct gradwire_request *request)
{
    if (request->whole)
        request = request->whole;
    const unsigned before = atomic_fetch_and(&request->state, ~(unsigned)STATE_WAS_AWAITED);

    return (before & STATE_WAS_AWAITED) || atomic_load(&request->waiters) > 0;
}

/* Until the state has one of the bits of `goal`. */
static void block(struct gradwire_request *request, int64_t wait_ms, unsigned goal)
{
    /* Always a finite time, or SA_RESTART would resume the wait after a signal. */
    const struct timespec limit = wait_ms < 0
                                      ? (struct timespec){INT_MAX, 0}
                                      : (struct timespec){wait_ms / 1000, wait_ms % 1000 * 1000000};
    const unsigned marks = STATE_WAS_AWAITED | STATE_HAS_WAITERS |
                           (goal & STATE_HAS_RESULT ? STATE_HAS_RESULT_WAITERS : 0);

    atomic_fetch_add(&request->waiters, 1);
    for (unsigned state; !((state = atomic_fetch_or(&request->state, marks)) & goal);) {
        if (syscall(SYS_futex, &request->state, FUTEX_WAIT_PRIVATE, state | marks, &limit) < 0 &&
            errno != EAGAIN)
            break;
    }
    atomic_fetch_sub(&request->waiters, 1);
}

static int wait_for(struct gradwire_request *request, int64_t wait_ms, unsigned goal)
{
    unsigned state;

    if (!request)
        return error_set(GRADWIRE_EINVAL, "wait: request is NULL");
    if (wait_ms != 0)
        block(request, wait_ms, goal);
    state = atomic_load(&request->state);
    if (!(state & goal))
        return GRADWIRE_PENDING;
    if ((state & STATE_DONE) && request->failure.code)
        return error_set(request->failure.code, "%s", request->failure.text);
    return 0;
}

int gradwire_wait(struct gradwire_request *request, int64_t wait_ms)
{
    return wait_for(request, wait_ms, STATE_DONE);
}

int gradwire_wait_result(struct gradwire_request *request, int64_t wait_ms)
{
    return wait_for(request, wait_ms, STATE_DONE | STATE_HAS_RESULT);
}

int gradwire_source(const struct gradwire_request *request)
{
    return atomic_load(&request->state) & STATE_DONE ? request->call.peer : GRADWIRE_ANY_SOURCE;
}

void gradwire_request_free(struct gradwire_request *request)
{
    while (request && atomic_fetch_sub(&request->references, 1) == 1) {
        struct gradwire_request *next_part = request->next_part;

        call_close(&request->call);
        free(request);
        request = next_part;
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
