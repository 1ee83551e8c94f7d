/* SPDX-License-Identifier: MIT */
#include <coordinator/run/session.h>

#include <cluster/runtime/process.h>
#include <cluster/util/memory.h>
#include <cluster/util/text.h>
#include <coordinator/federated/federation.h>
#include <coordinator/run/datasets.h>
#include <coordinator/run/template.h>
#include <coordinator/store/replay.h>
#include <coordinator/store/room.h>
#include <coordinator/store/summary.h>

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SUMMARY_MAX = 8 * RUNDIR_PATH_MAX };

int session_give_up(struct session *session, int code, const char *why)
{
    fprintf(stderr, "gradwire-coordinator: %s\n", why);
    session_close(session);
    return code;
}

/* What --nodes and --standalone say counts before keys are compared with each other. */
int session_setup(struct session *session, const char *path)
{
    const struct args *args = session->args;
    struct setup *setup = &session->setup;
    const char *sets[ARGS_SETS_MAX + 1];
    uint32_t nodes = args->has_nodes ? args->nodes : 0;
    char text[64];
    size_t count = 0;
    int code;

    for (size_t i = 0; i < args->sets_count; i++)
        sets[count++] = args->sets[i];
    if (args->where == WHERE_STANDALONE)
        nodes = args->standalone;
    text_format(text, sizeof text, "cluster.nodes=%u", nodes);
    if (nodes > 0)
        sets[count++] = text;
    code = setup_open(setup, path, sets, count, session->has_saved ? &session->checkpoint : NULL);
    setup->sets = args->sets; /* ours end here */
    setup->sets_count = args->sets_count;
    if (code == 0 && setup->is_federated && (args->where == WHERE_STANDALONE || args->replay))
        code = setup_fail(setup, "train.strategy",
                          "federated cannot be combined with --standalone or --replay; start each "
                          "node with gradwire-node --offer");
    return code == 0 ? 0 : session_give_up(session, code, setup->why);
}

/* For what is written in any case: the model, its checkpoints and the lines of an epoch.  Of the
 * epochs there may be fewer than are allowed. */
static int check_room(struct session *session)
{
    enum { STEP_LINE_BYTES = 160 };
    const struct setup *setup = &session->setup;
    uint64_t vector = nn_model_parameters(setup->model) * sizeof(float);
    const uint32_t workers =
        setup->strategy.workers > 0 ? setup->strategy.workers : 1; /* at least */
    const struct worker_layout layout = strategy_worker_layout(
        &setup->strategy, workers, nn_model_parameters(setup->model), setup->inner_vectors);
    uint64_t checkpoints = 1; /* there is one more while the next is written */
    uint64_t bytes;
    char room[128], why[RUNDIR_WHY_MAX];

    /* A run that goes on takes one away for each that it writes. */
    if (setup->config.train.checkpoint_every > 0 && !session->args->resumes)
        checkpoints += setup->config.train.checkpoint_keep;
    bytes = vector +
            checkpoints * vector *
                (1 + nn_optim_vectors(&setup->optim) + (setup->stop.metric != BEST_NONE)) +
            checkpoints * workers * layout.floats * sizeof(float) +
            schedule_epoch_steps(&setup->schedule) * STEP_LINE_BYTES;
    if (room_for(session->dir.path, bytes, room, sizeof room))
        return 0;
    text_format(why, sizeof why, "%s: %s (model, checkpoints and run.jsonl)", session->dir.path,
                room);
    return session_give_up(session, EXIT_NOT_STARTED, why);
}

/* Bytes that the run takes at the least, with the nodes that are started on this machine. */
static double memory_of(const struct session *session)
{
    const struct setup *setup = &session->setup;
    const bool is_local = session->args->where == WHERE_STANDALONE;
    const uint32_t nodes = is_local ? session->args->standalone : 0;
    const double vector = sizeof(float) * (double)nn_model_parameters(setup->model);
    const uint32_t samples =
        schedule_leaf_max(&setup->schedule, setup->test ? nn_dataset_count(setup->test) : 0);
    const double leaf = (double)nn_model_cost(setup->model, samples, false).arena_bytes;
    const double alone =
        (double)nn_model_cost(setup->model, setup->schedule.leaf, false).arena_bytes;
    const double test = 2 * vector + alone; /* of the arithmetic, everywhere */
    const double state =
        vector * (1 + nn_optim_vectors(&setup->optim) + (setup->stop.metric != BEST_NONE));
    const double node = state + vector + leaf;
    /* Snapshots take two copies of the state; in process, the first and last weights do. */
    const double run = is_local && nodes == 0 ? node + 2 * vector : nodes * node + 2 * state;

    return run > test ? run : test;
}

