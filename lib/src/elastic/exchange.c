/* SPDX-License-Identifier: MIT */
#include "exchange.h"

#include <cluster/collective/rotated.h>
#include <cluster/collective/subtrees.h>

#include <float.h>
#include <math.h>

enum {
    ANNOUNCEMENT_LEN = 10 + CONTRIBUTION_LEN_MAX,
    DIRECT_FLOATS_MAX = 8192, /* that a member sends in all, to save a small bucket a hop */
    CHUNKS_PER_TURN = 16      /* then the transport gets a turn to send them */
};

static uint8_t *new_chunk(void *peering, uint32_t rank, size_t len)
{
    return peer_message_send(peering, rank, PEER_COLLECTIVE, len);
}

bool exchange_uses_fine_buckets(const struct elastic_view *view)
{
    return view->overlaps || view->gradient_codec != CODEC_F32;
}

/* If every member adds for itself and none follows, no total travels.  It can then have more bits.
 */
enum codec_kind exchange_total_codec(const struct elastic_view *view)
{
    const bool travels = view->schedule != ROUTE_DIRECT || view->count > view->size;

    return codec_is_rotated(view->gradient_codec) && !travels ? CODEC_ROT8 : view->gradient_codec;
}

bool exchange_open(struct exchange *exchange, struct peering *peering,
                   const struct elastic_view *view, const struct buckets *gradient_buckets,
                   const struct buckets *round_buckets, struct update_log *log)
{
    const struct collective_config config = {
        {view->schedule, view->rank, view->size}, new_chunk, peering, NULL};

    assert(!exchange->collective);
    assert(view->rank < view->size);
    *exchange = (struct exchange){.peering = peering,
                                  .view = view,
                                  .gradient_buckets = gradient_buckets,
                                  .round_buckets = round_buckets,
                                  .log = log,
                                  .position = view->start.position,
                                  .outliers = exchange->outliers};
    for (uint32_t rank = 0; rank < view->size; rank++)
        exchange->cuts[rank + 1] = exchange->cuts[rank] + view->members[rank].share;
    exchange->has_layout_cuts = subtrees_cut(&view->layout, view->size, exchange->layout_cuts);
    return collective_open(&exchange->collective, &config) == 0;
}

void exchange_close(struct exchange *exchange)
{
    if (exchange->collective)
        window_set_ahead(&exchange->peering->peers.window, false);
    collective_free(exchange->collective);
    block_release(exchange->block);
    block_release(exchange->scratch);
    block_release(exchange->residual);
    exchange->collective = NULL;
    exchange->block = exchange->scratch = exchange->residual = NULL;
    exchange->is_started = exchange->is_early = exchange->has_failed = false;
}

/* ---------- messages ---------- */

static void gather_peak(struct gathering *gathering, uint32_t rank, double peak)
{
    gathering->has_peak |= UINT64_C(1) << rank;
    gathering->peaks[rank] = peak;
}

static void gather(struct exchange *exchange, uint64_t position, uint32_t rank,
                   const struct contribution *contribution)
{
    struct gathering *gathering = &exchange->gatherings[position % 2];

    if (gathering->present >> rank & 1) {
        exchange->has_failed = true;
        return;
    }
    gathering->last_ns = exchange->peering->uplink->now;
    if (gathering->present == 0)
        gathering->first_ns = gathering->last_ns;
    gathering->present |= UINT64_C(1) << rank;
    gathering->has_vector |= contribution->has_vector;
    gathering->list[rank] = *contribution;
    if (!contribution->peak_follows)
        gather_peak(gathering, rank, contribution->peak);
}

static void gather_attempt(struct exchange *exchange, uint64_t position, uint32_t attempt)
{
    struct gathering *gathering = &exchange->gatherings[position % 2];

    if (attempt >= (exchange->view->overlaps ? EXCHANGE_ATTEMPTS_MAX : 1))
        exchange->has_failed = true;
    else if (attempt > gathering->attempt)
        gathering->attempt = attempt;
}

void exchange_on_contribution(struct exchange *exchange, struct wire_cursor *r)
{
    struct contribution contribution = {0};
    uint64_t position = 0;
    uint32_t rank = 0, attempt = 0;

    wire_u64(r, &position);
    wire_narrow(r, &rank, 1);
    wire_narrow(r, &attempt, 1);
    wire_contribution(r, &contribution);
    if (!read_done(r) || position - exchange->position > 1 || rank >= exchange->view->size ||
        rank == exchange->view->rank || contribution.is_local != exchange->view->is_local) {
        exchange->has_failed = true;
        return;
    }
    gather_attempt(exchange, position, attempt);
    gather(exchange, position, rank, &contribution);
}

