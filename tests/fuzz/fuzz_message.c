/* SPDX-License-Identifier: MIT */
/*
 * Messages of the cluster: a header, then the body that its kind promises.  What can be read can be
 * written, and reads as the same.
 */
#include "fuzz.h"

#include <cluster/proto/blocks.h>
#include <cluster/proto/body.h>
#include <cluster/proto/message.h>
#include <cluster/proto/metrics.h>
#include <cluster/proto/panels.h>
#include <cluster/proto/training.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static uint8_t encoded[BODY_MAX];

static void try_join(const uint8_t *body, size_t len)
{
    struct body_join join;
    bool right;

    if (!body_join_decode(&join, body, len))
        return;
    assert(body_name_ok(join.name));
    len = body_join_encode(&join, encoded);
    right = body_join_decode(&join, encoded, len);
    assert(right);
}

static void try_welcome(const struct message *head, const uint8_t *body, size_t len)
{
    struct body_welcome welcome;
    struct block_welcome product;
    bool right;

    if (head->aux == PURPOSE_PRODUCT) {
        if (!block_welcome_decode(&product, body, len))
            return;
        len = block_welcome_encode(&product, encoded);
        assert(memcmp(encoded, body, len) == 0);
    } else if (body_welcome_decode(&welcome, body, len)) {
        assert(welcome.batch >= 1 && welcome.leaf >= 1 && welcome.eval_leaf >= 1);
        assert(welcome.model_len <= BODY_MODEL_MAX);
        len = body_welcome_encode(&welcome, encoded);
        right = body_welcome_decode(&welcome, encoded, len);
        assert(right);
    }
}

static void try_training(const struct message *head, const uint8_t *body, size_t len)
{
    struct wire_cursor w = wire_writer(encoded, TRAINING_BODY_MAX);
    struct route_ranks peers;
    struct status status;
    struct view view;
    struct metrics metrics;

    if (head->kind == MSG_METRICS && metrics_decode(&metrics, body, len)) {
        /* A NaN may change its bits, so only the length must be the same. */
        const size_t encoded_len = metrics_encode(&metrics, encoded);

        assert(encoded_len == len);
        return;
    }
    if (head->kind == MSG_VIEW && view_decode(&view, body, len)) {
        route_peers(&view.group, &peers);
        wire_view(&w, &view);
    } else if (head->kind == MSG_STATUS && status_decode(&status, body, len)) {
        wire_status(&w, &status);
    } else {
        return;
    }
    assert(w.len == len && memcmp(encoded, body, len) == 0);
}

static void try_feed(const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len), w = wire_writer(encoded, TRAINING_BODY_MAX);
    struct feed_request request = {0};

    wire_feed_request(&r, &request);
    if (!read_done(&r))
        return;
    wire_feed_request(&w, &request);
    assert(w.len == len && memcmp(encoded, body, len) == 0);
}

static void try_matrix(const struct message *head, const uint8_t *body, size_t len)
{
    struct panel_chunk chunk;
    struct panel_peers peers;
    struct block block;
    size_t encoded_len = PANEL_CHUNK_HEADER;

    if (head->kind == MSG_CHUNK && panel_chunk_decode(&chunk, body, len))
        panel_chunk_encode(&chunk, encoded);
    else if (head->kind == MSG_PEERS && panel_peers_decode(&peers, body, len))
        encoded_len = panel_peers_encode(&peers, encoded);
    else if (head->kind == MSG_BLOCK && block_decode(&block, body, len))
        encoded_len = block_encode(&block, encoded);
    else
        return;
    assert(encoded_len <= len);
    assert(memcmp(encoded, body, encoded_len) == 0);
}

static void try_small(const struct message *head, const uint8_t *body, size_t len)
{
    struct body_ready ready;

    char text[BODY_TEXT_MAX];

    if (head->kind == MSG_REFUSE && body_refuse_decode(text, body, len))
        assert(memchr(text, '\0', sizeof text) && !strchr(text, '\n'));
    if (head->kind == MSG_READY && body_ready_decode(&ready, body, len)) {
        len = body_ready_encode(&ready, encoded);
        assert(memcmp(encoded, body, len) == 0);
    }
    if (head->kind == MSG_EVALUATED && body_evaluated_ok(head->count, len)) {
        for (uint32_t i = 0; i < head->count; i++)
            assert(body_evaluated_get(body, i).correct <= UINT32_MAX);
    }
}

static void try_body(const struct message *head, const uint8_t *body, size_t len)
{
    if (head->kind == MSG_JOIN)
        try_join(body, len);
    else if (head->kind == MSG_WELCOME)
        try_welcome(head, body, len);
    else if (head->kind == MSG_VIEW || head->kind == MSG_STATUS || head->kind == MSG_METRICS)
        try_training(head, body, len);
    else if (head->kind == MSG_FEED)
        try_feed(body, len);
    else if (head->kind == MSG_CHUNK || head->kind == MSG_PEERS || head->kind == MSG_BLOCK)
        try_matrix(head, body, len);
    else
        try_small(head, body, len);
}

static void try_header(const struct message *head, const uint8_t *bytes)
{
    uint8_t again[MESSAGE_HEADER];

    assert(head->kind > 0 && head->kind < MSG_KIND_END);
    assert(message_name(head->kind)[0] != '\0');
    message_encode(head, again);
    assert(memcmp(again, bytes, MESSAGE_HEADER) == 0);
}

static void store_length(uint8_t *header, size_t len)
{
    for (unsigned i = 0; i < 4; i++)
        header[4 + i] = (uint8_t)(len >> 8 * i);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    uint8_t *copy = fuzz_copy(bytes, len);
    struct message head;

    /* The length follows the input, so that every mutation may grow or shrink the body. */
    if (len >= MESSAGE_HEADER && copy[2] == 0)
        store_length(copy, len - MESSAGE_HEADER);
    if (len >= MESSAGE_HEADER && message_decode(&head, copy, len)) {
        try_header(&head, copy);
        try_body(&head, copy + MESSAGE_HEADER, len - MESSAGE_HEADER);
    }
    free(copy);
    return 0;
}
