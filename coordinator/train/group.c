/* SPDX-License-Identifier: MIT */
#include <coordinator/train/group.h>

#include <cluster/util/text.h>
#include <coordinator/job/plan_layout.h>
#include <coordinator/train/shared_links.h>

#include <inttypes.h>
#include <math.h>

static const double worthwhile = 1.05;    /* speed-up for which a working plan is changed */
static const double worth_a_swap = 1.5;   /* the same, for calling a node back from standby */
static const double worth_a_trial = 1.25; /* the same at a retry, if it only replaces a rank */
static const double worth_going_alone = 1.02;
static const double contention_max = 2;  /* factor by which exchanging may slow computing */
static const double rehearsal_error = 2; /* factor by which one cold synthetic leaf may be off */
static const double run_ns = 5e8, timeout_ns = 1e9, retry_ns = 2e9;
static const double run_max_ns = 1e10; /* a congested link can show a round trip of seconds */
static const double sample_bound_share = 0.25; /* of the time, if samples limit the steps */
static const double sample_hint_ns = 2e9;
static const double shared_feed_max = 0.25; /* of the part of a link that is left to the ranks */
static const double trial_share = 0.02;     /* of the remaining run */

enum {
    RUN_GROWTH = 4, /* of the steps between looks at a new plan, so that a bad one ends early */
    RUN_RTTS = 100, /* a pause for the coordinator then costs 1 % */
    RETRY_COSTS = 50,
    RETRY_DOUBLINGS = 5,
    RING_MEASURED_MAX = 32, /* ranks of a ring that measure the round trips of all pairs */
    LOGGED_RANKS = 8
};

struct roster_node *group_rank(const struct group *group, uint32_t rank)
{
    return roster_by_id(group->roster, group->plan.ranks[rank].id);
}

double group_uplink_rtt_ns(const struct group *group, const struct roster_node *node)
{
    return (double)step_conn_stats(group->roster->members->ep, node->member->conn).rtt_min_ns;
}

double group_peer_rtt_ns(const struct group *group, const struct roster_node *node)
{
    const struct peer_path *path = &node->measured.path;

    if (node->measured.rtt_ns > 0)
        return node->measured.rtt_ns;
    return path->partner_id != 0 ? path->rtt_ns : group_uplink_rtt_ns(group, node);
}

double group_link_rtt_ns(const struct group *group, const struct roster_node *node,
                         const struct status_link *link)
{
    return link->rtt_us > 0 ? 1e3 * link->rtt_us : 2 * group_uplink_rtt_ns(group, node);
}

double group_assumed_leaf_ns(const struct group *group, const struct roster_node *node)
{
    return group->fastest_leaf_ns * (link_rates_is_local(&group->rates, node) ? 0.999 : 1);
}

/* A rehearsal has no samples to prepare and no optimizer step.  Without this correction, every node
 * on standby would look faster than the one that trains. */
static double from_rehearsal(const struct group *group, uint64_t leaf_ns)
{
    return fmax((double)leaf_ns, 1) * fmax(group->leaf_per_rehearsal, 1);
}

static double expected_leaf_ns(const struct group *group, const struct measurements *measured)
{
    return measured->apply_ns > 0 ? fmax((double)measured->leaf_ns, 1)
                                  : from_rehearsal(group, measured->leaf_ns);
}

static double throttling_of(const struct group *group, const struct roster_node *node)
{
    return throttling_factor(&node->measured.throttling, group->roster->members->now);
}

static bool has_card(const struct roster_node *node)
{
    return card_speed_has_card(&node->measured.card);
}

static uint32_t lanes_of(const struct group *group, const struct roster_node *node)
{
    return group->rounds ? 1 : roster_threads(node);
}

static struct planner_node describe_card(const struct card_speed *card)
{
    const struct card_costs costs = card_speed_costs(card);

    return (struct planner_node){.threads = 1,
                                 .leaf_ns = (double)costs.leaf_ns,
                                 .alone_leaf_ns = (double)costs.leaf_ns,
                                 .apply_ns = card->apply_ns,
                                 .fixed_ns = (double)costs.fixed_ns,
                                 .alone_step_ns = (double)costs.step_ns};
}

