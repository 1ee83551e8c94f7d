/* SPDX-License-Identifier: MIT */
#include <node/invited.h>

#include <cluster/runtime/process.h>
#include <cluster/util/machine.h>
#include <cluster/util/text.h>
#include <rdt/key.h>

#include <pthread.h>
#include <signal.h>
#include <unistd.h>

enum { STOP_WAIT_S = 10 };

static bool read_line(char line[INVITATION_LINE_MAX])
{
    for (size_t len = 0; len < INVITATION_LINE_MAX; len++) {
        if (read(STDIN_FILENO, &line[len], 1) != 1)
            return false;
        if (line[len] == '\n') {
            line[len] = '\0';
            return true;
        }
    }
    return false;
}

static void *stop_at_end_of_input(void *unused)
{
    char byte;

    (void)unused;
    while (read(STDIN_FILENO, &byte, 1) > 0)
        continue;
    kill(getpid(), SIGTERM);
    sleep(STOP_WAIT_S);
    _exit(PROCESS_EXIT_FORCED);
}

static bool watch_input(void)
{
    sigset_t all, before;
    pthread_t thread;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const int err = pthread_create(&thread, NULL, stop_at_end_of_input, NULL);

    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return err == 0 && pthread_detach(thread) == 0;
}

bool invited_begin(struct invitation *out, char *why, size_t cap)
{
    char line[INVITATION_LINE_MAX];
    const bool is_valid = read_line(line) && invitation_decode(out, line);

    rdt_wipe(line, sizeof line);
    if (!is_valid) {
        text_format(why, cap,
                    "--join -: expected a line on standard input with a key of 64 hexadecimal "
                    "digits and 1 to %d addresses",
                    CANDIDATES_MAX);
        return false;
    }
    if (watch_input())
        return true;
    text_format(why, cap, "cannot start a thread " MACHINE_THREADS_HINT);
    return false;
}
