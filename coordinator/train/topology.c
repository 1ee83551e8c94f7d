/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: each node measures its round trip to a few that joined before it, so the measured pairs
 * connect all nodes without a connection between every two.  It takes those whose distance from the
 * coordinator is most like its own, since neighbours are about equally far from anywhere.  The path
 * through the coordinator bounds the round trip of every pair, and stands in for the unmeasured.
 *
 * A round trip only ever falls, and only a clear fall counts, so the zones cannot flap.
 */
#include <coordinator/train/topology.h>

#include <cluster/util/text.h>

#include <inttypes.h>
#include <stdlib.h>

/* If all nodes are this near the coordinator, no two are far enough apart for two zones. */
static const uint64_t near_ns = 500000;

/* Only an unreachable peer takes longer to answer than this time plus these round trips. */
static const uint64_t answer_ns = 100000000;

enum {
    ANSWER_RTTS = 8,
    MEASURED_NODES_MAX = 128, /* a larger run keeps its connections for its ranks */
    FALL_DIVISOR = 4          /* a round trip is replaced if it falls by one part in so many */
};

/* The able nodes, in the order in which they joined. */
struct node_list {
    uint32_t count;
    struct roster_node *nodes[COORD_NODES_MAX];
};

static int by_serial(const void *left, const void *right)
{
    const struct roster_node *const *a = left, *const *b = right;

    return ((*a)->location.serial > (*b)->location.serial) -
           ((*a)->location.serial < (*b)->location.serial);
}

static void list_nodes(struct roster *roster, struct node_list *out)
{
    out->count = 0;
    for (struct roster_node *node = NULL;
         out->count < COORD_NODES_MAX && (node = roster_next(roster, node));)
        out->nodes[out->count++] = node;
    qsort(out->nodes, out->count, sizeof(struct roster_node *), by_serial);
}

/* NULL: the node does not measure its path to that one. */
static struct round_trip *round_trip_to(struct roster_node *node, const struct roster_node *other)
{
    for (uint32_t i = 0; i < node->location.round_trips_count; i++)
        if (node->location.round_trips[i].serial == other->location.serial)
            return &node->location.round_trips[i];
    return NULL;
}

static uint64_t relayed_ns(const struct roster_node *a, const struct roster_node *b)
{
    return a->location.uplink_rtt_ns + b->location.uplink_rtt_ns;
}

static void lower(struct topology *topology, uint64_t *rtt_ns, uint64_t sample_ns)
{
    if (sample_ns == 0 || (*rtt_ns > 0 && sample_ns > *rtt_ns - *rtt_ns / FALL_DIVISOR))
        return;
    *rtt_ns = sample_ns;
    topology->is_outdated = true;
}

/* ---------- measuring ---------- */

/* A node with a new address may be in a different place, so it starts again. */
static void refresh_node(struct topology *topology, struct roster_node *node)
{
    const struct member *member = node->member;
    const struct contact contact = member_as_peer(member, 0).contact;
    struct location *location = &node->location;
    const bool has_moved = memcmp(contact.observed.ip, location->contact.observed.ip,
                                  sizeof contact.observed.ip) != 0 ||
                           !addresses_equal(&contact.local, &location->contact.local);

    if (location->serial == 0 || has_moved)
        *location = (struct location){.serial = ++topology->serials, .contact = contact};
    lower(topology, &location->uplink_rtt_ns,
          step_conn_stats(topology->roster->members->ep, member->conn).rtt_min_ns);
}

/* An absent node may return, but a different one must stand in for it meanwhile. */
static void forget_departed(struct roster *roster, struct location *location)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < location->round_trips_count; i++) {
        const struct round_trip round_trip = location->round_trips[i];
        const struct roster_node *other = roster_by_id(roster, round_trip.id);

        if (other && other->location.serial == round_trip.serial)
            location->round_trips[kept++] = round_trip;
    }
    location->round_trips_count = kept;
}

/* Whether the other node is on this node's host, or on one whose round trip is measured already. */
static bool covers(struct roster *roster, const struct roster_node *node,
                   const struct roster_node *other)
{
    const struct contact *contact = &other->location.contact;

    for (uint32_t i = 0; i < node->location.round_trips_count; i++) {
        const struct roster_node *known = roster_by_id(roster, node->location.round_trips[i].id);

        if (known == other || contacts_share_machine(&known->location.contact, contact))
            return true;
    }
    return contacts_share_machine(&node->location.contact, contact);
}

