/* SPDX-License-Identifier: MIT */
#include <tools/bench/cores/imitated_machine.h>

#include <cluster/threads/thread_pool.h>
#include <cluster/threads/thread_system.h>
#include <tools/bench/cores/imitated_atomics.h>

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <ucontext.h>

/*
 * DESIGN: before a thread touches anything shared, its clock advances by the time that it has
 * really computed, and the thread with the earliest clock runs.  Shared events therefore happen in
 * the order of imitated time, and each thread takes the parts that it would take on real cores.
 */

enum {
    STACK_LEN = 2 << 20,
    CACHE_LINE = 64,
    LINES = 4093,          /* a prime; lines that share an entry contend like one */
    SLICE_NS = 3000000,    /* of Linux's scheduler */
    PERIOD_NS = 100000000, /* of a cgroup's quota */
    NEGLIGIBLE_NS = 250,   /* a shorter stretch is mostly the cost of the imitation itself */
    PREEMPTED_NS = 20000   /* in a longer one, the real thread may have lost its CPU */
};

struct thread {
    ucontext_t registers;
    void *stack;
    void *(*run)(void *arg);
    void *arg;
    void *context;
    uint32_t core;
    double now_ns;
    bool is_ready, has_ended, was_woken;
    struct thread *joiner;
};

struct thread_signal {
    uint64_t notifications;
    struct thread *waiter;
    double spins_until_ns;
};

struct line {
    const struct thread *owner;
    double free_ns; /* when its last move ends */
};

static struct thread main_thread;

static struct {
    struct imitated_machine config;
    struct thread *threads[THREAD_POOL_MAX]; /* by core; NULL: joined */
    uint32_t started;
    struct thread *running;
    struct line lines[LINES];
    double period_end_ns, period_used_ns;
    uint64_t wakeups;
    uint32_t threads_woken;

    /* Real time. */
    double resumed_ns; /* when the running thread went back to its work */
    double lost_ns;    /* the monotonic clock less the CPU time, at the last look */
} machine;

/* ---------- real time ---------- */

static double read_clock_ns(clockid_t clock)
{
    struct timespec now;

    clock_gettime(clock, &now);
    return 1e9 * (double)now.tv_sec + (double)now.tv_nsec;
}

/* The time that other processes have had since the last call.  It costs a system call. */
static double take_lost_ns(void)
{
    const double before_ns = machine.lost_ns;

    machine.lost_ns = read_clock_ns(CLOCK_MONOTONIC) - read_clock_ns(CLOCK_THREAD_CPUTIME_ID);
    return fmax(machine.lost_ns - before_ns, 0);
}

/* The time since the last call of this function or of take_real_ns. */
static double lap_ns(void)
{
    const double before_ns = machine.resumed_ns;

    machine.resumed_ns = read_clock_ns(CLOCK_MONOTONIC);
    return machine.resumed_ns - before_ns;
}

static double take_real_ns(void)
{
    if (!machine.config.charges_real_time)
        return 0;
    double taken_ns = lap_ns();

    if (taken_ns > PREEMPTED_NS) {
        taken_ns -= take_lost_ns();
        lap_ns();
    }
    return taken_ns > NEGLIGIBLE_NS ? taken_ns : 0;
}

/* Drops the time of the imitation's own work. */
static void resume_work(void)
{
    take_real_ns();
}

/* ---------- imitated time ---------- */

/* When a thread that is ready at `now_ns` has had its core for `needed_ns`. */
static double after_sharing(uint32_t core, double now_ns, double needed_ns)
{
    if (machine.config.free_cores == 0 || core < machine.config.free_cores)
        return now_ns + needed_ns;
    /* The cores' slices begin at different times.  The thread has the first of every two. */
    const double offset_ns = fmod(core * 0.618, 1) * 2 * SLICE_NS;
    const double cycles = floor((now_ns + offset_ns) / (2 * SLICE_NS));
    const double into_cycle_ns = now_ns + offset_ns - cycles * 2 * SLICE_NS;
    const double own_ns = cycles * SLICE_NS + fmin(into_cycle_ns, SLICE_NS) + needed_ns;

    return fmax(now_ns, own_ns + floor(own_ns / SLICE_NS) * SLICE_NS - offset_ns);
}

/* CPU time beyond a period's quota is paid from later periods, for which the thread must wait. */
static double after_quota(double now_ns, double used_ns)
{
    const double quota_ns = machine.config.quota_cpus * PERIOD_NS;

    if (quota_ns <= 0)
        return now_ns;
    while (now_ns >= machine.period_end_ns) {
        machine.period_end_ns += PERIOD_NS;
        machine.period_used_ns = fmax(machine.period_used_ns - quota_ns, 0);
    }
    machine.period_used_ns += used_ns;
    const double periods = floor(machine.period_used_ns / quota_ns);

    return periods < 1 ? now_ns : machine.period_end_ns + (periods - 1) * PERIOD_NS;
}

static void use_cpu(struct thread *thread, double ns)
{
    thread->now_ns = after_sharing(thread->core, after_quota(thread->now_ns, ns), ns);
}

static void compute(struct thread *thread, double ns)
{
    const bool is_slow = machine.config.slow_speed > 0 && thread->core % 2 == 1;

    use_cpu(thread, is_slow ? ns / machine.config.slow_speed : ns);
}

/* ---------- scheduling ---------- */

