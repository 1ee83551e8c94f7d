/* SPDX-License-Identifier: MIT */
/* A node follows a donor's feed while the input drops, repeats, alters and resizes the PIECE
 * messages and delays the compute thread.  It stays connected and answers the next HALT.  If no
 * piece was touched, it has the donor's weights and workers. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"
#include "tests/cluster/actions.h"
#include <node/node.h>
#include <train/exchange/exchange.h>

enum { SAMPLES = 32, RUN_ID = 9, PIECE_LEN = 64, PIECES_MAX = 128, PATCH_MAX = 32, RUN_STEPS = 2 };

static const struct feed_kind {
    struct strategy_settings settings;
    struct mode mode;
    struct span workers; /* that the follower takes over */
} kinds[] = {
    {.settings.kind = STRATEGY_SYNC},
    {{.codec = CODEC_INT8, .workers = 2},
     {EXCHANGE_GRADIENTS, CODEC_INT8, 2, 0, 1, true, 1, 0},
     {0, 0}},
    {{.codec = CODEC_TOPK, .workers = 3, .topk = 0.25},
     {EXCHANGE_GRADIENTS, CODEC_TOPK, 3, 0, 1, false, 1, 0},
     {1, 2}},
    {{.kind = STRATEGY_LOCAL, .workers = 2, .period = 1, .keeps_inner = true, .overlap = true},
     {EXCHANGE_DELTAS, CODEC_F32, 2, 0, 1, false, 1, 0},
     {1, 1}},
    {{.kind = STRATEGY_AUTO, .codec = CODEC_BF16, .keeps_inner = true, .overlap = true},
     {EXCHANGE_DELTAS, CODEC_BF16, 2, 0, 1, false, 1, 0},
     {0, 0}}};

enum { KINDS = sizeof kinds / sizeof *kinds };

static struct recording {
    struct piece {
        struct message head;
        uint8_t body[PIECE_LEN];
        size_t len;
    } pieces[PIECES_MAX];
    uint32_t count;
    struct status status; /* of the donor, in the end */
    uint64_t workers_hash;
} recordings[KINDS];

static struct {
    struct worker *worker;
    void *jobs[EXCHANGE_TASKS_MAX];
    uint32_t jobs_count;
    struct recording *recording; /* of the pieces that it sends */
    struct status status;
    bool has_status;
    uint64_t state_hash;
} node;
static struct engine_loan loan;
static uint8_t body[BODY_MAX];

static void on_sent(const struct action *send)
{
    if (send->head.kind == MSG_STATUS) {
        node.has_status = status_decode(&node.status, send->body, send->body_len);
    } else if (send->head.kind == MSG_STATE) {
        node.state_hash = nn_hash64(send->body, send->body_len);
    } else if (send->head.kind == MSG_PIECE) {
        assert(node.recording && node.recording->count < PIECES_MAX);
        struct piece *piece = &node.recording->pieces[node.recording->count++];

        assert(send->body_len > 0 && send->body_len <= PIECE_LEN);
        *piece = (struct piece){.head = send->head, .len = send->body_len};
        memcpy(piece->body, send->body, piece->len);
    }
    assert(send->head.kind != MSG_FAULT);
}

static void feed(struct input input)
{
    struct actions actions = {.count = 0};

    input.conn = (struct rdt_conn){.slot = 1, .generation = 1};
    input.peer = rdt_addr_v4(10, 0, 0, 1, 7);
    worker_step(node.worker, &input, 1000000000, &actions);
    for (size_t i = 0; i < actions.count; i++) {
        const struct action *at = &actions.items[i];

        assert(at->kind != ACT_ABORT && at->kind != ACT_EXIT);
        if (at->kind == ACT_COMPUTE)
            node.jobs[node.jobs_count++] = at->job;
        else if (at->kind == ACT_SEND)
            on_sent(at);
    }
    actions_discard(&actions);
}

