/* SPDX-License-Identifier: MIT */
#ifndef GRADWIRE_ELASTIC_H
#define GRADWIRE_ELASTIC_H

/*
 * Elastic training of the caller's own model.  Processes join `gradwire-coordinator group` and
 * leave it at any time.  The library decides who computes which samples, exchanges the updates, and
 * brings new members up to date from a peer.  The caller carries out one task after another:
 *
 *     gradwire_elastic_join                        then tasks until GRADWIRE_TASK_DONE
 *     gradwire_elastic_begin    for each pass      likewise
 *     gradwire_elastic_barrier  optional           likewise
 *     gradwire_elastic_stop     optional           likewise
 *     gradwire_elastic_finish                      likewise
 *     gradwire_elastic_close
 *
 * The members agree on a numbered sequence of exchanges.  One that finished on any surviving member
 * counts for all; any other is repeated in the next view, that is, the next set of members.
 *
 * Gradients and weights are vectors of `count` floats.  They are exchanged and merged in buckets of
 * up to 4 MiB.  A caller that lists its `tensors` also gets its tasks bucket by bucket, and adds
 * its own gradients, wherever they are.  That saves several copies of the model.
 *
 * A ticket holds the group's key.  With an address, the key comes from `key_file`, from
 * GRADWIRE_KEY_FILE, or else from the secret in the user's home directory, which the coordinator
 * must share.  GRADWIRE_PLAIN=1 turns the key off.
 *
 * One thread at a time may call the functions of a member.  A member does not survive fork().
 */

#include <gradwire/gradwire.h>

