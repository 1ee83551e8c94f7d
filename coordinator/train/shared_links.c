/* SPDX-License-Identifier: MIT */
#include <coordinator/train/shared_links.h>

#include <coordinator/job/plan_layout.h>
#include <coordinator/train/link_rates.h>

/* The outermost shared link that the node's probe has crossed.  The coordinator's place is unknown,
 * so a probe of its link may have crossed any.  LAYOUT_LEVELS: none. */
static enum layout_level probed_level(const struct topology *topology,
                                      const struct roster_node *node)
{
    const struct roster_node *partner =
        roster_by_id(topology->roster, node->measured.path.partner_id);

    for (int level = LAYOUT_LEVELS; level-- > 0;) {
        const bool is_inside =
            partner && partner->location.place[level] == node->location.place[level];

        if (topology->is_shared[level] && !is_inside)
            return (enum layout_level)level;
    }
    return LAYOUT_LEVELS;
}

void shared_links_describe(const struct topology *topology, const struct roster_node *node,
                           struct planner_node *out)
{
    if (topology_is_flat(topology))
        return;
    const enum layout_level probed = probed_level(topology, node);

    memcpy(out->place, node->location.place, sizeof out->place);
    memcpy(out->shared_bytes_per_s, node->location.shared_bytes_per_s,
           sizeof out->shared_bytes_per_s);
    out->zone_rtt_ns = (double)node->location.zone_rtt_ns;
    /* Its neighbours are probably faster to reach, but only a trial shows by how much. */
    if (node->measured.rate_bps == 0 && probed != LAYOUT_LEVELS) {
        out->shared_bytes_per_s[probed] = out->rate_bps;
        out->rate_bps *= LINKS_ALIKE;
    }
}

/* The outermost shared link between the ranks.  LAYOUT_LEVELS: none. */
static enum layout_level crossed_level(const struct topology *topology,
                                       const struct step_plan *plan)
{
    for (int i = LAYOUT_LEVELS; i-- > 0;) {
        const enum layout_level level = (enum layout_level)i;

        if (topology->is_shared[level] &&
            plan_layout_run(plan->ranks, plan->size, level) < plan->size)
            return level;
    }
    return LAYOUT_LEVELS;
}

/* The wait does not show which of the links is the slowest, so each gets the least rate that would
 * explain it.  If the nodes' own links explain it, the shared ones count as no limit. */
void shared_links_observe(const struct topology *topology, const struct planner_problem *problem,
                          struct step_plan *plan, double wait_ns)
{
    const enum layout_level level = crossed_level(topology, plan);
    double vectors[ROUTE_RANKS_MAX];

    if (level == LAYOUT_LEVELS || problem->vector_bytes < RATE_BYTES_MIN)
        return;
    for (uint32_t rank = 0; rank < plan->size; rank++)
        plan->ranks[rank].shared_bytes_per_s[level] = 0;
    planner_estimate(problem, plan);
    planner_link_vectors(problem, plan, level, vectors);
    const double exchange_ns = wait_ns / problem->correction;
    const double transfer_s = (exchange_ns - plan->latency_ns) / 1e9;

    for (uint32_t rank = 0; rank < plan->size; rank++) {
        struct roster_node *node = roster_by_id(topology->roster, plan->ranks[rank].id);

        node->location.shared_bytes_per_s[level] =
            exchange_ns > plan->exchange_ns ? vectors[rank] * problem->vector_bytes / transfer_s
                                            : 0;
    }
}

void shared_links_forget(const struct topology *topology)
{
    for (struct roster_node *node = NULL; (node = roster_next(topology->roster, node));)
        memset(node->location.shared_bytes_per_s, 0, sizeof node->location.shared_bytes_per_s);
}
