/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_PANEL_SUPPLY_H
#define COORDINATOR_DISPATCH_PANEL_SUPPLY_H

/*
 * Gets panels to one node.
 *
 * DESIGN: the coordinator sends a panel to the first node that needs it.  Any other pulls it from a
 * peer that has it or is still receiving it, so the nodes that share a panel form a chain.  A
 * pulled panel counts only once its hash is the coordinator's.  A wrong tile is therefore the fault
 * of the node that computed it, and of no other.
 *
 * Every failure of a peer has the same remedy: the coordinator sends the panel itself.
 */

#include <coordinator/dispatch/link_meter.h>
#include <coordinator/dispatch/local_task.h>
#include <coordinator/dispatch/operand_cache.h>
#include <coordinator/membership/members.h>

/* What the supplies of all nodes share. */
struct panel_network {
    struct members *members;
    struct link_meter link;
    struct panel_directory directory;
    struct local_queue *reads;        /* takes LOCAL_READ tasks */
    uint64_t due_bytes;               /* of the tiles whose last slice is sent */
    TAILQ_HEAD(, panel_supply) woken; /* the nodes that the next step must advance */
    uint32_t receivers;               /* nodes with parts in flight from the coordinator */
};

/* A panel on its way to the node. */
struct panel_transfer {
    TAILQ_ENTRY(panel_transfer) link;
    struct cache_entry *entry;
    struct operation *operation; /* one that needs it, and from which it is read */
    enum block_side side;
    uint64_t begun_ns;
    struct cache_entry *source; /* on the peer; NULL: the coordinator sends it */

    bool is_reading;
    uint8_t *bytes; /* of an operand that is not in memory, once they are read */
    size_t sent;
    uint64_t hash; /* of those */
};

struct panel_supply {
    struct operand_cache cache; /* first, so that an entry leads to its supply */
    struct panel_network *network;
    struct member *member;
    TAILQ_HEAD(, panel_transfer) transfers;
    uint64_t unsent_bytes; /* of those from the coordinator */
    uint32_t pulls;        /* the others */
    uint32_t in_flight;    /* parts that are at least half full */
    uint64_t rtt_ns;

    /* Bits by rank: the peers that it is connected to, and those that have recently failed it. */
    uint64_t linked, avoided;
    uint64_t avoided_ns;
    uint64_t uploads;      /* panels that peers have been told to pull from it */
    uint64_t delivered_ns; /* when one of them last arrived */
    bool is_late;          /* its tiles were offered to others, and nothing is pulled from it */
    bool is_absent;
    bool is_woken;
    TAILQ_ENTRY(panel_supply) woken;
};

/* On zeroed memory. */
void panel_supply_init(struct panel_supply *supply, struct panel_network *network,
                       struct member *member);

/* No slice may use its panels any more.  The nodes that pull them get them from the coordinator. */
void panel_supply_close(struct panel_supply *supply);

/* The parts in flight to an absent node do not count as load on the coordinator's link. */
void panel_supply_set_absent(struct panel_supply *supply, bool is_absent);

/* A step advances only the nodes that were woken, so whatever changes a node must wake it. */
void panel_supply_wake(struct panel_supply *supply);
struct panel_supply *panel_network_next_woken(struct panel_network *network); /* NULL: none */

struct panel_supply *panel_supply_of(const struct cache_entry *entry);

/* The node's bit in its peers' `linked`. */
uint64_t panel_supply_bit(const struct panel_supply *supply);

/* false: enough is on its way by the route that this missing panel would take. */
bool panel_supply_can_start(const struct panel_supply *supply, const struct operation *operation,
                            enum block_side side, const struct panel *panel);

/* Starts a transfer, unless the node has the panel.  Returns the entry with one more user, or NULL
 * without memory. */
struct cache_entry *panel_supply_acquire(struct panel_supply *supply, struct operation *operation,
                                         enum block_side side, const struct panel *panel);

/* Frees the slot of a panel that no slice uses. */
void panel_supply_discard(struct panel_supply *supply, struct cache_entry *entry);

/* Sends what fits the window.  true: a panel has become complete. */
bool panel_supply_send(struct panel_supply *supply);

void panel_supply_on_released(struct panel_supply *supply);
void panel_supply_on_read(struct panel_supply *supply, struct local_task *task);

/* Returns the peer whose copy is no longer needed for this, or NULL. */
const struct member *panel_supply_on_pulled(struct panel_supply *supply,
                                            const struct message *head);

/* Takes over the pulls that have failed or are too slow.  A starved node has nothing to compute. */
void panel_supply_watch(struct panel_supply *supply, bool is_starved);

#endif
