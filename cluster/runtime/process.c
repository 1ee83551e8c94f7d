/* SPDX-License-Identifier: MIT */

/* For sigaction and program_invocation_short_name. */
#define _GNU_SOURCE

#include <cluster/runtime/process.h>

#include <cluster/util/budget.h>
#include <cluster/util/clock.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/time.h>
#include <unistd.h>

/* Long enough for what sends a signal twice (timeout(1), a terminal and a script at once), and
 * short for a person who means it. */
static const uint64_t again_ns = 1000000000;

static _Atomic(uint64_t) first_ns; /* of the first signal; 0: none yet */
static atomic_bool requested;
static _Atomic(const char *) answer;
static atomic_bool ends;                  /* the first one ends the process */
static _Atomic(void *) wake_arg;          /* NULL: nobody is to be woken */
static void (*_Atomic wake_loop)(void *); /* set before wake_arg */

static void on_signal(int number)
{
    void *arg = atomic_load(&wake_arg);
    const char *line = atomic_load(&answer);
    uint64_t now = clock_now_ns(), first = 0;
    int saved = errno;

    if (!atomic_compare_exchange_strong(&first_ns, &first, now)) {
        /* Another thread's may have begun later than this one, and be first. */
        if (number != SIGUSR2 && now > first && now - first >= again_ns)
            _exit(PROCESS_EXIT_FORCED);
        return;
    }
    if (line && write(STDERR_FILENO, line, strlen(line)) < 0)
        errno = 0; /* who does not listen is not told */
    if (atomic_load(&ends))
        _exit(PROCESS_EXIT_STOPPED);
    atomic_store(&requested, true);
    if (arg)
        atomic_load (&wake_loop)(arg);
    errno = saved;
}

static void install_handlers(void)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    struct sigaction hangup;

    sigemptyset(&action.sa_mask);
    /* Caught even if ignored: a script's background jobs inherit an ignored SIGINT. */
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGUSR2, &action, NULL);
    if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN)
        sigaction(SIGHUP, &action, NULL);
}

void process_defer_stop(const char *notice)
{
    atomic_store(&ends, false);
    atomic_store(&answer, notice);
    install_handlers();
}

void process_exit_on_stop(const char *notice)
{
    atomic_store(&answer, notice);
    atomic_store(&ends, true);
    install_handlers();
}

bool process_stop_requested(void)
{
    return atomic_load(&requested);
}

const _Atomic bool *process_stop_flag(void)
{
    return &requested;
}

void process_watch_stop(void (*wake)(void *arg), void *arg)
{
    atomic_store(&wake_loop, wake);
    atomic_store(&wake_arg, arg);
    install_handlers();
}

void process_unwatch_stop(void)
{
    atomic_store(&wake_arg, NULL);
    atomic_store(&requested, false);
    atomic_store(&first_ns, 0);
}

/* ---------- restarting ---------- */

enum { RESTART_PAUSE_S = 1 }; /* the cause may still be there */

/* The thread that restarts may lack the main thread's mask and parent-death signal. */
static struct {
    char *const *argv; /* NULL: not allowed */
    char program[PATH_MAX];
    sigset_t signal_mask;
    int death_signal;
} restart;

void process_allow_restart(char *const *argv)
{
    if (readlink("/proc/self/exe", restart.program, sizeof restart.program - 1) < 0)
        text_format(restart.program, sizeof restart.program, "%s", argv[0]);
    sigprocmask(SIG_SETMASK, NULL, &restart.signal_mask);
    prctl(PR_GET_PDEATHSIG, &restart.death_signal);
    restart.argv = argv;
}

void process_restart(void)
{
    static const char notice[] = "restarting, to wait for the next job (Ctrl-C to quit)\n";

    if (!restart.argv)
        return;
    atomic_store(&ends, true); /* the new program would not know of a request */
    if (process_stop_requested())
        return;
    if (write(STDERR_FILENO, notice, sizeof notice - 1) < 0)
        errno = 0;
    prctl(PR_SET_PDEATHSIG, restart.death_signal);
    sigprocmask(SIG_SETMASK, &restart.signal_mask, NULL);
    sleep(RESTART_PAUSE_S);
    execv(restart.program, restart.argv);
    execv("/proc/self/exe", restart.argv); /* an upgrade may have removed the file */
}

/* ---------- what else would end the process without a word ---------- */

static char lost_data[160]; /* said by a handler: made before */

/* Several threads may meet a bad file at once; the first reports it and ends the process. */
static void wait_unless_first(void)
{
    static atomic_flag reported = ATOMIC_FLAG_INIT;

    while (atomic_flag_test_and_set(&reported))
        pause();
}

