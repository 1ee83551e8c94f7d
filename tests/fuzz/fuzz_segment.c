/* SPDX-License-Identifier: MIT */
/* Two ranks run a segment while the input reorders, alters, resizes and repeats their mail.  They
 * stay inside their buffers and come to rest.  If it was only reordered, both finish and agree. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"
#include <train/segment/segment.h>

enum { RANKS = 2, STEPS = 24, BATCH = 4, INPUTS = 3, STATE_MAX = 256, BODY_BYTES = 1024 };

static const struct nn_optim momentum = {.kind = NN_MOMENTUM, .lr = 0.01, .momentum = 0.5};
static float state[STATE_MAX];

/* batch_norm's running statistics follow the encoded values. */
static struct leaves *open_leaves(void)
{
    static const char json[] = "{\"input\":[3],\"layers\":[{\"dense\":4},\"batch_norm\",{\"dense\":"
                               "2}],\"loss\":\"cross_entropy\"}";
    const struct schedule schedule = {
        .samples = STEPS * BATCH - 1, .batch = BATCH, .leaf = BATCH, .epochs = 1};
    struct nn_model *model;
    struct nn_dataset *data;
    struct leaves *leaves;
    struct nn_error error;

    if (nn_model_open(&model, json, strlen(json), &error) < 0 ||
        nn_dataset_open(&data, schedule.samples, nn_sample_bytes(INPUTS, NN_U8, 0), NN_U8, 0) < 0)
        abort();
    for (uint64_t id = 0; id < schedule.samples; id++)
        nn_dataset_put(data, id, (uint8_t[INPUTS + 4]){(uint8_t)id, (uint8_t)(id * 37), 9, id % 2});
    nn_model_init(model, 1, state);
    const struct leaves_config config = {.model = model,
                                         .train = data,
                                         .schedule = schedule,
                                         .normalize = {0.01, 0, 1},
                                         .optim = momentum,
                                         .threads = 1};

    if (leaves_open(&leaves, &config, &error) < 0)
        abort();
    return leaves;
}

static struct segment_config draw_config(struct fuzz_input *input)
{
    static const uint32_t cuts[2][RANKS + 1] = {{0, 1, 2}, {0, 2, 3}};
    static const struct {
        enum strategy_kind kind;
        uint8_t exchange, count, period;
    } kinds[] = {{STRATEGY_SYNC, EXCHANGE_GRADIENTS, 2, 1},
                 {STRATEGY_LOCAL, EXCHANGE_DELTAS, 5, 2},
                 {STRATEGY_SSP, EXCHANGE_SERVERS, 6, 1},
                 {STRATEGY_AUTO, EXCHANGE_DELTAS, STEPS, STEPS / 3}};
    const uint8_t idx = fuzz_u8(input) % 4, codec = fuzz_u8(input) % CODEC_KINDS,
                  flags = fuzz_u8(input);
    const bool is_local = kinds[idx].exchange == EXCHANGE_DELTAS;

    return (struct segment_config){
        .settings = {.kind = kinds[idx].kind,
                     .codec = codec,
                     .staleness = 1,
                     .keeps_inner = is_local && flags & 2,
                     .overlap = is_local && flags & 4,
                     .topk = 0.25},
        .mode = {.exchange = kinds[idx].exchange,
                 .codec = codec,
                 .workers = (uint8_t)cuts[flags & 1][RANKS],
                 .servers =
                     (uint8_t)(kinds[idx].exchange == EXCHANGE_SERVERS ? 1 + (flags >> 1 & 1) : 0),
                 .batch_scale = 1,
                 .reset = true,
                 .period = kinds[idx].period},
        .update = momentum,
        .count = kinds[idx].count,
        .size = RANKS,
        .cuts = cuts[flags & 1],
        .state = state,
        .has_all_samples = true};
}

static struct mail *altered(const struct mail *mail, struct fuzz_input *input)
{
    struct {
        struct mail_header header;
        uint8_t body[BODY_BYTES];
    } copy = {.header = mail->header};
    const size_t len = (mail->len ^ fuzz_u8(input)) % BODY_BYTES, at = fuzz_u8(input);
    const struct fuzz_input patch = fuzz_take(input, fuzz_u8(input) % 32);

    assert(mail->len <= BODY_BYTES);
    memcpy(copy.body, mail->body, mail->len);
    memcpy((uint8_t *)&copy + at, patch.at, patch.left);
    return mail_new(&copy.header, copy.body, len);
}

static void run(struct segment *segment, struct mail_queue *network)
{
    segment_advance(segment);
    while (segment->outcome == SEGMENT_RUNNING && segment->ready > 0) {
        segment_compute(segment, segment->ready);
        segment->elapsed_ns = segment->compute_ns = segment->samples * (1 + segment->config.rank);
        segment_advance(segment);
    }
    mail_move_all(network, &segment->outbox);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    enum { DELAY = 1, REPLACE, REPEAT, OPS = 8 };
    static struct leaves *leaves;
    struct fuzz_input input = {.at = bytes, .left = len};
    struct segment_config config = draw_config(&input);
    struct segment ranks[RANKS];
    struct mail_queue network = {NULL, NULL};
    bool is_intact = true;

    config.leaves = leaves = leaves ? leaves : open_leaves();
    for (; config.rank < RANKS; config.rank++) {
        segment_open(&ranks[config.rank], &config);
        run(&ranks[config.rank], &network);
    }
    for (struct mail *mail; (mail = mail_pop(&network));) {
        const uint8_t op = fuzz_u8(&input) % OPS;

        assert(mail->rank < RANKS);
        struct segment *to = &ranks[mail->rank];

        if (op == REPLACE || op == REPEAT) {
            mail_push(&to->inbox, altered(mail, &input));
            is_intact = false;
        }
        if (op == REPLACE)
            free(mail);
        else
            mail_push(op == DELAY || op == REPEAT ? &network : &to->inbox, mail);
        run(to, &network);
    }
    if (is_intact) {
        assert(ranks[0].outcome == SEGMENT_DONE);
        assert(ranks[1].outcome == SEGMENT_DONE);
        assert(memcmp(ranks[0].state, ranks[1].state, ranks[0].state_floats * sizeof(float)) == 0);
        assert(ranks[0].samples + ranks[1].samples ==
               config.count * BATCH - (config.count == STEPS));
    }
    for (uint32_t rank = 0; rank < RANKS; rank++)
        segment_close(&ranks[rank]);
    return 0;
}
