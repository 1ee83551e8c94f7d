/* SPDX-License-Identifier: MIT */
/* The coordinator's step function among nodes that join, answer, stall, vanish and forge messages
 * in any order.  It never sends an honest node a request that the node would reject.  Unless a
 * message was forged, every checkpoint and the result hold the state of their step, and the run can
 * end. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"
#include "tests/cluster/actions.h"
#include "tests/coordinator/fake_node.h"
#include <coordinator/train/coord.h>

enum { CONNS = 4, OPS_MAX = 300, SAMPLES = 24, STEPS = 12, RUN = 99, FINGERPRINT = 7 };
enum op {
    OP_JOIN,
    OP_READY,
    OP_ANSWER,
    OP_ANSWER_ALL,
    OP_DAMAGE,
    OP_FORGE,
    OP_SAVE,
    OP_TIME,
    OP_CLOSE,
    OP_STOP
};
enum { OPS = OP_STOP + 1 };

static struct {
    struct coord *coord;
    struct peer {
        struct fake_node node;
        struct rdt_conn conn;
        bool live, closing, forged;
    } peers[CONNS];
    void *job;
    uint64_t now, initial_hash;
    bool over, forged;
    int code;
} play;
static uint8_t body[BODY_MAX];

static void perform(const struct action *action)
{
    struct peer *peer = &play.peers[action->conn.slot];

    if (action->kind == ACT_SEND) {
        assert(action->body_len <= BODY_MAX);
        if (peer->forged) { /* it has misled the coordinator, so it must take any request */
            peer->node.request.kind = 0;
            peer->node.evals_count = 0;
            peer->node.status.step = action->head.step;
        }
        fake_node_receive(&peer->node, action);
    } else if (action->kind == ACT_COMPUTE) {
        assert(!play.job);
        play.job = action->job;
    } else if (action->kind == ACT_EXIT) {
        assert(!play.job);
        play.over = true;
        play.code = action->code;
    } else if (action->kind == ACT_CLOSE || action->kind == ACT_ABORT) {
        peer->closing = true;
    }
}

static void feed(struct input input)
{
    struct actions actions = {.count = 0};

    if (!play.over)
        lifecycle_step(coord_lifecycle(play.coord), &input, play.now, &actions);
    for (size_t i = 0; i < actions.count; i++)
        perform(&actions.items[i]);
    actions_discard(&actions);
}

static void hear(const struct peer *peer, struct message head, const void *bytes, size_t len)
{
    uint8_t *copy = fuzz_copy(bytes, len);

    head.run_id = RUN;
    head.body_len = (uint32_t)len;
    if (peer->live && head.kind != 0)
        feed((struct input){
            .kind = IN_MESSAGE, .conn = peer->conn, .head = head, .body = copy, .body_len = len});
    free(copy);
}

/* A node that returns still has its state. */
static void join(struct peer *peer, uint8_t shape)
{
    const struct body_join join = {
        .instance = shape % 8, .threads = 1 + shape / 8 % 4, .name = "node"};

    if (!peer->live) {
        if (peer->conn.generation++ == 0 || shape >= 128)
            fake_node_init(&peer->node, play.initial_hash);
        peer->conn.slot = (uint32_t)(peer - play.peers);
        peer->live = true;
        feed((struct input){.kind = IN_CONNECTED, .conn = peer->conn, .incoming = true});
    }
    hear(peer, (struct message){.kind = MSG_JOIN, .join.protocol = MESSAGE_PROTOCOL}, body,
         body_join_encode(&join, body));
}

static void close_peer(struct peer *peer)
{
    if (peer->live)
        feed((struct input){.kind = IN_CLOSED, .conn = peer->conn, .reason = RDT_CLOSED_DEAD});
    peer->live = peer->closing = false;
    peer->node.request.kind = 0;
    peer->node.evals_count = 0;
}

/* `damage` may be NULL. */
static void answer(struct peer *peer, struct fuzz_input *damage)
{
    const struct message head = fake_node_next(&peer->node, body);

    if (damage) {
        const uint8_t at = fuzz_u8(damage);

        body[at] = fuzz_u8(damage);
        play.forged = peer->forged = true;
    }
    hear(peer, head, body, head.body_len);
}

static void answer_all(void)
{
    for (struct peer *peer = play.peers; peer < play.peers + CONNS; peer++) {
        if (peer->closing)
            close_peer(peer);
        else
            answer(peer, NULL);
    }
}