void session_no_memory(const struct session *session, char *why, size_t cap)
{
    const double need = memory_of(session), have = memory_here();
    char machine[64] = "";

    if (need > have)
        text_format(machine, sizeof machine, " (limit: %.0f)", have);
    text_format(why, cap,
                "not enough memory: %zu parameters, with gradients, optimizer state and "
                "activations, need at least %.0f bytes%s",
                nn_model_parameters(session->setup.model), need, machine);
}

int session_begin(struct session *session)
{
    struct setup *setup = &session->setup;
    struct checkpoint_state *checkpoint = &session->checkpoint;
    char why[ACTION_TEXT_MAX];

    checkpoint->seed = setup->config.train.seed;
    checkpoint->train =
        setup->is_federated ? template_digest(setup) : nn_dataset_digest(setup->train);
    checkpoint->test = (struct nn_digest){.bytes = {0}};
    if (setup->test)
        checkpoint->test = nn_dataset_digest(setup->test);
    text_format(checkpoint->kernel, sizeof checkpoint->kernel, "%s", CHECKPOINT_KERNEL);
    if (memory_of(session) > memory_here() ||
        nn_fingerprint(setup->model, setup->config.train.seed, setup->schedule.leaf,
                       &checkpoint->fingerprint) < 0) {
        session_no_memory(session, why, sizeof why);
        return session_give_up(session, EXIT_OTHER, why);
    }
    progress_init(&session->progress, session->args->json, schedule_steps(&setup->schedule),
                  setup->schedule.epochs);
    session->progress.rounds = setup->schedule.workers > 0;
    session->progress.has_accuracy = setup->has_accuracy;
    datasets_print_notes(&setup->notes, session->args->json);
    if (setup->config.cluster.kernel[0])
        progress_say(&session->progress,
                     "cluster.kernel has no effect: training does not use OpenBLAS");
    return check_room(session);
}

/* config.json: every default that was taken. */
static int write_config(struct session *session)
{
    char *config = config_print(&session->setup.config);
    int err = -1;

    if (config) {
        session->checkpoint.config_hash = nn_hash64(config, strlen(config));
        err = rundir_text(&session->dir, "config.json", config);
    }
    free(config);
    if (err == 0 && session->setup.schema_inherited)
        err = rundir_text(&session->dir, "preprocessing.json", session->setup.schema_json);
    if (err == 0)
        return 0;
    return session_give_up(session, EXIT_NOT_STARTED,
                           config ? session->dir.why : "not enough memory for config.json");
}

/* Appends the command that goes on with this run, at the same place. */
static void say_how_to_resume(const struct session *session, char *out, size_t cap)
{
    const struct args *args = session->args;
    const char *path = session->dir.path;
    char dir[RUNDIR_PATH_MAX + 2];

    text_append_word(out, cap, args->program);
    text_append_word(out, cap, "resume");
    text_format(dir, sizeof dir, "%s%s", path[0] == '-' ? "./" : "", path); /* no option */
    text_append_word(out, cap, dir);
    if (args->where == WHERE_STANDALONE)
        text_append(out, cap, " --standalone %u", args->standalone);
    if (args->listen) {
        text_append_word(out, cap, "--listen");
        text_append_word(out, cap, args->listen);
    }
    if (args->token_file) {
        text_append_word(out, cap, "--token-file");
        text_append_word(out, cap, args->token_file);
    }
}

static int refuse_init(struct session *session, const char *text)
{
    const int code = setup_fail(&session->setup, "train.init", text);

    return session_give_up(session, code, session->setup.why);
}

