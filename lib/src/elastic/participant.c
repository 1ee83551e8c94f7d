/* SPDX-License-Identifier: MIT */
#include "participant.h"

#include "group_job.h"
#include "notices.h"
#include "reports.h"

#include <cluster/util/text.h>

#include <inttypes.h>

enum {
    LARGE_BUCKETS = 2,
    BACKLOG_LEN_MAX = 1 << 20,
    USUAL_STATE_VECTORS = 3 /* the weights, and Adam's two */
};

static struct participant *of(const void *state)
{
    return *(struct participant *const *)state;
}

static uint64_t blend(uint64_t mean, uint64_t sample)
{
    return mean == 0 ? sample : (3 * mean + sample) / 4;
}

static bool has_one_output(const struct buckets *buckets, uint64_t parameters)
{
    size_t last_rows = 0;

    for (size_t i = 0; i < buckets->tensors_count; i++)
        if (buckets->tensors[i].columns > 1 && buckets->tensors[i].first < parameters)
            last_rows = buckets->tensors[i].rows;
    return last_rows == 1;
}

static uint64_t count_matrix_floats(const struct buckets *buckets)
{
    uint64_t floats = 0;

    for (size_t idx = 0; idx < buckets->count; idx++)
        for (struct matrix_part part = {.tensor = NULL}; buckets_next_matrix(buckets, idx, &part);)
            floats += part.rows * part.tensor->columns;
    return floats;
}

void participant_init(struct participant *participant, const struct elastic_model *model,
                      uint64_t instance, struct history history)
{
    participant->model = *model;
    participant->model.buckets_hash =
        hash_mix(participant->buckets.hash, participant->round_buckets.hash);
    participant->model.matrix_parameters = count_matrix_floats(&participant->round_buckets);
    participant->model.has_one_output =
        has_one_output(&participant->round_buckets, model->parameters);
    participant->instance = instance;
    participant->log.large_len = LARGE_BUCKETS * participant->buckets.usual_len;
    participant->log.usual_snapshot_len = USUAL_STATE_VECTORS * model->count * sizeof(float);
    participant->log.end = history;
    participant->caller.totals.applied = history.position;
}

/* ---------- the log ---------- */

static bool is_active(const struct participant *p)
{
    return p->phase == VIEW_INSTALLED || p->phase == VIEW_RUNNING;
}

/* An active member follows a donor only until it has reached the start of its view. */
static bool is_current(const struct participant *p)
{
    return is_active(p) && p->follower.transfer == 0;
}

static bool awaits_main(const struct participant *p)
{
    return p->view.awaits_main && p->caller.may_end_pass && !p->exchange.is_started;
}

static void append(struct participant *p, struct block *block, const struct entry *entry)
{
    const struct contribution *own = contribution_of(entry->list, entry->count, p->instance);
    const enum rounds_alarm alarm = contribution_alarm(entry->list, entry->count);

    update_log_append(&p->log, block, entry);
    p->is_local = entry->list[0].is_local && !contribution_is_last_round(entry->list, entry->count);
    if (entry->list[0].content == CONTENT_SETTINGS)
        p->opened = p->log.end.position;
    if (!own || own->serial == p->offer.contribution.serial || p->is_offer_bound)
        p->has_offer = false;
    p->good_rank = alarm != ALARM_NONE ? 1 + p->caller.good_rank : 0;
    if (alarm == ALARM_NONE)
        return;
    /* The coordinator plans the next view before the trainer has seen this entry. */
    participant_note_alarm(p, alarm, p->caller.totals.steps);
    p->has_offer = false;
}

static bool have_same_weights(const struct contribution *a, const struct contribution *b)
{
    return a->weights_hash != 0 && a->weights_hash == b->weights_hash;
}

static bool has_other_weights(const struct contribution *own, const struct contribution *usual)
{
    return own->weights_hash != 0 && own->weights_hash != usual->weights_hash;
}

/* A member whose weights differ from most gets a history of its own, and so a snapshot later.  So
 * do all after the last round, since each has its own optimizer state. */
