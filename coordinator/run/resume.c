/* SPDX-License-Identifier: MIT */
#include <coordinator/run/resume.h>

#include <cluster/util/text.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PATH_BYTES = RUNDIR_PATH_MAX + 64, SUMMARY_MAX = 4096, STEP_LINE_MAX = 1024 };

/* A file of the run; NULL: not there, or something that one would wait for. */
static FILE *open_file(const char *dir, const char *name)
{
    char path[PATH_BYTES];
    struct stat status;
    FILE *file = NULL;
    int fd;

    text_format(path, sizeof path, "%s/%s", dir, name);
    fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (fd >= 0 && fstat(fd, &status) == 0 && S_ISREG(status.st_mode))
        file = fdopen(fd, "r");
    if (fd >= 0 && !file)
        close(fd);
    return file;
}

/* A line of run.jsonl: is it that of the step which makes them `steps`? */
static bool is_step(const char *line, uint64_t steps)
{
    char begin[40];

    text_format(begin, sizeof begin, "{\"step\":%" PRIu64 ",", steps - 1);
    return steps > 0 && strncmp(line, begin, strlen(begin)) == 0;
}

/* Does run.jsonl end after so many steps, and did it have these weights after `with` of them? */
static bool log_ends(const char *dir, uint64_t steps, uint64_t with, const char *hash)
{
    char line[STEP_LINE_MAX], end[48];
    FILE *file = open_file(dir, "run.jsonl");
    bool had = false, ends = false;

    if (!file)
        return false;
    text_format(end, sizeof end, "\"weights_xxh3\":\"%.16s\"", hash);
    while (fgets(line, sizeof line, file)) {
        had |= is_step(line, with) && strstr(line, end);
        ends = is_step(line, steps);
    }
    fclose(file);
    return had && ends;
}

bool resume_is_done(const char *dir, uint64_t *steps)
{
    static const char key[] = "\"steps\": ", hash_key[] = "\"weights_xxh3\": \"";
    static const char best_key[] = "\"best_step\": ";
    FILE *file = open_file(dir, "summary.json");
    const char *at, *hash, *best;
    char text[SUMMARY_MAX];
    size_t len;

    if (!file)
        return false;
    len = fread(text, 1, sizeof text - 1, file);
    fclose(file);
    text[len] = '\0';
    at = strstr(text, key);
    hash = strstr(text, hash_key);
    best = strstr(text, best_key);
    if (!at || !hash || !strstr(text, "\"outcome\": \"done\""))
        return false;
    *steps = strtoull(at + sizeof key - 1, NULL, 10);
    return log_ends(dir, *steps, best ? strtoull(best + sizeof best_key - 1, NULL, 10) : *steps,
                    hash + sizeof hash_key - 1);
}

/* "DIR: this: that". */
static int bad(struct session *session, const char *this, const char *that)
{
    char why[RUNDIR_WHY_MAX];

    text_format(why, sizeof why, "%s: %s%s", session->args->first, this, that);
    return session_give_up(session, EXIT_USAGE, why);
}

/* ---------- what may be changed ---------- */

/* Anything that cannot change the weights: paths may, since the samples are compared. */
static bool may_set(const char *set)
{
    static const char *const keys[] = {
        "cluster.",           "train.checkpoint_",  "data.train.images=",
        "data.train.labels=", "data.test.images=",  "data.test.labels=",
        "data.train.table=",  "data.test.table=",   "data.train.targets=",
        "data.test.targets=", "data.train.folder=", "data.test.folder="};

    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++)
        if (strncmp(set, keys[i], strlen(keys[i])) == 0)
            return true;
    return false;
}

int resume_check(const struct args *args, char *why, size_t cap)
{
    for (size_t i = 0; i < args->sets_count; i++) {
        if (may_set(args->sets[i]))
            continue;
        text_format(why, cap,
                    "--set %.200s: cannot be changed on resume (allowed: cluster.*, "
                    "train.checkpoint_*, and the file paths in data.train and data.test)",
                    args->sets[i]);
        return -1;
    }
    return 0;
}

int resume_check_values(const struct args *args, char why[CONFIG_WHY_MAX])
{
    char path[PATH_BYTES];
    struct config config;

    text_format(path, sizeof path, "%s/config.json", args->first);
    if (args->sets_count == 0)
        return 0;
    if (config_read(&config, path, args->sets, args->sets_count, "data.", why) < 0)
        return -1;
    config_free(&config);
    return 0;
}

/* ---------- which checkpoint ---------- */

/* Whole, and a checkpoint of what run.jsonl tells?  Fills session->checkpoint. */
static bool fits(struct session *session, uint64_t step, char why[CHECKPOINT_WHY_MAX])
{
    struct rundir *dir = &session->dir;

    if (checkpoint_open(dir->path, step, &session->checkpoint, why) < 0)
        return false;
    if (rundir_fits(dir, step, session->checkpoint.weights_hash) == 0)
        return true;
    text_format(why, CHECKPOINT_WHY_MAX, "%s", dir->why);
    return false;
}

