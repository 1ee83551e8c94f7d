/* SPDX-License-Identifier: MIT */
#ifndef TESTS_LIB_NETWORK_H
#define TESTS_LIB_NETWORK_H

/* Ranks on real rdt endpoints, joined by a simulated network in virtual time. */

#include <lib/src/mux.h>

enum { NETWORK_RANKS_MAX = 24, NETWORK_PATHS = 2 };

/* One of the networks to which every rank is attached. */
struct network_path {
    uint64_t delay_ns, byte_ns;
    bool is_down;
};

struct network_rank {
    struct member member;
    struct mux mux;
    struct rdt_endpoint *ep; /* NULL: its process has ended */
    uint64_t step_ns;
    bool is_firewalled; /* it receives only from the addresses that it has sent to */
    bool is_behind_nat; /* such ranks reach each other only on path 1 */
    uint8_t moves;      /* part of its address */
    uint32_t contacted[NETWORK_PATHS][NETWORK_RANKS_MAX]; /* a bit for each value of `moves` */
    bool is_cut_from[NETWORK_RANKS_MAX];
    uint64_t sent_len[NETWORK_RANKS_MAX];
    uint64_t delay_ns; /* of what it sends */
};

struct network {
    struct network_rank ranks[NETWORK_RANKS_MAX];
    struct network_path paths[NETWORK_PATHS];
    struct network_path zone_link; /* each zone has one, for what it sends to the others */
    uint32_t size;
    uint32_t period_ms; /* each rank runs once in this time; 0: always */
    uint32_t loss_percent;
    uint32_t corrupt_percent, duplicate_percent, overtake_percent;
    bool has_gro;       /* datagrams that arrive together are passed as one batch */
    int64_t timeout_ms; /* the group's, for calls that start later */
    uint64_t now_ns, random;
};

extern struct network network;
extern uint64_t network_dead_ns;     /* for network_open */
extern struct layout network_layout; /* likewise; zeroed: each rank has a host of its own */
extern bool
    network_has_one_host; /* with a layout of zeros, which otherwise means one for each rank */
extern uint32_t network_datagram_len; /* likewise */
extern const uint8_t *network_key;    /* likewise */

struct rdt_addr network_address(uint32_t rank, uint32_t path);

/* The ranks know only their addresses on path 0. */
void network_open(uint32_t size, bool has_rendezvous);

/* Before anything has run: makes it the rank of a smaller group. */
void network_reopen(uint32_t rank, uint32_t size);

void network_close(void);
void network_cut(uint32_t a, uint32_t b, bool is_cut);
void network_kill(uint32_t rank);
void network_leave(uint32_t rank);
void network_run_ms(uint64_t ms);

/* Connects all ranks, which must succeed. */
void network_connect(void);

struct gradwire_request *network_start(uint32_t rank, enum call_kind kind,
                                       const struct gradwire_args *args);

/* Runs, as a blocked caller, until the request completes, which must be with `code` and a message
 * that contains `text`. Frees it. */
void network_expect(struct gradwire_request *request, int code, const char *text);

#endif