static void on_finished(struct participant *p, struct block *block, struct entry *entry)
{
    const struct contribution *usual =
        contribution_majority(entry->list, entry->count, have_same_weights);
    const struct contribution *own = &entry->list[p->view.rank];
    bool have_differed = false;

    entry->before = p->log.end;
    entry->hash = hash_mix(hash_mix(entry->before.hash, p->uplink->run_id), p->view_number);
    if (contribution_is_last_round(entry->list, entry->count)) {
        entry->hash = hash_mix(entry->hash, p->instance);
        p->phase = VIEW_OVER;
    }
    if (has_other_weights(own, usual)) {
        entry->hash = hash_mix(entry->hash, own->weights_hash);
        actions_event(p->uplink->out, EVENT_NOTE,
                      "the weights differ from the group's after step %" PRIu64
                      "; fetching the group's",
                      p->caller.totals.steps);
    }
    for (uint32_t rank = 0; rank < entry->count; rank++) {
        have_differed |= has_other_weights(&entry->list[rank], usual);
        if (entry->list[rank].ends_view || have_differed)
            p->phase = VIEW_OVER;
    }
    p->realignments += have_differed;
    entry_write(block, entry);
    append(p, block, entry);
    p->exchanges++;
}

static bool on_snapshot(struct participant *p, struct block *block)
{
    struct snapshot snapshot;
    struct progress progress;

    if (!snapshot_read(&snapshot, &progress, block, p->model.count))
        return false;
    update_log_reset(&p->log, snapshot.history);
    pass_ends_truncate(&p->donor.ends, snapshot.history.position);
    p->is_local = progress.is_local;
    block_release(p->snapshot);
    p->snapshot = block_hold(block);
    p->opened = p->good_rank = 0;
    p->has_offer = false;
    return true;
}

/* The trainer checks it.  It is in the first of two until it has loaded that. */
static void on_pass_end(struct participant *p, struct block *block)
{
    if (!p->pass_end)
        p->pass_end = block_hold(block);
}

static bool on_entry(struct participant *p, struct block *block)
{
    struct entry entry;

    if (!entry_read(&entry, block, &p->round_buckets, &p->fine_buckets) ||
        !history_equal(entry.before, p->log.end) || !entry_can_be_replayed(&entry))
        return false;
    append(p, block_hold(block), &entry);
    return true;
}

static bool is_log_full(const struct participant *p)
{
    return p->log.count == UPDATE_LOG_ENTRIES_MAX;
}

/* Only a snapshot brings the caller's own state.  So a member that has missed more than a change of
 * view names a history that no log continues. */
static struct history history_to_continue(const struct participant *p)
{
    const bool is_close = p->has_state && p->view.start.position <= p->log.end.position + 1;

    return is_close && !elastic_view_is_standby(&p->view) ? p->log.end
                                                          : (struct history){.samples = UINT64_MAX};
}

/* A probe is too short to reach the rate of a fast link, so only a much lower one counts. */
static void adopt_transfer_rate(struct participant *p)
{
    const uint64_t bytes_per_s = p->follower.rate_bps;
    const bool is_upload_slower = p->upload_bps > 0 && 2 * p->upload_bps < bytes_per_s;

    if (bytes_per_s == 0)
        return;
    link_rate_set(&p->rate, is_upload_slower ? p->upload_bps : bytes_per_s);
    p->paths.rated_id = p->view.members[p->follower.donor].peer.id;
}

/* A trial waits for the probe anyway.  Otherwise the group needs an active member at once. */
static bool may_ask_donor(const struct participant *p)
{
    const bool is_urgent = is_active(p) && !p->view.is_trial;

    return is_urgent || !probe_needs_idle_path(&p->probe, p->peering);
}

/* false: the donor has sent something that does not fit. */
static bool follow(struct participant *p)
{
    struct follower *follower = &p->follower;
    enum block_kind kind = BLOCK_ENTRY;
    bool ok = true;

    if (may_ask_donor(p))
        follower_advance(follower, history_to_continue(p), p->pass_end ? 0 : p->caller.asked_end,
                         p->peering);
    for (struct block *block; ok && !is_log_full(p) && (block = follower_next(follower, &kind));) {
        if (kind == BLOCK_PASS_END)
            on_pass_end(p, block);
        else if (kind == BLOCK_SNAPSHOT)
            ok = on_snapshot(p, block);
        else
            ok = follower->number == 1 ? block->len == 0 : on_entry(p, block);
        block_release(block);
        p->has_state |= ok && kind != BLOCK_PASS_END;
    }
    if (follower->transfer != 0)
        adopt_transfer_rate(p);
    if (is_active(p) && follower->transfer != 0 && history_equal(p->log.end, p->view.start)) {
        follower_set_transfer(follower, 0, 0);
        p->has_state = true;
    }
    return ok;
}

