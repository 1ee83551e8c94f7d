/* SPDX-License-Identifier: MIT */
#include "sim_transfer.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum {
    IP_UDP_BYTES = 28,
    DATAGRAM_MAX = 1472,
    RECEIVE_BUFFER_BYTES = 8 << 20,
    BODY_SHIFTS = 251, /* message n starts n % BODY_SHIFTS bytes into the content */
    BIN_NS = 100000,
    BINS = 100000, /* the last one holds all queue delays from 10 s on */
};

/* A posted buffer.  Its pages are touched only when bytes arrive. */
struct buffer {
    struct buffer *next;
    bool is_posted;
    uint8_t bytes[];
};

struct transfer {
    struct sim_pair sim;
    size_t message_len;
    uint8_t *content;
    struct buffer *buffers;
    uint64_t sent_count;
    uint64_t received_count;
    bool is_measuring;
    uint64_t last_delivery_ns;
    struct transfer_result result;
    uint64_t queue_delay_sum_ns;
    uint64_t queue_delay_count;
    uint32_t queue_delay_bins[BINS];
};

static void fill_send_queue(struct transfer *t)
{
    for (;; t->sent_count++) {
        const struct rdt_message message = {.body = t->content + t->sent_count % BODY_SHIFTS,
                                            .body_len = t->message_len,
                                            .channel = 1,
                                            .ordered = true,
                                            .tag = t->sent_count};

        if (rdt_send(t->sim.ep[0], t->sim.conn[0], &message, t->sim.now_ns) != RDT_OK)
            return;
    }
}

static void on_offer(struct transfer *t, const struct rdt_event *event)
{
    struct buffer *buffer = t->buffers;

    while (buffer && buffer->is_posted)
        buffer = buffer->next;
    if (!buffer) {
        buffer = malloc(sizeof *buffer + t->message_len);
        ck_assert_ptr_nonnull(buffer);
        buffer->next = t->buffers;
        t->buffers = buffer;
    }
    const struct rdt_landing landing = {.buf = buffer->bytes,
                                        .cap = t->message_len,
                                        .tag = event->tag,
                                        .channel = event->channel,
                                        .user = buffer};

    buffer->is_posted = true;
    ck_assert_int_eq(rdt_post(t->sim.ep[1], event->conn, &landing, t->sim.now_ns), 0);
}

static void end_wait(struct transfer *t)
{
    const uint64_t wait_ns = t->sim.now_ns - t->last_delivery_ns;

    if (wait_ns > t->result.longest_wait_ns)
        t->result.longest_wait_ns = wait_ns;
    t->last_delivery_ns = t->sim.now_ns;
}

static void on_message(struct transfer *t, const struct rdt_event *event)
{
    const uint8_t *expected = t->content + t->received_count % BODY_SHIFTS;

    if (event->tag != t->received_count || event->len != t->message_len ||
        memcmp(event->bytes, expected, event->len) != 0)
        ck_abort_msg("message %llu is wrong or out of order", (unsigned long long)event->tag);
    t->received_count++;
    if (event->pooled)
        rdt_release(t->sim.ep[1], event->bytes, t->sim.now_ns);
    else
        ((struct buffer *)event->user)->is_posted = false;
    if (t->is_measuring) {
        t->result.delivered_bytes += event->len;
        end_wait(t);
    }
}

static void on_event(struct sim_pair *sim, int side, const struct rdt_event *event, void *ctx)
{
    (void)sim;
    if (side == 0 && event->kind == RDT_EV_WRITABLE)
        fill_send_queue(ctx);
    else if (event->kind == RDT_EV_OFFER)
        on_offer(ctx, event);
    else if (event->kind == RDT_EV_MESSAGE)
        on_message(ctx, event);
}

static bool on_datagram(struct sim_pair *sim, int side, struct rdt_arrival *datagram, void *ctx)
{
    struct transfer *t = ctx;

    if (t->is_measuring && side == 0) {
        const uint64_t delay_ns = rdt_link_queue_delay(sim->link[0], sim->now_ns);
        const uint64_t bin = (delay_ns + BIN_NS - 1) / BIN_NS;

        t->result.sent_bytes += datagram->len + IP_UDP_BYTES;
        t->queue_delay_sum_ns += delay_ns;
        t->queue_delay_count++;
        t->queue_delay_bins[bin < BINS ? bin : BINS - 1]++;
    } else if (t->is_measuring) {
        t->result.returned_bytes += datagram->len + IP_UDP_BYTES;
    }
    return true;
}

