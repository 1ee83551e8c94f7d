/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: a send does not wait for room, so each completes within the port_enter that submits it.
 * One that finds the socket full is handed in again as a patient one: its completion then means
 * that there is room, and until then no buffer is given out, so the core holds its datagrams back
 * instead of losing them.
 *
 * A train that the kernel does not take as a whole leaves in pieces, by sendmmsg at once.  Where
 * the socket becomes full between two of them, the next piece waits for room like a train.
 * Everything else that the kernel refuses is lost: the core hears no acknowledgement, sends less
 * and less often, and repeats it.
 *
 * With icmp_errors, a send also fails when an ICMP error about any earlier datagram is pending.  It
 * is tried again, in pieces, so that a peer that is gone causes no loss to the others.
 */
#include "sender.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum {
    TRAIN_BYTES = 65536,
    TRAIN_STRIDE = TRAIN_BYTES + 192, /* a power of two would put all trains into one cache set */
    REFUSALS_MAX = 2,                 /* pieces in a train, then the rest of it is given up */
    RETRIES_MAX = 3, /* of a train that may have failed for an earlier datagram's error */
};

struct send_slot {
    struct udp_send send;
    size_t segment_len;
    uint32_t segments;
    uint32_t sent;
    uint32_t refused; /* pieces */
    uint32_t retries;
    bool lent;    /* its body is the application's */
    bool patient; /* handed in again, waiting for room in the socket */
    bool in_pieces;
    int train_error; /* what the kernel said to the whole train, if anything */
    size_t behind;   /* bytes after the piece that waits */
};

int sender_open(struct sender *s, struct udp_socket *socket, uint32_t slots)
{
    int err;

    memset(s, 0, sizeof *s);
    s->socket = socket;
    err = pages_open(&s->pages, (size_t)slots * TRAIN_STRIDE);
    s->slots = calloc(slots, sizeof *s->slots);
    s->free_slots = calloc(slots, sizeof *s->free_slots);
    s->slot_count = slots;
    if (err || !s->slots || !s->free_slots) {
        sender_close(s);
        return RDT_ENOMEM;
    }
    for (uint32_t i = 0; i < slots; i++)
        s->free_slots[i] = slots - 1 - i;
    s->free_count = slots;
    return 0;
}

void sender_close(struct sender *s)
{
    pages_close(&s->pages);
    free(s->free_slots);
    free(s->slots);
    memset(s, 0, sizeof *s);
}

void *sender_buffer(const struct sender *s, size_t *cap)
{
    if (s->free_count == 0 || s->stalled > 0)
        return NULL;
    *cap = TRAIN_BYTES;
    return s->pages.memory + (size_t)s->free_slots[s->free_count - 1] * TRAIN_STRIDE;
}

static void give_back_body(struct sender *s, uint32_t index)
{
    s->lent -= s->slots[index].lent;
    s->slots[index].lent = false;
}

static void keep_body(struct sender *s, uint32_t index)
{
    if (s->slots[index].lent)
        udp_send_unite(&s->slots[index].send);
    give_back_body(s, index);
}

static void free_slot(struct sender *s, uint32_t index)
{
    give_back_body(s, index);
    assert(s->free_count < s->slot_count);
    s->free_slots[s->free_count++] = index;
}

/* The slot's train is over: what was not sent is lost. */
static void finish(struct sender *s, uint32_t index)
{
    const struct send_slot *slot = &s->slots[index];

    assert(slot->sent <= slot->segments);
    s->stats.trains++;
    s->stats.datagrams += slot->sent;
    s->stats.errors += slot->segments - slot->sent;
    s->stats.in_pieces += slot->in_pieces;
    free_slot(s, index);
}

static void submit(struct sender *s, uint32_t index)
{
    const struct send_slot *slot = &s->slots[index];

    if (port_send(s->port, index, &slot->send.header, slot->patient))
        return;
    s->stalled -= slot->patient; /* the datagrams are lost, the next port_enter says why */
    finish(s, index);
}

static void wait_for_room(struct sender *s, uint32_t index)
{
    keep_body(s, index);
    s->slots[index].patient = true;
    s->stalled++;
    s->stats.stalls++;
    submit(s, index);
}

static void on_refused(struct sender *s, uint32_t index, int error)
{
    /* A socket without icmp_errors sees neither: an ICMP error, and a drop by a full queue. */
    if (s->socket->icmp_errors && (error == ECONNREFUSED || error == ENOBUFS))
        return;
    if (error != EMSGSIZE) {
        s->stats.last_error = error;
        return;
    }
    s->is_narrow = true;
    s->narrow = udp_addr_of_name(&s->slots[index].send.to);
}

/* Notes a failed send.  true: the error may be an earlier datagram's, so try again. */
static bool should_retry(struct sender *s, uint32_t index, int error)
{
    if (!s->socket->icmp_errors || error == ENOBUFS)
        return false;
    s->socket->has_errors = true;
    return s->slots[index].segment_len > 0 && s->slots[index].retries++ < RETRIES_MAX;
}

