/* SPDX-License-Identifier: MIT */
/*
 * Runs a round of secure aggregation among three clients.  For each message, the input decides
 * whether it is delivered, lost, repeated, altered or resized.  Unless a masked input was altered,
 * the round either aborts or gives the right totals.
 */
#include "fuzz.h"

#include <cluster/secagg/secagg.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { CLIENTS = 3, THRESHOLD = 2 };
enum fault { NONE, LOSE, REPEAT, ALTER, RESIZE, FAULTS };

struct round {
    struct fuzz_input script;
    struct secagg_server *server;
    struct secagg_client *clients[CLIENTS];
    bool may_be_wrong;
};

static enum fault apply_fault(struct fuzz_input *script, struct secagg_message *message)
{
    enum fault fault = (enum fault)(fuzz_u8(script) % FAULTS);

    if (fault == ALTER) {
        size_t at = fuzz_u8(script);
        struct fuzz_input patch = fuzz_take(script, fuzz_u8(script));

        for (size_t i = 0; i < patch.left; i++)
            message->bytes[(at + i) % message->len] = patch.at[i];
    } else if (fault == RESIZE) {
        message->len = fuzz_u16(script) % (2 * message->len);
    }
    return fault;
}

static void send_request(struct round *round, uint32_t idx, struct secagg_message *reply)
{
    struct secagg_client *client = round->clients[idx];
    struct secagg_input input = {(float[]){0.5f}, 1, {1u << idx}, false};
    struct secagg_message request = {0};
    enum fault fault;
    uint8_t *bytes;
    int err;

    secagg_server_request(round->server, idx, &request);
    fault = apply_fault(&round->script, &request);
    if (fault == LOSE)
        return;
    bytes = fuzz_copy(request.bytes, request.len);
    err = secagg_client_on_request(client, bytes, request.len, reply);
    assert(err == 0 || reply->len == 0);
    if (fault == REPEAT) {
        err = secagg_client_on_request(client, bytes, request.len, &request);
        assert(err == SECAGG_ESTALE);
    }
    if (secagg_client_mask(client, &input, reply->bytes) == 0)
        reply->len = secagg_masked_len(1);
    free(bytes);
}

static void send_reply(struct round *round, uint32_t idx, struct secagg_message *reply)
{
    enum fault fault = apply_fault(&round->script, reply);
    uint8_t *bytes;
    int err;

    if (fault == LOSE)
        return;
    bytes = fuzz_copy(reply->bytes, reply->len);
    err = secagg_server_on_reply(round->server, idx, bytes, reply->len);
    assert(secagg_server_is_waiting(round->server, idx) == (err != 0));
    if (err == 0 && fault == ALTER && secagg_server_stage(round->server) == SECAGG_INPUT)
        round->may_be_wrong = true;
    if (fault == REPEAT) {
        err = secagg_server_on_reply(round->server, idx, bytes, reply->len);
        assert(err != 0);
    }
    free(bytes);
}

static void finish(struct round *round)
{
    struct secagg_totals totals;
    float mean;

    if (secagg_server_finish(round->server, &mean, &totals) != 0 || round->may_be_wrong)
        return;
    assert(totals.weight >= THRESHOLD);
    for (uint32_t idx = 0; idx < CLIENTS; idx++)
        assert((totals.counters[0] >> idx & 1) == secagg_server_has_input(round->server, idx));
}

static void run_stage(struct round *round)
{
    for (uint32_t idx = 0; idx < CLIENTS; idx++) {
        struct secagg_message reply = {0};

        if (secagg_server_is_waiting(round->server, idx))
            send_request(round, idx, &reply);
        if (reply.len > 0)
            send_reply(round, idx, &reply);
    }
    if (secagg_server_stage(round->server) == SECAGG_UNMASK)
        finish(round);
    else
        (void)secagg_server_advance(round->server);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static const struct secagg_params params = {1, 1, CLIENTS, 1, CLIENTS, THRESHOLD};
    struct round round = {.script = {bytes, len}};
    int err = secagg_server_open(&round.server, &params);

    assert(err == 0);
    for (uint32_t idx = 0; idx < CLIENTS; idx++) {
        struct secagg_client_config config = {1, THRESHOLD, {(uint8_t)idx}};

        err = secagg_client_open(&round.clients[idx], &config);
        assert(err == 0);
    }
    while (secagg_server_stage(round.server) <= SECAGG_UNMASK)
        run_stage(&round);
    for (uint32_t idx = 0; idx < CLIENTS; idx++)
        secagg_client_close(round.clients[idx]);
    secagg_server_close(round.server);
    return 0;
}
