/* SPDX-License-Identifier: MIT */
#include <coordinator/run/local.h>

#include <cluster/runtime/process.h>
#include <cluster/util/text.h>
#include <train/rounds.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

struct local {
    struct session *session;
    struct leaves *leaves;
    struct committer *committer;
    float *weights[2];
    struct best best;
    float *grad;
    struct nn_result *results; /* of the test leaves */
    struct partial *partials;
    uint64_t step;
    uint64_t kept;  /* step of the newest checkpoint */
    bool evaluated; /* the evaluation that is due after `step` has been done */
    char why[ACTION_TEXT_MAX];
};

static uint64_t now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec;
}

static int open_leaves(const struct setup *setup, uint32_t threads, struct leaves **out,
                       struct nn_error *error)
{
    const struct leaves_config config = {.model = setup->model,
                                         .train = setup->train,
                                         .test = setup->test,
                                         .schedule = setup->schedule,
                                         .normalize = setup->normalize,
                                         .augment = setup->config.data.augment,
                                         .optim = setup->local,
                                         .seed = setup->config.train.seed,
                                         .threads = threads};

    return leaves_open(out, &config, error);
}

static uint32_t eval_leaves(const struct setup *setup)
{
    return setup->test ? (uint32_t)schedule_eval_leaves(nn_dataset_count(setup->test)) : 0;
}

/* The start of the run, or where it was left. */
static void begin_at(struct local *local, const struct session_start *start)
{
    const struct setup *setup = &local->session->setup;
    size_t parameters = nn_model_parameters(setup->model);

    if (!start->weights) {
        nn_model_init(setup->model, setup->config.train.seed, local->weights[0]);
        return;
    }
    local->step = local->kept = start->step;
    local->evaluated = start->evaluated;
    memcpy(local->weights[local->step % 2], start->weights, parameters * sizeof(float));
    memcpy(committer_state(local->committer), start->optimizer,
           parameters * nn_optim_vectors(&setup->optim) * sizeof(float));
}

static int open_local(struct local *local, uint32_t threads)
{
    const struct setup *setup = &local->session->setup;
    size_t parameters = nn_model_parameters(setup->model);
    struct nn_error error = {.key = ""};

    session_no_memory(local->session, local->why, sizeof local->why);
    local->weights[0] = nn_floats(parameters);
    local->weights[1] = nn_floats(parameters);
    local->grad = nn_floats(parameters);
    local->results = calloc(eval_leaves(setup) + 1, sizeof *local->results);
    local->partials = calloc(eval_leaves(setup) + 1, sizeof *local->partials);
    if (!local->weights[0] || !local->weights[1] || !local->grad || !local->results ||
        !local->partials || committer_open(&local->committer, setup->model, &setup->optim) < 0 ||
        best_open(&local->best, &setup->stop, parameters, &local->session->best,
                  local->session->start.best) < 0)
        return EXIT_OTHER;
    if (open_leaves(setup, threads, &local->leaves, &error) < 0) {
        text_format(local->why, sizeof local->why, "%s", error.text);
        return EXIT_OTHER;
    }
    begin_at(local, &local->session->start);
    return 0;
}

static void close_local(struct local *local)
{
    leaves_free(local->leaves);
    committer_free(local->committer);
    best_close(&local->best);
    nn_floats_free(local->weights[0]);
    nn_floats_free(local->weights[1]);
    nn_floats_free(local->grad);
    free(local->results);
    free(local->partials);
}

static void evaluate(struct leaves *leaves, const struct setup *setup, const float *weights,
                     struct nn_result *results, struct partial *partials, struct record *record)
{
    uint32_t count = eval_leaves(setup);

    leaves_evaluate(leaves, weights, (struct span){0, count}, results);
    record->kind = RECORD_EVAL;
    record->samples = nn_dataset_count(setup->test);
    record->correct = 0;
    for (uint32_t i = 0; i < count; i++) {
        partials[i] = (struct partial){.span = {i, 1}, .loss = results[i].loss};
        record->correct += results[i].correct;
    }
    record->loss = tree_sum_loss(count, partials, count) / (double)record->samples;
}

static int one_step(struct local *local)
{
    struct session *session = local->session;
    struct schedule_step step = schedule_step(&session->setup.schedule, local->step);
    uint64_t begun = now_ns();
    struct partial partial = {.span = {0, step.leaves}, .floats = local->grad};
    struct commit commit = {.step = local->step,
                            .samples = step.slice.count,
                            .leaves = step.leaves,
                            .partials = &partial,
                            .partials_count = 1,
                            .weights = local->weights[local->step % 2],
                            .next = best_make_room(&local->best, local->weights, local->step)};
    struct record record = {.kind = RECORD_STEP, .step = local->step, .epoch = step.epoch};
    struct leaves_sum sum;

    leaves_gradient(local->leaves, commit.weights, local->step, partial.span, local->grad, &sum);
    partial.loss = sum.loss;
    if (!sum.finite) {
        commit_complain(
            &(struct complaint){.step = local->step,
                                .bad = sum.bad,
                                .by = "this process",
                                .piece = session->setup.schedule.workers > 0 ? "worker" : "leaf"},
            local->why, sizeof local->why);
        return EXIT_NUMERIC;
    }
    commit_run(local->committer, &commit);
    if (!commit.finite) {
        commit_say_not_finite(&commit, local->why, sizeof local->why);
        text_append(local->why, sizeof local->why, ": lower train.optimizer.lr");
        return EXIT_NUMERIC;
    }
    local->step++;
    local->evaluated = false;
    record.samples = commit.samples;
    record.loss = commit.loss;
    record.taken_ns = now_ns() - begun;
    memcpy(record.hash, commit.hash, sizeof record.hash);
    session_record(session, &record, now_ns());
    return 0;
}

