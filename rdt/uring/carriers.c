/* SPDX-License-Identifier: MIT */
#include "carriers.h"

#include <errno.h>

enum {
    TAKEN_PER_WAIT = 1 << 19, /* bytes: so that acknowledgements leave between them */
    ERRORS_PER_WAIT = 256,    /* taken from the socket's error queue */
    PORT_TRIES = 32,          /* to find a port that is free for both UDP and TCP */
};

/* ---------- open and close ---------- */

void carriers_init(struct carriers *c, struct udp_socket *socket, struct sender *sender,
                   struct receiver *receiver, struct coalesce *coalesce)
{
    *c = (struct carriers){.socket = socket,
                           .sender = sender,
                           .receiver = receiver,
                           .coalesce = coalesce,
                           .sharing.fd = -1};
}

static int open_sockets(struct carriers *c, const struct udp_socket_config *config,
                        enum tcp_mode tcp, enum refusal *what)
{
    for (int tries = 1;; tries++) {
        int err = udp_open(c->socket, config);

        *what = REFUSAL_SOCKET;
        if (err || tcp == TCP_MODE_OFF)
            return err;
        err = tcp_open(&c->tcp, c->socket, tcp == TCP_MODE_LISTEN);
        if (!err)
            return 0;
        *what = REFUSAL_TCP;
        if (errno != EADDRINUSE || config->bind.port != 0 || tries == PORT_TRIES)
            return err;
        udp_close(c->socket);
    }
}

int carriers_open(struct carriers *c, const struct udp_socket_config *config, struct loop_mode mode,
                  enum refusal *what)
{
    const int err = open_sockets(c, config, mode.tcp, what);

    return err ? err : sharing_open(&c->sharing, mode, config);
}

void carriers_close(struct carriers *c)
{
    sharing_close(&c->sharing);
    tcp_close(c->tcp);
    udp_close(c->socket);
}

/* ---------- send ---------- */

void *carriers_train_buffer(struct carriers *c, size_t *cap)
{
    return sharing_flush(&c->sharing) ? sender_buffer(c->sender, cap) : NULL;
}

static size_t count_datagrams(size_t len, size_t segment_len)
{
    return len > segment_len ? (len - 1) / segment_len + 1 : 1;
}

/* Returns false if the batch is for UDP. */
static bool send_by_tcp(struct carriers *c, const struct rdt_train *train)
{
    struct sender_stats *stats = &c->sender->stats;
    size_t cap;
    const enum tcp_outcome outcome =
        tcp_send(c->tcp, train, sender_buffer(c->sender, &cap), loop_now());

    if (outcome == TCP_USE_UDP)
        return false;
    stats->trains++;
    if (outcome == TCP_SENT)
        stats->datagrams += count_datagrams(train->len, train->segment_len);
    else
        stats->errors += count_datagrams(train->len, train->segment_len);
    return true;
}

void carriers_send_train(struct carriers *c, const struct rdt_train *train)
{
    size_t cap;

    if (c->sharing.role == SHARING_TO_PRIMARY)
        sharing_mark(train, sender_buffer(c->sender, &cap));
    if (c->sharing.role == SHARING_SECONDARY) {
        sharing_send(&c->sharing, train, sender_buffer(c->sender, &cap));
        c->sender->stats.trains++;
        c->sender->stats.datagrams += count_datagrams(train->len, train->segment_len);
    } else if (!c->tcp || !send_by_tcp(c, train)) {
        sender_send(c->sender, train);
    }
}

/* The secondary endpoint's batches go first, so that bulk data of the primary does not delay them.
 * They leave half of the buffers to the primary. */
void carriers_send_for_secondary(struct carriers *c)
{
    for (uint32_t i = 0; 2 * i < c->sender->slot_count; i++) {
        size_t cap;
        struct rdt_train train;
        void *buffer = carriers_train_buffer(c, &cap);

        if (!buffer || !sharing_next_outgoing(&c->sharing, buffer, cap, &train))
            return;
        carriers_send_train(c, &train);
    }
}

