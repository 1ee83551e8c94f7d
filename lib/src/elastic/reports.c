/* SPDX-License-Identifier: MIT */
#include "reports.h"

#include "timing.h"

#include <cluster/util/numbers.h>

#include <math.h>
#include <stdlib.h>

static const uint64_t report_every_ns = 250000000;

/* How long a busy caller may hold up a round, its donor, or a step that has no deadline from the
 * coordinator.  A first step may compile the model. */
static const double patience_ns = 10e9, unmeasured_patience_ns = 600e9, patience_steps = 4;

uint64_t reports_unapplied(const struct participant *p)
{
    return p->snapshot ? p->log.end.position - p->log.count : p->caller.totals.applied;
}

struct elastic_work reports_work(const struct caller *caller, uint64_t now_ns)
{
    const bool is_held = caller->is_waiting || caller->is_moving_state;
    struct elastic_work work = caller->work;

    work.steps = caller->steps;
    if (is_held && now_ns > caller->busy_ns)
        work.held_ns += now_ns - caller->busy_ns;
    return work;
}

/* At most. */
static double usual_task_ns(const struct caller *caller)
{
    const double step_ns =
        timing_step_ns(&caller->times, caller->totals.micro_batch, caller->totals.micro_batch);
    const double task_ns = fmax(step_ns, elastic_cost_ns(&caller->times, caller->times.task_cost));

    return caller->times.sample_ns == 0 || caller->is_moving_state ? unmeasured_patience_ns
                                                                   : patience_steps * task_ns;
}

/* If the others have got no further without this member, the step itself is long.  With the same
 * limit, the members would pass it on for ever. */
static double stall_limit_ns(const struct participant *p)
{
    const bool is_repeated = p->stall_position == p->log.end.position;
    const double limit_ns = fmax(patience_ns, usual_task_ns(&p->caller));

    return is_repeated ? fmax(limit_ns, 2 * (double)p->stall_ns) : limit_ns;
}

static bool is_stalled(struct participant *p)
{
    const struct caller *caller = &p->caller;
    const double limit_ns = stall_limit_ns(p);
    uint64_t since_ns = 0;
    const struct contribution *other = exchange_waiting(&p->exchange, &since_ns);
    const bool owes_buckets = exchange_lacks_buckets(&p->exchange);
    const bool has_deadline =
        p->view.has_deadlines && !p->view.is_local && p->phase != VIEW_PASSIVE;
    const bool is_needed =
        !has_deadline && (other || owes_buckets || reports_unapplied(p) < p->log.end.position);
    const bool is_far_behind = update_log_is_long(&p->log, reports_unapplied(p));

    if (caller->is_finished)
        return other && other->content != CONTENT_DELTA;
    const bool is_busy = !caller->is_waiting && p->uplink->now > caller->busy_ns;
    const uint64_t busy_ns = is_busy ? p->uplink->now - caller->busy_ns : 0;
    const bool is_late = is_needed && (double)busy_ns > limit_ns;

    if (is_late) {
        p->stall_position = p->log.end.position;
        p->stall_ns = busy_ns;
    }
    if (is_far_behind || is_late)
        p->gave_way_ns = p->uplink->now;
    return p->gave_way_ns > caller->busy_ns && (!caller->is_waiting || is_far_behind);
}

static uint64_t overdue_ns(const struct participant *p)
{
    const struct caller *caller = &p->caller;
    const uint64_t due_ns = caller->busy_ns + (uint64_t)usual_task_ns(caller);

    return caller->is_waiting || caller->busy_ns == 0 || p->uplink->now < due_ns
               ? 0
               : p->uplink->now - due_ns;
}

/* The lower median, so that one distant member does not make all others seem distant too. */
static uint64_t typical_rtt_ns(const struct participant *p)
{
    const struct peers *peers = &p->peering->peers;
    const uint64_t hub_ns = step_conn_stats(p->uplink->ep, p->uplink->conn).rtt_min_ns;
    uint64_t rtts_ns[ELASTIC_MEMBERS_MAX];
    size_t count = 0;

    assert(peers->count <= ELASTIC_MEMBERS_MAX);
    if (peers->count == 0)
        return hub_ns;
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        const uint64_t rtt_ns = probe_rtt_ns(p->uplink, peer);

        /* A follower's long path does not delay the exchanges, unless it is the only peer.  And its
         * own connections are idle, apart from its donor's, so their figures may be an outage's. */
        const bool counts = p->view.rank >= p->view.size && p->view.rank < p->view.count
                                ? peer->rank == p->view.members[p->view.rank].donor
                                : peer->rank < p->view.size || p->view.size == 1;

        if (rtt_ns > 0 && counts)
            rtts_ns[count++] = rtt_ns;
    }
    qsort(rtts_ns, count, sizeof *rtts_ns, compare_u64);
    return count > 0 ? rtts_ns[(count - 1) / 2] : 0;
}

