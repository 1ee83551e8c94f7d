/* SPDX-License-Identifier: MIT */
/* A receive ends for many harmless reasons: an empty datagram, no buffer left. */
#include "receiver.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

enum {
    MEAN_TRAINS = 8,
    OFFERED_MIN = 2 /* buffers */
};

struct received {
    uint32_t buffer;
    int result;
};

int receiver_open(struct receiver *r, const struct udp_socket *socket, uint32_t buffers)
{
    memset(r, 0, sizeof *r);
    r->socket = socket;
    r->queue = calloc(buffers, sizeof *r->queue);
    r->withheld = calloc(buffers, sizeof *r->withheld);
    return r->queue && r->withheld ? 0 : RDT_ENOMEM;
}

void receiver_close(struct receiver *r)
{
    free(r->withheld);
    free(r->queue);
    memset(r, 0, sizeof *r);
}

void receiver_arm(struct receiver *r)
{
    const uint32_t taken = r->count + r->withheld_count + (r->train.held ? 1 : 0);

    if (!r->armed && taken < r->port->buffer_count)
        r->armed = port_receive(r->port);
}

/* EOPNOTSUPP is also what an ICMP "source route failed" becomes. */
static bool is_fatal(const struct receiver *r, int error)
{
    return error == EBADF || error == EFAULT || error == EINVAL || error == ENOTSOCK ||
           (error == EOPNOTSUPP && !r->socket->icmp_errors);
}

void receiver_on_received(struct receiver *r, const struct port_done *done)
{
    if (!done->more) {
        r->armed = false;
        r->stats.rearmed++;
    }
    if (done->has_buffer) {
        struct received *slot = &r->queue[(r->head + r->count) % r->port->buffer_count];

        assert(r->count < r->port->buffer_count);
        slot->buffer = done->index;
        slot->result = done->result;
        r->count++;
    } else if (done->result == -ENOBUFS) {
        r->stats.out_of_buffers++;
    } else if (done->result < 0) {
        r->stats.errors++;
        r->paused = true;
        if (is_fatal(r, -done->result))
            r->fault = -done->result;
    }
}

/* Whether the port should get one more of the withheld buffers. */
static bool may_offer(const struct receiver *r)
{
    const uint64_t offered = r->port->buffer_count - r->withheld_count;

    return r->batch_bytes == 0 || offered < OFFERED_MIN ||
           (offered + 1) * r->mean_len <= r->batch_bytes;
}

static void give_back(struct receiver *r)
{
    if (r->train.held)
        r->withheld[r->withheld_count++] = r->train.buffer;
    while (r->withheld_count > 0 && may_offer(r))
        port_give_back(r->port, r->withheld[--r->withheld_count]);
    r->train.held = false;
    r->train.rest.len = 0;
}

void receiver_release(struct receiver *r)
{
    if (r->train.rest.len == 0)
        give_back(r);
}

/* Reads head, name and control data.  The train stays empty when they are amiss. */
static void read_train(struct receiver *r, const struct received *got)
{
    uint8_t *buffer = port_buffer(r->port, got->buffer);
    struct port_head head;
    struct udp_received meta;
    struct msghdr control = {.msg_namelen = 0};

    if (got->result < PORT_BUFFER_BYTES - PORT_PAYLOAD_MAX)
        return;
    memcpy(&head, buffer, sizeof head);
    if (head.flags & (MSG_TRUNC | MSG_CTRUNC) || head.controllen > PORT_CONTROL_MAX ||
        head.payloadlen > PORT_PAYLOAD_MAX) {
        r->stats.truncated++;
        return;
    }
    control.msg_control = buffer + sizeof head + PORT_NAME_MAX;
    control.msg_controllen = head.controllen;
    udp_read_control(&meta, r->socket, &control);
    r->train.rest = (struct rdt_arrival){
        .from = udp_addr_of_name((const union udp_name *)(const void *)(buffer + sizeof head)),
        .local = meta.local,
        .bytes = buffer + PORT_BUFFER_BYTES - PORT_PAYLOAD_MAX,
        .len = head.payloadlen,
        .ecn = meta.ecn,
    };
    r->train.segment_len = meta.segment_len ? meta.segment_len : head.payloadlen;
    r->mean_len = ((MEAN_TRAINS - 1) * r->mean_len + head.payloadlen) / MEAN_TRAINS;
    if (head.payloadlen == 0)
        r->stats.datagrams++; /* an empty datagram is counted here and of use to nobody */
}

bool receiver_next_train(struct receiver *r)
{
    const struct received *got = &r->queue[r->head];

    give_back(r);
    if (r->count == 0)
        return false;
    r->head = (r->head + 1) % r->port->buffer_count;
    r->count--;
    r->stats.completions++;
    r->train.buffer = got->buffer;
    r->train.held = true;
    read_train(r, got);
    return true;
}

void receiver_consume(struct receiver *r, size_t len)
{
    struct rdt_arrival *rest = &r->train.rest;

    assert(len > 0);
    assert(len <= rest->len);
    rest->bytes = (uint8_t *)rest->bytes + len;
    rest->len -= len;
    r->stats.datagrams += (len - 1) / r->train.segment_len + 1;
}

bool receiver_is_empty(const struct receiver *r)
{
    return r->count == 0 && r->train.rest.len == 0;
}
