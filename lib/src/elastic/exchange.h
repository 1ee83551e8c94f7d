/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_EXCHANGE_H
#define LIB_ELASTIC_EXCHANGE_H

/*
 * DESIGN: the exchanges of one view, one after the other.  Each member sends its contribution to
 * all others, and the collective engine adds their vectors, with one operation for each bucket.  A
 * member can start an exchange only when it has finished the one before, so no two are ever more
 * than one exchange apart.
 *
 * At most EXCHANGE_WINDOW full buckets are in flight, and none finishes before every member has
 * started it.  That bounds the scratch memory, and what a member can receive early.  Nothing takes
 * effect until all buckets and contributions are there and the entry is in the log.
 *
 * If the view overlaps, a member may send buckets *early*: during its backward pass, before its
 * contribution.  Until that contribution it may retract them, which begins a further *attempt* in
 * which all members send their buckets again.  Each attempt has its own range of operations, and a
 * contribution names its sender's latest attempt.  So once all contributions are there, every
 * member knows which attempt counts.
 *
 * An exact gradient without overlap is added in place, in the block of its entry.  Otherwise the
 * member's own stays intact, and the entry gets the total, compressed if the view says so.  If the
 * exchange is abandoned, so is the step.  A delta has to survive that, so it stays encoded, passes
 * through the scratch memory, and its total is encoded again.  Every member encodes the same
 * floats.  Where totals travel in four bits, the member that encodes one adds its rounding error to
 * the next round's, or only a part of it if that round has much less weight.
 */

#include "outliers.h"
#include "peer_message.h"
#include "update_log.h"

#include <cluster/collective/collective.h>

enum {
    EXCHANGE_WINDOW = 4,
    EXCHANGE_ATTEMPTS_MAX = 16 /* nothing is sent early in the last */
};

/* A member's part in an exchange.  The vectors are borrowed until it has finished or is abandoned.
 */
struct offer {
    struct contribution contribution;
    const uint8_t *delta; /* CONTENT_DELTA; NULL: zeros */
    enum codec_kind codec;
    struct block *block; /* CONTENT_GRADIENT: for the entry; its total may be the first part */
    struct partial parts[TREE_PARTS_MAX];
    size_t parts_count;
    bool adds_in_order; /* then there is one part, whatever its leaves */
    size_t ready;       /* buckets of the parts or the delta */
    double peak;        /* of those of the parts, as in outliers.h */
};

/* Starts zeroed.  finished <= started <= finished + the window, and started <= offer.ready. */
struct exchange {
    struct collective *collective; /* NULL: closed */
    struct peering *peering;
    const struct elastic_view *view;
    const struct buckets *gradient_buckets, *round_buckets;
    struct update_log *log;
    uint32_t cuts[ELASTIC_MEMBERS_MAX + 1];
    /* In place of those if each member has one plain term; see subtrees_cut. */
    uint32_t layout_cuts[ELASTIC_MEMBERS_MAX + 1];
    bool has_layout_cuts;
    uint64_t position; /* of the current one */
    struct gathering {
        uint64_t present; /* a bit for each rank */
        uint64_t first_ns, last_ns;
        bool has_vector;  /* in any of them */
        uint32_t attempt; /* the highest that a member has named */
        struct contribution list[ELASTIC_MEMBERS_MAX];
        uint64_t has_peak; /* likewise a bit */
        double peaks[ELASTIC_MEMBERS_MAX];
    } gatherings[2];                         /* by the parity of the position */
    uint64_t confirmed[ELASTIC_MEMBERS_MAX]; /* each rank has finished the exchanges before this */
    bool is_started;                         /* this member has contributed to the current one */
    bool is_early;                           /* it has not, but has an offer with some buckets */
    uint32_t attempt;                        /* that `started` and `finished` belong to */
    bool must_announce_attempt;              /* this member has begun it by a retraction */
    struct offer offer;
    struct block *block;      /* of its entry; NULL until it is known whether that has a total */
    size_t started, finished; /* buckets */
    uint64_t operations;      /* of earlier exchanges and attempts */
    struct block *scratch;    /* (window, largest bucket); NULL until the first delta */
    struct block *residual;   /* (floats): of the totals that it encodes; NULL: none is kept */
    double residual_weight;   /* of the latest of those totals */
    bool has_failed;
    struct outliers outliers; /* also while it is closed */
};

/* Whether the gradients of this view travel in fine buckets, and are not added in place. */
bool exchange_uses_fine_buckets(const struct elastic_view *view);

/* The codec of a gradient's total in the entries of this view. */
enum codec_kind exchange_total_codec(const struct elastic_view *view);

/* All are borrowed, and this member is active in the view.  false: no memory. */
bool exchange_open(struct exchange *exchange, struct peering *peering,
                   const struct elastic_view *view, const struct buckets *gradient_buckets,
                   const struct buckets *round_buckets, struct update_log *log);
void exchange_close(struct exchange *exchange);

void exchange_on_contribution(struct exchange *exchange, struct wire_cursor *r);
void exchange_on_peak(struct exchange *exchange, struct wire_cursor *r);
void exchange_on_retraction(struct exchange *exchange, struct wire_cursor *r);
void exchange_on_chunk(struct exchange *exchange, const uint8_t *bytes, size_t len);
void exchange_on_confirmation(struct exchange *exchange, struct wire_cursor *r);

/* A contribution that awaits this member's, and when the first arrived.  NULL: there is none. */
const struct contribution *exchange_waiting(const struct exchange *exchange, uint64_t *since_ns);

/* Before exchange_start, which must get the same block and parts.  Call it again when more buckets
 * are ready.  Of the contribution, only the content counts. */
void exchange_send_early(struct exchange *exchange, const struct offer *offer);

/* Gives an early offer back, if there is one. */
void exchange_retract(struct exchange *exchange);

void exchange_start(struct exchange *exchange, const struct offer *offer);

/* Whether the current one waits for buckets that this member has not handed in. */
bool exchange_lacks_buckets(const struct exchange *exchange);

/* What has arrived of the current one's total. */
struct partial_total {
    struct block *block; /* borrowed; NULL: not all members have started */
    size_t offset;       /* of the total in it */
    size_t finished;     /* buckets, which no longer change */
    enum codec_kind codec;
    double weight; /* of all deltas */
};

struct partial_total exchange_partial_total(const struct exchange *exchange);

/* Part of exchange_advance.  A total is divided by its weight, so a short round would magnify the
 * rounding error of a long one. */
void exchange_fit_residual(struct exchange *exchange);

/* Sends what the windows allow.  true: there is more to do at once. */
bool exchange_advance(struct exchange *exchange);

/* After exchange_advance.  If the current one has finished, fills in the contributions, the codec
 * and the time since the last contribution arrived, and returns the block with the total. Otherwise
 * NULL. */
struct block *exchange_finish(struct exchange *exchange, struct entry *entry, uint64_t *wait_ns);

/* Whether the block of the latest entry is large, and will be free once the others confirm that
 * they have finished its exchange. */
bool exchange_awaits_confirmation(const struct exchange *exchange);

#endif
