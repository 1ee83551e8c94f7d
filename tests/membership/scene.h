/* SPDX-License-Identifier: MIT */
#ifndef TESTS_MEMBERSHIP_SCENE_H
#define TESTS_MEMBERSHIP_SCENE_H

/*
 * A coordinator and one node in virtual time, with the real transport.  Their job sends the node
 * numbered messages, ten a second, and asserts that they come back in order and only from a member
 * that is present.  A test changes the fields below between calls of scene_run.
 */

#include "tests/sim/member.h"

#include <cluster/member/worker.h>
#include <coordinator/job/lifecycle.h>

enum { SCENE_LOG_MAX = 16384 };

struct machine {
    struct sim_member process;
    struct rdt_link *link; /* towards it */
    bool is_deaf, is_mute; /* the network drops what it would receive, or send */
    bool is_paused;
    bool sends_icmp; /* while it has no process */
    bool filters;    /* it receives only from the address that it last dialled, as behind a NAT */
    struct rdt_addr dialled;
    char log[SCENE_LOG_MAX]; /* its events */
};

struct scene {
    uint64_t now;
    struct machine coordinator, node;

    /* For the next start of a process. */
    struct lifecycle_config run;
    struct worker_config worker;

    struct rdt_addr name; /* what the coordinator's name resolves to; port 0: nothing */
    bool lookups_hang;
    const char *prepare_error, *message_error; /* of the node's job; the second occurs once */

    struct lifecycle *life;
    struct worker *node_state;
    struct member *member;   /* NULL: none */
    uint32_t sent, answered; /* on its connection */
    uint32_t ups, downs, halts, lookups, open_lookups;
};

extern struct scene scene;
extern const struct resolver scene_resolver;

void scene_open(void);
void scene_close(void);

void scene_start_coordinator(struct rdt_addr addr); /* each time with a new run id */
void scene_start_node(void);
void scene_run(double seconds);

/* How often the text occurs in the machine's events. */
unsigned scene_count(const struct machine *machine, const char *text);

#endif
