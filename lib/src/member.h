/* SPDX-License-Identifier: MIT */
#ifndef LIB_MEMBER_H
#define LIB_MEMBER_H

/* One rank of a group, as a state machine over an rdt endpoint: no socket, clock or thread. */

#include "bootstrap.h"
#include "growth.h"
#include "mailbox.h"
#include "posts.h"
#include "sequencer.h"

struct member {
    struct links links;
    struct bootstrap bootstrap;
    struct topology topology;
    struct receipts receipts;
    struct sequencer sequencer;
    struct posts posts;
    struct mailbox mailbox;
    struct growth *growth; /* borrowed; NULL unless the number of I/O threads is automatic */
    struct requests submitted, connecting, done;
    struct requests held; /* collectives that stripes.c has not split yet; only timed here */
    uint64_t timeout_check_ns;
    bool has_announced_failure, is_leaving, is_disconnecting;
    bool is_polled; /* a step follows at once, so the neighbours need not wake the I/O thread */
    uint32_t flush_waiters;            /* threads that the port wakes after each step */
    const _Atomic int64_t *timeout_ms; /* the group's, for the port's flush; borrowed */
    struct member *next;               /* on the same endpoint */
    /* NULL, or called by the port before and after each step, to keep stripes in agreement. */
    void (*synchronize)(void *context, struct member *member);
    void *context;
};

/* The endpoint that a member of a group of `size` needs, without its entropy.  With a `dead_ns` of
 * RDT_FOREVER, silence alone never ends a connection. */
struct rdt_config member_endpoint_config(uint32_t size, uint64_t dead_ns);

struct member_config {
    uint32_t rank, size;
    uint64_t instance; /* random */
    uint64_t dead_ns;
    const struct rdt_addr *rendezvous; /* may be NULL */
};

/* `member` is zeroed.  false: no memory. */
bool member_open(struct member *member, const struct member_config *config);

/* Only after the endpoint has been freed, or member_is_disconnected. */
void member_close(struct member *member);

/* Takes a reference to the request, which starts in the next step. */
void member_submit(struct member *member, struct gradwire_request *request);

/* Whether a step has taken a collective that is not finished yet. */
bool member_has_collectives(const struct member *member);

/* The parts of a step (mux.h).  The third takes an event of one of this member's connections.  It
 * and the second may also run between steps.  The last does a bounded amount of work, and returns
 * when to step again. */
void member_begin_step(struct member *member);
void member_set_clock(struct member *member, struct rdt_endpoint *ep, uint64_t now_ns);
void member_on_event(struct member *member, const struct rdt_event *event);
uint64_t member_end_step(struct member *member);

/* Fails the group with "rank R `what`" and completes every request. */
void member_abort(struct member *member, int code, const char *what);

/* The same with the failure of a different member, which replaces its own. */
void member_fail(struct member *member, const struct failure *failure);

/* Whether the process may end without harm to the first `count` collectives on other ranks.  After
 * a failure, waiting would not help them. */
bool member_is_flushed(const struct member *member, uint64_t count);

/* Aborts pending requests, and closes each connection once its messages are delivered.  Rank 0
 * stays while other ranks need it as their relay. */
void member_leave(struct member *member);
bool member_has_left(const struct member *member);

/* After member_leave: aborts the connections that remain.  They end in the next steps. */
void member_disconnect(struct member *member, struct rdt_endpoint *ep, uint64_t now_ns);
bool member_is_disconnected(const struct member *member);

#endif
