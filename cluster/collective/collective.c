/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: an operation is cut into chunks that travel independently, each along its route.  A rank
 * collects the partial sums that the route brings to it, adds them as far as they form whole
 * subtrees, and passes them on; the total then takes the route down.  All-reduce has both phases,
 * reduce-scatter only the first, all-gather and broadcast only the second.
 */
#include <cluster/collective/collective.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum {
    SLICE_MIN = 1024,   /* floats; an all-reduce uses fewer owners rather than smaller messages */
    AHEAD_MAX = 1 << 16 /* operations by which another rank may lead */
};

enum kind { ALL_REDUCE, REDUCE_SCATTER, ALL_GATHER, BROADCAST };

/* As on the wire.  An empty span marks a total. */
struct header {
    uint64_t sequence;
    uint32_t kind, chunk;
    struct span span;
    double loss;
};

static_assert(sizeof(struct header) == COLLECTIVE_HEADER, "no padding");
static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "numbers are sent as they are stored");

/* A received message that cannot be used yet. */
struct piece {
    struct piece *next;
    struct header header;
    size_t count;
    float floats[];
};

struct chunk {
    enum { CHUNK_COLLECTING, CHUNK_AWAITING_TOTAL, CHUNK_DONE } state;
    uint32_t owner;
    uint32_t missing; /* leaves still to arrive; in a ring, messages */
    size_t first, count;
    struct piece *pieces;
};

struct operation {
    struct operation *next;
    enum kind kind;
    uint64_t sequence;
    struct route_group group;
    struct collective_sum sum;
    struct partial parts[TREE_PARTS_MAX];
    uint32_t chunks_count, unfinished;
    struct chunk chunks[];
};

struct collective {
    struct collective_config config;
    int err;           /* the first one */
    uint64_t sequence; /* of the next operation */
    struct operation *pending;
    struct piece *early;
    float scratch[COLLECTIVE_CHUNK];
    struct partial terms[TREE_LEAVES_MAX];
};

int collective_open(struct collective **out, const struct collective_config *config)
{
    struct collective *collective = calloc(1, sizeof *collective);

    assert(config->group.rank < config->group.size);
    assert(config->group.size <= ROUTE_RANKS_MAX);
    if (!collective)
        return COLLECTIVE_ENOMEM;
    collective->config = *config;
    *out = collective;
    return 0;
}

static void free_pieces(struct piece **list)
{
    while (*list) {
        struct piece *piece = *list;

        *list = piece->next;
        free(piece);
    }
}

static void remove_operation(struct operation **at)
{
    struct operation *op = *at;

    *at = op->next;
    for (uint32_t i = 0; i < op->chunks_count; i++)
        free_pieces(&op->chunks[i].pieces);
    free(op);
}

void collective_free(struct collective *collective)
{
    if (!collective)
        return;
    while (collective->pending)
        remove_operation(&collective->pending);
    free_pieces(&collective->early);
    free(collective);
}

size_t collective_slice(size_t count, uint32_t size, uint32_t rank)
{
    return (size_t)((uint64_t)count * rank / size);
}

/* ---------- one chunk ---------- */

static struct span leaves_of(const struct operation *op, uint32_t first_rank, uint32_t end_rank)
{
    const uint32_t *cuts = op->sum.cuts;

    if (!cuts)
        return (struct span){first_rank, end_rank - first_rank};
    return (struct span){cuts[first_rank], cuts[end_rank] - cuts[first_rank]};
}

static struct partial own_part(const struct operation *op, const struct chunk *chunk, size_t idx)
{
    struct partial part = op->parts[idx];

    part.floats += chunk->first;
    return part;
}