/* Trained weights to begin with.  config.json names their file wherever it is read. */
int session_load_init(struct session *session)
{
    const struct setup *setup = &session->setup;
    struct session_start *start = &session->start;
    char *init = session->setup.config.train.init;
    const size_t parameters = nn_model_parameters(setup->model);
    struct nn_error error = {.key = ""};
    char *real;

    if (!init[0])
        return 0;
    start->weights = nn_floats(parameters);
    if (!start->weights)
        return session_give_up(session, EXIT_OTHER, "not enough memory for train.init");
    if (nn_safetensors_read(init, setup->model, start->weights, &error) < 0)
        return refuse_init(session, error.text);
    if (error.text[0])
        fprintf(stderr, "%s\n", error.text);
    real = realpath(init, NULL);
    if (!real || strlen(real) >= CONFIG_PATH_MAX) {
        if (real) {
            text_format(error.text, sizeof error.text,
                        "the absolute path has %zu bytes; the maximum is %d", strlen(real),
                        CONFIG_PATH_MAX - 1);
        } else {
            text_format(error.text, sizeof error.text, "cannot resolve the path: %s",
                        strerror(errno));
        }
        free(real);
        return refuse_init(session, error.text);
    }
    text_format(init, CONFIG_PATH_MAX, "%s", real);
    free(real);
    return 0;
}

/* A directory is taken: what is to be done depends on the run that it holds. */
static void say_what_is_there(struct session *session)
{
    struct rundir *dir = &session->dir;
    uint64_t steps;

    if (run_is_finished(dir->path, &steps)) {
        text_format(dir->why, sizeof dir->why,
                    "%s: this run finished after %" PRIu64
                    " steps; remove it or choose a different --out. To train further, start a new "
                    "run with --set train.init=%s/model.safetensors",
                    dir->path, steps, dir->path);
    } else if (dir->resumable) {
        text_append(dir->why, sizeof dir->why, "; or resume with:");
        say_how_to_resume(session, dir->why, sizeof dir->why);
    }
}

void session_identity(const struct session *session, struct event *out)
{
    const struct nn_digest data[] = {session->checkpoint.train, session->checkpoint.test};

    event_format(out, EVENT_RUN, "config=%016" PRIx64 " data=%016" PRIx64,
                 session->checkpoint.config_hash, nn_hash64(data, sizeof data));
}

int session_open(struct session *session, const struct args *args)
{
    struct event identity;
    int code;

    memset(session, 0, sizeof *session);
    session->args = args;
    code = session_setup(session, args->first);
    if (code == 0)
        code = session_load_init(session);
    if (code != 0)
        return code;
    if (args->replay &&
        !replay_read(&session->replay, args->replay, &session->setup.strategy,
                     &session->setup.schedule, session->setup.why, sizeof session->setup.why))
        return session_give_up(session, EXIT_USAGE, session->setup.why);
    code = rundir_open(&session->dir, args->out, args->first);
    if (code == RUNDIR_TAKEN)
        say_what_is_there(session);
    if (code < 0)
        return session_give_up(session, code == RUNDIR_TAKEN ? EXIT_USAGE : EXIT_NOT_STARTED,
                               session->dir.why);
    code = write_config(session);
    if (code == 0)
        code = session_begin(session);
    if (code != 0) {
        rundir_discard(&session->dir);
        return code;
    }
    session_identity(session, &identity);
    session_log(session, &identity);
    return 0;
}

int session_monitor(struct session *session)
{
    const struct setup *setup = &session->setup;
    char why[ACTION_TEXT_MAX];

    session->monitor = monitor_open(session->dir.path);
    if (!session->monitor) {
        text_format(why, sizeof why, "cannot monitor the run: %s", strerror(errno));
        rundir_discard(&session->dir);
        return session_give_up(session, EXIT_NOT_STARTED, why);
    }
    struct status_model *model = status_board_lock(monitor_board(session->monitor));
    text_format(model->strategy, sizeof model->strategy, "%s", setup->config.train.strategy);
    model->has_accuracy = setup->has_accuracy;
    model->steps = (double)session->progress.steps;
    model->epochs = (double)session->progress.epochs;
    /* The log has the times of steps, but not those of evaluations. */
    model->seconds = fmax(model->seconds, (double)session->figures.taken_ns / 1e9);
    status_board_unlock(monitor_board(session->monitor));
    const char *reason = monitor_listen(session->monitor, why, sizeof why);
    if (reason) /* some file systems cannot hold a socket */
        session_event(session, EVENT_WARNING_TEXT,
                      "%s; stop, drain and live status are unavailable", reason);
    return 0;
}

void session_free_start(struct session *session)
{
    nn_floats_free(session->start.weights);
    nn_floats_free(session->start.optimizer);
    nn_floats_free(session->start.best);
    nn_matrix_free(&session->start.workers);
    session->start.weights = session->start.optimizer = session->start.best = NULL;
}

