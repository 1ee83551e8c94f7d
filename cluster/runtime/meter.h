/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_METER_H
#define CLUSTER_RUNTIME_METER_H

/*
 * Turns a process's work and counters into metrics.  Rates and shares are ratios of sums that decay
 * over two seconds, or over two steps if that is longer.  No I/O; all structs start zeroed.
 */

#include <cluster/proto/metrics.h>
#include <cluster/runtime/step.h>
#include <cluster/util/usage.h>

enum { METER_STEPS = 256 }; /* from which the percentiles are taken */

enum meter_activity { METER_IDLE, METER_BLOCKED, METER_COMPUTING, METER_ACTIVITIES };

/* The recent growth of a counter. */
struct growth {
    double last, sum;
};

struct link_meter {
    struct rdt_conn conn;
    uint64_t read_ns;
    struct growth seconds, bytes, packets, lost;
};

/* The card that a process computes on. */
struct card_usage {
    char name[METRICS_CARD_MAX]; /* "": there is none */
    uint64_t used_len, memory_len;
    uint64_t busy_ns; /* since it was opened */
};

struct meter {
    struct card_usage card; /* the job keeps this up to date */
    enum meter_activity activity;
    uint64_t since_ns, read_ns;
    uint32_t readings;
    double activity_ns[METER_ACTIVITIES];
    double flops, flops_ns, staleness, gradients;
    double steps_s[METER_STEPS];
    uint64_t steps;
    struct growth seconds, cpu_s, joules, bytes_in, bytes_out, packets, lost, card_busy_s;
};

/* What the process does from now on. */
void meter_set_activity(struct meter *meter, enum meter_activity activity, uint64_t now_ns);

void meter_add_work(struct meter *meter, double flops, uint64_t busy_ns);
void meter_add_step(struct meter *meter, uint64_t taken_ns);
void meter_add_staleness(struct meter *meter, uint32_t steps);

/* Once a second, and more often at first, so that short runs have metrics too. */
bool meter_is_due(const struct meter *meter, uint64_t now_ns);

/* Fills in out->values and out->card.  The caller has filled in the links.  `ep` may be NULL. */
void meter_read(struct meter *meter, const struct usage *usage, const struct rdt_endpoint *ep,
                uint64_t now_ns, struct metrics *out);

/* Starts again when `conn` changes. */
struct link_metrics link_meter_read(struct link_meter *meter, const struct rdt_endpoint *ep,
                                    struct rdt_conn conn, uint32_t id, uint64_t now_ns);

#endif