static struct planner_node describe_cpus(const struct group *group, const struct roster_node *node)
{
    const struct measurements *measured = &node->measured;
    const bool is_untried = measured->apply_ns == 0;
    const double alone_leaf_ns = measured->has_real_alone_leaf
                                     ? (double)measured->alone_leaf_ns
                                     : from_rehearsal(group, measured->alone_leaf_ns);
    struct planner_node out = {.threads = lanes_of(group, node),
                               .leaf_ns = expected_leaf_ns(group, measured),
                               .apply_ns = (double)measured->apply_ns};

    if (is_untried)
        out.apply_ns = group->apply_per_rehearsal * (double)measured->leaf_ns;
    if (!group->may_swap && is_untried && out.leaf_ns < rehearsal_error * group->fastest_leaf_ns)
        out.leaf_ns = group_assumed_leaf_ns(group, node);
    out.alone_leaf_ns = fmin(out.leaf_ns, fmax(alone_leaf_ns, out.leaf_ns / contention_max));
    return out;
}

static struct planner_node describe(const struct group *group, const struct roster_node *node)
{
    const double throttling = throttling_of(group, node);
    struct planner_node out =
        has_card(node) ? describe_card(&node->measured.card) : describe_cpus(group, node);

    out.id = node->member->id;
    out.rtt_ns = node->measured.rtt_ns;
    out.rate_bps = link_rates_of(&group->rates, node);
    if (node->status.step < group->step) {
        const double gain = group->may_swap ? worth_a_trial : worth_a_swap;

        out.alone_leaf_ns *= gain;
        out.alone_step_ns *= gain;
    }
    out.fixed_ns *= throttling;
    out.alone_step_ns *= throttling;
    out.leaf_ns *= throttling;
    out.alone_leaf_ns *= throttling;
    out.apply_ns *= throttling;
    shared_links_describe(&group->topology, node, &out);
    return out;
}

/* Estimates the current plan with today's measurements.  false: it cannot be run any more. */
static bool refresh(struct group *group)
{
    for (uint32_t rank = 0; rank < group->plan.size; rank++) {
        const struct roster_node *node = group_rank(group, rank);
        const uint32_t leaves = group->plan.ranks[rank].leaves;

        if (!node || !roster_is_available(node) || node->view != group->view)
            return false;
        group->plan.ranks[rank] = describe(group, node);
        group->plan.ranks[rank].leaves = leaves;
    }
    planner_estimate(&group->problem, &group->plan);
    return group->plan.size > 0;
}

/* ---------- rings ---------- */

static double distance_ns(const struct group *group, uint32_t from_id, uint32_t to_id)
{
    const struct roster_node *from = roster_by_id(group->roster, from_id);

    for (uint32_t i = 0; group->candidate.size <= RING_MEASURED_MAX && i < from->status.links_count;
         i++)
        if (from->status.links[i].id == to_id)
            return group_link_rtt_ns(group, from, &from->status.links[i]);
    return fabs(group_uplink_rtt_ns(group, from) -
                group_uplink_rtt_ns(group, roster_by_id(group->roster, to_id)));
}

/* Makes the ring visit each zone and each host once, which the distances alone do not ensure. */
static void join_neighbours(struct group *group)
{
    struct planner_node *ranks = group->candidate.ranks;
    const uint32_t size = group->candidate.size;
    uint32_t order[ROUTE_RANKS_MAX];
    struct layout layout;

    for (uint32_t rank = 0; rank < size; rank++)
        group->nodes[rank] = describe(group, roster_by_id(group->roster, ranks[rank].id));
    plan_layout_of(group->nodes, size, &layout);
    layout_order(&layout, size, order);
    for (uint32_t rank = 0; rank < size; rank++) {
        group->nodes[order[rank]].leaves = ranks[rank].leaves;
        ranks[rank] = group->nodes[order[rank]];
    }
}

/* Each rank is followed by the nearest remaining node.  The shares stay with the ranks. */
static void order_ring(struct group *group)
{
    struct planner_node *ranks = group->candidate.ranks;

    for (uint32_t i = 1; i < group->candidate.size; i++) {
        for (uint32_t j = i + 1; j < group->candidate.size; j++) {
            const uint32_t id = ranks[j].id;

            if (distance_ns(group, ranks[i - 1].id, id) <
                distance_ns(group, ranks[i - 1].id, ranks[i].id)) {
                ranks[j].id = ranks[i].id;
                ranks[i].id = id;
            }
        }
    }
    if (!topology_is_flat(&group->topology))
        join_neighbours(group);
}

/* ---------- changing the plan ---------- */

