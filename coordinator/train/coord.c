/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the coordinator does one thing at a time.  It sends requests, and when all are answered
 * `decide` derives the next action from the journal and from what each node holds.  Any failure
 * leads to the same recovery: halt all nodes, learn their states, and decide again.
 */
#include <coordinator/train/coord.h>

#include <cluster/util/text.h>
#include <coordinator/train/evaluation.h>
#include <coordinator/train/group.h>
#include <coordinator/train/journal.h>
#include <coordinator/train/service.h>
#include <coordinator/train/snapshot.h>
#include <coordinator/train/watchdog.h>

#include <inttypes.h>
#include <stdlib.h>

/* Longer than a node takes to notice a lost coordinator and reconnect. */
static const uint64_t return_max_ns = 20000000000;

enum activity {
    ACTIVITY_NONE,
    ACTIVITY_HALT,
    ACTIVITY_PREPARE, /* VIEW, LOADED or HISTORY */
    ACTIVITY_RUN,
    ACTIVITY_EVALUATE,
    ACTIVITY_SNAPSHOT,
    ACTIVITY_RESULT /* fetching the final weights */
};

struct coord {
    struct coord_config config;
    size_t parameters;
    struct lifecycle life;
    struct roster roster;
    struct journal journal;
    struct snapshot snapshot;
    struct group group;
    struct evaluation evaluation;
    struct watchdog watchdog;

    enum activity activity;
    bool must_halt;
    bool any_leaving;
    uint64_t rewind_ns; /* when to stop waiting for a node with the newest state; 0: not waiting */
    uint64_t run_from, run_until, run_started_ns;
    uint64_t lineage;    /* of the ring's ranks; 0: none has been formed */
    uint64_t saved_step; /* of the newest checkpoint; UINT64_MAX: step 0 needs one */
    struct save save;

    enum exit_code end_code; /* EXIT_DONE unless the run was interrupted */
    char end_text[ACTION_TEXT_MAX];
    const float *result; /* NULL: the snapshot's weights */
};

/* ---------- deciding ---------- */

static void begin(struct coord *coord, enum activity activity)
{
    coord->activity = activity;
    watchdog_reset(&coord->watchdog, coord->life.members.now);
}

static void interrupt(struct coord *coord, enum exit_code code, const char *text)
{
    if (coord->end_code != EXIT_DONE && code != EXIT_NUMERIC)
        return;
    coord->end_code = code;
    text_format(coord->end_text, sizeof coord->end_text, "%s", text);
    /* A stop request lets the step in progress finish. */
    coord->must_halt |= coord->activity == ACTIVITY_EVALUATE ||
                        (coord->activity == ACTIVITY_RUN && code != EXIT_STOPPED);
}

static void fetch(struct coord *coord, enum activity activity, size_t first, size_t count)
{
    if (snapshot_fetch(&coord->snapshot, &coord->roster, &coord->journal.position, first, count))
        begin(coord, activity);
    else
        lifecycle_finish(&coord->life, EXIT_OTHER,
                         "not enough memory for a copy of the training state");
}

/* false: it is being fetched, or will be once the checkpoint in progress is written. */
static bool has_snapshot(struct coord *coord)
{
    if (coord->snapshot.position.step == coord->journal.position.step)
        return true;
    if (!coord->life.computing)
        fetch(coord, ACTIVITY_SNAPSHOT, 0, coord->snapshot.floats);
    return false;
}

/* Where the best weights are in the state: they move to its last vector with the next step. */
static size_t best_offset(const struct coord *coord)
{
    const struct position *at = &coord->journal.position;

    return at->scores.best.step == 0 || at->scores.best.step == at->step
               ? 0
               : coord->snapshot.floats - coord->parameters;
}

static size_t result_offset(const struct coord *coord)
{
    return coord->end_code == EXIT_DONE ? best_offset(coord) : 0;
}

