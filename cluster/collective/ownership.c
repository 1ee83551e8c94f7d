/* SPDX-License-Identifier: MIT */
#include <cluster/collective/ownership.h>

/* The busiest link may carry one part in so many more, if that makes the shares more equal. */
enum { SLACK_DIVISOR = 64 };

/* The link of a host or of a zone. */
struct link {
    int64_t ranks_count, term_len;
    int64_t least, most; /* the shares that keep it within the limit */
};

struct links {
    uint32_t count;
    int64_t total_len, all_terms_len;
    struct link list[HIERARCHY_RANKS_MAX];
};

static int64_t clamp(int64_t value, int64_t least, int64_t most)
{
    if (value < least)
        return least;
    return value > most ? most : value;
}

/* One direction of a link carries `idle_len` with no share and `full_len` with the whole vector,
 * and is linear in between.  Excludes the shares with which that exceeds the limit. */
static void narrow(struct link *link, int64_t idle_len, int64_t full_len, int64_t limit)
{
    if (idle_len > limit && full_len > limit) {
        link->most = -1;
    } else if (full_len > limit) {
        const int64_t most = (limit - idle_len) * OWNERSHIP_WHOLE / (full_len - idle_len);

        link->most = most < link->most ? most : link->most;
    } else if (idle_len > limit) {
        const int64_t least = (idle_len - limit) * OWNERSHIP_WHOLE / (idle_len - full_len);

        link->least = least > link->least ? least : link->least;
    }
}

/* Sets the bounds of the shares.  false: no shares within them add up to the whole. */
static bool apply_limit(struct links *links, int64_t limit)
{
    const int64_t totals_len = (links->count - 1) * links->total_len;
    int64_t least = 0, most = 0;

    for (struct link *link = links->list; link < links->list + links->count; link++) {
        link->least = 0;
        link->most = OWNERSHIP_WHOLE;
        narrow(link, link->term_len, totals_len, limit);                              /* sent */
        narrow(link, links->total_len, links->all_terms_len - link->term_len, limit); /* received */
        if (link->least > link->most)
            return false;
        least += link->least;
        most += link->most;
    }
    return least <= OWNERSHIP_WHOLE && most >= OWNERSHIP_WHOLE;
}

static void apply_lowest_limit(struct links *links)
{
    int64_t too_low = 0, enough = links->all_terms_len + links->count * links->total_len;

    while (enough - too_low > 1) {
        const int64_t middle = (too_low + enough) / 2;

        *(apply_limit(links, middle) ? &enough : &too_low) = middle;
    }
    const bool is_possible = apply_limit(links, enough + enough / SLACK_DIVISOR);

    assert(is_possible);
}

static int64_t share_of(const struct link *link, int64_t rank_share)
{
    return clamp(rank_share * link->ranks_count, link->least, link->most);
}

/* The smallest share that covers the whole if every rank gets it as far as the bounds allow. */
static int64_t find_rank_share(const struct links *links)
{
    int64_t too_small = -1, enough = OWNERSHIP_WHOLE;

    while (enough - too_small > 1) {
        const int64_t middle = (too_small + enough) / 2;
        int64_t sum = 0;

        for (uint32_t i = 0; i < links->count; i++)
            sum += share_of(&links->list[i], middle);
        *(sum >= OWNERSHIP_WHOLE ? &enough : &too_small) = middle;
    }
    return enough;
}

void ownership_divide(const struct hierarchy *hierarchy, uint32_t total_len, struct ownership *out)
{
    const uint32_t size = hierarchy->size;
    const bool has_zones = layout_count(hierarchy->layout, size, LAYOUT_ZONE) > 1;
    const enum layout_level level = has_zones ? LAYOUT_ZONE : LAYOUT_HOST;
    const uint16_t *ids = hierarchy->layout->first[level];
    struct links links = {.total_len = total_len};
    uint16_t link_idx[HIERARCHY_RANKS_MAX] = {0}; /* by the lowest rank */
    int64_t end = 0;

    for (uint32_t rank = 0; rank < size; rank++) {
        if (ids[rank] != rank)
            continue;
        link_idx[rank] = (uint16_t)links.count;
        links.list[links.count++] = (struct link){.ranks_count = hierarchy->counts[level][rank],
                                                  .term_len = hierarchy->term_lens[level][rank]};
        links.all_terms_len += hierarchy->term_lens[level][rank];
    }
    apply_lowest_limit(&links);
    const int64_t rank_share = find_rank_share(&links);

    out->size = size;
    for (uint32_t rank = 0; rank < size; rank++) {
        const int64_t share = share_of(&links.list[link_idx[ids[rank]]], rank_share);

        end += share / hierarchy->counts[level][rank];
        out->ends[rank] =
            (uint32_t)(rank + 1 == size ? OWNERSHIP_WHOLE : clamp(end, 0, OWNERSHIP_WHOLE));
    }
}

uint32_t ownership_owner(const struct ownership *ownership, size_t idx, size_t count)
{
    const uint64_t position = count > 0 ? (uint64_t)idx * OWNERSHIP_WHOLE / count : 0;
    uint32_t rank = 0;

    while (rank + 1 < ownership->size && ownership->ends[rank] <= position)
        rank++;
    return rank;
}
