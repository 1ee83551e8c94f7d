/* SPDX-License-Identifier: MIT */
#ifndef NODE_MATMUL_MATRIX_H
#define NODE_MATMUL_MATRIX_H

/*
 * The node's side of `matmul` and `serve`.  The coordinator fills numbered slots with operands and
 * sends blocks that name two of them; the node answers the blocks in order.  Private to node/.
 */

#include <node/matmul/matrix_engine.h>
#include <node/uplink.h>

struct matrix_slot {
    uint8_t *bytes;
    size_t len, received;
    uint32_t users; /* blocks that have not been computed */
};

struct matrix_result {
    struct matrix_result *next;
    uint8_t *bytes;
    size_t lent; /* messages that the transport still holds */
};

struct matrix {
    struct job job;
    struct matrix_config config;
    struct uplink *uplink;
    struct matrix_engine engine;

    struct matrix_session { /* what a new connection starts without */
        struct matrix_slot slots[BLOCK_SLOTS];
        uint64_t held; /* bytes in the slots */
        struct matrix_task tasks[BLOCK_DEPTH_MAX];
        struct message heads[BLOCK_DEPTH_MAX]; /* of their BLOCK messages */
        uint32_t count, computing;
        uint64_t busy_threads; /* in the job that is running */
        bool failed, warned;
        bool receiving; /* an operand is incomplete */
        struct matrix_result *results;
        uint32_t probes;
        uint64_t probe_ns; /* the shortest */
    } session;
};

/* These two need the compute thread idle, or run on it.  Negative nn_err. */
int matrix_prepare(struct matrix *matrix, const uint8_t *body, size_t len, struct nn_error *error);
void matrix_close(struct matrix *matrix);

void matrix_start(struct matrix *matrix);
void matrix_released(struct matrix_result *result);
void matrix_advance(struct matrix *matrix);
bool matrix_is_transferring(const struct matrix *matrix);

/* These return NULL, or why the node must drop its connection. */
const char *matrix_message(struct matrix *matrix, const struct input *input);
const char *matrix_computed(struct matrix *matrix, uint64_t busy_ns);

#endif
