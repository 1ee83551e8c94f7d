/* SPDX-License-Identifier: MIT */
/* gradwire/elastic.h: runs the participant on a node's event loop in a background thread, and the
 * trainer on the caller's. */
#define _GNU_SOURCE
#include "forecast.h"
#include "local_steps.h"
#include "options.h"
#include "recovery.h"
#include "runner.h"
#include "sync_steps.h"
#include "task.h"

#include <cluster/util/clock.h>
#include <cluster/util/numbers.h>

#include <rdt/key.h>

#include <errno.h>
#include <fenv.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { DEFAULT_REFRESH_MS = 60000 };
enum { REPORT_WAIT_MS = 20, REPORT_POLL_NS = 100000 };

/* A caller's struct may end here, since the ABI lets these structs grow. */
static const size_t task_len_min = offsetof(struct gradwire_task, count);
static const size_t status_len_min = offsetof(struct gradwire_elastic_status, is_stopped);

static const double count_max = 1e12;

struct gradwire_elastic {
    struct trainer trainer;
    struct gradwire_task task; /* the caller's may have a different size */
    uint64_t wait_ns;
    struct runner runner;           /* not started if it is alone */
    struct participant participant; /* under the runner's lock */
    bool is_refused;                /* that is the trainer's failure */
};

/* ---------- the background thread ---------- */

static bool step(void *state, const struct input *input, uint64_t at_ns, struct actions *out)
{
    struct gradwire_elastic *member = state;

    participant_step(&member->participant, member->runner.worker, input, at_ns, out);
    return participant_take_change(&member->participant);
}

static uint64_t deadline(const void *state)
{
    const struct gradwire_elastic *member = state;

    return participant_deadline(&member->participant, member->runner.worker);
}

static int start(struct gradwire_elastic *member, const struct worker_config *worker,
                 struct host_config *host)
{
    if (participant_open_worker(&member->runner.worker, &member->participant, worker) < 0)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a member");
    return runner_start(&member->runner, (struct runner_client){member, step, deadline}, host);
}

/* ---------- the caller's thread ---------- */

static int open_member(struct gradwire_elastic *member,
                       const struct gradwire_elastic_options *options)
{
    struct wire_cursor resumed = wire_reader(options->progress, options->progress_len);
    struct worker_config worker = {.instance = 1};
    struct host_config host = {.listen = true};
    struct trainer_config config = {.tensors = options->tensors,
                                    .tensors_count = options->tensors_count,
                                    .bucket_floats = BUCKET_FLOATS,
                                    .is_alone = !options->coordinator,
                                    .uses_files = options->uses_files != 0,
                                    .can_recover = options->can_recover != 0,
                                    .directory = getenv("TMPDIR"),
                                    .state_hash = options->state_hash,
                                    .planned_steps = options->planned_steps,
                                    .run = options->coordinator ? 0 : options->run,
                                    .resumed = options->progress ? &resumed : NULL};
    uint8_t key[RDT_KEY_BYTES];
    int err = options_read_model(&config.model, options);

    if (err == 0 && options->coordinator)
        err = options_read_network(&worker, &host, key, options);
    else if (err == 0 && config.run == 0)
        err = options_draw_number(&config.run);
    config.instance = worker.instance;
    member->participant.seed = options->seed;
    member->participant.is_home = options->is_home != 0;
    member->participant.ends_passes = options->ends_passes != 0;
    member->participant.refresh_ns =
        (uint64_t)(options->refresh_ms > 0 ? options->refresh_ms : DEFAULT_REFRESH_MS) * NS_PER_MS;
    if (err == 0 && (err = trainer_init(&member->trainer, &member->participant, &config)) < 0) {
        error_set(err, "%s",
                  err == GRADWIRE_ENOMEM
                      ? "not enough memory for a member"
                      : "the saved progress is damaged, or from a newer release");
    }
    /* The group may wait for the caller before it has asked for its first task. */
    member->participant.caller.busy_ns = clock_now_ns();
    if (err == 0 && options->coordinator)
        err = start(member, &worker, &host);
    rdt_wipe(key, sizeof key);
    return err;
}

