/* SPDX-License-Identifier: MIT */
/*
 * Runs a job together with its nodes.  With `launch`, every rank of a launcher runs a
 * gradwire-node, and rank 0 also runs the job, which resumes any unfinished work.  With --hosts,
 * this process is the launcher.
 */
#include <coordinator/cmd/launch.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/launch/command_line.h>
#include <coordinator/launch/dismiss.h>
#include <coordinator/launch/launcher.h>
#include <coordinator/launch/ssh_nodes.h>
#include <coordinator/launch/standalone.h>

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
    return strcmp(launcher->hosts[0], "127.0.0.1") == 0;
}

static bool trains(const struct args *args)
{
    return strcmp(args->job->name, "train") == 0;
}

/* Returns only on failure. */
static int exec_node(const char *program, const struct args *args, const struct launcher *launcher)
{
    const uint32_t cpus = launcher->cpus < ARGS_THREADS_MAX ? launcher->cpus : ARGS_THREADS_MAX;
    char join[LOOKUP_TEXT_MAX], name[WORD_MAX], threads[WORD_MAX], wait[WORD_MAX];
    const char *extra[8] = {NULL}, **next = extra;

    launcher_format_addresses(launcher, join);
    text_format(name, sizeof name, "rank%u", launcher->rank);
    text_format(threads, sizeof threads, "%u", args->threads ? args->threads : cpus);
    text_format(wait, sizeof wait, "%u", args->has_wait ? args->wait_s : NODE_WAIT_S);
    if (!trains(args) && (launcher->rank == 0 || launcher->local_ranks > 1)) {
        /* Each process would otherwise plan to fill the memory with matrices. */
        char count[WORD_MAX];

        text_format(count, sizeof count, "%u", launcher->local_ranks);
        setenv(MACHINE_LOCAL_NODES, count, 0);
    }
    if (args->threads > 0) {
        *next++ = "--threads";
        *next++ = threads;
    } else {
        setenv(MACHINE_CPU_SHARE, threads, 1);
    }
    if (args->device_text) {
        *next++ = "--device";
        *next++ = args->device_text;
    }
    if (is_loopback(launcher)) {
        *next++ = "--bind";
        *next++ = launcher->hosts[0];
    }
    if (args->token_file) {
        *next++ = "--token-file";
        *next = args->token_file;
    } else if (args->is_plain) {
        *next = "--plain";
    }
    execl(program, "gradwire-node", "--join", join, "--launched", "--name", name, "--wait", wait,
          extra[0], extra[1], extra[2], extra[3], extra[4], extra[5], extra[6], extra[7],
          (char *)NULL);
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

static int lead(const struct args *typed, const struct launcher *launcher, struct standalone *node)
{
    char dir[PATH_MAX], listen[WORD_MAX], why[COMMAND_WHY_MAX] = "";
    struct launch launch = {.restarts_alone = launcher->restarts_alone,
                            .own_node = device_choice_is_named(typed->device) ? node : NULL};
    struct args args = *typed;

    /* Not the host's name, which often resolves to 127.0.1.1 on the host itself. */
    text_format(listen, sizeof listen, "%s:%u", is_loopback(launcher) ? launcher->hosts[0] : "",
                launcher->port);
    args.command = args.job;
    args.launch = &launch;
    args.listen = listen;
    args.ranks_port = launcher->port;
    args.has_nodes = true;
    args.nodes = launcher->size;
    if (trains(&args)) {
        name_directory(args.first, launcher->job, dir);
        args.out = args.out ? args.out : dir;
        args.resumes_out = true;
    } else {
        launch.local_nodes = launcher->local_ranks;
        args.wait_s = args.has_wait ? args.wait_s : NODE_WAIT_S;
        args.has_wait = true;
    }
    const int code = args.command->run(&args, why);
    const bool will_return = code == EXIT_STOPPED || (code != EXIT_DONE && launch.restarts_alone);

    if (code != EXIT_DONE && why[0])
        command_fail(code, why); /* before the wait for the nodes */
    if (code == EXIT_STOPPED && trains(&args) && !args.json)
        say_how_to_resume(&args);
    fflush(stdout);
    if (launch.own_node && !launch.has_listened) { /* it may have been refused too */
        standalone_end(node);
        args.nodes--;
    }
    if (!launch.has_listened && !will_return && args.nodes > 0)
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
    launcher_avoid_own_bridges(&launcher);
    if (launcher.rank > 0)
        return exec_node(program, args, &launcher);
    node.pids[0] = fork_node(program, args, &launcher);
    if (node.pids[0] < 0)
        return cannot_start(program);
    code = lead(args, &launcher, &node);
    standalone_end(&node);
    return code;
}

int launch_on_hosts(const struct args *args, char why[COMMAND_WHY_MAX])
{
    struct launch launch = {.typed_nodes = args_nodes(args)};
    struct args job = *args;
    int code = ssh_nodes_open(&launch.ssh, args, why, COMMAND_WHY_MAX);

    if (code == 0) {
        launch.local_nodes = ssh_nodes_local_count(launch.ssh);
        job.launch = &launch;
        job.nodes = args->has_nodes ? args->nodes : ssh_nodes_count(launch.ssh);
        job.has_nodes = true;
        code = job.command->run(&job, why);
    }
    ssh_nodes_close(launch.ssh);
    return code;
}

const struct command launch_command = {
    .name = "launch",
    .summary = "  launch COMMAND ...   run or resume train, matmul, nearest or serve as one rank\n"
               "                       of srun, mpirun, torchrun or an indexed Kubernetes Job;\n"
               "                       launch RUN.json is short for launch train RUN.json\n",
    .operands = {1, 1, "RUN.json"},
    .shared = "--set --threads --device --token-file --plain --json --out --wait",
    .jobs = "train matmul nearest serve",
    .withheld = "--listen --tcp --nodes --standalone --hosts --hostfile --remote-node --pool "
                "--port-fd --ready-fd --replay",
    .help = "launch options (also --threads, --token-file, --plain and those of COMMAND):\n"
            "  --out DIR            run directory of a training (default runs/NAME-JOB)\n"
            "  --wait SECONDS       time to wait for rank 0 (default 300)\n",
    .runs_job = true,
    .run = run,
};
