/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_INVITATION_H
#define CLUSTER_PROTO_INVITATION_H

/* The line that --hosts sends to the standard input of `gradwire-node --join -`: the key in
 * hexadecimal, and then the coordinator's numeric addresses, each after one space. */

#include <cluster/group/candidates.h>

enum { INVITATION_LINE_MAX = 2 * RDT_KEY_BYTES + CANDIDATES_MAX * (1 + RDT_ADDR_TEXT_MAX) + 1 };

struct invitation {
    uint8_t key[RDT_KEY_BYTES];
    struct rdt_addr addrs[CANDIDATES_MAX]; /* in the order in which to try them */
    size_t count;                          /* at least 1 */
};

/* The line has no newline in either function. */
void invitation_encode(const struct invitation *invitation, char line[INVITATION_LINE_MAX]);
bool invitation_decode(struct invitation *out, const char *line);

#endif
