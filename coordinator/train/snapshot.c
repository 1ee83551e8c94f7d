/* SPDX-License-Identifier: MIT */
#include <coordinator/train/snapshot.h>

#include <math.h>
#include <stdlib.h>

enum {
    SOURCES_MAX = 8, /* more would only queue at the coordinator's link */
    SLOW_SOURCE = 4, /* times slower than the fastest; it is not asked */
    FAR_SOURCE = 2,  /* times as far as the nearest; it is not asked if it is in a different zone */
    INTERVAL_COSTS = 50,
    ASSUMED_NS_PER_FLOAT = 320, /* 100 Mbit/s */
    ASSUMED_COST_MAX_NS = 2000000000
};

/* calloc leaves large blocks untouched, so the event loop never stalls to clear one. */
bool snapshot_open(struct snapshot *snapshot, size_t floats, size_t workers, size_t worker_floats)
{
    const size_t all = floats + workers * worker_floats;
    const uint64_t cost_ns = all > TRAINING_STATE_FLOATS ? (uint64_t)all * ASSUMED_NS_PER_FLOAT : 0;

    *snapshot = (struct snapshot){
        .floats = floats,
        .workers = {workers, worker_floats, calloc(all - floats + 1, sizeof(float))},
        .state = calloc(floats + 1, sizeof(float)),
        .cost_ns = cost_ns < ASSUMED_COST_MAX_NS ? cost_ns : ASSUMED_COST_MAX_NS};
    if (snapshot->state && snapshot->workers.data)
        return true;
    snapshot_close(snapshot);
    return false;
}

void snapshot_close(struct snapshot *snapshot)
{
    free(snapshot->state);
    free(snapshot->incoming);
    free(snapshot->workers.data);
    free(snapshot->incoming_workers.data);
}

static void ask(struct roster *roster, struct roster_node *node, const struct position *position,
                size_t first, size_t end)
{
    node->fetch_at = first;
    node->fetch_end = end;
    roster_ask(roster, node,
               (struct message){
                   .kind = MSG_FETCH,
                   .fetch = {.step = position->step, .first_float = first, .end_float = end}});
}

/* A node that was set aside may still be receiving an old copy, which is about to be overwritten.
 */
static void reclaim(struct roster *roster, const float *buffer)
{
    for (struct roster_node *node = roster->nodes; node < roster->nodes + roster->members->end;
         node++)
        if (node->lent == buffer)
            member_drop(roster->members, node->member, MEMBER_CLOSED);
}

void snapshot_clear(struct snapshot *snapshot, struct roster *roster)
{
    assert(roster->saved_workers == 0);
    reclaim(roster, snapshot->state);
    memset(snapshot->state, 0, snapshot->floats * sizeof *snapshot->state);
    snapshot->workers.rows = 0;
    snapshot->replica_step = 0;
}

static double fastest_uplink_bps(struct roster *roster, const struct position *position)
{
    double rate_bps = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        if (roster_holds(node, position))
            rate_bps = fmax(rate_bps, node->measured.uplink_bps);
    return rate_bps;
}

static bool is_fast_holder(const struct roster_node *node, const struct position *position,
                           double fastest_bps)
{
    const double rate_bps = node->measured.uplink_bps;

    return roster_holds(node, position) && (rate_bps <= 0 || SLOW_SOURCE * rate_bps >= fastest_bps);
}

static const struct location *nearest_holder(struct roster *roster, const struct position *position,
                                             double fastest_bps)
{
    const struct location *nearest = NULL;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        if (is_fast_holder(node, position, fastest_bps) &&
            (!nearest || node->location.uplink_rtt_ns < nearest->uplink_rtt_ns))
            nearest = &node->location;
    assert(nearest);
    return nearest;
}

/* The state need not cross the link between two zones. */
static bool is_source(const struct roster_node *node, const struct position *position,
                      double fastest_bps, const struct location *nearest)
{
    const bool is_remote = node->location.place[LAYOUT_ZONE] != nearest->place[LAYOUT_ZONE] &&
                           node->location.uplink_rtt_ns > FAR_SOURCE * nearest->uplink_rtt_ns;

    return !is_remote && is_fast_holder(node, position, fastest_bps);
}

bool snapshot_fetch(struct snapshot *snapshot, struct roster *roster,
                    const struct position *position, size_t first, size_t count)
{
    const double fastest_bps = fastest_uplink_bps(roster, position);
    const struct location *nearest = nearest_holder(roster, position, fastest_bps);
    const size_t end = first + count;
    uint32_t sources = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        sources += sources < SOURCES_MAX && is_source(node, position, fastest_bps, nearest);
    assert(sources > 0);
    const size_t slice = count / sources + TRAINING_STATE_FLOATS;

    if (!snapshot->incoming)
        snapshot->incoming = calloc(snapshot->floats + 1, sizeof(float));
    if (!snapshot->incoming)
        return false;
    reclaim(roster, snapshot->incoming);
    snapshot->missing = count;
    snapshot->incoming_workers.rows = 0;
    snapshot->replica_step = 0;
    snapshot->started_ns = roster->members->now;
    for (struct roster_node *node = NULL; first < end && (node = roster_next(roster, node));) {
        if (!is_source(node, position, fastest_bps, nearest))
            continue;
        ask(roster, node, position, first, end - first < slice ? end : first + slice);
        first = node->fetch_end;
    }
    return true;
}

/* A newcomer that has caught up holds its workers together with their owners. */
static struct roster_node *fastest_holder(struct roster *roster, const struct position *position,
                                          uint32_t worker)
{
    struct roster_node *best = roster_worker_holder(roster, position, worker);

    for (struct roster_node *node = best; (node = roster_next(roster, node));) {
        if (roster_holds(node, position) && roster_has_workers(node, (struct span){worker, 1}) &&
            node->measured.uplink_bps > best->measured.uplink_bps)
            best = node;
    }
    return best;
}

