/* SPDX-License-Identifier: MIT */
/*
 * usage: member sync|local|own_data COORDINATOR|- [resume FILE | stop FILE]
 *
 * Fits a line through gradwire/elastic.h as release ed2dce32 documents it, and prints the results.
 * `stop` leaves in the second of two passes and writes a checkpoint, from which `resume` continues.
 *
 * Every struct is followed by a guard.  A library that ignores `size` reads nonsense from it, or
 * overwrites it.
 */
#include <gradwire/elastic.h>

#include <assert.h>
#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { SAMPLES = 100, WEIGHTS = 2, PASSES = 2, STOP_STEP = 9, GUARD_LEN = 256, GUARD = 0xa5 };

enum { SLOW_NS = 50000000 };

struct model {
    float weights[WEIGHTS];  /* slope and intercept */
    float gradient[WEIGHTS]; /* of a step that the library does not add up */
    uint64_t micro_batches;
    uint64_t digest; /* of their samples, seeds and steps */
};

struct checkpoint {
    float weights[WEIGHTS];
    uint8_t progress[GRADWIRE_ELASTIC_PROGRESS_MAX];
};

static void check(int err)
{
    if (err != 0) {
        fprintf(stderr, "member: %d: %s\n", err, gradwire_last_error());
        exit(1);
    }
}

static void *guarded_open(const void *value, size_t len)
{
    uint8_t *copy = malloc(len + GUARD_LEN);

    assert(copy);
    memcpy(copy, value, len);
    memset(copy + len, GUARD, GUARD_LEN);
    return copy;
}

static void guarded_close(void *copy, size_t len)
{
    for (size_t i = 0; i < GUARD_LEN; i++)
        assert(((const uint8_t *)copy)[len + i] == GUARD);
    free(copy);
}

static void note(struct model *model, uint64_t value)
{
    model->digest = (model->digest ^ value) * 0x100000001b3;
}

static void compute(struct model *model, struct gradwire_task *task)
{
    float *gradient = task->vector ? task->vector : model->gradient;
    const float share = (float)task->weight / (float)task->samples_count;

    if (task->vector || task->leaf == 0)
        memset(gradient, 0, sizeof model->gradient);
    task->loss = 0;
    for (size_t i = 0; i < task->samples_count; i++) {
        const float x = (float)(task->samples[i] * 37 % SAMPLES) / SAMPLES;
        const float error = model->weights[0] * x + model->weights[1] - (3 * x - 1);

        gradient[0] += share * 2 * error * x;
        gradient[1] += share * 2 * error;
        task->loss += (double)(error * error) / (double)task->samples_count;
        note(model, task->samples[i]);
    }
    note(model, task->seed);
    note(model, task->step);
    model->micro_batches++;
}

/* An old binary knows no other kind of task. */
static void carry_out(struct model *model, struct gradwire_task *task)
{
    const float *gradient = task->vector ? task->vector : model->gradient;

    switch (task->kind) {
    case GRADWIRE_TASK_COMPUTE:
        compute(model, task);
        break;
    case GRADWIRE_TASK_STEP:
        for (size_t i = 0; i < WEIGHTS; i++)
            model->weights[i] -= 0.125f * gradient[i];
        break;
    case GRADWIRE_TASK_GET_WEIGHTS:
        assert(task->vector);
        memcpy(task->vector, model->weights, sizeof model->weights);
        break;
    case GRADWIRE_TASK_SET_WEIGHTS:
        assert(task->vector);
        memcpy(model->weights, task->vector, sizeof model->weights);
        break;
    case GRADWIRE_TASK_HASH:
        memcpy(&task->hash, model->weights, sizeof task->hash);
        break;
    case GRADWIRE_TASK_SAVE:
        task->state = model->weights;
        task->state_len = sizeof model->weights;
        break;
    case GRADWIRE_TASK_LOAD:
        assert(task->state_len == sizeof model->weights);
        memcpy(model->weights, task->state, task->state_len);
        break;
    default:
        assert(task->kind == GRADWIRE_TASK_DONE);
    }
}

/* Returns false if it `stops`, which it does after STOP_STEP of its own steps.  It is then slow, so
 * that a group in local mode completes some rounds before. */
