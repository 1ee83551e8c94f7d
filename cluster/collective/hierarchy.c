/* SPDX-License-Identifier: MIT */
#include <cluster/collective/hierarchy.h>

#include <cluster/collective/tree.h>

/* Consecutive ranks of one host or zone. */
struct run {
    uint32_t first, end;
};

static struct run run_of(const struct hierarchy *h, enum layout_level level, uint32_t rank)
{
    const uint16_t *ids = h->layout->first[level];
    struct run run = {rank, rank + 1};

    while (run.first > 0 && ids[run.first - 1] == ids[rank])
        run.first--;
    while (run.end < h->size && ids[run.end] == ids[rank])
        run.end++;
    return run;
}

static bool share(const struct hierarchy *h, enum layout_level level, uint32_t a, uint32_t b)
{
    return h->layout->first[level][a] == h->layout->first[level][b];
}

bool hierarchy_fits(const struct layout *layout, uint32_t size)
{
    const uint16_t *hosts = layout->first[LAYOUT_HOST], *zones = layout->first[LAYOUT_ZONE];
    uint16_t ranks_on[HIERARCHY_RANKS_MAX] = {0}, hosts_in[HIERARCHY_RANKS_MAX] = {0};

    if (size > HIERARCHY_RANKS_MAX)
        return false;
    const uint32_t other_zones = layout_count(layout, size, LAYOUT_ZONE) - 1;

    for (uint32_t rank = 0; rank < size; rank++) {
        ranks_on[hosts[rank]]++;
        if (hosts[rank] == rank)
            hosts_in[zones[rank]]++;
    }
    for (uint32_t rank = 0; rank < size; rank++) {
        const uint32_t other_hosts = hosts_in[zones[rank]] - 1U;
        const uint32_t neighbours = ranks_on[hosts[rank]] - 1U;

        if (other_zones + other_hosts + neighbours > ROUTE_FULL_MAX)
            return false;
    }
    return true;
}

/* ---------- which runs add ---------- */

enum hierarchy_adding hierarchy_adding_of(enum route_schedule schedule, bool is_weighted)
{
    if (schedule == ROUTE_DIRECT)
        return HIERARCHY_ADDS_NOTHING;
    return is_weighted ? HIERARCHY_ADDS_PREFIX : HIERARCHY_ADDS_SUBTREES;
}

static struct span leaves_of(const struct hierarchy_sum *sum, struct run run)
{
    if (!sum->cuts)
        return (struct span){run.first, run.end - run.first};
    return (struct span){sum->cuts[run.first], sum->cuts[run.end] - sum->cuts[run.first]};
}

/* The length of the plain sums of the run's subtrees. */
static uint32_t subtrees_len(const struct hierarchy *h, const struct hierarchy_sum *sum,
                             struct run run)
{
    const uint32_t leaves = leaves_of(sum, (struct run){0, h->size}).count;
    struct span subtrees[TREE_PARTS_MAX];

    return HIERARCHY_VECTOR * (uint32_t)tree_parts(leaves, leaves_of(sum, run), subtrees);
}

/* What the run would send if it added its terms.  UINT32_MAX: it may not. */
static uint32_t len_after_adding(const struct hierarchy *h, const struct hierarchy_sum *sum,
                                 struct run run)
{
    if (sum->adding == HIERARCHY_ADDS_SUBTREES)
        return subtrees_len(h, sum, run);
    const bool is_prefix = sum->adding == HIERARCHY_ADDS_PREFIX && run.first == 0 && run.end > 1;

    return is_prefix ? HIERARCHY_VECTOR : UINT32_MAX;
}

static void count_ranks(struct hierarchy *h, enum layout_level level)
{
    const uint16_t *ids = h->layout->first[level];
    uint16_t seen[HIERARCHY_RANKS_MAX] = {0};

    for (uint32_t rank = 0; rank < h->size; rank++)
        h->positions[level][rank] = seen[ids[rank]]++;
    for (uint32_t rank = 0; rank < h->size; rank++) {
        h->counts[level][rank] = seen[ids[rank]];
        h->term_lens[level][rank] = 0;
    }
}

/* `lens` (size) has what the ranks send from the level below.  Afterwards the first rank of each
 * run has what that run sends, and its other ranks have 0. */
static void choose_adding(struct hierarchy *h, const struct hierarchy_sum *sum,
                          enum layout_level level, uint32_t *lens)
{
    for (uint32_t first = 0; first < h->size;) {
        const struct run run = run_of(h, level, first);
        const uint32_t sums_len = len_after_adding(h, sum, run);
        uint32_t separate_len = 0;

        for (uint32_t rank = run.first; rank < run.end; rank++)
            separate_len += lens[rank];
        const bool adds = sums_len < separate_len;

        for (uint32_t rank = run.first; rank < run.end; rank++) {
            h->adds[level][rank] = adds;
            lens[rank] = 0;
        }
        lens[first] = adds ? sums_len : separate_len;
        h->term_lens[level][h->layout->first[level][first]] += lens[first];
        first = run.end;
    }
}

