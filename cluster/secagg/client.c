/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: The client does not rely on the server to keep the rules.  Each list of clients must
 * include this one, lie within the previous list and reach the threshold.  Each stage is answered
 * once, and the last answer holds one share per peer, after which all secrets are wiped.
 */
#include "secagg.h"

#include "fixed.h"
#include "format.h"
#include "mask.h"
#include "shamir.h"

#include <stdlib.h>

static_assert((int)SECAGG_SEED_LEN == SECRET_LEN, "a seed is a key");
static_assert((int)SECAGG_CLIENTS_MAX <= SHAMIR_HOLDERS_MAX, "every client holds a share");

/* Together these would unmask the input, so they are wiped as soon as it is masked. */
struct own_secrets {
    struct secagg_keys keys;
    uint8_t self_seed[SECRET_LEN];
    struct secagg_shares coins;
    struct mask noise; /* for a void input; never shared */
    uint8_t box_keys[SECAGG_CLIENTS_MAX][SECRET_LEN];
    struct mask masks[SECAGG_CLIENTS_MAX];
};

struct secagg_client {
    enum secagg_stage stage;
    struct secagg_params params;
    uint32_t threshold_min;
    uint32_t idx;
    uint32_t mask_count; /* 0 until the third request */
    struct secagg_set members;
    uint32_t label_count, group_size; /* 0: there are no groups */
    uint8_t labels[SECAGG_CLIENTS_MAX];
    uint8_t context[SECRET_LEN];
    struct secagg_keys public_keys[SECAGG_CLIENTS_MAX];
    struct own_secrets own;
    struct secagg_shares held[SECAGG_CLIENTS_MAX];
};

void secagg_next_seed(uint8_t state[SECAGG_SEED_LEN], uint8_t seed[SECAGG_SEED_LEN])
{
    secret_init();
    secret_derive(state, "client seed", "", 0, seed);
    secret_derive(state, "next state", "", 0, state);
}

int secagg_client_open(struct secagg_client **out, struct secagg_client_config *config)
{
    struct secagg_client *client = calloc(1, sizeof *client);

    secret_init();
    if (client) {
        client->params.value_count = config->value_count;
        client->threshold_min = config->threshold_min;
        secret_derive(config->seed, "box key", "", 0, client->own.keys.box);
        secret_derive(config->seed, "mask key", "", 0, client->own.keys.mask);
        secret_derive(config->seed, "self seed", "", 0, client->own.self_seed);
        secret_derive(config->seed, "mask key coins", "", 0, client->own.coins.mask_key);
        secret_derive(config->seed, "self seed coins", "", 0, client->own.coins.self_seed);
        secret_derive(config->seed, "noise", "", 0, client->own.noise.key);
        *out = client;
    }
    secret_wipe(config->seed, sizeof config->seed);
    return client ? 0 : SECAGG_ENOMEM;
}

static void end(struct secagg_client *client, enum secagg_stage stage)
{
    secret_wipe(&client->own, sizeof client->own);
    secret_wipe(client->held, sizeof client->held);
    client->stage = stage;
}

void secagg_client_close(struct secagg_client *client)
{
    if (client)
        end(client, SECAGG_ABORTED);
    free(client);
}

void secagg_client_set_groups(struct secagg_client *client, const uint8_t *labels, uint32_t count,
                              uint32_t own_size)
{
    assert(client->stage == SECAGG_KEYS);
    assert(count <= SECAGG_CLIENTS_MAX);
    assert(own_size > 0);
    memcpy(client->labels, labels, count);
    client->label_count = count;
    client->group_size = own_size;
}

static bool groups_fit(const struct secagg_client *client, uint32_t own_idx, uint32_t count)
{
    uint32_t size = 0;

    for (uint32_t idx = 0; idx < client->label_count; idx++)
        size += client->labels[idx] == client->labels[own_idx];
    return client->group_size == 0 || (count == client->label_count && size == client->group_size);
}

static bool splits_a_group(const struct secagg_client *client, const struct secagg_set *set)
{
    for (uint32_t idx = 0; idx < client->label_count; idx++) {
        if (secagg_set_has(set, idx) != secagg_set_has(set, client->labels[idx]))
            return true;
    }
    return false;
}

static bool is_peer(const struct secagg_client *client, uint32_t idx)
{
    return idx != client->idx && secagg_set_has(&client->members, idx);
}

