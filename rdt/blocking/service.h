/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_SERVICE_H
#define RDT_BLOCKING_SERVICE_H

/*
 * The background side of the blocking interface: one thread and UDP port, shared by a listener and
 * the sockets it accepted, or owned by one dialled socket.  The thread's lock guards everything.
 */

#include "cause.h"
#include "readiness.h"
#include "rxqueue.h"
#include "thread_driver.h"

#include <rdt/tcp.h>
#include <rdt/thread.h>
#include <stdatomic.h>

/* A copy of a sent message, kept until the endpoint releases it. */
struct txmsg {
    struct list_link link;
    size_t len;
    uint8_t bytes[];
};

struct rdt_socket {
    struct service *service;
    struct list_link link; /* in the backlog */
    struct list_link attached;
    struct list_link deferring;
    uint64_t deferred_until_ns; /* 0: it is not in that list */
    struct rdt_conn conn;
    struct rdt_addr peer;
    struct rxqueue rx;
    struct waitlist receivers; /* each message notifies one of them */
    struct waitlist senders;   /* they wait for capacity */
    struct waitlist
        observers;       /* they wait for the handshake, the last acknowledgement or the end */
    struct list unacked; /* of struct txmsg */
    uint64_t unacked_bytes;
    struct queue_limit limit; /* of unacked_bytes */
    struct buffer_cursor cursor;
    struct readiness readiness;
    uint64_t sent_count;
    uint64_t arrival_ns;  /* of the last message */
    uint64_t answer_ns;   /* when the program answered that quickly with one small message, or 0 */
    uint64_t tcp_dead_ns; /* replaces the limits on silence because of TCP; 0: they apply */
    struct rdt_stats final_stats; /* valid once has_ended */
    enum rdt_closed reason;
    int error;             /* what calls return; set when the connection ends or is aborted */
    bool is_dialling;      /* it has no connection yet, and may still get one */
    bool is_shutting_down; /* rdt_socket_shutdown was called, and no abort since */
    bool has_shut_down;    /* that is complete, even if the port begins to linger later */
    bool is_refused;       /* the endpoint has refused a message, and has not had capacity since */
    bool has_ended;        /* the endpoint no longer refers to the socket */
    bool has_undelivered;
    bool has_peer_aborted;
    bool has_peer_exited;
};

/* The state of a dial.  Its socket gets a connection only once a handshake has succeeded. */
struct dial {
    struct rdt_conn attempt;
    struct rdt_socket *socket; /* gets the attempt's connection; NULL: it is no longer wanted */
    bool has_attempt_ended;
    enum rdt_closed reason;          /* of that end */
    struct rdt_interrupt *interrupt; /* of `thread`; NULL: the program's own thread dials */
    pthread_t thread;
    char why[CAUSE_MAX]; /* empty unless the dial has failed */
};

struct service {
    struct rdt_thread *thread;
    struct buffers buffers;
    uint64_t buffer_bytes; /* 0: the limits follow the path */
    uint64_t message_max;
    uint64_t dead_ns; /* of rdt_socket_config; 0: the endpoint's applies */
    uint64_t endpoint_dead_ns;
    uint64_t outage_ns;
    uint64_t tcp_dead_ns; /* the time to replace a stream; 0: TCP changes no limit */
    bool monitors_peers;
    atomic_uint references; /* the listener and the sockets that the program holds */
    struct list backlog;    /* of struct rdt_socket */
    uint32_t backlog_count;
    uint32_t backlog_max;
    struct waitlist acceptors; /* each connection notifies one of them */
    struct list sockets;       /* of struct rdt_socket */
    uint32_t open_count;       /* those of them that have not ended */
    struct list deferring;     /* sockets whose rxqueue began to defer, the earliest first */
    struct loop_mode mode;
    uint64_t review_ns;            /* when to adapt the limits to TCP next */
    struct rdt_socket *unreviewed; /* where the present review continues; NULL: it is complete */
    struct readiness readiness;    /* of the listener */
    bool is_listening;
    bool has_failed; /* the thread has stopped because of a socket error */
    /* A port without a listener and open sockets lingers, to repeat or answer a lost CLOSE. */
    uint64_t linger_end_ns; /* 0: that has not begun */
    bool has_lingered;
    struct dial dial;
    int network_error; /* loop_network_error at the last step */
};

struct rdt_listener {
    struct service service;
};

/* Without the lock.  Listens on `bind` unless it is NULL.  Starts with one reference. */
int service_open(struct service **out, const struct rdt_socket_config *config,
                 const struct rdt_addr *bind, struct loop_mode mode);
void service_unref(struct service *service);

uint64_t service_deadline(const struct service *service, uint64_t timeout_ns);

/* A socket that is dialling.  NULL: out of memory. */
struct rdt_socket *service_attach(struct service *service, struct rdt_endpoint *ep);

/* Ends a socket that is dialling.  Later calls return `error` unless it was aborted. */
void service_fail_dial(struct rdt_socket *s, int error, const char *why);

/* Without the lock.  Interrupts and joins the thread of rdt_dial_start, if there is one. */
void service_stop_dialling(struct service *service);

struct rdt_path service_path(const struct service *service, const struct rdt_addr *peer);
bool service_is_tcp(const struct rdt_socket *s);

/* For how long the peer may be silent. */
uint64_t service_dead_ns(const struct rdt_socket *s);

/* Brings the descriptor up to date, if there is one.  Call it before releasing the lock after any
 * change that decides whether a call would wait. */
void service_update_socket_fd(struct rdt_socket *s);
void service_update_listener_fd(struct service *service);

/* Ends the connection; later calls return `error` unless it had ended before. */
void service_abort(struct rdt_socket *s, int error);

/* Refuses further messages, and ends the connection in order once the peer has the queued ones. */
void service_shut_down(struct rdt_socket *s);

/* Whether a shutdown has nothing left to wait for. */
bool service_is_shut_down(const struct rdt_socket *s);

/* Notices the end of a shutdown, updates the descriptor, and wakes all that wait on the socket. */
void service_notify_all(struct rdt_socket *s);

/* Aborts, waits until the endpoint has returned the socket's buffers, and frees the socket. */
void service_detach(struct rdt_socket *s);

#endif
