/* SPDX-License-Identifier: MIT */
#ifndef LIB_GROWTH_H
#define LIB_GROWTH_H

/*
 * DESIGN: how the ranks of a running group agree on further I/O threads.  Each passes through the
 * stages below, and enters the next only when all have reached its own.  At every stage it sends
 * its whole report to all ranks, so the order of messages does not matter, and all draw the same
 * conclusions without a leader.  Collectives would not do, because they would take places in the
 * caller's sequence.  A rank with an explicit number of threads never reports, so nothing follows.
 */

#include "sockets.h"

enum { GROWTH_THREADS_MAX = 4, MILLICORES_PER_CORE = 1000 };

/* The values are on the wire. */
enum growth_stage {
    GROWTH_SILENT,
    GROWTH_MEASURED,  /* `cores` and `paths_count` are final */
    GROWTH_OPENED,    /* `sockets` is final */
    GROWTH_CONNECTED, /* its further stripes reach all ranks directly */
    GROWTH_PAUSED,    /* it holds back the collectives after `calls_count` */
    GROWTH_DECLINED   /* the group keeps one thread */
};

/* Amounts are in thousandths of a core. */
struct cores {
    uint32_t machine;
    uint64_t mask;          /* bit i: the affinity mask has a CPU whose number is i modulo 64 */
    uint32_t allowed, idle; /* in the affinity mask */
    uint32_t quota;         /* of the cgroup; UINT32_MAX: none */
    uint32_t used;          /* by all processes under that quota, or else by this one */
};

struct growth_report {
    uint32_t stage; /* enum growth_stage */
    struct cores cores;
    uint32_t paths_count; /* see paths.h */
    struct extra_socket sockets[GROWTH_THREADS_MAX - 1];
    uint64_t calls_count;
};

/* Starts zeroed.  The lock of the member's thread guards it. */
struct growth {
    struct growth_report reports[GRADWIRE_RANKS_MAX];
    uint32_t sent_stage;
    bool is_wanted; /* some rank has several paths, or its thread has been the limit */
    bool has_news;  /* set by each report, for the owner to clear */
};

/* The stage that all ranks have reached, or GROWTH_DECLINED if any has declined. */
enum growth_stage growth_common_stage(const struct growth *growth, uint32_t size);

/* The most that any rank has reported so far. */
uint32_t growth_paths_count(const struct growth *growth, uint32_t size);

/* From GROWTH_MEASURED: a thread for each path, or with only one path as many as every rank has
 * cores for.  1 to GROWTH_THREADS_MAX. */
uint32_t growth_threads_count(const struct growth *growth, uint32_t size);

/* At GROWTH_PAUSED: the index of the first collective that no rank has started. */
uint64_t growth_first_call(const struct growth *growth, uint32_t size);

/* Sends this rank's report if its stage is new.  For both, `growth` may be NULL. */
void growth_send(struct growth *growth, struct links *links);
void growth_on_message(struct growth *growth, struct links *links, uint32_t rank,
                       const uint8_t *bytes, size_t len);

#endif