/* An exchange does not wait for this message, so it may come late. */
void exchange_on_peak(struct exchange *exchange, struct wire_cursor *r)
{
    uint64_t position = 0;
    uint32_t rank = 0;
    double peak = 0;

    wire_u64(r, &position);
    wire_narrow(r, &rank, 1);
    wire_f64(r, &peak);
    if (!read_done(r) || position > exchange->position + 1 || rank >= exchange->view->size ||
        rank == exchange->view->rank || !isfinite(peak) || peak < 0)
        exchange->has_failed = true;
    else if (position >= exchange->position)
        gather_peak(&exchange->gatherings[position % 2], rank, peak);
}

/* The sender's contribution repeats the attempt, so this message may come late too. */
void exchange_on_retraction(struct exchange *exchange, struct wire_cursor *r)
{
    uint64_t position = 0;
    uint32_t rank = 0, attempt = 0;

    wire_u64(r, &position);
    wire_narrow(r, &rank, 1);
    wire_narrow(r, &attempt, 1);
    if (!read_done(r) || position > exchange->position + 1 || rank >= exchange->view->size ||
        rank == exchange->view->rank)
        exchange->has_failed = true;
    else if (position >= exchange->position)
        gather_attempt(exchange, position, attempt);
}

void exchange_on_chunk(struct exchange *exchange, const uint8_t *bytes, size_t len)
{
    exchange->has_failed |= collective_on_message(exchange->collective, bytes, len) < 0;
}

static void confirm(struct exchange *exchange, uint32_t rank, uint64_t position)
{
    uint64_t least = UINT64_MAX;

    if (position > exchange->confirmed[rank])
        exchange->confirmed[rank] = position;
    for (uint32_t i = 0; i < exchange->view->size; i++)
        least = exchange->confirmed[i] < least ? exchange->confirmed[i] : least;
    if (least > exchange->log->confirmed)
        exchange->log->confirmed = least;
}

void exchange_on_confirmation(struct exchange *exchange, struct wire_cursor *r)
{
    uint64_t position = 0;
    uint32_t rank = 0;

    wire_u64(r, &position);
    wire_narrow(r, &rank, 1);
    if (!read_done(r) || position > exchange->position + 1 || rank >= exchange->view->size ||
        rank == exchange->view->rank)
        exchange->has_failed = true;
    else
        confirm(exchange, rank, position);
}

const struct contribution *exchange_waiting(const struct exchange *exchange, uint64_t *since_ns)
{
    const struct gathering *gathering = &exchange->gatherings[exchange->position % 2];

    if (!exchange->collective || exchange->is_started || gathering->present == 0)
        return NULL;
    *since_ns = gathering->first_ns;
    return &gathering->list[__builtin_ctzll(gathering->present)];
}

/* To every other active member: the position, this member's rank, and what the kind adds. */
static void tell_all(struct exchange *exchange, enum peer_message_kind kind)
{
    uint8_t body[ANNOUNCEMENT_LEN];
    struct wire_cursor w = wire_writer(body, sizeof body);
    uint32_t own_rank = exchange->view->rank;

    wire_u64(&w, &exchange->position);
    wire_narrow(&w, &own_rank, 1);
    if (kind == PEER_CONTRIBUTION || kind == PEER_RETRACTION)
        wire_narrow(&w, &exchange->attempt, 1);
    if (kind == PEER_CONTRIBUTION)
        wire_contribution(&w, &exchange->offer.contribution);
    else if (kind == PEER_PEAK)
        wire_f64(&w, &exchange->offer.contribution.peak);
    for (uint32_t rank = 0; rank < exchange->view->size; rank++) {
        uint8_t *bytes =
            rank == own_rank ? NULL : peer_message_send(exchange->peering, rank, kind, w.len);

        if (bytes)
            memcpy(bytes, body, w.len);
    }
}

static double own_peak(const struct exchange *exchange)
{
    return outliers_announce(&exchange->outliers, exchange->offer.contribution.content,
                             exchange->offer.peak);
}

static bool is_of_deltas(const struct exchange *exchange)
{
    return exchange->offer.contribution.content == CONTENT_DELTA;
}

