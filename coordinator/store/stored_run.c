/* SPDX-License-Identifier: MIT */
#include <coordinator/store/stored_run.h>

#include <cluster/util/text.h>
#include <coordinator/store/checkpoint.h>
#include <coordinator/store/file_system.h>
#include <coordinator/store/rundir.h>
#include <coordinator/store/summary.h>

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

static bool has_file(const char *dir, const char *name)
{
    char path[PATH_MAX];

    text_format(path, sizeof path, "%s/%s", dir, name);
    return access(path, F_OK) == 0;
}

/* Returns 0 if no coordinator holds the lock, and otherwise an errno. */
static int test_lock(const char *dir)
{
    char path[PATH_MAX];

    text_format(path, sizeof path, "%s/run.jsonl", dir);
    return file_system_test_lock(AT_FDCWD, path);
}

static bool find_newest_checkpoint(const char *dir, uint64_t *step)
{
    uint64_t *steps;
    const long count = checkpoint_list(dir, &steps);

    if (count < 0)
        return false;
    if (count > 0)
        *step = steps[0];
    free(steps);
    return count > 0;
}

struct stored_run stored_run_read(const char *dir)
{
    struct stored_run run = {.state = STORED_RUN_NONE};
    struct saved_summary summary;
    uint64_t saved_step = 0;

    if (!has_file(dir, "config.json"))
        return run;
    if (!has_file(dir, "run.jsonl")) {
        run.is_damaged = !has_file(dir, "summary.json");
        return run;
    }
    const int lock_error = test_lock(dir);
    const bool has_summary = summary_read(dir, &summary);

    run.may_be_live = lock_error != 0 && lock_error != EWOULDBLOCK;
    run.has_checkpoint = find_newest_checkpoint(dir, &saved_step);
    if (lock_error == EWOULDBLOCK)
        run.state = STORED_RUN_LIVE;
    else if (has_summary && summary.is_done)
        run.state = STORED_RUN_FINISHED;
    else if (has_summary && summary.steps > saved_step)
        run.state = STORED_RUN_FAILED;
    else if (has_file(dir, "model.safetensors"))
        run.state = run.has_checkpoint ? STORED_RUN_STOPPED : STORED_RUN_FAILED;
    else if (run.has_checkpoint || rundir_began_with(dir, " run config="))
        run.state = STORED_RUN_CRASHED;
    else
        run.is_damaged = true;
    return run;
}

bool stored_run_is_unfinished(const struct stored_run *run)
{
    return run->state == STORED_RUN_CRASHED || run->state == STORED_RUN_STOPPED;
}