/* true: the checkpoint of this step is written or being written. */
static bool has_checkpoint(struct coord *coord)
{
    const struct position *at = &coord->journal.position;
    const float *state = coord->snapshot.state;

    if (!coord->config.save || coord->saved_step == at->step)
        return true;
    if (!has_snapshot(coord) || coord->life.computing)
        return false;
    coord->saved_step = at->step;
    coord->save =
        (struct save){.step = at->step,
                      .evaluated = at->step > 0 && at->scores.last.step == at->step,
                      .weights = state,
                      .optimizer = state + coord->parameters,
                      .best = best_state_of(&at->scores),
                      .best_weights = at->scores.best.step > 0 ? state + best_offset(coord) : NULL};
    lifecycle_record(&coord->life,
                     (struct record){.kind = RECORD_SAVE, .step = at->step, .scores = at->scores});
    lifecycle_compute(&coord->life, &coord->save);
    return true;
}

static void finish(struct coord *coord, const float *state)
{
    const bool is_early = coord->journal.position.step < schedule_steps(&coord->config.schedule);

    coord->result = state + result_offset(coord);
    lifecycle_finish(&coord->life, coord->end_code,
                     coord->end_code != EXIT_DONE ? coord->end_text
                     : is_early                   ? "stopped early"
                                                  : "done");
}

static void wind_down(struct coord *coord)
{
    const bool resumable = coord->end_code == EXIT_STOPPED || coord->end_code == EXIT_NODES;

    if ((resumable && !has_checkpoint(coord)) || coord->life.computing)
        return;
    if (coord->snapshot.position.step == coord->journal.position.step)
        finish(coord, coord->snapshot.state);
    else
        fetch(coord, ACTIVITY_RESULT, result_offset(coord), coord->parameters);
}

/* Rings of different sizes can reach equal weights with different optimizer states, which the hash
 * does not show.  So when one rank's state has another origin, all ranks get the same copy. */
static bool is_mixed_ring(const struct coord *coord)
{
    for (uint32_t rank = 0; coord->config.reduce == REDUCE_RING && rank < coord->group.plan.size;
         rank++) {
        const struct roster_node *node = group_rank(&coord->group, rank);

        if (node->lineage == 0 || node->lineage != coord->lineage ||
            !roster_holds(node, &coord->journal.position))
            return true;
    }
    return false;
}

/* true: the group is formed, and all its ranks hold the state. */
static bool has_group(struct coord *coord)
{
    const struct position *at = &coord->journal.position;
    const enum group_state state = group_update(&coord->group, at->step);
    const bool is_mixed = state == GROUP_READY && is_mixed_ring(coord);

    coord->lineage += is_mixed;
    for (uint32_t rank = 0; state == GROUP_READY && rank < coord->group.plan.size; rank++) {
        struct roster_node *node = group_rank(&coord->group, rank);

        if (!roster_holds(node, at) || (is_mixed && at->step > 0)) {
            if (!has_snapshot(coord))
                return false;
            snapshot_send(&coord->snapshot, &coord->roster, node);
        }
        node->lineage = coord->lineage;
    }
    if (coord->roster.awaited > 0)
        begin(coord, ACTIVITY_PREPARE);
    return state == GROUP_READY && coord->roster.awaited == 0;
}

static uint64_t up_to_multiple(uint64_t step, uint64_t count, uint64_t of)
{
    return of > 0 && of - step % of < count ? of - step % of : count;
}

static void run_steps(struct coord *coord)
{
    const struct coord_config *config = &coord->config;
    const struct position *at = &coord->journal.position;
    uint64_t count = up_to_multiple(at->step, group_run_steps(&coord->group), config->save_every);

    count = up_to_multiple(at->step, count,
                           config->test ? schedule_epoch_steps(&config->schedule)
                                        : schedule_steps(&config->schedule));
    coord->run_from = at->step;
    coord->run_until = at->step + count;
    coord->run_started_ns = coord->life.members.now;
    for (uint32_t rank = 0; rank < coord->group.plan.size; rank++)
        roster_ask_at(&coord->roster, group_rank(&coord->group, rank),
                      (struct message){.kind = MSG_RUN, .count = (uint32_t)count}, at);
    group_retry_standby(&coord->group, at->step, coord->snapshot.cost_ns);
    begin(coord, ACTIVITY_RUN);
}

