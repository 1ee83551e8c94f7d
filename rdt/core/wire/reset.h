/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_RESET_H
#define RDT_CORE_RESET_H

/*
 * "I know nothing of that connection": how a peer that has lost its memory says so.  RESET carries
 * a token that the two agreed on in the handshake, and that the endpoint can work out again from
 * its key, the CID of the packet that it does not know, and where that came from.
 *
 *     RESET   the token 16; the CID is that of the packet it answers
 */

#include <rdt/rdt.h>

#include "../util/keyed.h"
#include "handshake.h"

enum {
    RESET_BYTES = FRAME_PREFIX + HANDSHAKE_TOKEN,
    RESET_TRIGGER_MIN = 65, /* bytes of a datagram that may be answered: the answer is smaller */
};

/* What RESET says about the connection whose packets reach this endpoint from `peer` under `cid`.
 * Who asks from another address learns another token. */
void reset_token(const struct keyed *key, uint32_t cid, const struct rdt_addr *peer,
                 uint8_t out[HANDSHAKE_TOKEN]);

#endif
