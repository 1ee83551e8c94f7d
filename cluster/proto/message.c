/* SPDX-License-Identifier: MIT */
#include <cluster/proto/message.h>

#include <cluster/util/bytes.h>

#include <assert.h>

/*
 * Offsets: 0 version, 1 kind, 2 zero (2), 4 body_len, 8 run_id, 16 view, 24 step, 32 first, 36
 * count, 40 aux, 48 hash, 56 total_len.
 */

static_assert(MSG_KIND_END <= UINT8_MAX + 1, "a kind is one byte");

/* The codec copies the six numbers by position, so each kind's fields must lie exactly on them. */
#define ASSERT_FIELD(name, field, position)                                                        \
    static_assert(offsetof(struct message, name) + offsetof(struct message_##name, field) ==       \
                          offsetof(struct message, position) &&                                    \
                      sizeof((struct message *)0)->name.field ==                                   \
                          sizeof((struct message *)0)->position,                                   \
                  #name "." #field " lies on " #position)

#define ASSERT_FIELDS(name, at_24, at_32, at_36, at_40, at_48, at_56)                              \
    ASSERT_FIELD(name, at_24, step);                                                               \
    ASSERT_FIELD(name, at_32, first);                                                              \
    ASSERT_FIELD(name, at_36, count);                                                              \
    ASSERT_FIELD(name, at_40, aux);                                                                \
    ASSERT_FIELD(name, at_48, hash);                                                               \
    ASSERT_FIELD(name, at_56, total_len)

static_assert(offsetof(struct message, body_len) - offsetof(struct message, step) == 40,
              "the union has six numbers and no padding");

ASSERT_FIELDS(join, unused_24, protocol, unused_36, release, ended_run_id, unused_56);
ASSERT_FIELDS(welcome, sample_type, protocol, node_id, purpose, fingerprint, unused_56);
ASSERT_FIELDS(refuse, unused_24, unused_32, unused_36, reason, unused_48, unused_56);
ASSERT_FIELDS(leave, unused_24, unused_32, unused_36, reason, unused_48, unused_56);
ASSERT_FIELDS(bye, unused_24, unused_32, unused_36, exit_code, unused_48, unused_56);
ASSERT_FIELDS(timeout, unused_24, keepalive_factor, silence_ms, unused_40, unused_48, unused_56);
ASSERT_FIELDS(notice, unused_24, is_warning, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(inspect, unused_24, protocol, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(inspected, unused_24, protocol, allowed_probes, is_full, unused_48, unused_56);
ASSERT_FIELDS(probe, unused_24, unused_32, answer_bytes, is_last, unused_48, unused_56);
ASSERT_FIELDS(probed, datagrams_sent, datagram_bytes, mtu_attempts, datagrams_received,
              delivered_bytes, delivery_ns);
ASSERT_FIELDS(time_link, relayed_rtt_ns, partner_id, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(link_timed, rtt_ns, partner_id, unused_36, rate_bytes_per_s, unused_48, unused_56);
ASSERT_FIELDS(introduce, unused_24, timed_peer_id, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(chunk, unused_24, receiver_id, sender_id, unused_40, unused_48, unused_56);
ASSERT_FIELDS(receipt, unused_24, sender_id, receiver_id, body_bytes, unused_48, unused_56);
ASSERT_FIELDS(samples, unused_24, set, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(want, unused_24, set, sample_count, unused_40, unused_48, unused_56);
ASSERT_FIELDS(halt, step, first_worker, worker_count, tasks, unused_48, unused_56);
ASSERT_FIELDS(run, step, unused_32, step_count, unused_40, weights_hash, unused_56);
ASSERT_FIELDS(report, first_step, unused_32, step_count, unused_40, unused_48, unused_56);
ASSERT_FIELDS(history, first_step, unused_32, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(status, unused_24, unused_32, unused_36, sample_wait_ns, unused_48, unused_56);
ASSERT_FIELDS(eval, step, first_leaf, leaf_count, unused_40, unused_48, unused_56);
ASSERT_FIELDS(fault, step, cause, unused_36, peer_id, unused_48, unused_56);
ASSERT_FIELDS(activity, unused_24, is_computing, messages_received, peer_wait_ns, unused_48,
              jobs_done);
ASSERT_FIELDS(fetch, step, unused_32, unused_36, first_float, weights_hash, end_float);
ASSERT_FIELDS(state, unused_24, first_worker, worker_count, first_float, unused_48, total_workers);
ASSERT_FIELDS(position, step, unused_32, unused_36, unused_40, weights_hash, unused_56);
ASSERT_FIELDS(load, step, donor_id, unused_36, unused_40, weights_hash, float_count);
ASSERT_FIELDS(feed, step, unused_32, unused_36, allowed_pieces, unused_48, feed_id);
ASSERT_FIELDS(piece, step, record, worker, remaining_bytes, weights_hash, feed_id);
ASSERT_FIELDS(sent, piece_count, record, worker, remaining_bytes, weights_hash, feed_id);
ASSERT_FIELDS(taken, step, unused_32, piece_count, unused_40, unused_48, unused_56);
ASSERT_FIELDS(capacity, kernel_slowdown, has_device, threads, memory_bytes, working_bytes,
              probe_ns);
ASSERT_FIELDS(block, tile_serial, a_slot, b_slot, slice, operation, slice_count);
ASSERT_FIELDS(progress, tile_serial, unused_32, unused_36, done_slices, unused_48, busy_ns);
ASSERT_FIELDS(result, tile_serial, unused_32, unused_36, offset_bytes, unused_48, busy_ns);
ASSERT_FIELDS(cancel, tile_serial, unused_32, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(bounds, unused_24, slot, row_count, first_row, unused_48, unused_56);
ASSERT_FIELDS(operand, serial, slot, encoding, offset_bytes, unused_48, panel_bytes);
ASSERT_FIELDS(peers, serial, unused_32, unused_36, unused_40, unused_48, unused_56);
ASSERT_FIELDS(links, peers_serial, unused_32, unused_36, linked_ranks, failed_ranks, unused_56);
ASSERT_FIELDS(pull, serial, slot, source_id, source_slot, source_serial, panel_bytes);
ASSERT_FIELDS(pulled, serial, slot, source_id, attempt, hash, received_bytes);
ASSERT_FIELDS(find, serial, side, operand, unused_40, unused_48, unused_56);
ASSERT_FIELDS(found, serial, place, operand, finding, unused_48, unused_56);
ASSERT_FIELDS(read, serial, slot, operand, place, hash, panel_bytes);
ASSERT_FIELDS(keep, serial, slot, operand, other_operand, unused_48, panel_bytes);
ASSERT_FIELDS(panel, serial, slot, operand, unused_40, unused_48, panel_bytes);
ASSERT_FIELDS(in_pieces, unused_24, unused_32, unused_36, offset_bytes, unused_48, total_bytes);
ASSERT_FIELDS(fed_task, task_number, type, round, reshuffles, unused_48, unused_56);
ASSERT_FIELDS(of_task, task_number, unused_32, unused_36, offset_bytes, unused_48, total_bytes);
ASSERT_FIELDS(group_halt, unused_24, unused_32, unused_36, mode, unused_48, unused_56);
ASSERT_FIELDS(group_start, unused_24, unused_32, unused_36, phase, unused_48, unused_56);
ASSERT_FIELDS(group_end, unused_24, unused_32, unused_36, action, unused_48, unused_56);

static void wire_header(struct wire_cursor *c, struct message *message)
{
    uint8_t version = MESSAGE_VERSION;
    uint16_t zero = 0;

    wire_u8(c, &version);
    wire_narrow(c, &message->kind, 1);
    wire_u16(c, &zero);
    wire_u32(c, &message->body_len);
    wire_u64(c, &message->run_id);
    wire_u64(c, &message->view);
    wire_u64(c, &message->step);
    wire_u32(c, &message->first);
    wire_u32(c, &message->count);
    wire_u64(c, &message->aux);
    wire_u64(c, &message->hash);
    wire_u64(c, &message->total_len);
    wire_check(c, version == MESSAGE_VERSION && zero == 0);
}

void message_encode(const struct message *message, uint8_t out[MESSAGE_HEADER])
{
    struct wire_cursor w = wire_writer(out, MESSAGE_HEADER);
    struct message copy = *message;

    assert(message->kind > 0);
    assert(message->kind < MSG_KIND_END);
    wire_header(&w, &copy);
    assert(w.len == MESSAGE_HEADER);
}

bool message_decode(struct message *out, const uint8_t *bytes, size_t len)
{
    struct wire_cursor r = wire_reader(bytes, len);
    struct message message = {0};

    wire_header(&r, &message);
    if (r.failed || !message_is_known(message.kind) || message.body_len != r.left)
        return false;
    *out = message;
    return true;
}

static const struct {
    const char *name;
    uint16_t channel;
} kinds[MSG_KIND_END] = {
    [MSG_JOIN] = {"JOIN", CHANNEL_CONTROL},
    [MSG_WELCOME] = {"WELCOME", CHANNEL_CONTROL},
    [MSG_REFUSE] = {"REFUSE", CHANNEL_CONTROL},
    [MSG_READY] = {"READY", CHANNEL_CONTROL},
    [MSG_LEAVE] = {"LEAVE", CHANNEL_CONTROL},
    [MSG_BYE] = {"BYE", CHANNEL_CONTROL},
    [MSG_POLL] = {"POLL", CHANNEL_CONTROL},
    [MSG_ACTIVITY] = {"ACTIVITY", CHANNEL_CONTROL},
    [MSG_PEER_HELLO] = {"PEER_HELLO", CHANNEL_CONTROL},
    [MSG_PEER_READY] = {"PEER_READY", CHANNEL_CONTROL},
    [MSG_PEER_MOVED] = {"PEER_MOVED", CHANNEL_STREAM},
    [MSG_ADDRESSES] = {"ADDRESSES", CHANNEL_CONTROL},
    [MSG_PEER_PROBE] = {"PEER_PROBE", CHANNEL_CONTROL},
    [MSG_PEER_PROBED] = {"PEER_PROBED", CHANNEL_CONTROL},
    [MSG_PEER_RETIRE] = {"PEER_RETIRE", CHANNEL_CONTROL},
    [MSG_PEER_MEMORY] = {"PEER_MEMORY", CHANNEL_CONTROL},
    [MSG_RECEIPT] = {"RECEIPT", CHANNEL_CONTROL},
    [MSG_CAPACITY] = {"CAPACITY", CHANNEL_CONTROL},
    [MSG_METRICS] = {"METRICS", CHANNEL_CONTROL},
    [MSG_DRAIN] = {"DRAIN", CHANNEL_CONTROL},
    [MSG_TIMEOUT] = {"TIMEOUT", CHANNEL_CONTROL},
    [MSG_NOTICE] = {"NOTICE", CHANNEL_STREAM},
    [MSG_CHUNK] = {"CHUNK", CHANNEL_BULK},
    [MSG_OPERAND] = {"OPERAND", CHANNEL_STREAM},
    [MSG_BLOCK] = {"BLOCK", CHANNEL_STREAM},
    [MSG_BOUNDS] = {"BOUNDS", CHANNEL_STREAM},
    [MSG_RESULT] = {"RESULT", CHANNEL_STREAM},
    [MSG_PEERS] = {"PEERS", CHANNEL_CONTROL},
    [MSG_LINKS] = {"LINKS", CHANNEL_CONTROL},
    [MSG_PULL] = {"PULL", CHANNEL_STREAM},
    [MSG_PULLED] = {"PULLED", CHANNEL_CONTROL},
    [MSG_FIND] = {"FIND", CHANNEL_STREAM},
    [MSG_FOUND] = {"FOUND", CHANNEL_CONTROL},
    [MSG_READ] = {"READ", CHANNEL_STREAM},
    [MSG_KEEP] = {"KEEP", CHANNEL_STREAM},
    [MSG_PROGRESS] = {"PROGRESS", CHANNEL_CONTROL},
    [MSG_CANCEL] = {"CANCEL", CHANNEL_STREAM},
    [MSG_WANT] = {"WANT", CHANNEL_STREAM},
    [MSG_SAMPLES] = {"SAMPLES", CHANNEL_STREAM},
    [MSG_HALT] = {"HALT", CHANNEL_STREAM},
    [MSG_VIEW] = {"VIEW", CHANNEL_STREAM},
    [MSG_RUN] = {"RUN", CHANNEL_STREAM},
    [MSG_STATUS] = {"STATUS", CHANNEL_STREAM},
    [MSG_REPORT] = {"REPORT", CHANNEL_STREAM},
    [MSG_HISTORY] = {"HISTORY", CHANNEL_STREAM},
    [MSG_FETCH] = {"FETCH", CHANNEL_STREAM},
    [MSG_STATE] = {"STATE", CHANNEL_STREAM},
    [MSG_LOADED] = {"LOADED", CHANNEL_STREAM},
    [MSG_FEED] = {"FEED", CHANNEL_STREAM},
    [MSG_PIECE] = {"PIECE", CHANNEL_STREAM},
    [MSG_TAKEN] = {"TAKEN", CHANNEL_STREAM},
    [MSG_INTRODUCE] = {"INTRODUCE", CHANNEL_STREAM},
    [MSG_SENT] = {"SENT", CHANNEL_STREAM},
    [MSG_LOAD] = {"LOAD", CHANNEL_STREAM},
    [MSG_TIME_LINK] = {"TIME_LINK", CHANNEL_STREAM},
    [MSG_LINK_TIMED] = {"LINK_TIMED", CHANNEL_STREAM},
    [MSG_FAULT] = {"FAULT", CHANNEL_STREAM},
    [MSG_EVAL] = {"EVAL", CHANNEL_STREAM},
    [MSG_EVALUATED] = {"EVALUATED", CHANNEL_STREAM},
    [MSG_WANT_CONSTANTS] = {"WANT_CONSTANTS", CHANNEL_CONTROL},
    [MSG_CONSTANTS] = {"CONSTANTS", CHANNEL_STREAM},
    [MSG_FED_SETUP] = {"FED_SETUP", CHANNEL_CONTROL},
    [MSG_FED_SCHEMA] = {"FED_SCHEMA", CHANNEL_STREAM},
    [MSG_FED_WEIGHTS] = {"FED_WEIGHTS", CHANNEL_STREAM},
    [MSG_FED_TASK] = {"FED_TASK", CHANNEL_STREAM},
    [MSG_FED_RESULT] = {"FED_RESULT", CHANNEL_STREAM},
    [MSG_FED_SECURE] = {"FED_SECURE", CHANNEL_STREAM},
    [MSG_FED_CANCEL] = {"FED_CANCEL", CHANNEL_STREAM},
    [MSG_FED_IDLE] = {"FED_IDLE", CHANNEL_STREAM},
    [MSG_FED_SAVED] = {"FED_SAVED", CHANNEL_CONTROL},
    [MSG_INSPECT] = {"INSPECT", CHANNEL_CONTROL},
    [MSG_INSPECTED] = {"INSPECTED", CHANNEL_CONTROL},
    [MSG_PROBE] = {"PROBE", CHANNEL_STREAM},
    [MSG_PROBED] = {"PROBED", CHANNEL_STREAM},
    [MSG_GROUP_DESCRIBE] = {"GROUP_DESCRIBE", CHANNEL_CONTROL},
    [MSG_GROUP_REPORT] = {"GROUP_REPORT", CHANNEL_CONTROL},
    [MSG_GROUP_HALT] = {"GROUP_HALT", CHANNEL_CONTROL},
    [MSG_GROUP_VIEW] = {"GROUP_VIEW", CHANNEL_CONTROL},
    [MSG_GROUP_START] = {"GROUP_START", CHANNEL_CONTROL},
    [MSG_GROUP_END] = {"GROUP_END", CHANNEL_CONTROL},
    [MSG_SPLIT_REPORT] = {"SPLIT_REPORT", CHANNEL_CONTROL},
    [MSG_SPLIT_VIEW] = {"SPLIT_VIEW", CHANNEL_CONTROL},
    [MSG_GROUP_NOTE] = {"GROUP_NOTE", CHANNEL_CONTROL},
    [MSG_GROUP_BULLETIN] = {"GROUP_BULLETIN", CHANNEL_CONTROL},
};

bool message_is_known(unsigned kind)
{
    return kind < MSG_KIND_END && kinds[kind].name;
}

const char *message_name(enum message_kind kind)
{
    return message_is_known(kind) ? kinds[kind].name : "unknown";
}

bool message_is_update(enum message_kind kind)
{
    return kind == MSG_CHUNK || kind == MSG_STATE;
}

bool message_is_transfer(enum message_kind kind)
{
    return kind == MSG_PROBE || kind == MSG_PROBED || kind == MSG_FETCH || kind == MSG_STATE ||
           kind == MSG_PIECE;
}

uint16_t message_channel(enum message_kind kind)
{
    return kinds[kind].channel;
}
