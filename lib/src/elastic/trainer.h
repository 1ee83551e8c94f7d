/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_TRAINER_H
#define LIB_ELASTIC_TRAINER_H

/*
 * The caller's side of a member of an elastic group: turns the participant's log and view into
 * tasks, and their results into offers.  Only trainer_poll touches the participant, and it leaves
 * all work on vectors and files to the other two, so that the lock is never held for long:
 *
 *     trainer_take, without the lock
 *     trainer_poll, with it:  TRAINER_TASK: hand it out
 *                             TRAINER_WORK: trainer_work without the lock, and poll again
 *                             TRAINER_WAIT: poll again after the participant's next step
 *
 * Every large buffer of a member, in vectors of floats:
 *
 *     step.entry            1      sync: this member's sum, then the total and the log's entry.
 *                                  Compressed, it has only the total, in 0.13 to 0.25
 *     step.sent[0]          1      sync, compressed or with overlap: its sum, then a decoded total
 *     step.sent[1...]       1 each sync: the further parts of a share that is not one subtree
 *     step.stack            1 each sync, without a list of tensors: the levels of the tree
 *     rounds.agreed         1      local
 *     rounds.delta          0.25   local, with int8; 1 with f32
 *     exchange.block, log   0.25   local, for each total that is arriving or not yet merged
 *     exchange.residual     1      local, with int4 and more than two members
 *     sweep.weights         1      local, without a list of tensors; otherwise a bucket
 *     exchange.scratch, and the log's recent entries: 4 and 2 buckets
 *     saved, held, spilled  files, for a transfer
 *     donor.ends            files, while a member without a share waits in an earlier pass
 *     recovery              files, in the rounds of mode auto: two states
 */

#include "../error.h"
#include "division.h"
#include "loss_watch.h"
#include "overlap.h"
#include "own_data.h"
#include "pacing.h"
#include "participant.h"
#include "repeats.h"
#include "step.h"
#include "sweep.h"
#include "timing.h"

enum trainer_result { TRAINER_TASK, TRAINER_WORK, TRAINER_WAIT, TRAINER_FAILED };

struct trainer_config {
    struct elastic_model model;
    const struct gradwire_tensor *tensors;
    size_t tensors_count, bucket_floats;
    bool is_alone, uses_files, can_recover;
    const char *directory; /* for temporary files; may be NULL */
    uint64_t instance, state_hash;
    uint64_t planned_steps; /* as in the options */
    uint64_t run; /* a new number for one that trains alone, unless it resumes; otherwise 0 */
    struct wire_cursor *resumed; /* from trainer_write_progress; may be NULL */
};

/* What a checkpoint records. */
struct run_position {
    uint64_t applied, own_used;
    struct progress progress;
};

enum { LOSS_CHECK_PAIRS_MAX = 32 };

/* See loss_check.h. */
struct loss_check {
    uint32_t pairs;     /* micro-batches for each of the two weights; 0: no check is running */
    uint32_t len;       /* samples of each */
    uint64_t first;     /* of those, among the member's leased samples */
    uint32_t next;      /* pair */
    bool is_older_next; /* the present weights have had that pair */
    bool has_weights;   /* the caller has been given those for its next task */
    double present[LOSS_CHECK_PAIRS_MAX], older[LOSS_CHECK_PAIRS_MAX]; /* losses; NaN: not known */
};

/* See recovery.h. */
struct recovery {
    bool is_enabled;
    struct kept_state {
        struct block *block; /* the caller's state, and then the agreed weights; NULL: none */
        uint64_t state_len, step;
        uint32_t calm_windows; /* since */
        bool is_checked; /* a check has found its weights at least as good as the good state's */
    } good, candidate;
    bool is_unproven;      /* the good state is, or will be, a snapshot from the middle of rounds */
    uint32_t failed_keeps; /* in a row */
    uint64_t next_keep_ns;
    struct loss_watch watch;
    struct pass_settings pass; /* that the watch has last seen */
    bool is_excused;           /* the script may have raised the loss of the open window */
    bool wants_check;          /* the watch has seen a rise since the last check */
    bool has_checked;          /* since the last offer, or since the weights have jumped */
    bool is_older_better;      /* in the last check, and the loss has been high ever since */
    enum rounds_alarm alarm;
    bool is_announced; /* the run's setback */
    bool is_comparison_announced;
};

struct trainer {
    struct participant *participant; /* without a coordinator it stays unconnected */
    bool is_alone, uses_files;
    uint64_t planned_steps;      /* of all passes; 0: unknown */
    uint64_t pass_planned_steps; /* the same, as the latest pass has stated it */
    struct failure failure;      /* final; only what has begun is completed after it */

    /* What the caller has asked for.  Each of trainer_begin, _barrier, _stop and _finish sets the
     * goal, and DONE returns it to GOAL_NONE, except that the last two are final. */
    enum { GOAL_JOIN, GOAL_NONE, GOAL_PASS, GOAL_BARRIER, GOAL_STOP, GOAL_FINISH, GOAL_LEAVE } goal;
    uint32_t pass;                 /* the caller's */
    struct pass_settings settings; /* as the members compare them */
    struct pass_attachment
        attachment;   /* for the opening of that pass; afterwards, the one received */
    uint32_t barrier; /* the number of passes before it */
    bool has_passed_barrier;
    bool has_matched; /* its settings have been those of a pass of this run */
    bool can_save;
    enum elastic_saving saving; /* of the result with this history: */
    struct history saved_history;
    struct division division;            /* open if settings.has_costs */
    struct pass_settings plain_settings; /* what they would be without the costs */
    struct own_data own;
    struct repeats repeats;
    char note[BODY_TEXT_MAX]; /* for the user, until whoever shows it clears it */