static void write_header(const struct secagg_client *client, struct wire_cursor *w)
{
    secagg_wire_header(w, SECAGG_REPLY,
                       &(struct secagg_header){client->params.round, client->idx, client->stage});
}

static int read_members(struct secagg_client *client, struct wire_cursor *r)
{
    struct secagg_set set;

    read_into(r, &set, sizeof set);
    if (!secagg_set_has(&set, client->idx) || !secagg_set_is_within(&set, &client->members))
        return SECAGG_EMESSAGE;
    if (secagg_set_count(&set) < client->params.threshold)
        return SECAGG_ETHRESHOLD;
    if (splits_a_group(client, &set))
        return SECAGG_EGROUP;
    client->members = set;
    return 0;
}

static int on_params(struct secagg_client *client, struct secagg_header header,
                     struct wire_cursor *r, struct wire_cursor *w)
{
    struct secagg_params params = {.round = header.round};
    struct secagg_keys keys;
    uint8_t commitment[SECRET_LEN];

    secagg_wire_params(r, &params);
    if (!read_done(r) || header.idx >= params.client_count)
        return SECAGG_EMESSAGE;
    if (!secagg_params_are_valid(&params) || params.value_count != client->params.value_count)
        return SECAGG_EPARAMS;
    if (params.threshold < client->threshold_min)
        return SECAGG_EPOLICY;
    if (!groups_fit(client, header.idx, params.client_count))
        return SECAGG_EGROUP;
    client->params = params;
    client->idx = header.idx;
    client->members = secagg_set_below(params.client_count);
    secret_public(client->own.keys.box, keys.box);
    secret_public(client->own.keys.mask, keys.mask);
    secagg_commit(client->own.self_seed, commitment);
    client->public_keys[client->idx] = keys;
    write_header(client, w);
    write_bytes(w, &keys, sizeof keys);
    write_bytes(w, commitment, sizeof commitment);
    client->stage = SECAGG_SHARES;
    return 0;
}

static int read_roster(struct secagg_client *client, struct wire_cursor *r)
{
    struct secagg_keys own = client->public_keys[client->idx];
    int err = read_members(client, r);

    if (err)
        return err;
    for (uint32_t idx = 0; idx < client->params.client_count; idx++) {
        if (secagg_set_has(&client->members, idx))
            read_into(r, &client->public_keys[idx], sizeof own);
    }
    if (!read_done(r) || memcmp(&own, &client->public_keys[client->idx], sizeof own) != 0)
        return SECAGG_EMESSAGE;
    return 0;
}

static void write_boxes(struct secagg_client *client, struct wire_cursor *w)
{
    const struct own_secrets *own = &client->own;
    struct shamir_polynomial mask_key, self_seed;
    struct secagg_shares shares;
    uint8_t box[SECAGG_BOX_LEN];

    shamir_init(&mask_key, client->params.threshold, own->keys.mask, own->coins.mask_key);
    shamir_init(&self_seed, client->params.threshold, own->self_seed, own->coins.self_seed);
    shamir_share(&self_seed, client->idx, client->held[client->idx].self_seed);
    for (uint32_t idx = 0; idx < client->params.client_count; idx++) {
        if (!is_peer(client, idx))
            continue;
        shamir_share(&mask_key, idx, shares.mask_key);
        shamir_share(&self_seed, idx, shares.self_seed);
        secret_seal(own->box_keys[idx], client->idx, &shares, sizeof shares, box);
        write_bytes(w, box, sizeof box);
    }
    secret_wipe(&mask_key, sizeof mask_key);
    secret_wipe(&self_seed, sizeof self_seed);
    secret_wipe(&shares, sizeof shares);
}

static int on_roster(struct secagg_client *client, struct wire_cursor *r, struct wire_cursor *w)
{
    struct wire_cursor roster = *r;
    int err = read_roster(client, r);

    if (err)
        return err;
    secagg_context(&client->params, roster.next, roster.left, client->context);
    for (uint32_t idx = 0; idx < client->params.client_count; idx++) {
        if (is_peer(client, idx) &&
            !secagg_pair_key(client->context, client->idx, client->own.keys.box, idx,
                             client->public_keys[idx].box, client->own.box_keys[idx]))
            return SECAGG_ESHARE;
    }
    write_header(client, w);
    write_boxes(client, w);
    client->stage = SECAGG_INPUT;
    return 0;
}