/* ---------- views ---------- */

static void leave_view(struct participant *p)
{
    exchange_close(&p->exchange);
    p->probe = (struct probe){.limit = 0};
    p->phase = VIEW_PASSIVE;
    p->has_offer &= !p->is_offer_bound;
}

static void end_transfers(struct participant *p)
{
    donor_set_view(&p->donor, NULL);
    follower_set_transfer(&p->follower, 0, 0);
}

static void on_halt(struct participant *p, const struct message *head)
{
    p->halt = head->view;
    if (head->group_halt.mode == HALT_AFTER_EXCHANGE)
        return;
    if (p->view.rank < p->view.size || head->group_halt.mode == HALT_ALL)
        follower_set_transfer(&p->follower, 0, 0);
    leave_view(p);
}

/* Messages for a member that is gone or slow would occupy the window that the others share. */
static void abort_unused_links(struct peers *peers)
{
    if (peers->window.unacknowledged_len <= BACKLOG_LEN_MAX)
        return;
    for (struct peer_link *link = peers->links; link < peers->links + peers->links_end; link++)
        if (link->state == LINK_OPEN && !link->peer && link->unacknowledged > 0)
            peers_close_link(peers, link, false);
}

static void connect_peers(struct participant *p)
{
    const struct elastic_view *view = &p->view;
    struct view_peer peers[ELASTIC_MEMBERS_MAX];
    uint32_t count = 0;

    for (uint32_t rank = 0; view->rank < view->count && rank < view->count; rank++)
        if (rank != view->rank)
            peers[count++] = view->members[rank].peer;
    peering_set_view(p->peering, peers, count);
    abort_unused_links(&p->peering->peers);
}

/* Call it before the follower takes the view's transfer. */
static void plan_proof(struct participant *p)
{
    const struct elastic_view *view = &p->view;
    const uint64_t transfer = view->rank < view->count ? view->members[view->rank].transfer : 0;
    const bool is_follower =
        view->rank >= view->size && transfer != 0 && !elastic_view_is_standby(view);

    if (is_follower && transfer == p->follower.transfer)
        return;
    p->rehearsals = is_follower ? PARTICIPANT_REHEARSALS : 0;
    p->caller.must_rehearse = is_follower;
    p->must_probe = is_follower && elastic_is_large(&p->model);
    p->upload_bps = 0;
}

/* Of the active members, only those in a trial have a choice that cannot wait for an exchange. */
static void start_probe(struct participant *p)
{
    const struct elastic_view *view = &p->view;
    const struct view_member *listed = &view->members[view->rank];

    if (!p->must_probe && (p->rate.bytes_per_s > 0 || !elastic_is_probed(&p->model)))
        return;
    if (view->is_trial && view->rank < view->size)
        probe_start(&p->probe, (view->rank + 1) % view->size, p->model.count * sizeof(float));
    else if (listed->transfer != 0 && !listed->is_refresh)
        probe_start(&p->probe, listed->donor, p->model.count * sizeof(float));
}

static const char *on_view(struct participant *p, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    const bool was_on_standby = p->view_number != 0 && elastic_view_is_standby(&p->view);
    const bool was_active = p->view_number != 0 && p->view.rank < p->view.size;
    const struct elastic_view *view = &p->view;
    struct elastic_view next = {.count = 0};

    wire_elastic_view(&r, &next);
    if (!read_done(&r) || input->head.view == 0)
        return "cannot read the coordinator's view";
    leave_view(p);
    p->view = next;
    p->group = next.group;
    p->run = next.run;
    p->seed = next.seed;
    p->must_save = false;
    p->views++;
    p->view_ns = p->uplink->now;
    p->uplink->view = p->view_number = input->head.view;
    p->exchanges = 0;
    p->wait_ns = 0;
    /* Its rate was that of the link to an earlier peer.  A follower measures the present one. */
    if (view->size == 1 && view->rank == 0 && view->count > 1)
        link_rate_set(&p->rate, 0);
    p->active_ns = was_active ? p->active_ns : p->uplink->now;
    connect_peers(p);
    paths_on_view(&p->paths, view);
    plan_proof(p);
    p->has_other_traffic = view->is_trial;
    for (uint32_t rank = 0; rank < view->size; rank++)
        p->has_other_traffic |= view->members[rank].transfer != 0;
    if (elastic_view_is_standby(view) && !was_on_standby && !p->caller.is_finished &&
        p->leaving == LEAVING_NOT)
        actions_event(p->uplink->out, EVENT_NOTE, "on standby: %s", view->reason);
    donor_set_view(&p->donor, view);
    if (view->rank == view->count) {
        follower_set_transfer(&p->follower, 0, 0);
        return NULL;
    }
    const struct view_member *listed = &view->members[view->rank];

    if (view->reason[0] && !listed->is_refresh)
        actions_event(p->uplink->out, EVENT_WARNING_TEXT, "%s", view->reason);
    follower_set_transfer(&p->follower, listed->transfer, listed->donor);
    if (listed->transfer == 0 && !history_equal(p->log.end, view->start))
        return "the coordinator's view does not fit this member's state";
    p->has_state |= listed->transfer == 0;
    start_probe(p);
    if (view->rank >= view->size)
        return NULL;
    if (!exchange_open(&p->exchange, p->peering, view, participant_gradient_buckets(p),
                       &p->round_buckets, &p->log))
        return "not enough memory";
    p->phase = VIEW_INSTALLED;
    notices_on_view(p);
    return NULL;
}

