/* SPDX-License-Identifier: MIT */
/* Answers a coordinator's requests as a node would, without computing.  After step n every float of
 * its state is n, and the hash is n + hash_offset. */
#ifndef TESTS_COORDINATOR_FAKE_NODE_H
#define TESTS_COORDINATOR_FAKE_NODE_H

#include <cluster/proto/body.h>
#include <cluster/proto/training.h>
#include <cluster/runtime/step.h>

struct fake_node {
    struct status status;
    struct view view;
    struct message request; /* kind 0: none */
    struct message evals[TRAINING_EVALS_MAX];
    uint32_t evals_count;
    uint64_t initial_hash, hash_offset;
    double test_loss; /* of one leaf */
};

void fake_node_init(struct fake_node *node, uint64_t initial_hash);

/* Takes an ACT_SEND, and asserts that a real node would accept it. */
void fake_node_receive(struct fake_node *node, const struct action *action);

/* Does a little work.  Returns the resulting message, whose kind is 0 if there is none. */
struct message fake_node_next(struct fake_node *node, uint8_t body[BODY_MAX]);

#endif