static int on_boxes(struct secagg_client *client, struct wire_cursor *r)
{
    struct own_secrets *own = &client->own;
    int err = read_members(client, r);

    if (err)
        return err;
    if (r->left != (size_t)(secagg_set_count(&client->members) - 1) * SECAGG_BOX_LEN)
        return SECAGG_EMESSAGE;
    secagg_self_key(own->self_seed, own->masks[client->mask_count++].key);
    for (uint32_t idx = 0; idx < client->params.client_count; idx++) {
        struct mask *mask;

        if (!is_peer(client, idx))
            continue;
        mask = &own->masks[client->mask_count++];
        mask->is_negative = client->idx > idx;
        if (!secret_unseal(own->box_keys[idx], idx, read_bytes(r, SECAGG_BOX_LEN),
                           &client->held[idx], sizeof client->held[idx]) ||
            !secagg_pair_key(client->context, client->idx, own->keys.mask, idx,
                             client->public_keys[idx].mask, mask->key))
            return SECAGG_ESHARE;
    }
    return 0;
}

static int on_survivors(struct secagg_client *client, struct wire_cursor *r, struct wire_cursor *w)
{
    struct secagg_set sharers = client->members;
    int err = read_members(client, r);

    if (err)
        return err;
    if (!read_done(r))
        return SECAGG_EMESSAGE;
    write_header(client, w);
    for (uint32_t idx = 0; idx < client->params.client_count; idx++) {
        if (secagg_set_has(&client->members, idx))
            write_bytes(w, client->held[idx].self_seed, SECRET_LEN);
        else if (secagg_set_has(&sharers, idx))
            write_bytes(w, client->held[idx].mask_key, SECRET_LEN);
    }
    end(client, SECAGG_DONE);
    return 0;
}

static int answer(struct secagg_client *client, struct wire_cursor *r, struct wire_cursor *w)
{
    struct secagg_header header;

    if (!secagg_wire_header(r, SECAGG_REQUEST, &header))
        return SECAGG_EMESSAGE;
    if (header.stage != client->stage || secagg_client_needs_input(client))
        return SECAGG_ESTALE;
    if (client->stage == SECAGG_KEYS)
        return on_params(client, header, r, w);
    if (header.round != client->params.round)
        return SECAGG_ESTALE;
    if (header.idx != client->idx)
        return SECAGG_EMESSAGE;
    if (client->stage == SECAGG_SHARES)
        return on_roster(client, r, w);
    return client->stage == SECAGG_INPUT ? on_boxes(client, r) : on_survivors(client, r, w);
}

int secagg_client_on_request(struct secagg_client *client, const void *request, size_t len,
                             struct secagg_message *reply)
{
    struct wire_cursor r = wire_reader(request, len);
    struct wire_cursor w = wire_writer(reply->bytes, sizeof reply->bytes);
    int err = answer(client, &r, &w);

    assert(err == 0 || w.len == 0);
    if (err && err != SECAGG_ESTALE)
        end(client, SECAGG_ABORTED);
    reply->len = w.len;
    return err;
}

enum secagg_stage secagg_client_stage(const struct secagg_client *client)
{
    return client->stage;
}

bool secagg_client_needs_input(const struct secagg_client *client)
{
    return client->stage == SECAGG_INPUT && client->mask_count > 0;
}

int secagg_client_mask(struct secagg_client *client, const struct secagg_input *input, void *masked)
{
    size_t count = client->params.value_count;
    struct wire_cursor w = wire_writer(masked, secagg_masked_len(count));
    struct secagg_totals totals = {.weight = input->weight};
    uint32_t tile[MASK_TILE];

    if (!secagg_client_needs_input(client))
        return SECAGG_ESTALE;
    if (input->weight == 0 || input->weight > client->params.weight_limit) {
        end(client, SECAGG_ABORTED);
        return SECAGG_EWEIGHT;
    }
    write_header(client, &w);
    for (size_t at = 0; at < count; at += MASK_TILE) {
        size_t part = count - at < MASK_TILE ? count - at : MASK_TILE;

        fixed_encode(&client->params, input->weight, input->values + at, part, tile, &totals);
        mask_words(client->own.masks, client->mask_count, at, tile, part);
        if (input->is_void)
            mask_words(&client->own.noise, 1, at, tile, part);
        write_bytes(&w, tile, part * sizeof *tile);
    }
    memcpy(totals.counters, input->counters, sizeof totals.counters);
    mask_totals(client->own.masks, client->mask_count, &totals);
    write_bytes(&w, &totals, sizeof totals);
    secret_wipe(&client->own, sizeof client->own);
    client->stage = SECAGG_UNMASK;
    return 0;
}
