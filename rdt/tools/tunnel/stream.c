/* SPDX-License-Identifier: MIT */
#include "stream.h"

#include "log.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    INTERACTIVE_BYTES = 64 << 10,
    READ_FRAMES_MAX = 4,
    WRITE_FRAMES_MAX = 64,
    /* An empty socket counts as a pause only if less than this is unacknowledged. */
    PAUSE_UNACKED_BYTES = 16 << 10,
};

/* ---------- opening and closing ---------- */

static void queue_control(struct stream *s, struct tunnel_frame frame)
{
    frame.stream_id = s->id;
    sender_queue(s->sender, TUNNEL_CHANNEL_CONTROL, &frame, &s->unacked_bytes);
}

static void close_socket(struct stream *s)
{
    if (s->fd >= 0)
        close(s->fd);
    s->fd = -1;
}

static void set_closed(struct stream *s)
{
    close_socket(s);
    reorder_close(&s->received);
    window_fini(&s->window);
    s->state = STREAM_CLOSED;
}

static void finish_if_ended(struct stream *s)
{
    if (s->state != STREAM_OPEN || !s->has_written_end || !s->has_sent_end)
        return;
    sockets_finish(s->fd);
    s->fd = -1;
    s->is_complete = !s->reset.has_arrived;
    set_closed(s);
}

static void reset(struct stream *s, enum tunnel_reason reason)
{
    queue_control(
        s, (struct tunnel_frame){.type = TUNNEL_RESET, .value = s->tx_seq, .reason = reason});
    set_closed(s);
}

static bool watch(struct stream *s)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.ptr = s};

    return epoll_ctl(s->context->epoll_fd, EPOLL_CTL_ADD, s->fd, &event) == 0;
}

static enum tunnel_reason reason_of(int error)
{
    if (error == ECONNREFUSED)
        return TUNNEL_REASON_REFUSED;
    if (error == EMFILE || error == ENFILE || error == ENOMEM || error == ENOBUFS)
        return TUNNEL_REASON_FULL;
    return TUNNEL_REASON_UNREACHABLE;
}

/* Tries the addresses from target_idx on.  `error` is that of the one before. */
static void connect_to_target(struct stream *s, int error)
{
    const struct addresses *target = s->target;

    for (; s->target_idx < target->count; s->target_idx++) {
        s->fd = sockets_connect(&target->list[s->target_idx], s->context->connect_ns);
        if (s->fd >= 0 && watch(s))
            return;
        error = errno;
        close_socket(s);
    }
    log_failure("cannot connect to %s: %s", target->name, strerror(error));
    reset(s, reason_of(error));
}

struct stream *stream_open(struct stream_context *context, struct sender *sender, uint64_t id,
                           int fd, struct addresses *target)
{
    struct stream *s = malloc(sizeof *s);

    if (!s) {
        if (fd >= 0)
            close(fd);
        return NULL;
    }
    *s = (struct stream){.id = id,
                         .context = context,
                         .sender = sender,
                         .target = target,
                         .state = fd < 0 ? STREAM_RESOLVING : STREAM_OPEN,
                         .fd = fd,
                         .credit_bytes = TUNNEL_CREDIT_FIRST};
    window_init(&s->window, &context->budget_bytes);
    context->stream_count++;
    if (fd < 0) {
        addresses_refresh(target, context->epoll_fd);
        return s;
    }
    sockets_limit_intake(fd, &s->intake);
    if (watch(s))
        queue_control(s, (struct tunnel_frame){.type = TUNNEL_OPEN});
    else
        reset(s, TUNNEL_REASON_RESET);
    return s;
}

void stream_close(struct stream *s)
{
    assert(s->unacked_bytes == 0);
    set_closed(s);
    s->context->stream_count--;
    free(s);
}

static bool is_due(const struct stream *s, const struct stream_ending *ending)
{
    return ending->has_arrived && ending->seq == s->received.next_seq;
}

void stream_abandon(struct stream *s)
{
    static struct sender nowhere = {.failure = "the connection has ended"};

    if (s->state != STREAM_OPEN || !s->has_sent_end || !is_due(s, &s->end)) {
        stream_close(s);
        return;
    }
    s->sender = &nowhere;
    s->next_orphan = s->context->orphans;
    s->context->orphans = s;
}

void stream_run_orphans(struct stream_context *context)
{
    for (struct stream **link = &context->orphans; *link;) {
        struct stream *s = *link;

        stream_deliver(s);
        if (stream_is_done(s)) {
            *link = s->next_orphan;
            stream_close(s);
        } else {
            link = &s->next_orphan;
        }
    }
}

