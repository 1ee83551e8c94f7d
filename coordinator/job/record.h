/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_JOB_RECORD_H
#define COORDINATOR_JOB_RECORD_H

/* What a job reports while it runs, for the run directory and the progress line.  Plain data. */

#include <cluster/proto/training.h>

enum { COMMIT_HASH_TEXT = 17 };

enum record_kind {
    RECORD_MEMBERS,
    RECORD_STEP,
    RECORD_EVAL,
    RECORD_SAVE,     /* a checkpoint is about to be written */
    RECORD_SAVED,    /* that attempt is over */
    RECORD_RESULT,   /* the result is about to be written */
    RECORD_SCORES,   /* `scores` changed without an evaluation */
    RECORD_GROUPS,   /* a federated run has new groups; it pauses until they are written */
    RECORD_DECISION, /* the planner of an elastic group has decided */
    RECORD_POSITION  /* the run continues from `step` with `scores`; later steps will be repeated */
};

struct record {
    enum record_kind kind;
    uint32_t nodes;              /* ready now; 0: in process */
    uint32_t working;            /* STEP: those of them that computed it; 0: not counted */
    uint32_t wanted;             /* MEMBERS: the run waits for this many; 0: it has started */
    uint32_t preparing;          /* MEMBERS: none are missing once these are ready */
    uint64_t step;               /* STEP: counts from 0; otherwise steps done */
    uint32_t epoch;              /* counts from 0 */
    uint64_t samples;            /* STEP: of the step; EVAL: test samples */
    double loss;                 /* mean */
    bool more_follow;            /* STEP: later ones have been reported with it */
    struct step_note note;       /* STEP, in an adaptive run */
    uint64_t correct;            /* EVAL */
    struct scores scores;        /* EVAL, POSITION */
    uint64_t taken_ns;           /* STEP, EVAL: since the end of the previous one */
    char hash[COMMIT_HASH_TEXT]; /* STEP, POSITION: of the weights */

    const struct logged_decision *decision; /* DECISION: borrowed until the job's next step */
};

#endif
