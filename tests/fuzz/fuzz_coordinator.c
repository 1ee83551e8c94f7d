/* SPDX-License-Identifier: MIT */
/*
 * The coordinator's step function among nodes that say what they like, as a host would bring it:
 * messages whose header is sound, in the buffers that were posted for them or in the pool.  Every
 * body that it lends stays as it is until it comes back, it asks for one job at a time and exits
 * once; the weights stay finite as long as what is added up is.
 */
#include "fuzz.h"

#include <cluster/proto/body.h>
#include <cluster/util/hash.h>
#include <coordinator/train/coord.h>
#include <nn/nn.h>

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { CONNS = 4, LOANS = 256, POSTS = 64, OPS_MAX = 300, SAMPLES = 24, RUN = 99, PRINT = 7 };

struct loan {
    struct rdt_conn conn;
    const void *body;
    size_t len;
    void *user;
    uint64_t hash;
};

struct play {
    struct coord *coord;
    struct rdt_conn conns[CONNS];
    bool live[CONNS];
    struct message eval[CONNS]; /* the last EVAL it was sent; kind 0: none */
    struct loan loans[LOANS];
    size_t loans_count;
    struct action posts[POSTS];
    size_t posts_count;
    void *job;
    uint64_t now;
    bool over;
    struct actions actions;
};

static bool same(struct rdt_conn a, struct rdt_conn b)
{
    return a.slot == b.slot && a.generation == b.generation;
}

static void feed(struct play *play, struct input input);

/* ---------- what the coordinator asks for ---------- */

static void release(struct play *play, size_t at)
{
    const struct loan loan = play->loans[at];

    assert(hash64(loan.body, loan.len) == loan.hash);
    play->loans[at] = play->loans[--play->loans_count];
    feed(play, (struct input){.kind = IN_RELEASED, .conn = loan.conn, .user = loan.user});
}

static void close_conn(struct play *play, uint32_t slot)
{
    const struct rdt_conn conn = play->conns[slot];

    if (!play->live[slot])
        return;
    play->live[slot] = false;
    for (size_t i = play->posts_count; i-- > 0;)
        if (same(play->posts[i].conn, conn))
            play->posts[i] = play->posts[--play->posts_count];
    for (size_t i = 0; i < play->loans_count;) {
        if (same(play->loans[i].conn, conn)) {
            release(play, i);
            i = 0;
        } else
            i++;
    }
    feed(play, (struct input){.kind = IN_CLOSED, .conn = conn, .reason = RDT_CLOSED_DEAD});
}

static void lend(struct play *play, const struct action *action)
{
    struct message head = action->head;

    assert(head.kind > 0 && head.kind < MSG_KIND_END);
    if (action->head.kind == MSG_EVAL)
        play->eval[action->conn.slot] = action->head;
    if (!action->user)
        return;
    assert(play->loans_count < LOANS);
    play->loans[play->loans_count++] =
        (struct loan){.conn = action->conn,
                      .body = action->body,
                      .len = action->body_len,
                      .user = action->user,
                      .hash = hash64(action->body, action->body_len)};
}

static void unpost(struct play *play, const struct action *action)
{
    for (size_t i = play->posts_count; i-- > 0;)
        if (same(play->posts[i].conn, action->conn) &&
            message_tag(&play->posts[i].head) == message_tag(&action->head))
            play->posts[i] = play->posts[--play->posts_count];
}

static void perform(struct play *play, const struct action *action)
{
    switch (action->kind) {
    case ACT_SEND:
        lend(play, action);
        break;
    case ACT_POST:
        assert(play->posts_count < POSTS);
        assert(action->cap >= MESSAGE_HEADER);
        memset(action->buf, 0xa5, action->cap);
        play->posts[play->posts_count++] = *action;
        break;
    case ACT_UNPOST:
        unpost(play, action);
        break;
    case ACT_COMPUTE:
        assert(!play->job);
        play->job = action->job;
        break;
    case ACT_EXIT:
        assert(!play->over);
        play->over = true;
        break;
    case ACT_CONNECT:
    case ACT_CLOSE:
    case ACT_ABORT:
    case ACT_EVENT:
    case ACT_RECORD:
        break;
    }
}