/* It is zeroed unless it changes the plan's routes. */
static void find_layout(const struct step_plan *plan, struct layout *out)
{
    const struct route_group ranks = {.schedule = plan->schedule, .size = plan->size};

    plan_layout_of(plan->ranks, plan->size, out);
    if (!view_has_layout(&ranks, out))
        memset(out, 0, sizeof *out);
}

bool group_has_old_layout(const struct group *group)
{
    struct layout layout;

    find_layout(&group->plan, &layout);
    return group->changes < 2 && !layout_equal(&layout, &group->layout, group->plan.size);
}

static void send_views(struct group *group)
{
    const struct step_plan *plan = &group->plan;
    struct view view = {.group = {.schedule = plan->schedule, .size = plan->size}};
    uint8_t body[TRAINING_BODY_MAX];

    find_layout(plan, &view.layout);
    group->layout = view.layout;
    group->view = ++group->roster->members->view;
    for (size_t i = 0; i < group->roster->rows_count; i++)
        group->roster->rows[i].is_rank = false;
    for (uint32_t rank = 0; rank < plan->size; rank++)
        view.cuts[rank + 1] = view.cuts[rank] + plan->ranks[rank].leaves;
    for (; view.group.rank < plan->size; view.group.rank++) {
        struct roster_node *node = group_rank(group, view.group.rank);
        struct wire_cursor w = wire_writer(body, sizeof body);
        struct route_group connected = view.group;
        struct route_ranks peers;

        if (plan->schedule == ROUTE_RING && !group->has_workers && plan->size <= RING_MEASURED_MAX)
            connected.schedule = ROUTE_MESH;
        route_peers(&connected, &peers);
        view.peers_count = peers.count;
        for (uint32_t i = 0; i < peers.count; i++) {
            const struct member *peer = group_rank(group, peers.ranks[i])->member;

            view.peers[i] = member_as_peer(peer, peers.ranks[i]);
        }
        wire_view(&w, &view);
        node->view = group->view;
        group->roster->rows[node->row].is_rank = true;
        if (node->on_standby || node->logged_hold != HOLD_NONE)
            actions_event(group->roster->members->out, EVENT_ACTIVE,
                          "node=%s reason=\"back from standby\"", node->member->name);
        node->on_standby = false;
        node->logged_hold = HOLD_NONE;
        node->member->plan.standby = STANDBY_NO;
        actions_copy_body(group->roster->members->out,
                          roster_ask(group->roster, node, (struct message){.kind = MSG_VIEW}), body,
                          w.len);
    }
}

static void log_plan(const struct group *group, uint64_t step)
{
    const struct step_plan *plan = &group->plan;
    char shares[ACTION_TEXT_MAX] = "";

    for (uint32_t rank = 0; rank < plan->size && rank < LOGGED_RANKS; rank++)
        text_append(shares, sizeof shares, "%s%s:%" PRIu32, rank > 0 ? "," : "",
                    group_rank(group, rank)->member->name, plan->ranks[rank].leaves);
    actions_event(group->roster->members->out, EVENT_PLAN,
                  "view=%" PRIu64 " step=%" PRIu64 " nodes=%" PRIu32
                  " reduce=%s compute_ms=%.2f exchange_ms=%.2f shares=%s%s",
                  group->view, step, plan->size,
                  plan->size > 1 ? route_name(plan->schedule) : "none", plan->compute_ns / 1e6,
                  (plan->step_ns - plan->compute_ns) / 1e6, shares,
                  plan->size > LOGGED_RANKS ? ",..." : "");
}

/* What makes an exchange with a node outside the plan slow, as far as that is known. */
static const char *slow_link_text(const struct group *group, const struct roster_node *node)
{
    bool is_in_other_zone = group->topology.is_shared[LAYOUT_ZONE];

    for (uint32_t rank = 0; rank < group->plan.size; rank++)
        if (group->plan.ranks[rank].place[LAYOUT_ZONE] == node->location.place[LAYOUT_ZONE])
            is_in_other_zone = false;
    if (is_in_other_zone)
        return " in a different zone";
    return group->problem.medium_bps > 0 ? " on a shared medium" : "";
}

/* Whether the plan is one card, and a share with peers would take it longer than a step alone. */
static bool is_card_fastest_alone(const struct group *group)
{
    const struct planner_node *card = group->plan.ranks;

    return group->plan.size == 1 && !group->has_workers && card->alone_step_ns > 0 &&
           worthwhile * planner_share_ns(card, 1, 1) >= card->alone_step_ns;
}

