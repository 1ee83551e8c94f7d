/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_EXCHANGE_H
#define LIB_ELASTIC_EXCHANGE_H

/*
 * The exchanges of one view, one after the other.  Each member sends its contribution to all
 * others, and the collective engine adds their vectors.  A member can start an exchange only when
 * it has finished the one before, so no two are ever more than one exchange apart.
 */

#include "peer_message.h"
#include "update_log.h"

#include <cluster/collective/collective.h>

/* A member's part in an exchange.  The vectors are borrowed until it has finished or is abandoned.
 */
struct offer {
    struct contribution contribution;
    const float *delta;                   /* CONTENT_DELTA; NULL: zeros */
    struct partial parts[TREE_PARTS_MAX]; /* CONTENT_GRADIENT */
    size_t parts_count;
};

/* Starts zeroed. */
struct exchange {
    struct collective *collective; /* NULL: closed */
    struct peering *peering;
    const struct elastic_view *view;
    size_t floats;
    uint32_t cuts[ELASTIC_MEMBERS_MAX + 1];
    uint64_t position; /* of the current one */
    struct gathering {
        uint64_t present; /* a bit for each rank */
        uint64_t first_ns, last_ns;
        struct contribution list[ELASTIC_MEMBERS_MAX];
    } gatherings[2];     /* by the parity of the position */
    struct block *block; /* of the current one; NULL: this member has not started it */
    bool has_failed;
};

/* The view is borrowed, and this member is active in it.  false: no memory. */
bool exchange_open(struct exchange *exchange, struct peering *peering,
                   const struct elastic_view *view, size_t floats);
void exchange_close(struct exchange *exchange);

void exchange_on_contribution(struct exchange *exchange, struct wire_cursor *r);
void exchange_on_chunk(struct exchange *exchange, const uint8_t *bytes, size_t len);

/* A contribution that awaits this member's, and when the first arrived.  NULL: there is none. */
const struct contribution *exchange_waiting(const struct exchange *exchange, uint64_t *since_ns);

void exchange_start(struct exchange *exchange, struct update_log *log, const struct offer *offer);

/* Sends what the window allows.  true: there is more to do at once. */
bool exchange_advance(struct exchange *exchange);

/* If the current one has finished, fills in the contributions and the time since the last of them
 * arrived, and returns the block with the total.  Otherwise NULL. */
struct block *exchange_finish(struct exchange *exchange, struct entry *entry, uint64_t *wait_ns);

#endif