void session_close(struct session *session)
{
    session_free_start(session);
    rundir_close(&session->dir);
    monitor_close(session->monitor);
    session->monitor = NULL;
    setup_close(&session->setup);
    free(session->replay.steps);
    session->replay.steps = NULL;
}

/* ---------- checkpoints ---------- */

void session_set_scores(struct session *session, const struct scores *scores)
{
    const struct setup *setup = &session->setup;
    struct checkpoint_figures *figures = &session->figures;

    session->scores = *scores;
    figures->eval = scores->last;
    figures->has_eval = (setup->test || setup->is_federated) && scores->last.step > 0;
    figures->eval_samples = 0;
    if (figures->has_eval)
        figures->eval_samples =
            setup->test ? nn_dataset_count(setup->test) : FEDERATION_SCORE_SAMPLES;
}

static void note_state(struct session *session, uint64_t step)
{
    const struct schedule *schedule = &session->setup.schedule;
    struct checkpoint_state *checkpoint = &session->checkpoint;

    checkpoint->step = step;
    checkpoint->epoch = schedule->epochs;
    checkpoint->cursor = 0;
    if (step < schedule_steps(schedule)) {
        struct schedule_step next = schedule_step(schedule, step);

        checkpoint->epoch = next.epoch;
        checkpoint->cursor = next.slice.position;
    }
    checkpoint->figures = session->figures;
}

void session_save(void *context, struct save *save)
{
    struct session *session = context;
    const struct checkpoint_place place = {.dir = session->dir.stable_path,
                                           .model = session->setup.model,
                                           .optim = &session->setup.optim};
    char why[CHECKPOINT_WHY_MAX] = "";

    session->checkpoint.evaluated = save->evaluated;
    /* A checkpoint without the lines of its steps would be none to go on from. */
    if (rundir_sync(&session->dir) < 0) {
        save->outcome = SAVE_FAILED;
        text_format(why, sizeof why, "run.jsonl: cannot sync to disk: %s", strerror(errno));
    } else {
        save->outcome = checkpoint_write(&place, &session->checkpoint, save, why);
    }
    if (save->outcome == SAVE_DONE) {
        session->has_saved = true;
        session->saved_step = save->step;
        checkpoint_prune(place.dir, save->step, session->setup.config.train.checkpoint_keep);
    } else {
        rundir_message(&session->dir, why, save->why, sizeof save->why);
    }
    if (save->outcome == SAVE_FAILED)
        text_format(session->save_why, sizeof session->save_why, "%s", save->why);
}

/* ---------- while it runs ---------- */

static void log_eval(struct session *session, const struct record *record)
{
    char accuracy[32] = "";

    if (session->setup.has_accuracy)
        text_format(accuracy, sizeof accuracy, " accuracy=%.6f",
                    (double)record->correct / (double)record->samples);
    session_event(session, EVENT_EVALUATED, "epoch=%u step=%" PRIu64 "%s loss=%.9g", record->epoch,
                  record->step, accuracy, record->loss);
}

void session_record(struct session *session, const struct record *record, uint64_t now_ns)
{
    progress_record(&session->progress, record, now_ns);
    monitor_record(session->monitor, record);
    if (record->kind == RECORD_STEP) {
        session->figures.taken_ns += record->taken_ns;
        session->figures.samples += record->samples;
        session->figures.loss = record->loss;
        rundir_step(&session->dir, record);
    } else if (record->kind == RECORD_EVAL) {
        session->figures.taken_ns += record->taken_ns;
        session_set_scores(session, &record->scores);
        log_eval(session, record);
    } else if (record->kind == RECORD_SAVE) {
        note_state(session, record->step);
    } else if (record->kind == RECORD_SCORES) {
        session_set_scores(session, &record->scores);
    } else if (record->kind == RECORD_POSITION) {
        session_set_scores(session, &record->scores);
        if (!session->dir.failed && rundir_cut(&session->dir, record->step, record->hash) < 0)
            session->dir.failed = true;
        session->figures.loss = session->dir.checked.loss;
    }
}

