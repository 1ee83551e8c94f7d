/* SPDX-License-Identifier: MIT */
#ifndef TESTS_TRAIN_RANKS_H
#define TESTS_TRAIN_RANKS_H

/* The ranks of an exchange in one thread, with a small model that has running statistics.  A task
 * takes rank r 1 + 3 r nanoseconds for each sample. */

#include <train/exchange/exchange.h>
#include <train/exchange/mail.h>

enum { RANKS_MAX = 5, RANKS_STEPS = 48, RANKS_BATCH = 8 }; /* the last batch lacks a sample */

extern const struct nn_optim ranks_optim;

struct ranks {
    uint32_t size;
    bool is_congested; /* there is no capacity to send */
    struct mail_queue network;
    struct rank {
        struct ranks *all;
        struct replica *replica;
        struct worker_set workers;
        struct exchange *exchange;
        uint64_t samples; /* that its tasks have announced */
    } list[RANKS_MAX];
};

/* Every rank has the initial weights.  Only one such group may be open. */
void ranks_open(struct ranks *ranks, uint32_t size);
void ranks_close(struct ranks *ranks);

/* `config` with the members that depend on the rank. */
struct exchange_config ranks_config(struct ranks *ranks, uint32_t rank,
                                    struct exchange_config config);

/* Replaces each rank's exchange by one that has all its samples, and does not advance it. */
void ranks_start(struct ranks *ranks, const struct exchange_config *config);

/* Advances a rank and runs the tasks that it starts.  false: there were none. */
bool ranks_step(struct ranks *ranks, uint32_t rank);

/* Steps a rank until it needs a message. */
void ranks_settle(struct ranks *ranks, uint32_t rank);

/* Gives mail to its rank, settles that and frees the mail. */
void ranks_deliver(struct ranks *ranks, struct mail *mail);

/* Of the weights and the optimizer's state. */
uint64_t ranks_hash(const struct ranks *ranks, uint32_t rank);

#endif