static void send_to(struct collective *c, const struct operation *op, const struct chunk *chunk,
                    const struct route_ranks *ranks, struct partial partial)
{
    const struct header header = {op->sequence, op->kind, (uint32_t)(chunk - op->chunks),
                                  partial.span, partial.loss};
    const size_t len = chunk->count * sizeof(float);

    for (uint32_t i = 0; i < ranks->count; i++) {
        uint8_t *bytes = c->config.message(c->config.context, ranks->ranks[i], sizeof header + len);

        if (!bytes) {
            c->err = COLLECTIVE_ENOMEM;
            return;
        }
        memcpy(bytes, &header, sizeof header);
        memcpy(bytes + sizeof header, partial.floats, len);
    }
}

static void finish(struct operation *op, struct chunk *chunk)
{
    chunk->state = CHUNK_DONE;
    op->unfinished--;
}

static void deliver(struct collective *c, struct operation *op, struct chunk *chunk,
                    const void *total, double loss)
{
    float *out = op->sum.out + chunk->first;
    struct route route;

    memmove(out, total, chunk->count * sizeof(float));
    /* In a ring every chunk adds the losses in a different order. */
    if (op->sum.loss && (chunk == op->chunks || op->kind == REDUCE_SCATTER))
        *op->sum.loss = loss;
    route_find(&op->group, chunk->owner, &route);
    if (op->kind != REDUCE_SCATTER)
        send_to(c, op, chunk, &route.down, (struct partial){.floats = out, .loss = loss});
    finish(op, chunk);
}

static void pass_on(struct collective *c, struct operation *op, struct chunk *chunk,
                    const struct route *route, struct partial sum)
{
    if (chunk->owner == op->group.rank)
        deliver(c, op, chunk, sum.floats, sum.loss);
    else
        send_to(c, op, chunk, &route->up, sum);
}

static int by_first_leaf(const void *left, const void *right)
{
    const struct partial *a = left, *b = right;

    return (a->span.first > b->span.first) - (a->span.first < b->span.first);
}

static void add_in_tree_order(struct collective *c, struct operation *op, struct chunk *chunk,
                              const struct route *route, size_t count)
{
    struct span subtrees[TREE_PARTS_MAX];
    const size_t subtrees_count = tree_parts(leaves_of(op, 0, op->group.size).count,
                                             leaves_of(op, route->first, route->end), subtrees);
    size_t at = 0;

    qsort(c->terms, count, sizeof *c->terms, by_first_leaf);
    for (size_t i = 0; i < subtrees_count; i++) {
        const struct span span = subtrees[i];
        const struct partial *terms = &c->terms[at];
        size_t used = 0;

        for (; at < count && c->terms[at].span.first < span.first + span.count; at++, used++)
            c->terms[at].span.first -= span.first;
        if (!tree_covered(span.count, terms, used)) {
            c->err = COLLECTIVE_EPROTOCOL;
            return;
        }
        if (used > 1)
            tree_sum(span.count, terms, used, 0, chunk->count, c->scratch);
        pass_on(c, op, chunk, route,
                (struct partial){span, used > 1 ? c->scratch : terms->floats,
                                 tree_sum_loss(span.count, terms, used)});
    }
}

static struct partial add_in_list_order(struct collective *c, size_t terms, size_t floats)
{
    struct partial sum = {.span = {0, 1}, .floats = c->scratch};

    memset(c->scratch, 0, floats * sizeof(float));
    for (size_t term = 0; term < terms; term++) {
        const float *from = c->terms[term].floats;

        for (size_t i = 0; i < floats; i++)
            c->scratch[i] += from[i];
        sum.loss += c->terms[term].loss;
    }
    return sum;
}

/* Everything that the route brings here has arrived. */
static void reduce(struct collective *c, struct operation *op, struct chunk *chunk)
{
    struct route route;
    size_t count = 0;

    for (; count < op->sum.parts_count; count++)
        c->terms[count] = own_part(op, chunk, count);
    for (const struct piece *piece = chunk->pieces; piece; piece = piece->next)
        c->terms[count++] = (struct partial){piece->header.span, piece->floats, piece->header.loss};
    chunk->state = CHUNK_AWAITING_TOTAL;
    route_find(&op->group, chunk->owner, &route);
    if (op->group.schedule == ROUTE_RING)
        pass_on(c, op, chunk, &route, add_in_list_order(c, count, chunk->count));
    else
        add_in_tree_order(c, op, chunk, &route, count);
    free_pieces(&chunk->pieces);
    if (op->kind == REDUCE_SCATTER && chunk->state != CHUNK_DONE)
        finish(op, chunk);
}