/* Files of samples are mapped: where one has no bytes any more, reading them is this signal. */
static void on_bus_error(int number, siginfo_t *info, void *context)
{
    (void)context;
    if (info->si_code != BUS_ADRERR) {
        signal(number, SIG_DFL); /* our fault, or the memory's, or somebody's wish */
        raise(number);
        return;
    }
    wait_unless_first();
    if (write(STDERR_FILENO, lost_data, strlen(lost_data)) < 0)
        errno = 0;
    process_restart();
    _exit(PROCESS_EXIT_DATA);
}

static void catch_lost_data(void)
{
    struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO};

    /* A progress line may be open on a terminal. */
    snprintf(lost_data, sizeof lost_data,
             "%s%s: a data file was truncated or became unreadable while in use\n",
             isatty(STDERR_FILENO) ? "\n" : "", program_invocation_short_name);
    sigemptyset(&action.sa_mask);
    sigaction(SIGBUS, &action, NULL);
}

/* ---------- a library that retries a mapping for ever ---------- */

enum { MAPPING_PATIENCE_S = 1, EXIT_NO_MEMORY = 1 };

static char refused_buffer[256]; /* for the handler to write */

/* The time alone proves nothing on a slow machine, so the handler repeats the library's request. */
static void on_long_mapping(int number)
{
    const int saved = errno;
    void *buffer = mmap(NULL, BUDGET_BLAS_BUFFER_LEN, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    (void)number;
    if (buffer != MAP_FAILED) {
        munmap(buffer, BUDGET_BLAS_BUFFER_LEN);
        errno = saved;
        return;
    }
    process_unwatch_mapping(); /* the timer would survive a restart */
    wait_unless_first();
    if (write(STDERR_FILENO, refused_buffer, strlen(refused_buffer)) < 0)
        errno = 0;
    process_restart();
    _exit(EXIT_NO_MEMORY);
}

void process_watch_mapping(void)
{
    const struct machine_limits machine = machine_here();
    const struct timeval patience = {.tv_sec = MAPPING_PATIENCE_S};
    struct sigaction action = {.sa_handler = on_long_mapping, .sa_flags = SA_RESTART};

    if (machine.address_space <= 0)
        return;
    text_format(refused_buffer, sizeof refused_buffer,
                "%s: not enough memory: OpenBLAS cannot map its buffer%s\n",
                program_invocation_short_name, budget_hint(&machine));
    sigemptyset(&action.sa_mask);
    sigaction(SIGPROF, &action, NULL);
    setitimer(ITIMER_PROF, &(struct itimerval){.it_interval = patience, .it_value = patience},
              NULL);
}

void process_unwatch_mapping(void)
{
    if (refused_buffer[0]) /* Otherwise the timer may be a profiler's. */
        setitimer(ITIMER_PROF, &(struct itimerval){.it_value = {0}}, NULL);
}

/* ---------- the start and the end ---------- */

static void limit_heap_arenas(void)
{
#ifdef M_ARENA_MAX
    const struct machine_limits machine = machine_here();
    const uint32_t arenas = budget_for(&machine, &(struct demand){.threads = 0}).heap_arenas;

    if (arenas > 0)
        mallopt(M_ARENA_MAX, (int)arenas);
#endif
}

void process_init(void)
{
    int fd;

    do
        fd = open("/dev/null", O_RDONLY); /* who must be heard notices that nobody can */
    while (fd >= 0 && fd <= STDERR_FILENO);
    if (fd >= 0)
        close(fd);
    /* Who reads may go at any time: what is then said is lost, not the run. */
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN); /* under ulimit -f: write() says EFBIG, and we which file */
    catch_lost_data();
    limit_heap_arenas();
}

void process_exit_for_changed_data(const char *path)
{
    wait_unless_first();
    dprintf(STDERR_FILENO,
            "%s%s: %s: was modified while in use; a data file must keep its contents until the job "
            "ends\n",
            isatty(STDERR_FILENO) ? "\n" : "", program_invocation_short_name, path);
    process_restart();
    _exit(PROCESS_EXIT_DATA);
}

void process_choose_name(char out[BODY_NAME_MAX], const char *given)
{
    char host[40] = "node";

    if (given) {
        text_format(out, BODY_NAME_MAX, "%s", given);
        return;
    }
    gethostname(host, sizeof host - 1);
    text_format(out, BODY_NAME_MAX, "%s-%d", host, (int)getpid());
    if (!body_name_ok(out))
        text_format(out, BODY_NAME_MAX, "node-%d", (int)getpid());
}
