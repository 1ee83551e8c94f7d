/* SPDX-License-Identifier: MIT */
#include "api.h"

#include "../elastic/options.h"
#include "../elastic/runner.h"
#include "../error.h"
#include "rank.h"
#include <cluster/util/clock.h>
#include <cluster/util/numbers.h>

#include <rdt/key.h>

#include <stdlib.h>
#include <unistd.h>

enum { WAIT_NS = 200 * NS_PER_MS };
enum { PROBE_LEN = 2 << 20 };

static_assert(PEERING_CONNECTIONS_MAX + 2 * (SPLIT_RANKS_MAX - ELASTIC_MEMBERS_MAX) <=
                  PEERS_LINKS_MAX,
              "every connection has a link");
static_assert((int)GRADWIRE_SPLIT_TEXT_MAX == BODY_TEXT_MAX, "texts are copied whole");

struct gradwire_split {
    bool is_probing;
    struct parcel *lent;
    struct gradwire_split_state state;
    struct runner runner;
    struct rank rank; /* under the runner's lock, as is the next */
    bool must_step;
};

/* ---------- the background thread ---------- */

static bool step(void *state, const struct input *input, uint64_t at_ns, struct actions *out)
{
    struct gradwire_split *member = state;
    const bool was_probing = probe_is_running(&member->rank.probe);

    member->must_step &= input->kind != IN_TIME && input->kind != IN_STOP;
    rank_step(&member->rank, member->runner.worker, input, at_ns, out);
    return input->kind == IN_MESSAGE || input->kind == IN_CLOSED || was_probing;
}

static uint64_t deadline(const void *state)
{
    const struct gradwire_split *member = state;

    return member->must_step ? 0 : rank_deadline(&member->rank, member->runner.worker);
}

/* Each reserves address space, which counts against `ulimit -v`.  Two ranks may dial each other at
 * once, at every address.  Peers that get no connection are relayed. */
static uint32_t connections_of(uint32_t launch_size)
{
    const uint32_t for_all_addresses = 2 * CANDIDATES_MAX * launch_size;

    if (launch_size > ELASTIC_MEMBERS_MAX)
        return PEERING_CONNECTIONS_MAX + 2 * (launch_size - ELASTIC_MEMBERS_MAX);
    return launch_size > 0 && for_all_addresses < PEERING_CONNECTIONS_MAX ? for_all_addresses
                                                                          : PEERING_CONNECTIONS_MAX;
}

static int start(struct gradwire_split *member, const struct worker_config *worker,
                 struct host_config *host)
{
    if (rank_open_worker(&member->runner.worker, &member->rank, worker) < 0)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a rank");
    return runner_start(&member->runner, (struct runner_client){member, step, deadline}, host);
}

/* ---------- the caller's state ---------- */

/* With the lock, as are the functions below that are not in the header. */
static void note_activity(struct gradwire_split *member, bool is_waiting)
{
    const uint64_t allowed_ms = member->state.allowed_ms;

    member->rank.report.pace.is_waiting = is_waiting;
    member->rank.called_ns = clock_now_ns();
    member->rank.due_ns = allowed_ms > 0 ? member->rank.called_ns + allowed_ms * NS_PER_MS : 0;
}

static void take_progress(struct elastic_report *report, const struct gradwire_split_state *state)
{
    struct elastic_totals *totals = &report->totals;

    if (state->run == 0) /* a newcomer has not been compared with the others yet */
        return;
    if (state->samples > totals->samples) {
        const uint64_t samples = state->samples - totals->samples;

        loss_add(&totals->loss, (struct loss){state->loss * (double)samples, samples});
        report->exchanges++;
    }
    report->run = state->run;
    report->history = (struct history){.position = state->steps, .samples = state->samples};
    totals->applied = totals->steps = state->steps;
    totals->steps_total = state->steps_total;
    totals->samples = state->samples;
    totals->epoch = state->epoch;
    totals->epochs = state->epochs;
    totals->passes = state->data != 0;
    totals->data = state->data;
}

