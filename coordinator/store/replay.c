/* SPDX-License-Identifier: MIT */
#include <coordinator/store/replay.h>

#include <cluster/util/text.h>
#include <coordinator/store/run_log.h>
#include <coordinator/store/rundir.h>
#include <coordinator/store/text_file.h>

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

static const char invalid[] = "invalid or out-of-order step record";

/* Returns NULL, or what is wrong with the line. */
static const char *add_step(struct replay *replay, const struct logged_step *logged,
                            const struct strategy_settings *settings,
                            const struct schedule *schedule)
{
    const struct step_note note = logged->note;
    const uint64_t step = replay->count;

    if (note.worker > 0 && note.worker >= note.mode.workers)
        return invalid;
    if (step >= schedule_steps(schedule) ||
        (note.continues && step % schedule_epoch_steps(schedule) == 0) ||
        (strategy_is_adaptive(settings) ? !mode_fits(&note.mode, settings) : note.mode.workers > 0))
        return "the step does not fit this configuration; use that run's config.json";
    if ((step & (step - 1)) == 0) {
        struct step_report *steps = realloc(replay->steps, (2 * step + 1) * sizeof *steps);

        if (!steps)
            return "not enough memory";
        replay->steps = steps;
    }
    replay->steps[replay->count++] = (struct step_report){.hash = logged->hash, .note = note};
    return NULL;
}

bool replay_read(struct replay *out, const char *dir, const struct strategy_settings *settings,
                 const struct schedule *schedule, char *why, size_t cap)
{
    char path[RUNDIR_PATH_MAX + 16];
    const char *problem = NULL;

    *out = (struct replay){.steps = NULL};
    text_format(path, sizeof path, "%s/run.jsonl", dir);
    struct run_log log = {.file = text_file_open(AT_FDCWD, path)};
    if (!log.file) {
        text_format(why, cap, "--replay: %s: %s (expected a run directory)", path, strerror(errno));
        return false;
    }
    while (!problem) {
        const enum run_log_line line = run_log_next(&log);

        if (line == RUN_LOG_END || line == RUN_LOG_TORN)
            break;
        problem = line == RUN_LOG_STEP ? add_step(out, &log.last, settings, schedule) : invalid;
    }
    fclose(log.file);
    if (!problem && out->count == 0)
        problem = "the run has no steps";
    if (problem)
        text_format(why, cap, "--replay: %s:%" PRIu64 ": %s", path, out->count + 1, problem);
    return !problem;
}
