/* SPDX-License-Identifier: MIT */
#include <node/worker.h>

#include <cluster/util/text.h>
#include <node/state.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static const uint64_t second_ns = 1000000000;
static const uint64_t retry_max_ns = 5 * 1000000000ull;
static const uint64_t silence_ns = 10 * 1000000000ull; /* and a person should hear of it */

enum { PEERS_TEXT_MAX = RDT_ADDR_TEXT_MAX + 16 };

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
    *out = worker;
    return 0;
}

void worker_free(struct worker *worker)
{
    if (!worker)
        return;
    buffers_free(worker);
    engine_close(&worker->engine);
    matrix_engine_close(&worker->matrix.engine);
    free(worker);
}

void worker_send(struct worker *worker, struct message head, const void *body, size_t body_len,
                 void *user)
{
    struct action *action = actions_add(worker->out, ACT_SEND);

    head.run_id = worker->run_id;
    head.body_len = (uint32_t)body_len;
    action->conn = worker->conn;
    action->head = head;
    action->body = body;
    action->body_len = body_len;
    action->user = user;
}

void worker_event(struct worker *worker, const char *text)
{
    text_format(actions_add(worker->out, ACT_EVENT)->text, ACTION_TEXT_MAX, "%s", text);
}

void worker_leave(struct worker *worker, enum worker_exit code, const char *text)
{
    struct action *action = actions_add(worker->out, ACT_EXIT);

    worker->exiting = true;
    action->code = (int)code;
    text_format(action->text, sizeof action->text, "%s", text);
}

static bool is_alone(const struct worker *worker)
{
    return worker->state != WORKER_PREPARING && worker->state != WORKER_READY;
}

void worker_give_up(struct worker *worker, const char *why)
{
    char text[ACTION_TEXT_MAX];

    text_format(text, sizeof text, "disconnect reason=\"%s\"", why);
    worker_event(worker, text);
    actions_add(worker->out, ACT_ABORT)->conn = worker->conn;
    if (!is_alone(worker))
        worker->alone_since = worker->now;
    worker->state = WORKER_CLOSING;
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
    char text[ACTION_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];

    if (!worker->told_addresses) {
        rdt_addr_format(peer_of(worker), addr);
        text_format(text, sizeof text, "connecting coordinator=%s", addr);
        worker_event(worker, text);
    }
    actions_add(worker->out, ACT_CONNECT)->peer = *peer_of(worker);
    worker->state = WORKER_CONNECTING;
}

static void tell_silence(struct worker *worker)
{
    char text[ACTION_TEXT_MAX], peers[PEERS_TEXT_MAX];

    if (worker->told_silence || worker->now - worker->alone_since < silence_ns)
        return;
    worker->told_silence = true;
    name_peers(worker, peers);
    text_format(text, sizeof text, "nobody answers yet at %s: trying on; Ctrl-C ends it", peers);
    worker_event(worker, text);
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
        worker->alone_since = worker->now;
        connect_now(worker);
        return;
    }
    if (is_alone(worker) && worker->now >= patience_ends(worker)) {
        name_peers(worker, peers);
        text_format(text, sizeof text, "no coordinator at %s within %llu s", peers,
                    (unsigned long long)(worker->config.wait_ns / second_ns));
        worker_leave(worker, WORKER_NOT_STARTED, text);
        return;
    }
    if (worker->state == WORKER_IDLE && worker->now >= worker->retry_at)
        connect_now(worker);
}

/* With a token the proof follows: it covers what is said here. */
static void join(struct worker *worker)
{
    struct body_join join = {.instance = worker->config.instance,
                             .threads = worker->config.threads};
    size_t len;

    memcpy(join.name, worker->config.name, sizeof join.name);
    len = body_join_encode(&join, worker->join_body);
    if (worker->config.token) {
        token_prove(worker->config.token, TOKEN_NODE, &worker->nonces, worker->join_body, len,
                    worker->join_body + len);
        len += TOKEN_PROOF;
    }
    worker->run_id = 0;
    worker->state = WORKER_JOINING;
    worker_send(worker, (struct message){.kind = MSG_JOIN}, worker->join_body, len, NULL);
}

static void on_connected(struct worker *worker, const struct input *input)
{
    if (worker->state != WORKER_CONNECTING)
        return;
    worker->conn = input->conn;
    worker->tried = 0;
    worker->told_addresses = true;
    worker->run_id = 0;
    if (!worker->config.token) {
        join(worker);
        return;
    }
    token_nonce(worker->config.token, worker->nonces.node);
    body_hello_encode(worker->nonces.node, worker->hello_body);
    worker->state = WORKER_GREETING;
    worker_send(worker, (struct message){.kind = MSG_HELLO}, worker->hello_body,
                sizeof worker->hello_body, NULL);
}

