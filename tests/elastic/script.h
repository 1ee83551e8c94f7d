/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SCRIPT_H
#define TESTS_ELASTIC_SCRIPT_H

/*
 * A user's training script in virtual time: it drives a trainer as gradwire_elastic_next does.
 *
 * The model has one weight for each sample of the run, which only that sample moves, so a sample
 * that was never used shows.  The other weights depend on everything, with momentum.  Between
 * passes the script changes one of them.
 *
 * If the plan checks totals, the gradient is dense and does not depend on the shares, and
 * its last float counts the samples.  A step can then check its total against a sum of its own.
 *
 * A *blank* script only takes time.  All its values are zero, so its model may have any size and
 * its run any length.
 */

#include <lib/src/elastic/trainer.h>

/* A simulator whose links must have realistic rates is built with a larger model. */
#ifndef SCRIPT_SCALE
#define SCRIPT_SCALE 1
#endif

enum { SCRIPT_PASSES = 2, SCRIPT_MARKS_MAX = 2048, SCRIPT_FLOATS_MAX = SCRIPT_SCALE * 20000 };
enum { SCRIPT_SUMS_MAX = 10, SCRIPT_COLUMNS = 50 };
enum { SCRIPT_EDITED = SCRIPT_MARKS_MAX - 1 /* the weight that it sets, and the value */ };
enum { SCRIPT_DAMAGED = SCRIPT_EDITED - 1 /* with `can_recover`, this weight raises the loss */ };

struct script_plan {
    struct elastic_model model;
    struct pass_settings passes[SCRIPT_PASSES];
    const float *costs[SCRIPT_PASSES]; /* of an epoch, as factors of `sample_ns`; NULL: none */
    size_t bucket_floats;              /* 0: the usual */
    bool lists_tensors, uses_files, checks_totals, can_recover;
    uint64_t stop_step;     /* at which scripts that may stop the run do so; 0: never */
    uint64_t whole_step;    /* from which scripts that ask for whole batches do so; 0: never */
    uint64_t planned_steps; /* as in the options */
    struct script_blank {
        uint32_t loops;        /* that each repeat the first pass; 0: the script is not blank */
        uint32_t pass_samples; /* of a task's last backward pass, at most; 0: all of the task's */
        bool has_no_matrices;
        const float *state; /* (state_floats) zeros: the optimizer's state and the weights */
        size_t state_floats;
    } blank;
};

struct script {
    const struct script_plan *plan;
    struct trainer trainer;
    struct participant participant;
    struct gradwire_task task;
    uint32_t phase; /* 0: joining; then the passes; then finishing; then finished */
    uint64_t sample_ns, ready_ns;
    uint64_t fixed_ns;                 /* of each COMPUTE task */
    uint64_t apply_ns;                 /* of each STEP task */
    uint64_t delay_ns;                 /* is added to its next COMPUTE task only */
    double noise;                      /* the relative standard deviation of those tasks' times */
    uint64_t draws;                    /* of noise, so far */
    uint64_t pause_ns;                 /* of some tasks that move weights, gradients or states */
    uint64_t epilogue_ns;              /* after its last loop, if it is the main member then */
    uint64_t evaluation_ns;            /* likewise after each loop */
    uint64_t evaluated[SCRIPT_PASSES]; /* the steps that its state had there; 0: it was not main */
    /* Of the loops that it was in while the run was: those that it has left with the state of their
     * end, and with a later one. */
    uint32_t ends_seen, ends_missed;
    bool is_in_open_pass;
    uint64_t end_hashes[SCRIPT_PASSES]; /* of the weights with which it has left each loop */
    uint64_t tasks, saves;
    bool is_waiting, has_failed, makes_nan;
    double added_loss; /* to the one that it reports */
    float loss_scale;  /* of its gradients in the second pass; 0: none */
    float garbage;     /* that replaces one value of its next gradient; 0: none */
    /* Of a COMPUTE task that may hand in: the stages that are done, and the time of each. */
    uint32_t stage;
    uint64_t stage_ns;
    bool repeats_passes;       /* it sometimes hands in wrong values first, and retracts them */
    uint64_t compressed_steps; /* whose total was not exact */
    bool may_stop, asks_for_whole;
    uint64_t break_step;          /* at which it leaves its loops and finishes; 0: never */
    bool can_save, fails_to_save; /* the result */
    uint32_t results_saved;
    bool must_leave;                  /* at its next turn, as after a signal */
    bool uses_barrier, is_at_barrier; /* between its passes */
    bool rounds_differently;          /* in synchronous steps, as other hardware may */
    uint64_t computed;                /* samples, apart from rehearsals */
    uint64_t forecast;             /* a hash of the next micro-batch's samples; 0: none is known */
    uint64_t foreseen, unforeseen; /* micro-batches for which that was right, and wrong */
    uint64_t single_samples;       /* micro-batches of one, in steps that have more */
    struct script_state {
        float weights[SCRIPT_FLOATS_MAX], momentum[SCRIPT_FLOATS_MAX];
    } state;
    float sums[SCRIPT_SUMS_MAX][SCRIPT_FLOATS_MAX], saved[2 * SCRIPT_FLOATS_MAX];
};

/* States the model's parameters, so that gradients may be compressed, and lets the scripts hand
 * them in early if they list their tensors.  The model gets SCRIPT_FLOATS_MAX floats. */
void script_plan_state_parameters(struct script_plan *plan);

/* `instance` 0 trains alone.  Scripts with different `variant`s start from different weights. */
void script_open(struct script *script, const struct script_plan *plan, uint64_t instance,
                 uint32_t variant);

/* The same, from a checkpoint of a script that trained alone. */
void script_resume(struct script *script, const struct script *from, uint64_t instance);

/* Carries out tasks until one takes time, or there is none.  Call it again at `ready_ns`, and while
 * `is_waiting` also whenever participant_take_change says so. */
void script_run(struct script *script, uint64_t now_ns);

/* Adds CPU time to the script or the network thread that is running.  The second call returns the
 * sum, and clears it. */
void script_charge(double cpu_ns);
uint64_t script_take_charge(void);

bool script_has_left_loops(const struct script *script);
bool script_has_finished(const struct script *script);
bool script_has_used_every_sample(const struct script *script);

#endif