static void log_line(struct session *session, enum event_kind kind, const char *line)
{
    const enum event_printed printed = event_types[kind].printed;
    struct event event = {.kind = kind};

    rundir_event(&session->dir, line);
    text_format(event.text, sizeof event.text, "%s", line);
    monitor_event(session->monitor, &event);
    session->begun |= kind == EVENT_VIEW;
    if (printed == PRINTED_ALWAYS || (printed == PRINTED_ONCE_STARTED && session->begun))
        progress_say(&session->progress, line);
}

void session_log(struct session *session, const struct event *event)
{
    log_line(session, event->kind, event->text);
}

void session_event(struct session *session, enum event_kind kind, const char *format, ...)
{
    char line[EVENT_LINE_MAX];
    va_list args;

    va_start(args, format);
    event_vprint(line, sizeof line, kind, format, args);
    va_end(args);
    log_line(session, kind, line);
}

static void fill_summary(const struct session *session, int code, const float *weights,
                         uint64_t steps, struct summary *out)
{
    const struct setup *setup = &session->setup;
    const double seconds = (double)session->figures.taken_ns * 1e-9;

    *out = (struct summary){
        .outcome = code == EXIT_DONE      ? "done"
                   : code == EXIT_STOPPED ? "stopped"
                                          : "failed",
        .steps = steps,
        .figures = session->figures,
        .has_accuracy = setup->has_accuracy,
        .strategy = setup->config.train.strategy,
        .workers = setup->schedule.workers,
        .sync_every = setup->is_federated ? 0 : setup->schedule.sync_every,
        .seconds = seconds,
        .samples_per_s = seconds > 0 ? (double)session->figures.samples / seconds : 0,
        .nodes = session->nodes,
    };
    nn_weights_hash(weights, nn_model_parameters(setup->model), out->hash);
    /* A run that keeps its best weights ends with them. */
    if (code == EXIT_DONE && session->scores.best.step > 0) {
        out->figures.eval = session->scores.best;
        out->stop_metric = setup->config.train.stop_metric;
        out->stopped_early = steps < schedule_steps(&setup->schedule);
    }
    if (out->figures.has_eval)
        out->test_accuracy = (double)out->figures.eval.correct / (double)out->figures.eval_samples;
}

/* The epoch, counted from 1, after which the summary's evaluation was made. */
static uint32_t evaluated_epoch(const struct session *session, const struct summary *summary)
{
    return schedule_step(&session->setup.schedule, summary->figures.eval.step - 1).epoch + 1;
}

/* A run that ends within an epoch has weights that nobody evaluated. */
static void say_test(const struct session *session, const struct summary *summary)
{
    const uint64_t step = summary->figures.eval.step;

    if (summary->has_accuracy)
        printf("test accuracy %.2f %%", 100 * summary->test_accuracy);
    else
        printf("test loss %.6g%s%s", summary->figures.eval.loss,
               nn_model_loss(session->setup.model) == NN_MSE ? " (mean squared error)" : "",
               nn_schema_scales_targets(session->setup.schema) ? " in standardized units" : "");
    if (!summary->stop_metric && step != summary->steps)
        printf(" after epoch %u, %s %llu: the saved weights are newer",
               evaluated_epoch(session, summary), summary->workers > 0 ? "round" : "step",
               (unsigned long long)step);
    printf("\n");
}

static void say_result(const struct session *session, const struct summary *summary)
{
    char text[SUMMARY_MAX];

    if (session->args->json) {
        struct json_writer json;

        json_write_begin(&json, stdout, JSON_LAYOUT_SPACED);
        summary_write(&json, summary);
        json_write_end(&json);
        return;
    }
    printf("%s after %llu %s in %.1f s, %.0f samples/s\n", summary->outcome,
           (unsigned long long)summary->steps, summary->workers > 0 ? "rounds" : "steps",
           summary->seconds, summary->samples_per_s);
    if (summary->figures.has_eval)
        say_test(session, summary);
    printf("weights_xxh3 %s\n%s/model.safetensors\n", summary->hash, session->dir.path);
    if (summary->checkpoint) {
        text_format(text, sizeof text, "checkpoint %s; resume with:", summary->checkpoint);
        say_how_to_resume(session, text, sizeof text);
        printf("%s\n", text);
    }
    if (summary->stop_metric)
        printf("%ssaved the weights of epoch %u, which had the best %s\n",
               summary->stopped_early ? "stopped early: " : "", evaluated_epoch(session, summary),
               summary->stop_metric);
}

