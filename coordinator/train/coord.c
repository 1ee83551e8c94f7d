/* SPDX-License-Identifier: MIT */
#include <coordinator/train/coord.h>

#include <cluster/util/text.h>
#include <coordinator/train/state.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* How long the nodes get to hear that the run is over. */
static const uint64_t goodbye_ns = 1000000000;

static int open_memory(struct coord *coord)
{
    const struct coord_config *config = &coord->config;
    uint32_t leaves = schedule_leaves_max(&config->schedule);

    coord->weights[0] = nn_floats(coord->parameters);
    coord->weights[1] = nn_floats(coord->parameters);
    coord->pieces_max = leaves > coord->eval_leaves ? leaves : coord->eval_leaves;
    coord->pieces = calloc(coord->pieces_max, sizeof *coord->pieces);
    coord->partials = calloc(leaves, sizeof *coord->partials);
    coord->evals = calloc(coord->eval_leaves + 1, sizeof *coord->evals);
    coord->eval_partials = calloc(coord->eval_leaves + 1, sizeof *coord->eval_partials);
    coord->ids_max = body_samples_max((uint32_t)nn_dataset_sample_bytes(config->train));
    coord->ids = calloc(coord->ids_max + 1, sizeof *coord->ids);
    if (!coord->weights[0] || !coord->weights[1] || !coord->pieces || !coord->partials ||
        !coord->evals || !coord->eval_partials || !coord->ids ||
        best_open(&coord->best, &config->stop, coord->parameters, &config->start_best,
                  config->start_best_weights) < 0)
        return NN_ENOMEM;
    return committer_open(&coord->committer, config->model, &config->optim);
}

/* The start of the run, or where it was left. */
static void begin_at(struct coord *coord)
{
    const struct coord_config *config = &coord->config;
    size_t state = coord->parameters * nn_optim_vectors(&config->optim);

    if (!config->start_weights) {
        assert(config->step == 0);
        nn_model_init(config->model, config->seed, coord->weights[0]);
        return;
    }
    assert(config->step <= coord->steps);
    coord->step = coord->kept = config->step;
    coord->evaluated = config->evaluated;
    memcpy(coord->weights[coord->step % 2], config->start_weights,
           coord->parameters * sizeof(float));
    memcpy(committer_state(coord->committer), config->start_optimizer, state * sizeof(float));
}

int coord_open(struct coord **out, const struct coord_config *config)
{
    struct coord *coord = calloc(1, sizeof *coord);
    int err;

    assert(config->nodes >= 1);
    assert(config->nodes <= COORD_NODES_MAX);
    if (!coord)
        return NN_ENOMEM;
    coord->config = *config;
    if (coord->config.min_nodes == 0)
        coord->config.min_nodes = 1;
    coord->parameters = nn_model_parameters(config->model);
    coord->steps = schedule_steps(&config->schedule);
    for (size_t i = 0; i < GUESTS_MAX; i++)
        coord->guests.all[i] = &coord->members[i].guest;
    guests_init(&coord->guests, &(struct guests_config){.run_id = config->run_id,
                                                        .fingerprint = config->fingerprint,
                                                        .token = config->token,
                                                        .stuck_ns = config->stuck_ns});
    if (config->test)
        coord->eval_leaves = (uint32_t)schedule_eval_leaves(nn_dataset_count(config->test));
    err = open_memory(coord);
    if (err < 0) {
        coord_free(coord);
        return err;
    }
    begin_at(coord);
    *out = coord;
    return 0;
}

void coord_free(struct coord *coord)
{
    if (!coord)
        return;
    for (size_t i = 0; i < GUESTS_MAX; i++)
        for (size_t set = 0; set < SET_COUNT; set++)
            free(coord->members[i].sent[set]);
    for (uint32_t i = 0; coord->pieces && i < coord->pieces_max; i++)
        nn_floats_free((float *)(void *)coord->pieces[i].buf);
    while (coord->spare) {
        struct samples_buf *buf = coord->spare;

        coord->spare = buf->next;
        free(buf);
    }
    nn_floats_free(coord->weights[0]);
    nn_floats_free(coord->weights[1]);
    best_close(&coord->best);
    committer_free(coord->committer);
    free(coord->pieces);
    free(coord->partials);
    free(coord->evals);
    free(coord->eval_partials);
    free(coord->ids);
    free(coord);
}

struct action *coord_event(struct coord *coord)
{
    return actions_add(coord->out, ACT_EVENT);
}

