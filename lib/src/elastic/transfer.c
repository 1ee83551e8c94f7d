/* SPDX-License-Identifier: MIT */
#include "transfer.h"

#include "probe.h"

#include <stdlib.h>

static const uint64_t want_again_ns = 100000000;
static const uint64_t measured_min_ns = 250000000; /* then a shorter block shows the rate too */

enum {
    WANT_LEN = 36,
    RATE_LEN = 8,
    PIECE_HEADER = 41,
    PIECE_LEN_MAX = 64000,
    /* For each follower.  Together they stay well below the window that the exchange needs. */
    UNACKNOWLEDGED_MAX = 24,
    MEASURED_LEN_MIN = 4 * PIECE_LEN_MAX,
    BACKLOG_LARGE_MIN = 4, /* times the length of a large block: less is always replayed */
    SNAPSHOTS_MAX = 3      /* in a row, without the follower having caught up */
};

struct piece {
    uint64_t transfer, number, len, offset, backlog;
    enum block_kind kind;
};

static void wire_piece(struct wire_cursor *c, struct piece *piece)
{
    wire_u64(c, &piece->transfer);
    wire_u64(c, &piece->number);
    wire_u64(c, &piece->len);
    wire_u64(c, &piece->offset);
    wire_u64(c, &piece->backlog);
    wire_narrow(c, &piece->kind, 1);
    wire_check(c, piece->kind < BLOCK_KINDS);
}

/* ---------- the donor ---------- */

static struct outgoing *find_outgoing(struct donor *donor, uint64_t transfer)
{
    for (uint32_t i = 0; i < donor->count; i++)
        if (donor->list[i].transfer == transfer)
            return &donor->list[i];
    return NULL;
}

static void drop_blocks(struct outgoing *out)
{
    block_release(out->block);
    block_release(out->pass_end);
    out->block = out->pass_end = NULL;
}

static bool has_followers(const struct donor *donor)
{
    for (uint32_t i = 0; i < donor->count; i++)
        if (donor->list[i].until == UINT64_MAX)
            return true;
    return false;
}

/* The coordinator may not know yet how far such a member has come. */
static bool leaves_follower_out(const struct donor *donor, const struct elastic_view *view)
{
    for (const struct outgoing *out = donor->list; out < donor->list + donor->count; out++) {
        uint32_t rank = 0;

        while (rank < view->size && view->members[rank].peer.id != out->id)
            rank++;
        if (out->until == UINT64_MAX && rank == view->size)
            return true;
    }
    return false;
}

void donor_set_view(struct donor *donor, const struct elastic_view *view)
{
    struct donor next = {.ends = donor->ends, .wanted_ends = donor->wanted_ends};

    if (view) {
        next.wanted_ends = view->wanted_ends;
        pass_ends_retain(&next.ends, &view->wanted_ends, leaves_follower_out(donor, view));
    }
    for (uint32_t rank = 0; view && rank < view->count; rank++) {
        const struct view_member *listed = &view->members[rank];
        struct outgoing *known = find_outgoing(donor, listed->transfer);
        struct outgoing *out = &next.list[next.count];

        if (listed->transfer == 0 || listed->donor != view->rank)
            continue;
        *out =
            known ? *known : (struct outgoing){.transfer = listed->transfer, .id = listed->peer.id};
        out->rank = rank;
        out->reading = (struct deliveries){0};
        out->until = rank < view->size ? view->start.position : UINT64_MAX;
        if (listed->is_refresh)
            out->until = 0;
        next.count++;
        if (known)
            known->block = known->pass_end = NULL;
    }
    for (uint32_t i = 0; i < donor->count; i++)
        drop_blocks(&donor->list[i]);
    *donor = next;
}

void donor_prepare(struct donor *donor)
{
    for (struct outgoing *out = donor->list; out < donor->list + donor->count; out++) {
        if (out->state != OUTGOING_UNASKED || out->is_held || out->until != UINT64_MAX)
            continue;
        out->state = OUTGOING_NEEDS_SNAPSHOT;
        out->is_held = true;
    }
}

static void drop_held_snapshot(struct outgoing *out)
{
    drop_blocks(out);
    out->is_snapshot = false;
    out->state = OUTGOING_UNASKED;
}

/* A follower that has been overtaken has come as far as the entries that it was sent. */
static void add_pass_end(const struct donor *donor, struct outgoing *out)
{
    struct block *end = NULL;

    if (out->number > 0)
        end = pass_ends_first_after(&donor->ends, out->next);
    else if (out->asked_end > 0)
        end = pass_ends_find(&donor->ends, out->asked_end - 1);
    out->pass_end = end ? block_hold(end) : NULL;
}

