/* SPDX-License-Identifier: MIT */
#ifndef NETEM_RECORD_UDP_H
#define NETEM_RECORD_UDP_H

/*
 * A non-blocking socket for the recorder's packets, over IPv4 and IPv6.  Arrival times come from
 * the kernel, so they do not depend on when this process runs.
 */

#include "packet.h"

#include <rdt/rdt.h>

struct udp {
    int fd;
    int family;
};

struct udp_path {
    struct rdt_addr peer;
    uint8_t local_ip[16]; /* A NAT passes only replies from the address that was asked. */
    bool has_local_ip;
};

struct udp_arrival {
    struct packet packet;
    size_t len;
    struct udp_path path;
    int64_t time_us; /* as udp_now_us */
};

int64_t udp_now_us(void);

/* Binds to `local`, whose port it sets if that was 0.  On failure, errno has the reason. */
bool udp_open(struct udp *udp, struct rdt_addr *local);

/* Returns false if the socket is full.  Any other failure is a loss, as on the path. */
bool udp_send(const struct udp *udp, const struct udp_path *path, const struct packet *packet,
              size_t len);

/* Reads one datagram.  Returns false if there was none, or if it was not a valid packet. */
bool udp_receive(const struct udp *udp, struct udp_arrival *out);

/* Waits for a datagram, a signal or the timeout. */
void udp_wait(const struct udp *udp, int64_t timeout_us);

#endif