static void evaluate(struct coord *coord)
{
    const struct position *at = &coord->journal.position;
    const bool is_first =
        at->scores.last.step == 0 && at->step < schedule_steps(&coord->config.schedule);

    /* From here on, a run that loses all its nodes ends with evaluated weights. */
    if (is_first && !coord->config.lifecycle.in_process && !has_snapshot(coord))
        return;
    if (roster_holders(&coord->roster, at) == 0 && !has_group(coord))
        return;
    if (evaluation_start(&coord->evaluation, at))
        begin(coord, ACTIVITY_EVALUATE);
    else
        lifecycle_finish(&coord->life, EXIT_OTHER, "not enough memory for the evaluation");
}

/* A node that holds the newest state may be about to return.  Waiting for it is worth as long as
 * repeating the steps would take. */
static bool awaits_holder(struct coord *coord)
{
    const struct snapshot *snapshot = &coord->snapshot;
    const uint64_t now = coord->life.members.now, clock_ns = coord->journal.clock_ns;
    uint64_t lost_ns = snapshot->position.step == coord->config.step ? coord->config.logged_ns : 0;

    if (coord->end_code != EXIT_DONE ||
        !journal_is_lost(&coord->journal, &coord->roster, &snapshot->position)) {
        coord->rewind_ns = 0;
        return false;
    }
    if (coord->rewind_ns == 0) {
        lost_ns += clock_ns > snapshot->taken_ns ? clock_ns - snapshot->taken_ns : 0;
        coord->rewind_ns = now + (lost_ns < return_max_ns ? lost_ns : return_max_ns);
        actions_event(coord->life.members.out,
                      "state-missing step=%" PRIu64
                      " reason=\"waiting %.1f s for a node that holds it\"",
                      coord->journal.position.step, (double)(coord->rewind_ns - now) / 1e9);
    }
    return now < coord->rewind_ns;
}

/* Lets the nodes go that were told to stop, once the state is safe without them. */
static void release_leaving(struct coord *coord)
{
    bool is_safe = false;

    for (const struct roster_node *node = NULL; (node = roster_next(&coord->roster, node));)
        is_safe |= !node->leaving && roster_holds(node, &coord->journal.position);
    if (!is_safe && !has_snapshot(coord))
        return;
    for (const struct roster_node *node = NULL; (node = roster_next(&coord->roster, node));)
        if (node->leaving)
            member_drop(&coord->life.members, node->member, MEMBER_LEFT);
    coord->any_leaving = false;
}

static void decide(struct coord *coord)
{
    const struct coord_config *config = &coord->config;
    const struct position *at = &coord->journal.position;
    const uint64_t steps = schedule_steps(&config->schedule);
    struct roster_node *ahead =
        journal_reconcile(&coord->journal, &coord->roster, &coord->snapshot.position);
    const bool wants_checkpoint = config->save_every > 0 && at->step % config->save_every == 0 &&
                                  at->step > 0 && at->step < steps;
    const bool wants_evaluation = config->test &&
                                  at->step % schedule_epoch_steps(&config->schedule) == 0 &&
                                  at->scores.last.step != at->step;
    const bool wants_snapshot = !config->lifecycle.in_process && !coord->life.computing &&
                                snapshot_is_due(&coord->snapshot, coord->life.members.now);
    const bool is_done =
        !wants_evaluation && (at->step == steps || best_is_over(&config->stop, &at->scores));

    if (ahead) {
        coord->run_until = steps;
        roster_ask(&coord->roster, ahead, (struct message){.kind = MSG_HISTORY, .step = at->step});
        begin(coord, ACTIVITY_PREPARE);
    } else if (coord->any_leaving) {
        release_leaving(coord);
    } else if (coord->end_code != EXIT_DONE || is_done) {
        wind_down(coord);
    } else if (wants_checkpoint && !has_checkpoint(coord)) {
        return;
    } else if (wants_evaluation) {
        evaluate(coord);
    } else if ((!wants_snapshot || has_snapshot(coord)) && has_group(coord)) {
        run_steps(coord);
    }
}

