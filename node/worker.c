/* SPDX-License-Identifier: MIT */
#include <node/worker.h>

#include <cluster/proto/token.h>
#include <cluster/util/text.h>
#include <node/federated/site.h>
#include <node/matmul/matrix.h>
#include <node/reporter.h>
#include <node/train/trainer.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static const uint64_t second_ns = 1000000000;
static const uint64_t retry_max_ns = 5 * 1000000000ull;
static const uint64_t silence_ns = 10 * 1000000000ull; /* and a person should hear of it */

static const uint64_t handover_ns =
    120 * 1000000000ull; /* for the coordinator to fetch the state */

enum { PEERS_TEXT_MAX = RDT_ADDR_TEXT_MAX + 16 };

enum worker_state {
    WORKER_IDLE, /* connects at retry_at, once its jobs are back */
    WORKER_CONNECTING,
    WORKER_JOINING,   /* sent JOIN */
    WORKER_WELCOMED,  /* to a federated run: waits for FED_SETUP */
    WORKER_PREPARING, /* builds the model, looks for the data */
    WORKER_READY,
    WORKER_CLOSING /* connects again when the old connection is gone */
};

struct worker {
    struct job prepare;
    struct message welcome;
    uint8_t body[BODY_MAX]; /* of WELCOME while preparing; otherwise scratch */
    int err;                /* of preparing */
    struct nn_error error;

    struct worker_config config;
    enum worker_state state;
    bool begun, drained, exiting;
    size_t peer;  /* index of the coordinator's address in use */
    size_t tried; /* addresses since the last pause */
    bool has_connected;
    bool told_addresses, told_silence;
    uint64_t alone_since;          /* without a coordinator */
    uint64_t stop_at;              /* after a signal: when it exits at the latest; 0: no signal */
    char refusal[ACTION_TEXT_MAX]; /* the last one since it was a member; "": none */
    uint64_t retry_at;
    uint64_t retry_ns; /* the next pause */

    struct uplink uplink;
    struct trainer trainer;
    struct matrix matrix;
    struct reporter reporter;
    struct site site;
};

int worker_open(struct worker **out, const struct worker_config *config)
{
    struct worker *worker = calloc(1, sizeof *worker);

    assert(body_name_ok(config->name));
    assert(config->peers_count >= 1);
    assert(config->peers_count <= WORKER_PEERS_MAX);
    if (!worker)
        return NN_ENOMEM;
    worker->config = *config;
    worker->retry_ns = second_ns;
    trainer_init(&worker->trainer, &worker->uplink);
    worker->trainer.engine.threads = config->threads;
    worker->trainer.engine.data_dir = config->data_dir;
    worker->trainer.engine.store = config->store;
    worker->trainer.engine.loan = config->loan;
    worker->matrix.uplink = &worker->uplink;
    worker->matrix.config = (struct matrix_config){config->threads, config->memory, config->device};
    worker->site.uplink = &worker->uplink;
    worker->site.offers = config->offers;
    worker->site.threads = config->threads;
    *out = worker;
    return 0;
}

void worker_free(struct worker *worker)
{
    if (!worker)
        return;
    trainer_close(&worker->trainer);
    matrix_close(&worker->matrix);
    site_close(&worker->site);
    free(worker);
}

/* With the first `len` bytes of worker->body. */
static void send_message(struct worker *worker, struct message head, size_t len)
{
    actions_copy_body(worker->uplink.out, uplink_send(&worker->uplink, head), worker->body, len);
}

static bool is_product(const struct worker *worker)
{
    return worker->welcome.aux == PURPOSE_PRODUCT;
}

static void worker_leave(struct worker *worker, enum worker_exit code, const char *text)
{
    worker->exiting = true;
    site_cancel(&worker->site);
    peers_close_all(&worker->trainer.peers);
    actions_exit(worker->uplink.out, (int)code, text);
}

