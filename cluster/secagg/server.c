/* SPDX-License-Identifier: MIT */
/* The server relays keys and encrypted shares, adds the masked inputs and removes the masks. */
#include "secagg.h"

#include "fixed.h"
#include "format.h"
#include "mask.h"
#include "shamir.h"

#include <stdlib.h>

/* What one client sent for, or about, a second one. */
struct cell {
    uint8_t box[SECAGG_BOX_LEN];
    uint8_t share[SECRET_LEN];
};

struct secagg_server {
    enum secagg_stage stage;
    struct secagg_params params;
    struct secagg_set replied[SECAGG_DONE]; /* by stage */
    struct secagg_keys keys[SECAGG_CLIENTS_MAX];
    uint8_t commitments[SECAGG_CLIENTS_MAX][SECRET_LEN];
    struct secagg_totals totals;
    uint32_t *sum;       /* (value_count) */
    struct cell cells[]; /* (sender, client_count) */
};

struct recovery {
    uint8_t context[SECRET_LEN];
    uint8_t holders[SECAGG_CLIENTS_MAX]; /* (threshold) */
    uint8_t factors[SECAGG_CLIENTS_MAX];
    uint8_t secret[SECRET_LEN];
    struct mask masks[SECAGG_CLIENTS_MAX];
    size_t mask_count;
};

static size_t cells_len(const struct secagg_params *params)
{
    return sizeof(struct cell) * params->client_count * params->client_count;
}

static size_t cell_idx(const struct secagg_server *server, uint32_t sender, uint32_t other)
{
    return (size_t)sender * server->params.client_count + other;
}

static bool has_replied(const struct secagg_server *server, enum secagg_stage stage, uint32_t idx)
{
    return secagg_set_has(&server->replied[stage], idx);
}

int secagg_server_open(struct secagg_server **out, const struct secagg_params *params)
{
    struct secagg_server *server;

    if (!secagg_params_are_valid(params))
        return SECAGG_EPARAMS;
    secret_init();
    server = calloc(1, sizeof *server + cells_len(params));
    if (!server)
        return SECAGG_ENOMEM;
    server->params = *params;
    server->sum = calloc(params->value_count ? params->value_count : 1, sizeof *server->sum);
    if (!server->sum) {
        free(server);
        return SECAGG_ENOMEM;
    }
    *out = server;
    return 0;
}

static int end(struct secagg_server *server, int err)
{
    secret_wipe(server->cells, cells_len(&server->params));
    server->stage = err ? SECAGG_ABORTED : SECAGG_DONE;
    return err;
}

void secagg_server_close(struct secagg_server *server)
{
    if (!server)
        return;
    secret_wipe(server->cells, cells_len(&server->params));
    free(server->sum);
    free(server);
}

enum secagg_stage secagg_server_stage(const struct secagg_server *server)
{
    return server->stage;
}

bool secagg_server_is_waiting(const struct secagg_server *server, uint32_t idx)
{
    if (server->stage > SECAGG_UNMASK || has_replied(server, server->stage, idx))
        return false;
    if (server->stage == SECAGG_KEYS)
        return idx < server->params.client_count;
    return has_replied(server, server->stage - 1, idx);
}

uint32_t secagg_server_reply_count(const struct secagg_server *server)
{
    return server->stage > SECAGG_UNMASK ? 0 : secagg_set_count(&server->replied[server->stage]);
}

static void write_roster(const struct secagg_server *server, struct wire_cursor *w)
{
    write_bytes(w, &server->replied[SECAGG_KEYS], sizeof(struct secagg_set));
    for (uint32_t idx = 0; idx < server->params.client_count; idx++) {
        if (has_replied(server, SECAGG_KEYS, idx))
            write_bytes(w, &server->keys[idx], sizeof server->keys[idx]);
    }
}

static void write_boxes(const struct secagg_server *server, uint32_t to, struct wire_cursor *w)
{
    write_bytes(w, &server->replied[SECAGG_SHARES], sizeof(struct secagg_set));
    for (uint32_t from = 0; from < server->params.client_count; from++) {
        if (from != to && has_replied(server, SECAGG_SHARES, from))
            write_bytes(w, server->cells[cell_idx(server, from, to)].box, SECAGG_BOX_LEN);
    }
}