bool stream_is_done(const struct stream *s)
{
    return s->state == STREAM_CLOSED && s->unacked_bytes == 0;
}

/* ---------- events ---------- */

static void set_broken(struct stream *s)
{
    s->state = STREAM_BROKEN;
    s->is_readable = true;
}

static void finish_connecting(struct stream *s)
{
    const int error = sockets_connect_error(s->fd);

    if (error == 0) {
        s->state = STREAM_OPEN;
        sockets_limit_intake(s->fd, &s->intake);
    } else if (error == ECONNRESET || error == EPIPE) { /* the target had accepted it */
        set_broken(s);
    } else {
        close_socket(s);
        s->target_idx++;
        connect_to_target(s, error);
    }
}

void stream_on_epoll(struct stream *s, uint32_t events)
{
    if (s->state == STREAM_CONNECTING)
        finish_connecting(s);
    if (s->state != STREAM_OPEN)
        return;
    if (events & EPOLLIN) {
        if (!s->is_readable && s->unacked_bytes < PAUSE_UNACKED_BYTES)
            s->interactive_bytes = INTERACTIVE_BYTES;
        s->is_readable = true;
    }
    if (events & EPOLLOUT)
        s->is_writable = true;
    if (events & EPOLLHUP)
        s->has_hung_up = true;
    if (events & EPOLLERR)
        set_broken(s);
}

static int on_ending(struct stream_ending *ending, uint32_t seq)
{
    if (ending->has_arrived)
        return RDT_EINVAL;
    *ending = (struct stream_ending){.has_arrived = true, .seq = seq};
    return 0;
}

static void report_reset(enum tunnel_reason reason)
{
    switch (reason) {
    case TUNNEL_REASON_RESET:
        break;
    case TUNNEL_REASON_REFUSED:
        log_failure("the peer's target refused a connection");
        break;
    case TUNNEL_REASON_UNREACHABLE:
        log_failure("the peer's target is unreachable or does not respond");
        break;
    case TUNNEL_REASON_FULL:
        log_failure("the peer has too many connections");
        break;
    }
}

int stream_on_frame(struct stream *s, const struct tunnel_frame *frame)
{
    if (s->state == STREAM_CLOSED)
        return 0;
    switch (frame->type) {
    case TUNNEL_OPEN:
        return s->target ? 0 : RDT_EINVAL;
    case TUNNEL_DATA:
        if (!window_on_arrived(&s->window, (uint32_t)frame->data_len))
            return RDT_EINVAL;
        return reorder_insert(&s->received, frame);
    case TUNNEL_END:
        return on_ending(&s->end, frame->value);
    case TUNNEL_RESET:
        report_reset(frame->reason);
        return on_ending(&s->reset, frame->value);
    case TUNNEL_CREDIT:
        s->credit_bytes += frame->value;
        return s->credit_bytes <= TUNNEL_CREDIT_MAX ? 0 : RDT_EINVAL;
    }
    return RDT_EINVAL;
}

/* ---------- from the peer to the socket ---------- */

static void write_chunks(struct stream *s)
{
    const struct window_time time = {.now_ns = s->sender->now_ns,
                                     .rtt_ns = s->sender->stats.rtt_smoothed_ns};
    struct iovec parts[WRITE_FRAMES_MAX];
    const size_t count = reorder_gather(&s->received, parts, WRITE_FRAMES_MAX);

    parts[0].iov_base = (uint8_t *)parts[0].iov_base + s->written_len;
    parts[0].iov_len -= s->written_len;
    const ssize_t len =
        sendmsg(s->fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = count}, MSG_NOSIGNAL);

    if (len >= 0)
        s->written_len += (uint32_t)len;
    else if (errno == EAGAIN)
        s->is_writable = false;
    else
        set_broken(s);
    for (const struct chunk *c; (c = reorder_peek(&s->received)) && c->len <= s->written_len;) {
        s->written_len -= c->len;
        window_on_consumed(&s->window, c->len, time);
        reorder_pop(&s->received);
    }
}

static void write_received(struct stream *s)
{
    while (s->state == STREAM_OPEN && s->is_writable && reorder_peek(&s->received))
        write_chunks(s);
    if (s->state != STREAM_OPEN)
        return;
    if (is_due(s, &s->end) && !reorder_peek(&s->received)) {
        s->has_written_end = true;
        if (shutdown(s->fd, SHUT_WR) < 0)
            set_broken(s);
    }
    const uint32_t credit = s->end.has_arrived ? 0 : window_next_credit(&s->window);

    if (credit > 0)
        queue_control(s, (struct tunnel_frame){.type = TUNNEL_CREDIT, .value = credit});
}

