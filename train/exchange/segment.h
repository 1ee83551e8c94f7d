/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_EXCHANGE_SEGMENT_H
#define TRAIN_EXCHANGE_SEGMENT_H

/*
 * A segment is an exchange between virtual workers, within one epoch.  It works on copies of the
 * state, so it takes effect as a whole or not at all.  Codecs are too slow for the caller's thread,
 * so all its work happens in tasks.  This is their side; segment_tasks.h is the caller's.
 */

#include <train/exchange/common.h>
#include <train/exchange/mail.h>

enum { SEGMENT_BLOCKS_MAX = 12 };

struct segment {
    struct exchange exchange;
    const struct exchange_config *config;

    /* The caller's thread. */
    struct segment_tasks {
        bool is_busy, must_advance;
        enum exchange_task_kind last;
        struct mail_queue arrived, unsent;
        uint64_t started_ns, ended_ns; /* of the segment; of the last task */
        bool awaited_mail;             /* when that task ended */
        uint64_t messages_ns, wait_ns;
        uint32_t exchanges;                         /* that have ended ... */
        uint64_t exchanges_ns, fastest_exchange_ns; /* ... and their part of wait_ns */
    } tasks;

    /* The rest belongs to the task in progress, if there is one. */
    struct mail_queue inbox, outbox;
    struct exchange_outcome outcome;
    struct mail_queue totals; /* this and the next two are passed on to struct exchange */
    bool awaits_total;
    uint32_t reached;
    uint64_t ready; /* samples that it can compute without new mail */
    uint64_t until; /* a task computes until `samples` reaches this */

    /* Measurements. */
    uint64_t elapsed_ns, compute_ns;
    uint64_t samples;
    uint32_t exchanges;
    bool awaits_mail;
    double divergence;

    /* The result. */
    float *state; /* the weights, then the vectors of config->update */
    size_t state_floats;
    struct worker_set workers;

    size_t parameters;
    struct worker_layout layout;
    uint32_t epoch;
    struct encoding pushes, pulls; /* from workers; to them */
    float *gradient;               /* (parameters) */
    void *blocks[SEGMENT_BLOCKS_MAX];
    uint32_t blocks_count;
};

/* As in struct exchange_type. */
bool segment_fits(const struct exchange_config *config);
void segment_close(struct exchange *exchange);

/* The first task: copies the state.  false: out of memory. */
bool segment_prepare(struct segment *segment);

/* Whether its only worker's optimizer state becomes the shared one. */
bool segment_hands_over(const struct segment *segment);

bool segment_is_running(const struct segment *segment);

/* Whether the task in progress should compute another gradient. */
bool segment_should_compute(const struct segment *segment);

/* Aligned memory that segment_close frees.  Pages that are never used cost nothing.  NULL: out of
 * memory, and the segment has ended. */
void *segment_zeros(struct segment *segment, size_t len);

/* The samples of steps first ... end - 1 of the segment. */
struct slice segment_slice(const struct exchange_config *config, uint32_t first, uint32_t end);

/* The state of one of this rank's workers. */
float *segment_worker_state(const struct segment *segment, uint32_t worker);

/* Accounts for gradients of so many samples, with the result of their function and their sum. */
void segment_on_computed(struct segment *segment, uint32_t worker, uint64_t samples, int err,
                         const struct leaves_sum *sum);

/* Sums the gradient of work.batch into `out`, accounts for it, and returns the summed loss. */
double segment_gradient(struct segment *segment, uint32_t worker, struct leaves_work work,
                        float *out);

uint64_t segment_weights_hash(const struct segment *segment);

#endif
