/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_TRAINER_H
#define LIB_ELASTIC_TRAINER_H

/*
 * The caller's side of a member of an elastic group: turns the participant's log and view into
 * tasks, and their results into offers.  No I/O.  Only trainer_poll touches the participant, and it
 * leaves all work on whole vectors to the other two, so that the lock is never held for long:
 *
 *     trainer_take, without the lock
 *     trainer_poll, with it:  TRAINER_TASK: hand it out
 *                             TRAINER_WORK: trainer_work without the lock, and poll again
 *                             TRAINER_WAIT: poll again after the participant's next step
 */

#include "../error.h"
#include "own_data.h"
#include "participant.h"
#include "rounds.h"
#include "step.h"

enum trainer_result { TRAINER_TASK, TRAINER_WORK, TRAINER_WAIT, TRAINER_FAILED };

struct trainer {
    struct participant *participant; /* without a coordinator it stays unconnected */
    bool is_alone;
    struct failure failure;
    enum { GOAL_JOIN, GOAL_NONE, GOAL_PASS, GOAL_BARRIER, GOAL_STOP, GOAL_FINISH } goal;
    uint32_t pass;                 /* the caller's */
    struct pass_settings settings; /* as the members compare them */
    uint32_t barrier;              /* the number of passes before it */
    bool has_passed_barrier;
    struct own_data own;
    char note[BODY_TEXT_MAX]; /* for the user, until whoever shows it clears it */

    uint64_t applied;
    struct progress progress;
    double loss; /* of the latest update */
    struct step step;
    uint64_t step_view, step_number;
    struct rounds rounds;
    uint32_t unit; /* samples of a local step; this and the next from the last active view */
    uint64_t period_ns;
    uint64_t serial, offered_ns; /* of the latest offer */
    bool must_offer, must_set;   /* rounds_update has left a delta, or new weights */
    bool has_agreed;             /* weights, in `rounds` */
    bool may_be_edited;          /* the caller has had its weights to itself since the last pass */
    double offered_weight;
    bool is_checked;       /* the caller's weights are finite, after its latest local step */
    uint64_t hash, hashed; /* of the weights, and `applied` + 1 at that time */
    uint64_t origin; /* a hash of the weights that this pass or local mode began with; 0: in sync */

    enum gradwire_task_kind task; /* that the caller is carrying out */
    uint64_t task_ns;
    enum { WORK_NONE, WORK_START, WORK_ADD, WORK_UPDATE, WORK_CHECK, WORK_SUMS } work;
    const float *source; /* of WORK_START and WORK_ADD */
    float scale;         /* of WORK_ADD and WORK_UPDATE */
    struct block *held;  /* what the task or the work points into */
    struct block *saved; /* for the donor */
    struct history saved_history;
    struct offer sums; /* of the step, once WORK_SUMS is done */
    struct elastic_times times;
    bool was_compute_slow, was_step_slow;
    uint64_t measured, round_cpu_ns; /* COMPUTE tasks so far; merging since the last offer */
    uint64_t deadline_ns;            /* with TRAINER_WAIT */
};

/* On zeroed memory.  Initializes the participant too.  `resumed` is from trainer_write_progress, or
 * is NULL.  false: it is not valid. */
bool trainer_init(struct trainer *trainer, struct participant *participant,
                  const struct elastic_model *model, uint64_t instance, uint64_t state_hash,
                  struct wire_cursor *resumed);
void trainer_fini(struct trainer *trainer);

void trainer_begin(struct trainer *trainer, const struct pass_settings *settings);
void trainer_barrier(struct trainer *trainer);
void trainer_stop(struct trainer *trainer);
void trainer_finish(struct trainer *trainer);

void trainer_take(struct trainer *trainer, const struct gradwire_task *task, uint64_t now_ns);
enum trainer_result trainer_poll(struct trainer *trainer, struct gradwire_task *task,
                                 uint64_t now_ns);
void trainer_work(struct trainer *trainer);

void trainer_write_progress(const struct trainer *trainer, struct wire_cursor *w);

#endif
