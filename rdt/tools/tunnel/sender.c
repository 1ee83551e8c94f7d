/* SPDX-License-Identifier: MIT */
#include "sender.h"

#include <stdlib.h>
#include <string.h>

enum {
    SLACK_BYTES = 64 << 10, /* beyond what the congestion window asks for */
    DATA_BYTES_MAX = 32 << 20,
    CONTROL_BYTES_MAX = 1 << 20,
};

struct outgoing {
    struct outgoing *next;
    uint64_t *unacked_bytes;
    enum tunnel_channel channel;
    uint32_t len;
    uint8_t bytes[];
};

static struct outgoing *pop(struct sender_channel *channel)
{
    struct outgoing *frame = channel->head;

    channel->head = frame->next;
    return frame;
}

void sender_close(struct sender *s)
{
    for (size_t i = 0; i < TUNNEL_CHANNEL_COUNT; i++) {
        while (s->channels[i].head)
            sender_on_released(s, pop(&s->channels[i]));
    }
}

/* A frame that librdt refuses stays queued, until there is capacity or the connection has ended. */
static void submit(struct sender *s, struct sender_channel *channel)
{
    while (channel->head) {
        const struct rdt_message message = {.body = channel->head->bytes,
                                            .body_len = channel->head->len,
                                            .channel = (uint16_t)channel->head->channel,
                                            .user = channel->head};

        if (rdt_send(s->ep, s->conn, &message, s->now_ns))
            return;
        s->submitted_bytes += pop(channel)->len;
    }
}

void sender_update(struct sender *s, uint64_t now_ns)
{
    s->now_ns = now_ns;
    s->stats.size = sizeof s->stats;
    if (rdt_conn_stats(s->ep, s->conn, &s->stats))
        return;
    for (size_t i = 0; i < TUNNEL_CHANNEL_COUNT; i++)
        submit(s, &s->channels[i]);
}

bool sender_has_capacity(const struct sender *s, enum tunnel_channel channel)
{
    const uint64_t unacked_bytes = s->channels[channel].unacked_bytes;
    const uint64_t unsent_bytes = s->submitted_bytes - s->stats.payload_sent;

    if (s->failure || s->channels[channel].head || unacked_bytes >= DATA_BYTES_MAX)
        return false;
    if (channel == TUNNEL_CHANNEL_INTERACTIVE)
        return unacked_bytes < s->stats.cwnd_bytes / 2 + SLACK_BYTES;
    return unacked_bytes == 0 || unsent_bytes < s->stats.cwnd_bytes + SLACK_BYTES;
}

static struct outgoing *allocate(struct sender *s, enum tunnel_channel channel, size_t len)
{
    struct outgoing *frame = malloc(sizeof *frame + len);

    if (frame)
        *frame = (struct outgoing){.channel = channel, .len = (uint32_t)len};
    else
        s->failure = "out of memory";
    return frame;
}

static void push(struct sender *s, struct outgoing *frame)
{
    struct sender_channel *channel = &s->channels[frame->channel];

    if (channel->head)
        channel->tail->next = frame;
    else
        channel->head = frame;
    channel->tail = frame;
    channel->unacked_bytes += frame->len;
    submit(s, channel);
}

void sender_queue(struct sender *s, enum tunnel_channel channel, const struct tunnel_frame *frame,
                  uint64_t *unacked_bytes)
{
    if (s->channels[TUNNEL_CHANNEL_CONTROL].unacked_bytes > CONTROL_BYTES_MAX)
        s->failure = "the peer does not acknowledge control frames";
    struct outgoing *copy = s->failure ? NULL : allocate(s, channel, tunnel_frame_len(frame));

    if (!copy)
        return;
    tunnel_frame_encode(frame, copy->bytes);
    s->queued_ns = s->now_ns;
    copy->unacked_bytes = unacked_bytes;
    if (unacked_bytes)
        *unacked_bytes += copy->len;
    push(s, copy);
}

void sender_greet(struct sender *s, const struct greeting *greeting)
{
    uint8_t bytes[GREETING_MAX];
    struct outgoing *copy = allocate(s, TUNNEL_CHANNEL_GREETING, greeting_encode(greeting, bytes));

    if (!copy)
        return;
    memcpy(copy->bytes, bytes, copy->len);
    push(s, copy);
}

void sender_on_released(struct sender *s, struct outgoing *frame)
{
    s->channels[frame->channel].unacked_bytes -= frame->len;
    if (frame->unacked_bytes)
        *frame->unacked_bytes -= frame->len;
    free(frame);
}