static void feed(struct play *play, struct input input)
{
    bool ends[CONNS] = {false};

    play->actions.count = 0;
    coord_step(play->coord, &input, play->now, &play->actions);
    for (size_t i = 0; i < play->actions.count; i++) {
        const struct action *action = &play->actions.items[i];

        perform(play, action);
        if ((action->kind == ACT_CLOSE || action->kind == ACT_ABORT) &&
            same(action->conn, play->conns[action->conn.slot % CONNS]))
            ends[action->conn.slot % CONNS] = true;
    }
    for (uint32_t slot = 0; slot < CONNS; slot++)
        if (ends[slot])
            close_conn(play, slot);
    for (size_t i = 0; i < play->loans_count;) {
        if (!play->live[play->loans[i].conn.slot]) {
            release(play, i); /* it went nowhere */
            i = 0;
        } else
            i++;
    }
}

/* ---------- what nodes say ---------- */

static void hear(struct play *play, uint32_t slot, struct message head, const void *body,
                 size_t len)
{
    uint8_t *copy = fuzz_copy(body, len);

    head.body_len = (uint32_t)len;
    if (play->live[slot]) {
        feed(play, (struct input){.kind = IN_MESSAGE,
                                  .conn = play->conns[slot],
                                  .head = head,
                                  .body = copy,
                                  .body_len = len});
    }
    free(copy);
}

static void connect_conn(struct play *play, uint32_t slot)
{
    if (play->live[slot])
        return;
    play->conns[slot].slot = slot;
    play->conns[slot].generation++;
    play->eval[slot].kind = (enum message_kind)0;
    play->live[slot] = true;
    feed(play, (struct input){.kind = IN_CONNECTED,
                              .conn = play->conns[slot],
                              .peer = rdt_addr_v4(10, 0, 0, (uint8_t)(slot + 1), 7),
                              .incoming = true});
}

static void join(struct play *play, uint32_t slot, uint8_t shape)
{
    static uint8_t body[BODY_MAX];
    const struct body_join join = {
        .instance = 1 + shape % 8, .threads = 1 + shape / 8 % 4, .name = "node"};

    hear(play, slot, (struct message){.kind = MSG_JOIN, .run_id = RUN}, body,
         body_join_encode(&join, body));
}

static void ready(struct play *play, uint32_t slot, uint8_t shape)
{
    static uint8_t body[BODY_MAX];
    const struct body_ready ready = {
        .fingerprint = shape == 255 ? 0 : PRINT, .has_train = shape & 1, .has_test = shape & 2};

    hear(play, slot, (struct message){.kind = MSG_READY, .run_id = RUN}, body,
         body_ready_encode(&ready, body));
}

/* A partial in the buffer that was posted for it, right or nearly so. */
static void land(struct play *play, struct fuzz_input *input)
{
    const size_t at = fuzz_u8(input) % play->posts_count;
    const uint8_t shape = fuzz_u8(input);
    const struct action post = play->posts[at];
    const size_t len = post.cap - MESSAGE_HEADER;
    struct body_trailer trailer = {.loss = 1, .correct = 1, .finite = true};
    struct message head = post.head;
    uint8_t *body = (uint8_t *)post.buf + MESSAGE_HEADER;

    play->posts[at] = play->posts[--play->posts_count];
    memset(body, 0, len);
    if (shape & 1)
        memset(body, 0x3e, len - BODY_TRAILER); /* small floats */
    trailer.finite = (shape & 2) == 0;
    if (shape & 4)
        trailer.loss = (double)NAN;
    body_trailer_encode(&trailer, body + len - BODY_TRAILER);
    if (shape & 8)
        body[fuzz_u8(input) % len] = fuzz_u8(input);
    head.run_id = RUN;
    head.hash = (shape & 16) ? fuzz_u64(input) : nn_hash64(body, len);
    head.body_len = (uint32_t)((shape & 32) ? fuzz_u8(input) % len : len);
    feed(play, (struct input){.kind = IN_MESSAGE,
                              .conn = post.conn,
                              .head = head,
                              .body = body,
                              .body_len = head.body_len,
                              .user = post.user});
}

static void evaluated(struct play *play, uint32_t slot, uint8_t correct)
{
    static uint8_t body[BODY_MAX];
    struct message head = play->eval[slot];
    const struct body_result result = {.loss = 0.5, .correct = correct};

    if (head.kind != MSG_EVAL || head.count > BODY_RESULTS_MAX)
        return;
    head.kind = MSG_EVALUATED;
    for (uint32_t i = 0; i < head.count; i++)
        body_evaluated_put(body, i, &result);
    hear(play, slot, head, body, body_evaluated_len(head.count));
}

