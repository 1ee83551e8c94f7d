/* SPDX-License-Identifier: MIT */
#ifndef LIB_PORT_H
#define LIB_PORT_H

/*
 * A UDP socket with its endpoint and background thread.  The groups of a process that are bound to
 * the same fixed port share one.  The thread's lock guards the members.
 */

#include "mux.h"

#include <rdt/key.h>
#include <rdt/thread.h>

enum { PORT_IMPAIR_MAX = 1024 };

/* What groups must have in common to share a port. */
struct port_config {
    struct rdt_addr bind;
    bool is_shared; /* the caller has chosen the port number */
    uint64_t dead_ns;
    char impair[PORT_IMPAIR_MAX];
    bool has_key;
    uint8_t key[RDT_KEY_BYTES]; /* kept for subgroups; wipe every copy */
};

struct port {
    struct port_config config;
    struct rdt_thread *thread;
    struct mux mux;
    bool has_stepped;
    uint64_t next_step_ns; /* the thread steps by then without being woken */
    int socket_error;      /* that has ended the thread's loop */
    /* Under the lock of the list of open ports: */
    struct port *next;
    uint32_t reserved_count; /* connections */
};

/* Starts to run the member.  The one that opens the port is its default member (mux.h), and so is
 * one that `listens` for a rendezvous.  Sets the thread's error message. */
int port_join(struct port **out, const struct port_config *config, struct member *member,
              bool listens);

/* The stack that the calling thread has left for running steps itself.  0 if that is unknown, as on
 * the stack of a coroutine. */
size_t port_caller_stack_len(void);

/* A deadline for rdt_thread_wait.  A negative `ms` has no limit. */
uint64_t port_after_ms(uint64_t now_ns, int64_t ms);

/* With the lock.  Waits for a notification (0).  Otherwise it returns GRADWIRE_ETIMEOUT at the
 * deadline, or GRADWIRE_PENDING at `return_ns`, whichever comes first. */
int port_wait(struct port *port, uint64_t deadline_ns, uint64_t return_ns);

/* Waits until the other ranks have the results of the collectives that have completed here, or the
 * group has failed.  GRADWIRE_ETIMEOUT: there was no progress for `timeout_ms`, where 0 is the
 * group's.  GRADWIRE_PENDING: `wait_ms` has passed first. */
int port_flush(struct port *port, struct member *member, int64_t timeout_ms, int64_t wait_ms);

/* The same for all members of this process.  It also runs when the process exits. */
int port_flush_all(int64_t timeout_ms, int64_t wait_ms);

/* Ends the member's remaining connections, and the port with its last member.  Its connections then
 * have `linger_ns` to close.  Afterwards the member may be closed. */
void port_leave(struct port *port, struct member *member, uint64_t linger_ns);

#endif