static void take_state(struct gradwire_split *member, const struct gradwire_split_state *state)
{
    struct rank *rank = &member->rank;
    struct elastic_report *report = &rank->report;
    const struct gradwire_split_state *old = &member->state;

    rank->has_news |= state->ended_view != old->ended_view || state->run != old->run ||
                      state->wants_view != old->wants_view || state->stage != old->stage ||
                      state->is_replaying != old->is_replaying ||
                      state->is_finished != old->is_finished ||
                      state->is_leaving != old->is_leaving;
    rank->has_dropped_out |= old->wants_view && !state->wants_view;
    member->state = *state;
    take_progress(report, state);
    report->is_view_over = state->ended_view == rank->views;
    report->wants_work = state->wants_view != 0;
    report->is_finished = state->is_finished != 0;
    report->can_save = state->has_saved != 0;
    report->is_leaving = state->is_leaving != 0;
    rank->split = (struct split_report){.launch_rank = state->launch_rank,
                                        .launch_size = state->launch_size,
                                        .last_size = rank->split.last_size,
                                        .stage = state->stage,
                                        .is_planned = state->is_planned != 0,
                                        .is_in_script = state->is_in_script != 0,
                                        .is_replaying = state->is_replaying != 0,
                                        .needs_all = state->needs_all != 0,
                                        .checkpoint_step = state->checkpoint_step,
                                        .missing_bytes = state->missing_bytes};
    for (size_t i = 0; i + 1 < sizeof state->text && state->text[i]; i++)
        rank->split.text[i] = elastic_is_quotable(state->text[i]) ? state->text[i] : '?';
    note_activity(member, false);
}

int gradwire_split_join(struct gradwire_split **out, const struct gradwire_elastic_options *options,
                        const struct gradwire_split_state *state)
{
    struct worker_config worker = {.instance = 1};
    struct host_config host = {.listen = true};
    uint8_t key[RDT_KEY_BYTES];

    if (state->launch_size > SPLIT_RANKS_MAX)
        return error_set(GRADWIRE_EINVAL, "there are %u ranks (allowed: up to %d)",
                         state->launch_size, SPLIT_RANKS_MAX);
    struct gradwire_split *member = calloc(1, sizeof *member);

    if (!member)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a rank");
    runner_open(&member->runner, options);
    take_state(member, state);
    int err = options_read_network(&worker, &host, key, options);

    host.connections_max = connections_of(state->launch_size);
    if (err == 0)
        err = start(member, &worker, &host);
    rdt_wipe(key, sizeof key);
    if (err < 0)
        gradwire_split_close(member);
    else
        *out = member;
    return err;
}

void gradwire_split_update(struct gradwire_split *member, const struct gradwire_split_state *state)
{
    pthread_mutex_lock(&member->runner.mutex);
    take_state(member, state);
    if (member->rank.has_news)
        host_wake(member->runner.host);
    pthread_mutex_unlock(&member->runner.mutex);
}

void gradwire_split_status(struct gradwire_split *member, struct gradwire_split_status *out)
{
    const struct rank *rank = &member->rank;

    pthread_mutex_lock(&member->runner.mutex);
    *out = (struct gradwire_split_status){.view = rank->phase == RANK_RUNNING ? rank->views : 0,
                                          .run = rank->view.run,
                                          .rank = rank->view.rank,
                                          .size = rank->view.size,
                                          .is_halting = rank->is_halting,
                                          .is_drained = rank->is_drained,
                                          .is_released = rank->is_released,
                                          .is_saved = rank->result.is_saved};
    memcpy(out->reason, rank->reason, sizeof out->reason);
    pthread_mutex_unlock(&member->runner.mutex);
}

/* ---------- waiting ---------- */

/* Returns 0 if the caller should look again. */
static int wait_until(struct gradwire_split *member, uint64_t until_ns)
{
    const bool is_refusal = runner_is_refused(&member->runner);

    if (is_refusal && worker_has_bad_launch(member->runner.worker))
        return error_set(GRADWIRE_EINVAL, "%s", member->runner.exit_text);
    if (member->runner.has_ended) {
        const bool is_stop = member->runner.exit_code == WORKER_DONE || member->runner.is_leaving;

        return error_set(is_stop      ? GRADWIRE_ESTOPPED
                         : is_refusal ? GRADWIRE_EMISMATCH
                                      : GRADWIRE_EPEER,
                         "%s", member->runner.exit_text);
    }
    if (clock_now_ns() >= until_ns)
        return GRADWIRE_PENDING;
    note_activity(member, true);
    runner_wait(&member->runner, until_ns);
    return 0;
}