static const struct buckets *buckets_of(const struct exchange *exchange)
{
    return is_of_deltas(exchange) ? exchange->round_buckets : exchange->gradient_buckets;
}

/* Drops what has been sent and received in the earlier attempts. */
static void follow_attempt(struct exchange *exchange)
{
    const uint32_t attempt = exchange->gatherings[exchange->position % 2].attempt;

    if (attempt == exchange->attempt)
        return;
    exchange->operations += (attempt - exchange->attempt) * exchange->gradient_buckets->count;
    exchange->attempt = attempt;
    exchange->started = exchange->finished = 0;
    collective_skip_to(exchange->collective, exchange->operations);
}

static void take_offer(struct exchange *exchange, const struct offer *offer)
{
    assert(!exchange->is_started);
    assert(exchange->log->end.position == exchange->position);
    assert(!exchange->is_early || offer->block == exchange->block);
    assert(offer->ready >= exchange->started);
    if (offer->block && !exchange->is_early)
        exchange->block = block_hold(offer->block);
    exchange->offer = *offer;
    exchange->outliers.peak = exchange->is_early ? offer->peak : 0;
}

void exchange_send_early(struct exchange *exchange, const struct offer *offer)
{
    assert(exchange->view->overlaps);
    take_offer(exchange, offer);
    exchange->is_early = true;
}

void exchange_retract(struct exchange *exchange)
{
    if (!exchange->is_early)
        return;
    if (exchange->started > 0) {
        gather_attempt(exchange, exchange->position, exchange->attempt + 1);
        follow_attempt(exchange);
        exchange->must_announce_attempt = true;
    }
    block_release(exchange->block);
    exchange->block = NULL;
    exchange->is_early = false;
}

void exchange_start(struct exchange *exchange, const struct offer *offer)
{
    take_offer(exchange, offer);
    exchange->is_started = true;
    exchange->is_early = false;
    exchange->offer.contribution.has_vector = offer->delta || offer->block;
    if (!exchange->offer.contribution.has_vector)
        exchange->offer.ready = buckets_of(exchange)->count;
    exchange->offer.contribution.peak_follows = offer->block && exchange_lacks_buckets(exchange);
    exchange->offer.contribution.peak = own_peak(exchange);
    tell_all(exchange, PEER_CONTRIBUTION);
    gather(exchange, exchange->position, exchange->view->rank, &exchange->offer.contribution);
}

/* ---------- buckets ---------- */

static const struct gathering *current(const struct exchange *exchange)
{
    return &exchange->gatherings[exchange->position % 2];
}

static bool are_all_present(const struct exchange *exchange)
{
    return (uint32_t)__builtin_popcountll(current(exchange)->present) == exchange->view->size;
}

static enum codec_kind codec_of(const struct exchange *exchange)
{
    return is_of_deltas(exchange) ? (enum codec_kind)exchange->view->codec
                                  : exchange->view->gradient_codec;
}

/* Of the total in the entry.  Four bits would round it a second time. */
static enum codec_kind entry_codec(const struct exchange *exchange)
{
    if (!is_of_deltas(exchange))
        return exchange->offer.block ? exchange_total_codec(exchange->view) : CODEC_F32;
    return codec_of(exchange) == CODEC_INT4 ? CODEC_INT8 : codec_of(exchange);
}

static size_t buckets_to_add(const struct exchange *exchange)
{
    return current(exchange)->has_vector || exchange->is_early ? buckets_of(exchange)->count : 0;
}

/* In buckets.  They may be smaller than a full one, and compressed gradients take fewer bytes. */
static size_t window_of(const struct exchange *exchange)
{
    const struct buckets *buckets = buckets_of(exchange);
    const size_t compression = codec_bits(CODEC_F32) / codec_bits(exchange->view->gradient_codec);
    const size_t window =
        EXCHANGE_WINDOW * compression * (exchange->gradient_buckets->full_len / buckets->usual_len);

    return window < buckets->count ? window : buckets->count;
}

bool exchange_lacks_buckets(const struct exchange *exchange)
{
    return exchange->is_started && exchange->offer.ready < buckets_of(exchange)->count;
}

struct partial_total exchange_partial_total(const struct exchange *exchange)
{
    if (!exchange->block || !are_all_present(exchange) || exchange->has_failed)
        return (struct partial_total){.block = NULL};
    return (struct partial_total){
        .block = exchange->block,
        .offset = entry_head_len(exchange->view->size),
        .finished = exchange->finished,
        .codec = entry_codec(exchange),
        .weight = contribution_total_weight(current(exchange)->list, exchange->view->size)};
}