bool donor_on_want(struct donor *donor, const struct update_log *log, struct wire_cursor *r)
{
    struct history history = {0};
    uint64_t transfer = 0;
    uint32_t asked_end = 0;

    wire_u64(r, &transfer);
    wire_history(r, &history);
    wire_u32(r, &asked_end);
    if (!read_done(r))
        return false;
    struct outgoing *out = find_outgoing(donor, transfer);

    if (!out)
        return true;
    out->asked_end = asked_end;
    if (out->is_held && update_log_continues(log, history))
        drop_held_snapshot(out);
    if (out->is_held && out->block)
        add_pass_end(donor, out);
    out->is_held = false;
    if (out->state != OUTGOING_UNASKED)
        return true;
    if (update_log_continues(log, history))
        out->block = block_new(0);
    out->state = out->block ? OUTGOING_SENDING : OUTGOING_NEEDS_SNAPSHOT;
    out->next = history.position;
    return true;
}

bool donor_awaits_request(const struct donor *donor)
{
    for (uint32_t i = 0; i < donor->count; i++)
        if (donor->list[i].state == OUTGOING_UNASKED)
            return true;
    return false;
}

bool donor_needs_snapshot(const struct donor *donor)
{
    for (uint32_t i = 0; i < donor->count; i++)
        if (donor->list[i].state == OUTGOING_NEEDS_SNAPSHOT)
            return true;
    return false;
}

void donor_on_snapshot(struct donor *donor, struct block *snapshot, uint64_t position,
                       uint32_t pass)
{
    for (struct outgoing *out = donor->list; out < donor->list + donor->count; out++) {
        if (out->state != OUTGOING_NEEDS_SNAPSHOT)
            continue;
        add_pass_end(donor, out);
        out->snapshot_pass = pass + 1;
        out->state = OUTGOING_SENDING;
        out->block = block_hold(snapshot);
        out->is_snapshot = true;
        out->snapshot_len = snapshot->len;
        out->next = position;
    }
}

bool donor_needs_pass_end(const struct donor *donor, uint32_t pass)
{
    return elastic_passes_include(&donor->wanted_ends, pass) || has_followers(donor);
}

void donor_on_pass_end(struct donor *donor, struct block *snapshot, uint64_t position,
                       uint32_t pass)
{
    struct pass_end end = {.snapshot = snapshot,
                           .pass = pass,
                           .position = position,
                           .is_pinned = elastic_passes_include(&donor->wanted_ends, pass)};

    for (uint32_t i = 0; i < donor->count; i++)
        end.is_pinned |= donor->list[i].snapshot_pass == pass + 1;
    pass_ends_add(&donor->ends, end);
}

bool donor_needs_entry(const struct donor *donor, uint64_t position, const struct block *block)
{
    for (uint32_t i = 0; i < donor->count; i++)
        if (donor->list[i].block == block)
            return true;
    return donor_needed(donor) <= position;
}

void donor_replace(struct donor *donor, const struct block *block, struct block *copy)
{
    for (struct outgoing *out = donor->list; out < donor->list + donor->count; out++) {
        if (out->block != block)
            continue;
        block_release(out->block);
        out->block = block_hold(copy);
    }
}

static bool send_piece(struct outgoing *out, const struct update_log *log, struct peering *peering)
{
    struct block **block = out->pass_end ? &out->pass_end : &out->block;
    const enum block_kind kind = out->pass_end      ? BLOCK_PASS_END
                                 : out->is_snapshot ? BLOCK_SNAPSHOT
                                                    : BLOCK_ENTRY;
    const size_t left = (*block)->len - out->sent_len;
    const size_t len = left < PIECE_LEN_MAX ? left : PIECE_LEN_MAX;
    struct piece piece = {
        out->transfer, out->number, (*block)->len, out->sent_len, log->end.position - out->next,
        kind};
    uint8_t *bytes = peer_message_send(peering, out->rank, PEER_PIECE, PIECE_HEADER + len);
    struct wire_cursor w = wire_writer(bytes, PIECE_HEADER + len);

    if (!bytes)
        return false;
    if (out->sent_len == 0 && len < left && out->rating_len == 0 && left > out->rated_len) {
        out->rating_len = left;
        out->delivered = (struct deliveries){0};
    }
    wire_piece(&w, &piece);
    peering->uplink->out->failed |= !block_read(*block, out->sent_len, bytes + PIECE_HEADER, len);
    out->sent_len += len;
    if (len == left) {
        block_release(*block);
        *block = NULL;
        out->sent_len = 0;
        out->is_snapshot = kind == BLOCK_PASS_END;
        out->number++;
    }
    return true;
}

