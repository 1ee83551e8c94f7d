/* SPDX-License-Identifier: MIT */
#include "exchange.h"

enum {
    ANNOUNCEMENT_LEN = 9 + CONTRIBUTION_LEN,
    CHUNKS_PER_TURN = 16 /* then the transport gets a turn to send them */
};

static uint8_t *new_chunk(void *peering, uint32_t rank, size_t len)
{
    return peer_message_send(peering, rank, PEER_COLLECTIVE, len);
}

bool exchange_open(struct exchange *exchange, struct peering *peering,
                   const struct elastic_view *view, size_t floats)
{
    const struct collective_config config = {
        {view->schedule, view->rank, view->size}, new_chunk, peering, NULL};

    assert(!exchange->collective);
    assert(view->rank < view->size);
    *exchange = (struct exchange){
        .peering = peering, .view = view, .floats = floats, .position = view->start.position};
    for (uint32_t rank = 0; rank < view->size; rank++)
        exchange->cuts[rank + 1] = exchange->cuts[rank] + view->members[rank].share;
    return collective_open(&exchange->collective, &config) == 0;
}

void exchange_close(struct exchange *exchange)
{
    collective_free(exchange->collective);
    block_release(exchange->block);
    exchange->collective = NULL;
    exchange->block = NULL;
    exchange->has_failed = false;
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
    gathering->list[rank] = *contribution;
}

void exchange_on_contribution(struct exchange *exchange, struct wire_cursor *r)
{
    struct contribution contribution = {0};
    uint64_t position = 0;
    uint32_t rank = 0;

    wire_u64(r, &position);
    wire_narrow(r, &rank, 1);
    wire_contribution(r, &contribution);
    if (!read_done(r) || position - exchange->position > 1 || rank >= exchange->view->size ||
        rank == exchange->view->rank || contribution.is_local != exchange->view->is_local)
        exchange->has_failed = true;
    else
        gather(exchange, position, rank, &contribution);
}

void exchange_on_chunk(struct exchange *exchange, const uint8_t *bytes, size_t len)
{
    exchange->has_failed |= collective_on_message(exchange->collective, bytes, len) < 0;
}

const struct contribution *exchange_waiting(const struct exchange *exchange, uint64_t *since_ns)
{
    const struct gathering *gathering = &exchange->gatherings[exchange->position % 2];

    if (!exchange->collective || exchange->block || gathering->present == 0)
        return NULL;
    *since_ns = gathering->first_ns;
    return &gathering->list[__builtin_ctzll(gathering->present)];
}

static void announce(struct exchange *exchange, struct contribution contribution)
{
    uint32_t own_rank = exchange->view->rank;

    for (uint32_t rank = 0; rank < exchange->view->size; rank++) {
        uint8_t *bytes = rank == own_rank ? NULL
                                          : peer_message_send(exchange->peering, rank,
                                                              PEER_CONTRIBUTION, ANNOUNCEMENT_LEN);
        struct wire_cursor w = wire_writer(bytes, ANNOUNCEMENT_LEN);

        if (!bytes)
            continue;
        wire_u64(&w, &exchange->position);
        wire_narrow(&w, &own_rank, 1);
        wire_contribution(&w, &contribution);
    }
    gather(exchange, exchange->position, own_rank, &contribution);
}

static int start_sum(struct exchange *exchange, const struct offer *offer)
{
    const struct elastic_view *view = exchange->view;
    float *total = entry_total(exchange->block, view->size);
    struct collective_block block = {offer->delta, total, exchange->floats};
    struct collective_call call = {
        .kind = COLLECTIVE_ALL_REDUCE, .schedule = view->schedule, .blocks = &block};

    if (offer->contribution.content == CONTENT_GRADIENT) {
        call.cuts = exchange->cuts;
        call.parts = offer->parts;
        call.parts_count = offer->parts_count;
    } else {
        if (!block.in)
            block.in = memset(total, 0, exchange->floats * sizeof *total);
        call.codec.kind = (enum codec_kind)view->codec;
        if (view->schedule != ROUTE_DIRECT) /* where no totals travel */
            call.total_codec = call.codec;
    }
    return collective_start(exchange->collective, &call);
}

void exchange_start(struct exchange *exchange, struct update_log *log, const struct offer *offer)
{
    const size_t floats = offer->contribution.content == CONTENT_SETTINGS ? 0 : exchange->floats;

    assert(!exchange->block);
    assert(log->end.position == exchange->position);
    exchange->block = update_log_new_block(log, entry_len(exchange->view->size, floats));
    if (!exchange->block) {
        exchange->peering->uplink->out->failed = true;
        return;
    }
    announce(exchange, offer->contribution);
    exchange->has_failed |= floats > 0 && start_sum(exchange, offer) < 0;
}

bool exchange_advance(struct exchange *exchange)
{
    bool has_more = exchange->block;

    for (int i = 0; has_more && i < CHUNKS_PER_TURN; i++)
        has_more =
            peering_has_capacity(exchange->peering) && collective_advance(exchange->collective);
    exchange->has_failed |= collective_status(exchange->collective) < 0;
    return has_more;
}

struct block *exchange_finish(struct exchange *exchange, struct entry *entry, uint64_t *wait_ns)
{
    struct gathering *gathering = &exchange->gatherings[exchange->position % 2];
    struct block *block = exchange->block;

    entry->count = exchange->view->size;
    if (!block || (uint32_t)__builtin_popcountll(gathering->present) < entry->count)
        return NULL;
    for (uint32_t rank = 0; rank < entry->count; rank++)
        exchange->has_failed |= gathering->list[rank].content != gathering->list[0].content;
    if (exchange->has_failed || collective_is_pending(exchange->collective))
        return NULL;
    memcpy(entry->list, gathering->list, entry->count * sizeof *entry->list);
    *wait_ns = exchange->peering->uplink->now - gathering->last_ns;
    gathering->present = 0;
    exchange->block = NULL;
    exchange->position++;
    return block;
}