static void on_run_done(struct coord *coord)
{
    const struct roster_node *first = group_rank(&coord->group, 0);
    char text[ACTION_TEXT_MAX];

    for (uint32_t rank = 0; first && rank < coord->group.plan.size; rank++) {
        const struct roster_node *node = group_rank(&coord->group, rank);

        if (!node ||
            (roster_holds(node, &coord->journal.position) && node->status.step == coord->run_until))
            continue;
        if (rank == 0 || node->status.step != coord->run_until) {
            member_drop(&coord->life.members, node->member, MEMBER_PROTOCOL);
            return;
        }
        text_format(text, sizeof text,
                    "step %" PRIu64
                    ": nodes %s and %s computed different weights; one of the machines is faulty",
                    coord->run_until - 1, first->member->name, node->member->name);
        interrupt(coord, EXIT_NUMERIC, text);
    }
    group_on_run_done(&coord->group, (double)(coord->life.members.now - coord->run_started_ns) /
                                         (double)(coord->run_until - coord->run_from));
}

/* All requests of the activity have been answered. */
static void conclude(struct coord *coord)
{
    const enum activity activity = coord->activity;
    struct position *at = &coord->journal.position;

    coord->activity = ACTIVITY_NONE;
    if (activity == ACTIVITY_RUN) {
        on_run_done(coord);
    } else if (activity == ACTIVITY_EVALUATE) {
        best_judge(&coord->config.stop, &at->scores, evaluation_finish(&coord->evaluation),
                   coord->evaluation.samples);
        journal_evaluated(&coord->journal, coord->evaluation.samples);
        if (coord->snapshot.position.step == at->step)
            coord->snapshot.position = *at;
    } else if (activity == ACTIVITY_SNAPSHOT && coord->snapshot.missing == 0) {
        snapshot_commit(&coord->snapshot, at, coord->life.members.now);
    } else if (activity == ACTIVITY_RESULT && coord->snapshot.missing == 0) {
        finish(coord, coord->snapshot.incoming);
    }
}

static void on_advance(void *job)
{
    struct coord *coord = job;
    const struct tasks *tasks = &coord->evaluation.tasks;

    if (coord->must_halt) {
        coord->must_halt = false;
        for (struct roster_node *node = NULL; (node = roster_next(&coord->roster, node));)
            if (!node->background)
                roster_halt(&coord->roster, node, coord->journal.position.step);
        begin(coord, ACTIVITY_HALT);
    }
    if (coord->roster.awaited > 0 ||
        (coord->activity == ACTIVITY_EVALUATE && tasks->done < tasks->count))
        return;
    conclude(coord);
    if (coord->life.phase == LIFECYCLE_END)
        return;
    if ((coord->life.phase == LIFECYCLE_RUN || coord->end_code != EXIT_DONE ||
         coord->any_leaving) &&
        !awaits_holder(coord))
        decide(coord);
}

/* ---------- inputs ---------- */

static void on_welcome(void *job, struct member *member, struct action *welcome)
{
    const struct coord *coord = job;

    (void)member;
    welcome->head.aux = coord->config.resumed ? PURPOSE_RESUMED : PURPOSE_TRAINING;
    welcome->body = coord->config.welcome;
    welcome->body_len = coord->config.welcome_len;
}

static void append_position(const struct coord *coord, char *details)
{
    text_append(details, ACTION_TEXT_MAX, " view=%" PRIu64 " step=%" PRIu64,
                coord->life.members.view, coord->journal.position.step);
}