bool snapshot_fetch_workers(struct snapshot *snapshot, struct roster *roster,
                            const struct position *position, uint32_t workers, size_t worker_floats)
{
    snapshot->missing = workers * worker_floats;
    free(snapshot->incoming_workers.data);
    snapshot->incoming_workers =
        (struct nn_matrix){workers, worker_floats, calloc(snapshot->missing + 1, sizeof(float))};
    if (!snapshot->incoming_workers.data)
        return false;
    for (uint32_t worker = 0; worker < workers;) {
        struct roster_node *node = fastest_holder(roster, position, worker);
        const uint32_t end = node->status.workers.first + node->status.workers.count;

        ask(roster, node, position, snapshot->floats + worker * worker_floats,
            snapshot->floats + (end < workers ? end : workers) * worker_floats);
        worker = end;
    }
    return true;
}

bool snapshot_on_state(struct snapshot *snapshot, struct roster_node *node,
                       const struct input *input)
{
    const size_t count = input->body_len / sizeof(float);

    if (count == 0 || input->head.state.first_float != node->fetch_at ||
        count > node->fetch_end - node->fetch_at)
        return false;
    memcpy(node->fetch_at < snapshot->floats
               ? snapshot->incoming + node->fetch_at
               : snapshot->incoming_workers.data + (node->fetch_at - snapshot->floats),
           input->body, count * sizeof(float));
    node->fetch_at += count;
    snapshot->missing -= count;
    return true;
}

void snapshot_commit(struct snapshot *snapshot, const struct position *position, uint64_t now_ns)
{
    float *old = snapshot->state;

    assert(snapshot->missing == 0);
    free(snapshot->workers.data);
    snapshot->workers = snapshot->incoming_workers;
    snapshot->incoming_workers = (struct nn_matrix){.rows = 0};
    if (snapshot->position.step == position->step)
        return;
    snapshot->replica_step = 0;
    snapshot->state = snapshot->incoming;
    snapshot->incoming = old;
    snapshot->position = *position;
    snapshot->cost_ns = now_ns - snapshot->started_ns;
    snapshot->is_measured = true;
    snapshot->taken_ns = now_ns;
}

void snapshot_expect_rate(struct snapshot *snapshot, double rate_bps)
{
    const double floats =
        (double)(snapshot->floats + snapshot->workers.rows * snapshot->workers.cols);

    if (!snapshot->is_measured && rate_bps > 0)
        snapshot->cost_ns =
            (uint64_t)fmax((double)snapshot->cost_ns,
                           fmin(1e9 * sizeof(float) * floats / rate_bps, ASSUMED_COST_MAX_NS));
}

void snapshot_expect_workers(struct snapshot *snapshot, uint32_t workers, double rate_bps)
{
    const double bytes = (double)(sizeof(float) * workers * snapshot->workers.cols);

    if (rate_bps > 0)
        snapshot->cost_ns = (uint64_t)fmax((double)snapshot->cost_ns, 1e9 * bytes / rate_bps);
}

void snapshot_on_rewind(struct snapshot *snapshot, uint64_t now_ns)
{
    snapshot->between_ns = now_ns - snapshot->needed_ns + 1;
    snapshot->needed_ns = now_ns;
}

/* The interval that loses least is the root of twice the cost times the time between failures
 * (Young, "A first order approximation to the optimum checkpoint interval", 1974). */
bool snapshot_is_due(const struct snapshot *snapshot, uint64_t now_ns)
{
    const double age_ns = (double)(now_ns - snapshot->taken_ns),
                 cost_ns = (double)snapshot->cost_ns;
    const double between_ns =
        fmax((double)snapshot->between_ns, (double)(now_ns - snapshot->needed_ns));

    return age_ns >= INTERVAL_COSTS * cost_ns ||
           (snapshot->between_ns > 0 &&
            age_ns >= fmin(sqrt(2 * cost_ns * between_ns), between_ns / 2));
}

static void send_range(const struct snapshot *snapshot, struct roster *roster,
                       const struct roster_node *node, struct span workers, size_t first,
                       size_t count)
{
    for (size_t at = first; at < first + count; at += TRAINING_STATE_FLOATS) {
        struct action *action =
            roster_send(roster, node,
                        (struct message){.kind = MSG_STATE,
                                         .state = {.first_worker = workers.first,
                                                   .worker_count = workers.count,
                                                   .total_workers = snapshot->workers.rows,
                                                   .first_float = at}});
        const size_t left = first + count - at;

        action->body = at < snapshot->floats ? snapshot->state + at
                                             : snapshot->workers.data + (at - snapshot->floats);
        action->body_len =
            sizeof(float) * (left < TRAINING_STATE_FLOATS ? left : TRAINING_STATE_FLOATS);
        /* A node that is set aside may still be receiving when the next commit frees these. */
        if (at >= snapshot->floats)
            actions_copy_body(roster->members->out, action, action->body, action->body_len);
    }
}

void snapshot_send(const struct snapshot *snapshot, struct roster *roster, struct roster_node *node,
                   struct span workers)
{
    send_range(snapshot, roster, node, workers, 0, snapshot->floats);
    send_range(snapshot, roster, node, workers,
               snapshot->floats + workers.first * snapshot->workers.cols,
               workers.count * snapshot->workers.cols);
    node->lent = snapshot->state;
    node->workers_total = (uint32_t)snapshot->workers.rows;
    roster_ask_at(roster, node, (struct message){.kind = MSG_LOADED}, &snapshot->position);
}