void secagg_server_request(const struct secagg_server *server, uint32_t idx,
                           struct secagg_message *request)
{
    struct wire_cursor w = wire_writer(request->bytes, sizeof request->bytes);
    struct secagg_params params = server->params;

    assert(secagg_server_is_waiting(server, idx));
    secagg_wire_header(&w, SECAGG_REQUEST,
                       &(struct secagg_header){server->params.round, idx, server->stage});
    if (server->stage == SECAGG_KEYS)
        secagg_wire_params(&w, &params);
    else if (server->stage == SECAGG_SHARES)
        write_roster(server, &w);
    else if (server->stage == SECAGG_INPUT)
        write_boxes(server, idx, &w);
    else
        write_bytes(&w, &server->replied[SECAGG_INPUT], sizeof(struct secagg_set));
    request->len = w.len;
}

static size_t reply_len(const struct secagg_server *server)
{
    const size_t key_count = secagg_set_count(&server->replied[SECAGG_KEYS]);
    const size_t share_count = secagg_set_count(&server->replied[SECAGG_SHARES]);

    if (server->stage == SECAGG_KEYS)
        return SECAGG_HEADER_LEN + sizeof(struct secagg_keys) + SECRET_LEN;
    if (server->stage == SECAGG_SHARES)
        return SECAGG_HEADER_LEN + (key_count - 1) * SECAGG_BOX_LEN;
    if (server->stage == SECAGG_INPUT)
        return secagg_masked_len(server->params.value_count);
    return SECAGG_HEADER_LEN + share_count * SECRET_LEN;
}

int secagg_server_check_reply(const struct secagg_server *server, uint32_t idx, const void *reply,
                              size_t len)
{
    struct wire_cursor r = wire_reader(reply, len);
    struct secagg_header header;

    if (!secagg_wire_header(&r, SECAGG_REPLY, &header))
        return SECAGG_EMESSAGE;
    if (header.round != server->params.round || header.stage != server->stage ||
        !secagg_server_is_waiting(server, idx))
        return SECAGG_ESTALE;
    return header.idx == idx && len == reply_len(server) ? 0 : SECAGG_EMESSAGE;
}

static void on_keys(struct secagg_server *server, uint32_t from, struct wire_cursor *r)
{
    read_into(r, &server->keys[from], sizeof server->keys[from]);
    read_into(r, server->commitments[from], SECRET_LEN);
}

static void on_boxes(struct secagg_server *server, uint32_t from, struct wire_cursor *r)
{
    for (uint32_t to = 0; to < server->params.client_count; to++) {
        if (to != from && has_replied(server, SECAGG_KEYS, to))
            read_into(r, server->cells[cell_idx(server, from, to)].box, SECAGG_BOX_LEN);
    }
}

static void on_input(struct secagg_server *server, struct wire_cursor *r)
{
    const uint8_t *words = read_bytes(r, server->params.value_count * sizeof *server->sum);
    const uint8_t *totals = read_bytes(r, sizeof server->totals);

    mask_add_words(server->sum, words, server->params.value_count);
    mask_add_totals(&server->totals, totals);
}

static void on_shares(struct secagg_server *server, uint32_t from, struct wire_cursor *r)
{
    for (uint32_t owner = 0; owner < server->params.client_count; owner++) {
        if (has_replied(server, SECAGG_SHARES, owner))
            read_into(r, server->cells[cell_idx(server, from, owner)].share, SECRET_LEN);
    }
}

int secagg_server_on_reply(struct secagg_server *server, uint32_t idx, const void *reply,
                           size_t len)
{
    const int err = secagg_server_check_reply(server, idx, reply, len);
    struct wire_cursor r = wire_reader(reply, len);

    if (err)
        return err;
    read_bytes(&r, SECAGG_HEADER_LEN);
    if (server->stage == SECAGG_KEYS)
        on_keys(server, idx, &r);
    else if (server->stage == SECAGG_SHARES)
        on_boxes(server, idx, &r);
    else if (server->stage == SECAGG_INPUT)
        on_input(server, &r);
    else
        on_shares(server, idx, &r);
    assert(read_done(&r));
    secagg_set_add(&server->replied[server->stage], idx);
    return 0;
}

