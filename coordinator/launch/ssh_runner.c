/* SPDX-License-Identifier: MIT */
#include <coordinator/launch/ssh_runner.h>

#include <cluster/runtime/interfaces.h>
#include <cluster/util/machine.h>
#include <cluster/util/text.h>
#include <rdt/key.h>

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

enum {
    LOGINS_MAX = 8,       /* at once; by default, a jump host drops some from the tenth on */
    LOGIN_TURN_MS = 3000, /* a login that takes longer no longer holds up the others */
    END_WAIT_MS = 3000,
    READ_LEN = 4096,
    LAST_READS_MAX = 64,
    EXIT_NOT_RUN = 127,
};

struct session {
    enum ssh_state state;
    pid_t pid; /* 0: none */
    int fd;    /* leads to its stdin, and comes from its stderr; -1: none */
    bool has_asked;
    int64_t begun_ms;
    struct ssh_dialogue dialogue;
    char line[SSH_TEXT_MAX]; /* the rest of a longer one is dropped */
    size_t line_len;
};

struct runner {
    int fd;               /* to the coordinator; -1: the job is over */
    int terminal;         /* -1: none */
    struct termios modes; /* of the terminal, before the latest question */
    sigset_t signal_mask; /* while it waits, and for its children */
    const struct host_list *list;
    const struct ssh_job *job;
    struct session sessions[HOST_LIST_MAX];
};

static int64_t now_ms(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void report(struct runner *runner, uint32_t idx, enum ssh_state state, const char *text)
{
    struct ssh_report message = {.idx = idx, .state = state};

    runner->sessions[idx].state = state;
    text_format(message.text, sizeof message.text, "%s", text);
    if (runner->fd >= 0)
        send(runner->fd, &message, sizeof message, MSG_NOSIGNAL);
}

/* ---------- starting ---------- */

/* The options undo those settings of ~/.ssh/config that suit only an interactive login. */
static _Noreturn void exec_ssh(const struct runner *runner, uint32_t idx, int fd)
{
    const struct listed_host *host = &runner->list->hosts[idx];
    const bool may_ask = runner->sessions[idx].has_asked;
    char command[SSH_COMMAND_MAX];

    sigprocmask(SIG_SETMASK, &runner->signal_mask, NULL);
    dup2(fd, STDIN_FILENO);
    dup2(fd, STDERR_FILENO);
    /* BatchMode does not reach the ssh for a jump host, so the terminal is taken away too. */
    if (!may_ask)
        setsid();
    ssh_dialogue_command(runner->job, host, command);
    if (listed_host_is_local(host)) {
        const char *home = getenv("HOME");

        if (home && chdir(home) < 0)
            errno = 0; /* sshd also goes on without it */
        unsetenv("SSH_CONNECTION");
        setenv(MACHINE_LOCAL_NODES, "1", 0); /* it leaves memory for the coordinator */
        execl("/bin/sh", "sh", "-c", command, (char *)NULL);
    } else {
        execlp("ssh", "ssh", "-T", "-x", "-o", may_ask ? "BatchMode=no" : "BatchMode=yes", "-o",
               "LogLevel=INFO", "-o", "RemoteCommand=none", "-o", "ClearAllForwardings=yes", "-o",
               "ControlMaster=no", "-o", "ServerAliveInterval=30", "-o", "ServerAliveCountMax=10",
               "--", host->destination, command, (char *)NULL);
    }
    dprintf(STDERR_FILENO, "cannot run ssh: %s\n", strerror(errno));
    _exit(EXIT_NOT_RUN);
}

static void start(struct runner *runner, uint32_t idx, enum ssh_state state)
{
    struct session *session = &runner->sessions[idx];
    const pid_t parent = getpid();
    char text[SSH_TEXT_MAX];
    int fds[2];

    *session = (struct session){.fd = -1, .has_asked = state == SSH_ASKING, .begun_ms = now_ms()};
    const bool has_socket = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds) == 0;
    const pid_t pid = has_socket ? fork() : -1;

    if (pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != parent)
            _exit(EXIT_NOT_RUN);
        exec_ssh(runner, idx, fds[1]);
    }
    if (pid > 0) {
        close(fds[1]);
        session->pid = pid;
        session->fd = fds[0];
        report(runner, idx, state, "");
        return;
    }
    text_format(text, sizeof text, "cannot start ssh: %s (see ulimit -n and -u)", strerror(errno));
    if (has_socket) {
        close(fds[0]);
        close(fds[1]);
    }
    report(runner, idx, SSH_ENDED, text);
}