/* ---------- pieces ---------- */

/*
 * Pieces pass where the train did not: it is the segmentation, not the address.  Either this device
 * or kernel does not do it at all, or not for so many.  Where a piece was refused, too, it may be
 * their size.
 */
static void learn(struct udp_socket *socket, const struct send_slot *slot)
{
    if (slot->sent == 0 || slot->refused > 0 ||
        (slot->train_error != EIO && slot->train_error != EINVAL))
        return;
    if (slot->segments > UDP_SEGMENTS_SAFE)
        socket->segments_max = UDP_SEGMENTS_SAFE;
    else
        socket->gso = false;
}

static void piece_waits(struct sender *s, uint32_t index)
{
    struct send_slot *slot = &s->slots[index];
    struct iovec *bytes = &slot->send.bytes;

    slot->behind = bytes->iov_len > slot->segment_len ? bytes->iov_len - slot->segment_len : 0;
    bytes->iov_len -= slot->behind;
    wait_for_room(s, index);
}

static void go_on_in_pieces(struct sender *s, uint32_t index)
{
    struct send_slot *slot = &s->slots[index];
    struct iovec *bytes = &slot->send.bytes;

    while (slot->refused < REFUSALS_MAX) {
        slot->sent += (uint32_t)udp_send_pieces(&slot->send, s->socket, slot->segment_len);
        if (bytes->iov_len == 0)
            break;
        if (errno == EAGAIN) {
            piece_waits(s, index);
            return;
        }
        if (should_retry(s, index, errno))
            continue;
        on_refused(s, index, errno);
        slot->refused++;
        udp_send_skip(&slot->send, slot->segment_len);
    }
    learn(s->socket, slot);
    finish(s, index);
}

static void start_in_pieces(struct sender *s, uint32_t index)
{
    s->slots[index].in_pieces = true;
    udp_send_whole(&s->slots[index].send);
    go_on_in_pieces(s, index);
}

static void on_piece_sent(struct sender *s, uint32_t index, int result)
{
    struct send_slot *slot = &s->slots[index];

    udp_send_skip(&slot->send, slot->segment_len);
    slot->send.bytes.iov_len = slot->behind;
    if (result >= 0) {
        slot->sent++;
    } else {
        on_refused(s, index, -result);
        slot->refused++;
    }
    go_on_in_pieces(s, index);
}

/* ---------- trains ---------- */

void sender_send(struct sender *s, const struct rdt_train *train)
{
    uint32_t index;
    struct send_slot *slot;

    assert(s->free_count > 0);
    assert(train->len <= TRAIN_BYTES);
    assert(train->segment_len > 0 || train->len == 0);
    index = s->free_slots[--s->free_count];
    slot = &s->slots[index];
    *slot = (struct send_slot){.segment_len = train->segment_len, .segments = 1};
    if (train->len > train->segment_len)
        slot->segments = (uint32_t)((train->len + train->segment_len - 1) / train->segment_len);
    udp_send_init(&slot->send, s->socket, train, s->pages.memory + (size_t)index * TRAIN_STRIDE);
    slot->lent = train->body != NULL;
    s->lent += slot->lent;
    assert(!slot->lent || slot->segments == 1);
    if (slot->segments > (s->socket->gso ? s->socket->segments_max : 1)) {
        start_in_pieces(s, index);
        return;
    }
    s->fresh++;
    submit(s, index);
}

/* The device cannot segment (EIO, EINVAL), or the kernel takes fewer segments in a call (EINVAL);
 * some say EINVAL, too, where a segment is larger than the route's MTU. */
static bool may_pass_in_pieces(const struct send_slot *slot, int error)
{
    return slot->segments > 1 && (error == EIO || error == EINVAL);
}

void sender_on_sent(struct sender *s, uint32_t index, int result)
{
    struct send_slot *slot = &s->slots[index];
    const bool waited = slot->patient;

    if (result == -EAGAIN && !waited) {
        wait_for_room(s, index);
        return;
    }
    s->stalled -= waited;
    slot->patient = false;
    if (slot->in_pieces) {
        on_piece_sent(s, index, result);
    } else if (result >= 0) {
        slot->sent = slot->segments;
        finish(s, index);
    } else if (may_pass_in_pieces(slot, -result)) {
        slot->train_error = -result;
        start_in_pieces(s, index);
    } else if (should_retry(s, index, -result)) {
        keep_body(s, index);
        start_in_pieces(s, index);
    } else {
        on_refused(s, index, -result);
        finish(s, index);
    }
}

void sender_keep(struct sender *s)
{
    for (uint32_t i = 0; s->lent > 0 && i < s->slot_count; i++)
        keep_body(s, i);
}

bool sender_is_idle(const struct sender *s)
{
    return s->free_count == s->slot_count;
}