static bool on_member_up(void *job, struct member *member, const struct body_ready *ready,
                         char *details)
{
    struct coord *coord = job;
    struct roster_node *node = NULL;
    char why[BODY_TEXT_MAX] = "the coordinator is out of memory";

    if (ready->fingerprint == coord->config.fingerprint || coord->config.lifecycle.in_process) {
        node = roster_add(&coord->roster, member, ready);
    } else {
        text_format(why, sizeof why,
                    "its numerics differ: fingerprint %016" PRIx64
                    ", the coordinator's is %016" PRIx64,
                    ready->fingerprint, coord->config.fingerprint);
    }
    if (!node) {
        member_refuse(&coord->life.members, member, why, true);
        return false;
    }
    if (coord->life.phase == LIFECYCLE_RUN)
        roster_set_aside(&coord->roster, node, coord->journal.position.step);
    else
        roster_halt(&coord->roster, node, coord->journal.position.step);
    text_append(details, ACTION_TEXT_MAX, " train_data=%s test_data=%s",
                ready->has_train ? "own" : "sent", ready->has_test ? "own" : "sent");
    append_position(coord, details);
    return true;
}

static void on_member_down(void *job, struct member *member, enum member_end end, char *details)
{
    struct coord *coord = job;
    struct roster_node *node = &coord->roster.nodes[member->idx];

    append_position(coord, details);
    if (!member->was_ready)
        return;
    roster_remove(&coord->roster, node, end != MEMBER_LEFT);
    if (coord->activity == ACTIVITY_RUN) {
        coord->must_halt |= node->view == coord->group.view ||
                            coord->life.members.able < coord->life.config.min_nodes;
    } else if (coord->activity == ACTIVITY_EVALUATE) {
        tasks_requeue(&coord->evaluation.tasks, member->id);
        evaluation_assign(&coord->evaluation);
        coord->must_halt |= roster_holders(&coord->roster, &coord->journal.position) == 0;
    }
}

static void on_start(void *job)
{
    struct coord *coord = job;
    const struct members *members = &coord->life.members;
    const uint32_t leaves = coord->group.problem.leaves, batch = coord->config.schedule.batch;
    const uint32_t nodes = coord->config.lifecycle.in_process ? 0 : members->able;
    const bool rounds = coord->group.rounds;

    if (nodes > leaves && batch >= nodes) {
        actions_event(members->out,
                      "warning nodes=%" PRIu32 " %s=%" PRIu32 " idle=%" PRIu32
                      " hint=train.%s=%" PRIu32 "-would-use-all-nodes",
                      nodes, rounds ? "workers" : "leaves", leaves, nodes - leaves,
                      rounds ? "workers" : "leaf", rounds ? nodes : batch / nodes);
    }
    actions_event(members->out, "view view=%" PRIu64 " nodes=%" PRIu32 " reason=%s", members->view,
                  nodes, nodes > 0 ? "all-nodes-ready" : "in-process");
    coord->journal.clock_ns = coord->snapshot.taken_ns = members->now;
}

static bool on_report(struct coord *coord, const struct roster_node *node,
                      const struct input *input)
{
    const bool is_rank_0 = node->request == MSG_RUN && node == group_rank(&coord->group, 0);

    if ((!is_rank_0 && node->request != MSG_HISTORY) ||
        !journal_on_report(&coord->journal, input, coord->run_until))
        return false;
    watchdog_reset(&coord->watchdog, coord->life.members.now);
    coord->must_halt |= is_rank_0 && coord->end_code != EXIT_DONE;
    if (is_rank_0 && coord->journal.position.step < coord->run_until &&
        group_has_slowed(&coord->group, coord->run_until - coord->run_from,
                         coord->life.members.now - coord->run_started_ns))
        coord->must_halt = coord->group.on_trial = true;
    if (coord->saved_step == 0)
        coord->saved_step = UINT64_MAX;
    return true;
}

