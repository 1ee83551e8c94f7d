/* SPDX-License-Identifier: MIT */
#include <cluster/collective/traffic.h>

#include <cluster/collective/ownership.h>

/* A host or a zone.  Lengths are in plain vectors. */
struct part {
    double share; /* of the vector, which its ranks own */
    double term_len;
    double ranks_count;
    double hosts_count, hosts_term_len; /* only of a zone */
};

struct parts {
    struct part list[LAYOUT_LEVELS][ROUTE_FULL_MAX]; /* by the lowest rank */
    double other_zones, zones_term_len, total_len;
};

static uint32_t to_len(double ratio)
{
    const uint32_t len = (uint32_t)(ratio * HIERARCHY_VECTOR);

    return len > 0 ? len : 1;
}

static double share_of(const struct ownership *ownership, uint32_t rank)
{
    const uint32_t start = rank > 0 ? ownership->ends[rank - 1] : 0;

    return (double)(ownership->ends[rank] - start) / OWNERSHIP_WHOLE;
}

static void describe(const struct traffic_problem *problem, struct parts *out)
{
    const bool is_encoded = problem->term_ratio > 0 || problem->is_weighted;
    const double term_ratio = problem->term_ratio > 0 ? problem->term_ratio : 1;
    const double total_ratio = problem->total_ratio > 0 ? problem->total_ratio : 1;
    const struct hierarchy_sum sum = {
        .cuts = problem->cuts,
        .term_len = is_encoded ? to_len(term_ratio) : 0,
        .adding = hierarchy_adding_of(problem->schedule, problem->is_weighted)};
    struct hierarchy hierarchy;
    struct ownership ownership;

    hierarchy_init(&hierarchy, problem->layout, problem->size, &sum);
    ownership_divide(&hierarchy, to_len(total_ratio), &ownership);
    *out = (struct parts){.other_zones = -1, .total_len = total_ratio};
    for (uint32_t rank = 0; rank < problem->size; rank++) {
        struct part *zone = &out->list[LAYOUT_ZONE][problem->layout->first[LAYOUT_ZONE][rank]];

        for (int level = 0; level < LAYOUT_LEVELS; level++) {
            struct part *part = &out->list[level][problem->layout->first[level][rank]];

            part->share += share_of(&ownership, rank);
            part->term_len += (double)hierarchy.term_lens[level][rank] / HIERARCHY_VECTOR;
            part->ranks_count++;
        }
        zone->hosts_count += problem->layout->first[LAYOUT_HOST][rank] == rank;
        zone->hosts_term_len += (double)hierarchy.term_lens[LAYOUT_HOST][rank] / HIERARCHY_VECTOR;
        out->other_zones += problem->layout->first[LAYOUT_ZONE][rank] == rank;
        out->zones_term_len += (double)hierarchy.term_lens[LAYOUT_ZONE][rank] / HIERARCHY_VECTOR;
    }
}

static struct link_traffic mesh_of_zone(const struct parts *parts, const struct part *zone)
{
    const double own = zone->share, foreign = 1 - own;

    return (struct link_traffic){
        .sent = foreign * zone->term_len + own * parts->other_zones * parts->total_len,
        .received = own * (parts->zones_term_len - zone->term_len) + foreign * parts->total_len};
}

/* A host leads its zone for a part of the chunks that other zones own. */
static struct link_traffic mesh_of_host(const struct parts *parts, const struct part *zone,
                                        const struct part *host)
{
    const double own = host->share;
    const double led = (1 - zone->share) * host->ranks_count / zone->ranks_count;
    const double collected = zone->term_len < zone->hosts_term_len ? led : 0;
    const double sent_terms = (1 - own - collected) * host->term_len + collected * zone->term_len;
    const double sent_totals = own * parts->other_zones + (own + led) * (zone->hosts_count - 1);
    const double near_terms = (own + collected) * (zone->hosts_term_len - host->term_len);
    const double far_terms = own * (parts->zones_term_len - zone->term_len);

    return (struct link_traffic){.sent = sent_terms + sent_totals * parts->total_len,
                                 .received = near_terms + far_terms + (1 - own) * parts->total_len};
}

static struct link_traffic direct_of_zone(const struct parts *parts, const struct part *zone)
{
    return (struct link_traffic){.sent = zone->term_len * parts->other_zones,
                                 .received = parts->zones_term_len - zone->term_len};
}

/* A host also passes a part of the other zones' terms on to its zone. */
static struct link_traffic direct_of_host(const struct parts *parts, const struct part *zone,
                                          const struct part *host)
{
    const double other_hosts = zone->hosts_count - 1;
    const double forwarded =
        (parts->zones_term_len - zone->term_len) * host->ranks_count / zone->ranks_count;

    return (struct link_traffic){.sent = host->term_len * (parts->other_zones + other_hosts) +
                                         forwarded * other_hosts,
                                 .received = parts->zones_term_len - host->term_len};
}

void traffic_estimate(const struct traffic_problem *problem, struct traffic *out)
{
    const bool is_direct = problem->schedule == ROUTE_DIRECT;
    struct parts parts;

    assert(is_direct || problem->schedule == ROUTE_MESH);
    assert(problem->size > 0);
    assert(problem->size <= ROUTE_FULL_MAX);
    describe(problem, &parts);
    memset(out, 0, sizeof *out);
    for (uint32_t rank = 0; rank < problem->size; rank++) {
        const uint32_t zone_id = problem->layout->first[LAYOUT_ZONE][rank];
        const struct part *zone = &parts.list[LAYOUT_ZONE][zone_id];
        const struct part *host = &parts.list[LAYOUT_HOST][rank];

        if (zone_id == rank)
            out->links[LAYOUT_ZONE][rank] =
                is_direct ? direct_of_zone(&parts, zone) : mesh_of_zone(&parts, zone);
        if (host->ranks_count > 0)
            out->links[LAYOUT_HOST][rank] =
                is_direct ? direct_of_host(&parts, zone, host) : mesh_of_host(&parts, zone, host);
    }
}