static void start_chunk(struct collective *c, struct operation *op, struct chunk *chunk)
{
    const uint32_t rank = op->group.rank;
    struct route route;

    if (op->kind == ALL_GATHER || op->kind == BROADCAST) {
        chunk->state = CHUNK_AWAITING_TOTAL;
        if (chunk->owner == rank)
            deliver(c, op, chunk, op->sum.out + chunk->first, 0);
        return;
    }
    route_find(&op->group, chunk->owner, &route);
    chunk->missing =
        leaves_of(op, route.first, route.end).count - leaves_of(op, rank, rank + 1).count;
    if (op->group.schedule == ROUTE_RING)
        chunk->missing = rank != (chunk->owner + 1) % op->group.size;
    for (size_t i = 0; op->group.schedule == ROUTE_DIRECT && i < op->sum.parts_count; i++)
        send_to(c, op, chunk, &route.up, own_part(op, chunk, i));
    if (chunk->missing == 0)
        reduce(c, op, chunk);
}

static bool keep(struct collective *c, struct piece **list, const struct header *header,
                 const void *floats, size_t count)
{
    struct piece *piece = malloc(sizeof *piece + count * sizeof(float));

    if (!piece) {
        c->err = COLLECTIVE_ENOMEM;
        return false;
    }
    *piece = (struct piece){.next = *list, .header = *header, .count = count};
    memcpy(piece->floats, floats, count * sizeof(float));
    *list = piece;
    return true;
}

static void receive(struct collective *c, struct operation *op, const struct header *header,
                    const void *floats, size_t count)
{
    struct chunk *chunk = header->chunk < op->chunks_count ? &op->chunks[header->chunk] : NULL;
    const bool is_total = header->span.count == 0;

    if (!chunk || header->kind != op->kind || count != chunk->count ||
        header->span.count > chunk->missing ||
        chunk->state != (is_total ? CHUNK_AWAITING_TOTAL : CHUNK_COLLECTING)) {
        c->err = COLLECTIVE_EPROTOCOL;
    } else if (is_total) {
        deliver(c, op, chunk, floats, header->loss);
    } else if (keep(c, &chunk->pieces, header, floats, count)) {
        chunk->missing -= header->span.count;
        if (chunk->missing == 0)
            reduce(c, op, chunk);
    }
}

/* ---------- operations ---------- */

static uint32_t slices_of(const struct route_group *group, enum kind kind, size_t count)
{
    if (kind == BROADCAST || group->schedule == ROUTE_STAR || group->schedule == ROUTE_DIRECT)
        return 1;
    if (kind != ALL_REDUCE || count / SLICE_MIN >= group->size)
        return group->size;
    return count < SLICE_MIN ? 1 : (uint32_t)(count / SLICE_MIN);
}

static struct operation *new_operation(struct route_group group, enum kind kind, size_t count,
                                       uint32_t root)
{
    const uint32_t slices = slices_of(&group, kind, count);
    const uint32_t per_slice = (uint32_t)(count / slices / COLLECTIVE_CHUNK + 1);
    const uint32_t chunks = slices * per_slice;
    struct operation *op = calloc(1, sizeof *op + chunks * sizeof *op->chunks);

    if (!op)
        return NULL;
    op->kind = kind;
    op->group = group;
    op->chunks_count = op->unfinished = chunks;
    for (uint32_t i = 0; i < chunks; i++) {
        op->chunks[i].first = collective_slice(count, chunks, i);
        op->chunks[i].count = collective_slice(count, chunks, i + 1) - op->chunks[i].first;
        /* Adjacent owners differ in their last turns, so a tree halves the vector from its first
         * hop on even when there are fewer slices than ranks. */
        op->chunks[i].owner = root + i / per_slice;
    }
    return op;
}

