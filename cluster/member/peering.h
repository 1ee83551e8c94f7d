/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMBER_PEERING_H
#define CLUSTER_MEMBER_PEERING_H

/* Runs the peer layer (cluster/group) on a node's inputs and actions.  The coordinator is its hub.
 */

#include <cluster/group/neighbours.h>
#include <cluster/group/packing.h>
#include <cluster/group/peers.h>
#include <cluster/group/zones.h>
#include <cluster/member/uplink.h>
#include <cluster/proto/training.h>

enum { PEERING_CONNECTIONS_MAX = 4 * ROUTE_FULL_MAX + 32 }; /* of a node, of all kinds */

struct peering {
    struct uplink *uplink;
    struct peers peers;
    struct neighbours neighbours;
    struct packing packing;
    struct zone_name zone; /* it is sent with the addresses */
    struct rdt_addr bound; /* of the socket; port 0: there is none */
    uint64_t watch_ns;     /* when to look for silent links again */
    uint64_t grace_ns;     /* until when silence may be due to an outage that has just ended */
    bool must_report;      /* the coordinator lacks `peers.own` */
};

/* On zeroed memory. */
void peering_init(struct peering *peering, struct uplink *uplink);
void peering_close(struct peering *peering);

/* Takes this machine's addresses, at any time. */
void peering_set_addresses(struct peering *peering, const struct addresses *own);

/* Sends them to the coordinator if they have changed, or if it has just sent WELCOME. */
void peering_report_addresses(struct peering *peering, bool is_welcomed);

/* Takes the coordinator's PEER_MOVED. */
void peering_on_moved(struct peering *peering, const struct input *input);

/* Replaces the set of peers.  Existing connections to them are kept. */
void peering_set_view(struct peering *peering, const struct view_peer *list, uint32_t count);

/* Closes the connections to the present peers that are not in this list. */
void peering_close_unlisted(struct peering *peering, const struct view_peer *list, uint32_t count);
void peering_close_all(struct peering *peering);

/* Whether every peer is connected or has had its time to connect. */
bool peering_is_settled(struct peering *peering);

/* Takes the coordinator's INTRODUCE, and connects to that node.  false: it is malformed. */
bool peering_on_introduce(struct peering *peering, const struct input *input);

enum peering_path {
    PATH_PENDING, /* connections are being opened or compared */
    PATH_DIRECT,
    PATH_NONE
};

/* The path to a peer or partner.  Sets `conn` if it is direct. */
enum peering_path peering_path_to(struct peering *peering, uint32_t id, struct rdt_conn *conn);

/* Whether that is still the connection to it.  If not, messages on it may have been lost. */
bool peering_uses(struct peering *peering, uint32_t id, struct rdt_conn conn);

/* Sends one of message_is_transfer.  The caller sets its view, and adds the body. */
struct action *peering_send(struct peering *peering, struct rdt_conn conn, struct message head);

/* Call it after every input, and at its deadline. */
void peering_on_time(struct peering *peering);
uint64_t peering_deadline(const struct peering *peering);

/* Takes an input of any connection but the coordinator's.  true: it is a verified peer's CHUNK, or
 * one of message_is_transfer. */
bool peering_on_input(struct peering *peering, const struct input *input);

/* The next CHUNK from shared memory, as an input.  Call it until it returns false. */
bool peering_next_shared(struct peering *peering, struct input *out);

/* Takes a message on the coordinator's connection.  false: it needs no further handling.
 *
 * The transport acknowledges a relayed CHUNK only for the first hop, which is often loopback.  So
 * the receiver answers with a RECEIPT, and only that counts as the delivery. */
bool peering_on_hub_message(struct peering *peering, const struct input *input);

/* All have a struct peering as their context.  The first two send a CHUNK, and return its body for
 * filling, or NULL.  The second uses shared memory where it can.  Its CHUNK is then not
 * acknowledged, so the sender can pace itself only with the third. */
uint8_t *peering_message(void *context, uint32_t rank, size_t len);
uint8_t *peering_collective_message(void *context, uint32_t rank, size_t len);
bool peering_has_capacity(void *context);

/* The argument for collective_set_packer; see packing_review. */
struct packer *peering_packer(struct peering *peering);

void peering_on_released(struct peering *peering, const struct input *input);

/* Fills in the links and the sending rate since the last call. */
void peering_report(struct peering *peering, struct status *status);

#endif