static uint64_t elapsed_ns(uint64_t from_ns, uint64_t to_ns)
{
    return from_ns > 0 && to_ns > from_ns ? to_ns - from_ns : 0;
}

/* Until a view's first exchange has all contributions, its links also carry probes and states. */
static uint64_t sending_limit_ns(const struct participant *p)
{
    const struct gathering *gathering = &p->exchange.gatherings[p->exchange.position % 2];

    if (p->phase == VIEW_PASSIVE)
        return 0;
    if (p->exchanges > 0 || !p->has_other_traffic)
        return UINT64_MAX;
    return exchange_partial_total(&p->exchange).block
               ? elapsed_ns(gathering->last_ns, p->uplink->now)
               : 0;
}

static void describe_links(const struct participant *p, struct elastic_pace *pace)
{
    const struct peers *peers = &p->peering->peers;
    const struct rdt_stats hub = step_conn_stats(p->uplink->ep, p->uplink->conn);
    const uint64_t limit_ns = sending_limit_ns(p);
    uint64_t sending_ns[ELASTIC_MEMBERS_MAX] = {0};

    pace->queue_ns = elapsed_ns(hub.rtt_min_ns, hub.rtt_smoothed_ns);
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        const struct peer_traffic *traffic = &peer->traffic;
        const uint64_t busy_ns =
            traffic->busy_ns +
            (traffic->unacknowledged > 0 ? elapsed_ns(traffic->busy_since_ns, p->uplink->now) : 0);

        if (peer->rank >= p->view.size)
            continue;
        sending_ns[peer->rank] = busy_ns < limit_ns ? busy_ns : limit_ns;
        if (sending_ns[peer->rank] > pace->sending_ns)
            pace->sending_ns = sending_ns[peer->rank];
    }
    for (uint32_t rank = 0; rank < p->view.size; rank++)
        if (sending_ns[rank] > 0 && 2 * sending_ns[rank] >= pace->sending_ns)
            pace->slow_peers |= UINT64_C(1) << rank;
}

static struct elastic_pace describe_pace(const struct participant *p)
{
    enum { STARTING_STEPS = 3 };
    const struct caller *caller = &p->caller;
    const uint64_t began_ns = caller->stepped_ns > p->active_ns ? caller->stepped_ns : p->active_ns;
    struct elastic_pace pace = {
        .is_waiting = caller->is_waiting,
        .is_moving_state = caller->is_moving_state,
        .lacks_state = p->follower.transfer != 0 || p->snapshot,
        .has_no_share = p->views > 0 && p->view.rank >= p->view.size,
        .is_starting = caller->steps < STARTING_STEPS,
        .busy_ns = caller->is_waiting ? elapsed_ns(began_ns, caller->idle_ns)
                                      : elapsed_ns(caller->resumed_ns, p->uplink->now),
        .idle_ns = caller->is_waiting ? elapsed_ns(caller->idle_ns, p->uplink->now) : 0};

    describe_links(p, &pace);
    return pace;
}

/* A member may have no sample in a short step. */
static bool has_tried(const struct participant *p)
{
    return p->view.is_trial && !probe_is_running(&p->probe) &&
           (p->caller.times.sample_ns > 0 || p->caller.computed_view == p->views);
}