/* For the smallest share. */
static double one_leaf_ns(const struct group *group, const struct roster_node *node)
{
    const struct planner_node card = describe_card(&node->measured.card);
    const double cpus_ns = (double)(node->measured.leaf_ns + node->measured.apply_ns);

    return throttling_of(group, node) * (has_card(node) ? planner_share_ns(&card, 1, 1) : cpus_ns);
}

static void log_standby(const struct group *group, const struct roster_node *node,
                        const char *reason)
{
    const char *surplus = "the other nodes finish the virtual workers as soon without it";
    const char *unit = group->rounds ? "worker" : "leaf";
    const char *finer =
        group->rounds ? "raise train.workers" : "lower train.leaf or raise train.batch";
    const double compute_ms = group->plan.compute_ns / 1e6,
                 leaf_ms = one_leaf_ns(group, node) / 1e6;
    char why[ACTION_TEXT_MAX];

    node->member->plan.standby = STANDBY_SURPLUS;
    if (group->has_workers)
        text_format(why, sizeof why, "%s", reason ? reason : surplus);
    else if (group->plan.size == group->problem.leaves && !is_card_fastest_alone(group))
        text_format(why, sizeof why, "every %s already has a node; to use it, %s", unit, finer);
    else if (is_card_fastest_alone(group)) {
        node->member->plan.standby = STANDBY_CARD;
        text_format(
            why, sizeof why,
            "the card of %s takes a step in %.3g ms alone, and would need at least %.3g ms with "
            "peers; to use it, raise train.batch",
            group_rank(group, 0)->member->name, compute_ms,
            planner_share_ns(group->plan.ranks, 1, 1) / 1e6);
    } else if (leaf_ms * worthwhile >= compute_ms) {
        node->member->plan.standby = STANDBY_SLOW;
        text_format(why, sizeof why,
                    "it needs %.3g ms for one %s and the others finish in %.3g ms; to use it, %s",
                    leaf_ms, unit, compute_ms, finer);
    } else if (group->waits_for_samples) {
        node->member->plan.standby = STANDBY_NETWORK;
        text_format(why, sizeof why,
                    "the steps wait for samples on the coordinator's link; if they need no "
                    "preprocessing, give the nodes a copy with --data");
    } else if (node->measured.path.partner_id != 0 && !node->measured.path.is_direct) {
        node->member->plan.standby = STANDBY_NETWORK;
        text_format(why, sizeof why,
                    "exchanging %.0f kB with it over the coordinator's link costs more than it "
                    "saves of %.3g ms of compute; let the nodes reach each other over UDP",
                    ceil(group->problem.vector_bytes / 1e3), compute_ms);
    } else {
        node->member->plan.standby = STANDBY_NETWORK;
        text_format(
            why, sizeof why,
            "exchanging %.0f kB with it%s costs more than it saves of %.3g ms of compute; %s",
            ceil(group->problem.vector_bytes / 1e3), slow_link_text(group, node), compute_ms,
            group->rounds ? "raise train.sync_every or use a faster link"
                          : "raise train.batch or use a faster link");
    }
    text_format(group->roster->rows[node->row].work.standby, BODY_TEXT_MAX, "%s", why);
    if (!group->has_workers && group->plan.size < group->problem.leaves)
        text_append(why, sizeof why, " (cluster.use_all_nodes overrides this)");
    actions_event(group->roster->members->out, EVENT_STANDBY, "node=%s reason=\"%s\"",
                  node->member->name, why);
}

static void log_relays(struct group *group)
{
    const char *from = NULL, *to = NULL;
    uint32_t ends = 0;

    for (uint32_t rank = 0; rank < group->plan.size; rank++) {
        const struct roster_node *node = group_rank(group, rank);

        for (uint32_t i = 0; i < node->status.links_count; i++) {
            const struct roster_node *peer = roster_by_id(group->roster, node->status.links[i].id);

            if (peer && node->status.links[i].rtt_us == 0 && ends++ == 0) {
                from = node->member->name;
                to = peer->member->name;
            }
        }
    }
    if ((ends + 1) / 2 != group->relayed && ends > 0) {
        actions_event(group->roster->members->out, EVENT_RELAY,
                      "links=%" PRIu32
                      " node=%s peer=%s reason=\"no direct connection; the coordinator forwards "
                      "their traffic, which is slower\"",
                      (ends + 1) / 2, from, to);
    }
    group->relayed = (ends + 1) / 2;
}

