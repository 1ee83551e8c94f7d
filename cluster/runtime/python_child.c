/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/python_child.h>

#include <cluster/runtime/process.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_NOT_FOUND = 127, STOP_POLL_MS = 100, PIPE_LEN = 1 << 20 };

bool python_command_open(struct python_command *command, const char *verb)
{
    const char *python = getenv("GRADWIRE_RECORDS_PYTHON");
    /* -P keeps modules in the working directory from being imported. */
    const char *const words[] = {python, "-P", "-m", "gradwire._records", verb};

    *command = (struct python_command){.count = 0};
    if (!python || !python[0])
        return false;
    for (size_t i = 0; i < sizeof words / sizeof *words; i++)
        python_command_add(command, "", words[i]);
    return true;
}

void python_command_close(struct python_command *command)
{
    for (size_t i = 0; i < command->count; i++)
        free(command->words[i]);
    *command = (struct python_command){.count = 0};
}

void python_command_add(struct python_command *command, const char *prefix, const char *value)
{
    char *word;

    assert(command->count < PYTHON_WORDS_MAX);
    if (!value)
        return;
    if (asprintf(&word, "%s%s", prefix, value) < 0)
        command->lacks_memory = true;
    else
        command->words[command->count++] = word;
}

void python_command_advise(char *out, size_t cap, const char *program)
{
    FILE *own = fopen("/proc/self/cmdline", "re");
    char *word = NULL;
    size_t capacity = 0;

    text_format(out, cap, "%s", program);
    for (size_t i = 0; own && getdelim(&word, &capacity, '\0', own) > 0; i++)
        if (i > 0)
            text_append_word(out, cap, word);
    free(word);
    if (own)
        fclose(own);
}

/* Its own session keeps Ctrl-C from it, so that only this process answers that. */
static _Noreturn void become_python(char *const *words, int input, int output, int shared,
                                    pid_t parent)
{
    const bool is_ready = setsid() >= 0 && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 &&
                          getppid() == parent && dup2(input, STDIN_FILENO) >= 0 &&
                          dup2(output, STDOUT_FILENO) >= 0 &&
                          (shared < 0 || fcntl(shared, F_SETFD, 0) == 0);

    if (is_ready && words[0])
        execv(words[0], words);
    _exit(EXIT_NOT_FOUND);
}

/* Under vm.overcommit_memory=2, fork() would need all of this process's memory a second time.  The
 * child makes only system calls before it runs Python. */
static pid_t start_python(char *const *words, int input, int output, int shared)
{
    const pid_t parent = getpid();
    const pid_t pid = vfork(); // NOLINT(clang-analyzer-security.insecureAPI.vfork)

    if (pid == 0)
        become_python(words, input, output, shared, parent); // NOLINT(clang-analyzer-unix.Vfork)
    return pid;
}

int python_child_open(struct python_child *child, const struct python_command *command, int input,
                      int shared)
{
    int ends[2];

    if (command->lacks_memory)
        return ENOMEM;
    if (pipe2(ends, O_CLOEXEC) < 0)
        return errno;
    /* If the system refuses, the two processes only take turns more often. */
    fcntl(ends[0], F_SETPIPE_SZ, PIPE_LEN);
    const pid_t pid = start_python(command->words, input, ends[1], shared);
    const int err = pid < 0 ? errno : 0;

    close(ends[1]);
    if (err)
        close(ends[0]);
    else
        *child = (struct python_child){.pid = pid, .output = ends[0]};
    return err;
}

void python_child_close(struct python_child *child)
{
    if (child->pid == 0)
        return;
    /* If SIGCHLD is ignored, a child that has ended is gone, and its number may be in use again. */
    if (waitpid(child->pid, NULL, WNOHANG) == 0) {
        kill(child->pid, SIGKILL);
        while (waitpid(child->pid, NULL, 0) < 0 && errno == EINTR)
            continue;
    }
    close(child->output);
    *child = (struct python_child){.pid = 0};
}

ssize_t python_child_read(int output, void *bytes, size_t cap)
{
    while (!process_stop_requested()) {
        if (poll(&(struct pollfd){.fd = output, .events = POLLIN}, 1, STOP_POLL_MS) <= 0)
            continue;
        const ssize_t got = read(output, bytes, cap);
        if (got > 0)
            return got;
        if ((got == 0 || errno != EINTR) && !process_stop_requested())
            return 0;
    }
    return -1;
}