static void connect_pair(struct transfer *t, const struct transfer_config *config)
{
    struct rdt_config endpoint = config->endpoint;

    endpoint.send_fifo = true;
    if (endpoint.dead_ns == 0)
        endpoint.dead_ns = SIM_S(60);
    if (endpoint.datagram_max == 0)
        endpoint.datagram_max = DATAGRAM_MAX;
    if (endpoint.receive_buffer_bytes == 0)
        endpoint.receive_buffer_bytes = RECEIVE_BUFFER_BYTES;
    const struct sim_config pair = {
        .endpoint = {endpoint, endpoint},
        .app = {.on_event = on_event, .on_datagram = on_datagram, .ctx = t},
        .seed = config->seed,
        .start_ns = SIM_S(1),
        .uses_default_allocator = true,
    };

    sim_open(&t->sim, &pair);
    sim_follow(&t->sim, 0, config->forward, config->files);
    sim_follow(&t->sim, 1, config->back, config->files);
    sim_connected(&t->sim);
}

static void summarize_queue_delay(struct transfer *t)
{
    uint64_t count = 0;

    for (uint64_t bin = 0; 100 * count < 95 * t->queue_delay_count; bin++) {
        count += t->queue_delay_bins[bin];
        t->result.queue_delay_p95_ns = bin * BIN_NS;
    }
    if (t->queue_delay_count > 0)
        t->result.queue_delay_mean_ns = t->queue_delay_sum_ns / t->queue_delay_count;
}

static uint64_t longest_span_ns(const struct transfer *t, const struct transfer_config *config)
{
    const uint64_t until_ns = t->sim.now_ns + (uint64_t)(config->seconds * 1e9);
    uint64_t span_ns = 0;

    for (uint64_t from_ns = t->sim.now_ns; from_ns + span_ns < until_ns;) {
        if (rdt_link_capacity(t->sim.link[0], from_ns, from_ns + span_ns) < config->span_bytes)
            span_ns += SIM_MS(10);
        else
            from_ns += SIM_MS(10);
    }
    return span_ns;
}

static void measure(struct transfer *t, double seconds)
{
    struct transfer_result *result = &t->result;
    const uint64_t until_ns = t->sim.now_ns + (uint64_t)(seconds * 1e9);
    const uint64_t capacity = rdt_link_capacity(t->sim.link[0], t->sim.now_ns, until_ns);

    t->is_measuring = true;
    t->last_delivery_ns = t->sim.now_ns;
    sim_run(&t->sim, until_ns);
    end_wait(t);
    summarize_queue_delay(t);
    result->goodput_mbit = (double)result->delivered_bytes * 8e-6 / seconds;
    result->capacity_mbit = capacity == UINT64_MAX ? 0 : (double)capacity * 8e-6 / seconds;
    result->is_closed = t->sim.is_closed[0] || t->sim.is_closed[1];
    result->sender.size = sizeof result->sender;
    if (!result->is_closed)
        ck_assert_int_eq(rdt_conn_stats(t->sim.ep[0], t->sim.conn[0], &result->sender), 0);
}

struct transfer_result transfer_run(const struct transfer_config *config)
{
    struct transfer *t = calloc(1, sizeof *t);
    struct transfer_result result;

    ck_assert_ptr_nonnull(t);
    t->message_len = config->message_len;
    t->content = malloc(t->message_len + BODY_SHIFTS);
    ck_assert_ptr_nonnull(t->content);
    sim_fill(t->content, t->message_len + BODY_SHIFTS, config->seed);
    connect_pair(t, config);
    fill_send_queue(t);
    sim_run(&t->sim, t->sim.now_ns + (uint64_t)(config->warm_up_s * 1e9));
    t->result.longest_span_ns = longest_span_ns(t, config);
    measure(t, config->seconds);
    result = t->result;

    sim_close(&t->sim);
    while (t->buffers) {
        struct buffer *next = t->buffers->next;

        free(t->buffers);
        t->buffers = next;
    }
    free(t->content);
    free(t);
    return result;
}