int secagg_server_advance(struct secagg_server *server)
{
    assert(server->stage < SECAGG_UNMASK);
    if (secagg_server_reply_count(server) < server->params.threshold)
        return end(server, SECAGG_ETHRESHOLD);
    server->stage++;
    return 0;
}

static void recovery_init(struct recovery *recovery, const struct secagg_server *server)
{
    uint8_t roster[SECAGG_MESSAGE_MAX];
    struct wire_cursor w = wire_writer(roster, sizeof roster);
    uint32_t count = 0;

    memset(recovery, 0, sizeof *recovery);
    write_roster(server, &w);
    secagg_context(&server->params, roster, w.len, recovery->context);
    for (uint32_t idx = 0; count < server->params.threshold; idx++) {
        if (has_replied(server, SECAGG_UNMASK, idx))
            recovery->holders[count++] = (uint8_t)idx;
    }
    shamir_factors(recovery->holders, count, recovery->factors);
}

static bool recover_self_mask(const struct secagg_server *server, uint32_t owner,
                              struct recovery *recovery)
{
    struct mask *mask = &recovery->masks[recovery->mask_count++];
    uint8_t commitment[SECRET_LEN];

    mask->is_negative = true;
    secagg_self_key(recovery->secret, mask->key);
    secagg_commit(recovery->secret, commitment);
    return memcmp(commitment, server->commitments[owner], SECRET_LEN) == 0;
}

/* The masks with which the missing input would have cancelled those of the others. */
static bool recover_pair_masks(const struct secagg_server *server, uint32_t owner,
                               struct recovery *recovery)
{
    uint8_t public_key[SECRET_LEN];

    secret_public(recovery->secret, public_key);
    if (memcmp(public_key, server->keys[owner].mask, SECRET_LEN) != 0)
        return false;
    for (uint32_t peer = 0; peer < server->params.client_count; peer++) {
        struct mask *mask;

        if (!secagg_server_has_input(server, peer))
            continue;
        mask = &recovery->masks[recovery->mask_count++];
        mask->is_negative = owner > peer;
        if (!secagg_pair_key(recovery->context, owner, recovery->secret, peer,
                             server->keys[peer].mask, mask->key))
            return false;
    }
    return true;
}

static bool remove_masks_of(struct secagg_server *server, uint32_t owner, struct recovery *recovery)
{
    memset(recovery->secret, 0, SECRET_LEN);
    for (uint32_t i = 0; i < server->params.threshold; i++) {
        shamir_add(recovery->secret, recovery->factors[i],
                   server->cells[cell_idx(server, recovery->holders[i], owner)].share);
    }
    recovery->mask_count = 0;
    if (secagg_server_has_input(server, owner) ? !recover_self_mask(server, owner, recovery)
                                               : !recover_pair_masks(server, owner, recovery))
        return false;
    mask_words(recovery->masks, recovery->mask_count, 0, server->sum, server->params.value_count);
    mask_totals(recovery->masks, recovery->mask_count, &server->totals);
    return true;
}

int secagg_server_finish(struct secagg_server *server, float *mean, struct secagg_totals *totals)
{
    struct recovery recovery;
    bool is_verified = true;

    assert(server->stage == SECAGG_UNMASK);
    if (secagg_server_reply_count(server) < server->params.threshold)
        return end(server, SECAGG_ETHRESHOLD);
    recovery_init(&recovery, server);
    for (uint32_t owner = 0; is_verified && owner < server->params.client_count; owner++) {
        if (has_replied(server, SECAGG_SHARES, owner))
            is_verified = remove_masks_of(server, owner, &recovery);
    }
    secret_wipe(&recovery, sizeof recovery);
    if (!is_verified)
        return end(server, SECAGG_ESHARE);
    if (server->totals.weight == 0 || server->totals.weight > server->params.weight_limit)
        return end(server, SECAGG_EWEIGHT);
    fixed_mean(&server->params, server->totals.weight, server->sum, mean);
    *totals = server->totals;
    return end(server, 0);
}

bool secagg_server_has_input(const struct secagg_server *server, uint32_t idx)
{
    return has_replied(server, SECAGG_INPUT, idx);
}

const uint32_t *secagg_server_sum(const struct secagg_server *server)
{
    assert(server->stage == SECAGG_DONE);
    return server->sum;
}
