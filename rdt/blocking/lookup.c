/* SPDX-License-Identifier: MIT */
/* Nothing interrupts getaddrinfo, so it runs on a thread that the caller can leave behind. */
#include "lookup.h"

#include "cause.h"
#include "interrupt.h"
#include "thread_driver.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct lookup {
    struct waiter caller;
    atomic_uint references; /* the caller and the thread */
    int result;
    struct rdt_addr addresses[LOOKUP_ADDRESSES_MAX];
    char why[CAUSE_MAX];
    char text[];
};

static void unref(struct lookup *l)
{
    if (atomic_fetch_sub(&l->references, 1) == 1)
        free(l);
}

static void *run(void *arg)
{
    struct lookup *l = arg;

    l->result = rdt_resolve(l->addresses, LOOKUP_ADDRESSES_MAX, l->text, l->why, sizeof l->why);
    waiter_release(&l->caller);
    waiter_wake(&l->caller);
    unref(l);
    return NULL;
}

static int start(struct lookup **out, const char *text)
{
    const size_t text_bytes = strlen(text) + 1;
    struct lookup *l = calloc(1, sizeof *l + text_bytes);
    pthread_t thread;

    if (!l)
        return RDT_ENOMEM;
    memcpy(l->text, text, text_bytes);
    atomic_init(&l->references, 2);
    if (thread_spawn(&thread, run, l)) {
        free(l);
        return RDT_ESYS;
    }
    pthread_detach(thread);
    *out = l;
    return 0;
}

bool lookup_has_name(const char *text)
{
    struct rdt_addr unused;

    return text[0] != ':' && rdt_addr_parse(&unused, text) != 0;
}

int lookup_addresses(struct rdt_addr out[LOOKUP_ADDRESSES_MAX], const char *text, char *why,
                     size_t why_cap)
{
    struct lookup *l = NULL;

    if (!lookup_has_name(text) || !interrupt_is_attached())
        return rdt_resolve(out, LOOKUP_ADDRESSES_MAX, text, why, why_cap);
    int result = start(&l, text);

    if (result == 0)
        result = interrupt_sleep(&l->caller, RDT_FOREVER);
    if (result == 0) {
        result = l->result;
        memcpy(out, l->addresses, sizeof l->addresses);
        snprintf(why, why_cap, "%s", l->why);
    } else {
        snprintf(why, why_cap, "cannot resolve %s: %s", text, cause_of_code(result));
    }
    if (l)
        unref(l);
    return result;
}
