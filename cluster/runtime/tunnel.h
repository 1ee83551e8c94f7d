/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_TUNNEL_H
#define CLUSTER_RUNTIME_TUNNEL_H

/*
 * One end of the tunnel of --hosts.  It moves datagrams between an rdt endpoint on this machine and
 * a byte stream, whose format is in cluster/proto/tunnel_record.h.
 *
 * DESIGN: the stream is the standard input and output of the node's ssh, so it passes wherever the
 * login does.  Forwarding a TCP port would need the server's permission, and would open that port
 * to all users of the host.  The UDP socket here is connected to the endpoint, so the kernel
 * refuses datagrams from any other sender.  While the stream is full, the socket is not read, and
 * acts as the queue of a router.
 */

#include <cluster/proto/tunnel_record.h>
#include <rdt/rdt.h>

#include <poll.h>

enum { TUNNEL_POLLED = 2 };

enum tunnel_status { TUNNEL_OPEN, TUNNEL_ENDED, TUNNEL_MALFORMED };

struct tunnel; /* opaque */

/* The two descriptors are borrowed, and may be the same.  `source` is the IP from which the
 * endpoint will get the datagrams; a wildcard stands for loopback.  Returns NULL with errno. */
struct tunnel *tunnel_open(int input_fd, int output_fd, const struct rdt_addr *source);
void tunnel_close(struct tunnel *tunnel);

/* The address under which the endpoint knows the far side. */
struct rdt_addr tunnel_address(const struct tunnel *tunnel);

/* Names the address to which the endpoint is bound.  Any thread may call it.  Negative: errno. */
int tunnel_connect(const struct tunnel *tunnel, const struct rdt_addr *endpoint);

/* Call both in turn, with a poll between them.  The first entry is the input.  The output must not
 * block. */
void tunnel_prepare_poll(const struct tunnel *tunnel, struct pollfd polled[TUNNEL_POLLED]);
enum tunnel_status tunnel_on_polled(struct tunnel *tunnel,
                                    const struct pollfd polled[TUNNEL_POLLED]);

/* Whether some output still waits for the stream. */
bool tunnel_has_output(const struct tunnel *tunnel);

/* Reads once from `fd`, and makes that text the output, of which there must be none.  Returns false
 * at the end of the text. */
bool tunnel_collect_text(struct tunnel *tunnel, int fd);

/* The text that has arrived during the latest tunnel_on_polled.  It is not terminated. */
const char *tunnel_text(const struct tunnel *tunnel, size_t *len);

#endif
