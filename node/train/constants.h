/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_CONSTANTS_H
#define NODE_TRAIN_CONSTANTS_H

/* The frozen tensors and class weights of a run.  A node fetches them between WELCOME and READY,
 * unless it still holds the same ones. */

#include <cluster/member/uplink.h>
#include <cluster/runtime/pieces.h>
#include <nn/nn.h>

/* Starts zeroed. */
struct constants {
    uint64_t len, hash; /* as in the last WELCOME */
    struct pieces pieces;
};

/* Whether this message frees the constants that it holds. */
bool constants_are_replaced_by(const struct constants *constants, const struct input *input);

/* For a job's `setup`.  A WELCOME may free the constants that a model has borrowed. */
enum pieces_status constants_on_message(struct constants *constants, struct uplink *uplink,
                                        const struct input *input);
bool constants_are_complete(const struct constants *constants);

/* To the model of the last WELCOME, once they are complete. */
void constants_lend(const struct constants *constants, struct nn_model *model);
void constants_close(struct constants *constants);

#endif