static void send_blocks(struct outgoing *out, const struct update_log *log, struct peering *peering)
{
    const struct peer *peer = peers_by_rank(&peering->peers, out->rank);

    while (peer && peer->traffic.unacknowledged < UNACKNOWLEDGED_MAX) {
        if (!out->block && out->state == OUTGOING_SENDING && out->next >= out->until)
            out->state = OUTGOING_OVER;
        else if (!out->block && out->state == OUTGOING_SENDING && update_log_at(log, out->next))
            out->block = block_hold(update_log_at(log, out->next++));
        if (!out->block || !send_piece(out, log, peering))
            return;
    }
}

static void send_rate(const struct outgoing *out, struct peering *peering, uint64_t bytes_per_s)
{
    uint8_t *bytes = peer_message_send(peering, out->rank, PEER_RATE, RATE_LEN);
    struct wire_cursor w = wire_writer(bytes, RATE_LEN);

    if (bytes)
        wire_u64(&w, &bytes_per_s);
}

/* Reads what has been delivered, and reports the rate once that amounts to the block. */
static void advance_rating(struct outgoing *out, struct peering *peering)
{
    struct peer *peer = peers_by_rank(&peering->peers, out->rank);

    if (!peer)
        return;
    const struct deliveries reading = peers_deliveries(&peering->peers, peer);

    out->delivered = deliveries_plus(out->delivered, deliveries_since(reading, out->reading));
    out->reading = reading;
    /* The pieces that are in flight at a change of view are never counted. */
    const bool is_idle = !out->block && peer->traffic.unacknowledged == 0;

    if (out->rating_len == 0 || (out->delivered.bytes < out->rating_len && !is_idle))
        return;
    const uint64_t rtt_ns = probe_rtt_ns(peering->uplink, peer);
    const bool is_long = out->delivered.taken_ns >= measured_min_ns + rtt_ns;

    if (out->delivered.bytes >= (is_long ? PIECE_LEN_MAX : MEASURED_LEN_MIN) &&
        out->delivered.taken_ns > 0) {
        send_rate(out, peering, (uint64_t)deliveries_burst_bytes_per_s(out->delivered, rtt_ns));
        out->rated_len = out->rating_len;
    } else if (!out->has_sent_rate) {
        send_rate(out, peering, 0);
    }
    out->has_sent_rate = true;
    out->rating_len = 0;
}

/* Whether a newer snapshot is shorter than the entries that are left, or the only way. */
static bool is_overtaken(const struct donor *donor, const struct outgoing *out,
                         const struct update_log *log)
{
    const uint64_t len = update_log_len(log, out->next);
    const uint64_t snapshot_len =
        out->snapshot_len > 0 ? out->snapshot_len : log->usual_snapshot_len;

    if (out->until != UINT64_MAX) /* the group waits for it, or it gets no entries */
        return false;
    return out->next < log->replayable_from ||
           (len > snapshot_len &&
            len > (donor->is_idle ? 0 : BACKLOG_LARGE_MIN * log->large_len)) ||
           log->end.position - out->next >= UPDATE_LOG_ENTRIES_MAX / 2;
}

static void give_up(struct outgoing *out, struct peering *peering)
{
    out->state = OUTGOING_OVER;
    drop_blocks(out);
    uplink_send(peering->uplink,
                (struct message){.kind = MSG_FAULT,
                                 .fault = {.cause = ELASTIC_FAULT_BEHIND, .peer_id = out->id}});
}

void donor_advance(struct donor *donor, const struct update_log *log, struct peering *peering)
{
    for (struct outgoing *out = donor->list; out < donor->list + donor->count; out++) {
        const bool is_outdated = out->state == OUTGOING_SENDING && is_overtaken(donor, out, log);

        advance_rating(out, peering);
        if (out->is_held) {
            if (is_outdated)
                drop_held_snapshot(out);
            continue;
        }
        if (is_outdated) {
            out->state = OUTGOING_OVERTAKEN;
            if (++out->overtaken == SNAPSHOTS_MAX)
                give_up(out, peering);
        }
        if (out->state == OUTGOING_SENDING || out->state == OUTGOING_OVERTAKEN)
            send_blocks(out, log, peering);
        if (out->state == OUTGOING_OVERTAKEN && !out->block)
            out->state = OUTGOING_NEEDS_SNAPSHOT;
        if (out->state == OUTGOING_SENDING && !out->block && out->next == log->end.position)
            out->overtaken = 0;
    }
}

