/* SPDX-License-Identifier: MIT */
#include <coordinator/run/run_match.h>

#include <cluster/util/text.h>
#include <coordinator/run/auto_switch.h>
#include <coordinator/run/resume.h>
#include <train/loading.h>

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* nodes 0: as the configuration says.  format: as for config_read_like_run. */
static int read_config(struct config *config, const char *path, const struct args *args,
                       uint32_t nodes, uint32_t format, char *why)
{
    const char *sets[ARGS_SETS_MAX + 1];
    char setting[32];

    memcpy(sets, args->sets, sizeof args->sets);
    text_format(setting, sizeof setting, "cluster.nodes=%u", nodes);
    sets[args->sets_count] = setting;
    return config_read_like_run(config, path, sets, args->sets_count + (nodes > 0), format, why);
}

/* Appends the line of `text` that holds byte `at`, without its indent and comma. */
static void append_line(char *why, const char *text, size_t at)
{
    while (at > 0 && text[at - 1] != '\n')
        at--;
    at += strspn(text + at, " ");
    text_append(why, CONFIG_WHY_MAX, "%.*s", (int)strcspn(text + at, ",\n"), text + at);
}

static enum run_match compare_texts(const char *wanted, const char *saved, char *why)
{
    size_t at = 0;

    if (!wanted || !saved) {
        text_format(why, CONFIG_WHY_MAX, "not enough memory for the configuration");
        return RUN_MATCH_UNREADABLE;
    }
    while (wanted[at] && wanted[at] == saved[at])
        at++;
    if (wanted[at] == saved[at])
        return RUN_MATCH_SAME;
    why[0] = '\0';
    append_line(why, saved, at);
    text_append(why, CONFIG_WHY_MAX, ", now ");
    append_line(why, wanted, at);
    return RUN_MATCH_DIFFERENT;
}

static enum run_match compare_configs(struct config *wanted, const struct config *saved, char *why)
{
    char init[PATH_MAX];

    /* Starting a run resolves these two.  The default scale depends on the type of the samples. */
    const bool has_default_scale = saved->data.scale == loading_scale(0, NN_U8) ||
                                   saved->data.scale == loading_scale(0, NN_F32);

    if (wanted->data.scale <= 0 && has_default_scale)
        wanted->data.scale = saved->data.scale;
    if (realpath(wanted->train.init, init))
        text_format(wanted->train.init, sizeof wanted->train.init, "%s", init);
    config_take_open(wanted, saved);
    if (wanted->open.warmup)
        wanted->train.warmup = saved->train.warmup;
    if (wanted->open.topk)
        wanted->train.topk = saved->train.topk;
    if (wanted->open.workers && saved->train.workers > 0 &&
        saved->train.workers < wanted->train.workers && strstr(wanted->model, "\"batch_norm\""))
        wanted->train.workers = saved->train.workers;
    wanted->data.encoding.lists_sentinels = saved->data.encoding.lists_sentinels;
    /* This does not affect the weights, so a command that leaves it open takes the run's. */
    if (!wanted->has_checkpoint_every_s)
        wanted->train.checkpoint_every_s = saved->train.checkpoint_every_s;

    char *wanted_text = config_print(wanted), *saved_text = config_print(saved);
    const enum run_match match = compare_texts(wanted_text, saved_text, why);

    free(wanted_text);
    free(saved_text);
    return match;
}

/* Other overrides must match the saved run.  That includes relative paths, which `resume` would
 * look up in the run directory instead of beside RUN.json.  Without --out it includes all paths,
 * because they may be the only difference between two runs. */
static bool applies_to_resume(const struct args *train, const char *set)
{
    const struct args one = {.sets = {set}, .sets_count = 1};
    char why[CONFIG_WHY_MAX];

    if (strcmp(set, AUTO_SWITCH_STRATEGY) == 0)
        return false;
    if (strncmp(set, "data.", strlen("data.")) == 0 && !(train->out && strstr(set, "=/")))
        return false;
    return resume_check(&one, why, sizeof why) == 0;
}

static struct args resume_args(const struct args *train, const char *dir, uint32_t nodes)
{
    struct args resume = *train;

    resume.resumes = resume.is_rerun = true;
    resume.may_start_anew = !train->out;
    resume.first = dir;
    resume.out = NULL;
    resume.has_nodes = true;
    resume.nodes = nodes;
    resume.sets_count = 0;
    for (size_t i = 0; i < train->sets_count; i++) {
        if (applies_to_resume(train, train->sets[i]))
            resume.sets[resume.sets_count++] = train->sets[i];
    }
    return resume;
}

/* Like `resume`, --resume may switch a run to `auto`.  This changes `saved` as that would. */
static int apply_switch(const char *path, struct args *resume, struct config *saved, char *why)
{
    if (resume->sets_count + 2 > ARGS_SETS_MAX)
        return 0;
    resume->sets[resume->sets_count++] = AUTO_SWITCH_STRATEGY;
    struct args with_codec = *resume;

    with_codec.sets[with_codec.sets_count++] = AUTO_SWITCH_CODEC;
    config_free(saved);
    return read_config(saved, path, &with_codec, resume->nodes, CONFIG_FORMAT, why);
}

static bool is_newer(const char *path, const char *other_path)
{
    struct stat file, other;

    if (stat(path, &file) < 0 || stat(other_path, &other) < 0)
        return false;
    if (file.st_mtim.tv_sec != other.st_mtim.tv_sec)
        return file.st_mtim.tv_sec > other.st_mtim.tv_sec;
    return file.st_mtim.tv_nsec > other.st_mtim.tv_nsec;
}

enum run_match run_match(const struct args *train, const char *dir, struct args *resume,
                         char why[CONFIG_WHY_MAX])
{
    enum run_match match = RUN_MATCH_UNREADABLE;
    struct config wanted, saved;
    char path[PATH_MAX];

    text_format(path, sizeof path, "%s/config.json", dir);
    if (read_config(&wanted, train->first, train, args_nodes(train), config_format_of(path), why) <
        0)
        return match;
    struct args candidate = resume_args(train, dir, wanted.cluster.nodes);

    candidate.has_default_scale = wanted.data.scale <= 0;
    int err = read_config(&saved, path, &candidate, candidate.nodes, CONFIG_FORMAT, why);
    const bool wants_auto = config_strategy(&wanted.train).kind == STRATEGY_AUTO;

    if (err == 0 && train->resumes_out && wants_auto && auto_switch_is_possible(&saved))
        err = apply_switch(path, &candidate, &saved, why);
    if (err == 0) {
        match = compare_configs(&wanted, &saved, why);
        config_free(&saved);
    }
    /* A run stores no digest of its initial weights, so only the time shows a replacement. */
    if (match == RUN_MATCH_SAME && !train->resumes_out && is_newer(wanted.train.init, path)) {
        text_format(why, CONFIG_WHY_MAX, "the file of train.init is newer than the run");
        match = RUN_MATCH_DIFFERENT;
    }
    config_free(&wanted);
    if (match == RUN_MATCH_SAME)
        *resume = candidate;
    return match;
}
