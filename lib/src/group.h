/* SPDX-License-Identifier: MIT */
#ifndef LIB_GROUP_H
#define LIB_GROUP_H

/* A member on a port's background thread.  The thread's lock guards `member` and `is_connecting`.
 */

#include "address.h"
#include "port.h"

/* The options after checking. */
struct group_config {
    uint32_t rank, size;
    bool has_rendezvous, are_all_listening, times_only_waits;
    struct rank_address rendezvous;
    struct addresses own; /* the first is the advertised one; port 0: that of the socket */
    _Atomic int64_t timeout_ms;
    struct port_config port;
};

struct gradwire_group {
    struct group_config config;
    struct port *port;
    struct rdt_thread *thread; /* of the port */
    struct rank_address advertised;
    char address[ADDRESS_TEXT_MAX]; /* the same */
    int pid;
    bool is_connecting;
    struct member member;
};

/* All set the thread's error message. */
int group_open(struct gradwire_group **out, const struct group_config *config);
int group_connect(struct gradwire_group *group, const struct rank_address *addresses,
                  struct gradwire_request **out);

/* `args` has this library's size.  Negative tags are for the library's own messages. */
int group_call(struct gradwire_group *group, enum call_kind kind, const struct gradwire_args *args,
               struct gradwire_request **out);

#endif