/* Its history stays as it is from here on, but it still serves transfers. */
static void stop_following(struct participant *p)
{
    follower_set_transfer(&p->follower, 0, 0);
    leave_view(p);
}

static const char *on_end(struct participant *p, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct elastic_result result = {.is_saved = false};

    wire_elastic_result(&r, &result);
    if (!read_done(&r) || input->head.group_end.action > END_RELEASE)
        return "cannot read the coordinator's result";
    if (p->group == 0) /* it has not been admitted, and may be of a different run */
        return NULL;
    stop_following(p);
    const bool has_result = history_equal(p->log.end, result.history) && p->leaving == LEAVING_NOT;

    if (input->head.group_end.action == END_SAVE) {
        p->must_save = has_result;
    } else if (input->head.group_end.action == END_RELEASE || has_result) {
        p->is_released = true;
        p->is_main = input->head.group_end.action == END_MAIN;
        p->result = result;
    }
    return NULL;
}

static void on_note(const struct participant *p, const struct input *input)
{
    char text[BODY_TEXT_MAX];

    if (body_refuse_decode(text, input->body, input->body_len))
        actions_event(p->uplink->out, EVENT_NOTE, "%s", text);
}

static bool may_donate(const struct participant *p)
{
    return !p->snapshot && p->follower.transfer == 0;
}

static const char *on_peer_message(struct participant *p, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    const bool is_for_exchange = is_active(p) && input->head.view == p->view_number;
    uint64_t kind = PEER_KINDS;
    bool ok = true;

    wire_u64(&r, &kind);
    if (r.failed || kind >= PEER_KINDS)
        ok = false;
    else if (kind == PEER_CONTRIBUTION && is_for_exchange)
        exchange_on_contribution(&p->exchange, &r);
    else if (kind == PEER_COLLECTIVE && is_for_exchange)
        exchange_on_chunk(&p->exchange, r.next, r.left);
    else if (kind == PEER_CONFIRMATION && is_for_exchange)
        exchange_on_confirmation(&p->exchange, &r);
    else if (kind == PEER_PEAK && is_for_exchange)
        exchange_on_peak(&p->exchange, &r);
    else if (kind == PEER_RETRACTION && is_for_exchange)
        exchange_on_retraction(&p->exchange, &r);
    else if (kind == PEER_WANT && may_donate(p))
        ok = donor_on_want(&p->donor, &p->log, &r);
    else if (kind == PEER_PIECE)
        ok = follower_on_piece(&p->follower, &p->log, &r);
    else if (kind == PEER_RATE)
        ok = follower_on_rate(&p->follower, &r);
    if (ok && kind == PEER_RATE)
        adopt_transfer_rate(p);
    return ok ? NULL : "cannot read or store another member's message";
}

