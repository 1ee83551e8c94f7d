/* SPDX-License-Identifier: MIT */
#include <cluster/member/worker.h>

#include <cluster/member/job.h>
#include <cluster/member/reporter.h>
#include <cluster/proto/token.h>
#include <cluster/util/text.h>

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
    WORKER_IDLE, /* connects at retry_at, once the compute thread is idle */
    WORKER_CONNECTING,
    WORKER_JOINING,   /* sent JOIN */
    WORKER_SETUP,     /* the job reads the messages that follow WELCOME */
    WORKER_PREPARING, /* builds the model, looks for the data */
    WORKER_READY,
    WORKER_CLOSING /* connects again when the old connection is gone */
};

enum { DISCONNECTED_STATES = 1 << WORKER_CLOSING | 1 << WORKER_IDLE };

static const unsigned next_states[] = {
    [WORKER_IDLE] = 1 << WORKER_CONNECTING,
    [WORKER_CONNECTING] = 1 << WORKER_JOINING | 1 << WORKER_CONNECTING | 1 << WORKER_IDLE,
    [WORKER_JOINING] = 1 << WORKER_SETUP | 1 << WORKER_PREPARING | DISCONNECTED_STATES,
    [WORKER_SETUP] = 1 << WORKER_PREPARING | DISCONNECTED_STATES,
    [WORKER_PREPARING] = 1 << WORKER_READY | DISCONNECTED_STATES,
    [WORKER_READY] = DISCONNECTED_STATES,
    [WORKER_CLOSING] = 1 << WORKER_IDLE,
};

struct worker {
    struct job prepare;
    struct message welcome;
    uint8_t body[BODY_MAX];      /* of WELCOME until the job is prepared; otherwise scratch */
    struct node_job_error error; /* of preparing */

    struct worker_config *config; /* owned */
    const struct worker_program *program;
    enum worker_state state;
    bool begun, drained, exiting;
    size_t peer;                       /* index of the coordinator's address in use */
    char peer_text[RDT_ADDR_TEXT_MAX]; /* that address, for messages */
    size_t tried;                      /* addresses since the last pause */
    bool has_connected;
    bool told_addresses, told_silence;
    uint64_t alone_since;          /* without a coordinator */
    uint64_t stop_at;              /* after a signal: when it exits at the latest; 0: no signal */
    char refusal[ACTION_TEXT_MAX]; /* the last one since it was a member; "": none */
    uint64_t retry_at;
    uint64_t retry_ns; /* the next pause */

    struct uplink uplink;
    struct peering peering;
    struct reporter reporter;
    const struct node_job_type *job_type; /* NULL before the first WELCOME */
    void *job_state;
};

static void select_peer(struct worker *worker, size_t idx)
{
    worker->peer = idx % worker->config->peers_count;
    rdt_addr_format(&worker->config->peers[worker->peer], worker->peer_text);
}

int worker_open(struct worker **out, const struct worker_config *config,
                const struct worker_program *program)
{
    struct worker *worker = calloc(1, sizeof *worker);
    struct worker_config *copy = malloc(program->config_len);

    assert(body_name_ok(config->name));
    assert(config->peers_count >= 1);
    assert(config->peers_count <= WORKER_PEERS_MAX);
    if (!worker || !copy) {
        free(copy);
        free(worker);
        return RDT_ENOMEM;
    }
    worker->config = memcpy(copy, config, program->config_len);
    worker->program = program;
    worker->retry_ns = second_ns;
    select_peer(worker, 0);
    peering_init(&worker->peering, &worker->uplink);
    *out = worker;
    return 0;
}

static void close_job(struct worker *worker)
{
    if (worker->job_type)
        worker->job_type->close(worker->job_state);
    free(worker->job_state);
    worker->job_type = NULL;
    worker->job_state = NULL;
}

void worker_free(struct worker *worker)
{
    if (!worker)
        return;
    close_job(worker);
    free(worker->config);
    free(worker);
}

static void set_state(struct worker *worker, enum worker_state next)
{
    assert(next_states[worker->state] & 1u << next);
    worker->state = next;
}

/* With the first `len` bytes of worker->body. */
static void send_message(struct worker *worker, struct message head, size_t len)
{
    actions_copy_body(worker->uplink.out, uplink_send(&worker->uplink, head), worker->body, len);
}