void hierarchy_init(struct hierarchy *hierarchy, const struct layout *layout, uint32_t size,
                    const struct hierarchy_sum *sum)
{
    uint32_t lens[HIERARCHY_RANKS_MAX] = {0};

    assert(size <= HIERARCHY_RANKS_MAX);
    hierarchy->layout = layout;
    hierarchy->size = size;
    for (uint32_t rank = 0; rank < size; rank++) {
        const struct run alone = {rank, rank + 1};

        lens[rank] = sum->term_len > 0 ? sum->term_len * leaves_of(sum, alone).count
                                       : subtrees_len(hierarchy, sum, alone);
    }
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        count_ranks(hierarchy, (enum layout_level)level);
        choose_adding(hierarchy, sum, (enum layout_level)level, lens);
    }
}

/* ---------- routes ---------- */

static void add(struct route_ranks *list, uint32_t rank)
{
    assert(list->count < ROUTE_FULL_MAX);
    list->ranks[list->count++] = (uint16_t)rank;
}

/* Descends from the owner through the leaders of the rank's zone and host, until it meets the rank.
 */
static void find_up(const struct hierarchy *h, uint32_t rank, struct hierarchy_chunk chunk,
                    struct route *out)
{
    struct run collected = {rank, rank + 1};
    uint32_t receiver = chunk.owner;

    for (int i = LAYOUT_LEVELS; i-- > 0;) {
        const enum layout_level level = (enum layout_level)i;

        if (!h->adds[level][rank] || share(h, level, rank, receiver))
            continue;
        const struct run run = run_of(h, level, rank);
        const uint32_t leader = run.first + chunk.turn % (run.end - run.first);

        if (leader == rank) {
            collected = run;
            break;
        }
        receiver = leader;
    }
    if (rank == chunk.owner)
        collected = (struct run){0, h->size};
    else
        add(&out->up, receiver);
    out->first = collected.first;
    out->end = collected.end;
}

/* Whether the rank receives the total for its host or zone, if the total comes from outside. */
static bool has_turn(const struct hierarchy *h, enum layout_level level, uint32_t rank,
                     uint32_t turn)
{
    return turn % h->counts[level][rank] == h->positions[level][rank];
}

/* The first rank of the rank's host or zone to have the total, when `source` is the first one of
 * the level above. */
static uint32_t first_to_receive(const struct hierarchy *h, enum layout_level level, uint32_t rank,
                                 uint32_t source, uint32_t turn)
{
    uint32_t at = h->layout->first[level][rank];

    if (share(h, level, rank, source))
        return source;
    while (!share(h, level, at, rank) || !has_turn(h, level, at, turn))
        at++;
    return at;
}

static void find_down(const struct hierarchy *h, uint32_t rank, struct hierarchy_chunk chunk,
                      struct route *out)
{
    const uint32_t zone_leader = first_to_receive(h, LAYOUT_ZONE, rank, chunk.owner, chunk.turn);
    const uint32_t host_leader = first_to_receive(h, LAYOUT_HOST, rank, zone_leader, chunk.turn);

    /* It starts after this rank, so that the ranks do not all send to the same one first. */
    for (uint32_t i = 1; rank == host_leader && i < h->size; i++) {
        const uint32_t other = (rank + i) % h->size;
        bool receives = true;

        if (!share(h, LAYOUT_ZONE, rank, other))
            receives = rank == chunk.owner && has_turn(h, LAYOUT_ZONE, other, chunk.turn);
        else if (!share(h, LAYOUT_HOST, rank, other))
            receives = rank == zone_leader && has_turn(h, LAYOUT_HOST, other, chunk.turn);
        if (receives)
            add(&out->down, other);
    }
}

void hierarchy_find(const struct hierarchy *hierarchy, uint32_t rank, struct hierarchy_chunk chunk,
                    struct route *out)
{
    out->up.count = out->down.count = 0;
    find_up(hierarchy, rank, chunk, out);
    find_down(hierarchy, rank, chunk, out);
}

/* Orders the ranks by zone, host and rank, each counted onwards from the owner's. */
static uint32_t ring_key(const struct hierarchy *h, uint32_t rank, uint32_t owner)
{
    uint32_t key = 0;

    for (int level = LAYOUT_LEVELS; level-- > 0;) {
        const uint16_t *ids = h->layout->first[level];

        key = (key + (ids[rank] + h->size - ids[owner]) % h->size) * h->size;
    }
    return key + (rank + h->size - owner) % h->size;
}

void hierarchy_find_in_ring(const struct hierarchy *hierarchy, uint32_t rank, uint32_t owner,
                            struct route *out)
{
    const uint32_t own_key = ring_key(hierarchy, rank, owner);
    uint32_t next = rank, next_key = UINT32_MAX;

    for (uint32_t other = 0; other < hierarchy->size; other++) {
        const uint32_t key = ring_key(hierarchy, other, owner);

        if (key > own_key && key < next_key) {
            next = other;
            next_key = key;
        }
    }
    out->first = rank;
    out->end = rank + 1;
    out->up.count = out->down.count = 0;
    if (next != rank)
        add(&out->down, next);
}