static void on_leaving(struct coord *coord, struct roster_node *node)
{
    bool is_needed = coord->life.phase != LIFECYCLE_GATHER && !node->on_standby;

    node->leaving = true;
    for (const struct roster_node *other = NULL; (other = roster_next(&coord->roster, other));)
        is_needed &= other->leaving || other->request != MSG_RUN;
    if (is_needed)
        coord->must_halt = coord->any_leaving = true;
    else
        member_drop(&coord->life.members, node->member, MEMBER_LEFT);
}

static bool on_fault(struct coord *coord, struct roster_node *node, const struct input *input)
{
    const struct message *head = &input->head;
    const bool is_here = coord->config.lifecycle.in_process;
    char text[ACTION_TEXT_MAX], what[BODY_TEXT_MAX] = "";

    if (head->first == FAULT_LEAVING) {
        on_leaving(coord, node);
        return true;
    }
    if (head->first == FAULT_LINK) {
        const struct roster_node *peer = roster_by_id(&coord->roster, (uint32_t)head->aux);

        if (coord->activity != ACTIVITY_RUN || head->view != coord->group.view)
            return true;
        actions_event(coord->life.members.out, "link-lost node=%s peer=%s", node->member->name,
                      peer ? peer->member->name : "unknown");
        coord->must_halt = true;
        return true;
    }
    if (head->first == FAULT_GRADIENT) {
        if (head->aux >> 32)
            text_format(what, sizeof what, ", layers[%" PRIu64 "]", (head->aux >> 32) - 1);
        text_format(text, sizeof text,
                    "step %" PRIu64 ": loss or gradient is not finite (%s%s, %s %" PRIu32
                    "%s): lower train.optimizer.lr or check the data",
                    head->step, is_here ? "this process" : "node ",
                    is_here ? "" : node->member->name, coord->group.rounds ? "worker" : "leaf",
                    (uint32_t)head->aux, what);
    } else if (head->first == FAULT_WEIGHTS &&
               body_refuse_decode(what, input->body, input->body_len)) {
        text_format(text, sizeof text,
                    "step %" PRIu64
                    ": the new weights are not finite (%s): lower train.optimizer.lr",
                    head->step, what);
    } else {
        return false;
    }
    if (coord->end_code != EXIT_NUMERIC && coord->activity != ACTIVITY_RESULT)
        interrupt(coord, EXIT_NUMERIC, text);
    return true;
}

/* false: the node has violated the protocol. */
static bool take_message(struct coord *coord, struct roster_node *node, const struct input *input)
{
    const struct message *head = &input->head;

    if (head->kind == MSG_STATUS)
        return roster_on_status(&coord->roster, node, input);
    if (head->kind == MSG_WANT)
        return service_samples(&coord->roster, node,
                               head->first == BODY_TEST ? coord->config.test : coord->config.train,
                               input);
    if (head->kind == MSG_FAULT)
        return on_fault(coord, node, input);
    if (head->view != node->view)
        return true;
    if (head->kind == MSG_REPORT)
        return on_report(coord, node, input);
    if (head->kind == MSG_STATE)
        return snapshot_on_state(&coord->snapshot, node, input);
    if (head->kind == MSG_EVALUATED)
        return evaluation_on_result(&coord->evaluation, node, input);
    if (head->kind == MSG_CHUNK)
        service_relay(&coord->roster, input);
    else if (head->kind == MSG_ACTIVITY)
        node->activity = *head;
    return true;
}

static void on_message(void *job, struct member *member, const struct input *input)
{
    struct coord *coord = job;

    if (!take_message(coord, &coord->roster.nodes[member->idx], input))
        member_drop(&coord->life.members, member, MEMBER_PROTOCOL);
}

static void on_released(void *job, struct member *member)
{
    struct coord *coord = job;

    coord->roster.nodes[member->idx].wants--;
}

static void run_save(void *job, void *task)
{
    const struct coord *coord = job;

    coord->config.save(coord->config.save_context, task);
}

