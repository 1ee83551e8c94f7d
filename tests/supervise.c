/* SPDX-License-Identifier: MIT */
/*
 * usage: supervise NAME COMMAND...
 *        supervise NAME --child PID
 *
 * Runs one test, kills every process that it leaves, and exits with its status.  The test sees only
 * the variables that are listed below, and an empty HOME that is removed afterwards.  With --child,
 * the test was forked before this program replaced its parent, and keeps the environment that it
 * has.  If GRADWIRE_TEST_TIMES names a file, the test's CPU seconds, its elapsed seconds, NAME and
 * the exit status are appended to it as one line, unless a signal has interrupted this program.
 * From the Unix time in GRADWIRE_TEST_DEADLINE on, no COMMAND is started, and the line has the
 * status -1.
 *
 * DESIGN: this is a subreaper, so it inherits the test's orphans, even from other sessions.  They
 * therefore stay in the process tree that ctest kills at a timeout, and their CPU time is counted.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fnmatch.h>
#include <ftw.h>
#include <limits.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/* The exit codes are those of a shell. */
enum { EXIT_USAGE = 2, EXIT_TOO_LATE = 75, EXIT_NOT_STARTED = 127, EXIT_SIGNAL_BASE = 128 };

enum { STATUS_TOO_LATE = -1 };

enum { OPEN_FOLDERS_MAX = 16 };

/* Patterns of the variables that a test inherits. */
static const char *const allowed[] = {
    /* Where this machine has its programs, libraries and devices. */
    "PATH", "TMPDIR", "LD_LIBRARY_PATH", "LIBRARY_PATH", "CPATH", "C_INCLUDE_PATH", "CC", "CXX",
    "PKG_CONFIG_*", "CMAKE_PREFIX_PATH", "PYENV_VERSION", "PYTHONPYCACHEPREFIX", "GRADWIRE_PYTHON",
    "CUDA_VISIBLE_DEVICES", "CUDA_CACHE_PATH",
    /* cmake/tests.cmake sets these for every test. */
    "GRADWIRE_BIN", "GRADWIRE_SOURCE", "GRADWIRE_CACHE", "ORT_DISABLE_TELEMETRY",
    /* Settings of Check, the sanitizers and the tests themselves. */
    "CK_*", "*SAN_OPTIONS", "*SAN_SYMBOLIZER_PATH", "RDT_BACKEND", "RDT_TEST_*", "*_SHOW",
    "SIM_VERBOSE", "SCREENSHOTS", "GRADWIRE_SEED", "SEED", "NETS_FACTOR", "GUEST_ROOT",
    "STAND_IN_*", "GRADWIRE_REAL_CARD", "GRADWIRE_ALLOW_SPILLS", NULL};

/* These get the prefix OUTER_, which tests/with-proxy removes for a download. */
static const char *const proxies[] = {"http_proxy", "https_proxy", "no_proxy", NULL};

static bool matches_any(const char *name, const char *const *patterns)
{
    for (; *patterns; patterns++)
        if (fnmatch(*patterns, name, 0) == 0)
            return true;
    return false;
}

/* tests/gpu puts the stand-in for the CUDA driver first in LD_LIBRARY_PATH.  Returns false if
 * memory is short. */
static bool remove_stand_in(void)
{
    const char *folders = getenv("LD_LIBRARY_PATH");
    const char *stand_in = folders ? strstr(folders, "/stand-in") : NULL;

    if (!stand_in)
        return true;
    const char *colon = strchr(stand_in, ':');
    return setenv("LD_LIBRARY_PATH", colon ? colon + 1 : "", 1) == 0;
}

/* Returns false if memory is short.  No XDG_ variable remains, so their folders are in `home`. */
static bool restrict_environment(const char *home)
{
    char **inherited = environ;

    environ = NULL;
    for (; *inherited; inherited++) {
        const char *equals = strchr(*inherited, '=');
        char name[NAME_MAX], renamed[sizeof "OUTER_" + NAME_MAX];

        if (!equals)
            continue;
        snprintf(name, sizeof name, "%.*s", (int)(equals - *inherited), *inherited);
        snprintf(renamed, sizeof renamed, "OUTER_%s", name);
        if (matches_any(name, allowed) && setenv(name, equals + 1, 1) != 0)
            return false;
        if (matches_any(name, proxies) && setenv(renamed, equals + 1, 1) != 0)
            return false;
    }
    if (getenv("GRADWIRE_REAL_CARD") && !remove_stand_in())
        return false;
    return setenv("HOME", home, 1) == 0 && setenv("LANG", "C.UTF-8", 1) == 0;
}

static void make_home(char home[PATH_MAX])
{
    const char *folder = getenv("TMPDIR");

    snprintf(home, PATH_MAX, "%s/gradwire-home-XXXXXX", folder && *folder == '/' ? folder : "/tmp");
    if (!mkdtemp(home)) {
        fprintf(stderr, "supervise: cannot make %s: %s\n", home, strerror(errno));
        _exit(EXIT_NOT_STARTED);
    }
}

static int make_writable(const char *path, const struct stat *status, int kind, struct FTW *place)
{
    (void)kind, (void)place;
    return S_ISDIR(status->st_mode) ? chmod(path, S_IRWXU) : 0;
}

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *place)
{
    (void)status, (void)kind, (void)place;
    return remove(path);
}