/* Only one ssh at a time may ask, so that an answer goes to the host that it is meant for. */
static void start_next(struct runner *runner)
{
    const int64_t now = now_ms();
    uint32_t logins = 0;
    bool is_asking = false;

    for (uint32_t i = 0; i < runner->list->count; i++) {
        const struct session *session = &runner->sessions[i];

        logins += session->state == SSH_STARTING && now - session->begun_ms < LOGIN_TURN_MS;
        is_asking = is_asking || session->state == SSH_ASKING;
    }
    for (uint32_t i = 0; i < runner->list->count; i++) {
        if (runner->sessions[i].state == SSH_QUEUED && logins < LOGINS_MAX) {
            start(runner, i, SSH_STARTING);
            logins += runner->sessions[i].pid != 0;
        } else if (runner->sessions[i].state == SSH_WILL_ASK && !is_asking) {
            tcgetattr(runner->terminal, &runner->modes);
            start(runner, i, SSH_ASKING);
            is_asking = true;
        }
    }
}

/* ---------- output and exits ---------- */

static void on_line(struct runner *runner, uint32_t idx)
{
    struct session *session = &runner->sessions[idx];
    struct ssh_reaction reaction;

    session->line[session->line_len] = '\0';
    session->line_len = 0;
    ssh_dialogue_on_line(&session->dialogue, runner->job, session->line, &reaction);
    if (reaction.warning[0])
        report(runner, idx, session->state, reaction.warning);
    if (!reaction.answer[0])
        return;
    dprintf(session->fd, "%s\n", reaction.answer); /* if this fails, the exit of ssh explains it */
    rdt_wipe(&reaction, sizeof reaction);
    report(runner, idx, session->dialogue.phase == SSH_RUNNING ? SSH_STARTED : SSH_STARTING, "");
}

static void close_socket(struct session *session)
{
    if (session->fd >= 0)
        close(session->fd);
    session->fd = -1;
}

/* Returns whether there may be more. */
static bool read_output(struct runner *runner, uint32_t idx)
{
    struct session *session = &runner->sessions[idx];
    char bytes[READ_LEN];

    if (session->fd < 0)
        return false;
    const ssize_t len = recv(session->fd, bytes, sizeof bytes, MSG_DONTWAIT);

    if (len == 0 || (len < 0 && errno != EAGAIN))
        close_socket(session);
    for (ssize_t i = 0; i < len; i++) {
        if (bytes[i] == '\n')
            on_line(runner, idx);
        else if (bytes[i] != '\r' && session->line_len < sizeof session->line - 1)
            session->line[session->line_len++] = bytes[i];
    }
    return len > 0;
}

static void on_ended(struct runner *runner, uint32_t idx, int status)
{
    struct session *session = &runner->sessions[idx];
    const bool is_foreground = runner->terminal >= 0 && tcgetpgrp(runner->terminal) == getpgrp();
    char text[SSH_TEXT_MAX] = "";

    session->pid = 0;
    /* A proxy of ssh may keep the socket open, so its end is not awaited. */
    for (int i = 0; i < LAST_READS_MAX && read_output(runner, idx); i++)
        continue;
    close_socket(session);
    /* An ssh that is killed at its prompt leaves the echo off. */
    if (session->state == SSH_ASKING && is_foreground)
        tcsetattr(runner->terminal, TCSANOW, &runner->modes);
    if (session->dialogue.needs_terminal && !session->has_asked && is_foreground) {
        report(runner, idx, SSH_WILL_ASK, "");
        return;
    }
    if (status != 0 || session->state != SSH_STARTED)
        ssh_dialogue_explain(&session->dialogue, status, text);
    if (session->dialogue.needs_terminal && !session->has_asked)
        text_append(text, sizeof text, " Without a terminal, ssh must log in without any question");
    report(runner, idx, SSH_ENDED, text);
}