static void on_saved(void *job)
{
    struct coord *coord = job;
    const struct save *save = &coord->save;
    struct actions *out = coord->life.members.out;

    if (save->outcome == SAVE_DONE)
        actions_event(out, "checkpoint step=%" PRIu64, save->step);
    else if (save->outcome == SAVE_REFUSED || coord->end_code == EXIT_NODES)
        actions_event(out, "warning checkpoint=%s step=%" PRIu64 " reason=\"%s\"",
                      save->outcome == SAVE_REFUSED ? "none" : "failed", save->step, save->why);
    else
        lifecycle_finish(&coord->life, EXIT_OTHER, save->why);
}

/* Nodes that are slow to halt are not waited for, provided that another has the state. */
static void skip_slow_halts(struct coord *coord)
{
    const struct position *at = &coord->journal.position;
    bool has_state = false;

    for (const struct roster_node *node = NULL; (node = roster_next(&coord->roster, node));)
        has_state |= roster_holds(node, at) || roster_is_ahead(node, at);
    for (struct roster_node *node = NULL; has_state && (node = roster_next(&coord->roster, node));)
        if (node->request == MSG_HALT && !node->background && !coord->roster.waits_for_stragglers)
            watchdog_set_aside(&coord->roster, node, at->step);
}

/* Between runs, a silent node is not waited for if another can take its place.  One that is being
 * sent the state is, since the transport borrows the snapshot until then. */
static void skip_silent_nodes(struct coord *coord, uint64_t timeout_ns)
{
    bool any_idle = false;

    for (const struct roster_node *node = NULL; (node = roster_next(&coord->roster, node));)
        any_idle |= node->request == 0;
    if (!any_idle || journal_is_lost(&coord->journal, &coord->roster, &coord->snapshot.position))
        return;
    for (struct roster_node *node = NULL; (node = roster_next(&coord->roster, node));) {
        const bool is_replaceable =
            node->request == MSG_FETCH || node->request == MSG_HISTORY || node->request == MSG_VIEW;

        if (is_replaceable && coord->life.members.now - node->member->moved_ns >= timeout_ns)
            watchdog_set_aside(&coord->roster, node, coord->journal.position.step);
    }
}

static void on_tick(void *job)
{
    struct coord *coord = job;
    struct members *members = &coord->life.members;
    const uint64_t timeout_ns = group_timeout_ns(&coord->group);

    if (coord->activity == ACTIVITY_RUN)
        coord->must_halt |= watchdog_check(&coord->watchdog, &coord->roster, timeout_ns,
                                           coord->journal.position.step);
    else if (coord->activity == ACTIVITY_HALT &&
             members->now - coord->watchdog.progress_ns >= timeout_ns)
        skip_slow_halts(coord);
    else if (coord->activity == ACTIVITY_EVALUATE)
        evaluation_assign(&coord->evaluation);
    else if (!coord->roster.waits_for_stragglers)
        skip_silent_nodes(coord, 2 * timeout_ns); /* VIEW may first wait for unreachable peers */
    for (struct roster_node *node = NULL; (node = roster_next(&coord->roster, node));) {
        if (node->evals > 0)
            member_judge(members, node->member, PATIENCE_EVAL, coord->evaluation.task_leaves);
        else if (node->request != MSG_RUN || coord->watchdog.has_judged)
            member_judge(members, node->member, PATIENCE_WORK, node->request != 0);
    }
}

static void on_interrupt(void *job, enum exit_code code, const char *text)
{
    struct coord *coord = job;

    if (coord->life.phase == LIFECYCLE_GATHER) {
        lifecycle_finish(&coord->life, code, "stopped by the user before the first step");
        return;
    }
    if (code == EXIT_STOPPED)
        actions_event(coord->life.members.out, "stopping step=%" PRIu64 " reason=signal",
                      coord->journal.position.step);
    /* The weights being fetched may be the best ones, which only a finished run returns. */
    coord->must_halt |= coord->activity == ACTIVITY_RESULT;
    interrupt(coord, code, text);
}