static bool has_credit(const struct stream *s)
{
    return s->credit_bytes > TUNNEL_DATA_OVERHEAD;
}

/* As in TCP, a reset waits for no reader: it discards what the socket or the credit cannot take.
 * But after an END, the peer's program may only have closed its socket (see sockets_probe).  A slow
 * reader then gets all, unless it sends something. */
static void apply_reset(struct stream *s)
{
    const bool owes_data = s->state == STREAM_OPEN && is_due(s, &s->end) &&
                           !(s->is_readable && sockets_has_unread(s->fd));

    if (owes_data && !s->has_written_end)
        return;
    if (owes_data && sockets_has_unacked(s->fd)) {
        sockets_finish(s->fd);
        s->fd = -1;
    }
    set_closed(s);
}

/* A RESET must not overtake the END. */
static bool may_send_reset(const struct stream *s)
{
    return s->has_sent_end ? s->unacked_bytes == 0 : !has_credit(s);
}

void stream_deliver(struct stream *s)
{
    if (s->state == STREAM_RESOLVING && !s->target->is_pending) {
        s->state = STREAM_CONNECTING;
        connect_to_target(s, 0);
    }
    if (s->state == STREAM_OPEN && !s->has_written_end)
        write_received(s);
    finish_if_ended(s);
    if (s->state == STREAM_OPEN && s->has_hung_up && s->has_sent_end)
        set_broken(s);
    if (s->state != STREAM_CLOSED && is_due(s, &s->reset))
        apply_reset(s);
    else if (s->state == STREAM_BROKEN && may_send_reset(s))
        reset(s, TUNNEL_REASON_RESET);
}

/* ---------- from the socket to the peer ---------- */

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Each read makes the kernel acknowledge, and run the program's TCP, so reads should be few. */
static size_t choose_read_len(const struct stream *s, enum tunnel_channel channel)
{
    const size_t frame_cost = TUNNEL_DATA_MAX + TUNNEL_DATA_OVERHEAD;

    if (channel == TUNNEL_CHANNEL_BULK && s->credit_bytes >= READ_FRAMES_MAX * frame_cost)
        return (size_t)READ_FRAMES_MAX * TUNNEL_DATA_MAX;
    return smaller(s->credit_bytes, frame_cost) - TUNNEL_DATA_OVERHEAD;
}

static void send_data(struct stream *s, enum tunnel_channel channel, const uint8_t *data,
                      uint32_t len)
{
    const struct tunnel_frame frame = {.type = TUNNEL_DATA,
                                       .stream_id = s->id,
                                       .value = s->tx_seq++,
                                       .data = data,
                                       .data_len = len};

    s->credit_bytes -= len + TUNNEL_DATA_OVERHEAD;
    s->interactive_bytes -= len < s->interactive_bytes ? len : s->interactive_bytes;
    sender_queue(s->sender, channel, &frame, &s->unacked_bytes);
}

bool stream_send(struct stream *s, enum tunnel_channel channel)
{
    const bool has_socket = s->state == STREAM_OPEN || s->state == STREAM_BROKEN;
    const bool may_use_channel = channel == TUNNEL_CHANNEL_BULK || s->interactive_bytes > 0;
    static uint8_t data[READ_FRAMES_MAX * TUNNEL_DATA_MAX]; /* one thread runs all streams */

    if (!has_socket || !s->is_readable || s->has_sent_end || !has_credit(s) || !may_use_channel ||
        !sender_has_capacity(s->sender, channel))
        return false;
    const ssize_t len = recv(s->fd, data, choose_read_len(s, channel), 0);

    if (len > 0) {
        for (size_t at = 0; at < (size_t)len; at += TUNNEL_DATA_MAX)
            send_data(s, channel, data + at, (uint32_t)smaller((size_t)len - at, TUNNEL_DATA_MAX));
        sockets_on_read(s->fd, &s->intake, (uint32_t)len, s->sender->now_ns);
    } else if (s->state == STREAM_BROKEN || (len < 0 && errno != EAGAIN)) {
        reset(s,
              TUNNEL_REASON_RESET); /* a socket that has reported its error then reads as ended */
    } else if (len == 0) {
        queue_control(s, (struct tunnel_frame){.type = TUNNEL_END, .value = s->tx_seq});
        s->has_sent_end = true;
        sockets_probe(s->fd);
        finish_if_ended(s);
    } else {
        s->is_readable = false;
    }
    return len > 0;
}
