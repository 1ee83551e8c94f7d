/* SPDX-License-Identifier: MIT */
#include <coordinator/train/roster.h>

#include <math.h>
#include <stdlib.h>

static const double waited_share = 0.1; /* of the time of steps, from which their waits matter */

void roster_close(struct roster *roster)
{
    free(roster->rows);
}

/* A node that returns continues its row. */
static struct coord_node *row_for(struct roster *roster, const struct member *member)
{
    struct coord_node *rows = roster->rows;

    for (size_t i = 0; i < roster->rows_count; i++)
        if (rows[i].instance == member->instance && strcmp(rows[i].name, member->name) == 0)
            return &rows[i];
    for (size_t i = 0; i < roster->rows_count; i++) /* a new process has replaced the lost one */
        rows[i].is_rank &= !rows[i].lost || strcmp(rows[i].name, member->name) != 0;
    rows = realloc(rows, (roster->rows_count + 1) * sizeof *rows);
    if (!rows)
        return NULL;
    roster->rows = rows;
    rows[roster->rows_count] = (struct coord_node){.instance = member->instance};
    memcpy(rows[roster->rows_count].name, member->name, sizeof member->name);
    return &rows[roster->rows_count++];
}

struct roster_node *roster_add(struct roster *roster, struct member *member,
                               const struct body_ready *ready)
{
    struct coord_node *row = row_for(roster, member);

    if (!row)
        return NULL;
    row->peer = member->peer;
    row->threads = member->threads;
    row->has_train = ready->has_train;
    row->has_test = ready->has_test;
    row->has_samples = ready->has_train;
    row->lost = false;
    roster->nodes[member->idx] = (struct roster_node){
        .member = member, .row = (size_t)(row - roster->rows), .measured = row->measured};
    return &roster->nodes[member->idx];
}

void roster_clear_request(struct roster *roster, struct roster_node *node)
{
    roster->awaited -= node->request != 0 && !node->background;
    node->request = 0;
    node->background = false;
}

void roster_remove(struct roster *roster, struct roster_node *node, bool lost)
{
    roster_clear_request(roster, node);
    roster->rows[node->row].lost = lost;
    roster->rows[node->row].measured = node->measured;
    node->member = NULL;
    node->lent = NULL;
}

void roster_note_outage(struct roster *roster, const struct roster_node *node)
{
    struct coord_node *row = &roster->rows[node->row];

    if (row->present_ns == 0)
        return;
    row->outages++;
    row->stay_ns = roster->members->now - row->present_ns;
    row->present_ns = 0;
}

bool roster_misses_a_rank(struct roster *roster)
{
    size_t ranks = 0, idle = 0;

    for (size_t i = 0; i < roster->rows_count; i++)
        ranks += roster->rows[i].is_rank;
    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        idle += roster->rows[node->row].is_rank && node->request == 0;
    return idle < ranks;
}

struct roster_node *roster_next(struct roster *roster, const struct roster_node *node)
{
    for (size_t i = node ? (size_t)(node - roster->nodes) + 1 : 0; i < roster->members->end; i++)
        if (member_is_able(&roster->members->all[i]))
            return &roster->nodes[i];
    return NULL;
}

struct roster_node *roster_by_id(struct roster *roster, uint32_t id)
{
    const struct member *member = members_by_id(roster->members, id);

    return member ? &roster->nodes[member->idx] : NULL;
}

bool roster_is_available(const struct roster_node *node)
{
    return node->request == 0 && node->hold == HOLD_NONE;
}

bool roster_holds(const struct roster_node *node, const struct position *position)
{
    return node->request == 0 && node->status.has_state && node->status.step == position->step &&
           node->status.hash == position->hash;
}

uint32_t roster_holders(struct roster *roster, const struct position *position)
{
    uint32_t count = 0;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));)
        count += roster_holds(node, position);
    return count;
}

bool roster_has_workers(const struct roster_node *node, struct span workers)
{
    return span_contains(node->status.workers, workers);
}

struct roster_node *roster_worker_holder(struct roster *roster, const struct position *position,
                                         uint32_t worker)
{
    for (struct roster_node *node = NULL; (node = roster_next(roster, node));)
        if (roster_holds(node, position) &&
            worker - node->status.workers.first < node->status.workers.count)
            return node;
    return NULL;
}

bool roster_covers(struct roster *roster, const struct position *position)
{
    for (uint32_t worker = 0; worker < roster->saved_workers; worker++)
        if (!roster_worker_holder(roster, position, worker))
            return false;
    return roster_holders(roster, position) > 0;
}