/* The coordinator proves that it holds the token, before it hears who we are. */
static void on_challenge(struct worker *worker, const struct input *input)
{
    char text[ACTION_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];
    struct body_challenge challenge;

    if (worker->state != WORKER_GREETING)
        return;
    if (!body_challenge_decode(&challenge, input->body, input->body_len)) {
        worker_give_up(worker, "the coordinator's answer to HELLO cannot be read");
        return;
    }
    memcpy(worker->nonces.coordinator, challenge.nonce, sizeof challenge.nonce);
    if (token_proves(worker->config.token, TOKEN_COORDINATOR, &worker->nonces, NULL, 0,
                     challenge.proof)) {
        join(worker);
        return;
    }
    worker->run_id = input->head.run_id;
    worker_send(worker, (struct message){.kind = MSG_LEAVE, .aux = LEAVE_TOKEN}, NULL, 0, NULL);
    rdt_addr_format(peer_of(worker), addr);
    text_format(text, sizeof text,
                "the coordinator at %s holds another token than ours (--token-file)", addr);
    worker_leave(worker, WORKER_NOT_STARTED, text);
}

static void on_closed(struct worker *worker, const struct input *input)
{
    char text[ACTION_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];

    if (input->reason == RDT_CLOSED_VERSION) {
        rdt_addr_format(peer_of(worker), addr);
        text_format(text, sizeof text,
                    "the coordinator at %s speaks version %u of rdt, this node version %d", addr,
                    input->version, RDT_PROTOCOL_VERSION);
        worker_leave(worker, WORKER_NOT_STARTED, text);
        return;
    }
    if (worker->state == WORKER_CONNECTING) {
        tell_silence(worker);
        if (try_next(worker))
            return;
    }
    if (!is_alone(worker)) {
        rdt_addr_format(peer_of(worker), addr);
        text_format(text, sizeof text,
                    "lost coordinator reason=%s: joining %s again; Ctrl-C ends it",
                    rdt_closed_name(input->reason), addr);
        worker_event(worker, text);
        worker->alone_since = worker->now;
        worker->retry_ns = second_ns;
    }
    worker->state = WORKER_IDLE;
    worker->conn = (struct rdt_conn){.slot = 0};
    worker->wants_engine = false;
    worker->assignments_count = 0;
    worker->stale = worker->busy;
    buffers_lost(worker);
    worker->retry_at = worker->now + worker->retry_ns;
    worker->retry_ns *= 2;
    if (worker->retry_ns > retry_max_ns)
        worker->retry_ns = retry_max_ns;
}

/* ---------- messages ---------- */

static void on_welcome(struct worker *worker, const struct input *input)
{
    struct body_welcome welcome;

    if (worker->state != WORKER_JOINING)
        return;
    if (input->head.aux == PURPOSE_PRODUCT) {
        matrix_welcome(worker, input);
        return;
    }
    worker->matrix.on = false;
    if (!body_welcome_decode(&welcome, input->body, input->body_len)) {
        worker_give_up(worker, "the coordinator's description of the run cannot be read");
        return;
    }
    worker->run_id = input->head.run_id;
    memcpy(worker->model_text, welcome.model, welcome.model_len);
    worker->welcome = welcome;
    worker->welcome.model = worker->model_text;
    worker->newest = input->head.step;
    worker->wants_engine = true;
    worker->state = WORKER_PREPARING;
}

static void on_refuse(struct worker *worker, const struct input *input)
{
    char reason[BODY_TEXT_MAX], addr[RDT_ADDR_TEXT_MAX];
    char text[BODY_TEXT_MAX + RDT_ADDR_TEXT_MAX + 32];

    if (!body_refuse_decode(reason, input->body, input->body_len))
        return;
    rdt_addr_format(peer_of(worker), addr);
    text_format(text, sizeof text, "refused by the coordinator at %s: %s", addr, reason);
    if (input->head.aux)
        worker_leave(worker, WORKER_NOT_STARTED, text);
    else
        worker_give_up(worker, text); /* another run may want us */
}

static void on_message(struct worker *worker, const struct input *input)
{
    enum message_kind kind = input->head.kind;

    if (kind == MSG_WELCOME) {
        on_welcome(worker, input);
        return;
    }
    if (kind == MSG_CHALLENGE) {
        on_challenge(worker, input);
        return;
    }
    if (kind == MSG_REFUSE) {
        on_refuse(worker, input);
        return;
    }
    if (kind == MSG_BYE) {
        worker_leave(worker, WORKER_DONE, "the run is over");
        return;
    }
    if (worker->state != WORKER_READY || input->head.run_id != worker->run_id)
        return;
    if (worker->matrix.on)
        matrix_message(worker, input);
    else if (kind == MSG_WEIGHTS)
        weights_arrived(worker, input);
    else if (kind == MSG_SAMPLES)
        work_samples(worker, input);
    else if (kind == MSG_STEP || kind == MSG_EVAL)
        work_assign(worker, &input->head);
}

