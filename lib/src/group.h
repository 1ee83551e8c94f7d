/* SPDX-License-Identifier: MIT */
#ifndef LIB_GROUP_H
#define LIB_GROUP_H

/* A member on a port's background thread.  The thread's lock guards `is_connecting`, `member` and
 * `polling`. */

#include "address.h"
#include "polling.h"

/* The options after checking. */
struct group_config {
    uint32_t rank, size;
    uint32_t io_threads; /* 0: automatic */
    bool has_rendezvous, are_all_listening, times_only_waits;
    enum packing_mode packing;
    bool may_share_memory;
    bool has_advertise;
    struct zone_name zone;
    struct rank_address rendezvous;
    struct addresses own;         /* the first is the advertised one; port 0: that of the socket */
    struct interfaces interfaces; /* that the caller has named */
    _Atomic int64_t timeout_ms;
    struct port_config port;
    char key_advice[ERROR_TEXT_MAX];
};

struct gradwire_group {
    struct group_config config;
    struct port *port;
    struct rdt_thread *thread; /* of the port */
    struct rank_address advertised;
    char address[ADDRESS_TEXT_MAX]; /* the same */
    char all_addresses[ADDRESS_LIST_TEXT_MAX];
    int pid;
    bool is_connecting;
    uint64_t departure_ns; /* until when it waits to have left; 0 before group_leave */
    struct member member;
    struct polling polling;
    struct stripes
        *stripes; /* NULL unless it is, or may become, the first of several (stripes.h) */
};

/* Lets the kernel choose the port. */
void group_config_free_port(struct group_config *config);

/* All that return int set the thread's error message.  `sockets` is borrowed, and may be NULL. */
int group_open(struct gradwire_group **out, const struct group_config *config,
               struct sockets *sockets);

/* Takes a reference to the request, unless it fails.  `addresses` is for a connect, or NULL. */
int group_submit(struct gradwire_group *group, struct gradwire_request *request,
                 const struct rank_address *addresses);
int group_connect(struct gradwire_group *group, const struct rank_address *addresses,
                  struct gradwire_request **out);

/* `args` has this library's size.  Negative tags are for the library's own messages. */
int group_call(struct gradwire_group *group, enum call_kind kind, const struct gradwire_args *args,
               struct gradwire_request **out);
int group_refuse_unconnected(enum call_kind kind);

/* With the lock.  The address of a different group in another rank's process.  Port 0 stands for
 * that of this group. */
struct rank_address group_address_beside(struct gradwire_group *group, uint32_t rank, uint16_t port,
                                         uint64_t instance);

/* The steps of closing.  The second returns GRADWIRE_PENDING if `wait_ms` passes first.  A caller
 * that gives up there is hurried. */
void group_leave(struct gradwire_group *group);
int group_await_departure(struct gradwire_group *group, int64_t wait_ms);
void group_free(struct gradwire_group *group, bool is_hurried);

#endif