bool carriers_next_narrow(struct carriers *c, struct rdt_addr *peer, uint32_t *datagram_bytes)
{
    if (c->sharing.role == SHARING_SECONDARY)
        return sharing_next_narrow(&c->sharing, peer, datagram_bytes);
    if (c->tcp && tcp_next_narrow(c->tcp, peer)) {
        *datagram_bytes = TCP_DATAGRAM_MAX;
        return true;
    }
    if (!c->sender->is_narrow)
        return false;
    c->sender->is_narrow = false;
    *peer = c->sender->narrow;
    *datagram_bytes = rdt_uring_route_datagram(peer);
    return true;
}

bool carriers_next_unreachable(struct carriers *c, struct rdt_arrival *out)
{
    if (c->sharing.role == SHARING_SECONDARY)
        return sharing_next_unreachable(&c->sharing, out);
    while (c->socket->has_errors && c->errors_taken < ERRORS_PER_WAIT) {
        struct rdt_arrival error = {.bytes = c->quoted, .len = sizeof c->quoted};
        const enum udp_error kind = udp_next_error(c->socket, &error);

        if (kind == UDP_ERROR_NONE) {
            c->socket->has_errors = false;
            break;
        }
        c->errors_taken++;
        c->receiver->paused = false; /* what ended the receive is gone */
        c->has_met_closed_port = c->has_met_closed_port || kind == UDP_ERROR_PORT;
        if (kind == UDP_ERROR_PORT && (!c->tcp || tcp_on_unreachable(c->tcp, &error.from))) {
            sharing_report_unreachable(&c->sharing, &error);
            *out = error;
            return true;
        }
    }
    return false;
}

/* ---------- receive ---------- */

/* true: receiver.train has datagrams. */
static bool find_udp_datagrams(struct carriers *c)
{
    while (c->receiver->train.rest.len == 0) {
        receiver_release(c->receiver);
        if (c->taken >= TAKEN_PER_WAIT || !receiver_next_train(c->receiver))
            return false;
        const size_t skipped = c->tcp ? tcp_on_udp(c->tcp, &c->receiver->train) : 0;

        if (skipped > 0)
            receiver_consume(c->receiver, skipped);
        if (sharing_divert(&c->sharing, &c->receiver->train)) {
            c->taken += c->receiver->train.rest.len;
            receiver_consume(c->receiver, c->receiver->train.rest.len);
        }
    }
    return true;
}

/* true: `record` has datagrams. */
static bool find_record(struct carriers *c)
{
    if (c->sharing.role == SHARING_SECONDARY) {
        if (c->taken >= TAKEN_PER_WAIT || !sharing_next_batch(&c->sharing, &c->record))
            return false;
        c->taken += c->record.rest.len;
        return true;
    }
    while (c->tcp && tcp_next(c->tcp, &c->record)) {
        if (!sharing_divert(&c->sharing, &c->record))
            return true;
        c->record.rest.len = 0;
    }
    return false;
}

const struct open_train *carriers_find_datagrams(struct carriers *c)
{
    if (c->record.rest.len > 0)
        return &c->record;
    if (find_udp_datagrams(c))
        return &c->receiver->train;
    if (!find_record(c))
        return NULL;
    c->receiver->stats.completions++;
    c->receiver->stats.datagrams += count_datagrams(c->record.rest.len, c->record.segment_len);
    return &c->record;
}

bool carriers_has_input(const struct carriers *c)
{
    return !receiver_is_empty(c->receiver) || (c->tcp && tcp_has_input(c->tcp)) ||
           c->record.rest.len > 0 || c->sharing.received.kind != PARCEL_NONE;
}

void carriers_consume(struct carriers *c, size_t len)
{
    if (c->record.rest.len > 0) {
        c->record.rest.bytes = (uint8_t *)c->record.rest.bytes + len;
        c->record.rest.len -= len;
        return;
    }
    receiver_consume(c->receiver, len);
    c->taken += len;
    coalesce_on_datagrams(c->coalesce, len, c->receiver->train.segment_len);
}

void carriers_on_waited(struct carriers *c, bool was_woken)
{
    c->taken = 0;
    c->errors_taken = 0;
    if (c->tcp)
        tcp_on_waited(c->tcp, was_woken);
}