/* Where a run that ended too early can be taken up again. */
static const char *name_checkpoint(const struct session *session, int code,
                                   char path[RUNDIR_PATH_MAX + CHECKPOINT_NAME_MAX])
{
    char name[CHECKPOINT_NAME_MAX];

    if (!session->has_saved || (code != EXIT_STOPPED && code != EXIT_NODES))
        return NULL;
    checkpoint_name(session->saved_step, name);
    text_format(path, RUNDIR_PATH_MAX + CHECKPOINT_NAME_MAX, "%s/%s", session->dir.path, name);
    return path;
}

/* What is whole when the model could not be written. */
static void say_what_is_left(struct session *session, uint64_t steps)
{
    char text[SUMMARY_MAX], name[CHECKPOINT_NAME_MAX];

    checkpoint_name(session->saved_step, name);
    if (session->has_saved) {
        text_format(text, sizeof text,
                    "the weights after step %llu were not saved; fix the write error and resume "
                    "from %s with:",
                    (unsigned long long)steps, name);
        say_how_to_resume(session, text, sizeof text);
    } else {
        text_format(text, sizeof text,
                    "the weights after step %llu were not saved, and there is no checkpoint%s",
                    (unsigned long long)steps,
                    session->setup.config.train.checkpoint_every > 0
                        ? ""
                        : " (see train.checkpoint_every)");
    }
    progress_say(&session->progress, text);
}

/* The summary has the scores of the saved weights, which may be the best and not the last. */
static void end_monitor(struct session *session, int code, const struct summary *summary)
{
    struct status_model *model = status_board_lock(monitor_board(session->monitor));

    model->seconds = summary->seconds;
    model->samples = summary->seconds * summary->samples_per_s;
    if (summary->figures.has_eval)
        model->test_loss = summary->figures.eval.loss;
    if (summary->figures.has_eval && summary->has_accuracy)
        model->test_accuracy = summary->test_accuracy;
    status_board_unlock(monitor_board(session->monitor));
    monitor_end(session->monitor, code);
}

int session_end(struct session *session, int code, const char *why, const float *weights,
                uint64_t steps)
{
    struct rundir *dir = &session->dir;
    struct summary summary;
    bool saved;
    struct json_writer json;
    char path[RUNDIR_PATH_MAX + CHECKPOINT_NAME_MAX];

    if (session->progress.open_line)
        progress_say(&session->progress, "");
    if (code != EXIT_DONE)
        fprintf(stderr, "gradwire-coordinator: %s\n", why);
    if (code == EXIT_NOT_STARTED ||
        (steps == 0 && !session->has_saved && (code == EXIT_STOPPED || code == EXIT_NODES))) {
        if (code != EXIT_STOPPED)
            dir->logs = 0; /* they may say why */
        rundir_discard(dir);
        return code;
    }
    if (session->save_why[0] && !dir->failed) {
        /* The disk that had no room for a checkpoint has none for a model. */
        dir->failed = true;
        text_format(dir->why, sizeof dir->why, "%s", session->save_why);
    }
    fill_summary(session, code, weights, steps, &summary);
    json_write_begin(&json, NULL, JSON_LAYOUT_LINES);
    summary_write(&json, &summary);
    json_write_end(&json);
    if (summary.stopped_early) {
        session_event(session, EVENT_STOPPED_EARLY,
                      "step=%llu metric=%s patience=%u best_step=%llu", (unsigned long long)steps,
                      summary.stop_metric, session->setup.stop.patience,
                      (unsigned long long)summary.figures.eval.step);
    }
    saved =
        !dir->failed && rundir_model(dir, session->setup.model, weights, session->setup.schema_json,
                                     summary.stop_metric ? summary.figures.eval.step : steps) == 0;
    if (saved && rundir_text(dir, "summary.json", json.text) == 0)
        end_monitor(session, code, &summary);
    rundir_close(dir);
    process_defer_stop(NULL); /* what there is to save is saved */
    if (dir->failed) {
        if (strcmp(dir->why, why) != 0)
            fprintf(stderr, "gradwire-coordinator: %s\n", dir->why);
        if (!saved)
            say_what_is_left(session, steps);
        return code == EXIT_DONE || code == EXIT_STOPPED ? EXIT_OTHER : code;
    }
    summary.checkpoint = name_checkpoint(session, code, path);
    say_result(session, &summary);
    return code;
}
