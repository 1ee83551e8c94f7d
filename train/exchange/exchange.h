/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_EXCHANGE_EXCHANGE_H
#define TRAIN_EXCHANGE_EXCHANGE_H

/*
 * One rank's part in consecutive steps of one mode, as a state machine without network, clock or
 * thread.  The caller carries its messages, reliably and in any order, and runs its tasks one after
 * another, on any thread.  Everything else belongs to the caller's thread.
 *
 * The replica only ever holds the state of a whole step, so the caller may abandon an exchange at
 * any point: it stops advancing it, waits for the tasks that it has started, settles it, and
 * closes it.
 *
 * A follower takes the same steps outside the group.  It sends nothing, and its messages are the
 * totals that a rank has kept, in order.  It is rank 0 of 1, and its share is the virtual workers
 * whose state it keeps up to date, if any; only their `total_residual` falls behind.
 */

#include <cluster/collective/collective.h>
#include <cluster/proto/training.h>
#include <train/exchange/mail.h>
#include <train/replica.h>

#include <assert.h>

/* The state of some virtual workers, as in struct worker_layout. */
struct worker_set {
    struct span span;
    uint32_t workers; /* of all ranks */
    size_t worker_floats;
    float *floats; /* free() them */
};

static inline float *worker_set_state(const struct worker_set *set, uint32_t worker)
{
    assert(worker - set->span.first < set->span.count);
    return set->floats + (worker - set->span.first) * set->worker_floats;
}

/* Pointers are borrowed until exchange_close. */
struct exchange_config {
    struct replica *replica;
    struct worker_set *workers; /* this rank's; replaced together with the replica's state */
    struct strategy_settings settings;
    struct mode mode;
    struct nn_optim update; /* applied to what workers send */
    uint64_t step;          /* the first */
    uint32_t count;
    struct route_group group;
    const uint32_t *cuts; /* (size + 1): rank r has leaves or workers cuts[r] ... cuts[r + 1] - 1 */
    const struct layout *layout; /* of the group, or NULL */
    const uint16_t *order;       /* (count): each step's note.worker in a replay, or NULL */
    bool has_all_samples;        /* and not only those of exchange_type.samples */
    bool keeps_totals, follows;

    /* The first is as in struct collective_config.  The second says whether more should be sent. */
    uint8_t *(*message)(void *context, uint32_t rank, size_t len);
    bool (*has_capacity)(void *context);
    void *context;
};

struct exchange_task {
    enum exchange_task_kind {
        EXCHANGE_TASK_PREPARE,
        EXCHANGE_TASK_GRADIENT,
        EXCHANGE_TASK_MESSAGES,
        EXCHANGE_TASK_UPDATE
    } kind;
    uint32_t bucket;
    double samples; /* roughly how many it processes */
};

enum { EXCHANGE_TASKS_MAX = BUCKETS_MAX }; /* started and not yet done */

struct exchange_outcome {
    enum exchange_status {
        EXCHANGE_RUNNING,
        EXCHANGE_DONE,
        EXCHANGE_NO_MEMORY,
        EXCHANGE_BAD_MESSAGE,
        EXCHANGE_BAD_GRADIENT,
        EXCHANGE_BAD_WEIGHTS
    } status;
    uint64_t step;            /* in progress */
    uint64_t bad;             /* EXCHANGE_BAD_GRADIENT: as in leaves_sum */
    char text[BODY_TEXT_MAX]; /* EXCHANGE_BAD_WEIGHTS: where */
    bool has_diverged;        /* the replica's optimizer state is no longer that of a step */
};

struct exchange {
    const struct exchange_type *type;
    struct exchange_config config;
    const struct leaves_config *run;

    /* Set by the caller. */
    uint64_t now_ns;
    uint32_t runs_held; /* so many runs of samples are complete; UINT32_MAX: all */
    /* For collective_set_packer.  Tasks read it too. */
    struct packer *_Atomic packer;

    /* For the caller, which starts the tasks and resets their count after each call. */
    struct exchange_task tasks[EXCHANGE_TASKS_MAX];
    uint32_t tasks_count;
    bool awaits_samples;
    uint32_t committed; /* steps that are in the replica, and have their reports */
    struct step_report reports[TRAINING_RUN_MAX];
    struct exchange_outcome outcome;
    struct mail_queue totals; /* kept, for the caller to take; one is left out if memory is short */
    bool awaits_total;        /* a follower may be given the next; the caller then clears this */
    uint32_t reached;         /* steps of finished rounds, which may not be committed yet */
};

/* One way to exchange updates.  Its state has `size` bytes, starts zeroed, and begins with a struct
 * exchange. */
struct exchange_type {
    size_t size;
    /* Whether the rest of the configuration fits the steps and the mode, which are valid. */
    bool (*fits)(const struct exchange_config *config);
    /* The idx-th run of samples that this rank may need, in the epoch of the idx-th step.  false:
     * there are no more. */
    bool (*samples)(const struct exchange_config *config, uint32_t idx, struct slice *out);
    void (*open)(struct exchange *exchange);
    void (*close)(struct exchange *exchange);

    /* Only while the status is EXCHANGE_RUNNING.  Call the second after every other call. */
    void (*on_message)(struct exchange *exchange, const uint8_t *bytes, size_t len);
    void (*advance)(struct exchange *exchange);

    void (*run)(struct exchange *exchange, struct exchange_task task);
    void (*on_done)(struct exchange *exchange, struct exchange_task task, uint64_t busy_ns);

    /* When no task is left: commits a step that is in the replica but has no report yet.  NULL:
     * there is never such a step. */
    void (*settle)(struct exchange *exchange);

    /* Sets the times and the work done, when no task is left. */
    void (*measure)(struct exchange *exchange, struct status *status);
};

extern const struct exchange_type exchange_all_reduce, exchange_averaging, exchange_servers;

/* Whether a configuration that came from outside is valid; exchange_open asserts it. */
bool exchange_fits(const struct exchange_config *config);

/* NULL: out of memory. */
struct exchange *exchange_open(const struct exchange_config *config, uint64_t now_ns);
void exchange_close(struct exchange *exchange);

#endif
