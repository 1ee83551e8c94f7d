/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_PACKING_H
#define CLUSTER_GROUP_PACKING_H

/*
 * Decides when a member packs the chunks that it sends.
 *
 * DESIGN: packing pays while a link is the limit, and costs time while the CPU of either end is.
 * To the sender, a slow receiver looks like a slow link, so no estimate of the codec's speed can
 * tell them apart.  Instead the member alternates between packed and unpacked *phases*, and
 * compares their *goodput*: the unpacked bytes that far receivers (packer.h) acknowledge in a
 * second of sending.  Each comparison moves a score by one.  The phases of the mode that the score
 * favours double in length with each point, and those of the other mode are short trials.
 *
 * A phase is measured in *samples* of a minimum time and length, so a slow link has few trials.
 */

#include <cluster/collective/packer.h>
#include <cluster/group/peers.h>

#define PACKING_VARIABLE "GRADWIRE_PACK"
/* The format of the error message for an invalid value. */
#define PACKING_INVALID PACKING_VARIABLE " is \"%.20s\" (allowed: auto, on or off)"

enum { PACKING_SAMPLES_KEPT = 5 };

enum packing_mode {
    PACKING_OFF,
    PACKING_ON,
    PACKING_PADDED /* see cluster/collective/padding.h */
};

struct packing_phase {
    bool is_unpacked;
    uint64_t earlier_len;            /* still in flight from the previous phase, and not measured */
    uint64_t unpacked_len, sent_len; /* the packer's counters when it began */
    uint64_t backlog_sum_len,
        reviews_count;          /* their quotient is the mean of unacknowledged bytes */
    struct deliveries measured; /* its whole samples */
    struct deliveries sample;   /* the unfinished one */
    uint64_t samples_count;
    double rates[PACKING_SAMPLES_KEPT]; /* of the latest samples, in bytes a second as sent */
};

/* Starts zeroed, apart from `mode`. */
struct packing {
    enum packing_mode mode;
    struct packer packer;
    int score;      /* negative: packing has not paid */
    bool is_steady; /* the rates of the latest samples have been alike */
    struct packing_phase phase;
    /* In bytes a second as sent, or 0 if unknown: now, and at best in the latest phase of each
     * mode. */
    double latest_rate, packed_rate, unpacked_rate;
    double expansion;   /* unpacked bytes for each byte that the latest packed phase sent */
    uint64_t review_ns; /* when to read the deliveries again */
    struct deliveries readings[PEERS_MAX]; /* at the latest review, by the peer's index */
};

/* Takes the value of PACKING_VARIABLE, or NULL if it is not set.  false: it is invalid. */
bool packing_parse(enum packing_mode *mode, const char *setting, bool has_key);

/* Part of packing_review: takes what far receivers have acknowledged since the previous call, and
 * the bytes that are unacknowledged now. */
void packing_on_deliveries(struct packing *packing, struct deliveries fresh, uint64_t backlog_len);

/* Updates the packer and returns it for collective_set_packer, or NULL if packing is not allowed
 * or all peers share memory.  Call it often while collectives send. */
struct packer *packing_review(struct packing *packing, struct peers *peers);

#endif