static const char *on_message(void *state, const struct input *input)
{
    struct participant *p = of(state);

    if (input->head.kind == MSG_CHUNK)
        return on_peer_message(p, input);
    if (!step_same_conn(input->conn, p->uplink->conn))
        return NULL;
    if (input->head.kind == MSG_GROUP_VIEW)
        return on_view(p, input);
    if (input->head.kind == MSG_GROUP_END)
        return on_end(p, input);
    if (input->head.kind == MSG_GROUP_NOTE)
        on_note(p, input);
    if (input->head.kind == MSG_GROUP_BULLETIN)
        bulletin_set(&p->received, input->body, input->body_len);
    if (input->head.kind == MSG_GROUP_HALT)
        on_halt(p, &input->head);
    if (input->head.kind == MSG_GROUP_START && input->head.group_start.phase == START_AFTER_TRIAL)
        p->view.is_trial = false;
    if (input->head.kind == MSG_GROUP_START && p->phase == VIEW_INSTALLED) {
        p->phase = VIEW_RUNNING;
        p->follower.want_ns = p->follower.want_ns == UINT64_MAX ? UINT64_MAX : 0;
    }
    return NULL;
}

/* ---------- exchanges ---------- */

static void wake_at(struct participant *p, uint64_t at_ns)
{
    if (at_ns < p->deadline_ns)
        p->deadline_ns = at_ns;
}

/* When this member joins a round that others have started, even with nothing to offer. */
static uint64_t empty_round_ns(const struct participant *p)
{
    uint64_t since_ns = 0;
    const struct contribution *other = exchange_waiting(&p->exchange, &since_ns);

    if (!other || other->content != CONTENT_DELTA ||
        update_log_is_long(&p->log, reports_unapplied(p)))
        return UINT64_MAX;
    /* Only the trainer can say that it is ready for the last round. */
    const bool is_idle = p->caller.is_idle && !(p->view.ends_rounds && p->caller.is_in_pass);

    return since_ns + (is_idle ? 0 : p->view.period_ns);
}

static void start_exchange(struct participant *p)
{
    struct offer offer = {
        .contribution = {.content = CONTENT_DELTA,
                         .ends_rounds = p->view.ends_rounds && p->caller.is_finished,
                         .wanted = p->caller.wanted,
                         .unit = p->caller.unit,
                         .own_left = p->caller.own_left,
                         .own_size = p->caller.own_size}};
    const bool has_origin = !p->snapshot && p->caller.totals.applied >= p->opened;

    if (p->has_offer) {
        offer = p->offer;
        offer.contribution.ends_rounds &= p->offer_view == p->views;
    } else if (p->uplink->now < empty_round_ns(p)) {
        wake_at(p, empty_round_ns(p));
        return;
    }
    offer.contribution.instance = p->instance;
    offer.contribution.is_local = p->view.is_local;
    if (offer.contribution.content == CONTENT_DELTA)
        offer.contribution.alarm = p->caller.alarm;
    /* Rounds keep equal weights equal, but whatever came before the pass may not have. */
    if (p->view.is_local && !offer.contribution.stops && !offer.contribution.waits)
        offer.contribution.weights_hash = has_origin ? p->caller.origin : 0;
    offer.contribution.ends_view = p->halt > p->halted;
    p->backlog_len = p->exchange.is_early ? p->peering->peers.window.unacknowledged_len : SIZE_MAX;
    exchange_start(&p->exchange, &offer);
}

/* A link that has kept up with the backward pass shows only the pace of that pass.  It has fallen
 * behind if more was left at the end than the last buckets and what is usually in flight. */
static bool was_limited_by_link(const struct participant *p, struct link_sample sample)
{
    const double last_part = 0.15;
    const double rtt_ns = (double)link_rate_rtt_ns(&p->rate, sample);
    const double in_flight_len = 2 * (double)sample.bytes_per_s * rtt_ns / 1e9;
    const bool has_filled_window = p->backlog_len >= p->peering->peers.window.len;

    return has_filled_window ||
           (double)p->backlog_len > last_part * (double)sample.bytes + in_flight_len;
}

static bool is_lower_bound(const struct participant *p, struct link_sample sample,
                           uint64_t known_bytes_per_s)
{
    const bool has_overlapped = p->backlog_len != SIZE_MAX;

    return has_overlapped && known_bytes_per_s > 0 &&
           (sample.bytes_per_s > known_bytes_per_s || !was_limited_by_link(p, sample));
}

/* After peers_take_rate.  `sample` has the times of the exchange. */
static void measure_shared_links(struct participant *p, struct link_sample sample)
{
    for (int i = 0; i < LAYOUT_LEVELS; i++) {
        const enum layout_level level = (enum layout_level)i;
        const uint64_t outside = paths_ranks_outside(&p->view, level);

        sample.bytes_per_s = peers_rate_to(&p->peering->peers, outside, &sample.bytes);
        sample.is_lower_bound = is_lower_bound(p, sample, p->paths.links[level].bytes_per_s);
        paths_on_exchange(&p->paths, &p->view, level, sample);
    }
}

