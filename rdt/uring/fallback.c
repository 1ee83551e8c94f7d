/* SPDX-License-Identifier: MIT */
#include "fallback.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

enum {
    HANDSHAKE_SILENCE_NS = 200000000,
    ACK_SILENCE_NS = 500000000,
    REDIAL_NS = 125000000,
    REDIAL_DOUBLINGS = 3,
    PROBE_DOUBLINGS = 4, /* of one second */
    STALLED_S = 5,
    UNUSED_S = 5, /* on UDP, so that what the stream still holds can arrive */
};

static bool is_open(const struct fallback *f)
{
    return f->stream && f->stream->state == STREAM_OPEN;
}

bool fallback_on_send(struct fallback *f, enum expected_answer answer, uint64_t now_ns)
{
    const bool is_silent = f->overdue_ns != 0 && now_ns >= f->overdue_ns;

    f->used_ns = now_ns;
    if (answer != ANSWER_NONE && f->overdue_ns == 0)
        f->overdue_ns = now_ns + (answer == ANSWER_ACK ? ACK_SILENCE_NS : HANDSHAKE_SILENCE_NS);
    if (!is_silent && !f->is_tcp && !f->prefers_tcp)
        return false;
    if (!f->stream)
        return now_ns >= f->redial_ns;
    f->stream->idle_s = 0;
    f->is_tcp = f->is_tcp || is_open(f);
    return false;
}

void fallback_dial(struct fallback *f, int epoll_fd, const struct udp_socket *udp)
{
    assert(!f->stream);
    f->redial_ns = f->used_ns + ((uint64_t)REDIAL_NS << f->dials);
    if (f->dials < REDIAL_DOUBLINGS)
        f->dials++;
    f->stream = stream_dial(epoll_fd, udp, &f->peer);
    if (!f->stream)
        f->tcp_error = errno;
}

struct stream *fallback_carrier(const struct fallback *f)
{
    return f->is_tcp && is_open(f) ? f->stream : NULL;
}

static void use_udp(struct fallback *f)
{
    f->is_tcp = false;
    f->overdue_ns = 0;
    f->udp_error = 0;
}

void fallback_on_datagram(struct fallback *f)
{
    if (!fallback_carrier(f))
        use_udp(f);
}

void fallback_on_record(struct fallback *f)
{
    f->dials = 0;
    f->tcp_error = 0;
    if (f->is_tcp)
        f->overdue_ns = 0;
}

void fallback_on_echo(struct fallback *f, const uint8_t token[FRAMING_TOKEN])
{
    if (fallback_carrier(f) && memcmp(f->stream->token, token, FRAMING_TOKEN) == 0)
        use_udp(f);
}

void fallback_drop(struct fallback *f)
{
    f->tcp_error = f->stream->error;
    stream_close(f->stream);
    f->stream = NULL;
}

static int silence_error(const struct stream *s)
{
    return s->state == STREAM_CONNECTING ? ETIMEDOUT : ENODATA;
}

bool fallback_on_second(struct fallback *f)
{
    struct stream *s = f->stream;

    if (!s)
        return false;
    if (f->overdue_ns != 0 && ++s->silent_s >= STALLED_S)
        s->error = silence_error(s);
    if (s->error || ++s->idle_s >= (f->is_tcp ? STREAM_IDLE_S : UNUSED_S)) {
        fallback_drop(f);
        return false;
    }
    if (f->prefers_tcp || !fallback_carrier(f) || ++f->unprobed_s < 1u << f->probes)
        return false;
    f->unprobed_s = 0;
    if (f->probes < PROBE_DOUBLINGS)
        f->probes++;
    return true;
}

struct rdt_path fallback_path(const struct fallback *f)
{
    const bool is_silent = f->overdue_ns != 0 && f->used_ns >= f->overdue_ns;
    struct rdt_path path = {.remote = f->peer,
                            .udp_error = f->udp_error,
                            .tcp_error = f->tcp_error,
                            .is_tcp = f->is_tcp};

    if (path.udp_error == 0 && (is_silent || (f->is_tcp && !f->prefers_tcp)))
        path.udp_error = ETIMEDOUT;
    if (path.tcp_error == 0 && is_silent && f->stream)
        path.tcp_error = silence_error(f->stream);
    return path;
}