static void compute(uint32_t jobs)
{
    for (; jobs > 0 && node.jobs_count > 0; jobs--) {
        void *job = node.jobs[0];

        memmove(node.jobs, node.jobs + 1, --node.jobs_count * sizeof *node.jobs);
        worker_run(node.worker, job);
        feed((struct input){.kind = IN_COMPUTED, .job = job});
    }
}

static void hear(struct message head, const void *bytes, size_t len)
{
    uint8_t *copy = fuzz_copy(bytes, len);

    head.run_id = RUN_ID;
    head.body_len = (uint32_t)len;
    feed((struct input){.kind = IN_MESSAGE, .head = head, .body = copy, .body_len = len});
    free(copy);
}

static void request(struct message head, size_t len)
{
    node.has_status = false;
    hear(head, body, len);
    compute(UINT32_MAX);
}

static void open_node(const struct feed_kind *kind)
{
    static const char json[] =
        "{\"input\": [4], \"layers\": [{\"dense\": 4}], \"loss\": \"cross_entropy\"}";
    static struct data_store store;
    struct nn_error error;

    nn_thread_init();
    if (!loan.model && (nn_model_open(&loan.model, json, sizeof json - 1, &error) < 0 ||
                        nn_dataset_open(&loan.train, SAMPLES, 8, NN_U8, 0) < 0))
        abort();
    for (uint32_t id = 0; id < SAMPLES; id++) {
        const uint8_t sample[8] = {(uint8_t)id, 200, (uint8_t)(7 * id), 3, (uint8_t)(id % 4)};

        nn_dataset_put(loan.train, id, sample);
    }
    const struct node_config config = {.worker = {.peers = {rdt_addr_v4(10, 0, 0, 1, 7)},
                                                  .peers_count = 1,
                                                  .name = "node",
                                                  .threads = 1,
                                                  .wait_ns = UINT64_MAX},
                                       .store = &store,
                                       .loan = loan};
    const bool has_rounds = strategy_has_fixed_rounds(&kind->settings);
    const struct body_welcome welcome = {
        .parameters = nn_model_parameters(loan.model),
        .epochs = 1,
        .batch = 4,
        .leaf = 4,
        .eval_leaf = SCHEDULE_EVAL_LEAF,
        .optim = {.optimizer = NN_MOMENTUM, .lr = 0.1, .momentum = 0.9},
        .scale = 1.0 / 255,
        .deviation = 1,
        .train = {.count = SAMPLES, .sample_bytes = 8},
        .rounds = {has_rounds ? kind->settings.workers : 0, has_rounds, has_rounds ? 0.5 : 0},
        .strategy = kind->settings,
        .model = json,
        .model_len = sizeof json - 1};

    memset(&node, 0, sizeof node);
    if (node_open(&node.worker, &config) < 0)
        abort();
    feed((struct input){.kind = IN_TIME});
    feed((struct input){.kind = IN_CONNECTED});
    request((struct message){.kind = MSG_WELCOME, .welcome.protocol = MESSAGE_PROTOCOL},
            body_welcome_encode(&welcome, body));
}

static void run_steps(struct mode mode)
{
    struct wire_cursor w = wire_writer(body, sizeof body);

    mode.reset |= mode.workers > 0 && node.status.step == 0;
    wire_scores(&w, &(struct scores){.stale = 0});
    wire_mode(&w, &mode);
    request((struct message){.kind = MSG_RUN,
                             .run = {.step = node.status.step,
                                     .weights_hash = node.status.hash,
                                     .step_count = RUN_STEPS}},
            w.len);
    assert(node.has_status);
}

static void start_feed(struct feed_request feed_request)
{
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_feed_request(&w, &feed_request);
    request(
        (struct message){
            .kind = MSG_FEED,
            .feed = {.step = node.status.step, .allowed_pieces = PIECES_MAX, .feed_id = 1}},
        w.len);
}