/* Any sound header, any body. */
static void anything(struct play *play, uint32_t slot, struct fuzz_input *input)
{
    struct message head = {.run_id = RUN};
    struct fuzz_input body;

    head.kind = (enum message_kind)(1 + fuzz_u8(input) % (MSG_KIND_END - 1));
    head.step = fuzz_u8(input);
    head.first = fuzz_u8(input);
    head.count = fuzz_u8(input);
    head.aux = fuzz_u16(input);
    if (head.step == 255)
        head.step = fuzz_u64(input);
    if (head.first == 255)
        head.first = fuzz_u32(input);
    if (head.count == 255)
        head.count = fuzz_u32(input);
    if (head.aux == 65535)
        head.run_id = fuzz_u64(input);
    body = fuzz_take(input, fuzz_u8(input));
    head.hash = body.left > 0 ? nn_hash64(body.at, body.left) : 0;
    hear(play, slot, head, body.at, body.left);
}

static void compute(struct play *play)
{
    void *job = play->job;

    if (!job)
        return;
    play->job = NULL;
    coord_run(play->coord, job);
    feed(play, (struct input){.kind = IN_COMPUTED, .job = job});
}

static void pass_time(struct play *play, uint64_t ns)
{
    play->now += ns;
    if (coord_deadline(play->coord) <= play->now)
        feed(play, (struct input){.kind = IN_TIME});
}

static void one_call(struct play *play, struct fuzz_input *input)
{
    const uint8_t op = fuzz_u8(input);
    const uint32_t slot = op / 16 % CONNS;

    switch (op % 12) {
    case 0:
        connect_conn(play, slot);
        break;
    case 1:
        connect_conn(play, slot);
        join(play, slot, fuzz_u8(input));
        break;
    case 2:
        ready(play, slot, fuzz_u8(input));
        break;
    case 3:
    case 4:
        if (play->posts_count > 0)
            land(play, input);
        break;
    case 5:
        evaluated(play, slot, fuzz_u8(input));
        break;
    case 6:
        anything(play, slot, input);
        break;
    case 7:
        if (play->loans_count > 0)
            release(play, fuzz_u8(input) % play->loans_count);
        break;
    case 8:
        compute(play);
        break;
    case 9:
        pass_time(play, (uint64_t)fuzz_u16(input) * 1000000);
        break;
    case 10:
        close_conn(play, slot);
        break;
    case 11:
        if (fuzz_u8(input) == 1)
            feed(play, (struct input){.kind = IN_STOP});
        break;
    }
}

/* ---------- the run ---------- */

static struct nn_dataset *make_set(void)
{
    struct nn_dataset *data = NULL;
    uint8_t sample[2 + 4] = {0};
    const int err = nn_dataset_open(&data, SAMPLES, sizeof sample, NN_U8, 0);

    assert(err == 0);
    for (uint64_t id = 0; id < SAMPLES; id++) {
        sample[0] = (uint8_t)id;
        sample[2] = id % 2;
        nn_dataset_put(data, id, sample);
    }
    return data;
}

static void open_run(struct play *play, struct fuzz_input *input)
{
    static const char json[] =
        "{\"input\": [2], \"layers\": [{\"dense\": 2}], \"loss\": \"cross_entropy\"}";
    static struct nn_model *model;
    static struct nn_dataset *data;
    const uint8_t shape = fuzz_u8(input);
    struct coord_config config = {
        .run_id = RUN,
        .welcome = json, /* nobody reads it here */
        .welcome_len = sizeof json - 1,
        .schedule = {.samples = SAMPLES, .batch = 8, .leaf = 2, .epochs = 2},
        .optim = {.kind = NN_MOMENTUM, .lr = 0.1, .momentum = 0.9},
        .fingerprint = PRINT,
        .nodes = 1 + shape % 3,
        .wait_ns = 60000000000};
    struct nn_error error = {.key = ""};
    int err;

    if (!model && nn_model_open(&model, json, sizeof json - 1, &error) != NN_OK)
        abort();
    if (!data)
        data = make_set();
    config.model = model;
    config.train = data;
    config.test = (shape & 8) ? data : NULL;
    err = coord_open(&play->coord, &config);
    assert(err == 0);
    play->now = 1000000000;
    feed(play, (struct input){.kind = IN_TIME});
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static struct play play;
    struct fuzz_input input = {.at = bytes, .left = len};

    memset(&play, 0, sizeof play);
    open_run(&play, &input);
    for (int ops = 0; input.left > 0 && ops < OPS_MAX && !play.over; ops++)
        one_call(&play, &input);
    for (uint32_t slot = 0; slot < CONNS && !play.over; slot++)
        close_conn(&play, slot);
    while (play.job && !play.over)
        compute(&play);
    assert(play.over || play.loans_count == 0);
    coord_free(play.coord);
    return 0;
}