static void measure_exchange(struct participant *p, const struct entry *entry, uint64_t wait_ns)
{
    struct link_sample sample = {.rtt_ns = p->reported.times.rtt_ns, .wait_ns = wait_ns};

    sample.bytes_per_s = peers_take_rate(&p->peering->peers, &sample.bytes);
    sample.is_lower_bound = is_lower_bound(p, sample, p->rate.bytes_per_s);
    if (entry_has_total(entry))
        p->wait_ns = blend(p->wait_ns, wait_ns);
    if (p->view.size == 1)
        return;
    link_rate_on_exchange(&p->rate, sample);
    measure_shared_links(p, sample);
}

static void advance_exchange(struct participant *p)
{
    struct entry entry;
    uint64_t wait_ns = 0;

    if (p->phase != VIEW_RUNNING || !is_current(p) || is_log_full(p) || awaits_main(p))
        return;
    if (!p->exchange.is_started)
        start_exchange(p);
    if (exchange_advance(&p->exchange))
        wake_at(p, 0);
    struct block *block = exchange_finish(&p->exchange, &entry, &wait_ns);

    if (block) {
        measure_exchange(p, &entry, wait_ns);
        on_finished(p, block, &entry);
        wake_at(p, 0);
    }
}

/* A graceful halt takes effect after the next exchange, unless none is to be expected. */
static void advance_halt(struct participant *p)
{
    const bool is_resting = !p->caller.is_in_pass && !p->exchange.is_started && !p->has_offer;

    if (p->halt == p->halted || (is_active(p) && !is_resting && !awaits_main(p)))
        return;
    if (is_active(p))
        stop_following(p);
    p->halted = p->halt;
}

/* ---------- the job ---------- */

static void init(void *state, const struct worker_config *config, struct uplink *uplink,
                 struct peering *peering)
{
    struct participant *p = group_job_owner(config);

    *(struct participant **)state = p;
    p->uplink = uplink;
    p->peering = peering;
}

static void halt(void *state)
{
    struct participant *p = of(state);

    leave_view(p);
    end_transfers(p);
    p->is_connected = p->is_described = p->must_save = false;
    p->view_number = p->halt = p->halted = 0;
    p->paths.rated_id = 0;
    p->posted.is_new = p->posted.len > 0; /* it may have been lost with the connection */
}

static struct body_ready start(void *state)
{
    of(state)->is_connected = true;
    return (struct body_ready){.fingerprint = of(state)->group};
}

static void trim_log(struct participant *p)
{
    const uint64_t needed = donor_needed(&p->donor);

    update_log_trim(&p->log, needed < reports_unapplied(p) ? needed : reports_unapplied(p));
}

/* All members of a trial probe at once.  On a slow link, rank 0 then probes again alone, which
 * shows whether they share one medium, as on Wi-Fi.  Two members have no smaller group to choose.
 */
static bool must_probe_alone(const struct participant *p)
{
    const double slow_gradient_s = 0.04;
    const double gradient_s =
        (double)(p->model.count * sizeof(float)) / (double)p->rate.bytes_per_s;

    return p->view.is_trial && p->view.rank == 0 && p->view.size > 2 &&
           gradient_s > slow_gradient_s;
}

static void advance_probe(struct participant *p)
{
    const uint64_t probed_bps = probe_advance(&p->probe, p->peering);

    if (probed_bps == 0)
        return;
    if (p->must_probe || p->rate.bytes_per_s == 0) {
        p->upload_bps = probed_bps;
        link_rate_set(&p->rate, probed_bps);
        p->paths.rated_id = p->view.members[p->probe.rank].peer.id;
        if (must_probe_alone(p))
            probe_start(&p->probe, 1, p->view.size * p->model.count * sizeof(float));
    } else if (must_probe_alone(p)) {
        link_rate_set(&p->lone_rate, probed_bps);
    }
    p->must_probe = false;
}

static void send_bulletin(struct participant *p)
{
    const struct message head = {.kind = MSG_GROUP_BULLETIN};

    if (!p->posted.is_new || p->view_number == 0)
        return;
    p->posted.is_new = false;
    uplink_send_copy(p->uplink, head, p->posted.bytes, p->posted.len);
}