void coord_record(struct coord *coord)
{
    coord->record.nodes = guests_in(&coord->guests, GUEST_READY);
    actions_add(coord->out, ACT_RECORD)->record = &coord->record;
}

bool coord_is_running(const struct coord *coord)
{
    return coord->phase == PHASE_STEP || coord->phase == PHASE_COMMIT || coord->phase == PHASE_EVAL;
}

/* ---------- the run ---------- */

static void begin_step(struct coord *coord)
{
    coord->phase = PHASE_STEP;
    coord->started_ns = coord->now;
    assign_begin(coord, schedule_step(&coord->config.schedule, coord->step).leaves);
}

static void begin_eval(struct coord *coord)
{
    coord->phase = PHASE_EVAL;
    coord->started_ns = coord->now;
    coord->eval_have = 0;
    memset(coord->evals, 0, coord->eval_leaves * sizeof *coord->evals);
    assign_begin(coord, coord->eval_leaves);
}

/* What follows when the weights of `step` are there. */
static void go_on(struct coord *coord, bool evaluated)
{
    bool epoch_over =
        coord->step > 0 && schedule_step(&coord->config.schedule, coord->step - 1).last_of_epoch;

    coord->evaluated = evaluated;
    if (coord->stopping)
        coord_finish(coord, EXIT_STOPPED, "stopped by the user");
    else if (epoch_over && coord->eval_leaves > 0 && !evaluated)
        begin_eval(coord);
    else if (coord->step == coord->steps)
        coord_finish(coord, EXIT_DONE, "done");
    else if (best_is_over(&coord->best))
        coord_finish(coord, EXIT_DONE, "stopped early");
    else
        begin_step(coord);
}

void coord_begin(struct coord *coord)
{
    uint32_t leaves = schedule_leaves_max(&coord->config.schedule);
    uint32_t nodes = guests_in(&coord->guests, GUEST_READY);
    uint64_t batch = (uint64_t)coord->config.schedule.batch;
    bool rounds = coord->config.schedule.workers > 0;

    if (nodes > leaves && batch >= nodes) {
        text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                    "warning nodes=%" PRIu32 " %s=%" PRIu32 " idle=%" PRIu32
                    " hint=train.%s=%" PRIu64 "-would-use-all-nodes",
                    nodes, rounds ? "workers" : "leaves", leaves, nodes - leaves,
                    rounds ? "workers" : "leaf", rounds ? nodes : batch / nodes);
    }
    text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                "view view=%" PRIu64 " nodes=%" PRIu32 " reason=all-nodes-ready",
                coord->guests.view, nodes);
    go_on(coord, coord->evaluated);
}

void coord_finish(struct coord *coord, enum exit_code code, const char *text)
{
    if (coord->phase == PHASE_END)
        return;
    coord->phase = PHASE_END;
    coord->code = (int)code;
    coord->end_at = coord->now + 2 * goodbye_ns;
    text_format(coord->text, sizeof coord->text, "%s", text);
    text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                "end code=%d step=%" PRIu64 " reason=\"%s\"", coord->code, coord->step, text);
    guests_goodbye(&coord->guests, (int)code, goodbye_ns);
    if (code == EXIT_STOPPED || code == EXIT_NODES)
        saving_at_end(coord);
}

static void on_stop(struct coord *coord)
{
    coord->stopping = true;
    if (coord->phase == PHASE_GATHER)
        coord_finish(coord, EXIT_STOPPED, "stopped by the user before the first step");
    else if (coord->phase == PHASE_EVAL)
        coord_finish(coord, EXIT_STOPPED, "stopped by the user");
    else
        text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                    "stopping step=%" PRIu64 " reason=signal", coord->step);
}

/* A sum may be more than a float holds although all that it is of are finite. */
static void weights_not_finite(struct coord *coord)
{
    const struct partial *culprit = coord->commit.culprit;
    char text[ACTION_TEXT_MAX];

    commit_say_not_finite(&coord->commit, text, sizeof text);
    for (uint32_t i = 0; culprit && i < coord->pieces_count; i++) {
        const struct piece *piece = &coord->pieces[i];

        if (piece->state == PIECE_HERE && piece->span.first == culprit->span.first) {
            text_append(text, sizeof text,
                        ": node %s sent a sum of %s %" PRIu32 " to %" PRIu32 " that is not",
                        piece->by, coord->config.schedule.workers > 0 ? "workers" : "leaves",
                        piece->span.first, piece->span.first + piece->span.count - 1);
        }
    }
    text_append(text, sizeof text, ": lower train.optimizer.lr");
    coord_finish(coord, EXIT_NUMERIC, text);
}