static bool has_ended(const struct gradwire_split *member, uint64_t view)
{
    return member->rank.phase != RANK_RUNNING || member->rank.views != view;
}

static void wake(struct gradwire_split *member)
{
    member->must_step = true;
    host_wake(member->runner.host);
}

/* Releases the lock, and returns `result`. */
static int end_call(struct gradwire_split *member, int result)
{
    runner_deliver_lines(&member->runner);
    note_activity(member, result == GRADWIRE_PENDING);
    pthread_mutex_unlock(&member->runner.mutex);
    return result;
}

int gradwire_split_await(struct gradwire_split *member, uint64_t after)
{
    const uint64_t until_ns = clock_now_ns() + WAIT_NS;
    struct rank *rank = &member->rank;
    int result = 0;

    pthread_mutex_lock(&member->runner.mutex);
    while (result == 0 && !rank->is_released &&
           (rank->phase != RANK_RUNNING || rank->views <= after))
        result = wait_until(member, until_ns);
    if (result == 0)
        rank->split.last_size = rank->view.size;
    return end_call(member, result);
}

int gradwire_split_send(struct gradwire_split *member, uint64_t view, uint32_t rank, uint32_t tag,
                        const void *bytes, size_t len)
{
    const uint64_t until_ns = clock_now_ns() + WAIT_NS;
    struct parcel *parcel = parcel_new(tag, len);
    int result = 0;

    assert(rank < SPLIT_RANKS_MAX);
    assert(tag < POST_TAGS);
    if (!parcel)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a message of %zu bytes", len);
    if (len > 0)
        memcpy(parcel->bytes, bytes, len);
    pthread_mutex_lock(&member->runner.mutex);
    while (result == 0 && !has_ended(member, view) &&
           !post_has_capacity(&member->rank.post, rank, tag))
        result = wait_until(member, until_ns);
    if (has_ended(member, view))
        result = GRADWIRE_SPLIT_CHANGED;
    if (result == 0) {
        post_send(&member->rank.post, rank, parcel);
        wake(member);
    } else {
        free(parcel);
    }
    return end_call(member, result);
}

int gradwire_split_receive(struct gradwire_split *member, uint64_t view, uint32_t rank,
                           uint32_t tag, const void **bytes, size_t *len)
{
    const uint64_t until_ns = clock_now_ns() + WAIT_NS;
    int result = 0;

    assert(rank < SPLIT_RANKS_MAX);
    assert(tag < POST_TAGS);
    free(member->lent);
    member->lent = NULL;
    pthread_mutex_lock(&member->runner.mutex);
    while (result == 0 && member->rank.views == view &&
           !(member->lent = post_take(&member->rank.post, rank, tag)) && !has_ended(member, view))
        result = wait_until(member, until_ns);
    if (!member->lent)
        return end_call(member, result != 0 ? result : GRADWIRE_SPLIT_CHANGED);
    *bytes = member->lent->bytes;
    *len = member->lent->len;
    if (tag == POST_BULK)
        wake(member);
    return end_call(member, 0);
}

int gradwire_split_probe(struct gradwire_split *member, uint64_t view, uint32_t rank,
                         uint64_t *rate_bps, uint64_t *rtt_ns)
{
    const uint64_t until_ns = clock_now_ns() + WAIT_NS;
    int result = 0;

    pthread_mutex_lock(&member->runner.mutex);
    if (!member->is_probing && !has_ended(member, view)) {
        probe_start(&member->rank.probe, rank, PROBE_LEN);
        wake(member);
    }
    while (result == 0 && !has_ended(member, view) && probe_is_running(&member->rank.probe))
        result = wait_until(member, until_ns);
    if (has_ended(member, view))
        result = GRADWIRE_SPLIT_CHANGED;
    member->is_probing = result == GRADWIRE_PENDING;
    *rate_bps = member->rank.probed_bps;
    *rtt_ns = member->rank.probed_rtt_ns;
    return end_call(member, result);
}

void gradwire_split_close(struct gradwire_split *member)
{
    if (!member || member->runner.pid != getpid())
        return;
    runner_close(&member->runner);
    post_clear(&member->rank.post);
    free(member->lent);
    free(member);
}
