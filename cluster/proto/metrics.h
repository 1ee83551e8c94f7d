/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_METRICS_H
#define CLUSTER_PROTO_METRICS_H

/* What a node measures about itself: the body of METRICS.  NAN means "not measured". */

#include <cluster/collective/route.h>
#include <cluster/util/bytes.h>

enum metric {
    METRIC_GFLOPS, /* while it computes */
    METRIC_STEP_P50_S,
    METRIC_STEP_P99_S,
    METRIC_WAIT_SHARE, /* of the time, in which it does not compute */
    METRIC_CPU_CORES,
    METRIC_RESIDENT_BYTES,
    METRIC_FREE_BYTES,
    METRIC_GOODPUT_IN, /* bytes a second, like the next */
    METRIC_GOODPUT_OUT,
    METRIC_RTT_S,
    METRIC_PACKET_LOSS,
    METRIC_STALENESS_STEPS,
    METRIC_POWER_WATTS,
    METRIC_ENERGY_JOULES,
    METRIC_BLOCKED_SHARE, /* the part of WAIT_SHARE in which it has work, but lacks data */
    METRIC_CARD_LOAD,     /* the share of the time in which its card is busy */
    METRIC_CARD_USED_BYTES,
    METRIC_CARD_MEMORY_BYTES,
    METRICS
};

enum {
    METRICS_LINKS_MAX = ROUTE_FULL_MAX + 1,
    METRICS_LINK_LEN = 24,
    METRICS_CARD_MAX = 96, /* of a name, with the NUL */
    METRICS_BODY_MAX = 4 * METRICS + 4 + METRICS_CARD_MAX + METRICS_LINK_LEN * METRICS_LINKS_MAX
};

/* The sending direction of one connection. */
struct link_metrics {
    uint32_t id; /* of the receiver; 0: the coordinator */
    float rtt_s, rtt_min_s, loss, goodput;
    float packets; /* on which `loss` is based */
};

struct metrics {
    double values[METRICS];
    uint32_t relayed_id;         /* a peer that it reaches only through the coordinator; 0: none */
    char card[METRICS_CARD_MAX]; /* its name, in any bytes; "": the node computes on CPUs */
    uint32_t links_count;
    struct link_metrics links[METRICS_LINKS_MAX];
};

/* Nothing is measured. */
void metrics_init(struct metrics *metrics);

size_t metrics_encode(const struct metrics *metrics, uint8_t out[METRICS_BODY_MAX]);

/* false: the length is wrong, or a value is out of range. */
bool metrics_decode(struct metrics *out, const uint8_t *body, size_t len);

#endif
