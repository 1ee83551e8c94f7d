/* SPDX-License-Identifier: MIT */
#include <node/train/constants.h>

#include <cluster/proto/body.h>
#include <nn/tuning.h>

#include <assert.h>

/* Preparing reports a malformed one. */
static struct body_welcome read_welcome(const struct input *input)
{
    struct body_welcome welcome = {0};

    body_welcome_decode(&welcome, input->body, input->body_len);
    return welcome;
}

bool constants_are_replaced_by(const struct constants *constants, const struct input *input)
{
    if (input->head.kind != MSG_WELCOME)
        return false;
    const struct body_welcome welcome = read_welcome(input);

    return !constants_are_complete(constants) || constants->len != welcome.tuning.constants_len ||
           constants->hash != welcome.tuning.constants_hash;
}

static enum pieces_status on_welcome(struct constants *constants, struct uplink *uplink,
                                     const struct input *input)
{
    const struct body_welcome welcome = read_welcome(input);

    if (constants_are_replaced_by(constants, input))
        pieces_close(&constants->pieces);
    constants->len = welcome.tuning.constants_len;
    constants->hash = welcome.tuning.constants_hash;
    if (constants_are_complete(constants))
        return PIECES_COMPLETE;
    uplink_send(uplink, (struct message){.kind = MSG_WANT_CONSTANTS});
    return PIECES_PARTIAL;
}

enum pieces_status constants_on_message(struct constants *constants, struct uplink *uplink,
                                        const struct input *input)
{
    struct pieces *pieces = &constants->pieces;

    if (input->head.kind == MSG_WELCOME)
        return on_welcome(constants, uplink, input);
    if (input->head.kind != MSG_CONSTANTS)
        return PIECES_PARTIAL;
    const enum pieces_status status = pieces_add(pieces, input, constants->len);

    if (status != PIECES_COMPLETE ||
        (pieces->len == constants->len && nn_hash64(pieces->bytes, pieces->len) == constants->hash))
        return status;
    pieces_close(pieces);
    return PIECES_MALFORMED;
}

bool constants_are_complete(const struct constants *constants)
{
    return constants->len == 0 || pieces_are_complete(&constants->pieces);
}

void constants_lend(const struct constants *constants, struct nn_model *model)
{
    /* Inside the coordinator's process, the model has the coordinator's. */
    if (constants->len == 0)
        return;
    assert(constants->pieces.received == nn_model_constants(model) * sizeof(float));
    nn_model_use_constants(model, constants->pieces.bytes);
}

void constants_close(struct constants *constants)
{
    pieces_close(&constants->pieces);
}