/* Keeps a checkpoint, unless there is one of this step.  0 or an exit code. */
static int keep(struct local *local)
{
    struct save save = {.step = local->step,
                        .evaluated = local->evaluated,
                        .weights = local->weights[local->step % 2],
                        .optimizer = committer_state(local->committer),
                        .best = local->best.state};
    const struct record record = {.kind = RECORD_SAVE, .step = local->step};
    char text[ACTION_TEXT_MAX];

    if (local->kept == local->step)
        return 0;
    local->kept = local->step;
    if (save.best.step > 0)
        save.best_weights = best_weights(&local->best, local->weights, local->step);
    session_record(local->session, &record, now_ns());
    session_save(local->session, &save);
    text_format(text, sizeof text, "checkpoint step=%llu", (unsigned long long)save.step);
    if (save.outcome == SAVE_REFUSED)
        text_format(text, sizeof text, "warning checkpoint=none step=%llu reason=\"%s\"",
                    (unsigned long long)save.step, save.why);
    if (save.outcome == SAVE_FAILED) {
        text_format(local->why, sizeof local->why, "%s", save.why);
        return EXIT_OTHER;
    }
    session_event(local->session, text);
    return 0;
}

/* The evaluation that is due, if any. */
static void evaluate_epoch(struct local *local)
{
    const struct setup *setup = &local->session->setup;
    struct record record = {.step = local->step};
    uint64_t begun = now_ns();
    struct schedule_step last;

    if (!setup->test || local->step == 0 || local->evaluated)
        return;
    last = schedule_step(&setup->schedule, local->step - 1);
    if (!last.last_of_epoch)
        return;
    record.epoch = last.epoch;
    evaluate(local->leaves, setup, local->weights[local->step % 2], local->results, local->partials,
             &record);
    record.taken_ns = now_ns() - begun;
    local->evaluated = true;
    best_judge(&local->best, &record);
    session_record(local->session, &record, now_ns());
}

/* What is due after a step.  0 or an exit code. */
static int after_step(struct local *local)
{
    const struct session *session = local->session;
    uint32_t every = session->setup.config.train.checkpoint_every;
    bool stop_asked = process_stop_requested(); /* once: it may come between the two questions */
    int code = 0;

    if (session->dir.failed) {
        text_format(local->why, sizeof local->why, "%s", session->dir.why);
        return EXIT_OTHER;
    }
    if (stop_asked || (every > 0 && local->step % every == 0 &&
                       local->step < schedule_steps(&session->setup.schedule)))
        code = keep(local);
    if (code == 0 && stop_asked) {
        text_format(local->why, sizeof local->why, "stopped by the user");
        code = EXIT_STOPPED;
    }
    return code;
}

static int all_steps(struct local *local)
{
    uint64_t steps = schedule_steps(&local->session->setup.schedule);

    evaluate_epoch(local);
    while (local->step < steps && !best_is_over(&local->best)) {
        int code = one_step(local);

        if (code == 0)
            code = after_step(local);
        if (code != 0)
            return code;
        evaluate_epoch(local);
    }
    return EXIT_DONE;
}

int local_train(struct session *session, uint32_t threads)
{
    struct local local = {.session = session};
    int code = open_local(&local, threads);

    if (code == 0) {
        session_event(session, "view view=1 nodes=0 reason=in-process");
        code = all_steps(&local);
        code = session_end(session, code, local.why,
                           code == EXIT_DONE ? best_weights(&local.best, local.weights, local.step)
                                             : local.weights[local.step % 2],
                           local.step);
    } else {
        fprintf(stderr, "gradwire-coordinator: %s\n", local.why);
        rundir_discard(&session->dir);
    }
    close_local(&local);
    return code;
}

int local_evaluate(const struct setup *setup, const float *weights, uint32_t threads,
                   float *outputs, double *loss)
{
    uint32_t count = eval_leaves(setup);
    struct nn_result *results = calloc(count + 1, sizeof *results);
    struct partial *partials = calloc(count + 1, sizeof *partials);
    struct leaves *leaves = NULL;
    struct nn_error error;
    struct record record = {.step = 0};
    int err = NN_ENOMEM;

    if (results && partials)
        err = open_leaves(setup, threads, &leaves, &error);
    if (err == 0) {
        leaves_keep_outputs(leaves, outputs);
        evaluate(leaves, setup, weights, results, partials, &record);
        *loss = record.loss;
    }
    leaves_free(leaves);
    free(results);
    free(partials);
    return err;
}
