/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_SECAGG_SECAGG_H
#define CLUSTER_SECAGG_SECAGG_H

/*
 * Secure aggregation (Bonawitz et al. 2017): a server learns the weighted sum of its clients'
 * vectors, and none of the vectors.  docs/protocol.md has the messages, and docs/security.md the
 * threat model.
 *
 * One server and one client object serve one round of four stages.  In each stage the server sends
 * a request to every remaining client and collects the replies; a client that does not reply in
 * time is out of the round.  The caller carries the messages and keeps the deadlines.
 *
 * Nothing here does I/O or keeps a pointer to an argument, and only the open calls allocate.  An
 * object may move between threads, but only one may use it at a time.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SECAGG_CLIENTS_MAX = 255,
    SECAGG_COUNTERS = 8,
    SECAGG_SEED_LEN = 32,
    SECAGG_MESSAGE_MAX = 20480, /* of every message but the masked input */
};

enum secagg_err {
    SECAGG_ENOMEM = -1,
    SECAGG_EPARAMS = -2,
    SECAGG_EMESSAGE = -3,
    SECAGG_ESTALE = -4, /* of a different round or stage, repeated, or from a dropped client */
    SECAGG_ETHRESHOLD = -5,
    SECAGG_EPOLICY = -6, /* the round's threshold is below the client's minimum */
    SECAGG_ESHARE = -7,
    SECAGG_EWEIGHT = -8,
    SECAGG_EGROUP = -9, /* the sum would hold only a part of a group */
};

enum secagg_stage {
    SECAGG_KEYS,
    SECAGG_SHARES,
    SECAGG_INPUT,
    SECAGG_UNMASK,
    SECAGG_DONE,
    SECAGG_ABORTED,
};

struct secagg_params {
    uint64_t round;        /* differs for every attempt, so that late messages are recognized */
    uint64_t value_count;  /* 0 sums only the counters */
    uint64_t weight_limit; /* at least the sum of all clients' weights; at most 2^53 */
    float clip;            /* values are limited to [-clip, clip]; positive and normal */
    uint32_t client_count; /* 2 to SECAGG_CLIENTS_MAX */
    uint32_t threshold;    /* more than half of client_count, and at most all */
};

struct secagg_input {
    const float *values;                /* (value_count) */
    uint64_t weight;                    /* 1 to weight_limit */
    uint64_t counters[SECAGG_COUNTERS]; /* summed modulo 2^64, without weights */
    /* Makes the sum of the values random, while the totals stay right.  For a client without usable
     * values: zeros would count towards the threshold without hiding the other inputs. */
    bool is_void;
};

/* Sums over the clients whose input arrived. */
struct secagg_totals {
    uint64_t weight;
    uint64_t clipped_count;   /* values beyond the clip, infinities included */
    uint64_t nonfinite_count; /* infinities, and NaNs, which count as 0 in the sum */
    uint64_t counters[SECAGG_COUNTERS];
};

struct secagg_message {
    size_t len;
    uint8_t bytes[SECAGG_MESSAGE_MAX];
};

const char *secagg_strerror(int err);

size_t secagg_masked_len(uint64_t value_count);

/* Derives a client seed from a secret random state, and replaces the state irreversibly. */
void secagg_next_seed(uint8_t state[SECAGG_SEED_LEN], uint8_t seed[SECAGG_SEED_LEN]);

struct secagg_client;

struct secagg_client_config {
    uint64_t value_count;
    uint32_t threshold_min;        /* the client joins no sum of fewer inputs; never below 2 */
    uint8_t seed[SECAGG_SEED_LEN]; /* secret, uniformly random and never used again */
};

/* Wipes config->seed, also on failure. */
int secagg_client_open(struct secagg_client **out, struct secagg_client_config *config);

/* Wipes and frees.  Accepts NULL. */
void secagg_client_close(struct secagg_client *client);

/* Before the first request.  Clients with the same label form a group, and the label is the number
 * of one of them.  The client then aborts unless the round has `count` clients, its own group has
 * `own_size`, and every list of remaining clients consists of whole groups. */
void secagg_client_set_groups(struct secagg_client *client, const uint8_t *labels, uint32_t count,
                              uint32_t own_size);

/*
 * Takes a request and writes the reply.  The reply to the third request is empty and is not sent:
 * secagg_client_mask writes the real one.  SECAGG_ESTALE changes nothing; any other error aborts
 * the client and wipes its secrets.  The second and third request cost one X25519 per peer.
 */
int secagg_client_on_request(struct secagg_client *client, const void *request, size_t len,
                             struct secagg_message *reply);

enum secagg_stage secagg_client_stage(const struct secagg_client *client);

/* True from the third request until secagg_client_mask. */
bool secagg_client_needs_input(const struct secagg_client *client);

/*
 * Writes the third reply, of secagg_masked_len bytes.  It works once, as two inputs under one mask
 * would reveal their difference.  Expands one mask per client: call it off the event loop.
 */
int secagg_client_mask(struct secagg_client *client, const struct secagg_input *input,
                       void *masked);

struct secagg_server;

/* Clients are numbered from 0 to client_count - 1. */
int secagg_server_open(struct secagg_server **out, const struct secagg_params *params);

/* Wipes and frees.  Accepts NULL. */
void secagg_server_close(struct secagg_server *server);

enum secagg_stage secagg_server_stage(const struct secagg_server *server);

/* Whether the client is still in the round and has not replied in this stage. */
bool secagg_server_is_waiting(const struct secagg_server *server, uint32_t idx);

/* The replies accepted in this stage.  In SECAGG_UNMASK, more than the threshold add nothing. */
uint32_t secagg_server_reply_count(const struct secagg_server *server);

/* Writes this stage's request to a client that the server is waiting for. */
void secagg_server_request(const struct secagg_server *server, uint32_t idx,
                           struct secagg_message *request);

/* What secagg_server_on_reply would return, for a caller that holds a reply back. */
int secagg_server_check_reply(const struct secagg_server *server, uint32_t idx, const void *reply,
                              size_t len);

/* An error changes nothing.  A masked input is added to the sum in one pass. */
int secagg_server_on_reply(struct secagg_server *server, uint32_t idx, const void *reply,
                           size_t len);

/*
 * Ends one of the first three stages and drops the clients that have not replied.  With too few
 * replies it aborts the round and returns SECAGG_ETHRESHOLD.
 */
int secagg_server_advance(struct secagg_server *server);

/*
 * Ends SECAGG_UNMASK: removes the masks and writes the weighted mean, (value_count).  An error
 * aborts the round and writes nothing.  Expands one mask per input, and as many again for each
 * client that sent shares but no input: call it off the event loop.
 */
int secagg_server_finish(struct secagg_server *server, float *mean, struct secagg_totals *totals);

/* Whether the client's input is in the sum. */
bool secagg_server_has_input(const struct secagg_server *server, uint32_t idx);

/* In SECAGG_DONE, the fixed-point sum in two's complement, (value_count); valid until close. */
const uint32_t *secagg_server_sum(const struct secagg_server *server);

#endif