static const char *advance(void *state)
{
    struct participant *p = of(state);

    advance_probe(p);
    p->deadline_ns = UINT64_MAX;
    if (p->leaving == LEAVING_BEGINS) {
        p->leaving = LEAVING_WAITS;
        stop_following(p);
    }
    if (!p->is_described)
        reports_describe(p);
    send_bulletin(p);
    trim_log(p);
    if (!follow(p))
        return "the state from another member does not fit this one";
    advance_exchange(p);
    if (p->exchange.has_failed)
        return "another member's update does not fit this one";
    advance_halt(p);
    p->donor.is_idle = p->caller.is_finished || p->leaving == LEAVING_WAITS;
    /* With costs no snapshot can be saved during a step.  A follower that asks only after its probe
     * would join a whole step later. */
    if (p->view.has_costs && !p->view.is_local && may_donate(p))
        donor_prepare(&p->donor);
    donor_advance(&p->donor, &p->log, p->peering);
    reports_advance(p);
    wake_at(p, p->report_ns);
    if (p->follower.transfer != 0 && may_ask_donor(p))
        wake_at(p, p->follower.want_ns);
    return NULL;
}

static bool is_blocked(const void *state)
{
    return is_active(of(state)) && of(state)->caller.is_in_pass && !awaits_main(of(state));
}

static bool is_computing(const void *state)
{
    return !of(state)->caller.is_waiting;
}

/* A second request to stop ends the wait. */
static bool needs_handover(const void *state)
{
    return of(state)->leaving == LEAVING_BEGINS && of(state)->view_number != 0;
}

void participant_fini(struct participant *participant)
{
    halt(&participant);
    update_log_reset(&participant->log, participant->log.end);
    block_release(participant->snapshot);
    block_release(participant->pass_end);
    participant->snapshot = participant->pass_end = NULL;
    pass_ends_truncate(&participant->donor.ends, 0);
}

int participant_open_worker(struct worker **out, struct participant *participant,
                            const struct worker_config *config)
{
    static const struct node_job_type type = {.size = sizeof(struct participant *),
                                              .has_peers = true,
                                              .is_persistent = true,
                                              .init = init,
                                              .close = halt,
                                              .start = start,
                                              .message = on_message,
                                              .advance = advance,
                                              .halt = halt,
                                              .is_blocked = is_blocked,
                                              .is_computing = is_computing,
                                              .needs_handover = needs_handover};

    return group_job_open_worker(out, config, &type, participant);
}

static bool must_begin_leaving(const struct participant *p)
{
    return p->caller.is_leaving && p->leaving == LEAVING_NOT;
}

void participant_step(struct participant *participant, struct worker *worker,
                      const struct input *input, uint64_t now_ns, struct actions *out)
{
    const char *failure = participant->caller.failure;

    participant->has_news = false;
    if (input->kind == IN_STOP && failure[0] && participant->is_connected) {
        uint8_t body[BODY_REFUSE_MAX];

        participant->uplink->out = out;
        uplink_send_copy(participant->uplink,
                         (struct message){.kind = MSG_LEAVE, .leave.reason = LEAVE_DECLINED}, body,
                         body_refuse_encode(failure, body));
    }
    const struct input stop = {.kind = IN_STOP, .ep = input->ep};
    const bool leaves = input->kind == IN_TIME && must_begin_leaving(participant);
    const bool is_drained = input->kind == IN_MESSAGE && input->head.kind == MSG_DRAIN &&
                            participant->is_connected &&
                            step_same_conn(input->conn, participant->uplink->conn);

    if ((leaves || is_drained) && participant->leaving == LEAVING_NOT)
        participant->leaving = LEAVING_BEGINS;
    worker_step(worker, leaves ? &stop : input, now_ns, out);
}

uint64_t participant_deadline(const struct participant *participant, const struct worker *worker)
{
    const uint64_t worker_ns = worker_deadline(worker);
    const uint64_t own_ns = participant->has_news ? 0 : participant->deadline_ns;

    if (must_begin_leaving(participant))
        return 0;
    return participant->is_connected && own_ns < worker_ns ? own_ns : worker_ns;
}