static void halt_job(struct worker *worker)
{
    if (worker->job_type && worker->job_type->halt)
        worker->job_type->halt(worker->job_state);
    peering_close_all(&worker->peering);
}

static void worker_leave(struct worker *worker, enum worker_exit code, const char *text)
{
    worker->exiting = true;
    halt_job(worker);
    actions_exit(worker->uplink.out, (int)code, text);
}

/* The node cannot take part in this run. */
static void decline(struct worker *worker, struct node_job_error error)
{
    if (error.refusal)
        send_message(worker, (struct message){.kind = MSG_LEAVE, .aux = LEAVE_DECLINED},
                     body_refuse_encode(error.refusal, worker->body));
    else
        send_message(worker, (struct message){.kind = MSG_LEAVE}, 0);
    worker_leave(worker, WORKER_NOT_STARTED, error.text);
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
    const struct node_job_type *type = worker->job_type;

    if (worker->state != WORKER_READY || !type->needs_handover ||
        !type->needs_handover(worker->job_state)) {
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
    set_state(worker, WORKER_CLOSING);
    halt_job(worker);
}

/* ---------- connecting ---------- */

static const struct rdt_addr *peer_of(const struct worker *worker)
{
    return &worker->config->peers[worker->peer];
}

/* "10.0.0.1:7171", and how many others the coordinator's name has. */
static void name_peers(const struct worker *worker, char out[PEERS_TEXT_MAX])
{
    const size_t others = worker->config->peers_count - 1;

    text_format(out, PEERS_TEXT_MAX, "%s", worker->peer_text);
    if (others > 0)
        text_append(out, PEERS_TEXT_MAX, " or %zu other%s", others, others > 1 ? "s" : "");
}

static void connect_now(struct worker *worker)
{
    if (!worker->told_addresses)
        actions_event(worker->uplink.out, EVENT_CONNECTING, "coordinator=%s", worker->peer_text);
    actions_add(worker->uplink.out, ACT_CONNECT)->peer = *peer_of(worker);
    set_state(worker, WORKER_CONNECTING);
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
    select_peer(worker, worker->peer + 1);
    worker->tried++;
    if (worker->tried < worker->config->peers_count) {
        connect_now(worker);
        return true;
    }
    worker->tried = 0;
    worker->told_addresses = true;
    return false;
}

static uint64_t patience_ends(const struct worker *worker)
{
    uint64_t wait = worker->config->wait_ns;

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
                    (unsigned long long)(worker->config->wait_ns / second_ns));
        worker_leave(worker, WORKER_NOT_STARTED, worker->refusal[0] ? worker->refusal : text);
        return;
    }
    if (worker->state == WORKER_IDLE && worker->uplink.jobs == 0 &&
        worker->uplink.now >= worker->retry_at)
        connect_now(worker);
}

static void on_connected(struct worker *worker, const struct input *input)
{
    struct body_join join = {.instance = worker->config->instance,
                             .threads = worker->config->threads};

    worker->uplink.conn = input->conn;
    worker->uplink.addr = input->peer;
    worker->uplink.run_id = 0;
    worker->tried = 0;
    worker->told_addresses = true;
    worker->has_connected = true;
    set_state(worker, WORKER_JOINING);
    memcpy(join.name, worker->config->name, sizeof join.name);
    send_message(worker, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL},
                 body_join_encode(&join, worker->body));
}

/* A key refusal can be forged, so it ends only a node whose key has never worked. */
static void on_handshake_refused(struct worker *worker, enum rdt_closed reason)
{
    const char *problem = token_problem(reason);
    char text[ACTION_TEXT_MAX];

    text_format(text, sizeof text, "refused by the coordinator at %s: %s", worker->peer_text,
                problem ? problem : "it accepts no more connections");
    if (problem && !worker->has_connected)
        worker_leave(worker, WORKER_NOT_STARTED, text);
    else if (strcmp(text, worker->refusal) != 0)
        actions_event(worker->uplink.out, EVENT_NOTE, "%s; retrying (Ctrl-C to quit)", text);
    text_format(worker->refusal, sizeof worker->refusal, "%s", text);
}