static void receive_early(struct collective *c, struct operation *op)
{
    for (struct piece **at = &c->early; *at && c->err == 0;) {
        struct piece *piece = *at;

        if (piece->header.sequence != op->sequence) {
            at = &piece->next;
            continue;
        }
        *at = piece->next;
        receive(c, op, &piece->header, piece->floats, piece->count);
        free(piece);
    }
}

static int start(struct collective *c, enum kind kind, const struct collective_sum *sum,
                 uint32_t root)
{
    struct route_group group = c->config.group;
    struct operation *op;

    assert(sum->parts_count <= TREE_PARTS_MAX);
    assert(root < group.size);
    /* Only an all-reduce is free to choose the owners. */
    if (kind != ALL_REDUCE && (group.schedule == ROUTE_STAR || group.schedule == ROUTE_DIRECT))
        group.schedule = ROUTE_MESH;
    op = new_operation(group, kind, sum->count, group.schedule == ROUTE_DIRECT ? group.rank : root);
    if (!op)
        return c->err = COLLECTIVE_ENOMEM;
    op->sequence = c->sequence++;
    op->sum = *sum;
    for (size_t i = 0; i < sum->parts_count; i++)
        op->parts[i] = sum->parts[i];
    op->next = c->pending;
    c->pending = op;
    for (uint32_t i = 0; i < op->chunks_count; i++)
        start_chunk(c, op, &op->chunks[i]);
    receive_early(c, op);
    if (op->unfinished == 0)
        remove_operation(&c->pending);
    return c->err;
}

int collective_all_reduce(struct collective *collective, const struct collective_sum *sum)
{
    return start(collective, ALL_REDUCE, sum, 0);
}

int collective_reduce_scatter(struct collective *collective, const struct collective_sum *sum)
{
    return start(collective, REDUCE_SCATTER, sum, 0);
}

int collective_all_gather(struct collective *collective, float *floats, size_t count)
{
    return start(collective, ALL_GATHER, &(struct collective_sum){.out = floats, .count = count},
                 0);
}

int collective_broadcast(struct collective *collective, float *floats, size_t count, uint32_t root)
{
    return start(collective, BROADCAST, &(struct collective_sum){.out = floats, .count = count},
                 root);
}

int collective_barrier(struct collective *collective)
{
    const struct partial empty = {{collective->config.group.rank, 1}, collective->scratch, 0};
    const struct collective_sum sum = {
        .parts = &empty, .parts_count = 1, .out = collective->scratch};

    return collective_all_reduce(collective, &sum);
}

int collective_on_message(struct collective *collective, const uint8_t *bytes, size_t len)
{
    const size_t count = (len - COLLECTIVE_HEADER) / sizeof(float);
    struct operation **at = &collective->pending;
    struct header header;

    if (len < COLLECTIVE_HEADER || len % sizeof(float) != 0 || count > COLLECTIVE_CHUNK)
        collective->err = COLLECTIVE_EPROTOCOL;
    if (collective->err < 0)
        return collective->err;
    memcpy(&header, bytes, sizeof header);
    while (*at && (*at)->sequence != header.sequence)
        at = &(*at)->next;
    if (*at) {
        receive(collective, *at, &header, bytes + sizeof header, count);
        if ((*at)->unfinished == 0)
            remove_operation(at);
    } else if (header.sequence - collective->sequence < AHEAD_MAX) {
        keep(collective, &collective->early, &header, bytes + sizeof header, count);
    } else {
        collective->err = COLLECTIVE_EPROTOCOL;
    }
    return collective->err;
}

bool collective_is_pending(const struct collective *collective)
{
    return collective->pending != NULL;
}
