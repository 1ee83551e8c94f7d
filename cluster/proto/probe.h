/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_PROBE_H
#define CLUSTER_PROTO_PROBE_H

/* Limits of the test traffic of `gradwire-node --doctor`: docs/protocol.md, "Inspection". */

#include <stdint.h>

enum {
    PROBE_LEN_MAX = 16 << 10, /* body of PROBE and PROBED */
    PROBE_BULK_IDLE = 2048,   /* probes per direction for the rate, */
    PROBE_BULK_BUSY = 256,    /* and while a job is running */
    PROBE_OTHERS = 640        /* probes for the MTU and the loss */
};

/* The body length of each PROBE in a round of `round_len` bytes.  An echo starts only when a whole
 * PROBE has arrived, so a round must consist of several. */
uint32_t probe_len(uint32_t round_len);

/* PROBE_LEN_MAX zeros, valid for ever. */
const uint8_t *probe_padding(void);

#endif