static bool recalls_standby(const struct group *group)
{
    if (group->candidate.size == 1)
        return false; /* `describe` has counted it */
    for (uint32_t rank = 0; rank < group->candidate.size; rank++)
        if (roster_by_id(group->roster, group->candidate.ranks[rank].id)->on_standby)
            return true;
    return false;
}

/* Without the higher thresholds, a cluster near break-even would change plans all the time, and
 * equal nodes would take turns. */
static double required_gain(const struct group *group)
{
    if (group->candidate.size == 1 && group->plan.size > 1)
        return worth_going_alone;
    if (!recalls_standby(group))
        return worthwhile;
    if (!group->may_swap)
        return worth_a_swap;
    return group->candidate.size == group->plan.size ? worth_a_trial : worthwhile;
}

/* A new plan may be revised once before it runs, when its round trips have been measured. */
static bool should_change(const struct group *group)
{
    if (group->problem.use_all_nodes && group->candidate.size != group->plan.size)
        return true;
    if (group->plan.schedule == ROUTE_RING)
        return group->changes == 1 && group->plan.size > 3;
    return group->changes < 2 &&
           required_gain(group) * group->candidate.step_ns < group->plan.step_ns;
}

/* This must not follow the estimate of a plan that has not run yet.  A hopeful plan would shrink
 * the budget that has allowed it, be dropped for that, and then be proposed again.
 * The wait for samples is left out, because it makes a run's first steps many times too long. */
static double trial_budget_ns(const struct group *group)
{
    const double step_ns = group->last_step_ns > 0
                               ? group->last_step_ns * (1 - group->sample_wait_share)
                               : group->fastest_step_ns;

    return trial_share * (double)(group->steps - group->step) * step_ns - group->lost_ns;
}

static void note_fastest(struct group *group, const struct roster_node *node)
{
    const struct card_costs card = card_speed_costs(&node->measured.card);
    const double leaf_ns =
        has_card(node) ? (double)card.leaf_ns : expected_leaf_ns(group, &node->measured);
    const double step_ns =
        card.step_ns > 0 ? (double)card.step_ns : leaf_ns * group->problem.leaves;

    if (!has_card(node))
        group->fastest_leaf_ns = fmin(group->fastest_leaf_ns, leaf_ns);
    group->fastest_step_ns = fmin(group->fastest_step_ns, step_ns);
}

uint32_t group_survey(struct group *group, uint64_t step)
{
    uint32_t count = 0;

    topology_update(&group->topology, step);
    group->step = step;
    group->fastest_leaf_ns = group->fastest_step_ns = (double)INFINITY;
    group->problem.rates_unknown = false;
    for (struct roster_node *node = NULL; (node = roster_next(group->roster, node));) {
        if (!roster_is_available(node))
            continue;
        /* The nearest peer shows the node's own distance from the network. */
        for (uint32_t i = 0; node->view == group->view && i < node->status.links_count; i++) {
            const double rtt_ns = group_link_rtt_ns(group, node, &node->status.links[i]);

            node->measured.rtt_ns = i == 0 ? rtt_ns : fmin(node->measured.rtt_ns, rtt_ns);
        }
        note_fastest(group, node);
        group->problem.rates_unknown |=
            node->measured.rate_bps == 0 && group->problem.vector_bytes >= RATE_BYTES_MIN;
    }
    link_rates_survey(&group->rates, group->roster, trial_budget_ns(group));
    group->problem.medium_bps = group->rates.medium_bps;
    for (const struct roster_node *node = NULL;
         count < ROUTE_RANKS_MAX && (node = roster_next(group->roster, node));)
        if (roster_is_available(node))
            group->nodes[count++] = describe(group, node);
    return count;
}

void group_keep_plan(struct group *group, const char *standby)
{
    log_relays(group);
    for (struct roster_node *node = NULL; (node = roster_next(group->roster, node));) {
        const bool is_for_card = node->member->plan.standby == STANDBY_CARD;
        const bool has_reason = node->on_standby && is_for_card == is_card_fastest_alone(group);

        /* A node is not told why it stands by until its link to the others has been measured. */
        if (roster_is_available(node) && node->view != group->view && !has_reason &&
            (standby || is_card_fastest_alone(group) || !node->peer_probe.is_wanted ||
             group_defers_probes(group))) {
            log_standby(group, node, standby);
            node->on_standby = true;
        }
    }
}

