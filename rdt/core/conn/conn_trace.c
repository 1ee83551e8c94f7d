/* SPDX-License-Identifier: MIT */
/*
 * What rdt_config.trace is told of a connection.  Only called when there is somebody to tell.
 */
#include "conn.h"

#include <assert.h>

static const char *const state_names[] = {
    [CONN_FREE] = "free",           [CONN_CONNECTING] = "connecting",
    [CONN_ACCEPTING] = "accepting", [CONN_OPEN] = "open",
    [CONN_FLUSHING] = "flushing",   [CONN_CLOSING] = "closing",
    [CONN_DRAINING] = "draining",   [CONN_DEAD] = "dead",
};

static struct rdt_trace begin(const struct conn *c, enum rdt_trace_kind kind)
{
    return (struct rdt_trace){.kind = kind,
                              .conn = {.slot = c->slot, .generation = c->generation},
                              .now_ns = *c->env->now_ns};
}

static void tell(const struct conn *c, const struct rdt_trace *event)
{
    assert(c->env->config.trace);
    c->env->config.trace(c->env->config.trace_ctx, event);
}

void conn_trace_packet(const struct conn *c, enum rdt_trace_kind kind, const struct frame *frame,
                       size_t bytes)
{
    struct rdt_trace event = begin(c, kind);

    event.seq = frame->seq;
    event.bytes = (uint32_t)bytes;
    event.type = frame->type;
    event.flags = frame->flags;
    event.channel = frame->channel;
    tell(c, &event);
}

void conn_trace_record(const struct conn *c, enum rdt_trace_kind kind,
                       const struct sent_record *record)
{
    struct rdt_trace event = begin(c, kind);

    event.seq = record->seq;
    event.bytes = record->bytes;
    event.late = kind == RDT_TRACE_ACKED && record->state == SENT_LOST;
    event.rtt_latest_ns = event.now_ns - record->sent_ns;
    tell(c, &event);
}

void conn_trace_metrics(const struct conn *c)
{
    struct rdt_trace event = begin(c, RDT_TRACE_METRICS);
    const struct cc_status status = cc_status(&c->cc);

    event.state_to = status.mode;
    event.flags = status.corrections;
    if (conn_policer_rate(c) > 0)
        event.flags |= RDT_CORRECTION_POLICER;
    event.cwnd_bytes = c->cc.cwnd_bytes;
    event.in_flight_bytes = c->sent.in_flight_bytes;
    event.pacing_bps = c->cc.pacing_bps;
    event.rtt_latest_ns = c->rtt.latest_ns;
    event.rtt_smoothed_ns = c->rtt.smoothed_ns;
    event.rtt_var_ns = c->rtt.var_ns;
    event.rtt_min_ns = c->rtt.min_ns;
    event.pto_count = c->pto_count;
    tell(c, &event);
}

void conn_trace_state(const struct conn *c, enum conn_state from, enum conn_state to)
{
    struct rdt_trace event = begin(c, RDT_TRACE_STATE);

    event.state_from = state_names[from];
    event.state_to = state_names[to];
    tell(c, &event);
}

void conn_trace_mtu(const struct conn *c, uint32_t from)
{
    struct rdt_trace event = begin(c, RDT_TRACE_MTU);

    event.mtu_from = from;
    event.bytes = c->datagram;
    tell(c, &event);
}