/* The coordinator gets `reason`, and the node's owner the `details`. */
static void decline(struct worker *worker, const char *reason, const char *details)
{
    send_message(worker, (struct message){.kind = MSG_LEAVE, .aux = LEAVE_DECLINED},
                 body_refuse_encode(reason, worker->body));
    worker_leave(worker, WORKER_NOT_STARTED, details);
}

static void stop_now(struct worker *worker)
{
    char text[ACTION_TEXT_MAX] = "stopped by the user";

    if (worker->refusal[0])
        text_append(text, sizeof text, "; %s", worker->refusal);
    if (worker->uplink.conn.generation != 0 && worker->state != WORKER_CLOSING)
        send_message(worker, (struct message){.kind = MSG_LEAVE}, 0);
    /* A launcher would end the whole job if one rank reported a failure. */
    if (worker->drained)
        worker_leave(worker, WORKER_DONE, "drained by the coordinator");
    else
        worker_leave(worker, WORKER_STOPPED, text);
}

/* This node may hold the only copy of recent steps, so it gives the coordinator a moment to ask. */
static void on_stop(struct worker *worker)
{
    const struct engine *engine = &worker->trainer.engine;

    if (worker->state != WORKER_READY || is_product(worker) || engine->step == engine->loaded) {
        stop_now(worker);
        return;
    }
    worker->stop_at = worker->uplink.now + second_ns +
                      2 * step_conn_stats(worker->uplink.ep, worker->uplink.conn).rtt_smoothed_ns;
    send_message(worker, (struct message){.kind = MSG_FAULT, .first = FAULT_LEAVING}, 0);
}

static bool is_alone(const struct worker *worker)
{
    return worker->state != WORKER_PREPARING && worker->state != WORKER_READY;
}

/* Drops the connection and joins again, unless `why` is NULL. */
static void worker_give_up(struct worker *worker, const char *why)
{
    if (!why)
        return;

    actions_event(worker->uplink.out, EVENT_DISCONNECT, "reason=\"%s\"", why);
    actions_add(worker->uplink.out, ACT_ABORT)->conn = worker->uplink.conn;
    if (!is_alone(worker))
        worker->alone_since = worker->uplink.now;
    worker->state = WORKER_CLOSING;
    trainer_on_lost(&worker->trainer);
}

/* A mistake in the command that resumes a run must not cost the steps that this node holds. */
static void on_rejected(struct worker *worker, const struct input *input, const char *text,
                        bool for_good)
{
    const struct engine *engine = &worker->trainer.engine;
    const bool holds_work = is_alone(worker) && engine->has_state && engine->step > 0 &&
                            engine->run_id != input->head.run_id;

    text_format(worker->refusal, sizeof worker->refusal, "%s", text);
    if (for_good && !holds_work)
        worker_leave(worker, WORKER_NOT_STARTED, text);
    else
        worker_give_up(worker, text);
}

/* ---------- connecting ---------- */

static const struct rdt_addr *peer_of(const struct worker *worker)
{
    return &worker->config.peers[worker->peer];
}