bool participant_take_change(struct participant *participant)
{
    const struct participant *p = participant;
    uint64_t since_ns = 0;
    const uint64_t facts[] = {p->log.end.hash,
                              p->views,
                              p->view_number,
                              p->has_state,
                              p->has_offer,
                              p->snapshot != NULL,
                              participant_is_due(p),
                              exchange_awaits_confirmation(&p->exchange),
                              p->view.is_trial,
                              p->must_save,
                              p->exchange.outliers.rejected > 0,
                              p->is_released,
                              p->halt > p->halted,
                              donor_needs_snapshot(&p->donor),
                              p->view.has_costs && donor_awaits_request(&p->donor),
                              exchange_waiting(&p->exchange, &since_ns) && p->caller.is_waiting &&
                                  !p->caller.is_idle};
    const uint64_t before = p->seen;

    participant->seen = 0;
    for (size_t i = 0; i < sizeof facts / sizeof *facts; i++)
        participant->seen = hash_mix(p->seen, facts[i]);
    return p->seen != before;
}

void participant_note_activity(struct participant *participant, enum gradwire_task_kind kind,
                               bool is_waiting, bool is_moving_state, uint64_t now_ns)
{
    struct caller *caller = &participant->caller;

    caller->work = reports_work(caller, now_ns);
    if (caller->is_waiting || caller->is_moving_state || caller->resumed_ns == 0 ||
        kind == GRADWIRE_TASK_STEP)
        caller->resumed_ns = now_ns;
    if (is_waiting && (caller->has_worked || caller->idle_ns == 0))
        caller->idle_ns = now_ns;
    caller->has_worked = (caller->has_worked && !is_waiting) || kind == GRADWIRE_TASK_COMPUTE ||
                         kind == GRADWIRE_TASK_STEP || kind == GRADWIRE_TASK_DONE;
    if (kind == GRADWIRE_TASK_STEP) {
        caller->step_ns = caller->stepped_ns > 0 ? now_ns - caller->stepped_ns : 0;
        caller->stepped_ns = now_ns;
        caller->steps++;
    }
    caller->is_waiting = is_waiting;
    caller->is_moving_state = is_moving_state;
    caller->busy_ns = now_ns;
}

/* A home member keeps its role while the coordinator restarts. */
bool participant_is_main(const struct participant *participant)
{
    if (participant->is_released)
        return participant->is_main;
    return participant->view.is_main && (participant->view_number != 0 || participant->is_home);
}

void participant_note_alarm(struct participant *participant, enum rounds_alarm alarm, uint64_t step)
{
    char cause[ELASTIC_CAUSE_MAX];

    if (participant->caller.fitness.verdict == FITNESS_FAILED)
        return;
    text_format(cause, sizeof cause, "in rounds, %s near step %" PRIu64, rounds_alarm_text(alarm),
                step);
    elastic_fitness_raise(&participant->caller.fitness, FITNESS_FAILED, cause);
}

bool participant_is_due(const struct participant *participant)
{
    return is_current(participant) && !participant->has_offer && !participant->exchange.is_started;
}

void participant_offer(struct participant *participant, const struct offer *offer)
{
    assert(!participant->has_offer);
    assert(participant->caller.totals.applied == participant->log.end.position);
    assert(offer->contribution.serial != 0);
    assert(offer->delta || participant_is_due(participant));
    participant->offer = *offer;
    participant->offer_view = participant->views;
    participant->is_offer_bound = !offer->delta;
    participant->has_offer = participant->has_news = true;
}

const struct buckets *participant_gradient_buckets(const struct participant *participant)
{
    return exchange_uses_fine_buckets(&participant->view) ? &participant->fine_buckets
                                                          : &participant->buckets;
}

void participant_send_early(struct participant *participant, const struct offer *offer)
{
    assert(participant_is_due(participant));
    exchange_send_early(&participant->exchange, offer);
    participant->has_news = true;
}

void participant_retract(struct participant *participant)
{
    participant->has_news |= participant->exchange.is_early;
    exchange_retract(&participant->exchange);
}

void participant_hand_in(struct participant *participant, size_t ready)
{
    assert(participant->has_offer);
    assert(ready >= participant->offer.ready);
    participant->has_news |= ready > participant->offer.ready;
    participant->offer.ready = ready;
    if (!participant_is_sending_offer(participant))
        return;
    participant->exchange.offer.ready = ready;
    participant->exchange.offer.peak = participant->offer.peak;
}

bool participant_is_sending_offer(const struct participant *participant)
{
    const struct exchange *exchange = &participant->exchange;

    return participant->has_offer && exchange->is_started &&
           exchange->offer.contribution.serial == participant->offer.contribution.serial;
}

struct block *participant_new_entry(struct participant *participant, size_t len)
{
    trim_log(participant);
    return update_log_new_block(&participant->log, len);
}