static bool work(struct gradwire_elastic *member, struct model *model, bool stops)
{
    uint32_t steps = 0;
    struct gradwire_task *task =
        guarded_open(&(struct gradwire_task){.size = sizeof *task}, sizeof *task);

    do {
        check(gradwire_elastic_next(member, task, GRADWIRE_FOREVER));
        if (task->kind == GRADWIRE_TASK_COMPUTE && stops && steps == STOP_STEP)
            break;
        if (task->kind == GRADWIRE_TASK_COMPUTE && stops)
            nanosleep(&(struct timespec){.tv_nsec = SLOW_NS}, NULL);
        steps += task->kind == GRADWIRE_TASK_STEP;
        carry_out(model, task);
    } while (task->kind != GRADWIRE_TASK_DONE);
    const bool is_done = task->kind == GRADWIRE_TASK_DONE;

    guarded_close(task, sizeof *task);
    return is_done;
}

static bool train(struct gradwire_elastic *member, struct model *model, bool has_own_data,
                  bool stops)
{
    bool is_running = work(member, model, false);

    for (uint32_t i = 0; is_running && i < PASSES; i++) {
        const struct gradwire_pass settings = {.size = sizeof settings,
                                               .samples = SAMPLES,
                                               .epochs = 2,
                                               .batch = 16,
                                               .micro_batch = 3 + i,
                                               .own_data = has_own_data,
                                               .data_hash = 0x1234};
        struct gradwire_pass *pass = guarded_open(&settings, sizeof settings);

        check(gradwire_elastic_begin(member, pass));
        guarded_close(pass, sizeof *pass);
        is_running = work(member, model, stops && i == PASSES - 1);
    }
    if (is_running)
        check(gradwire_elastic_finish(member));
    return is_running && work(member, model, false);
}

/* Returns the length of the progress. */
static size_t load(const char *path, struct checkpoint *checkpoint)
{
    FILE *file = fopen(path, "rb");

    assert(file);
    const size_t len = fread(checkpoint, 1, sizeof *checkpoint, file);

    fclose(file);
    assert(len > sizeof checkpoint->weights);
    return len - sizeof checkpoint->weights;
}

static void save(const char *path, struct gradwire_elastic *member, const struct model *model)
{
    static struct checkpoint checkpoint;
    const float *agreed = NULL;
    size_t len = 0;
    FILE *file = fopen(path, "wb");

    assert(file);
    check(gradwire_elastic_progress(member, checkpoint.progress, &len, &agreed));
    memcpy(checkpoint.weights, agreed ? agreed : model->weights, sizeof checkpoint.weights);
    const size_t written = fwrite(&checkpoint, sizeof checkpoint.weights + len, 1, file);

    check(fclose(file) != 0 || written != 1);
}

static void print(struct gradwire_elastic *member, const struct model *model)
{
    struct gradwire_elastic_status *status =
        guarded_open(&(struct gradwire_elastic_status){.size = sizeof *status}, sizeof *status);

    check(gradwire_elastic_status(member, status));
    printf("weights: %a %a\n", (double)model->weights[0], (double)model->weights[1]);
    printf("micro_batches: %" PRIu64 "\n", model->micro_batches);
    printf("digest: %016" PRIx64 "\n", model->digest);
    printf("position: mode %d, %" PRIu32 " passes, %" PRIu64 " steps, %" PRIu64 " samples\n",
           (int)status->mode, status->passes, status->steps, status->samples);
    printf("is_main: %d\n", status->role == GRADWIRE_ROLE_ACTIVE && status->rank == 0);
    guarded_close(status, sizeof *status);
}

int main(int argc, char **argv)
{
    static struct checkpoint checkpoint;
    struct gradwire_elastic *member = NULL;
    struct model model = {.micro_batches = 0};

    assert(argc == 3 || argc == 5);
    const bool resumes = argc == 5 && strcmp(argv[3], "resume") == 0;
    const bool stops = argc == 5 && !resumes;
    const struct gradwire_elastic_options settings = {
        .size = sizeof settings,
        .coordinator = strcmp(argv[2], "-") == 0 ? NULL : argv[2],
        .wait_ms = 60000,
        .mode = strcmp(argv[1], "sync") == 0 ? GRADWIRE_MODE_SYNC : GRADWIRE_MODE_LOCAL,
        .count = WEIGHTS,
        .description = "model: a line",
        .progress = resumes ? checkpoint.progress : NULL,
        .progress_len = resumes ? load(argv[4], &checkpoint) : 0};
    struct gradwire_elastic_options *options = guarded_open(&settings, sizeof settings);

    memcpy(model.weights, checkpoint.weights, sizeof model.weights);
    check(gradwire_elastic_join(&member, options));
    if (!train(member, &model, strcmp(argv[1], "own_data") == 0, stops)) {
        assert(stops);
        save(argv[4], member, &model);
    }
    print(member, &model);
    gradwire_elastic_close(member);
    guarded_close(options, sizeof *options);
    return 0;
}