#ifdef __cplusplus
extern "C" {
#endif

enum {
    GRADWIRE_ELASTIC_MEMBERS_MAX = 64,
    GRADWIRE_ELASTIC_LEAVES_MAX = 4096, /* micro-batches of a step */
    GRADWIRE_ELASTIC_DESCRIPTION_MAX = 1024,
    GRADWIRE_ELASTIC_PROGRESS_MAX = 65536
};

enum gradwire_mode {
    /* SYNC, with compressed gradients if the link is too slow for floats.  LOCAL only alone, where
     * that changes nothing.  Otherwise it is like AUTO, and counts as that mode in messages. */
    GRADWIRE_MODE_DEFAULT = 0,
    GRADWIRE_MODE_SYNC = 1,  /* every step adds all gradients in a fixed order */
    GRADWIRE_MODE_LOCAL = 2, /* members take their own steps and average the weights */
    /* As DEFAULT, but LOCAL in a long run while that is measured to be much faster, which can raise
     * the loss.  That needs AUTO on all members. */
    GRADWIRE_MODE_AUTO = 3
};

/* How local mode merges the members' weight deltas.  To equalize, each member evens out the
 * singular values of its own delta of each matrix in `tensors` before they are averaged, which gets
 * more out of each sample.  In mode LOCAL it takes at most about 4 % of a round.  It fades out in
 * rounds of 16 to 32 steps. */
enum gradwire_merge {
    GRADWIRE_MERGE_AUTO = 0,    /* EQUALIZE while there are several members; otherwise MEAN */
    GRADWIRE_MERGE_MEAN = 1,    /* the plain weighted mean */
    GRADWIRE_MERGE_EQUALIZE = 2 /* also as a group's only member.  Needs `tensors` */
};

/* How the caller turns a gradient into a step.  Some rules amplify the error of a compressed
 * gradient, so mode auto gives UNKNOWN and ORTHOGONAL at least 8 bits, unless `codec` is set. */
enum gradwire_optimizer {
    GRADWIRE_OPTIMIZER_UNKNOWN = 0,
    GRADWIRE_OPTIMIZER_SGD = 1,       /* with or without momentum */
    GRADWIRE_OPTIMIZER_ADAPTIVE = 2,  /* Adam and other rules that scale each value */
    GRADWIRE_OPTIMIZER_ORTHOGONAL = 3 /* Muon, Shampoo and others that transform whole matrices */
};

struct gradwire_elastic;

/* A part of the vector.  Buckets and tasks hold only whole rows. */
struct gradwire_tensor {
    size_t first; /* its first float; no earlier than the end of the tensor before it */
    size_t rows, columns;
    /* GRADWIRE_BF16 or GRADWIRE_F16 if the caller rounds these weights to that; otherwise F32.  The
     * group's weights are floats, so updates that are smaller than that rounding add up. */
    enum gradwire_dtype dtype;
    uint32_t uses_mean; /* 1: never equalized, like any tensor of one row or column */
};

struct gradwire_elastic_options {
    size_t size;             /* sizeof(struct gradwire_elastic_options) */
    const char *coordinator; /* its ticket or "host:port"; NULL: train alone */
    const char *name;        /* 1 to 63 of A-Z a-z 0-9 . _ -; default: host name and process ID */
    const char *key_file;    /* the coordinator's --token-file, if it has one */
    const char *impair;      /* simulates a bad link, as gradwire-node --impair */
    int64_t wait_ms;         /* without a coordinator before giving up; default: no limit until it
                                has joined, and then 30 minutes */
    uint32_t threads;        /* that the caller computes with; only for `status` */

    /* All members must agree on these four.  The others are refused. */
    enum gradwire_mode mode;
    /* Default: chosen.  "f32", "bf16", "f16", "int8" and "int4" are for deltas, and keep gradients
     * exact.  All but "f32" make mode DEFAULT into AUTO.  "rot8", "rot6" and "rot4" are for
     * gradients: those two modes then always compress them, and use no local steps in a group.
     * These three codecs need `parameters`. */
    const char *codec;
    size_t count;            /* floats of a gradient, and of the weights */
    const char *description; /* lines of the form "what: value" about the model and settings */

    /* Members that start with different states all take that of one of them. */
    uint64_t state_hash;
    const void *progress; /* from gradwire_elastic_progress, to resume; NULL: start */
    size_t progress_len;

    /* Optional.  Receives one line for the user, inside gradwire_elastic_next. */
    void (*log)(void *context, const char *line);
    void *context;

    /* Optional; all members must agree.  Copied.  Floats that belong to no tensor count as 0. */
    const struct gradwire_tensor *tensors;
    size_t tensors_count;
    uint32_t uses_files;       /* 1: SAVE and LOAD have a temporary `file` in place of `state` */
    enum gradwire_merge merge; /* all members must agree */

    /* Optional: the number of floats at the start of a vector that belong to parameters; default:
     * all.  Only those are compared with the others' to find an update that is absurdly large.
     * Mode auto compresses gradients only if this is given, and the other floats always stay
     * exact. */
    size_t parameters;

    /* Optional: the steps of all passes together.  Mode auto then judges the run's length by them.
     * Give all members the same number. */
    uint64_t planned_steps;
    uint64_t run; /* optional: the identity of a run that starts alone; default: a random one */

    /* Optional; 1 on at most one member.  That is the main member whenever it is in the group, and
     * the run waits for it at the end.  On standby it gets a LOAD task every `refresh_ms` (default
     * 60000), as far as its link allows, after which it should write a checkpoint. */
    uint32_t is_home, refresh_ms;
    /* Optional; 1: the caller sees the weights at the end of a pass that it is in, also after a
     * stay on standby.  With `is_home`, the member is made active for the end of every pass,
     * however slow it is, so that its caller sees the weights of each. */
    uint64_t ends_passes;
    /* Optional, with `tensors` and `parameters`; 1: the caller uses gradwire_elastic_hand_in, and
     * accepts GET_GRADIENT tasks in any order of the buckets.  All members must agree. */
    uint64_t hands_in_early;
    /* Optional; 1: the model is pretrained.  Local steps then cost much more loss than compressed
     * gradients, so mode auto takes none if it may compress.  It holds for the run if any member
     * sets it. */
    uint64_t is_fine_tuning;
    uint64_t optimizer; /* optional: an enum gradwire_optimizer; unknown if members differ */
    /* Optional; 1: the caller carries out KEEP and RESTORE.  If rounds of mode auto go wrong, the
     * run then returns to earlier weights, and shares gradients.  Give all members the same. */
    uint64_t can_recover;

    /* Optional; 1: the member and `gradwire-coordinator group --launched PORT` belong to one job of
     * a launcher, such as mpirun, and use that job's key. */
    uint32_t is_launched;
    uint32_t is_local; /* optional; 1: all members use 127.0.0.1, so this one listens only there */

    /* Optional: this member's proposal for the `seed` of the status.  The library does not use it.
     * When resuming, give the one that the status had. */
    uint64_t seed;
};

/* Returns at once; the member connects in the background, and again whenever it has to. */
GRADWIRE_API int gradwire_elastic_join(struct gradwire_elastic **out,
                                       const struct gradwire_elastic_options *options);

/* Some epochs over one data set.  All members make the same passes in the same order. */
struct gradwire_pass {
    size_t size;      /* sizeof(struct gradwire_pass) */
    uint64_t samples; /* of an epoch */
    uint32_t epochs;
    uint32_t batch;       /* samples of a step, over all members */
    uint32_t micro_batch; /* samples of a COMPUTE task, at most */
    uint32_t own_data;    /* 1: each member has its own `samples`.  Needs GRADWIRE_MODE_LOCAL */
    uint64_t data_hash;   /* must agree too, except with `own_data` */

    /* Optional. */
    uint32_t steps;  /* the pass ends after these, in whichever epoch; replaces `epochs` */
    uint32_t number; /* of this pass, from 1, to skip those that the group has completed */
    /* 1: for batch norm, a last micro-batch of one sample takes a second from the one before it.
     * If `micro_batch` is 2, the two are joined into one of 3. */
    uint32_t avoids_single_samples;
    uint32_t reserved; /* must be 0 */

    /* Optional; copied.  Sample s of a task takes a time in proportion to costs[s % costs_count],
     * which is positive.  List one epoch, or all if their orders differ.  A step is then divided by
     * cost, a member gets its whole share as one COMPUTE task, and the rounding of the sum depends
     * on the shares.  A few early steps are divided unevenly, to measure the members.  All members
     * must agree.  Needs a `batch` of at most 65536, and no `own_data`. A pass that the run has
     * begun without costs continues without them; only then does `micro_batch` apply. */
    const float *costs;
    size_t costs_count; /* a multiple of `samples` */

    /* Optional: the steps of all passes together, as far as they are known now.  Until the next
     * pass it acts as the option of that name, and the larger of the two counts.  It does not end
     * the pass, and may differ when the pass is resumed. */
    uint64_t planned_steps;
};

/* Starts the next pass.  If the group is already past it, or has been stopped, the next task is
 * DONE.  Within a pass it continues that pass instead.  This call, `barrier`, `stop` and `finish`
 * cancel a COMPUTE task, and with it the unfinished step; any other task must have been carried
 * out.
 *
 * The caller may change its weights between passes, if all members do so alike. */
GRADWIRE_API int gradwire_elastic_begin(struct gradwire_elastic *member,
                                        const struct gradwire_pass *pass);

enum { GRADWIRE_ELASTIC_ATTACHMENT_LEN = 128 };

/* Optional, between `begin` and the next task.  If this member takes part in opening the pass, the
 * others get the bytes as GRADWIRE_TASK_ATTACHMENT before its first step, and so can compare a
 * result of their own with them.  If several members attach bytes, the lowest rank's count. */
GRADWIRE_API int gradwire_elastic_attach(struct gradwire_elastic *member,
                                         const uint8_t bytes[GRADWIRE_ELASTIC_ATTACHMENT_LEN]);

/* For a loss whose micro-batches do not add up.  Until the end of the pass, each step is a single
 * COMPUTE task on every member, whichever calls it.  It cancels a COMPUTE task, as `begin` does.
 * The progress for a checkpoint does not record it. */
GRADWIRE_API int gradwire_elastic_keep_whole(struct gradwire_elastic *member);

/* Between passes: DONE follows once the other active members have come as far, so that the status
 * shows whether one has stopped the run.  Within a pass it follows at once. */
GRADWIRE_API int gradwire_elastic_barrier(struct gradwire_elastic *member);

/* Ends the open pass and all later ones on every member.  No further synchronous step is taken; in
 * local mode the others may add one more round.  DONE follows once the group has agreed. */
GRADWIRE_API int gradwire_elastic_stop(struct gradwire_elastic *member);

/* Does no more work.  DONE follows once the run has finished, and this member holds its weights.
 * The run waits only a limited time for one that is behind, which then gets GRADWIRE_ESTOPPED. */
GRADWIRE_API int gradwire_elastic_finish(struct gradwire_elastic *member);

/* The same, for a caller that can store the result.  Before any member gets DONE, one such caller
 * gets SAVE_RESULT, and a further one if that fails, dies or takes long.  If it fails on all,
 * the run still ends, and `is_saved` is 0. */
GRADWIRE_API int gradwire_elastic_finish_and_save(struct gradwire_elastic *member);

/* Does no more work, and hands over the state if no other member has it, which may take up to 120
 * s. Tasks follow until GRADWIRE_ESTOPPED.  It cancels a COMPUTE task, as `begin` does. */
GRADWIRE_API int gradwire_elastic_leave(struct gradwire_elastic *member);

enum gradwire_task_kind {
    GRADWIRE_TASK_NONE = 0,
    /* The join, the pass or the run is complete. */
    GRADWIRE_TASK_DONE = 1,
    /* Compute the mean gradient of `samples`, times `weight`, and set `loss`.  Write it to
     * `vector`; if that is NULL, add it to a sum of your own, which starts from zero when `leaf` is
     * 0.  A step is started again after a failure, and a member that is catching up gets a few
     * first micro-batches whose sums are never used.
     *
     * With `tensors`, the caller always adds, on a stack of up to 64 sums: keep the first `depth`
     * of them, push the gradient, and then `adds` times replace the top two by their sum.  `vector`
     * is where GET_GRADIENT will want the sum that the gradient ends up in, which is number `part`
     * on the stack.  The caller may write there during this step's COMPUTE and GET_GRADIENT tasks,
     * but not during a call, which may abandon the step.  It is NULL if the sum is not sent, and
     * then the library cannot check that it is finite. */
    GRADWIRE_TASK_COMPUTE = 2,
    /* Run the optimizer on the gradient in `vector`, or if that is NULL, on your own sum.  With
     * `tensors`, that is the bottom of the stack. */
    GRADWIRE_TASK_STEP = 3,
    GRADWIRE_TASK_GET_WEIGHTS = 4, /* write those of the range to `vector` */
    GRADWIRE_TASK_SET_WEIGHTS = 5, /* take those of the range from `vector` */
    GRADWIRE_TASK_HASH = 6,        /* set `hash` to a hash of the weights */
    /* Set `state` to everything that another member needs to continue: weights, optimizer and
     * schedule.  If `vector` is set, that member gets the weights through SET_WEIGHTS instead.
     * With `uses_files`, write it to the start of `file` and set `state_len`.  If that fails, set
     * `file` to -1; the task is then repeated once, with a file in memory. */
    GRADWIRE_TASK_SAVE = 7,
    /* Replace your state by `state`, or by the first `state_len` bytes of `file`. */
    GRADWIRE_TASK_LOAD = 8
};

/* A further kind, only with `tensors`: write the bucket of your sum number `part` to `vector`.
 * Buckets come in order, each for all parts, and the earlier ones travel meanwhile.  It is no
 * enumerator, so that a switch of a program without `tensors` stays complete. */
#define GRADWIRE_TASK_GET_GRADIENT 9

/* Only after gradwire_elastic_finish_and_save: put the final state on disk, and set `state_len` to
 * the bytes written; 0 is a failure.  Delete checkpoints only after DONE, and if `is_saved`. */
#define GRADWIRE_TASK_SAVE_RESULT 10

/* Only with `can_recover`: like SAVE and LOAD, for this member itself, and only for what bad steps
 * damage besides the weights, such as the optimizer's moments.  The count of steps does not go
 * back, so leave out the schedule.  SET_WEIGHTS follows RESTORE. */
#define GRADWIRE_TASK_KEEP    11
#define GRADWIRE_TASK_RESTORE 12

/* Only if a different member has called gradwire_elastic_attach: `state` has its bytes. */
#define GRADWIRE_TASK_ATTACHMENT 13

/* Starts zeroed, apart from `size`.  What the library stores in it is valid until the next call. */
struct gradwire_task {
    size_t size; /* sizeof(struct gradwire_task) */
    enum gradwire_task_kind kind;
    uint32_t leaf;           /* COMPUTE: the number of the micro-batch within its step */
    uint64_t step;           /* COMPUTE, STEP: steps of the run before this one, for a schedule */
    float *vector;           /* (floats) */
    const uint64_t *samples; /* (samples_count): epoch * samples of an epoch + position in it */
    size_t samples_count;
    uint64_t seed; /* COMPUTE: depends only on the pass and the samples */
    double weight; /* COMPUTE: its fraction of the samples of the step */

    double loss;    /* set by the caller: the mean over the samples; NaN: not known */
    double seconds; /* optional: what the task took; default: the time between the two calls */
    uint64_t hash;
    const void *state; /* SAVE: copied in the next call */
    size_t state_len;

    /* COMPUTE: starts as `samples_count`.  If the loss is a mean over something else, such as
     * tokens, the caller sets their number, which may be 0.  It weights the losses, and the
     * members' weight deltas.  To weight gradients by it, send it as one of the floats. */
    double count;

    /* `vector` holds this range.  In the GET and SET tasks of a caller that has listed its
     * tensors, it is one or more buckets: rows of tensors that follow each other, of which the
     * first and the last may be cut.  The ranges vary between tasks.  Otherwise it is the whole
     * vector. */
    size_t first, floats;
    uint32_t is_synchronous; /* COMPUTE, STEP: every member applies the same sum */
    uint32_t depth, adds;    /* COMPUTE */
    uint32_t part;           /* COMPUTE, GET_GRADIENT */
    /* COMPUTE: it does not complete the sum `part`.  GET_WEIGHTS, SET_WEIGHTS: a merge is in
     * progress, so call gradwire_elastic_next again before anything else. */
    uint32_t more_follow;
    int32_t file; /* SAVE, LOAD: a descriptor, open until the next call.  It may be duplicated */
    double overhead_seconds; /* optional: the part of `seconds` that a plain loop would not need */
    uint32_t is_repeated;    /* COMPUTE: a member that was lost may have had these samples */
    /* COMPUTE: it only measures this member, and was not forecast.  State in `seconds` what it
     * would take among others, with the samples loaded ahead and the device's work complete.  With
     * `can_recover`, such tasks also compare the losses of the present and of earlier weights. */
    uint32_t is_rehearsal;
    /* COMPUTE: it is this member's last of the step, and the link is slow enough that
     * gradwire_elastic_hand_in would shorten the step. */
    uint32_t may_hand_in;
    /* STEP: a SAVE task may follow, and the run promises no exact bits.  All members that apply the
     * step get this flag, so after it they may all round their optimizer's state, to shorten it.
     * SAVE: no other member has this state yet, so the caller may round its own before saving. */
    uint32_t may_round_state;
    /* COMPUTE: if the loss is not finite, set `loss` to infinity instead of failing.  The step is
     * then dropped, and the run recovers. */
    uint64_t may_recover;
    uint64_t may_save; /* COMPUTE: a SAVE task may come before this step is complete */
};

/*
 * Takes the result of the task in `task`, and replaces it with the next one.  Returns
 * GRADWIRE_PENDING, with GRADWIRE_TASK_NONE, if there is none after wait_ms.
 *
 * Errors are final: GRADWIRE_EMISMATCH (refused), GRADWIRE_ENUMERIC (this member's update is not
 * finite, or a million times the others', and no member applies it), GRADWIRE_ESTOPPED (by `stop`
 * or `drain`, or the run has ended without this member), GRADWIRE_EPEER, GRADWIRE_ENOMEM and
 * GRADWIRE_ESYS. gradwire_elastic_progress still works after them, unless one of the last two has
 * interrupted a load or a merge.
 */
GRADWIRE_API int gradwire_elastic_next(struct gradwire_elastic *member, struct gradwire_task *task,
                                       int64_t wait_ms);

/*
 * During a COMPUTE task that `may_hand_in`: starts to send the gradient while the backward pass
 * continues.  The task's `vector` holds the final sum from float `first` up to `parameters`, and
 * the vectors of earlier parts are complete.  `count` is the value that the task's `count` will
 * have.
 *
 * Call it again with a lower `first` whenever more is ready.  Those floats may then only be read,
 * and need not be asked for by GET_GRADIENT.  A bucket that is not finite, and all below it, wait
 * for the end of the task.  It does nothing if the step has been abandoned meanwhile.
 */
GRADWIRE_API int gradwire_elastic_hand_in(struct gradwire_elastic *member, size_t first,
                                          double count);

/*
 * Takes back all that this COMPUTE task has handed in, for example because the backward pass must
 * be repeated.  No member applies any of it.  The caller may then write to the whole vector, and
 * hand it in again.  The other members send their gradients again, but compute nothing twice.
 */
GRADWIRE_API int gradwire_elastic_retract(struct gradwire_elastic *member);

/*
 * During a COMPUTE task: the samples and the seed of the one that will probably come `ahead` later,
 * so that the caller can load them early.  `samples` has space for `micro_batch` + 1, or with
 * costs or whole batches for `batch` + 1.  `count` is 0 if none is known yet.  The forecast is
 * wrong when the members or their shares change.
 */
GRADWIRE_API int gradwire_elastic_forecast(struct gradwire_elastic *member, uint32_t ahead,
                                           uint64_t *samples, size_t *count, uint64_t *seed);

/*
 * Optional, before computing a task that `is_repeated`.  If this member is lost during it too, the
 * coordinator logs the samples: by their numbers, or as the first 127 bytes of `text`.  Waits up to
 * 20 ms until that has been sent.
 */
GRADWIRE_API int gradwire_elastic_name_samples(struct gradwire_elastic *member, const char *text);

/* What a caller has found out about local steps on its job. */
enum gradwire_fitness {
    GRADWIRE_FITNESS_PENDING = 1, /* it is still measuring, so mode auto begins no rounds yet */
    GRADWIRE_FITNESS_PASSED = 2,
    /* Mode auto takes no rounds, unless a codec for deltas or --use-all-nodes asks for them. */
    GRADWIRE_FITNESS_UNSUITED = 3,
    GRADWIRE_FITNESS_FAILED = 4 /* rounds have gone wrong, so mode auto ends them in any case */
};

/*
 * Optional: tells mode auto whether rounds suit the job.  Call it before the first pass, and again
 * when the verdict changes.  The highest verdict of any member holds for the run, and `explain`
 * shows the first 159 bytes of its `cause`.  In mode auto, the local steps of such a caller consist
 * of whole micro-batches, as synchronous steps do.
 */
GRADWIRE_API int gradwire_elastic_judge_rounds(struct gradwire_elastic *member,
                                               enum gradwire_fitness verdict, const char *cause);

enum { GRADWIRE_ELASTIC_BULLETIN_MAX = 32768 };

/*
 * Sends from 1 to GRADWIRE_ELASTIC_BULLETIN_MAX bytes to the other members that are connected,
 * without waiting.  The main member uses it to pass its own state to a successor.  A bulletin
 * replaces any earlier one that has not been sent or read yet, and may arrive twice.
 */
GRADWIRE_API int gradwire_elastic_post_bulletin(struct gradwire_elastic *member, const void *bytes,
                                                size_t len);

/* Copies the latest bulletin of a different member.  `len` is 0 if none has arrived since the last
 * call. */
GRADWIRE_API int gradwire_elastic_read_bulletin(struct gradwire_elastic *member,
                                                uint8_t out[GRADWIRE_ELASTIC_BULLETIN_MAX],
                                                size_t *len);

enum gradwire_role {
    GRADWIRE_ROLE_WAITING = 0, /* for the coordinator, or for the first members */
    GRADWIRE_ROLE_ACTIVE = 1,
    GRADWIRE_ROLE_CATCHING_UP = 2,
    GRADWIRE_ROLE_STANDBY = 3
};

struct gradwire_elastic_status {
    size_t size; /* sizeof(struct gradwire_elastic_status) */
    enum gradwire_role role;
    enum gradwire_mode mode;     /* in use: SYNC or LOCAL */
    uint64_t view;               /* its number; 0: none */
    uint32_t rank, members;      /* among the active members */
    uint32_t share;              /* samples of a step that this member computes */
    uint32_t passes;             /* that the group has completed */
    uint64_t exchanges;          /* that this member has applied */
    uint64_t steps, steps_total; /* of the run: done, and at the end of this pass (0: unknown) */
    uint64_t samples;            /* that the group has used */
    double loss;                 /* mean over the group in the latest update; NaN: it had none */
    uint32_t is_stopped;         /* by gradwire_elastic_stop, on any member */
    uint32_t realignments;       /* times that it saw the members' weights differ */
    /* Since joining: in COMPUTE and STEP tasks, without their overhead; in that overhead, the other
     * tasks and merging; and waiting for other members, the coordinator or the network. */
    double compute_seconds, overhead_seconds, wait_seconds;
    uint32_t is_complete; /* the run has finished, with or without this member */
    uint32_t is_saved;    /* and a member has carried out SAVE_RESULT */
    /* In local mode, an estimate of what the group has computed beyond `steps` and `samples`, which
     * advance only when a round is merged.  It is for display, and differs between members. */
    uint64_t unmerged_steps, unmerged_samples;
    /* GRADWIRE_EMISMATCH came from the coordinator's refusal, so the caller's state is intact. */
    uint64_t is_refused;
    uint64_t run; /* its identity, which a resuming member must share; 0: not known yet */
    /* 1 on the member that should evaluate and save.  During the run it need not be active. */
    uint64_t is_main;
    /* Once a group's run is complete: the main member's name and address, unless it is home. */
    char substitute[128];
    /* Of each value in the view's synchronous steps: 32 if gradients are exact, or else 8, 6 or 4.
     */
    uint64_t gradient_bits;
    /* Since joining: the steps in which this member has handed in buckets early and kept them, and
     * the times that it has taken buckets back. */
    uint64_t overlapped_steps, retractions;
    /* 1 while the coordinator is silent.  The others may then have left the view shown here. */
    uint64_t is_cut_off;
    /* 1 while rounds may have gone wrong.  A checkpoint should not replace an earlier one then. */
    uint64_t is_in_doubt;
    /* For the caller's random numbers.  Once joining is DONE, all members have that of the one
     * whose state they start from.  It changes later only if the run is replaced by a longer one.
     */
    uint64_t seed;
};

/* Once the run is complete, exactly one member is active with rank 0, and can save the result. */
GRADWIRE_API int gradwire_elastic_status(struct gradwire_elastic *member,
                                         struct gradwire_elastic_status *out);

/*
 * For a checkpoint: stores the position in the run, and its length in `len`.  It belongs to the
 * caller's state once the current task has been carried out, except that in local mode `weights` is
 * set to the (count) weights that the group has agreed on; otherwise to NULL.  They are valid until
 * gradwire_elastic_next.  Any number of members may resume from it.  It names its run, and a group
 * that is training a different one refuses them.
 */
GRADWIRE_API int gradwire_elastic_progress(struct gradwire_elastic *member,
                                           uint8_t out[GRADWIRE_ELASTIC_PROGRESS_MAX], size_t *len,
                                           const float **weights);

/* Leaves the group at once, and frees the member.  The others take over its unfinished work. */
GRADWIRE_API void gradwire_elastic_close(struct gradwire_elastic *member);

#ifdef __cplusplus
}
#endif
#endif
