/* SPDX-License-Identifier: MIT */
#ifndef NODE_TRAIN_SUPPLY_H
#define NODE_TRAIN_SUPPLY_H

/*
 * Fetches the samples that a node lacks from the coordinator, each once.  Requests are answered in
 * order, as one stream of bytes, so a sample may be of any size.
 */

#include <cluster/member/uplink.h>
#include <nn/nn.h>

enum { SUPPLY_QUEUE = 4096 }; /* samples requested and not yet received, at most */

struct supply {
    struct nn_dataset *data;
    uint32_t which;     /* enum body_which */
    size_t classes;     /* every label must be below this */
    uint64_t missing;   /* samples */
    uint8_t *requested; /* a bit for each sample */
    uint8_t *sample;    /* the one that is arriving */
    size_t filled;      /* bytes of it */
    uint64_t queue[SUPPLY_QUEUE];
    uint64_t received, sent, queued; /* positions in the queue */
};

/* `data` is borrowed and may be NULL.  NN_ENOMEM. */
int supply_open(struct supply *supply, struct nn_dataset *data, uint32_t which, size_t classes);
void supply_close(struct supply *supply);

/* Whether enough has arrived to make another batch of requests worthwhile. */
bool supply_is_low(const struct supply *supply);

/* Queues a request unless the sample is held or requested.  false: too many are outstanding. */
bool supply_want(struct supply *supply, uint64_t id);

/* Sends the queued requests. */
void supply_flush(struct supply *supply, struct uplink *uplink);

/* Takes the body of SAMPLES.  Returns NULL, or what is wrong with it. */
const char *supply_on_samples(struct supply *supply, const uint8_t *bytes, size_t len);

#endif