/* ---------- jobs ---------- */

static void start_prepare(struct worker *worker)
{
    struct job *job = &worker->job;

    worker->wants_engine = false;
    engine_close(&worker->engine);
    matrix_engine_close(&worker->matrix.engine);
    memset(&job->ready, 0, sizeof job->ready);
    job->kind = JOB_PREPARE;
    job->engine = &worker->engine;
    memcpy(job->model_text, worker->model_text, worker->welcome.model_len);
    job->welcome = worker->welcome;
    job->welcome.model = job->model_text;
    job->threads = worker->config.threads;
    job->data_dir = worker->config.data_dir;
    job->store = worker->config.store;
    worker->busy = true;
    worker->stale = false;
    actions_add(worker->out, ACT_COMPUTE)->job = job;
}

static void on_prepared(struct worker *worker)
{
    const struct job *job = &worker->job;
    char text[ACTION_TEXT_MAX];

    if (job->err < 0) {
        worker_send(worker, (struct message){.kind = MSG_LEAVE}, NULL, 0, NULL);
        worker_leave(worker, WORKER_NOT_STARTED, job->why);
        return;
    }
    if (buffers_open(worker) < 0) {
        worker_send(worker, (struct message){.kind = MSG_LEAVE}, NULL, 0, NULL);
        text_format(text, sizeof text, "not enough memory for the weights of two steps: %zu bytes",
                    2 * sizeof(float) * worker->engine.parameters);
        worker_leave(worker, WORKER_NOT_STARTED, text);
        return;
    }
    worker->state = WORKER_READY;
    worker->retry_ns = second_ns;
    worker_send(worker, (struct message){.kind = MSG_READY}, worker->ready_body,
                body_ready_encode(&job->ready, worker->ready_body), NULL);
    text_format(text, sizeof text, "joined run=%016llx train_data=%s test_data=%s",
                (unsigned long long)worker->run_id, job->ready.has_train ? "own" : "sent",
                job->ready.has_test ? "own" : "sent");
    worker_event(worker, text);
}

static void on_computed(struct worker *worker)
{
    worker->busy = false;
    if (worker->job.kind == JOB_MATRIX_PREPARE || worker->job.kind == JOB_MATRIX_BLOCKS)
        matrix_computed(worker);
    else if (worker->job.kind != JOB_PREPARE)
        work_done(worker);
    else if (!worker->stale)
        on_prepared(worker);
}

static void on_released(const struct worker *worker, const struct input *input)
{
    struct out *out = input->user;

    if (!out)
        return;
    if (worker->matrix.on) {
        matrix_released(input->user);
        return;
    }
    assert(out->state == OUT_SENDING);
    out->state = OUT_FREE;
}

static bool is_ours(const struct worker *worker, const struct input *input)
{
    return worker->conn.generation == input->conn.generation &&
           worker->conn.slot == input->conn.slot;
}

static void dispatch(struct worker *worker, const struct input *input)
{
    switch (input->kind) {
    case IN_TIME:
        on_time(worker);
        break;
    case IN_CONNECTED:
        on_connected(worker, input);
        break;
    case IN_CLOSED:
        if (worker->state == WORKER_CONNECTING || is_ours(worker, input))
            on_closed(worker, input);
        break;
    case IN_MESSAGE:
        if (is_ours(worker, input) && worker->state != WORKER_CLOSING)
            on_message(worker, input);
        break;
    case IN_RELEASED:
        on_released(worker, input);
        break;
    case IN_COMPUTED:
        on_computed(worker);
        break;
    case IN_STOP:
        if (worker->conn.generation != 0 && worker->state != WORKER_CLOSING)
            worker_send(worker, (struct message){.kind = MSG_LEAVE}, NULL, 0, NULL);
        worker_leave(worker, WORKER_STOPPED, "stopped by the user");
        break;
    }
}

void worker_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct worker *worker = state;

    worker->out = out;
    worker->now = now_ns;
    dispatch(worker, input);
    if (worker->exiting)
        return;
    if (worker->wants_engine && !worker->busy && worker->matrix.on)
        matrix_prepare(worker);
    else if (worker->wants_engine && !worker->busy)
        start_prepare(worker);
    if (worker->state == WORKER_READY && worker->matrix.on)
        matrix_advance(worker);
    else if (worker->state == WORKER_READY)
        work_advance(worker);
}

uint64_t worker_deadline(const void *state)
{
    const struct worker *worker = state;
    uint64_t deadline = UINT64_MAX;

    if (!worker->begun)
        return 0;
    if (worker->exiting)
        return UINT64_MAX;
    if (is_alone(worker))
        deadline = patience_ends(worker);
    if (worker->state == WORKER_IDLE && worker->retry_at < deadline)
        deadline = worker->retry_at;
    return deadline;
}

void worker_run(void *state, void *job)
{
    (void)state; /* the job holds all it needs */
    job_run(job);
}