uint64_t donor_needed(const struct donor *donor)
{
    uint64_t needed = UINT64_MAX;

    for (uint32_t i = 0; i < donor->count; i++)
        if (donor->list[i].state == OUTGOING_SENDING && donor->list[i].until > 0 &&
            donor->list[i].next < needed)
            needed = donor->list[i].next;
    return needed;
}

/* ---------- the follower ---------- */

struct incoming {
    struct incoming *next;
    struct block *block;
    uint64_t number, backlog;
    size_t missing_len;
    enum block_kind kind;
};

static struct incoming **find_incoming(struct follower *follower, uint64_t number)
{
    struct incoming **at = &follower->incoming;

    while (*at && (*at)->number != number)
        at = &(*at)->next;
    return at;
}

static struct block *take_incoming(struct incoming **at)
{
    struct incoming *incoming = *at;
    struct block *block = incoming->block;

    *at = incoming->next;
    free(incoming);
    return block;
}

void follower_set_transfer(struct follower *follower, uint64_t transfer, uint32_t donor)
{
    if (transfer != follower->transfer) {
        while (follower->incoming)
            block_release(take_incoming(&follower->incoming));
        *follower = (struct follower){.transfer = transfer};
    }
    follower->donor = donor;
}

void follower_advance(struct follower *follower, struct history history, uint32_t asked_end,
                      struct peering *peering)
{
    const uint64_t now = peering->uplink->now;

    if (follower->transfer == 0 || now < follower->want_ns)
        return;
    uint8_t *bytes = peer_message_send(peering, follower->donor, PEER_WANT, WANT_LEN);
    struct wire_cursor w = wire_writer(bytes, WANT_LEN);

    follower->want_ns = now + want_again_ns;
    if (!bytes)
        return;
    wire_u64(&w, &follower->transfer);
    wire_history(&w, &history);
    wire_u32(&w, &asked_end);
}

static struct incoming *new_incoming(const struct piece *piece, const struct update_log *log)
{
    struct incoming *incoming = malloc(sizeof *incoming);
    struct block *block = piece->kind != BLOCK_ENTRY || update_log_prefers_file(log, piece->len)
                              ? update_log_new_file(log, piece->len)
                              : block_new(piece->len);

    if (!incoming || !block) {
        block_release(block);
        free(incoming);
        return NULL;
    }
    *incoming = (struct incoming){
        .block = block, .number = piece->number, .missing_len = piece->len, .kind = piece->kind};
    return incoming;
}

bool follower_on_piece(struct follower *follower, const struct update_log *log,
                       struct wire_cursor *r)
{
    struct piece piece = {0};

    wire_piece(r, &piece);
    if (r->failed || piece.offset > piece.len || r->left > piece.len - piece.offset)
        return false;
    if (piece.transfer != follower->transfer || follower->transfer == 0)
        return true;
    if (piece.number - follower->number >= UPDATE_LOG_ENTRIES_MAX)
        return false;
    struct incoming **at = find_incoming(follower, piece.number);

    if (!*at)
        *at = new_incoming(&piece, log);
    if (!*at || (*at)->block->len != piece.len || r->left > (*at)->missing_len)
        return false;
    follower->want_ns = UINT64_MAX;
    follower->expects_rate |= piece.len > PIECE_LEN_MAX;
    (*at)->missing_len -= r->left;
    (*at)->backlog = piece.backlog;
    return block_write((*at)->block, piece.offset, r->next, r->left);
}

bool follower_on_rate(struct follower *follower, struct wire_cursor *r)
{
    uint64_t bytes_per_s = 0;

    wire_u64(r, &bytes_per_s);
    if (!read_done(r))
        return false;
    if (bytes_per_s > 0)
        follower->rate_bps = bytes_per_s;
    follower->has_received_rate = true;
    return true;
}

bool follower_awaits_rate(const struct follower *follower)
{
    return follower->expects_rate && !follower->has_received_rate;
}

static bool is_complete(const struct incoming *incoming)
{
    return incoming && incoming->missing_len == 0;
}

struct block *follower_next(struct follower *follower, enum block_kind *kind)
{
    struct incoming **at = find_incoming(follower, follower->number);

    if (!is_complete(*at))
        return NULL;
    if ((*at)->kind == BLOCK_PASS_END &&
        !is_complete(*find_incoming(follower, follower->number + 1)))
        return NULL;
    follower->number++;
    follower->backlog = (*at)->backlog;
    *kind = (*at)->kind;
    return take_incoming(at);
}