int gradwire_elastic_join(struct gradwire_elastic **out,
                          const struct gradwire_elastic_options *given)
{
    struct gradwire_elastic_options options;
    int err = error_check_struct(&options, sizeof options, given, "gradwire_elastic_options");

    if (err < 0 || !out)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "join: `out` is NULL");
    struct gradwire_elastic *member = calloc(1, sizeof *member);

    if (!member)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a member");
    member->trainer.participant = &member->participant;
    runner_open(&member->runner, &options);
    err = open_member(member, &options);
    if (err < 0)
        gradwire_elastic_close(member);
    else
        *out = member;
    return err;
}

static int check(const struct gradwire_elastic *member)
{
    if (!member)
        return error_set(GRADWIRE_EINVAL, "the member is NULL");
    if (member->runner.pid != getpid())
        return error_set(GRADWIRE_EINVAL, "a member cannot be used in the child of a fork");
    return 0;
}

static int check_unfinished(const struct gradwire_elastic *member, const char *call)
{
    const int err = check(member);

    if (err == 0 && member->trainer.goal == GOAL_LEAVE)
        return error_set(GRADWIRE_EINVAL, "%s: this member is leaving", call);
    if (err == 0 && member->trainer.goal == GOAL_FINISH)
        return error_set(GRADWIRE_EINVAL, "%s: this member has finished", call);
    return err;
}

int gradwire_elastic_begin(struct gradwire_elastic *member, const struct gradwire_pass *pass)
{
    struct pass_settings settings;
    struct division division = {.items = NULL};
    struct pass_place place = {.number = 0};
    int err = check_unfinished(member, "begin");

    if (err == 0)
        err = options_read_pass(&settings, &place, pass, member->participant.model.mode);
    if (err == 0)
        err = options_read_costs(&division, pass);
    if (err < 0)
        return err;
    if (place.number > 0)
        member->trainer.pass = place.number - 1;
    member->trainer.pass_planned_steps = place.planned_steps;
    trainer_begin(&member->trainer, &settings);
    if (division.items)
        trainer_use_costs(&member->trainer, &division);
    return 0;
}

static_assert((int)GRADWIRE_ELASTIC_ATTACHMENT_LEN == (int)ATTACHMENT_LEN, "it is copied whole");

int gradwire_elastic_attach(struct gradwire_elastic *member,
                            const uint8_t bytes[GRADWIRE_ELASTIC_ATTACHMENT_LEN])
{
    const int err = check(member);

    if (err < 0 || !bytes)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "attach: `bytes` is NULL");
    if (member->trainer.goal != GOAL_PASS)
        return error_set(GRADWIRE_EINVAL, "attach: no pass has begun");
    member->trainer.attachment.is_set = true;
    memcpy(member->trainer.attachment.bytes, bytes, ATTACHMENT_LEN);
    return 0;
}

int gradwire_elastic_keep_whole(struct gradwire_elastic *member)
{
    const int err = check(member);

    if (err < 0)
        return err;
    if (member->trainer.goal != GOAL_PASS)
        return error_set(GRADWIRE_EINVAL, "keep_whole: no pass is running");
    trainer_keep_whole(&member->trainer);
    return 0;
}

int gradwire_elastic_barrier(struct gradwire_elastic *member)
{
    const int err = check_unfinished(member, "barrier");

    if (err == 0)
        trainer_barrier(&member->trainer);
    return err;
}

int gradwire_elastic_stop(struct gradwire_elastic *member)
{
    const int err = check_unfinished(member, "stop");

    if (err == 0)
        trainer_stop(&member->trainer);
    return err;
}

static int finish(struct gradwire_elastic *member, bool can_save)
{
    const int err = check(member);

    if (err == 0 && member->trainer.goal == GOAL_LEAVE)
        return error_set(GRADWIRE_EINVAL, "finish: this member is leaving");
    if (err == 0 && member->trainer.goal != GOAL_FINISH)
        trainer_finish(&member->trainer, can_save);
    return err;
}

int gradwire_elastic_finish(struct gradwire_elastic *member)
{
    return finish(member, false);
}

