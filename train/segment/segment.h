/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_SEGMENT_SEGMENT_H
#define TRAIN_SEGMENT_SEGMENT_H

/*
 * One rank's part in a segment: consecutive steps, within one epoch, that virtual workers take in
 * one mode.  It works on copies of the state, so it takes effect as a whole or not at all.  A state
 * machine without network or clock, for one thread at a time; the caller carries its mail, reliably
 * and in any order.
 */

#include <cluster/proto/training.h>
#include <train/leaves.h>
#include <train/segment/mailbox.h>

/* The state of some virtual workers, as in struct worker_layout. */
struct worker_set {
    struct span span;
    uint32_t workers; /* of all ranks */
    size_t worker_floats;
    float *floats; /* free() them */
};

/* Pointers are borrowed until segment_close. */
struct segment_config {
    struct leaves *leaves;
    struct strategy_settings settings;
    struct mode mode;
    struct nn_optim update; /* applied to what the workers send */
    uint64_t step;          /* the first */
    uint32_t count;
    uint32_t rank, size;
    const uint32_t
        *cuts; /* (size + 1): rank r has workers cuts[r] ... cuts[r + 1] - 1, at least one */
    const float *state;               /* the weights, then the vectors of `update` */
    const struct worker_set *workers; /* this rank's; unused if mode.reset */
    const uint16_t *order;            /* (count): each step's note.worker in a replay, or NULL */
    bool has_all_samples;             /* and not only those of segment_samples */
};

enum segment_outcome {
    SEGMENT_RUNNING,
    SEGMENT_DONE,
    SEGMENT_NO_MEMORY,
    SEGMENT_BAD_MAIL,
    SEGMENT_BAD_GRADIENT,
    SEGMENT_BAD_WEIGHTS
};

struct segment;

/* One way to exchange updates. */
struct exchange {
    /* The idx-th run of samples that this rank may need.  false: there are no more. */
    bool (*samples)(const struct segment_config *config, uint32_t idx, struct slice *out);
    void (*open)(struct segment *segment);
    void (*advance)(struct segment *segment); /* does all that the mail allows */
    void (*compute)(struct segment *segment); /* one gradient; only while segment->ready > 0 */
};

extern const struct exchange exchange_averaging, exchange_servers;

enum {
    SEGMENT_CHUNK = 8000, /* floats; any encoding fits a message */
    SEGMENT_BLOCKS_MAX = 12
};

struct segment {
    struct segment_config config;
    struct mail_queue inbox, outbox;
    enum segment_outcome outcome;
    uint64_t step;  /* in progress */
    uint64_t bad;   /* SEGMENT_BAD_GRADIENT: as in leaves_sum */
    uint64_t ready; /* samples that it can compute without advancing */

    /* Measurements. */
    uint64_t elapsed_ns, compute_ns; /* the caller sets these before segment_advance */
    uint64_t samples;
    uint32_t exchanges;
    bool awaits_mail;
    double divergence;

    /* The result. */
    float *state;
    size_t state_floats;
    struct worker_set workers;
    struct step_report *reports; /* (config.count), without times */

    /* For the exchange. */
    void *own;
    const struct leaves_config *run;
    size_t parameters;
    struct worker_layout layout;
    uint32_t epoch;
    uint32_t chunks, owner_chunks; /* in all; consecutive ones of each owner */
    struct mailbox mailbox;
    float *gradient; /* (parameters) */
    void *blocks[SEGMENT_BLOCKS_MAX];
    uint32_t blocks_count;
};

bool segment_samples(const struct segment_config *config, uint32_t idx, struct slice *out);

/* Failures are reported in `outcome`.  Closing is always safe, also for a zeroed segment. */
void segment_open(struct segment *segment, const struct segment_config *config);
void segment_close(struct segment *segment);

/* Call after opening, when there is new mail, and when computing has made `ready` 0. */
void segment_advance(struct segment *segment);

/* Computes gradients of about so many samples, at most `ready`. */
void segment_compute(struct segment *segment, uint64_t samples);

#endif
