/* SPDX-License-Identifier: MIT */
#include <coordinator/train/donors.h>

#include <coordinator/train/link_rates.h>

#include <math.h>

/* Of its view; NULL: they are not peers there. */
static const struct status_link *link_to(const struct roster_node *node,
                                         const struct roster_node *other)
{
    for (uint32_t i = 0; i < node->status.links_count; i++)
        if (node->status.links[i].id == other->member->id)
            return &node->status.links[i];
    return NULL;
}

/* A node that reaches some nodes directly is expected to reach those that it has not tried. */
static bool may_reach(const struct roster_node *node, const struct roster_node *donor)
{
    const struct status_link *link = link_to(node, donor);
    bool reaches_any = node->measured.path.is_direct;

    for (uint32_t i = 0; i < node->status.links_count; i++)
        reaches_any |= node->status.links[i].rtt_us > 0;
    return link ? link->rtt_us > 0 : reaches_any;
}

static bool is_useful(const struct roster_node *node, const struct roster_node *donor)
{
    const double direct = link_rates_direct(donor, node);
    const double through_coordinator = fmin(node->measured.uplink_bps, donor->measured.uplink_bps);

    return may_reach(node, donor) && (direct <= 0 || LINKS_ALIKE * direct >= through_coordinator);
}

static bool is_loading(const struct roster_node *node)
{
    return !node->background && (node->request == MSG_LOAD || node->request == MSG_LOADED);
}

/* A peer of its view is preferred unless it is much slower, since it is already connected.  So
 * is a node of its zone, whose rate does not depend on the link between the zones. */
static double merit(const struct roster_node *node, const struct roster_node *donor)
{
    const bool is_near = node->location.place[LAYOUT_ZONE] == donor->location.place[LAYOUT_ZONE];

    return fmax(link_rates_known(donor), 1) * (link_to(node, donor) ? LINKS_ALIKE : 1) *
           (is_near ? LINKS_ALIKE : 1);
}

bool donors_load(struct roster *roster, struct roster_node *node, const struct position *position,
                 size_t floats)
{
    bool is_serving[MEMBERS_MAX] = {false};
    const struct roster_node *donor = NULL;
    double busy_merit = 0;

    if (node->donor_id != 0 && roster_by_id(roster, node->donor_id))
        return false;
    for (const struct roster_node *other = NULL; (other = roster_next(roster, other));) {
        const struct roster_node *serving =
            other->request == MSG_LOAD ? roster_by_id(roster, other->donor_id) : NULL;

        if (serving)
            is_serving[serving->member->idx] = true;
    }
    for (const struct roster_node *other = NULL; (other = roster_next(roster, other));) {
        if ((!roster_holds(other, position) && !is_loading(other)) || !is_useful(node, other))
            continue;
        if (is_loading(other) || is_serving[other->member->idx])
            busy_merit = fmax(busy_merit, merit(node, other));
        else if (!donor || merit(node, other) > merit(node, donor))
            donor = other;
    }
    if (!donor || LINKS_ALIKE * merit(node, donor) < busy_merit)
        return busy_merit > 0;
    if (!link_to(node, donor))
        roster_introduce(roster, node, donor);
    node->donor_id = donor->member->id;
    node->workers_total = 0;
    roster_ask_at(roster, node,
                  (struct message){.kind = MSG_LOAD,
                                   .load = {.donor_id = node->donor_id, .float_count = floats}},
                  position);
    return true;
}

bool donors_is_serving(struct roster *roster, uint32_t id)
{
    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        if (node->request == MSG_LOAD && node->donor_id == id)
            return true;
    return false;
}
