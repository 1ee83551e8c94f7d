/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: Linux divides a CPU between groups first, and a thread's priority counts only within its
 * group.  The groups are cgroups where those control the CPU, and otherwise sessions
 * ("autogroups"). With SCHED_IDLE alone, a node would thus take half a CPU from a program in a
 * different terminal.
 *
 * A process can lower the priority of its session, but that would also slow the shell which started
 * it.  So the node moves to a session of its own, and leaves a parent behind for Ctrl-C.  Cgroups
 * belong to the service manager, and the packaged unit sets their weight.
 */
#include <node/idle.h>

#include <cluster/util/cgroup.h>

#include <errno.h>
#include <fcntl.h>
#include <math.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    NICE_LOWEST = 19,
    IO_WHO_PROCESS = 1, /* see ioprio_set(2) */
    IO_CLASS_IDLE = 3 << 13,
    SESSION_ATTEMPTS = 50,
    SESSION_PAUSE_MS = 100, /* a machine allows its users one change in this time */
    EXIT_SIGNAL_BASE = 128,
};

static void warn_of(const char *what)
{
    fprintf(stderr, "warning: --idle cannot lower the priority of %s: %s\n", what, strerror(errno));
}

static bool has_autogroups(void)
{
    FILE *file = fopen("/proc/sys/kernel/sched_autogroup_enabled", "re");
    const bool is_enabled = file && fgetc(file) == '1';

    if (file)
        fclose(file);
    return is_enabled;
}

static _Noreturn void forward_signals(pid_t node, const sigset_t *signals)
{
    int status = 0;

    while (waitpid(node, &status, WNOHANG) == 0) {
        const int number = sigwaitinfo(signals, NULL);

        if (number == SIGTSTP) {
            kill(node, SIGSTOP);
            raise(SIGSTOP);
            kill(node, SIGCONT);
        } else if (number > 0 && number != SIGCHLD) {
            kill(node, number);
        }
    }
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNAL_BASE + WTERMSIG(status));
}

static bool enter_own_session(void)
{
    static const int awaited[] = {SIGINT, SIGTERM, SIGHUP, SIGTSTP, SIGCHLD};
    const pid_t parent = getpid();
    sigset_t signals, before;

    if (getsid(0) == parent)
        return true;
    sigemptyset(&signals);
    for (size_t i = 0; i < sizeof awaited / sizeof *awaited; i++)
        sigaddset(&signals, awaited[i]);
    signal(SIGCHLD, SIG_DFL);
    sigprocmask(SIG_BLOCK, &signals, &before);
    const pid_t node = fork();

    if (node > 0)
        forward_signals(node, &signals);
    sigprocmask(SIG_SETMASK, &before, NULL);
    if (node < 0)
        return false;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent)
        _exit(EXIT_FAILURE);
    return setsid() > 0;
}

static bool lower_session(void)
{
    const int fd = open("/proc/self/autogroup", O_WRONLY | O_CLOEXEC);
    bool is_lowered = false;

    if (fd < 0)
        return false;
    for (int i = 0; i < SESSION_ATTEMPTS; i++) {
        is_lowered = dprintf(fd, "%d", NICE_LOWEST) > 0;
        if (is_lowered || errno != EAGAIN)
            break;
        poll(NULL, 0, SESSION_PAUSE_MS);
    }
    close(fd);
    return is_lowered;
}

void idle_begin(void)
{
    const double weight = cgroup_cpu_weight("");
    const bool is_in_cgroup = isfinite(weight);

    /* The nice value serves where the policy is refused.  musl lacks sched_setscheduler. */
    const bool is_nice = setpriority(PRIO_PROCESS, 0, NICE_LOWEST) == 0;

    if (syscall(SYS_sched_setscheduler, 0, SCHED_IDLE, &(struct sched_param){0}) < 0 && !is_nice)
        warn_of("its threads");
    if (syscall(SYS_ioprio_set, IO_WHO_PROCESS, 0, IO_CLASS_IDLE) < 0)
        warn_of("its disk accesses");
    if (is_in_cgroup && weight > 1) {
        fprintf(stderr,
                "warning: --idle yields only to programs in this cgroup, whose cpu.weight is %.0f; "
                "to yield to all, use the service gradwire-node, or give a container the lowest "
                "CPU share\n",
                weight);
    }
    if (!is_in_cgroup && has_autogroups() && !(enter_own_session() && lower_session()))
        warn_of("its session");
}