    /* The position.  It is that of the first `applied` entries of the participant's history, unless
     * a snapshot is waiting there.  The caller's state has reached it once the task is done. */
    uint64_t run, applied;
    struct progress progress;
    struct run_position before_merge; /* which the agreed weights have until a sweep touches them */
    bool has_lost_position;           /* by a failure in the middle of a load or a merge */
    double loss;                      /* of the latest update */

    /* An open synchronous step belongs to `step_view`, and is computed again in any other.  An open
     * local step is completed before anything but a snapshot touches the weights. */
    struct step step;
    uint64_t step_view, step_number;
    bool is_step_offered;
    bool is_tilt_wanted; /* by a contribution to the latest entry that it has applied */
    bool may_hand_in;    /* as in the task that the caller is carrying out */
    struct overlap overlap;
    struct gradient_update {
        struct compressed_total total; /* in `mapped` */
        float *decoded;                /* not NULL: the next task is the STEP with this vector */
        uint64_t step;
        bool may_round_state;
    } update;              /* of the latest entry with a gradient */
    bool is_rehearsing;    /* the open step is one micro-batch that does not count (rehearsal.h) */
    uint64_t hash, hashed; /* of the weights, and `applied` + 1 at that time */

    /* Local mode.  progress.is_local implies `has_agreed`, and must_offer implies rounds.offered.
     */
    struct rounds rounds;
    struct sweep sweep;
    struct pacing pacing;
    struct recovery recovery;
    struct loss_check check;
    struct block *previewed; /* holds rounds.preview; NULL: none */
    uint32_t unit; /* samples of a local step; this and the next three from the last active view */
    uint64_t group_len; /* samples of one step of each member */
    uint64_t period_ns;
    uint32_t round_steps_max;
    uint64_t serial, offered_ns; /* of the latest offer */
    uint64_t surplus;            /* that the offered delta returns; it takes no step on them */
    bool has_agreed;             /* weights, in `rounds` */
    bool must_offer;             /* a sweep has left a delta */
    bool has_stepped;            /* since it last looked at the exchange's progress */
    bool must_end_rounds;        /* the group has returned to synchronous steps */
    bool has_unshared_state;     /* of the optimizer, from the last round of several members */
    bool may_be_edited;          /* the caller has had its weights to itself since the last pass */
    bool has_unchecked_steps; /* of the caller's own, which may have left its weights not finite */
    uint64_t origin; /* a hash of the weights that this pass or local mode began with; 0: in sync */

    /* At most one of these two is pending. */
    enum gradwire_task_kind task; /* that the caller is carrying out */
    enum { WORK_NONE, WORK_BUCKET, WORK_DECODE, WORK_SWEEP, WORK_LOAD, WORK_SPILL } work;
    uint64_t task_ns;

    /* The entry or snapshot that a task, the work or a sweep points into. */
    struct block *held;
    uint8_t *mapped;              /* its bytes, if those are in use */
    enum gradwire_task_kind load; /* the next task, which takes the state in `held`, or NONE */
    bool may_spill, has_failed_to_save;
    struct block *saved, *spilled; /* for the donor: a snapshot, and a copy of `held` */
    enum {
        PASS_END_NONE,
        PASS_END_REACHED, /* by the latest exchange, and the caller has not left the pass */
        PASS_END_SAVING,
        PASS_END_LOADED /* the caller leaves its pass before it loads the snapshot that follows */
    } pass_end;
    struct snapshot snapshot; /* that is being saved or loaded */

    struct elastic_times times;
    struct timing timing;
    bool is_timing_merge; /* the work since `task_ns` was part of a round's merge */
    bool is_timing_rule;  /* and has applied the merge rule */
    uint64_t step_overhead_ns, round_cpu_ns; /* since the last STEP; merging since the last offer */
    uint64_t compute_ns, overhead_ns;        /* in all */
    uint64_t unapplied_compute_ns;           /* of micro-batches that are in no entry yet */
    uint64_t deadline_ns;                    /* with TRAINER_WAIT */
};

/* On zeroed memory.  Initializes the participant too.  Returns 0, GRADWIRE_ENOMEM, or
 * GRADWIRE_EINVAL if `resumed` is not valid.  Call trainer_fini in any case. */
int trainer_init(struct trainer *trainer, struct participant *participant,
                 const struct trainer_config *config);
void trainer_fini(struct trainer *trainer);

void trainer_begin(struct trainer *trainer, const struct pass_settings *settings);

/* Directly after trainer_begin.  The trainer takes over the open division. */
void trainer_use_costs(struct trainer *trainer, const struct division *division);

void trainer_keep_whole(struct trainer *trainer);
void trainer_barrier(struct trainer *trainer);
void trainer_stop(struct trainer *trainer);
void trainer_finish(struct trainer *trainer, bool can_save);
void trainer_leave(struct trainer *trainer);

void trainer_take(struct trainer *trainer, const struct gradwire_task *task, uint64_t now_ns);
enum trainer_result trainer_poll(struct trainer *trainer, struct gradwire_task *task,
                                 uint64_t now_ns);
void trainer_work(struct trainer *trainer);

/* false: the caller's state belongs to no position at this moment. */
bool trainer_write_progress(const struct trainer *trainer, struct wire_cursor *w);

#endif