static void on_committed(struct coord *coord)
{
    const struct commit *commit = &coord->commit;

    coord->committing = false;
    if (coord->phase != PHASE_COMMIT)
        return; /* the run ended meanwhile: the step is not kept */
    if (!commit->finite) {
        weights_not_finite(coord);
        return;
    }
    coord->record = (struct record){.kind = RECORD_STEP,
                                    .step = coord->step,
                                    .samples = commit->samples,
                                    .loss = commit->loss,
                                    .taken_ns = coord->now - coord->started_ns};
    coord->record.epoch = schedule_step(&coord->config.schedule, coord->step).epoch;
    memcpy(coord->record.hash, commit->hash, sizeof coord->record.hash);
    coord_record(coord);
    coord->step++;
    saving_after_step(coord);
    go_on(coord, false);
}

static void finish_eval(struct coord *coord)
{
    struct record *record = &coord->record;
    uint64_t samples = nn_dataset_count(coord->config.test);

    *record = (struct record){.kind = RECORD_EVAL,
                              .step = coord->step,
                              .samples = samples,
                              .taken_ns = coord->now - coord->started_ns};
    record->epoch = schedule_step(&coord->config.schedule, coord->step - 1).epoch;
    for (uint32_t i = 0; i < coord->eval_leaves; i++) {
        coord->eval_partials[i] = (struct partial){.span = {i, 1}, .loss = coord->evals[i].loss};
        record->correct += coord->evals[i].correct;
    }
    record->loss = tree_sum_loss(coord->eval_leaves, coord->eval_partials, coord->eval_leaves) /
                   (double)samples;
    best_judge(&coord->best, record);
    coord_record(coord);
    go_on(coord, true);
}

/* ---------- inputs ---------- */

static void append_names(const struct coord *coord, enum guest_state state,
                         char text[ACTION_TEXT_MAX])
{
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        if (coord->members[i].guest.state == state)
            text_append(text, ACTION_TEXT_MAX, " %s", coord->members[i].guest.name);
    }
    if (guests_in(&coord->guests, state) == 0)
        text_append(text, ACTION_TEXT_MAX, " none");
}

static void on_time(struct coord *coord)
{
    char text[ACTION_TEXT_MAX];
    uint32_t ready = guests_in(&coord->guests, GUEST_READY);

    if (!coord->begun) {
        coord->begun = true;
        coord->gather_until = coord->now + coord->config.wait_ns;
        coord->record = (struct record){.kind = RECORD_MEMBERS, .wanted = coord->config.nodes};
        coord_record(coord);
        return;
    }
    if (coord->phase != PHASE_GATHER || coord->now < coord->gather_until)
        return;
    text_format(text, sizeof text,
                "%" PRIu32 " of %" PRIu32 " nodes joined within %" PRIu64 " s; missing %" PRIu32
                " (joined:",
                ready, coord->config.nodes, coord->config.wait_ns / 1000000000,
                coord->config.nodes - ready);
    append_names(coord, GUEST_READY, text);
    if (guests_in(&coord->guests, GUEST_JOINING) > 0) {
        text_append(text, sizeof text, "; still preparing:");
        append_names(coord, GUEST_JOINING, text);
    }
    text_append(text, sizeof text, ")");
    coord_finish(coord, EXIT_NOT_STARTED, text);
}

static void on_message(struct coord *coord, const struct input *input)
{
    struct guest *guest = guests_find(&coord->guests, input->conn);
    struct body_ready ready;
    struct member *member;

    if (!guest)
        return;
    member = member_of(coord, guest);
    switch (guest_heard(&coord->guests, guest, input, &ready)) {
    case GUEST_NEWS_NONE:
        break;
    case GUEST_NEWS_JOINED:
        member_welcome(coord, member);
        break;
    case GUEST_NEWS_READY:
        member_ready(coord, member, &ready);
        break;
    case GUEST_NEWS_MESSAGE:
        if (input->head.kind == MSG_PARTIAL)
            reduce_partial(coord, member, input);
        else if (input->head.kind == MSG_EVALUATED)
            reduce_evaluated(coord, member, input);
        break;
    }
}

static void on_released(struct coord *coord, const struct input *input)
{
    struct guest *guest = guests_find(&coord->guests, input->conn);
    struct loan *loan = input->user;

    if (guest)
        guest_moved(&coord->guests, guest);
    if (!loan)
        return;
    if (loan->kind == LOAN_SAMPLES) {
        assign_released(coord, (struct samples_buf *)(void *)loan);
        return;
    }
    assert(loan == &coord->loans[0] || loan == &coord->loans[1]);
    assert(coord->lent[loan - coord->loans] > 0);
    coord->lent[loan - coord->loans]--;
    if (guest)
        member_of(coord, guest)->untaken--;
}

