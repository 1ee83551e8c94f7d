/* SPDX-License-Identifier: MIT */
#include "conn_run.h"

#include "../util/copy.h"

#include <assert.h>
#include <string.h>

static struct frame frame_of(const struct conn *c, uint16_t channel, enum rdt_kind kind)
{
    return (struct frame){.type = (uint8_t)(kind == RDT_UPDATE ? FRAME_UPDATE : FRAME_DATA),
                          .flags = c->session ? FRAME_ENCRYPTED : 0,
                          .channel = channel};
}

static void encode_header(uint8_t header[CHUNK_UPDATE_BYTES], const struct chunk *chunk)
{
    struct writer w = writer_make(header, CHUNK_UPDATE_BYTES);

    chunk_encode(&w, chunk);
}

/* ---------- sending ---------- */

static void seal(struct conn *c, uint8_t *bytes, uint32_t len)
{
    if (c->session)
        session_seal(c->session, bytes, len);
    else
        frame_seal(&c->key, bytes, len);
}

/* The part of a message that the first datagram of a run carries. */
struct payload {
    const uint8_t *from;
    uint8_t *to;
    size_t len;
};

/* The message ends at `end`. */
static void seal_run(struct conn *c, uint8_t *bytes, uint32_t len, uint32_t count,
                     struct payload payload, const uint8_t *end)
{
    for (uint32_t i = 0; i < count; i++) {
        copy_fetch_ahead(payload.from + payload.len, payload.len, end);
        memcpy(payload.to, payload.from, payload.len);
        /* One behind, because a load that spans several recent stores has to wait for them. */
        if (i > 0)
            seal(c, bytes - len, len);
        bytes += len;
        payload.to += len;
        payload.from += payload.len;
    }
    seal(c, bytes - len, len);
}

/* Returns the SEQ of the first. */
static uint64_t record_run(struct conn *c, const struct piece *first, uint32_t count, uint32_t len,
                           uint64_t now_ns)
{
    const uint64_t seq = c->sent.next_seq;
    struct sent_span span = {first->slot, first->generation, first->chunk.offset, first->chunk.len};

    assert(c->sent.in_flight_bytes > 0);
    for (uint32_t i = 0; i < count; i++, span.offset += span.len) {
        const uint64_t in_flight = c->sent.in_flight_bytes;
        struct sent_record *record = sent_add(&c->sent, len, now_ns);

        record->span_count = 1;
        record->spans[0] = span;
        record->marked = ecn_on_sent(&c->ecn, true);
        record->load_bytes = conn_add_load(c, len, now_ns);
        rate_on_sent(&c->rate, record, in_flight);
    }
    c->is_last = false;
    c->paced_bytes += (uint64_t)count * len;
    c->stats.datagrams_sent += count;
    c->stats.bytes_sent += (uint64_t)count * len;
    c->stats.payload_sent += (uint64_t)count * span.len;
    return seq;
}

uint32_t conn_write_run(struct conn *c, uint8_t *buf, uint32_t len, uint32_t count_max,
                        uint64_t now_ns)
{
    const size_t prefix = conn_prefix(c);
    struct piece first;
    const uint32_t count = outbox_next_run(&c->outbox, len - prefix, count_max, &first);

    if (count == 0)
        return 0;
    const size_t payload_at = prefix + chunk_header_bytes(first.chunk.kind);
    const size_t part = first.chunk.len;
    const uint8_t *payload = outbox_body(&c->outbox, &first);
    const uint8_t *end = payload + (first.chunk.message_len - first.chunk.offset);
    struct frame frame = frame_of(c, first.channel, first.chunk.kind);
    uint8_t header[CHUNK_UPDATE_BYTES] = {0};

    assert(len - payload_at - part <= CHUNK_PADDING);
    frame.cid = c->peer_cid;
    frame.seq = record_run(c, &first, count, len, now_ns);
    encode_header(header, &first.chunk);
    for (uint32_t i = 0; i < count; i++, frame.seq++) {
        uint8_t *bytes = buf + (size_t)i * len;

        frame_encode(&frame, bytes);
        memcpy(bytes + prefix, header, sizeof header); /* the payload overwrites what is too much */
        store_le64(bytes + len - sizeof(uint64_t), 0); /* likewise */
        chunk_set_offset(bytes + prefix, first.chunk.offset + (uint32_t)(i * part));
        if (conn_is_traced(c))
            conn_trace_packet(c, RDT_TRACE_SENT, &frame, len);
    }
    seal_run(c, buf, len, count, (struct payload){payload, buf + payload_at, part}, end);
    return count;
}

/* ---------- receiving ---------- */

void conn_begin_run(struct conn *c, struct conn_run *run, const uint8_t *bytes, size_t len)
{
    assert(!run->conn);
    if (!conn_is_open(c) || !inbox_begin_run(&c->inbox, &run->message, len - conn_prefix(c)))
        return;
    /* The rest of the check is that the SEQs are consecutive. */
    if (ranges_check(&c->received, c->received.end) != RANGES_NEW ||
        c->received.end > UINT64_MAX - run->message.count_max)
        return;
    run->conn = c;
    run->bytes = bytes;
    run->len = len;
    run->count = 0;
    run->frame = frame_of(c, run->message.channel, run->message.first.kind);
    run->frame.cid = c->cid;
    run->frame.seq = c->received.end;
    frame_encode(&run->frame, run->prefix);
    encode_header(run->header, &run->message.first);
}

bool conn_run_expects(const struct conn_run *run, const uint8_t *bytes, size_t len)
{
    return len == run->len && run->count < run->message.count_max &&
           frame_is_like(bytes, run->prefix, run->frame.seq + run->count);
}

bool conn_extend_run(struct conn_run *run)
{
    const struct chunk *first = &run->message.first;
    const size_t prefix = conn_prefix(run->conn);
    const uint8_t *body = run->bytes + run->count * run->len + prefix;
    const size_t padding_at = chunk_header_bytes(first->kind) + first->len;
    const struct reader padding = reader_make(body + padding_at, run->len - prefix - padding_at);

    if (!chunk_is_like(body, run->header, first->kind, first->offset + run->count * first->len) ||
        !chunk_padding_is_sound(&padding))
        return false;
    inbox_prefetch_run(&run->conn->inbox, &run->message, run->count);
    run->count++;
    return true;
}

void conn_end_run(struct conn_run *run, uint8_t ecn, uint64_t now_ns)
{
    struct conn *c = run->conn;
    const size_t payload_at = conn_prefix(c) + chunk_header_bytes(run->message.first.kind);
    const uint64_t bytes = (uint64_t)run->count * run->len;

    run->conn = NULL;
    if (run->count == 0)
        return;
    for (uint32_t i = 0; i < run->count; i++, run->frame.seq++) {
        if (conn_is_traced(c))
            conn_trace_packet(c, RDT_TRACE_RECEIVED, &run->frame, run->len);
        conn_note_packet(c, &run->frame, run->len, false, now_ns);
        ecn_on_received(&c->ecn, ecn);
    }
    inbox_take_run(&c->inbox, &run->message, run->bytes + payload_at, run->len, run->count);
    c->stats.datagrams_received += run->count;
    c->stats.bytes_received += bytes;
    c->stats.marks_received += ecn == ECN_CE ? run->count : 0;
    granter_moved(&c->env->granter, c->slot, bytes, c->rtt.min_ns, now_ns);
    conn_on_allowance(c, now_ns);
}