/* The newest that can be gone on from; those that cannot are named. */
static int choose(struct session *session)
{
    char why[CHECKPOINT_WHY_MAX], name[CHECKPOINT_NAME_MAX], text[CHECKPOINT_WHY_MAX + 64];
    uint64_t *steps;
    long count = checkpoint_list(session->dir.path, &steps);
    bool found = false;

    if (count < 0)
        return bad(session, "cannot list checkpoints: ", strerror(errno));
    for (long i = 0; i < count && !found; i++) {
        found = fits(session, steps[i], why);
        if (found)
            break;
        checkpoint_name(steps[i], name);
        text_format(text, sizeof text, "warning passed-over=%s reason=\"%s\"", name, why);
        session_event(session, text);
    }
    free(steps);
    if (found)
        return 0;
    return bad(session, count > 0 ? "no valid checkpoint" : "no checkpoint", " to resume from");
}

/* ---------- the run as it was ---------- */

static int check_config(struct session *session)
{
    struct nn_error error = {.key = ""};
    uint64_t hash, len;

    if (nn_hash_file(session->config_path, &hash, &len, &error) < 0)
        return session_give_up(session, EXIT_USAGE, error.text);
    if (hash != session->checkpoint.config_hash)
        return bad(session, "config.json was changed after the checkpoint was written", "");
    return 0;
}

static bool same_data(const struct nn_digest *a, const struct nn_digest *b)
{
    return memcmp(a->bytes, b->bytes, sizeof a->bytes) == 0;
}

/* Would the next step come to the same bits?  `was` is of the checkpoint. */
static int check_same(struct session *session, const struct checkpoint_state *was)
{
    const struct checkpoint_state *now = &session->checkpoint;
    const struct setup *setup = &session->setup;

    if (!same_data(&was->train, &now->train))
        return bad(session, "the data has changed since the run started: ",
                   config_samples(&setup->config.data.train));
    if (!same_data(&was->test, &now->test))
        return bad(session, "the data has changed since the run started: ",
                   setup->test ? config_samples(&setup->config.data.test) : "no test set");
    /* A fingerprint that includes an OpenBLAS kernel cannot be compared; see CHECKPOINT_KERNEL. */
    if (strcmp(was->kernel, CHECKPOINT_KERNEL) == 0 && was->fingerprint != now->fingerprint) {
        char values[80];

        text_format(values, sizeof values, "fingerprint %016" PRIx64 ", expected %016" PRIx64,
                    now->fingerprint, was->fingerprint);
        return bad(session, "this build's arithmetic differs from the checkpoint's: ", values);
    }
    if (was->step > schedule_steps(&setup->schedule) || was->seed != now->seed)
        return bad(session, "the checkpoint belongs to a different run", "");
    return 0;
}

static int load(struct session *session, const struct checkpoint_state *was)
{
    const struct setup *setup = &session->setup;
    struct session_start *start = &session->start;
    size_t parameters = nn_model_parameters(setup->model);
    const struct checkpoint_place place = {
        .dir = session->dir.path, .model = setup->model, .optim = &setup->optim};
    char why[CHECKPOINT_WHY_MAX];

    session->has_saved = true;
    session->saved_step = start->step = was->step;
    start->evaluated = was->evaluated;
    start->figures = was->figures;
    session->best = was->best;
    start->weights = nn_floats(parameters);
    start->best = nn_floats(was->best.step > 0 ? parameters : 1);
    start->optimizer = nn_floats(parameters * nn_optim_vectors(&setup->optim) + 1);
    if (!start->weights || !start->optimizer || !start->best)
        return session_give_up(session, EXIT_OTHER, "not enough memory for the checkpoint");
    if (checkpoint_load(&place, was, start->weights, start->optimizer, start->best, why) < 0)
        return session_give_up(session, EXIT_USAGE, why);
    if (rundir_cut(&session->dir, was->step, was->weights_hash) < 0)
        return session_give_up(session, EXIT_USAGE, session->dir.why);
    return 0;
}

static void say_where(struct session *session, const struct checkpoint_state *was)
{
    char text[ACTION_TEXT_MAX], name[CHECKPOINT_NAME_MAX];

    checkpoint_name(was->step, name);
    text_format(text, sizeof text,
                "resumed step=%" PRIu64 " of=%" PRIu64 " epoch=%" PRIu64 " sample=%" PRIu64
                " checkpoint=%s",
                was->step, schedule_steps(&session->setup.schedule), was->epoch, was->cursor, name);
    session_event(session, text);
}

int resume_open(struct session *session, const struct args *args)
{
    struct checkpoint_state was;
    int code;

    memset(session, 0, sizeof *session);
    session->args = args;
    session->progress.json = args->json;
    text_format(session->config_path, sizeof session->config_path, "%s/config.json", args->first);
    if (access(session->config_path, R_OK) < 0)
        return bad(session, "not a run directory: config.json: ", strerror(errno));
    code = rundir_reopen(&session->dir, args->first);
    if (code < 0)
        return session_give_up(session, code == RUNDIR_BUSY ? EXIT_NOT_STARTED : EXIT_USAGE,
                               session->dir.why);
    code = choose(session);
    if (code == 0)
        code = check_config(session);
    if (code == 0)
        code = session_setup(session, session->config_path);
    if (code != 0)
        return code;
    was = session->checkpoint;
    code = session_begin(session);
    if (code == 0)
        code = check_same(session, &was);
    if (code == 0)
        code = load(session, &was);
    if (code != 0)
        return code;
    checkpoint_clean(session->dir.path);
    say_where(session, &was);
    return 0;
}
