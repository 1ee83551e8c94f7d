/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_SITE_H
#define NODE_FEDERATED_SITE_H

/* A node's part in a federated run: it computes one task at a time on its own samples, and answers
 * in the clear or under the masks of secure aggregation. */

#include <cluster/runtime/pieces.h>
#include <node/federated/learner.h>
#include <node/uplink.h>

struct site {
    struct job job;

    /* Set once, on zeroed memory. */
    struct uplink *uplink;
    struct offers *offers; /* NULL: none */
    uint32_t threads;

    enum { SITE_IDLE, SITE_COMPUTING, SITE_COMPUTED, SITE_MASKING } state;
    struct learner learner;
    struct pieces incoming, schema;
    bool has_weights;
    struct message task;
    atomic_bool cancelled;
    struct secagg_client *client; /* NULL: the task's sum is plain */
    void *masked;
    uint32_t uploads; /* results in flight; the last piece of each comes back as IN_RELEASED */
    int err;          /* of the last job */
};

/* Why a node with these offers, or without any, takes no part in a job; or NULL. */
const char *site_objection(const struct offers *offers, uint64_t purpose);

/* Returns it to its state before the first FED_SETUP.  No job may be running. */
void site_close(struct site *site);

/* Takes a piece of FED_SETUP.  Once that is complete, call site_prepare on the compute thread. */
enum pieces_status site_on_setup(struct site *site, const struct input *input);

/* After a negative result of either, the node must leave; the learner has the reason. */
int site_prepare(struct site *site, const uint8_t *welcome, size_t len);
int site_on_computed(struct site *site, uint64_t busy_ns);

bool site_is_transferring(const struct site *site);

/* Logs what the node is about to share. */
void site_start(const struct site *site);

/* NULL, or why the node must drop its connection. */
const char *site_on_message(struct site *site, const struct input *input);

/* Ends local training after its current batch. */
void site_cancel(struct site *site);

#endif