static void on_closed(struct worker *worker, const struct input *input)
{
    char text[ACTION_TEXT_MAX];

    if (worker->stop_at != 0) {
        stop_now(worker);
        return;
    }
    if (input->reason == RDT_CLOSED_VERSION) {
        text_format(text, sizeof text,
                    "the coordinator at %s uses rdt version %u; this node uses version %d",
                    worker->peer_text, input->version, RDT_PROTOCOL_VERSION);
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
        actions_event(worker->uplink.out, EVENT_LOST,
                      "coordinator reason=%s: reconnecting to %s (Ctrl-C to quit)",
                      rdt_closed_name(input->reason), worker->peer_text);
        worker->alone_since = worker->uplink.now;
        worker->retry_ns = second_ns;
    }
    set_state(worker, WORKER_IDLE);
    worker->uplink.conn = (struct rdt_conn){.slot = 0};
    worker->uplink.id = 0;
    halt_job(worker);
    worker->retry_at = worker->uplink.now + worker->retry_ns;
    worker->retry_ns *= 2;
    if (worker->retry_ns > retry_max_ns)
        worker->retry_ns = retry_max_ns;
}

/* ---------- messages ---------- */

static void run_prepare(struct job *job)
{
    struct worker *worker = (struct worker *)job;

    worker->error = worker->job_type->prepare(worker->job_state, &worker->welcome, worker->body);
}

static void prepare(struct worker *worker)
{
    set_state(worker, WORKER_PREPARING);
    worker->prepare = (struct job){run_prepare, JOB_PREPARE, 0};
    uplink_compute(&worker->uplink, &worker->prepare);
}

/* false: there is no memory for it. */
static bool open_job(struct worker *worker, const struct node_job_type *type)
{
    assert(worker->uplink.jobs == 0);
    if (type == worker->job_type && type->is_persistent)
        return true;
    close_job(worker);
    worker->job_state = calloc(1, type->size);
    if (!worker->job_state)
        return false;
    worker->job_type = type;
    type->init(worker->job_state, worker->config, &worker->uplink, &worker->peering);
    return true;
}

static void on_welcome(struct worker *worker, const struct input *input)
{
    static const char mismatch[] =
        "version mismatch: install the same release of Gradwire on the node and the coordinator";
    const char *objection;

    if (worker->state != WORKER_JOINING || input->body_len == 0 || input->body_len > BODY_MAX)
        return;
    worker->uplink.run_id = input->head.run_id;
    if (input->head.first != MESSAGE_PROTOCOL) {
        decline(worker, (struct node_job_error){.text = mismatch});
        return;
    }
    worker->uplink.id = input->head.count;
    worker->refusal[0] = '\0';
    worker->welcome = input->head;
    worker->welcome.body_len = (uint32_t)input->body_len;
    memcpy(worker->body, input->body, input->body_len);
    const struct node_job_type *type =
        worker->program->select(worker->config, input->head.aux, &objection);

    if (!type)
        decline(worker, (struct node_job_error){.text = objection, .refusal = objection});
    else if (!open_job(worker, type))
        decline(worker, (struct node_job_error){.text = "not enough memory"});
    else if (type->setup)
        set_state(worker, WORKER_SETUP);
    else
        prepare(worker);
}

static void on_setup(struct worker *worker, const struct input *input)
{
    const enum pieces_status status = worker->job_type->setup(worker->job_state, input);

    if (status == PIECES_COMPLETE)
        prepare(worker);
    else if (status != PIECES_PARTIAL)
        worker_give_up(worker, "cannot read the coordinator's description of the run");
}

/* A mistake in the command that resumes a run must not cost the steps that this node holds. */
static void on_refuse(struct worker *worker, const struct input *input)
{
    const struct node_job_type *type = worker->job_type;
    const bool for_good = input->head.aux != 0;
    const bool holds_work = is_alone(worker) && type && type->holds_other_run &&
                            type->holds_other_run(worker->job_state, input->head.run_id);
    char reason[BODY_TEXT_MAX];

    if (!body_refuse_decode(reason, input->body, input->body_len))
        return;
    text_format(worker->refusal, sizeof worker->refusal, "refused by the coordinator at %s: %s",
                worker->peer_text, reason);
    if (for_good && !holds_work)
        worker_leave(worker, WORKER_NOT_STARTED, worker->refusal);
    else
        worker_give_up(worker, worker->refusal);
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
    if (worker->state == WORKER_SETUP)
        on_setup(worker, input);
    else if (worker->state == WORKER_READY && input->head.run_id == worker->uplink.run_id)
        worker_give_up(worker, worker->job_type->message(worker->job_state, input));
}

