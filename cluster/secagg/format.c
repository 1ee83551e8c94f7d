/* SPDX-License-Identifier: MIT */
#include "format.h"

#include <float.h>

static_assert(SECAGG_HEADER_LEN + sizeof(struct secagg_set) +
                      (size_t)SECAGG_CLIENTS_MAX * SECAGG_BOX_LEN <=
                  SECAGG_MESSAGE_MAX,
              "the longest request fits");

const char *secagg_strerror(int err)
{
    switch ((enum secagg_err)err) {
    case SECAGG_ENOMEM:
        return "out of memory";
    case SECAGG_EPARAMS:
        return "invalid parameters: a sum needs 2 to 255 nodes, a threshold above half of them, a "
               "positive clip and vectors of one length";
    case SECAGG_EMESSAGE:
        return "malformed message";
    case SECAGG_ESTALE:
        return "message of a different round or stage";
    case SECAGG_ETHRESHOLD:
        return "fewer nodes remain than the threshold";
    case SECAGG_EPOLICY:
        return "the threshold is below this node's minimum";
    case SECAGG_ESHARE:
        return "a key or secret share failed verification";
    case SECAGG_EWEIGHT:
        return "the sample count is 0 or above the round's limit";
    case SECAGG_EGROUP:
        return "the sum would hold only a part of a group";
    }
    return err == 0 ? "no error" : "unknown error";
}

size_t secagg_masked_len(uint64_t value_count)
{
    return SECAGG_HEADER_LEN + sizeof(struct secagg_totals) + value_count * sizeof(uint32_t);
}

bool secagg_wire_header(struct wire_cursor *c, enum secagg_direction direction,
                        struct secagg_header *header)
{
    uint32_t found = direction;

    wire_u64(c, &header->round);
    wire_u32(c, &header->idx);
    wire_narrow(c, &header->stage, 2);
    wire_narrow(c, &found, 2);
    return wire_check(c, found == direction && header->stage <= SECAGG_UNMASK);
}

/* Two disjoint groups must not both reach the threshold: each could reveal one of two secrets. */
bool secagg_params_are_valid(const struct secagg_params *params)
{
    if (params->client_count < 2 || params->client_count > SECAGG_CLIENTS_MAX)
        return false;
    if (params->threshold <= params->client_count / 2 || params->threshold > params->client_count)
        return false;
    if (params->weight_limit == 0 || params->weight_limit > UINT64_C(1) << DBL_MANT_DIG)
        return false;
    return params->value_count <= UINT32_MAX && params->clip >= FLT_MIN && params->clip <= FLT_MAX;
}

void secagg_wire_params(struct wire_cursor *c, struct secagg_params *params)
{
    wire_u64(c, &params->value_count);
    wire_u64(c, &params->weight_limit);
    wire_bytes(c, &params->clip, sizeof params->clip);
    wire_u32(c, &params->client_count);
    wire_u32(c, &params->threshold);
}

void secagg_context(const struct secagg_params *params, const uint8_t *roster, size_t roster_len,
                    uint8_t out[SECRET_LEN])
{
    uint8_t bytes[sizeof *params];
    struct wire_cursor w = wire_writer(bytes, sizeof bytes);
    struct secagg_params copy = *params;

    wire_u64(&w, &copy.round);
    secagg_wire_params(&w, &copy);
    secret_derive(NULL, "gradwire secagg 1", bytes, w.len, out);
    secret_derive(out, "roster", roster, roster_len, out);
}

bool secagg_pair_key(const uint8_t context[SECRET_LEN], uint32_t idx,
                     const uint8_t private_key[SECRET_LEN], uint32_t peer,
                     const uint8_t public_key[SECRET_LEN], uint8_t out[SECRET_LEN])
{
    uint8_t bytes[SECRET_LEN + 2];

    if (!secret_agree(private_key, public_key, out))
        return false;
    memcpy(bytes, context, SECRET_LEN);
    bytes[SECRET_LEN] = (uint8_t)(idx < peer ? idx : peer);
    bytes[SECRET_LEN + 1] = (uint8_t)(idx < peer ? peer : idx);
    secret_derive(out, "pair", bytes, sizeof bytes, out);
    return true;
}

void secagg_commit(const uint8_t self_seed[SECRET_LEN], uint8_t out[SECRET_LEN])
{
    secret_derive(self_seed, "commitment", "", 0, out);
}

void secagg_self_key(const uint8_t self_seed[SECRET_LEN], uint8_t out[SECRET_LEN])
{
    secret_derive(self_seed, "self mask", "", 0, out);
}

struct secagg_set secagg_set_below(uint32_t count)
{
    struct secagg_set set = {{0}};

    for (uint32_t idx = 0; idx < count; idx++)
        secagg_set_add(&set, idx);
    return set;
}

void secagg_set_add(struct secagg_set *set, uint32_t idx)
{
    assert(idx < SECAGG_CLIENTS_MAX);
    set->bits[idx / 8] |= (uint8_t)(1u << idx % 8);
}

bool secagg_set_has(const struct secagg_set *set, uint32_t idx)
{
    return idx < SECAGG_CLIENTS_MAX && (set->bits[idx / 8] >> idx % 8 & 1);
}

bool secagg_set_is_within(const struct secagg_set *set, const struct secagg_set *outer)
{
    for (size_t i = 0; i < sizeof set->bits; i++) {
        if (set->bits[i] & ~outer->bits[i])
            return false;
    }
    return true;
}

uint32_t secagg_set_count(const struct secagg_set *set)
{
    uint32_t count = 0;

    for (uint32_t idx = 0; idx < SECAGG_CLIENTS_MAX; idx++)
        count += secagg_set_has(set, idx);
    return count;
}
