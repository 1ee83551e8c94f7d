/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_STEP_H
#define CLUSTER_STEP_H

/*
 * The shape of lifecycle_step and worker_step: inputs in, actions out, nothing else.  No clock,
 * socket, file or thread.  The host loop (cluster/runtime/host.h) turns rdt events, signals and
 * finished jobs into inputs and performs the actions; the simulator does the same in virtual time.
 */

#include <cluster/proto/message.h>
#include <cluster/runtime/event.h>
#include <rdt/rdt.h>

enum input_kind {
    IN_TIME,      /* the deadline the step function asked for has passed */
    IN_CONNECTED, /* conn, peer, incoming */
    IN_CLOSED,    /* conn, reason */
    IN_MESSAGE,   /* conn, head, body, body_len */
    IN_RELEASED,  /* conn, head, user: the body of a sent message is ours again */
    IN_COMPUTED,  /* job, busy_ns, cpu_wait_ns: done by the compute thread */
    IN_STOP,      /* SIGINT or SIGTERM */
    IN_MOVED,     /* conn, peer: the peer has a new address */
};

struct input {
    enum input_kind kind;
    struct rdt_conn conn;
    struct rdt_addr peer;
    bool incoming;
    enum rdt_closed reason;
    uint32_t version; /* CLOSED with RDT_CLOSED_VERSION: what the peer speaks */
    struct message head;
    const uint8_t *body; /* valid during the step call */
    size_t body_len;
    void *user;                    /* RELEASED: of the send */
    void *job;                     /* the step function's own struct, as given in ACT_COMPUTE */
    uint64_t busy_ns;              /* that the job took, including the pause of a CPU limit */
    uint64_t cpu_wait_ns;          /* of the loop and the compute thread, since the previous job */
    const struct rdt_endpoint *ep; /* with every input, for statistics; NULL: there is no network */
};

enum action_kind {
    ACT_CONNECT,  /* peer, is_coordinator */
    ACT_CLOSE,    /* conn: after flushing up to flush_ns */
    ACT_ABORT,    /* conn */
    ACT_SEND,     /* conn, head, body (borrowed until IN_RELEASED with `user`) */
    ACT_SET_DEAD, /* conn, dead_ns: the silence that ends it on this side; 0: the host's */
    ACT_NO_NAT,   /* conn, peer: that is the address of the peer's own socket */
    ACT_COMPUTE,  /* job: hand it to the compute thread */
    ACT_EVENT,    /* event */
    ACT_RECORD,   /* record: a finished step or evaluation, for run.jsonl and the progress line */
    ACT_EXIT      /* code, text, flush_ns (0: the usual time): flush, say why, and leave */
};

enum { ACTION_TEXT_MAX = 320 };

struct action {
    enum action_kind kind;
    struct rdt_conn conn;
    struct rdt_addr peer;
    struct message head;
    const void *body;
    size_t body_len;
    void *user;
    void *job;
    void *owned; /* the body, if whoever performs the action must free() it */
    uint64_t flush_ns;
    uint64_t dead_ns;
    uint32_t keepalive_factor; /* with dead_ns: PINGs go so many times less often; 0 is 1 */
    bool is_coordinator;
    int code;
    union {
        struct event event;
        char text[ACTION_TEXT_MAX];
        uint64_t
            record[ACTION_TEXT_MAX / sizeof(uint64_t)]; /* a copy of the step function's struct */
    };
};

/* A queue that one step call fills and its caller empties.  It starts zeroed and grows as needed.
 */
struct actions {
    size_t count, cap;
    struct action *items;
    bool failed; /* memory ran out and actions are missing: the caller must end the process */
    struct action discarded;
};

void actions_close(struct actions *actions);

/* The next action, zeroed but for its kind.  The pointer is valid until another is added. */
struct action *actions_add(struct actions *actions, enum action_kind kind);
struct action *actions_send(struct actions *actions, struct rdt_conn conn, struct message head);

/* Give an ACT_SEND a body of its own.  The first returns it for filling, or NULL. */
uint8_t *actions_new_body(struct actions *actions, struct action *send, size_t len);
void actions_copy_body(struct actions *actions, struct action *send, const void *body, size_t len);

__attribute__((format(printf, 3, 4))) void
actions_event(struct actions *actions, enum event_kind kind, const char *format, ...);
void actions_no_nat(struct actions *actions, struct rdt_conn conn, const struct rdt_addr *peer);
void actions_exit(struct actions *actions, int code, const char *text);

bool step_same_conn(struct rdt_conn a, struct rdt_conn b);

/* All zero without an endpoint or the connection. */
struct rdt_stats step_conn_stats(const struct rdt_endpoint *ep, struct rdt_conn conn);

/* How long the peer has been silent, without this process's own pauses.  0 likewise. */
uint64_t step_silence_ns(const struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns);

#endif
