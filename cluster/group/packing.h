/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_GROUP_PACKING_H
#define CLUSTER_GROUP_PACKING_H

/*
 * Whether a member may pack the chunks that it sends, and the rate that decides if that pays.
 *
 * DESIGN: on a fast link, packing makes the CPU the limit and lowers the delivery rate.  One slow
 * moment could therefore start it for good.  So at high rates it *pauses* now and then, and the
 * rate during the latest pause counts if it is higher.
 */

#include <rdt/rdt.h>

#define PACKING_VARIABLE "GRADWIRE_PACK"
/* The format of the error message for an invalid value. */
#define PACKING_INVALID PACKING_VARIABLE " is \"%.20s\" (allowed: auto, on or off)"

/* Starts zeroed, apart from `is_allowed`. */
struct packing {
    bool is_allowed;
    uint64_t rate_bytes_per_s;
    uint64_t review_ns; /* when to read the rate again */
    bool is_paused;
    uint64_t pause_delivered_len, pause_delivery_ns; /* rdt's counters when it began */
    uint64_t next_pause_ns;                          /* in rdt's delivery_ns */
    uint64_t unpacked_bytes_per_s;
};

/* Takes the value of PACKING_VARIABLE, or NULL if it is not set.  false: it is invalid. */
bool packing_parse(bool *is_allowed, const char *setting, bool has_key);

/* Part of packing_rate: updates `rate_bytes_per_s` from the endpoint's statistics. */
void packing_on_stats(struct packing *packing, const struct rdt_stats *stats);

/* The argument for collective_set_packing_rate.  `ep` may be NULL. */
uint64_t packing_rate(struct packing *packing, const struct rdt_endpoint *ep, uint64_t now_ns);

#endif