/* ---------- the compute thread's results ---------- */

static void on_prepared(struct worker *worker)
{
    if (worker->error.text) {
        decline(worker, worker->error);
        return;
    }
    const struct body_ready ready = worker->job_type->start(worker->job_state);

    set_state(worker, WORKER_READY);
    worker->retry_ns = second_ns;
    send_message(worker, (struct message){.kind = MSG_READY},
                 body_ready_encode(&ready, worker->body));
}

static void on_computed(struct worker *worker, const struct input *input)
{
    assert(worker->uplink.jobs > 0);
    worker->uplink.jobs--;
    if (input->job == &worker->prepare) {
        assert(worker->state != WORKER_READY);
        if (worker->state == WORKER_PREPARING)
            on_prepared(worker);
        return;
    }
    if (worker->state != WORKER_READY && !worker->job_type->is_persistent)
        return;
    const struct node_job_error error = worker->job_type->computed(worker->job_state, input);

    if (worker->state != WORKER_READY)
        return;
    if (error.refusal)
        decline(worker, error);
    else
        worker_give_up(worker, error.text);
}

/* ---------- steps ---------- */

static bool is_coordinator(struct worker *worker, const struct input *input)
{
    if (peers_link(&worker->peering.peers, input->conn))
        return false;
    if (worker->state == WORKER_CONNECTING)
        return input->kind != IN_MESSAGE && !input->incoming &&
               rdt_addr_equal(&input->peer, peer_of(worker));
    return worker->state != WORKER_IDLE && step_same_conn(worker->uplink.conn, input->conn);
}

static void on_network(struct worker *worker, const struct input *input)
{
    if (!is_coordinator(worker, input)) {
        if (peering_on_input(&worker->peering, input))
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
            peering_on_released(&worker->peering, input);
        else if (worker->job_type->released)
            worker->job_type->released(worker->job_state, input);
        break;
    case IN_COMPUTED:
        on_computed(worker, input);
        break;
    case IN_MOVED:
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
    if (worker->uplink.jobs > 0 ||
        (worker->job_type->is_computing && worker->job_type->is_computing(worker->job_state)))
        return METER_COMPUTING;
    return worker->job_type->is_blocked(worker->job_state) ? METER_BLOCKED : METER_IDLE;
}

/* What holds between two inputs. */
static void assert_invariants(const struct worker *worker)
{
    const struct uplink *uplink = &worker->uplink;
    const enum worker_state state = worker->state;
    const bool is_connected = state != WORKER_IDLE && state != WORKER_CONNECTING;
    const bool is_joining =
        state == WORKER_CONNECTING || state == WORKER_JOINING || state == WORKER_SETUP;

    assert(is_connected == (uplink->conn.generation != 0));
    assert(is_connected || uplink->id == 0);
    assert(!is_joining || uplink->jobs == 0);
    assert(state != WORKER_PREPARING || uplink->jobs == 1);
    assert(worker->job_type || (is_alone(worker) && uplink->jobs == 0));
    assert(worker->stop_at == 0 || state == WORKER_READY || state == WORKER_CLOSING);
    assert(worker->tried < worker->config->peers_count);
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
    peering_on_time(&worker->peering);
    if (worker->state == WORKER_READY && worker->job_type->advance)
        worker_give_up(worker, worker->job_type->advance(worker->job_state));
    meter_set_activity(&worker->uplink.meter, activity_of(worker), now_ns);
    if (worker->reporter.has_sample && worker->state == WORKER_READY)
        reporter_send(&worker->reporter, &worker->uplink, &worker->peering.peers);
    worker->reporter.has_sample = false;
    assert_invariants(worker);
}

uint64_t worker_deadline(const void *state)
{
    const struct worker *worker = state;
    uint64_t deadline = worker->peering.peers.deadline_ns;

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
    const struct worker *worker = state;

    if (worker->program->before_job)
        worker->program->before_job();
    ((struct job *)job)->run(job);
}

struct reporter *worker_due_reporter(struct worker *worker, uint64_t now_ns)
{
    const bool is_due =
        worker->state == WORKER_READY && meter_is_due(&worker->uplink.meter, now_ns);

    return is_due ? &worker->reporter : NULL;
}