void group_adopt_candidate(struct group *group, uint64_t step, bool has_workers)
{
    if (group->candidate.size != group->plan.size || group->has_workers != has_workers) {
        group->run_steps = 0;
        group->overhead_ns = 0;
    }
    group->on_trial |= group->has_workers && !has_workers;
    group->has_workers = has_workers;
    group->is_working = false;
    group->on_trial |= group->candidate.size != group->plan.size || group->problem.rates_unknown;
    group->step_ns = 0;
    group->may_swap &= group->candidate.size != group->plan.size;
    if (group->changes++ == 0)
        group->changed_ns = group->roster->members->now;
    group->plan = group->candidate;
    send_views(group);
    if (group->roster->members->ep)
        log_plan(group, step);
}

/* A plan that is not worth recalling its nodes must not hide a better use of the present ones. */
static void choose_without_standby(struct group *group, uint32_t count)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < count; i++)
        if (!roster_by_id(group->roster, group->nodes[i].id)->on_standby)
            group->nodes[kept++] = group->nodes[i];
    planner_choose(&group->problem, group->nodes, kept, &group->candidate);
}

enum group_state group_propose(struct group *group, uint64_t step)
{
    const uint32_t count = group_survey(group, step);

    if (count == 0)
        return GROUP_EMPTY;
    planner_choose(&group->problem, group->nodes, count, &group->candidate);
    const bool can_run = !group->has_workers && refresh(group);

    if (can_run && group->plan.size > 1 && recalls_standby(group) && !should_change(group))
        choose_without_standby(group, count);
    if (can_run && !should_change(group)) {
        if (!group_has_old_layout(group))
            return GROUP_READY;
        /* With as many nodes, the candidate has the advantage that it numbers them by the layout.
         */
        if (group->candidate.size != group->plan.size || recalls_standby(group))
            group->candidate = group->plan;
    }
    if (group->candidate.schedule == ROUTE_RING)
        order_ring(group);
    return GROUP_FORMING;
}

double group_remaining_ns(const struct group *group)
{
    double step_ns = group->step_ns > 0 ? group->step_ns : group->plan.step_ns;

    if (group->plan.size == 0)
        step_ns = group->fastest_step_ns;
    return (double)(group->steps - group->step) * step_ns;
}

bool group_can_share_uplink(const struct group *group, uint32_t transfers)
{
    return group->feed_share * (transfers + 1) < shared_feed_max;
}

bool group_defers_probes(const struct group *group)
{
    return group->last_step_ns > 0 &&
           (!group_can_share_uplink(group, 1) || group_remaining_ns(group) < retry_ns);
}

/* ---------- while it runs ---------- */

static double farthest_rtt_ns(const struct group *group)
{
    double rtt_ns = 0;

    for (uint32_t rank = 0; rank < group->plan.size; rank++)
        if (group_rank(group, rank))
            rtt_ns = fmax(rtt_ns, group_uplink_rtt_ns(group, group_rank(group, rank)));
    return rtt_ns;
}

struct span group_share(const struct group *group, uint32_t rank)
{
    struct span share = {0, group->plan.ranks[rank].leaves};

    for (uint32_t i = 0; i < rank; i++)
        share.first += group->plan.ranks[i].leaves;
    return share;
}

double group_run_ns(const struct group *group)
{
    return fmin(fmax(run_ns, RUN_RTTS * farthest_rtt_ns(group)), run_max_ns);
}

uint32_t group_run_steps(const struct group *group)
{
    double steps = group_run_ns(group) / fmax(group->step_ns, group->plan.step_ns);

    if (group->plan.size > 1 && !group->problem.use_all_nodes)
        steps = fmin(steps, RUN_GROWTH * group->run_steps);
    return (uint32_t)fmin(fmax(steps, TRIAL_STEPS),
                          group->on_trial ? TRIAL_STEPS : TRAINING_RUN_MAX);
}

/* On a lossy link some steps take far longer than the mean, at every rank.  0: not reported. */
static double slow_step_ns(const struct group *group)
{
    double p99_s = (double)NAN;

    for (uint32_t rank = 0; rank < group->plan.size; rank++)
        if (group_rank(group, rank))
            p99_s = fmin(p99_s, group_rank(group, rank)->member->metrics[METRIC_STEP_P99_S]);
    return 1e9 * fmax(p99_s, 0);
}

