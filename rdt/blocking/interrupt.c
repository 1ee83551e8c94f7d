/* SPDX-License-Identifier: MIT */
#include "interrupt.h"

#include "../uring/generation.h"
#include "cause.h"
#include "list.h"

#include <pthread.h>
#include <rdt/socket.h>
#include <stdlib.h>

struct sleeper {
    struct list_link link;
    struct waiter *waiter;
};

struct rdt_interrupt {
    unsigned generation;
    pthread_mutex_t lock;  /* guards the rest; the child of a fork may find it taken for ever */
    struct list sleepers;  /* of struct sleeper */
    atomic_bool is_raised; /* may be read without the lock */
};

static _Thread_local struct rdt_interrupt *attached;

bool interrupt_is_attached(void)
{
    return attached && !generation_is_past(attached->generation);
}

bool interrupt_is_raised(void)
{
    return interrupt_is_attached() && attached->is_raised;
}

int interrupt_sleep(struct waiter *w, uint64_t until_ns)
{
    struct rdt_interrupt *i = attached;
    struct sleeper self = {.waiter = w};

    if (!interrupt_is_attached()) {
        waiter_sleep(w, until_ns);
        return 0;
    }
    pthread_mutex_lock(&i->lock);
    if (!i->is_raised) {
        list_append(&i->sleepers, &self.link, &self);
        pthread_mutex_unlock(&i->lock);
        waiter_sleep(w, until_ns);
        pthread_mutex_lock(&i->lock);
        list_remove(&i->sleepers, &self.link);
    }
    const bool is_raised = i->is_raised;

    pthread_mutex_unlock(&i->lock);
    return is_raised ? RDT_EINTR : 0;
}

int rdt_interrupt_open(struct rdt_interrupt **out)
{
    struct rdt_interrupt *i = calloc(1, sizeof *i);

    if (!i)
        return cause_from_code(RDT_ENOMEM);
    i->generation = generation_current();
    pthread_mutex_init(&i->lock, NULL);
    *out = i;
    return 0;
}

int rdt_interrupt_attach(struct rdt_interrupt *i)
{
    if (i && generation_is_past(i->generation))
        return cause_from_code(RDT_EFORKED);
    attached = i;
    return 0;
}

void rdt_interrupt_raise(struct rdt_interrupt *i)
{
    if (generation_is_past(i->generation))
        return;
    pthread_mutex_lock(&i->lock);
    i->is_raised = true;
    for (struct sleeper *s = list_first(&i->sleepers); s; s = list_next(&s->link)) {
        waiter_release(s->waiter);
        waiter_wake(s->waiter);
    }
    pthread_mutex_unlock(&i->lock);
}

void rdt_interrupt_free(struct rdt_interrupt *i)
{
    if (!i)
        return;
    if (attached == i)
        attached = NULL;
    if (!generation_is_past(i->generation))
        pthread_mutex_destroy(&i->lock);
    free(i);
}
