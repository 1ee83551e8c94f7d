/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_CANDIDATES_H
#define CLUSTER_GROUP_CANDIDATES_H

/* The addresses at which a peer may be reachable, and when each is dialled again. */

#include <cluster/util/bytes.h>
#include <rdt/rdt.h>

enum {
    ADDRESSES_MAX = 5,
    CANDIDATES_MAX = 1 + ADDRESSES_MAX,
    CONTACT_LEN_MAX = 1 + 18 * CANDIDATES_MAX /* on the wire */
};

/* Of one socket, as its own machine knows them, best first. */
struct addresses {
    uint32_t count;
    struct rdt_addr list[ADDRESSES_MAX];
};

/* How to reach a member. */
struct contact {
    struct rdt_addr observed; /* by the hub */
    struct addresses local;
};

/* Does nothing if the list is full or has it already. */
void addresses_add(struct addresses *addresses, const struct rdt_addr *addr);
bool addresses_equal(const struct addresses *a, const struct addresses *b);

/* The index of the first with that IP, whatever its port, or else their count. */
uint32_t addresses_find_ip(const struct addresses *addresses, const struct rdt_addr *addr);

/* `seen` is one of them, or their port on loopback, so no NAT has translated it. */
bool addresses_include(const struct addresses *addresses, const struct rdt_addr *seen);

/* Whether their addresses are those of one machine.  A container with its own network counts as a
 * machine. */
bool contacts_share_machine(const struct contact *a, const struct contact *b);

void wire_addresses(struct wire_cursor *c, struct addresses *addresses);
void wire_contact(struct wire_cursor *c, struct contact *contact);

struct candidate {
    struct rdt_addr addr;
    uint64_t redial_ns; /* after the first attempt */
    uint32_t attempts;
    bool has_no_nat;  /* it is the address of the peer's socket */
    bool is_dialling; /* the transport has not reported the result of the latest */
};

/* Starts zeroed. */
struct candidates {
    uint32_t count;
    struct candidate list[CANDIDATES_MAX];
};

/* Replaces the list with those of the peer's addresses that a member with the addresses `own` can
 * use.  Those that stay keep their state.  true: one of them is new. */
bool candidates_update(struct candidates *candidates, const struct contact *contact,
                       const struct addresses *own);

/* NULL: there is none. */
struct candidate *candidates_find(struct candidates *candidates, const struct rdt_addr *addr);

/* Forgets the earlier attempts. */
void candidates_restart(struct candidates *candidates);

void candidate_on_attempt(struct candidate *candidate, uint64_t now_ns);

#endif