uint64_t group_timeout_ns(const struct group *group)
{
    const double step_ns = fmax(group->step_ns, group->plan.step_ns) + farthest_rtt_ns(group);

    return (uint64_t)fmin(timeout_ns + fmax(4 * step_ns, slow_step_ns(group)), 1e18);
}

bool group_delays_newcomer(const struct group *group, uint64_t steps_left)
{
    return !group->has_workers && group->is_working &&
           steps_left > (uint64_t)RUN_GROWTH * TRIAL_STEPS &&
           (double)steps_left * group->step_ns > retry_ns;
}

bool group_has_slowed(const struct group *group, uint64_t planned_steps, uint64_t elapsed_ns)
{
    return !group->has_workers && planned_steps > TRIAL_STEPS &&
           (double)elapsed_ns >
               timeout_ns + 4 * (double)planned_steps * fmax(group->step_ns, group->plan.step_ns);
}

/* The nodes report medians, which hide the steps that a lost packet or a busy machine delays.  One
 * slow run may be an accident, so the lesser of two counts. */
static void measure_overhead(struct group *group, uint32_t steps)
{
    const struct step_plan *plan = &group->plan;
    const double typical_ns = plan->compute_ns + group->problem.correction * plan->exchange_ns;
    const double overhead_ns =
        fmax(group->step_ns - farthest_rtt_ns(group) / steps - typical_ns, 0);

    group->problem.overhead_ns = fmin(overhead_ns, group->overhead_ns);
    group->overhead_ns = overhead_ns;
}

static void measure_sample_wait(struct group *group, uint64_t elapsed_ns)
{
    const bool has_hinted = group->sample_wait_ns >= sample_hint_ns;
    uint64_t wait_ns = 0;

    for (uint32_t rank = 0; rank < group->plan.size; rank++) {
        const struct roster_node *node = group_rank(group, rank);

        if (node && node->sample_wait_ns > wait_ns)
            wait_ns = node->sample_wait_ns;
    }
    group->sample_wait_share = fmin((double)wait_ns / fmax((double)elapsed_ns, 1), 1);
    group->waits_for_samples = group->sample_wait_share > sample_bound_share;
    group->sample_wait_ns += group->waits_for_samples ? (double)wait_ns : 0;
    if (!has_hinted && group->sample_wait_ns >= sample_hint_ns) {
        actions_event(group->roster->members->out, EVENT_HINT,
                      "reason=\"the steps wait %.0f %% of the time for samples, which cross the "
                      "coordinator's link; if they need no preprocessing, give the nodes a copy "
                      "with --data\"",
                      100 * group->sample_wait_share);
    }
}

static void measure_feed(struct group *group, uint64_t elapsed_ns)
{
    double busy_ns = 0;

    for (uint32_t rank = 0; rank < group->plan.size; rank++) {
        const struct roster_node *node = group_rank(group, rank);

        if (!node || node->measured.uplink_bps <= 0)
            continue;
        const struct coord_node *row = &group->roster->rows[node->row];
        const uint64_t samples = row->samples_sent - row->work.earlier_samples_sent;

        busy_ns += 1e9 * (double)(samples * group->sample_bytes) / node->measured.uplink_bps;
    }
    group->feed_share = busy_ns / fmax((double)elapsed_ns, 1);
}

/* The least ratio counts, or a node that has slowed down would make the others look slow. */
static void calibrate_rehearsals(struct group *group, const struct measurements *alone)
{
    if (alone->includes_waits || alone->rehearsal_ns == 0 || alone->apply_ns == 0 ||
        card_speed_has_card(&alone->card))
        return;
    const double ratio = (double)alone->leaf_ns / (double)alone->rehearsal_ns;

    if (group->leaf_per_rehearsal > 0 && ratio >= group->leaf_per_rehearsal)
        return;
    group->leaf_per_rehearsal = fmin(ratio, rehearsal_error);
    group->apply_per_rehearsal =
        group->leaf_per_rehearsal * (double)alone->apply_ns / (double)alone->leaf_ns;
}

/* Steps that have waited for their samples would make a card look slow. */
static void measure_cards(const struct group *group)
{
    struct span parts[TREE_PARTS_MAX];

    for (uint32_t rank = 0, first = 0; rank < group->plan.size;
         first += group->plan.ranks[rank++].leaves) {
        struct roster_node *node = group_rank(group, rank);
        const struct span share = {first, group->plan.ranks[rank].leaves};

        if (!node || !has_card(node) || node->measured.includes_waits)
            continue;
        struct timed_share timed = {group->problem.leaves, 1, lanes_of(group, node)};

        if (group->has_workers) {
            card_speed_on_segment(&node->measured.card, &node->status, timed);
            continue;
        }
        timed.leaves = share.count;
        timed.subtrees = (uint32_t)tree_parts(group->problem.leaves, share, parts);
        card_speed_on_steps(&node->measured.card, &node->status, timed);
    }
}