int gradwire_elastic_finish_and_save(struct gradwire_elastic *member)
{
    return finish(member, true);
}

int gradwire_elastic_leave(struct gradwire_elastic *member)
{
    const int err = check(member);

    if (err < 0)
        return err;
    trainer_leave(&member->trainer);
    if (!member->runner.host)
        return 0;
    /* The others go on at once, even if the caller first writes a checkpoint. */
    pthread_mutex_lock(&member->runner.mutex);
    member->participant.caller.is_leaving = true;
    pthread_mutex_unlock(&member->runner.mutex);
    host_wake(member->runner.host);
    return 0;
}

/* With the lock.  A member that has been released still carries out the tasks that are left. */
static void note_end(struct gradwire_elastic *member)
{
    const bool is_stop =
        member->runner.exit_code == WORKER_DONE || member->runner.exit_code == WORKER_STOPPED;
    const bool is_refusal = runner_is_refused(&member->runner);

    if (!member->runner.has_ended || member->participant.is_released)
        return;
    member->is_refused |= is_refusal && member->trainer.failure.code == 0;
    failure_set(&member->trainer.failure,
                is_stop      ? GRADWIRE_ESTOPPED
                : is_refusal ? GRADWIRE_EMISMATCH
                             : GRADWIRE_EPEER,
                "%s", member->runner.exit_text);
}

static void deliver_note(struct gradwire_elastic *member)
{
    struct trainer *trainer = &member->trainer;

    if (trainer->note[0] && member->runner.log)
        member->runner.log(member->runner.context, trainer->note);
    trainer->note[0] = '\0';
}

static enum trainer_result poll_or_wait(struct gradwire_elastic *member, struct gradwire_task *task,
                                        uint64_t until_ns)
{
    struct trainer *trainer = &member->trainer;

    deliver_note(member);
    pthread_mutex_lock(&member->runner.mutex);
    runner_deliver_lines(&member->runner);
    note_end(member);
    const enum trainer_result result = trainer_poll(trainer, task, clock_now_ns());
    const uint64_t wake_ns = trainer->deadline_ns < until_ns ? trainer->deadline_ns : until_ns;

    member->runner.must_leave |= result == TRAINER_FAILED;
    if (member->runner.host && (member->participant.has_news || member->runner.must_leave))
        host_wake(member->runner.host);
    if (result == TRAINER_WAIT) {
        runner_wait(&member->runner, wake_ns);
        member->wait_ns += clock_now_ns() - trainer->task_ns;
    }
    pthread_mutex_unlock(&member->runner.mutex);
    deliver_note(member); /* This poll may have been the last. */
    return result;
}

static void work(struct trainer *trainer, const struct gradwire_task *task)
{
    const uint64_t start_ns = clock_now_ns();
    fenv_t callers;

    fegetenv(&callers);
    fesetenv(FE_DFL_ENV);
    if (task)
        trainer_take(trainer, task, start_ns);
    else
        trainer_work(trainer);
    fesetenv(&callers);
    trainer->overhead_ns += clock_now_ns() - start_ns;
}

/* Copies what two structs have in common, apart from the size that each begins with. */
static void copy_fields(void *to, size_t to_len, const void *from, size_t from_len)
{
    const size_t len = to_len < from_len ? to_len : from_len;

    memcpy((uint8_t *)to + sizeof len, (const uint8_t *)from + sizeof len, len - sizeof len);
}

