/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_PROBE_H
#define CLUSTER_PROTO_PROBE_H

/* Limits of the test traffic of `gradwire-node --doctor`: docs/protocol.md, "Inspection". */

#include <stdint.h>

enum {
    PROBE_LEN_MAX = 16 << 10, /* body of PROBE and PROBED */
    PROBE_BULK_IDLE = 2048,   /* probes per direction for the rate, */
    PROBE_BULK_BUSY = 256,    /* and while a job is running */
    PROBE_OTHERS = 640        /* probes for the MTU, the loss and the final counters */
};

/* Added to the datagram size in PROBED if the path to the node drops GSO batches. */
enum { PROBED_DROPS_BATCHES = 1 << 30 };

/* PROBE_LEN_MAX zeros, valid for ever. */
const uint8_t *probe_padding(void);

#endif