/* Counts what the first steps after a change took beyond the time of the plan before. */
static void measure_change(struct group *group, uint32_t steps)
{
    const double taken_ns = (double)(group->roster->members->now - group->changed_ns);

    if (group->changes > 0 && group->last_step_ns > 0)
        group->lost_ns += fmax(taken_ns - steps * group->last_step_ns, 0);
}

/* The rank that waits least waits for the network alone, and not for slower ranks. */
void group_on_run_done(struct group *group, uint32_t steps, uint64_t elapsed_ns)
{
    const double step_ns = (double)elapsed_ns / steps;
    double wait_ns = (double)INFINITY;

    measure_change(group, steps);
    group->step_ns = group->last_step_ns = step_ns;
    group->trial_ns = fmax(group->trial_ns, step_ns);
    group->may_swap &= !group->on_trial;
    group->on_trial = false;
    group->is_working = true;
    group->run_steps = steps > group->run_steps ? steps : group->run_steps;
    group->changes = 0;
    link_rates_observe(&group->rates, group->roster, &group->plan);
    group->problem.medium_bps = group->rates.medium_bps; /* or the correction would count it too */
    measure_sample_wait(group, elapsed_ns);
    measure_feed(group, elapsed_ns);
    measure_cards(group);
    if (group->plan.size == 1 && !group->has_workers && group_rank(group, 0))
        calibrate_rehearsals(group, &group_rank(group, 0)->measured);
    if (group->plan.size == 1 || group->has_workers || !refresh(group))
        return;
    for (uint32_t rank = 0; rank < group->plan.size; rank++)
        wait_ns = fmin(wait_ns, (double)group_rank(group, rank)->status.wait_ns);
    shared_links_observe(&group->topology, &group->problem, &group->plan, wait_ns);
    refresh(group);
    group->problem.correction = fmax(wait_ns / group->plan.exchange_ns, 0.25);
    measure_overhead(group, steps);
}

static void forget_link(struct roster_node *node)
{
    node->measured.rate_bps = 0;
    node->measured.rtt_ns = 0;
}

void group_forget_links(struct group *group)
{
    group->may_swap = true;
    group->problem.correction = 1;
    group->problem.overhead_ns = 0;
    group->rates = (struct link_rates){.vector_bytes = group->rates.vector_bytes};
    shared_links_forget(&group->topology);
    for (struct roster_node *node = NULL; (node = roster_next(group->roster, node));)
        forget_link(node);
}

/* A node takes a card into use only with its next work, and one outside the plan has none. */
static void measure_opening_cards(struct group *group, uint64_t step)
{
    for (struct roster_node *node = NULL; (node = roster_next(group->roster, node));)
        if (node->status.is_opening_card && node->request == 0 && node->view != group->view)
            roster_halt_in_background(group->roster, node, step, HALT_MEASURE);
}

void group_retry_standby(struct group *group, uint64_t step, uint64_t load_ns)
{
    const uint64_t now = group->roster->members->now;
    const double expected_ns =
        TRIAL_STEPS * fmax(group->trial_ns - group->step_ns, 0) + 2 * (double)load_ns;
    const double cost_ns = fmax(expected_ns, group->lost_ns);

    measure_opening_cards(group, step);
    if (group->plan.size == group->roster->members->able || group->retried_ns == 0)
        group->retried_ns = now;
    if ((double)(now - group->retried_ns) <
        fmax(retry_ns * (1u << group->retries), RETRY_COSTS * cost_ns))
        return;
    group->retried_ns = now;
    group->retries += group->retries < RETRY_DOUBLINGS;
    group->may_swap = true;
    group->trial_ns = group->lost_ns = 0;
    shared_links_forget(&group->topology);
    if (group->plan.size == 1)
        group_forget_links(group);
    for (struct roster_node *node = NULL; (node = roster_next(group->roster, node));) {
        if (node->on_standby)
            forget_link(node);
        if (node->on_standby && node->request == 0)
            roster_set_aside(group->roster, node, step);
    }
}
