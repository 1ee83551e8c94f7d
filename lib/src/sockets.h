/* SPDX-License-Identifier: MIT */
#ifndef LIB_SOCKETS_H
#define LIB_SOCKETS_H

/*
 * The sockets that ranks have for their I/O threads after the first.  A rank reports its own to
 * rank 0, which sends back as many of each rank as all ranks have.  Each message precedes a TABLE
 * (bootstrap.h), so a rank that has sent none before its TABLE has one thread.
 */

#include "links.h"

/* Starts zeroed, apart from this rank's own count and list. */
struct sockets {
    uint32_t counts[GRADWIRE_RANKS_MAX]; /* of `lists` */
    struct extra_socket {
        uint64_t instance;
        uint16_t port;       /* 0: the rank's sockets have consecutive ports */
        uint32_t ipv4;       /* in network order; 0: it listens on all the rank's addresses */
        bool has_interfaces; /* the rank was given several */
    } lists[GRADWIRE_RANKS_MAX][GRADWIRE_IO_THREADS_MAX - 1];
    bool are_connected;
};

void sockets_wire_list(struct wire_cursor *c, struct extra_socket *list, uint32_t count);

/* The number that every rank has.  Final once the bootstrap has its table. */
uint32_t sockets_common_count(const struct sockets *sockets, uint32_t size);

/* Whether any rank was given several interfaces.  Needs a list of each that is not empty. */
bool sockets_have_interfaces(const struct sockets *sockets, uint32_t size);

/* To rank 0, or from there to all ranks.  `sockets` is NULL on a rank with one thread. */
void sockets_send(struct sockets *sockets, struct links *links);
void sockets_on_message(struct sockets *sockets, struct links *links, uint32_t rank,
                        const uint8_t *bytes, size_t len);

#endif