static void forge(struct peer *peer, uint8_t kind, struct fuzz_input *input)
{
    struct message head = {.kind = (enum message_kind)(kind % MSG_KIND_END),
                           .view = peer->node.request.view};
    struct fuzz_input bytes;

    head.step = fuzz_u64(input);
    head.first = fuzz_u32(input);
    head.count = fuzz_u32(input);
    head.aux = fuzz_u64(input);
    bytes = fuzz_take(input, fuzz_u8(input));
    /* An honest node may send these at any time. */
    peer->forged |= head.kind != MSG_ACTIVITY && head.kind != MSG_FAULT;
    play.forged |= peer->forged;
    hear(peer, head, bytes.at, bytes.left);
}

static void check_save(void *context, struct save *save)
{
    (void)context;
    assert(play.forged || save->step == 0 || (uint64_t)save->weights[0] == save->step);
    save->outcome = SAVE_DONE;
}

static void finish_save(void)
{
    void *job = play.job;

    if (!job)
        return;
    play.job = NULL;
    lifecycle_run(coord_lifecycle(play.coord), job);
    feed((struct input){.kind = IN_COMPUTED, .job = job});
}

static void pass_ms(uint64_t ms)
{
    play.now += ms * 1000000;
    feed((struct input){.kind = IN_TIME});
}

static void one_call(struct fuzz_input *input)
{
    const uint8_t op = fuzz_u8(input), arg = fuzz_u8(input);
    const struct body_ready ready = {.fingerprint = arg == 255 ? 0 : FINGERPRINT};
    struct peer *peer = &play.peers[op / OPS % CONNS];

    switch ((enum op)(op % OPS)) {
    case OP_JOIN:
        join(peer, arg);
        break;
    case OP_READY:
        hear(peer, (struct message){.kind = MSG_READY}, body, body_ready_encode(&ready, body));
        break;
    case OP_ANSWER:
        answer(peer, NULL);
        break;
    case OP_ANSWER_ALL:
        for (int i = 0; i < arg % 32; i++)
            answer_all();
        break;
    case OP_DAMAGE:
        answer(peer, input);
        break;
    case OP_FORGE:
        forge(peer, arg, input);
        break;
    case OP_SAVE:
        finish_save();
        break;
    case OP_TIME:
        pass_ms(25 * (uint64_t)arg);
        break;
    case OP_CLOSE:
        close_peer(peer);
        break;
    case OP_STOP:
        feed((struct input){.kind = IN_STOP});
        break;
    }
}

static void open_run(uint8_t shape)
{
    static const char json[] =
        "{\"input\": [2], \"layers\": [{\"dense\": 2}], \"loss\": \"cross_entropy\"}";
    static const uint8_t sample[2 + 4];
    static struct nn_model *model;
    static struct nn_dataset *data;
    struct coord_config config = {
        .lifecycle = {.members = {.run_id = RUN, .stuck_ns = 2000000000},
                      .nodes = 1 + shape % 4,
                      .min_nodes = shape % 4 == 3 ? 2 : 1,
                      .wait_ns = 10000000000},
        .schedule = {.samples = SAMPLES, .batch = 8, .leaf = 2, .epochs = 4},
        .optim = {.kind = NN_MOMENTUM},
        .fingerprint = FINGERPRINT,
        .use_all_nodes = shape & 4,
        .save = check_save,
        .save_every = shape & 16 ? 2 : 0,
        .reduce = shape & 32 ? REDUCE_RING : REDUCE_AUTO,
        .stop = {shape & 64 ? BEST_TEST_LOSS : BEST_NONE, 3, 0}};
    struct nn_error error;

    if (!model && (nn_model_open(&model, json, sizeof json - 1, &error) < 0 ||
                   nn_dataset_open(&data, SAMPLES, sizeof sample, NN_U8, 0) < 0))
        abort();
    for (uint64_t id = 0; id < SAMPLES; id++)
        nn_dataset_put(data, id, sample);
    config.model = model;
    config.train = data;
    config.test = shape & 8 ? data : NULL;
    if (shape & 128) { /* resumed, with a log that is ahead of the checkpoint */
        config.logged_steps = config.logged_hash = 5;
        config.logged_previous_hash = 4;
    }
    memset(&play, 0, sizeof play);
    if (coord_open(&play.coord, &config) < 0)
        abort();
    play.initial_hash =
        nn_hash64(coord_result(play.coord), nn_model_parameters(model) * sizeof(float));
    pass_ms(1000);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {.at = bytes, .left = len};

    open_run(fuzz_u8(&input));
    for (int ops = 0; input.left > 0 && ops < OPS_MAX && !play.over; ops++)
        one_call(&input);
    for (int i = 0; i < 400 && !play.over; i++) {
        answer_all();
        finish_save();
        pass_ms(100);
    }
    if (!play.forged) {
        const uint64_t steps = coord_steps(play.coord);

        assert(play.over);
        assert(play.code != EXIT_DONE || steps == STEPS);
        assert(steps == 0 || (uint64_t)coord_result(play.coord)[0] == steps);
    }
    coord_free(play.coord);
    return 0;
}