static void remove_home(const char *home)
{
    if (nftw(home, make_writable, OPEN_FOLDERS_MAX, FTW_PHYS) != 0 ||
        nftw(home, remove_entry, OPEN_FOLDERS_MAX, FTW_PHYS | FTW_DEPTH) != 0)
        fprintf(stderr, "supervise: cannot remove %s: %s\n", home, strerror(errno));
}

/* Returns 0 if the text does not begin with a number. */
static pid_t parse_pid(const char *text)
{
    return (pid_t)strtol(text, NULL, 10);
}

static pid_t start_test(char **command, const char *home, const sigset_t *signal_mask)
{
    const pid_t pid = fork();

    if (pid == 0) {
        sigprocmask(SIG_SETMASK, signal_mask, NULL);
        if (restrict_environment(home))
            execvp(command[0], command);
    }
    if (pid <= 0) {
        fprintf(stderr, "supervise: cannot start %s: %s\n", command[0], strerror(errno));
        _exit(EXIT_NOT_STARTED);
    }
    return pid;
}

/* Returns the test's wait status.  Until then it reaps orphans and forwards the blocked signals. */
static int wait_for_test(pid_t test, const sigset_t *blocked, bool *is_interrupted)
{
    for (;;) {
        siginfo_t info;
        int status;
        pid_t ended;

        while ((ended = waitpid(-1, &status, WNOHANG)) > 0)
            if (ended == test)
                return status;
        const int number = sigwaitinfo(blocked, &info);
        if (number <= 0 || number == SIGCHLD)
            continue;
        *is_interrupted = true;
        /* A signal from the terminal has reached the test too. */
        if (info.si_code != SI_KERNEL)
            kill(test, number);
    }
}

static bool is_own_child(pid_t pid)
{
    siginfo_t info;

    return pid > 0 && waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0;
}

/* Returns whether it killed any.  Their own children then become ours. */
static bool kill_children(void)
{
    DIR *processes = opendir("/proc");
    bool has_killed = false;

    if (!processes)
        return false;
    for (const struct dirent *entry; (entry = readdir(processes));) {
        const pid_t pid = parse_pid(entry->d_name);

        if (is_own_child(pid) && kill(pid, SIGKILL) == 0) {
            waitpid(pid, NULL, 0);
            has_killed = true;
        }
    }
    closedir(processes);
    return has_killed;
}

static double now_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static double seconds_of(struct timeval time)
{
    return (double)time.tv_sec + (double)time.tv_usec / 1e6;
}

static void record_times(const char *path, const char *name, double elapsed_s, int exit_code)
{
    FILE *file = fopen(path, "a");
    struct rusage usage;

    if (!file) {
        fprintf(stderr, "supervise: cannot append to %s: %s\n", path, strerror(errno));
        return;
    }
    getrusage(RUSAGE_CHILDREN, &usage);
    const double cpu_s = seconds_of(usage.ru_utime) + seconds_of(usage.ru_stime);
    fprintf(file, "%.2f %.2f %s %d\n", cpu_s, elapsed_s, name, exit_code);
    fclose(file);
}

static bool is_past_deadline(void)
{
    const char *deadline = getenv("GRADWIRE_TEST_DEADLINE");

    return deadline && *deadline && time(NULL) >= strtoll(deadline, NULL, 10);
}

int main(int argc, char **argv)
{
    const bool is_forked = argc > 2 && strcmp(argv[2], "--child") == 0;
    const char *times_path = getenv("GRADWIRE_TEST_TIMES");
    const double start_s = now_s();
    bool is_interrupted = false;
    sigset_t blocked, original;
    char home[PATH_MAX];

    if (argc < 3 || (is_forked && (argc != 4 || !is_own_child(parse_pid(argv[3]))))) {
        fputs("usage: supervise NAME COMMAND... | supervise NAME --child PID\n", stderr);
        return EXIT_USAGE;
    }
    if (!is_forked && is_past_deadline()) {
        puts("supervise: not started after the deadline"); /* cmake/tests.cmake expects this text */
        if (times_path)
            record_times(times_path, argv[1], 0, STATUS_TOO_LATE);
        return EXIT_TOO_LATE;
    }
    sigemptyset(&blocked);
    sigaddset(&blocked, SIGCHLD);
    sigaddset(&blocked, SIGHUP);
    sigaddset(&blocked, SIGINT);
    sigaddset(&blocked, SIGTERM);
    sigprocmask(SIG_BLOCK, &blocked, &original);
    prctl(PR_SET_CHILD_SUBREAPER, 1UL);
    prctl(PR_SET_PDEATHSIG, (unsigned long)SIGTERM);
    if (!is_forked)
        make_home(home);

    const pid_t test = is_forked ? parse_pid(argv[3]) : start_test(argv + 2, home, &original);
    const int status = wait_for_test(test, &blocked, &is_interrupted);
    const int exit_code =
        WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNAL_BASE + WTERMSIG(status);

    while (kill_children())
        continue;
    if (!is_forked)
        remove_home(home);
    if (times_path && !is_interrupted)
        record_times(times_path, argv[1], now_s() - start_s, exit_code);
    if (WIFSIGNALED(status))
        fprintf(stderr, "supervise: %s ended with a signal: %s\n", argv[1],
                strsignal(WTERMSIG(status)));
    return exit_code;
}
