/* SPDX-License-Identifier: MIT */
#ifndef LIB_GROUP_H
#define LIB_GROUP_H

/* A member on a background thread.  The thread's lock guards `member` and `is_connecting`. */

#include "member.h"

#include <rdt/key.h>
#include <rdt/thread.h>

enum { GROUP_IMPAIR_MAX = 256 };

/* The options after checking. */
struct group_config {
    uint32_t rank, size;
    bool has_rendezvous;
    struct rdt_addr rendezvous, bind;
    struct rdt_addr advertised; /* without its port */
    _Atomic int64_t timeout_ms;
    int64_t dead_ms; /* may be GRADWIRE_FOREVER */
    char impair[GROUP_IMPAIR_MAX];
    bool has_key;
    uint8_t key[RDT_KEY_BYTES]; /* kept for subgroups; wipe every copy */
};

struct gradwire_group {
    struct group_config config;
    struct rdt_thread *thread;
    char address[RDT_ADDR_TEXT_MAX];
    int pid;
    bool is_connecting;
    struct member member;
};

/* All set the thread's error message. */
int group_open(struct gradwire_group **out, const struct group_config *config);
int group_connect(struct gradwire_group *group, const struct rdt_addr *addresses,
                  struct gradwire_request **out);

/* `args` has this library's size.  Negative tags are for the library's own messages. */
int group_call(struct gradwire_group *group, enum call_kind kind, const struct gradwire_args *args,
               struct gradwire_request **out);

#endif