static const struct job_type training = {
    .welcome = on_welcome,
    .member_up = on_member_up,
    .member_down = on_member_down,
    .start = on_start,
    .message = on_message,
    .released = on_released,
    .run = run_save,
    .computed = on_saved,
    .tick = on_tick,
    .advance = on_advance,
    .interrupt = on_interrupt,
};

/* ---------- opening ---------- */

static void set_start(struct coord *coord)
{
    const struct coord_config *config = &coord->config;
    struct snapshot *snapshot = &coord->snapshot;
    const size_t len = coord->parameters * sizeof(float);

    if (config->start_weights)
        memcpy(snapshot->state, config->start_weights, len);
    else
        nn_model_init(config->model, config->seed, snapshot->state);
    if (config->step > 0)
        memcpy(snapshot->state + coord->parameters, config->start_optimizer,
               nn_optim_vectors(&config->optim) * len);
    if (config->scores.best.step > 0)
        memcpy(snapshot->state + snapshot->floats - coord->parameters, config->start_best_weights,
               len);
    snapshot->position =
        (struct position){config->step, nn_hash64(snapshot->state, len), config->scores};
    coord->saved_step = config->step;
    coord->journal = (struct journal){
        .life = &coord->life, .schedule = config->schedule, .position = snapshot->position};
    if (config->logged_steps > config->step) {
        coord->journal.position.step = config->logged_steps;
        coord->journal.position.hash = config->logged_hash;
        coord->journal.previous_hash = config->logged_previous_hash;
    }
    coord->life.step = coord->journal.position.step;
}

int coord_open(struct coord **out, const struct coord_config *config)
{
    static const enum route_schedule schedules[] = {[REDUCE_AUTO] = ROUTE_SCHEDULES,
                                                    [REDUCE_STAR] = ROUTE_STAR,
                                                    [REDUCE_MESH] = ROUTE_MESH,
                                                    [REDUCE_TREE] = ROUTE_TREE,
                                                    [REDUCE_RING] = ROUTE_RING};
    const size_t parameters = nn_model_parameters(config->model);
    struct coord *coord = calloc(1, sizeof *coord);

    if (!coord ||
        !snapshot_open(&coord->snapshot, parameters * (1 + nn_optim_vectors(&config->optim) +
                                                       (config->stop.metric != BEST_NONE)))) {
        free(coord);
        return NN_ENOMEM;
    }
    coord->config = *config;
    coord->parameters = parameters;
    lifecycle_init(&coord->life, &config->lifecycle, &training, coord);
    coord->life.config.nodes_hold_work = config->logged_steps > config->step;
    coord->roster.members = &coord->life.members;
    coord->roster.waits_for_stragglers = config->reduce == REDUCE_RING;
    coord->group.roster = coord->evaluation.roster = &coord->roster;
    coord->group.rounds = config->schedule.workers > 0;
    coord->group.problem = (struct planner_problem){
        .leaves = schedule_leaves_max(&config->schedule),
        .vector_bytes = (double)(parameters * sizeof(float)),
        .use_all_nodes = config->use_all_nodes || config->reduce == REDUCE_RING,
        .schedule = schedules[config->reduce],
        .correction = 1};
    coord->evaluation.samples = config->test ? nn_dataset_count(config->test) : 0;
    set_start(coord);
    *out = coord;
    return 0;
}

void coord_free(struct coord *coord)
{
    if (!coord)
        return;
    tasks_close(&coord->evaluation.tasks);
    snapshot_close(&coord->snapshot);
    roster_close(&coord->roster);
    free(coord);
}

struct lifecycle *coord_lifecycle(struct coord *coord)
{
    return &coord->life;
}

const struct roster *coord_roster(const struct coord *coord)
{
    return &coord->roster;
}

const float *coord_result(const struct coord *coord)
{
    return coord->result ? coord->result : coord->snapshot.state;
}

uint64_t coord_steps(const struct coord *coord)
{
    return coord->result ? coord->journal.position.step : coord->snapshot.position.step;
}
