/* SPDX-License-Identifier: MIT */
/*
 * The token of RESET; see reset.h.
 */
#include "reset.h"

#include "../util/bytes.h"

void reset_token(const struct keyed *key, uint32_t cid, const struct rdt_addr *peer,
                 uint8_t out[HANDSHAKE_TOKEN])
{
    uint8_t bytes[4 + sizeof peer->ip + 2];

    store_le32(bytes, cid);
    memcpy(bytes + 4, peer->ip, sizeof peer->ip);
    store_le16(bytes + 4 + sizeof peer->ip, peer->port);
    keyed_hash(key, bytes, sizeof bytes, out, HANDSHAKE_TOKEN);
}
