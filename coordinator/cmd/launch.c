/* SPDX-License-Identifier: MIT */
/*
 * `launch RUN.json`, run by every rank of a job.  Each rank runs a gradwire-node.  Rank 0 also
 * coordinates: it resumes the run if its directory exists, and starts it otherwise.
 */
#include <coordinator/cmd/train.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/launch/command_line.h>
#include <coordinator/launch/dismiss.h>
#include <coordinator/launch/launcher.h>
#include <coordinator/launch/standalone.h>
#include <coordinator/store/summary.h>

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

enum {
    NODE_WAIT_S = 300, /* rank 0 reads all the data before it listens */
    DISMISS_WAIT_S = 30,
    WORD_MAX = 32,
};

static int cannot_start(const char *program)
{
    char why[PATH_MAX];

    text_format(why, sizeof why, "launch cannot run %s: %s", program, strerror(errno));
    return command_fail(EXIT_NOT_STARTED, why);
}

static bool is_loopback(const struct launcher *launcher)
{
    return strcmp(launcher->host, "127.0.0.1") == 0;
}

/* Returns only on failure. */
static int exec_node(const char *program, const struct args *args, const struct launcher *launcher)
{
    const uint32_t cpus = launcher->cpus < ARGS_THREADS_MAX ? launcher->cpus : ARGS_THREADS_MAX;
    char join[LAUNCHER_HOST_MAX + WORD_MAX], name[WORD_MAX], threads[WORD_MAX], wait[WORD_MAX];
    const char *extra[4] = {NULL}, **next = extra;

    text_format(join, sizeof join, "%s:%u", launcher->host, launcher->port);
    text_format(name, sizeof name, "rank%u", launcher->rank);
    text_format(threads, sizeof threads, "%u", args->threads ? args->threads : cpus);
    text_format(wait, sizeof wait, "%u", args->has_wait ? args->wait_s : NODE_WAIT_S);
    if (is_loopback(launcher)) {
        *next++ = "--bind";
        *next++ = launcher->host;
    }
    if (args->token_file) {
        *next++ = "--token-file";
        *next = args->token_file;
    }
    execl(program, "gradwire-node", "--join", join, "--name", name, "--threads", threads, "--wait",
          wait, extra[0], extra[1], extra[2], extra[3], (char *)NULL);
    return cannot_start(program);
}

static pid_t fork_node(const char *program, const struct args *args,
                       const struct launcher *launcher)
{
    const pid_t parent = getpid(), pid = fork();

    if (pid != 0)
        return pid;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    _exit(getppid() == parent ? exec_node(program, args, launcher) : EXIT_STOPPED);
}

/* Has no time stamp, so that a restarted job finds it again. */
static void name_directory(const char *config_path, const char *job, char dir[PATH_MAX])
{
    const char *name = basename(config_path), *dot = strrchr(name, '.');
    const int len = dot && dot > name ? (int)(dot - name) : (int)strlen(name);

    text_format(dir, PATH_MAX, "runs/%.*s%s%s", len, name, job[0] ? "-" : "", job);
}

static void say_how_to_resume(const struct args *args)
{
    char line[COMMAND_LINE_MAX] =
        "to resume under the launcher, requeue the job or run on every rank:";

    command_line_append_launch(args, line, sizeof line);
    puts(line);
}

static int lead(struct args args, const struct launcher *launcher)
{
    char dir[PATH_MAX], listen[WORD_MAX], why[COMMAND_WHY_MAX] = "";
    uint64_t steps;

    name_directory(args.first, launcher->job, dir);
    /* Not the host's name, which often resolves to 127.0.1.1 on the host itself. */
    text_format(listen, sizeof listen, "%s:%u", is_loopback(launcher) ? launcher->host : "",
                launcher->port);
    args.out = args.out ? args.out : dir;
    args.resumes_out = true;
    args.listen = listen;
    args.has_nodes = true;
    args.nodes = launcher->size;

    const bool was_finished = run_is_finished(args.out, &steps);
    const int code = train_or_resume(&args, why);

    if (code != EXIT_DONE && why[0])
        command_fail(code, why); /* before the wait for the nodes */
    if (code == EXIT_STOPPED && !args.json)
        say_how_to_resume(&args);
    fflush(stdout);
    if (was_finished || code == EXIT_USAGE)
        dismiss_nodes(&args, DISMISS_WAIT_S);
    return code;
}

/* The other ranks return only if they cannot become a node. */
static int run(struct args *args, char why[COMMAND_WHY_MAX])
{
    char program[PATH_MAX] = "gradwire-node";
    struct standalone node = {.count = 1, .pipes = {-1}};
    struct launcher launcher;
    int code;

    if (launcher_read(&launcher, why) < 0)
        return EXIT_USAGE;
    if (standalone_program(program, sizeof program) < 0)
        return cannot_start(program);
    if (launcher.rank > 0)
        return exec_node(program, args, &launcher);
    node.pids[0] = fork_node(program, args, &launcher);
    if (node.pids[0] < 0)
        return cannot_start(program);
    code = lead(*args, &launcher);
    standalone_end(&node);
    return code;
}

const struct command launch_command = {
    .name = "launch",
    .summary = "  launch RUN.json      train or resume as one rank of srun, mpirun or torchrun\n",
    .operands = {1, 1, "RUN.json"},
    .shared = "--set --threads --token-file --json --out --wait",
    .help = "launch options (also --threads and --token-file):\n"
            "  --out DIR            run directory (default runs/NAME-JOB)\n"
            "  --wait SECONDS       time to wait for rank 0 (default 300)\n",
    .runs_job = true,
    .run = run,
};