/* Returns when the calling thread is ready, and no ready thread has an earlier clock. */
static void run_earliest(void)
{
    struct thread *self = machine.running, *earliest = self->is_ready ? self : NULL;

    for (uint32_t core = 0; core < machine.started; core++) {
        struct thread *other = machine.threads[core];

        if (other && other->is_ready && (!earliest || other->now_ns < earliest->now_ns))
            earliest = other;
    }
    assert(earliest != NULL); /* otherwise all threads wait for each other */
    machine.running = earliest;
    if (earliest != self)
        swapcontext(&self->registers, &earliest->registers);
}

/* Call this before touching what threads share, and resume_work afterwards. */
static struct thread *catch_up(void)
{
    compute(machine.running, take_real_ns());
    run_earliest();
    return machine.running;
}

static void make_ready(struct thread *thread, double now_ns)
{
    thread->now_ns = fmax(thread->now_ns, now_ns);
    thread->is_ready = true;
}

/* ---------- the machine ---------- */

struct imitated_machine imitated_machine_with_costs(double cost_factor)
{
    return (struct imitated_machine){.wake_ns = 1000 * cost_factor,
                                     .latency_ns = 5000 * cost_factor,
                                     .line_ns = 100 * cost_factor};
}

void imitated_machine_reset(const struct imitated_machine *config)
{
    memset(&machine, 0, sizeof machine);
    main_thread = (struct thread){.is_ready = true};
    machine.running = machine.threads[machine.started++] = &main_thread;
    imitated_machine_change(config);
}

void imitated_machine_change(const struct imitated_machine *config)
{
    machine.config = *config;
    resume_work();
}

void imitated_work(double ns)
{
    compute(machine.running, ns);
}

uint64_t imitated_wakeups(void)
{
    return machine.wakeups;
}

uint32_t imitated_threads_woken(void)
{
    return machine.threads_woken;
}

/* Even a load moves the line, which overstates the cost of a variable that many only read. */
void *imitated_access(const volatile void *address)
{
    struct thread *self = catch_up();
    struct line *line = &machine.lines[(uintptr_t)address / CACHE_LINE % LINES];

    if (line->owner != self) {
        line->free_ns = fmax(line->free_ns, self->now_ns) + machine.config.line_ns;
        line->owner = self;
        self->now_ns = line->free_ns;
    }
    resume_work();
    return (void *)(uintptr_t)address; /* NOLINT(performance-no-int-to-ptr): it drops the const. */
}

/* ---------- thread_system.h ---------- */

uint64_t thread_clock_ns(void)
{
    compute(machine.running, take_real_ns());
    return (uint64_t)machine.running->now_ns;
}

static void run_thread(void)
{
    struct thread *self = machine.running;

    resume_work();
    self->run(self->arg);
    self->has_ended = true;
    self->is_ready = false;
    if (self->joiner)
        make_ready(self->joiner, self->now_ns);
    run_earliest();
}

struct thread *thread_start(void *(*run)(void *arg), void *arg)
{
    struct thread *thread = malloc(sizeof *thread);

    assert(machine.started < THREAD_POOL_MAX);
    assert(thread != NULL);
    *thread = (struct thread){
        .stack = malloc(STACK_LEN), .run = run, .arg = arg, .core = machine.started};
    assert(thread->stack != NULL);
    getcontext(&thread->registers);
    thread->registers.uc_stack = (stack_t){.ss_sp = thread->stack, .ss_size = STACK_LEN};
    makecontext(&thread->registers, run_thread, 0);
    machine.threads[machine.started++] = thread;
    make_ready(thread, machine.running->now_ns);
    return thread;
}

void thread_join(struct thread *thread)
{
    struct thread *self = catch_up();

    if (!thread->has_ended) {
        thread->joiner = self;
        self->is_ready = false;
        run_earliest();
    }
    machine.threads[thread->core] = NULL;
    free(thread->stack);
    free(thread);
    resume_work();
}

void *thread_context(void)
{
    return machine.running->context;
}

void thread_set_context(void *context)
{
    machine.running->context = context;
}

struct thread_signal *thread_signal_new(void)
{
    return calloc(1, sizeof(struct thread_signal));
}

void thread_signal_free(struct thread_signal *signal)
{
    free(signal);
}

static void wake(struct thread *self, struct thread *sleeper)
{
    use_cpu(self, machine.config.wake_ns);
    make_ready(sleeper, self->now_ns + machine.config.latency_ns);
    machine.wakeups++;
    machine.threads_woken += !sleeper->was_woken && sleeper != &main_thread;
    sleeper->was_woken = true;
}

void thread_signal_notify(struct thread_signal *signal)
{
    struct thread *self = catch_up(), *waiter = signal->waiter;

    self->now_ns += machine.config.line_ns;
    signal->notifications++;
    signal->waiter = NULL;
    if (waiter) {
        const double spun_ns = fmin(self->now_ns, signal->spins_until_ns) - waiter->now_ns;

        waiter->now_ns = after_quota(waiter->now_ns, fmax(spun_ns, 0));
        if (self->now_ns < signal->spins_until_ns)
            make_ready(waiter, self->now_ns + machine.config.line_ns);
        else
            wake(self, waiter);
        use_cpu(waiter, 0); /* its core may be another process's at the moment */
    }
    resume_work();
}

void thread_signal_wait(struct thread_signal *signal, uint64_t spin_ns)
{
    struct thread *self = catch_up();

    if (signal->notifications == 0) {
        signal->waiter = self;
        signal->spins_until_ns = self->now_ns + (double)spin_ns;
        self->is_ready = false;
        run_earliest();
    }
    signal->notifications--;
    resume_work();
}
