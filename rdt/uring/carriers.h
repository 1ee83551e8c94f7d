/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_CARRIERS_H
#define RDT_URING_CARRIERS_H

/*
 * What carries a driver's datagrams: its UDP socket, TCP streams, or the local socket of a shared
 * port.  This module chooses one for each outgoing batch, and merges what they receive into one
 * sequence.  It never waits and knows no endpoint.
 */

#include "coalesce.h"
#include "refusal.h"
#include "sender.h"
#include "sharing.h"
#include "tcp.h"

enum { CARRIERS_QUOTED_MAX = 64 }; /* the prefix of a datagram fits */

struct carriers {
    /* These four are borrowed from the loop, which passes the kernel's completions to them. */
    struct udp_socket *socket;
    struct sender *sender;
    struct receiver *receiver;
    struct coalesce *coalesce;

    struct tcp *tcp; /* NULL: only UDP */
    struct sharing sharing;
    struct open_train record; /* what is left of the latest batch from a stream or a parcel */
    size_t taken;             /* bytes given out since the last wait */
    uint32_t errors_taken;    /* since the last wait */
    bool has_met_closed_port;
    uint8_t quoted[CARRIERS_QUOTED_MAX]; /* the start of the datagram that an ICMP error is about */
};

void carriers_init(struct carriers *c, struct udp_socket *socket, struct sender *sender,
                   struct receiver *receiver, struct coalesce *coalesce);

/* Opens the sockets.  After RDT_ENOMEM or RDT_ESYS, `what` tells which one failed.  Call
 * carriers_close in any case. */
int carriers_open(struct carriers *c, const struct udp_socket_config *config, struct loop_mode mode,
                  enum refusal *what);
void carriers_close(struct carriers *c);

/* As the rdt_uring functions of the same names. */
void *carriers_train_buffer(struct carriers *c, size_t *cap);
void carriers_send_train(struct carriers *c, const struct rdt_train *train);
bool carriers_next_narrow(struct carriers *c, struct rdt_addr *peer, uint32_t *datagram_bytes);
bool carriers_next_unreachable(struct carriers *c, struct rdt_arrival *out);

/* Passes on what the secondary endpoint of a shared port has sent. */
void carriers_send_for_secondary(struct carriers *c);

/* Returns the batch that carriers_consume takes from, or NULL if there are no datagrams. */
const struct open_train *carriers_find_datagrams(struct carriers *c);
bool carriers_has_input(const struct carriers *c);
void carriers_consume(struct carriers *c, size_t len);

/* Renews the limits on what is taken between two waits. */
void carriers_on_waited(struct carriers *c, bool was_woken);

#endif