bool roster_is_ahead(const struct roster_node *node, const struct position *position)
{
    if (node->discarded_hash != 0 && node->status.hash == node->discarded_hash)
        return false;
    return node->request == 0 && node->status.has_state && node->status.step > position->step &&
           node->halted_at == position->step && node->status.asked_hash == position->hash;
}

struct action *roster_send(struct roster *roster, const struct roster_node *node,
                           struct message head)
{
    struct action *action = member_send(roster->members, node->member, head);

    action->head.view = node->view;
    return action;
}

struct action *roster_ask(struct roster *roster, struct roster_node *node, struct message head)
{
    /* Replacing a request does not excuse a node that has stalled. */
    if (node->request == 0 && node->evals == 0)
        member_moved(roster->members, node->member);
    roster_clear_request(roster, node);
    node->request = head.kind;
    roster->awaited++;
    return roster_send(roster, node, head);
}

void roster_ask_at(struct roster *roster, struct roster_node *node, struct message head,
                   const struct position *position)
{
    uint8_t body[TRAINING_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);
    struct scores scores = position->scores;

    head.position.step = position->step;
    head.position.weights_hash = position->hash;
    wire_scores(&w, &scores);
    actions_copy_body(roster->members->out, roster_ask(roster, node, head), body, w.len);
}

