/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_GROUP_MAP_H
#define COORDINATOR_ELASTIC_GROUP_MAP_H

/*
 * DESIGN: the map of an elastic group: the host and the zone of each present member, which go into
 * its `struct member_plan`, and the rates of their links.
 *
 * A change of the map can cost a view, so it must not follow noise.  Only the shortest round trip
 * between two members counts, for as long as both are connected.  A different set of members or a
 * first measurement changes the map at once.  Each change for any other reason doubles the time
 * until the next one.
 */

#include <coordinator/elastic/table.h>

/* Starts zeroed.  The arrays are indexed like the table. */
struct group_map {
    uint32_t ids[ELASTIC_MEMBERS_MAX]; /* of the members that the round trips belong to */
    uint32_t rtts_us[ELASTIC_MEMBERS_MAX][ELASTIC_MEMBERS_MAX]; /* (from, to); 0: not measured */
    uint64_t mapped;                                            /* the set of members in the map */
    bool has_news;    /* for which the map changes at once */
    uint32_t changes; /* since the latest news */
    uint64_t held_until_ns, review_ns;
    struct layout installed; /* of the latest view */
};

/* After the report has been stored.  `view` is the number of the latest. */
void group_map_on_report(struct group_map *map, struct group_table *table, struct group_member *who,
                         uint64_t view);

/* After every input. */
void group_map_advance(struct group_map *map, struct group_table *table, uint64_t now_ns);

/* Whether the members of the running plan would get different routes in a new view. */
bool group_map_has_moved(const struct group_map *map, const struct group_table *table,
                         const struct plan *running);

/* Two members share their host, or their zone. */
bool group_map_shares(const struct group_member *a, const struct group_member *b,
                      enum layout_level level);

/* Gives a new view its layout.  The view has its transfers, and `ranked` lists its members. */
void group_map_install(struct group_map *map, struct group_member *const *ranked,
                       struct elastic_view *view);

#endif