/* "10.0.0.1:7171", and how many others the coordinator's name has. */
static void name_peers(const struct worker *worker, char out[PEERS_TEXT_MAX])
{
    const size_t others = worker->config.peers_count - 1;
    char addr[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(peer_of(worker), addr);
    if (others == 0)
        text_format(out, PEERS_TEXT_MAX, "%s", addr);
    else
        text_format(out, PEERS_TEXT_MAX, "%s or %zu other%s", addr, others, others > 1 ? "s" : "");
}

static void connect_now(struct worker *worker)
{
    char addr[RDT_ADDR_TEXT_MAX];

    if (!worker->told_addresses) {
        rdt_addr_format(peer_of(worker), addr);
        actions_event(worker->uplink.out, EVENT_CONNECTING, "coordinator=%s", addr);
    }
    actions_add(worker->uplink.out, ACT_CONNECT)->peer = *peer_of(worker);
    worker->state = WORKER_CONNECTING;
}

static void tell_silence(struct worker *worker)
{
    char peers[PEERS_TEXT_MAX];

    if (worker->told_silence || worker->uplink.now - worker->alone_since < silence_ns)
        return;
    worker->told_silence = true;
    name_peers(worker, peers);
    actions_event(worker->uplink.out, EVENT_NOTE,
                  "no response from %s; retrying (Ctrl-C to quit, --doctor to diagnose)", peers);
}

/* Nobody answered at this address.  false: that was the last one, and a pause is due. */
static bool try_next(struct worker *worker)
{
    worker->peer = (worker->peer + 1) % worker->config.peers_count;
    worker->tried++;
    if (worker->tried < worker->config.peers_count) {
        connect_now(worker);
        return true;
    }
    worker->tried = 0;
    worker->told_addresses = true;
    return false;
}

static uint64_t patience_ends(const struct worker *worker)
{
    uint64_t wait = worker->config.wait_ns;

    return wait > UINT64_MAX - worker->alone_since ? UINT64_MAX : worker->alone_since + wait;
}

static void on_time(struct worker *worker)
{
    char text[ACTION_TEXT_MAX], peers[PEERS_TEXT_MAX];

    if (!worker->begun) {
        worker->begun = true;
        worker->alone_since = worker->uplink.now;
        connect_now(worker);
        return;
    }
    if (is_alone(worker) && worker->uplink.now >= patience_ends(worker)) {
        name_peers(worker, peers);
        text_format(text, sizeof text, "no coordinator at %s within %llu s", peers,
                    (unsigned long long)(worker->config.wait_ns / second_ns));
        worker_leave(worker, WORKER_NOT_STARTED, worker->refusal[0] ? worker->refusal : text);
        return;
    }
    if (worker->state == WORKER_IDLE && worker->uplink.jobs == 0 &&
        worker->uplink.now >= worker->retry_at)
        connect_now(worker);
}

static void join(struct worker *worker)
{
    struct body_join join = {.instance = worker->config.instance,
                             .threads = worker->config.threads};
    size_t len;

    memcpy(join.name, worker->config.name, sizeof join.name);
    len = body_join_encode(&join, worker->body);
    worker->uplink.run_id = 0;
    worker->state = WORKER_JOINING;
    send_message(worker, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, len);
}

static void on_connected(struct worker *worker, const struct input *input)
{
    worker->uplink.conn = input->conn;
    worker->uplink.addr = input->peer;
    worker->tried = 0;
    worker->told_addresses = true;
    worker->has_connected = true;
    join(worker);
}

/* A key refusal can be forged, so it ends only a node whose key has never worked. */
static void on_handshake_refused(struct worker *worker, enum rdt_closed reason)
{
    const char *problem = token_problem(reason);
    char text[ACTION_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(peer_of(worker), addr);
    text_format(text, sizeof text, "refused by the coordinator at %s: %s", addr,
                problem ? problem : "it accepts no more connections");
    if (problem && !worker->has_connected)
        worker_leave(worker, WORKER_NOT_STARTED, text);
    else if (strcmp(text, worker->refusal) != 0)
        actions_event(worker->uplink.out, EVENT_NOTE, "%s; retrying (Ctrl-C to quit)", text);
    text_format(worker->refusal, sizeof worker->refusal, "%s", text);
}

static void on_closed(struct worker *worker, const struct input *input)
{
    char text[ACTION_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];

    if (worker->stop_at != 0) {
        stop_now(worker);
        return;
    }
    if (input->reason == RDT_CLOSED_VERSION) {
        rdt_addr_format(peer_of(worker), addr);
        text_format(text, sizeof text,
                    "the coordinator at %s uses rdt version %u; this node uses version %d", addr,
                    input->version, RDT_PROTOCOL_VERSION);
        worker_leave(worker, WORKER_NOT_STARTED, text);
        return;
    }
    if (worker->state == WORKER_CONNECTING) {
        if (input->reason == RDT_CLOSED_REFUSED || token_problem(input->reason))
            on_handshake_refused(worker, input->reason);
        else
            tell_silence(worker);
        if (worker->exiting || try_next(worker))
            return;
    }
    if (!is_alone(worker)) {
        rdt_addr_format(peer_of(worker), addr);
        actions_event(worker->uplink.out, EVENT_LOST,
                      "coordinator reason=%s: reconnecting to %s (Ctrl-C to quit)",
                      rdt_closed_name(input->reason), addr);
        worker->alone_since = worker->uplink.now;
        worker->retry_ns = second_ns;
    }
    worker->state = WORKER_IDLE;
    worker->uplink.conn = (struct rdt_conn){.slot = 0};
    worker->uplink.id = 0;
    site_cancel(&worker->site);
    trainer_on_lost(&worker->trainer);
    worker->retry_at = worker->uplink.now + worker->retry_ns;
    worker->retry_ns *= 2;
    if (worker->retry_ns > retry_max_ns)
        worker->retry_ns = retry_max_ns;
}

/* ---------- messages ---------- */

static void run_prepare(struct job *job)
{
    struct worker *worker = (struct worker *)job;

    worker->error = (struct nn_error){.text = "not enough memory"};
    matrix_close(&worker->matrix);
    if (worker->config.offers) {
        worker->err = site_prepare(&worker->site, worker->body, worker->welcome.body_len);
    } else if (is_product(worker)) {
        engine_close(&worker->trainer.engine);
        worker->err =
            matrix_prepare(&worker->matrix, worker->body, worker->welcome.body_len, &worker->error);
    } else {
        worker->err =
            engine_prepare(&worker->trainer.engine, &worker->welcome, worker->body, &worker->error);
    }
}

static void prepare(struct worker *worker)
{
    worker->state = WORKER_PREPARING;
    worker->prepare = (struct job){run_prepare, JOB_PREPARE, 0};
    uplink_compute(&worker->uplink, &worker->prepare);
}

static void on_welcome(struct worker *worker, const struct input *input)
{
    if (worker->state != WORKER_JOINING || input->body_len == 0 || input->body_len > BODY_MAX)
        return;
    worker->uplink.run_id = input->head.run_id;
    if (input->head.first != MESSAGE_PROTOCOL) {
        send_message(worker, (struct message){.kind = MSG_LEAVE}, 0);
        worker_leave(worker, WORKER_NOT_STARTED,
                     "version mismatch: install the same release of Gradwire on the node and the "
                     "coordinator");
        return;
    }
    worker->uplink.id = input->head.count;
    worker->refusal[0] = '\0';
    worker->welcome = input->head;
    worker->welcome.body_len = (uint32_t)input->body_len;
    memcpy(worker->body, input->body, input->body_len);
    const char *objection = site_objection(worker->config.offers, input->head.aux);

    if (objection) {
        decline(worker, objection, objection);
    } else if (worker->config.offers) {
        site_close(&worker->site);
        worker->state = WORKER_WELCOMED;
    } else {
        prepare(worker);
    }
}

static void on_setup(struct worker *worker, const struct input *input)
{
    const enum pieces_status status = site_on_setup(&worker->site, input);

    if (status == PIECES_COMPLETE)
        prepare(worker);
    else if (status != PIECES_PARTIAL)
        worker_give_up(worker, "cannot read the coordinator's description of the run");
}

static void on_refuse(struct worker *worker, const struct input *input)
{
    char reason[BODY_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];
    char text[BODY_TEXT_MAX + RDT_ADDR_TEXT_MAX + 32];

    if (!body_refuse_decode(reason, input->body, input->body_len))
        return;
    rdt_addr_format(peer_of(worker), addr);
    text_format(text, sizeof text, "refused by the coordinator at %s: %s", addr, reason);
    on_rejected(worker, input, text, input->head.aux != 0);
}

static void on_message(struct worker *worker, const struct input *input)
{
    enum message_kind kind = input->head.kind;

    if (kind == MSG_WELCOME) {
        on_welcome(worker, input);
        return;
    }
    if (kind == MSG_REFUSE) {
        on_refuse(worker, input);
        return;
    }
    if (kind == MSG_DRAIN) {
        worker->drained = true;
        if (worker->stop_at == 0)
            on_stop(worker);
        return;
    }
    if (worker->stop_at != 0 && (kind == MSG_BYE || kind == MSG_HALT))
        worker->stop_at = worker->uplink.now + (kind == MSG_HALT ? handover_ns : 0);
    if (kind == MSG_BYE && worker->stop_at != 0)
        return;
    if (kind == MSG_BYE) {
        worker_leave(worker, WORKER_DONE, "the run is over");
        return;
    }
    if (kind == MSG_FED_SETUP && worker->state == WORKER_WELCOMED)
        on_setup(worker, input);
    if (worker->state != WORKER_READY || input->head.run_id != worker->uplink.run_id)
        return;
    if (worker->config.offers)
        worker_give_up(worker, site_on_message(&worker->site, input));
    else
        worker_give_up(worker, is_product(worker) ? matrix_message(&worker->matrix, input)
                                                  : trainer_on_message(&worker->trainer, input));
}

/* ---------- jobs ---------- */

static void on_prepared(struct worker *worker)
{
    const struct engine *engine = &worker->trainer.engine;
    struct body_ready ready = {.fingerprint = worker->matrix.engine.fingerprint};

    if (worker->err < 0) {
        send_message(worker, (struct message){.kind = MSG_LEAVE}, 0);
        worker_leave(worker, WORKER_NOT_STARTED, worker->error.text);
        return;
    }
    if (worker->config.offers) {
        ready = worker->site.learner.ready;
        site_start(&worker->site);
    } else if (is_product(worker)) {
        matrix_start(&worker->matrix);
    } else {
        ready = (struct body_ready){.fingerprint = engine->fingerprint,
                                    .has_train = engine->supplies[BODY_TRAIN].missing == 0,
                                    .has_test = engine->supplies[BODY_TEST].missing == 0};
        actions_event(worker->uplink.out, EVENT_JOINED, "run=%016llx train_data=%s test_data=%s",
                      (unsigned long long)worker->uplink.run_id, ready.has_train ? "own" : "sent",
                      ready.has_test ? "own" : "sent");
    }
    worker->state = WORKER_READY;
    worker->retry_ns = second_ns;
    send_message(worker, (struct message){.kind = MSG_READY},
                 body_ready_encode(&ready, worker->body));
}

static void on_site_computed(struct worker *worker, uint64_t busy_ns)
{
    const struct learner *learner = &worker->site.learner;

    if (is_alone(worker))
        return;
    if (worker->state == WORKER_READY)
        worker->err = site_on_computed(&worker->site, busy_ns);
    if (worker->err < 0)
        decline(worker, learner->refusal.text, learner->error.text);
    else if (worker->state == WORKER_PREPARING)
        on_prepared(worker);
}

static void on_computed(struct worker *worker, const struct input *input)
{
    worker->uplink.jobs--;
    if (worker->config.offers)
        on_site_computed(worker, input->busy_ns);
    else if (worker->state == WORKER_PREPARING)
        on_prepared(worker);
    else if (!is_product(worker) && input->job != &worker->prepare)
        trainer_on_computed(&worker->trainer, input);
    else if (worker->state == WORKER_READY)
        worker_give_up(worker, matrix_computed(&worker->matrix, input->busy_ns));
}

static bool is_coordinator(const struct worker *worker, const struct input *input)
{
    if (worker->state == WORKER_CONNECTING)
        return input->kind != IN_MESSAGE && !input->incoming &&
               rdt_addr_equal(&input->peer, peer_of(worker));
    return worker->state != WORKER_IDLE && step_same_conn(worker->uplink.conn, input->conn);
}

static void on_network(struct worker *worker, const struct input *input)
{
    if (!is_coordinator(worker, input)) {
        if (peers_on_input(&worker->trainer.peers, input))
            on_message(worker, input);
    } else if (input->kind == IN_CONNECTED) {
        on_connected(worker, input);
    } else if (input->kind == IN_CLOSED) {
        on_closed(worker, input);
    } else if (worker->state != WORKER_CLOSING) {
        on_message(worker, input);
    }
}

static void dispatch(struct worker *worker, const struct input *input)
{
    switch (input->kind) {
    case IN_TIME:
        on_time(worker);
        break;
    case IN_CONNECTED:
    case IN_CLOSED:
    case IN_MESSAGE:
        on_network(worker, input);
        break;
    case IN_RELEASED:
        if (input->head.kind == MSG_CHUNK)
            peers_on_released(&worker->trainer.peers, input);
        else if (input->user == &worker->site)
            worker->site.uploads--;
        else
            matrix_released(input->user);
        break;
    case IN_COMPUTED:
        on_computed(worker, input);
        break;
    case IN_STOP:
        on_stop(worker);
        break;
    }
}

static enum meter_activity activity_of(const struct worker *worker)
{
    if (worker->state != WORKER_READY)
        return METER_IDLE;
    if (worker->uplink.jobs > 0)
        return METER_COMPUTING;
    if (worker->config.offers)
        return site_is_transferring(&worker->site) ? METER_BLOCKED : METER_IDLE;
    if (is_product(worker))
        return matrix_is_transferring(&worker->matrix) ? METER_BLOCKED : METER_IDLE;
    return worker->trainer.request.kind == MSG_RUN ? METER_BLOCKED : METER_IDLE;
}

void worker_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct worker *worker = state;

    worker->uplink.out = out;
    worker->uplink.ep = input->ep;
    worker->uplink.now = now_ns;
    dispatch(worker, input);
    if (!worker->exiting && worker->stop_at != 0 && now_ns >= worker->stop_at)
        stop_now(worker);
    if (worker->exiting)
        return;
    peers_on_time(&worker->trainer.peers);
    if (worker->state == WORKER_READY && is_product(worker))
        matrix_advance(&worker->matrix);
    else if (worker->state == WORKER_READY && !worker->config.offers)
        worker_give_up(worker, trainer_advance(&worker->trainer));
    meter_set_activity(&worker->uplink.meter, activity_of(worker), now_ns);
    if (worker->reporter.has_sample && worker->state == WORKER_READY)
        reporter_send(&worker->reporter, &worker->uplink, &worker->trainer.peers);
    worker->reporter.has_sample = false;
}

uint64_t worker_deadline(const void *state)
{
    const struct worker *worker = state;
    uint64_t deadline = worker->trainer.peers.deadline_ns;

    if (!worker->begun)
        return 0;
    if (worker->exiting)
        return UINT64_MAX;
    if (worker->reporter.has_sample)
        return 0;
    if (is_alone(worker) && patience_ends(worker) < deadline)
        deadline = patience_ends(worker);
    if (worker->state == WORKER_IDLE && worker->uplink.jobs == 0 && worker->retry_at < deadline)
        deadline = worker->retry_at;
    return worker->stop_at != 0 && worker->stop_at < deadline ? worker->stop_at : deadline;
}

void worker_run(void *state, void *job)
{
    (void)state; /* the job holds all it needs */
    nn_thread_init();
    ((struct job *)job)->run(job);
}

struct reporter *worker_due_reporter(struct worker *worker, uint64_t now_ns)
{
    const bool is_due =
        worker->state == WORKER_READY && meter_is_due(&worker->uplink.meter, now_ns);

    return is_due ? &worker->reporter : NULL;
}