static void send_contact(struct roster *roster, const struct roster_node *to,
                         const struct roster_node *of, bool wants_round_trip)
{
    const struct message head = {.kind = MSG_INTRODUCE,
                                 .introduce.timed_peer_id = wants_round_trip ? of->member->id : 0};
    struct view_peer partner = member_as_peer(of->member, 0);
    uint8_t body[VIEW_PEER_LEN_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_view_peer(&w, &partner);
    actions_copy_body(roster->members->out, roster_send(roster, to, head), body, w.len);
}

void roster_introduce(struct roster *roster, const struct roster_node *a,
                      const struct roster_node *b)
{
    send_contact(roster, a, b, false);
    send_contact(roster, b, a, false);
}

void roster_ask_round_trip(struct roster *roster, const struct roster_node *node,
                           const struct roster_node *other)
{
    send_contact(roster, node, other, true);
    send_contact(roster, other, node, false);
}

void roster_stop_waiting(struct roster *roster, struct roster_node *node)
{
    roster->awaited -= node->request != 0 && !node->background;
    node->background = node->request != 0;
}

static struct action *halt(struct roster *roster, struct roster_node *node, uint64_t step,
                           uint32_t tasks)
{
    /* Without a network there is one node and nothing to choose. */
    if (node->measured.leaf_ns == 0 && roster->members->ep)
        tasks |= HALT_MEASURE;
    roster->members->view += node->view == roster->members->view;
    node->view = roster->members->view;
    node->halted_at = step;
    node->fetches_samples = tasks & HALT_FETCH_SAMPLES;
    struct action *action = roster_ask(
        roster, node, (struct message){.kind = MSG_HALT, .halt = {.step = step, .tasks = tasks}});

    node->fetch_at = node->fetch_end = node->evals = 0;
    node->donor_id = 0;
    return action;
}

void roster_halt(struct roster *roster, struct roster_node *node, uint64_t step)
{
    halt(roster, node, step, 0);
}

struct action *roster_halt_in_background(struct roster *roster, struct roster_node *node,
                                         uint64_t step, uint32_t tasks)
{
    roster->members->view++; /* the current one may be the group's */
    struct action *action = halt(roster, node, step, tasks);

    roster_stop_waiting(roster, node);
    return action;
}

void roster_set_aside(struct roster *roster, struct roster_node *node, uint64_t step)
{
    const bool is_needed = roster->waits_for_stragglers && roster->rows[node->row].is_rank;

    roster->members->view++;
    node->measured.leaf_ns = node->measured.apply_ns = 0;
    roster_halt(roster, node, step);
    if (!is_needed)
        roster_stop_waiting(roster, node);
}

static void smooth(uint64_t *value, uint64_t sample, bool replace)
{
    if (sample > 0)
        *value = replace || *value == 0 ? sample : *value / 2 + sample / 2;
}

/* leaf_ns is the time for one leaf on each thread, so times for different numbers do not mix. */
static void note_threads(struct roster *roster, struct roster_node *node,
                         const struct status *status)
{
    if (status->leaf_ns == 0 || status->threads == 0)
        return;
    if (status->threads != node->measured.threads)
        node->measured.leaf_ns = node->measured.alone_leaf_ns = 0;
    node->measured.threads = status->threads;
    if (node->request == MSG_RUN)
        roster->rows[node->row].work.threads = status->threads;
}

uint32_t roster_threads(const struct roster_node *node)
{
    return node->measured.threads > 0 ? node->measured.threads : node->member->threads;
}

/* Real steps replace the estimate from a synthetic leaf, and steps that have their samples replace
 * those that waited for them. */
static void note_leaf(struct roster_node *node, const struct status *status, uint64_t wait_ns)
{
    struct measurements *measured = &node->measured;
    const double busy_ns = (double)status->leaves * (double)status->leaf_ns / roster_threads(node);
    const bool has_waited = (double)wait_ns > waited_share * busy_ns;
    const bool is_alone = status->links_count == 0;
    const bool is_rehearsal = status->leaves == 0;

    if (status->leaf_ns == 0)
        return;
    smooth(&measured->leaf_ns, status->leaf_ns,
           measured->apply_ns == 0 || (measured->includes_waits && !has_waited));
    measured->includes_waits = has_waited;
    if (is_rehearsal)
        measured->rehearsal_ns = status->leaf_ns;
    if (is_alone || measured->alone_leaf_ns == 0 || measured->leaf_ns < measured->alone_leaf_ns) {
        measured->alone_leaf_ns = measured->leaf_ns;
        measured->has_real_alone_leaf = !is_rehearsal;
    }
}

/* The times from before a change say nothing about those after it. */
static void note_card(const struct roster *roster, struct roster_node *node,
                      const struct status *status)
{
    struct measurements *measured = &node->measured;
    const struct timed_share worker = {.leaves = 1, .subtrees = 1, .lanes = 1};
    const struct timed_share step = {roster->step_leaves, 1, roster_threads(node)};

    if (card_speed_on_status(&measured->card, status))
        measured->apply_ns = measured->alone_leaf_ns = measured->rehearsal_ns = 0;
    if (status->leaves == 0)
        card_speed_on_rehearsal(&measured->card, status, step.leaves > 0 ? step : worker);
}

/* With peers, a node also waits for a CPU whenever a message wakes it.  Such steps therefore serve
 * only to see whether a throttled node has recovered. */
static void note_throttling(struct roster *roster, struct roster_node *node,
                            const struct status *status)
{
    struct throttling *throttling = &node->measured.throttling;
    const uint64_t now = roster->members->now;

    if (status->leaves == 0 || status->leaf_ns == 0 || status->step <= node->status.step)
        return;
    if (status->links_count > 0 && throttling_factor(throttling, now) <= 1)
        return;
    const double steps = (double)(status->step - node->status.step);
    const double passes = ceil((double)status->leaves / steps / roster_threads(node));
    const struct timed_steps timed = {.count = steps,
                                      .median_ns = passes * (double)status->leaf_ns +
                                                   (double)status->apply_ns,
                                      .cpu_wait_ns = (double)status->cpu_wait_ns};

    throttling_add(throttling, timed, now);
}

bool roster_on_status(struct roster *roster, struct roster_node *node, const struct input *input)
{
    struct status status;

    if (!status_decode(&status, input->body, input->body_len))
        return false;
    roster->rows[node->row].leaves += status.leaves;
    roster->bytes_sent += status.bytes_sent;
    roster->exchange_bytes += status.exchange_bytes;
    roster->bytes_retransmitted += status.bytes_retransmitted;
    if (input->head.view != node->view)
        return true;
    if (node->request == 0 || node->request == MSG_PROBE || node->request == MSG_TIME_LINK ||
        node->fetch_at != node->fetch_end)
        return false;
    note_threads(roster, node, &status);
    note_card(roster, node, &status);
    note_leaf(node, &status, input->head.status.sample_wait_ns);
    note_throttling(roster, node, &status);
    if (node->request == MSG_RUN) {
        smooth(&node->measured.apply_ns, status.apply_ns, false);
    }
    if (roster->rows[node->row].present_ns == 0)
        roster->rows[node->row].present_ns = roster->members->now;
    if (node->request != MSG_VIEW && node->request != MSG_FETCH)
        node->load_limit_ns = 0;
    node->lent = NULL;
    node->status = status;
    node->sample_wait_ns = input->head.status.sample_wait_ns;
    roster_clear_request(roster, node);
    return true;
}