static void dispatch(struct coord *coord, const struct input *input)
{
    const struct guest *guest;

    switch (input->kind) {
    case IN_TIME:
        on_time(coord);
        break;
    case IN_CONNECTED:
        member_connected(coord, input);
        break;
    case IN_CLOSED:
        guest = guests_find(&coord->guests, input->conn);
        if (guest)
            member_closed(coord, member_of(coord, guest), input->reason);
        break;
    case IN_MESSAGE:
        on_message(coord, input);
        break;
    case IN_RELEASED:
        on_released(coord, input);
        break;
    case IN_COMPUTED:
        if (coord_save(coord, input->job))
            saving_done(coord);
        else
            on_committed(coord);
        break;
    case IN_STOP:
        on_stop(coord);
        break;
    }
}

/* Moves on as far as what has come in allows. */
static void advance(struct coord *coord)
{
    if (coord->phase == PHASE_STEP && reduce_covered(coord)) {
        coord->phase = PHASE_COMMIT;
        coord->owes_commit = true;
    }
    if (coord->owes_commit && coord->phase == PHASE_COMMIT && !coord->saving &&
        coord->lent[(coord->step + 1) % 2] == 0) {
        coord->owes_commit = false;
        coord->committing = true;
        reduce_commit(coord);
    }
    if (coord->phase == PHASE_EVAL && coord->eval_have == coord->eval_leaves)
        finish_eval(coord);
}

static void fail_now(struct coord *coord)
{
    char text[ACTION_TEXT_MAX];

    coord->failing = false;
    memcpy(text, coord->text, sizeof text);
    coord_finish(coord, (enum exit_code)coord->code, text);
}

void coord_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct coord *coord = state;
    struct action *action;

    coord->out = coord->guests.out = out;
    coord->now = coord->guests.now = now_ns;
    dispatch(coord, input);
    if (coord->failing)
        fail_now(coord);
    guests_time(&coord->guests);
    stuck_check(coord);
    advance(coord);
    quorum_check(coord);
    assign_pieces(coord);
    if (coord->phase != PHASE_END || coord->committing || coord->saving)
        return;
    if (guests_in(&coord->guests, GUEST_FREE) < GUESTS_MAX && now_ns < coord->end_at)
        return;
    action = actions_add(out, ACT_EXIT);
    action->code = coord->code;
    text_format(action->text, sizeof action->text, "%s", coord->text);
}

uint64_t coord_deadline(const void *state)
{
    const struct coord *coord = state;
    uint64_t at = guests_deadline(&coord->guests);

    if (!coord->begun || coord->failing || coord->hurry)
        return 0;
    if (coord->phase == PHASE_END)
        return coord->committing || coord->saving ? UINT64_MAX : coord->end_at;
    if (coord->phase == PHASE_GATHER && coord->gather_until < at)
        at = coord->gather_until;
    if (coord_is_running(coord) && !coord->waiting && coord->config.stuck_ns > 0 &&
        coord->guests.check_at < at)
        at = coord->guests.check_at;
    if (coord->waiting && !coord->committing && coord->wait_until < at)
        at = coord->wait_until;
    return at;
}

void coord_run(void *state, void *job)
{
    const struct coord *coord = state;

    commit_run(coord->committer, job);
}

void coord_fail(struct coord *coord, enum exit_code code, const char *text)
{
    if (coord->failing || coord->phase == PHASE_END)
        return;
    coord->failing = true;
    coord->code = (int)code;
    text_format(coord->text, sizeof coord->text, "%s", text);
}

void coord_watch(struct coord *coord, uint64_t (*payload)(void *context, struct rdt_conn conn),
                 void *context, uint64_t now_ns)
{
    coord->guests.now = now_ns;
    guests_watch(&coord->guests, payload, context);
}

void coord_drop(struct coord *coord, const char *name)
{
    guests_ended(&coord->guests, name);
}

bool coord_is_gathering(const struct coord *coord)
{
    return coord->phase == PHASE_GATHER;
}

const float *coord_weights(const struct coord *coord)
{
    return coord->weights[coord->step % 2];
}

const float *coord_result(const struct coord *coord)
{
    return best_weights(&coord->best, coord->weights, coord->step);
}

uint64_t coord_steps(const struct coord *coord)
{
    return coord->step;
}