/* Among the nodes before `idx`.  Of equal ones it takes the latest, which spreads the connections.
 * NULL: there is none. */
static struct roster_node *likeliest_neighbour(struct roster *roster, const struct node_list *list,
                                               uint32_t idx)
{
    const uint64_t own_ns = list->nodes[idx]->location.uplink_rtt_ns;
    struct roster_node *best = NULL;
    uint64_t best_gap_ns = UINT64_MAX;

    for (uint32_t i = idx; i-- > 0;) {
        const uint64_t other_ns = list->nodes[i]->location.uplink_rtt_ns;
        const uint64_t gap_ns = own_ns > other_ns ? own_ns - other_ns : other_ns - own_ns;

        if (gap_ns < best_gap_ns && !covers(roster, list->nodes[idx], list->nodes[i])) {
            best = list->nodes[i];
            best_gap_ns = gap_ns;
        }
    }
    return best;
}

static void request_round_trips(struct topology *topology, const struct node_list *list,
                                uint32_t idx)
{
    struct roster_node *node = list->nodes[idx];
    struct location *location = &node->location;

    while (location->round_trips_count < LOCATION_ROUND_TRIPS_MAX) {
        const struct roster_node *other = likeliest_neighbour(topology->roster, list, idx);

        if (!other)
            return;
        location->round_trips[location->round_trips_count++] = (struct round_trip){
            .id = other->member->id, .serial = other->location.serial, .is_pending = true};
        roster_ask_round_trip(topology->roster, node, other);
        topology->asked_ns = topology->roster->members->now;
    }
}

void topology_survey(struct topology *topology)
{
    struct roster *roster = topology->roster;
    struct node_list list;
    uint64_t members_key = 0;
    bool is_any_far = false;

    for (struct roster_node *node = NULL;
         roster->members->ep && (node = roster_next(roster, node));) {
        refresh_node(topology, node);
        members_key = members_key * UINT64_C(0x100000001b3) + node->location.serial;
        is_any_far = is_any_far || node->location.uplink_rtt_ns > near_ns;
    }
    if (members_key == topology->members_key)
        return;
    topology->members_key = members_key;
    topology->is_outdated = true;
    /* The layout of two nodes is flat in any case. */
    if (!is_any_far || roster->members->able <= 2 || roster->members->able > MEASURED_NODES_MAX)
        return;
    list_nodes(roster, &list);
    for (uint32_t i = 0; i < list.count; i++) {
        forget_departed(roster, &list.nodes[i]->location);
        request_round_trips(topology, &list, i);
    }
}

bool topology_is_measuring(const struct topology *topology)
{
    struct roster *roster = topology->roster;
    const uint64_t waited_ns = roster->members->now - topology->asked_ns;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        for (uint32_t i = 0; i < node->location.round_trips_count; i++) {
            const struct round_trip *round_trip = &node->location.round_trips[i];
            const struct roster_node *other = roster_by_id(roster, round_trip->id);

            if (round_trip->is_pending && other &&
                waited_ns < answer_ns + ANSWER_RTTS * relayed_ns(node, other))
                return true;
        }
    }
    return false;
}

static void note_round_trip(struct topology *topology, struct roster_node *node, uint32_t id,
                            uint64_t rtt_ns)
{
    struct roster_node *other = roster_by_id(topology->roster, id);

    if (!other)
        return;
    struct round_trip *own = round_trip_to(node, other);
    struct round_trip *round_trip = own ? own : round_trip_to(other, node);

    if (!round_trip)
        return;
    round_trip->is_pending = false;
    lower(topology, &round_trip->rtt_ns, rtt_ns);
}

void topology_on_round_trip(struct topology *topology, struct roster_node *node,
                            const struct message *head)
{
    note_round_trip(topology, node, head->link_timed.partner_id, head->link_timed.rtt_ns);
}

/* The few packets of a handshake may all have been delayed, so later samples correct them. */
void topology_on_status(struct topology *topology, struct roster_node *node)
{
    for (uint32_t i = 0; i < node->status.links_count; i++)
        note_round_trip(topology, node, node->status.links[i].id,
                        UINT64_C(1000) * node->status.links[i].rtt_us);
}

/* ---------- the map ---------- */