static int next_task(struct gradwire_elastic *member, int64_t wait_ms)
{
    const bool is_limited = wait_ms >= 0 && wait_ms < INT64_MAX / NS_PER_MS / 2;
    const uint64_t until_ns =
        is_limited ? clock_now_ns() + (uint64_t)wait_ms * NS_PER_MS : INT64_MAX;
    struct trainer *trainer = &member->trainer;
    struct gradwire_task *task = &member->task;
    const bool saves = trainer->task == GRADWIRE_TASK_SAVE || trainer->task == GRADWIRE_TASK_KEEP;

    if (trainer->task == GRADWIRE_TASK_COMPUTE && !(task->count >= 0 && task->count <= count_max))
        return error_set(GRADWIRE_EINVAL, "next: task.count is %g (allowed: 0 to %g)", task->count,
                         count_max);
    if (saves && !trainer->uses_files && !task->state && task->state_len > 0)
        return error_set(GRADWIRE_EINVAL, "next: task.state is NULL, but has a length");
    work(trainer, task);
    for (;;) {
        const enum trainer_result result = poll_or_wait(member, task, until_ns);

        if (result == TRAINER_TASK)
            return GRADWIRE_OK;
        if (result == TRAINER_FAILED)
            return error_set(trainer->failure.code, "%s", trainer->failure.text);
        if (result == TRAINER_WORK)
            work(trainer, NULL);
        else if (clock_now_ns() >= until_ns)
            return GRADWIRE_PENDING;
    }
}

int gradwire_elastic_next(struct gradwire_elastic *member, struct gradwire_task *task,
                          int64_t wait_ms)
{
    int err = check(member);

    if (err < 0)
        return err;
    if (!task || task->size < task_len_min)
        return error_set(GRADWIRE_EINVAL, "next: set task.size to sizeof(struct gradwire_task)");
    copy_fields(&member->task, sizeof member->task, task, task->size);
    err = next_task(member, wait_ms);
    copy_fields(task, task->size, &member->task, sizeof member->task);
    return err;
}

static int check_may_hand_in(const struct gradwire_elastic *member, const char *call)
{
    const int err = check(member);

    if (err == 0 && !member->trainer.may_hand_in)
        return error_set(GRADWIRE_EINVAL, "%s: the current task does not have may_hand_in", call);
    return err;
}

int gradwire_elastic_hand_in(struct gradwire_elastic *member, size_t first, double count)
{
    const int err = check_may_hand_in(member, "hand_in");

    if (err < 0)
        return err;
    if (!(count >= 0 && count <= count_max))
        return error_set(GRADWIRE_EINVAL, "hand_in: count is %g (allowed: 0 to %g)", count,
                         count_max);
    if (!sync_take_early(&member->trainer, first, clock_now_ns()))
        return 0;
    pthread_mutex_lock(&member->runner.mutex);
    sync_send_early(&member->trainer, count);
    pthread_mutex_unlock(&member->runner.mutex);
    host_wake(member->runner.host);
    return 0;
}

int gradwire_elastic_retract(struct gradwire_elastic *member)
{
    const int err = check_may_hand_in(member, "retract");

    if (err < 0)
        return err;
    pthread_mutex_lock(&member->runner.mutex);
    sync_retract(&member->trainer);
    pthread_mutex_unlock(&member->runner.mutex);
    host_wake(member->runner.host);
    return 0;
}

int gradwire_elastic_forecast(struct gradwire_elastic *member, uint32_t ahead, uint64_t *samples,
                              size_t *count, uint64_t *seed)
{
    const int err = check(member);

    if (err < 0 || !samples || !count || !seed)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "forecast: an argument is NULL");
    if (member->trainer.task != GRADWIRE_TASK_COMPUTE)
        return error_set(GRADWIRE_EINVAL, "forecast: the current task is not COMPUTE");
    *count = forecast_leaf(&member->trainer, ahead, samples);
    *seed = *count > 0 ? task_seed(&member->trainer, samples[0]) : 0;
    return 0;
}

int gradwire_elastic_name_samples(struct gradwire_elastic *member, const char *text)
{
    const int err = check(member);

    if (err < 0 || !text)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "name_samples: `text` is NULL");
    if (member->trainer.task != GRADWIRE_TASK_COMPUTE || !member->task.is_repeated)
        return error_set(GRADWIRE_EINVAL, "name_samples: the current task is not repeated");
    struct participant *p = &member->participant;
    const uint64_t until_ns = clock_now_ns() + (uint64_t)REPORT_WAIT_MS * NS_PER_MS;
    char *name = p->caller.repeated;
    size_t len = 0;

    pthread_mutex_lock(&member->runner.mutex);
    for (; text[len] && len + 1 < sizeof p->caller.repeated; len++)
        name[len] = elastic_is_quotable(text[len]) ? text[len] : '?';
    name[len] = '\0';
    p->has_news = true;
    host_wake(member->runner.host);
    /* The micro-batch may end the process.  A signal would come before the report is sent. */
    while (p->is_connected && strcmp(p->reported.repeated, name) != 0 &&
           clock_now_ns() < until_ns) {
        pthread_mutex_unlock(&member->runner.mutex);
        nanosleep(&(struct timespec){.tv_nsec = REPORT_POLL_NS}, NULL);
        pthread_mutex_lock(&member->runner.mutex);
    }
    pthread_mutex_unlock(&member->runner.mutex);
    return 0;
}

