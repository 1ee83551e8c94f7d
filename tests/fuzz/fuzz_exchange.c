/* SPDX-License-Identifier: MIT */
/* Three ranks run an exchange while the input reorders, alters, resizes and repeats their messages.
 * They stay inside their buffers and come to rest.  If it only reordered, all finish and agree. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz.h"
#include <tests/train/ranks.h>

enum { RANKS = 3, MESSAGE_MAX = 1024 };

static struct exchange_config draw_config(struct fuzz_input *input)
{
    static const uint32_t cuts[][RANKS + 1] = {{0, 1, 2, 3}, {0, 2, 3, 4}, {0, 1, 1, 2}};
    static const struct {
        enum strategy_kind kind;
        uint8_t exchange, count, period;
    } kinds[] = {{STRATEGY_SYNC, EXCHANGE_GRADIENTS, 2, 1},
                 {STRATEGY_LOCAL, EXCHANGE_DELTAS, 5, 2},
                 {STRATEGY_SSP, EXCHANGE_SERVERS, 6, 1},
                 {STRATEGY_AUTO, EXCHANGE_DELTAS, RANKS_STEPS, RANKS_STEPS / 3},
                 {STRATEGY_SYNC, EXCHANGE_ALL_REDUCE, 3, 0}};
    const uint8_t idx = fuzz_u8(input) % 5, codec = fuzz_u8(input) % CODEC_KINDS,
                  flags = fuzz_u8(input);
    const struct exchange_traits *traits = exchange_traits(kinds[idx].exchange);
    const struct route_group group = {
        .schedule = traits->has_servers ? ROUTE_MESH : (flags >> 3) % ROUTE_SCHEDULES};

    if (kinds[idx].exchange == EXCHANGE_ALL_REDUCE)
        return (struct exchange_config){.count = kinds[idx].count, .group = group, .cuts = cuts[2]};
    return (struct exchange_config){
        .settings = {.kind = kinds[idx].kind,
                     .codec = idx == 0 ? STRATEGY_CODEC_AUTO : codec,
                     .staleness = 1,
                     .keeps_inner = traits->has_rounds && flags & 2,
                     .overlap = traits->has_rounds && flags & 4,
                     .topk = 0.25},
        .mode = {.exchange = kinds[idx].exchange,
                 .codec = codec,
                 .workers = (uint16_t)cuts[flags & 1][RANKS],
                 .servers = (uint16_t)(traits->has_servers ? 1 + (flags >> 1 & 1) : 0),
                 .rule = (traits->has_servers || kinds[idx].kind == STRATEGY_AUTO) && flags & 4,
                 .batch_scale = 1,
                 .reset = true,
                 .period = kinds[idx].period},
        .count = kinds[idx].count,
        .group = group,
        .cuts = cuts[flags & 1]};
}

static struct mail *altered(const struct mail *mail, struct fuzz_input *input)
{
    uint8_t copy[MESSAGE_MAX] = {0};
    const size_t len = (mail->len ^ fuzz_u8(input)) % MESSAGE_MAX, at = fuzz_u8(input);
    const struct fuzz_input patch = fuzz_take(input, fuzz_u8(input) % 32);
    struct mail_queue queue = {NULL, NULL};

    assert(mail->len <= MESSAGE_MAX);
    memcpy(copy, mail->bytes, mail->len);
    memcpy(copy + at, patch.at, patch.left);
    if (!mail_add_copy(&queue, mail->rank, copy, len))
        abort();
    return queue.head;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    enum { DELAY = 1, REPLACE, REPEAT, OPS = 8 };
    struct fuzz_input input = {.at = bytes, .left = len};
    const struct exchange_config config = draw_config(&input);
    struct ranks ranks;
    bool is_intact = true;

    ranks_open(&ranks, RANKS);
    ranks_start(&ranks, &config);
    for (uint32_t rank = 0; rank < RANKS; rank++)
        ranks_settle(&ranks, rank);
    for (struct mail *mail; (mail = mail_pop(&ranks.network));) {
        const uint8_t op = fuzz_u8(&input) % OPS;

        if (op == REPLACE || op == REPEAT) {
            ranks_deliver(&ranks, altered(mail, &input));
            is_intact = false;
        }
        mail->next = NULL;
        if (op == REPLACE)
            free(mail);
        else if (op == DELAY || op == REPEAT)
            mail_move_all(&ranks.network, &(struct mail_queue){mail, mail});
        else
            ranks_deliver(&ranks, mail);
    }
    for (uint32_t rank = 0; is_intact && rank < RANKS; rank++) {
        assert(ranks.list[rank].exchange->outcome.status == EXCHANGE_DONE);
        assert(ranks_hash(&ranks, rank) == ranks_hash(&ranks, 0));
    }
    ranks_close(&ranks);
    return 0;
}