static bool allocate_scratch(struct exchange *exchange)
{
    const struct buckets *buckets = buckets_of(exchange);
    const bool needs_residual =
        codec_of(exchange) == CODEC_INT4 && exchange->view->schedule != ROUTE_DIRECT;

    if (!exchange->scratch)
        exchange->scratch = block_new(window_of(exchange) * buckets->largest * sizeof(float));
    if (needs_residual && !exchange->residual)
        exchange->residual = block_new(buckets->floats * sizeof(float));
    return exchange->scratch && (!needs_residual || exchange->residual);
}

/* A round in which nobody has a delta only grants samples, and sends no zeros.  false: that is not
 * known yet, or there is no memory. */
static bool allocate(struct exchange *exchange)
{
    const struct buckets *buckets = buckets_of(exchange);
    const bool has_total = current(exchange)->has_vector;

    exchange->has_failed |= has_total && !is_of_deltas(exchange);
    if (exchange->has_failed || (!has_total && !are_all_present(exchange)))
        return false;
    if (!has_total || allocate_scratch(exchange)) {
        exchange->block = update_log_new_block(
            exchange->log, entry_head_len(exchange->view->size) +
                               (has_total ? buckets_len(buckets, entry_codec(exchange)) : 0));
    }
    exchange->peering->uplink->out->failed |= !exchange->block;
    return exchange->block;
}

static float *scratch_of(const struct exchange *exchange, size_t idx)
{
    return block_floats(exchange->scratch, 0) +
           idx % window_of(exchange) * buckets_of(exchange)->largest;
}

static uint8_t *total_of(const struct exchange *exchange, const struct bucket *bucket)
{
    return exchange->block->bytes + entry_head_len(exchange->view->size) +
           bucket->offsets[entry_codec(exchange)];
}

static int start_compressed(struct exchange *exchange, size_t idx)
{
    const struct bucket *bucket = &buckets_of(exchange)->list[idx];
    const float *own = exchange->offer.parts[0].values;
    struct collective_block block = {own + bucket->first, NULL, bucket->count};
    const struct collective_call call = {.kind = COLLECTIVE_ALL_REDUCE,
                                         .schedule = exchange->view->schedule,
                                         .layout = &exchange->view->layout,
                                         .blocks = &block,
                                         .granule = ROTATED_BLOCK,
                                         .codec.kind = exchange->view->size > 1 ? codec_of(exchange)
                                                                                : CODEC_F32,
                                         .total_codec.kind = entry_codec(exchange),
                                         .rotated_total = total_of(exchange, bucket),
                                         .seed = entry_seed(exchange->position, idx)};

    assert(exchange->offer.adds_in_order);
    return collective_start(exchange->collective, &call);
}

/* The buckets behind the parameters leave last, so each of their hops delays the step. */
static enum route_schedule schedule_of(const struct exchange *exchange, size_t idx)
{
    const struct buckets *buckets = buckets_of(exchange);
    const bool is_small = buckets->list[idx].count * exchange->view->size <= DIRECT_FLOATS_MAX;
    const bool is_last = exchange->view->overlaps && idx >= buckets->parameter_count;

    return is_small && is_last ? ROUTE_DIRECT : exchange->view->schedule;
}

/* For a plain sum in which each member has one term.  NULL: rank r has leaf r. */
static const uint32_t *member_cuts(const struct exchange *exchange)
{
    return exchange->has_layout_cuts ? exchange->layout_cuts : NULL;
}

static struct span own_span(const struct exchange *exchange, const uint32_t *cuts)
{
    const uint32_t rank = exchange->view->rank;

    return cuts ? (struct span){cuts[rank], cuts[rank + 1] - cuts[rank]} : (struct span){rank, 1};
}