static_assert((int)GRADWIRE_FITNESS_FAILED == (int)FITNESS_FAILED, "the verdicts are the same");

int gradwire_elastic_judge_rounds(struct gradwire_elastic *member, enum gradwire_fitness verdict,
                                  const char *cause)
{
    const int err = check(member);

    if (err < 0 || !cause)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "judge_rounds: `cause` is NULL");
    if (verdict < GRADWIRE_FITNESS_PENDING || verdict > GRADWIRE_FITNESS_FAILED)
        return error_set(GRADWIRE_EINVAL, "judge_rounds: `verdict` is %d; expected 1 to %d",
                         (int)verdict, GRADWIRE_FITNESS_FAILED);
    struct participant *p = &member->participant;

    pthread_mutex_lock(&member->runner.mutex);
    elastic_fitness_raise(&p->caller.fitness, (enum fitness_verdict)verdict, cause);
    p->has_news = true;
    pthread_mutex_unlock(&member->runner.mutex);
    if (!member->trainer.is_alone)
        host_wake(member->runner.host);
    return 0;
}

static_assert((int)GRADWIRE_ELASTIC_BULLETIN_MAX == (int)ELASTIC_BULLETIN_MAX, "it is one message");

int gradwire_elastic_post_bulletin(struct gradwire_elastic *member, const void *bytes, size_t len)
{
    const int err = check(member);

    if (err < 0 || !bytes)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "post_bulletin: `bytes` is NULL");
    pthread_mutex_lock(&member->runner.mutex);
    const bool fits = bulletin_set(&member->participant.posted, bytes, len);

    member->participant.has_news |= fits;
    pthread_mutex_unlock(&member->runner.mutex);
    if (!fits)
        return error_set(GRADWIRE_EINVAL, "post_bulletin: `len` is %zu (allowed: 1 to %d)", len,
                         ELASTIC_BULLETIN_MAX);
    if (!member->trainer.is_alone)
        host_wake(member->runner.host);
    return 0;
}

int gradwire_elastic_read_bulletin(struct gradwire_elastic *member,
                                   uint8_t out[GRADWIRE_ELASTIC_BULLETIN_MAX], size_t *len)
{
    const int err = check(member);

    if (err < 0 || !out || !len)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "read_bulletin: `out` or `len` is NULL");
    struct bulletin *received = &member->participant.received;

    pthread_mutex_lock(&member->runner.mutex);
    *len = received->is_new ? received->len : 0;
    memcpy(out, received->bytes, *len);
    received->is_new = false;
    pthread_mutex_unlock(&member->runner.mutex);
    return 0;
}

static void describe_view(const struct participant *p, struct gradwire_elastic_status *status)
{
    /* A member that has finished keeps its last role when the coordinator leaves. */
    const bool has_view = p->view_number != 0 || p->is_released;
    const struct elastic_view *view = &p->view;
    const uint64_t share = view->rank < view->size ? view->members[view->rank].share : 0;
    const uint64_t samples = view->is_local || view->has_costs ? share : share * view->micro_batch;

    status->view = p->view_number;
    status->realignments = p->realignments;
    status->role = !has_view                       ? GRADWIRE_ROLE_WAITING
                   : view->rank < view->size       ? GRADWIRE_ROLE_ACTIVE
                   : elastic_view_is_standby(view) ? GRADWIRE_ROLE_STANDBY
                                                   : GRADWIRE_ROLE_CATCHING_UP;
    status->rank = view->rank < view->size ? view->rank : 0;
    /* The main member need not be the one that was first in the last view. */
    if (p->is_main) {
        status->role = GRADWIRE_ROLE_ACTIVE;
        status->rank = 0;
    } else if (p->is_released && status->role == GRADWIRE_ROLE_ACTIVE && status->rank == 0) {
        status->role = GRADWIRE_ROLE_STANDBY;
    }
    status->is_main = participant_is_main(p);
    static_assert(sizeof status->substitute == sizeof p->result.substitute, "it is copied whole");
    memcpy(status->substitute, p->result.substitute, sizeof status->substitute);
    status->members = view->size;
    status->share = samples < view->batch ? (uint32_t)samples : view->batch;
}