static uint64_t workers_hash(const struct feed_kind *kind)
{
    const size_t parameters = nn_model_parameters(loan.model);
    const size_t floats =
        kind->workers.count > 0 ? strategy_saved_floats(&kind->settings, parameters, 1) : 0;
    const size_t first = 2 * parameters + kind->workers.first * floats;

    request((struct message){.kind = MSG_FETCH,
                             .fetch = {.step = node.status.step,
                                       .first_float = first,
                                       .end_float = first + kind->workers.count * floats}},
            0);
    return node.state_hash;
}

static void record(const struct feed_kind *kind, struct recording *recording)
{
    struct view view = {.group = {ROUTE_MESH, 0, 1},
                        .cuts = {0, kind->mode.workers > 0 ? kind->mode.workers : 1}};
    struct wire_cursor w = wire_writer(body, sizeof body);

    open_node(kind);
    node.recording = recording;
    wire_view(&w, &view);
    request((struct message){.kind = MSG_VIEW, .view = 1}, w.len);
    run_steps(kind->mode);
    start_feed((struct feed_request){PIECE_LEN, kind->workers, false, 2, {0}});
    run_steps(kind->mode);
    run_steps(kind->mode);
    if (codec_is_sparse(kind->mode.codec))
        start_feed((struct feed_request){PIECE_LEN, kind->workers, true, 0, {0}});
    recording->status = node.status;
    recording->workers_hash = workers_hash(kind);
    worker_free(node.worker);
}

static void hear_altered(const struct piece *piece, struct fuzz_input *input)
{
    struct message head = piece->head;
    uint8_t copy[2 * PIECE_LEN] = {0};
    const size_t len = (piece->len ^ fuzz_u8(input)) % sizeof copy, at = fuzz_u8(input) % PIECE_LEN;
    const struct fuzz_input patch = fuzz_take(input, fuzz_u8(input) % PATCH_MAX);

    memcpy(copy, piece->body, piece->len);
    memcpy(copy + at, patch.at, patch.left);
    head.piece.record ^= fuzz_u8(input);
    head.piece.worker ^= fuzz_u32(input);
    head.piece.remaining_bytes ^= fuzz_u64(input);
    head.piece.step ^= fuzz_u64(input);
    hear(head, copy, len);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    enum { DELAY = 1, DROP, REPLACE, REPEAT, OPS = 16 };
    struct fuzz_input input = {.at = bytes, .left = len};
    const struct feed_kind *kind = &kinds[fuzz_u8(&input) % KINDS];
    struct recording *recording = &recordings[kind - kinds];
    bool is_intact = true;

    if (recording->count == 0)
        record(kind, recording);
    open_node(kind);
    request((struct message){.kind = MSG_HALT,
                             .view = 1,
                             .halt = {.first_worker = kind->workers.first,
                                      .worker_count = kind->workers.count,
                                      .tasks = HALT_CATCH_UP}},
            0);
    for (const struct piece *at = recording->pieces; at < recording->pieces + recording->count;
         at++) {
        const uint8_t byte = fuzz_u8(&input), op = byte % OPS;

        is_intact &= op != DROP && op != REPLACE && op != REPEAT;
        if (op == REPLACE || op == REPEAT)
            hear_altered(at, &input);
        if (op != DROP && op != REPLACE)
            hear(at->head, at->body, at->len);
        compute(op == DELAY ? byte / OPS : UINT32_MAX);
    }
    compute(is_intact ? UINT32_MAX : fuzz_u8(&input));
    assert(!is_intact || !node.has_status);
    request((struct message){.kind = MSG_HALT, .view = 2}, 0);
    assert(node.has_status);
    if (is_intact) {
        assert(node.status.has_state && node.status.step == recording->status.step);
        assert(node.status.hash == recording->status.hash);
        assert(workers_hash(kind) == recording->workers_hash);
    }
    worker_free(node.worker);
    return 0;
}