static uint64_t distance_ns(const void *context, uint32_t a, uint32_t b)
{
    const struct node_list *list = context;
    struct roster_node *earlier = list->nodes[a < b ? a : b], *later = list->nodes[a < b ? b : a];
    const struct round_trip *round_trip = round_trip_to(later, earlier);
    const uint64_t bound_ns = relayed_ns(earlier, later);
    const bool is_measured = round_trip && round_trip->rtt_ns > 0;

    return is_measured && round_trip->rtt_ns < bound_ns ? round_trip->rtt_ns : bound_ns;
}

static uint64_t nearest_other_zone_ns(const struct node_list *list, const struct layout *layout,
                                      uint32_t idx)
{
    const uint16_t *zones = layout->first[LAYOUT_ZONE];
    uint64_t nearest_ns = 0;

    for (uint32_t other = 0; other < list->count; other++) {
        const uint64_t rtt_ns = zones[other] != zones[idx] ? distance_ns(list, idx, other) : 0;

        if (rtt_ns > 0 && (nearest_ns == 0 || rtt_ns < nearest_ns))
            nearest_ns = rtt_ns;
    }
    return nearest_ns;
}

/* true: its host or its zone has a new number. */
static bool locate(const struct node_list *list, const struct layout *layout, uint32_t idx)
{
    struct roster_node *node = list->nodes[idx];
    struct member_plan *shown = &node->member->plan;
    const uint32_t host = layout_index(layout, LAYOUT_HOST, idx);
    const uint32_t zone = layout_index(layout, LAYOUT_ZONE, idx);
    const bool has_changed = shown->host != host + 1 || shown->zone != zone + 1;

    node->location.place[LAYOUT_HOST] = (uint16_t)host;
    node->location.place[LAYOUT_ZONE] = (uint16_t)zone;
    node->location.zone_rtt_ns = nearest_other_zone_ns(list, layout, idx);
    shown->host = host + 1;
    shown->zone = zone + 1;
    shown->zone_name = node->member->zone;
    return has_changed;
}

/* In "a+b,c/d", a and b share a host, and d is in a different zone. */
static void log_layout(struct actions *out, const struct node_list *list,
                       const struct layout *layout, uint64_t step)
{
    const uint16_t *hosts = layout->first[LAYOUT_HOST], *zones = layout->first[LAYOUT_ZONE];
    uint32_t order[LAYOUT_RANKS_MAX];
    char names[ACTION_TEXT_MAX] = "";

    layout_order(layout, list->count, order);
    for (uint32_t i = 0; i < list->count; i++) {
        const uint32_t idx = order[i];

        if (i > 0 && zones[idx] != zones[order[i - 1]])
            text_append(names, sizeof names, "/");
        else if (i > 0)
            text_append(names, sizeof names, "%c", hosts[idx] == hosts[order[i - 1]] ? '+' : ',');
        text_append(names, sizeof names, "%s", list->nodes[idx]->member->name);
    }
    actions_event(out, EVENT_LAYOUT,
                  "step=%" PRIu64 " hosts=%" PRIu32 " zones=%" PRIu32 " nodes=%s", step,
                  layout_count(layout, list->count, LAYOUT_HOST),
                  layout_count(layout, list->count, LAYOUT_ZONE), names);
}

void topology_update(struct topology *topology, uint64_t step)
{
    struct zones_member members[COORD_NODES_MAX];
    struct node_list list;
    struct layout layout;

    topology_survey(topology);
    if (!topology->is_outdated)
        return;
    topology->is_outdated = false;
    list_nodes(topology->roster, &list);
    for (uint32_t i = 0; i < list.count; i++)
        members[i] =
            (struct zones_member){&list.nodes[i]->location.contact, &list.nodes[i]->member->zone};
    zones_find(&(struct zones_problem){list.count, members, distance_ns, &list}, &layout);
    const bool was_flat = topology_is_flat(topology);
    bool has_changed = list.count != topology->count;

    topology->count = list.count;
    for (uint32_t i = 0; i < list.count; i++)
        has_changed = locate(&list, &layout, i) || has_changed;
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        const uint32_t count = layout_count(&layout, list.count, (enum layout_level)level);

        topology->is_shared[level] = count > 1 && count < list.count;
    }
    if (has_changed && !(was_flat && topology_is_flat(topology)))
        log_layout(topology->roster->members->out, &list, &layout, step);
}

bool topology_is_flat(const struct topology *topology)
{
    return !topology->is_shared[LAYOUT_HOST] && !topology->is_shared[LAYOUT_ZONE];
}
