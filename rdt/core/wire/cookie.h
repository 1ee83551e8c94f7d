/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_COOKIE_H
#define RDT_CORE_COOKIE_H

/*
 * What a server gives to an address that says it wants a connection, and forgets: who brings it
 * back receives what is sent to that address, so state may be spent on it.
 *
 *     COOKIE  period u32 | keyed hash of period, address, nonce and CID 16
 *
 * DESIGN: nothing is stored, whatever the number of askers.  Each period has a key of its own,
 * derived from one secret; a cookie of this period or of the one before is good.  Neither a clock
 * nor anything of the peer's takes part: the period counts the endpoint's own time.
 */

#include <rdt/rdt.h>

#include "../util/keyed.h"
#include "frame.h"

enum { COOKIE_BYTES = 20 };

#define COOKIE_PERIOD_NS 30000000000u

/* The INIT that it is for. */
struct cookie_subject {
    struct rdt_addr from;
    uint8_t nonce[FRAME_NONCE];
    uint32_t cid;
};

void cookie_make(const struct keyed *secret, const struct cookie_subject *subject, uint64_t now_ns,
                 uint8_t out[COOKIE_BYTES]);

/* Is it one that cookie_make gave for the same INIT, less than two periods ago? */
bool cookie_is_good(const struct keyed *secret, const struct cookie_subject *subject,
                    uint64_t now_ns, const uint8_t *cookie, size_t len);

#endif
