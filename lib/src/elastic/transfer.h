/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_TRANSFER_H
#define LIB_ELASTIC_TRANSFER_H

/*
 * Brings a member up to date while the group goes on.  The follower names its history.  The donor
 * answers with numbered blocks: first a snapshot, which is empty if its log continues that
 * history, and then every later entry.  The coordinator numbers the transfers, and starts a new one
 * if a message may have been lost.
 *
 * If the entries that are left become longer than the snapshot, the donor drops them, and sends a
 * newer snapshot after the current block.  So it never keeps more than twice a snapshot's length,
 * the large blocks in files.  If that happens repeatedly the link is too slow, and the donor gives
 * up.
 *
 * A snapshot may have the end of the follower's pass in front of it (pass_ends.h).
 *
 * Only the sender's transport knows a rate, so the donor reports it for the longest block so far.
 *
 *     unasked -> sending -> over
 *        |        ^   |
 *        v        |   v
 *     needs snapshot <- overtaken
 */

#include "pass_ends.h"
#include "peer_message.h"
#include "update_log.h"

enum block_kind { BLOCK_ENTRY, BLOCK_SNAPSHOT, BLOCK_PASS_END, BLOCK_KINDS };

/* Starts zeroed. */
struct donor {
    struct pass_ends ends;
    struct elastic_passes wanted_ends; /* by the view */
    bool is_idle; /* set by the owner: its log has stopped growing, so a snapshot delays no work */
    uint32_t count;
    struct outgoing {
        enum {
            OUTGOING_UNASKED,
            OUTGOING_NEEDS_SNAPSHOT,
            OUTGOING_SENDING,
            OUTGOING_OVERTAKEN,
            OUTGOING_OVER
        } state;
        uint64_t transfer;
        uint32_t rank, id;
        uint64_t next, until;   /* positions of entries; `until` is 0 for only a snapshot */
        struct block *block;    /* being sent */
        struct block *pass_end; /* is sent before that, which is a snapshot; NULL: none */
        uint32_t asked_end;     /* 1 + the pass in which the follower waits; 0: none */
        uint32_t snapshot_pass; /* 1 + the pass of its latest snapshot; 0: none */
        uint64_t number;        /* of the block being sent */
        size_t sent_len;
        bool is_snapshot;
        bool is_held;          /* donor_prepare has begun it, and no request has come */
        uint64_t snapshot_len; /* of the latest; 0: none has been sent */
        uint32_t overtaken;    /* times since the follower last had everything */
        bool has_sent_rate;
        size_t rated_len;            /* of the longest block whose rate has been reported */
        size_t rating_len;           /* of the block whose rate is being read; 0: none */
        struct deliveries delivered; /* since that block began */
        struct deliveries reading;   /* of the peer's counters, which start again with each view */
    } list[ELASTIC_MEMBERS_MAX];
};

/* Keeps the transfers that the view continues.  NULL ends all. */
void donor_set_view(struct donor *donor, const struct elastic_view *view);

/* Makes the followers that the group does not wait for need a snapshot before they ask, once each.
 * It is sent only on request, and dropped if it is outdated or needless by then. */
void donor_prepare(struct donor *donor);

/* false: the message is malformed. */
bool donor_on_want(struct donor *donor, const struct update_log *log, struct wire_cursor *r);

bool donor_awaits_request(const struct donor *donor);
bool donor_needs_snapshot(const struct donor *donor);
void donor_on_snapshot(struct donor *donor, struct block *snapshot, uint64_t position,
                       uint32_t pass);

bool donor_needs_pass_end(const struct donor *donor, uint32_t pass);
void donor_on_pass_end(struct donor *donor, struct block *snapshot, uint64_t position,
                       uint32_t pass);

/* Whether the entry at this position, in this block, is still to be sent. */
bool donor_needs_entry(const struct donor *donor, uint64_t position, const struct block *block);
void donor_replace(struct donor *donor, const struct block *block, struct block *copy);

/* Sends what the links take, and gives up on a follower that is too far behind. */
void donor_advance(struct donor *donor, const struct update_log *log, struct peering *peering);

/* The first position that a transfer still needs; UINT64_MAX: none. */
uint64_t donor_needed(const struct donor *donor);

/* Starts zeroed. */
struct follower {
    uint64_t transfer; /* 0: none */
    uint32_t donor;    /* rank */
    uint64_t want_ns;  /* when to ask; UINT64_MAX: the donor has answered */
    uint64_t number;   /* of the next block */
    uint64_t backlog;  /* entries that the donor had after the last block */
    uint64_t rate_bps; /* as the donor has reported it, or 0 */
    bool expects_rate; /* a block has had several pieces, which the donor times */
    bool has_received_rate;
    struct incoming *incoming;
};

/* Continues a transfer with the same number.  0 ends it. */
void follower_set_transfer(struct follower *follower, uint64_t transfer, uint32_t donor);

/* The donor may not have its view yet, so this asks again until it answers.  `asked_end` is as in
 * struct outgoing. */
void follower_advance(struct follower *follower, struct history history, uint32_t asked_end,
                      struct peering *peering);

/* false: the message is malformed, or its block cannot be stored. */
bool follower_on_piece(struct follower *follower, const struct update_log *log,
                       struct wire_cursor *r);

/* The rate follows its block, so the transfer may have ended.  false: the message is malformed. */
bool follower_on_rate(struct follower *follower, struct wire_cursor *r);

/* On a slow downlink, the donor's rate arrives long after the snapshot, behind later entries.
 * Until then, the follower knows neither its link nor its backlog. */
bool follower_awaits_rate(const struct follower *follower);

/* The next block, with its reference, or NULL if that is not complete.  The end of a pass
 * also waits for the block after it. */
struct block *follower_next(struct follower *follower, enum block_kind *kind);

#endif