static int start_gradients(struct exchange *exchange, size_t idx)
{
    if (codec_of(exchange) != CODEC_F32 && idx < buckets_of(exchange)->parameter_count)
        return start_compressed(exchange, idx);
    const struct offer *offer = &exchange->offer;
    const struct bucket *bucket = &buckets_of(exchange)->list[idx];
    struct collective_block block = {NULL, total_of(exchange, bucket), bucket->count};
    const uint32_t *cuts = offer->adds_in_order ? member_cuts(exchange) : exchange->cuts;
    struct partial parts[TREE_PARTS_MAX];

    for (size_t i = 0; i < offer->parts_count; i++) {
        parts[i] = offer->parts[i];
        parts[i].values = (const float *)parts[i].values + bucket->first;
    }
    if (offer->adds_in_order)
        parts[0].span = own_span(exchange, cuts);
    return collective_start(exchange->collective,
                            &(struct collective_call){.kind = COLLECTIVE_ALL_REDUCE,
                                                      .schedule = schedule_of(exchange, idx),
                                                      .layout = &exchange->view->layout,
                                                      .blocks = &block,
                                                      .cuts = cuts,
                                                      .parts = parts,
                                                      .parts_count = offer->parts_count});
}

/* Into the scratch memory.  Returns its peak. */
static double decode_delta(struct exchange *exchange, size_t idx)
{
    const struct tile whole = buckets_whole(buckets_of(exchange), idx);
    float *values = scratch_of(exchange, idx), largest = 0;

    if (!exchange->offer.delta) {
        memset(values, 0, whole.count * sizeof *values);
        return 0;
    }
    tile_decode(whole, exchange->offer.codec, exchange->offer.delta, values);
    if (!outliers_measure(&exchange->outliers, whole.bucket, values, &largest))
        return DBL_MAX;
    return (double)largest / exchange->offer.contribution.weight;
}

static void send_peak_if_due(struct exchange *exchange)
{
    struct gathering *gathering = &exchange->gatherings[exchange->position % 2];

    if (exchange->is_early || gathering->has_peak >> exchange->view->rank & 1 ||
        exchange_lacks_buckets(exchange))
        return;
    exchange->offer.contribution.peak = own_peak(exchange);
    tell_all(exchange, PEER_PEAK);
    gather_peak(gathering, exchange->view->rank, exchange->offer.contribution.peak);
}

/* An early bucket may still be retracted, so it only waits if it is too large. */
static bool is_allowed(struct exchange *exchange)
{
    const uint64_t known = current(exchange)->has_peak | UINT64_C(1) << exchange->view->rank;
    const bool has_all =
        !exchange->is_early && (uint32_t)__builtin_popcountll(known) == exchange->view->size;

    return outliers_allow(&exchange->outliers, exchange->offer.contribution.content,
                          has_all ? current(exchange)->peaks : NULL, exchange->view->size,
                          exchange->view->rank);
}

/* false: it is too large to be sent, at least until the others' peaks are known. */
static bool prepare_bucket(struct exchange *exchange, size_t idx)
{
    if (!is_allowed(exchange))
        return false;
    const double peak = is_of_deltas(exchange) ? decode_delta(exchange, idx) : exchange->offer.peak;

    exchange->outliers.peak = fmax(exchange->outliers.peak, peak);
    return is_allowed(exchange);
}

static int start_deltas(struct exchange *exchange, size_t idx)
{
    const struct tile whole = buckets_whole(buckets_of(exchange), idx);
    float *values = scratch_of(exchange, idx);
    struct collective_block block = {values, values, whole.count};
    struct collective_call call = {.kind = COLLECTIVE_ALL_REDUCE,
                                   .schedule = exchange->view->schedule,
                                   .layout = &exchange->view->layout,
                                   .blocks = &block,
                                   .granule = CODEC_INT8_BLOCK,
                                   .codec.kind = codec_of(exchange)};
    const struct partial own = {own_span(exchange, member_cuts(exchange)), values, 0};

    if (call.codec.kind == CODEC_F32 && exchange->has_layout_cuts) {
        call.cuts = member_cuts(exchange);
        call.parts = &own;
        call.parts_count = 1;
    }
    if (call.schedule != ROUTE_DIRECT) /* where no totals travel */
        call.total_codec = call.codec;
    if (exchange->residual)
        call.total_residual = block_floats(exchange->residual, 0) + whole.first;
    return collective_start(exchange->collective, &call);
}

/* Finishes or starts one.  false: neither is possible. */
static bool advance_buckets(struct exchange *exchange)
{
    const size_t idx = exchange->started;

    if (exchange->operations + exchange->finished < collective_finished(exchange->collective)) {
        if (is_of_deltas(exchange)) {
            tile_encode(buckets_whole(buckets_of(exchange), exchange->finished),
                        entry_codec(exchange), scratch_of(exchange, exchange->finished),
                        exchange->block->bytes + entry_head_len(exchange->view->size));
        }
        exchange->finished++;
        return true;
    }
    if (idx == buckets_to_add(exchange) || idx == exchange->offer.ready ||
        idx == exchange->finished + window_of(exchange))
        return false;
    if (!prepare_bucket(exchange, idx))
        return false;
    exchange->started++;
    exchange->has_failed |=
        (is_of_deltas(exchange)
             ? start_deltas(exchange, idx)
             : start_gradients(exchange, buckets_in_turn(buckets_of(exchange), idx))) < 0;
    return true;
}