int gradwire_elastic_status(struct gradwire_elastic *member, struct gradwire_elastic_status *out)
{
    const int err = check(member);

    if (err < 0)
        return err;
    if (!out || out->size < status_len_min)
        return error_set(GRADWIRE_EINVAL, "status: set `size` to the size of the struct");
    const struct trainer *trainer = &member->trainer;
    const struct elastic_totals totals = progress_totals(&trainer->progress);
    const enum elastic_mode mode = member->participant.model.mode;
    const bool is_local =
        totals.is_local || mode == ELASTIC_LOCAL || (trainer->is_alone && mode == ELASTIC_AUTO);
    struct gradwire_elastic_status status = {
        .role = GRADWIRE_ROLE_ACTIVE,
        .mode = is_local ? GRADWIRE_MODE_LOCAL : GRADWIRE_MODE_SYNC,
        .members = 1,
        .is_main = 1,
        .share = totals.batch,
        .passes = trainer->progress.passes,
        .exchanges = trainer->applied,
        .steps = totals.steps,
        .steps_total = totals.steps_total,
        .samples = totals.samples,
        .loss = trainer->loss,
        .run = trainer->run,
        .is_in_doubt = recovery_is_in_doubt(trainer),
        .overlapped_steps = trainer->overlap.steps,
        .retractions = trainer->overlap.retractions,
        .is_stopped = trainer->progress.is_stopped,
        .compute_seconds = (double)trainer->compute_ns / NS_PER_S,
        .overhead_seconds = (double)trainer->overhead_ns / NS_PER_S,
        .wait_seconds = (double)member->wait_ns / NS_PER_S};

    pthread_mutex_lock(&member->runner.mutex);
    if (!trainer->is_alone)
        describe_view(&member->participant, &status);
    status.seed = member->participant.seed;
    status.unmerged_samples = local_unmerged(trainer);
    status.unmerged_steps =
        progress_steps(&trainer->progress, status.unmerged_samples) - totals.steps;
    status.gradient_bits = codec_bits(member->participant.view.gradient_codec);
    status.is_cut_off = !trainer->is_alone && worker_is_cut_off(member->runner.worker);
    status.is_refused = member->is_refused;
    status.is_complete = member->participant.is_released;
    status.is_saved = member->participant.result.is_saved;
    pthread_mutex_unlock(&member->runner.mutex);
    copy_fields(out, out->size, &status, sizeof status);
    return 0;
}

int gradwire_elastic_progress(struct gradwire_elastic *member,
                              uint8_t out[GRADWIRE_ELASTIC_PROGRESS_MAX], size_t *len,
                              const float **weights)
{
    struct wire_cursor w = wire_writer(out, GRADWIRE_ELASTIC_PROGRESS_MAX);
    const int err = check(member);

    if (err < 0 || !out || !len || !weights)
        return err < 0 ? err : error_set(GRADWIRE_EINVAL, "progress: an argument is NULL");
    const struct trainer *trainer = &member->trainer;

    if (!trainer_write_progress(trainer, &w))
        return error_set(GRADWIRE_EINVAL, "progress: a merge or a load has not been completed");
    *len = w.len;
    *weights = trainer->has_agreed ? block_floats(trainer->rounds.agreed, 0) : NULL;
    return 0;
}

void gradwire_elastic_close(struct gradwire_elastic *member)
{
    if (!member || member->runner.pid != getpid())
        return;
    runner_close(&member->runner);
    trainer_fini(&member->trainer);
    free(member);
}