/* Returns whether any child is left. */
static bool reap(struct runner *runner, int options)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, options)) > 0)
        for (uint32_t i = 0; i < runner->list->count; i++)
            if (runner->sessions[i].pid == pid)
                on_ended(runner, i, status);
    return pid == 0;
}

/* Returns after any output, exit of a child, or end of the job, and at least once a second. */
static void wait_for_news(struct runner *runner)
{
    const struct timespec timeout = {.tv_sec = 1};
    struct pollfd polled[1 + HOST_LIST_MAX] = {{.fd = runner->fd, .events = POLLIN}};
    uint32_t owners[1 + HOST_LIST_MAX], count = 1;

    for (uint32_t i = 0; i < runner->list->count; i++) {
        if (runner->sessions[i].fd < 0)
            continue;
        owners[count] = i;
        polled[count++] = (struct pollfd){.fd = runner->sessions[i].fd, .events = POLLIN};
    }
    if (ppoll(polled, count, &timeout, &runner->signal_mask) <= 0)
        return;
    if (polled[0].revents)
        runner->fd = -1;
    for (uint32_t i = 1; i < count; i++)
        if (polled[i].revents)
            read_output(runner, owners[i]);
}

/* ---------- the process ---------- */

/* The process group, if it has its own, includes its proxies. */
static void kill_ssh(const struct session *session)
{
    if (session->pid > 0 && kill(-session->pid, SIGKILL) < 0)
        kill(session->pid, SIGKILL);
}

/* An ssh exits after its node, so that normally no node is left when the command returns. */
static void end_all(struct runner *runner)
{
    const int64_t until_ms = now_ms() + END_WAIT_MS;

    for (uint32_t i = 0; i < runner->list->count; i++) {
        const struct session *session = &runner->sessions[i];

        if (session->state == SSH_STARTED && session->fd >= 0)
            shutdown(session->fd, SHUT_WR);
        else
            kill_ssh(session);
    }
    while (reap(runner, WNOHANG) && now_ms() < until_ms)
        wait_for_news(runner);
    for (uint32_t i = 0; i < runner->list->count; i++)
        kill_ssh(&runner->sessions[i]);
    reap(runner, 0);
}

static void on_child(int number)
{
    (void)number; /* it only interrupts ppoll */
}

/* A stop is for the coordinator, which still needs its nodes to save their work.  ssh inherits the
 * ignored signals. */
static void set_up_process(struct runner *runner)
{
    const int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    struct rlimit files;
    sigset_t child;

    signal(SIGINT, SIG_IGN);
    signal(SIGTERM, SIG_IGN);
    signal(SIGHUP, SIG_IGN);
    sigaction(SIGCHLD, &(struct sigaction){.sa_handler = on_child}, NULL);
    sigemptyset(&child);
    sigaddset(&child, SIGCHLD);
    sigprocmask(SIG_BLOCK, &child, &runner->signal_mask);
    prctl(PR_SET_NAME, "gradwire-hosts");
    for (int fd = STDIN_FILENO; null >= 0 && fd <= STDERR_FILENO; fd++)
        dup2(null, fd);
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        files.rlim_cur = files.rlim_max;
        setrlimit(RLIMIT_NOFILE, &files);
    }
    runner->terminal = open("/dev/tty", O_RDWR | O_CLOEXEC);
}

void ssh_runner_run(int fd, const struct host_list *list, struct ssh_job *job)
{
    struct runner *runner = calloc(1, sizeof *runner);
    struct rdt_addr local;

    if (!runner)
        _exit(EXIT_FAILURE);
    runner->fd = fd;
    runner->list = list;
    runner->job = job;
    for (uint32_t i = 0; i < list->count; i++)
        runner->sessions[i].fd = -1;
    set_up_process(runner);
    if (recv(fd, &local, sizeof local, 0) != sizeof local)
        _exit(EXIT_SUCCESS);
    job->port = local.port;
    job->addresses = interfaces_list(&local, NULL);
    while (runner->fd >= 0) {
        reap(runner, WNOHANG);
        start_next(runner);
        wait_for_news(runner);
    }
    end_all(runner);
    _exit(EXIT_SUCCESS);
}