static void count_packed(struct exchange *exchange)
{
    window_on_packed(&exchange->peering->peers.window,
                     collective_take_saved_len(exchange->collective));
}

static bool may_send(struct exchange *exchange)
{
    const struct window *window = &exchange->peering->peers.window;

    count_packed(exchange);
    return peering_has_capacity(exchange->peering) && window_allows_early(window);
}

void exchange_fit_residual(struct exchange *exchange)
{
    if (!exchange->residual || !are_all_present(exchange) || !current(exchange)->has_vector)
        return;
    const double weight = contribution_total_weight(current(exchange)->list, exchange->view->size);

    if (2 * weight < exchange->residual_weight) {
        const float factor = (float)(weight / exchange->residual_weight);
        float *residual = block_floats(exchange->residual, 0);

        for (size_t i = 0; i < buckets_of(exchange)->floats; i++)
            residual[i] *= factor;
    }
    exchange->residual_weight = weight;
}

bool exchange_advance(struct exchange *exchange)
{
    if (exchange->must_announce_attempt)
        tell_all(exchange, PEER_RETRACTION);
    exchange->must_announce_attempt = false;
    follow_attempt(exchange);
    if (!(exchange->is_started || exchange->is_early) || (!exchange->block && !allocate(exchange)))
        return false;
    if (exchange->is_early && exchange->attempt + 1 == EXCHANGE_ATTEMPTS_MAX)
        return false;
    send_peak_if_due(exchange);
    exchange_fit_residual(exchange);
    const bool has_moved = advance_buckets(exchange);
    bool has_more = true;

    count_packed(exchange);
    /* With overlap, contributions come last.  The window of buckets then bounds what is early. */
    window_set_ahead(&exchange->peering->peers.window,
                     !exchange->view->overlaps && !are_all_present(exchange));
    collective_set_packer(exchange->collective, peering_packer(exchange->peering));
    for (int i = 0; has_more && i < CHUNKS_PER_TURN; i++)
        has_more = may_send(exchange) && collective_advance(exchange->collective);
    exchange->has_failed |= collective_status(exchange->collective) < 0;
    assert(exchange->finished <= exchange->started);
    assert(exchange->started <= exchange->offer.ready);
    return advance_buckets(exchange) || has_moved || has_more;
}

struct block *exchange_finish(struct exchange *exchange, struct entry *entry, uint64_t *wait_ns)
{
    struct gathering *gathering = &exchange->gatherings[exchange->position % 2];
    struct block *block = exchange->block;

    if (!block || !are_all_present(exchange))
        return NULL;
    entry->count = exchange->view->size;
    for (uint32_t rank = 0; rank < entry->count; rank++)
        exchange->has_failed |= gathering->list[rank].content != gathering->list[0].content;
    assert(exchange->attempt == gathering->attempt);
    if (exchange->has_failed || exchange->finished < buckets_to_add(exchange))
        return NULL;
    memcpy(entry->list, gathering->list, entry->count * sizeof *entry->list);
    entry->codec = entry_codec(exchange);
    outliers_finish(&exchange->outliers, entry->list->content, gathering->peaks, entry->count,
                    exchange->view->rank);
    memset(gathering->peaks, 0, entry->count * sizeof *gathering->peaks);
    *wait_ns = exchange->peering->uplink->now - gathering->last_ns;
    gathering->present = gathering->has_peak = 0;
    gathering->has_vector = exchange->is_started = false;
    exchange->block = NULL;
    exchange->operations += exchange->finished;
    exchange->started = exchange->finished = exchange->attempt = gathering->attempt = 0;
    exchange->position++;
    if (block->len > exchange->log->large_len) {
        tell_all(exchange, PEER_CONFIRMATION);
        confirm(exchange, exchange->view->rank, exchange->position);
    }
    return block;
}

bool exchange_awaits_confirmation(const struct exchange *exchange)
{
    return exchange->collective &&
           exchange->confirmed[exchange->view->rank] == exchange->position &&
           exchange->log->confirmed < exchange->position;
}