static bool is_urgent(const struct elastic_report *now, const struct elastic_report *last)
{
    enum { TRIAL_EXCHANGES = 4 }; /* the coordinator plans again after these */

    return now->installed != last->installed || now->halted != last->halted ||
           now->is_view_over != last->is_view_over || now->is_stalled != last->is_stalled ||
           now->is_finished != last->is_finished || now->is_caught_up > last->is_caught_up ||
           now->is_leaving != last->is_leaving || now->saving != last->saving ||
           now->is_main != last->is_main || now->has_tried != last->has_tried ||
           now->fitness.verdict != last->fitness.verdict ||
           now->totals.comparison.phase != last->totals.comparison.phase ||
           now->totals.is_local != last->totals.is_local ||
           (now->times.rate_bps > 0) != (last->times.rate_bps > 0) ||
           now->times.is_leaf_measured != last->times.is_leaf_measured ||
           now->totals.batch != last->totals.batch ||
           now->totals.has_costs != last->totals.has_costs ||
           now->totals.micro_batch != last->totals.micro_batch ||
           (now->exchanges != last->exchanges && now->exchanges <= TRIAL_EXCHANGES) ||
           (now->totals.samples > 0) != (last->totals.samples > 0) ||
           strcmp(now->repeated, last->repeated) != 0 ||
           (now->is_finished && !history_equal(now->history, last->history));
}

static void describe_ending(struct participant *p, struct elastic_report *report)
{
    const struct caller *caller = &p->caller;

    if (report->is_finished && !p->has_finished) {
        p->has_finished = true;
        p->finished_samples = p->log.end.samples;
    }
    report->wants_work = caller->is_in_pass;
    report->is_leaving = p->leaving == LEAVING_WAITS;
    report->has_left_early = p->has_finished && p->log.end.samples > p->finished_samples;
    report->can_save = caller->can_save;
    report->is_main = p->is_main;
    report->is_home = p->is_home;
    report->ends_passes = p->ends_passes;
    report->kept_ends = pass_ends_list(&p->donor.ends);
    report->may_end_pass = caller->may_end_pass;
    report->refresh_ns = p->refresh_ns;
    report->wants_stop = caller->wants_stop;
    report->saving =
        history_equal(caller->saved_history, p->log.end) ? caller->saving : SAVING_NOT_DONE;
    report->overdue_ns = overdue_ns(p);
}

void reports_advance(struct participant *p)
{
    const uint64_t lag = p->log.end.position - reports_unapplied(p);
    const bool is_following =
        p->follower.number > 0 && !p->snapshot && !elastic_view_is_standby(&p->view);
    const bool has_proved =
        !p->caller.must_rehearse && !p->must_probe && !follower_awaits_rate(&p->follower);
    struct elastic_report now = {.history = p->log.end,
                                 .run = p->run,
                                 .seed = p->seed,
                                 .good_rank = p->good_rank,
                                 .installed = p->view_number,
                                 .halted = p->halted,
                                 .exchanges = p->exchanges,
                                 .is_view_over = p->phase == VIEW_OVER,
                                 .is_caught_up = is_following && p->follower.backlog + lag <= 1 &&
                                                 p->caller.is_in_pass && has_proved,
                                 .is_stalled = is_stalled(p),
                                 .is_finished = p->caller.is_finished && lag == 0 && !p->snapshot,
                                 .has_tried = has_tried(p),
                                 .totals = p->caller.totals,
                                 .times = p->caller.times,
                                 .fitness = p->caller.fitness,
                                 .work = reports_work(&p->caller, p->uplink->now)};
    uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    describe_ending(p, &now);
    memcpy(now.repeated, p->caller.repeated, sizeof now.repeated);
    now.totals.is_local = p->is_local;
    now.times.rate_bps = p->rate.bytes_per_s;
    now.times.lone_rate_bytes_per_s = p->lone_rate.bytes_per_s;
    if (p->caller.step_ns > 0)
        meter_add_step(&p->uplink->meter, p->caller.step_ns);
    p->caller.step_ns = 0;
    if (p->uplink->now < p->report_ns && !is_urgent(&now, &p->reported))
        return;
    now.pace = describe_pace(p);
    now.times.wait_ns = p->wait_ns;
    now.times.rtt_ns = typical_rtt_ns(p);
    paths_report(&p->paths, p->peering, &now);
    wire_elastic_report(&w, &now);
    uplink_send_copy(p->uplink, (struct message){.kind = MSG_GROUP_REPORT}, body, w.len);
    p->reported = now;
    p->report_ns = p->uplink->now + report_every_ns;
}

void reports_describe(struct participant *p)
{
    uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_elastic_model(&w, &p->model);
    uplink_send_copy(p->uplink, (struct message){.kind = MSG_GROUP_DESCRIBE}, body, w.len);
    p->is_described = true;
    p->report_ns = 0;
}
