/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the threads of a block are fibers.  Each runs up to the next barrier and then resumes the
 * next, in an order that is drawn anew after every barrier.  A thread therefore runs as far ahead
 * of the others as a card allows, and without a barrier it reads poison or stale values.  If the
 * first thread ends without a barrier, the others are plain calls.
 *
 * An asynchronous copy poisons its target at once, and arrives only when its thread waits for it.
 */
#define _GNU_SOURCE
#include "launch.h"

#include "base.h"
#include "fiber.h"
#include "nn/src/base/thread.h"
#include "nn/src/gpu/drivers/kernel_table.h"
#include "order.h"
#include "ptx/ptx.h"

#include <fenv.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

enum {
    STACK_LEN = (64 << 10) + 320, /* not a power of two, or all stacks would share cache sets */
    COPIES_MAX = 512,             /* in flight, of one thread */
    END_OF_KERNEL = 0             /* in place of a barrier's line */
};

struct copy {
    float *to;
    const float *from; /* NULL: zeros */
    uint32_t count, group;
};

struct thread {
    void *fiber; /* NULL until it starts */
    uint32_t copy_count, committed_groups;
};

struct host_position host_position;
static struct host_kernel *kernels;
static struct thread threads[THREADS_MAX];
static struct copy copies[THREADS_MAX][COPIES_MAX];
static _Alignas(16) char stacks[THREADS_MAX][STACK_LEN];

static struct {
    const struct host_launch *launch;
    struct guarded shared;
    void *caller;
    struct order order;
    uint32_t arrived; /* threads at the current barrier */
    int line;         /* of that barrier */
    bool has_barriers, is_plain_loop;
} block;

void host_add_kernel(struct host_kernel *kernel)
{
    kernel->next = kernels;
    kernels = kernel;
}

struct host_kernel *launch_find_kernel(const char *name)
{
    struct host_kernel *kernel = kernels;

    while (kernel && strcmp(kernel->name, name) != 0)
        kernel = kernel->next;
    return kernel;
}

/* ---------- reports ---------- */

__attribute__((destructor)) static void print_runs(void)
{
    if (!setting("PROFILE", 0))
        return;
    for (const struct host_kernel *kernel = kernels; kernel; kernel = kernel->next)
        fprintf(stderr, "kernel=%s runs=%" PRIu64 "\n", kernel->name, kernel->runs);
}

static _Noreturn void die_at(const char *fault, const void *address)
{
    const float *memory = (const float *)block.launch->memory.bytes;
    const float *shared = (const float *)block.shared.bytes;
    const intptr_t in_memory = ((intptr_t)address - (intptr_t)memory) / 4;
    const intptr_t in_shared = ((intptr_t)address - (intptr_t)shared) / 4;
    const bool is_shared = in_shared > -SHARED_LEN_MAX && in_shared < SHARED_LEN_MAX;

    die("%s, block (%u, %u, %u), thread %u: %s at float %ld of %zu in %s memory",
        block.launch->kernel->name, BLOCK_X, BLOCK_Y, BLOCK_Z, THREAD, fault,
        (long)(is_shared ? in_shared : in_memory),
        (is_shared ? block.shared.len : block.launch->memory.len) / 4,
        is_shared ? "shared" : "global");
}

static void on_segmentation_fault(int number, siginfo_t *info, void *context)
{
    (void)number, (void)context;
    die_at("an access out of bounds", info->si_addr);
}

/* The kernels are compiled with -fsanitize=alignment, and this replaces its library. */
_Noreturn void
on_misalignment(void *source, const void *address) __asm__("__ubsan_handle_type_mismatch_v1_abort");

void on_misalignment(void *source, const void *address)
{
    (void)source;
    die_at("a misaligned access", address);
}

/* ---------- asynchronous copies ---------- */

void copy_floats_async(float *to, const float *from, int count, bool is_real)
{
    struct thread *thread = &threads[THREAD];
    const size_t len = count == 4 ? 16 : 4;

    if ((count != 1 && count != 4) || thread->copy_count == COPIES_MAX)
        die_at("a copy of the wrong size, or too many in flight,", to);
    if (((uintptr_t)to & (len - 1)) || !guarded_contains(block.shared, to, len))
        die_at("a copy that is misaligned or out of bounds", to);
    const bool is_within = guarded_contains(block.launch->memory, from, len) ||
                           guarded_contains(block.launch->input_memories[0], from, len) ||
                           guarded_contains(block.launch->input_memories[1], from, len);
    /* A card needs an aligned source even if it reads nothing. */
    if (((uintptr_t)from & (len - 1)) || (is_real && !is_within))
        die_at("a copy that is misaligned or out of bounds", from);
    if (count == 4)
        memset(to, POISON, 16);
    else
        memset(to, POISON, 4);
    copies[THREAD][thread->copy_count++] =
        (struct copy){to, is_real ? from : NULL, (uint32_t)count, thread->committed_groups};
}

void host_commit_copies(void)
{
    threads[THREAD].committed_groups++;
}

void host_wait_for_copies(uint32_t groups_left)
{
    static const float zeros[4];
    struct thread *thread = &threads[THREAD];
    struct copy *in_flight = copies[THREAD];
    uint32_t kept = 0;

    for (uint32_t i = 0; i < thread->copy_count; i++) {
        const struct copy copy = in_flight[i];
        const float *from = copy.from ? copy.from : zeros;

        if (copy.group + groups_left >= thread->committed_groups)
            in_flight[kept++] = copy;
        else if (copy.count == 4)
            memcpy(copy.to, from, 16);
        else
            memcpy(copy.to, from, 4);
    }
    thread->copy_count = kept;
}

/* ---------- the threads of a block ---------- */

static void run_thread(void)
{
    const struct host_launch *launch = block.launch;

    threads[THREAD].copy_count = threads[THREAD].committed_groups = 0;
    launch->kernel->run_thread((float *)launch->memory.bytes, (float *)block.shared.bytes,
                               launch->job);
}

static void start_fiber(void)
{
    run_thread();
    if (block.has_barriers)
        host_barrier(END_OF_KERNEL); /* does not return */
    block.is_plain_loop = true;
    threads[THREAD].fiber = NULL;
    for (uint32_t i = 1; i < block.order.count; i++) {
        host_position.thread = order_next(&block.order);
        run_thread();
    }
    void *ended;
    fiber_switch(&ended, block.caller);
}

static void resume_next(void **from)
{
    host_position.thread = order_next(&block.order);
    struct thread *next = &threads[THREAD];
    if (from == &next->fiber)
        return;
    if (!next->fiber)
        next->fiber = fiber_create(stacks[block.arrived] + STACK_LEN, start_fiber);
    fiber_switch(from, next->fiber);
}

void host_barrier(int line)
{
    void **fiber = &threads[THREAD].fiber;

    if (block.is_plain_loop || (block.arrived > 0 && line != block.line)) {
        die("%s, block (%u, %u, %u): thread %u is at the barrier of line %d, and others at that of "
            "line %d (0 is the kernel's end)",
            block.launch->kernel->name, BLOCK_X, BLOCK_Y, BLOCK_Z, THREAD, line, block.line);
    }
    block.has_barriers = true;
    block.line = line;
    if (++block.arrived == block.order.count) {
        if (line == END_OF_KERNEL)
            fiber_switch(fiber, block.caller);
        block.arrived = 0;
        block.order = order_draw(block.order.count);
    }
    resume_next(fiber);
}

static void run_block(void)
{
    const uint32_t count = block.launch->kernel->thread_count;

    guarded_poison(block.shared);
    block.order = order_draw(count);
    block.arrived = 0;
    block.line = END_OF_KERNEL;
    block.has_barriers = block.is_plain_loop = false;
    resume_next(&block.caller);
    for (uint32_t i = 0; block.has_barriers && i < count; i++)
        threads[i].fiber = NULL;
    if (guarded_has_overflowed(block.shared))
        die("%s wrote beyond its shared memory", block.launch->kernel->name);
}

static void run_blocks(const struct host_launch *launch)
{
    static struct guarded all_shared;
    const struct sigaction report = {.sa_sigaction = on_segmentation_fault, .sa_flags = SA_SIGINFO};
    struct sigaction earlier;

    if (!all_shared.bytes && !guarded_open(&all_shared, SHARED_LEN_MAX))
        die("not enough memory");
    sigaction(SIGSEGV, &report, &earlier);
    block.launch = launch;
    memcpy(host_position.inputs, launch->inputs, sizeof launch->inputs);
    block.shared = guarded_tail(all_shared, launch->shared_len);
    struct order order = order_of_grid(launch->grid);
    for (uint32_t i = 0; i < order.count; i++) {
        order_next_block(&order, launch->grid, host_position.block);
        run_block();
    }
    sigaction(SIGSEGV, &earlier, NULL);
    if (guarded_has_overflowed(launch->memory))
        die("%s wrote beyond the global memory", launch->kernel->name);
}

static bool flushes(const struct host_kernel *kernel, enum arithmetic arithmetic)
{
    if (arithmetic == KEEPS_SUBNORMALS || arithmetic == FLUSHES_SUBNORMALS)
        return arithmetic == FLUSHES_SUBNORMALS;
    return !kernel_keeps_subnormals(kernel->name);
}

void launch_run(const struct host_launch *launch, enum arithmetic arithmetic)
{
    fenv_t environment;

    if (launch->program && arithmetic != IS_SOUND)
        die("STAND_IN_WRONG_BITS does not work with STAND_IN_PTX");
    fegetenv(&environment);
    fesetround(arithmetic == ROUNDS_TOWARDS_ZERO ? FE_TOWARDZERO : FE_TONEAREST);
    thread_flush_denormals(!launch->program && flushes(launch->kernel, arithmetic));
    if (launch->program)
        ptx_run(launch);
    else
        run_blocks(launch);
    fesetenv(&environment);
    launch->kernel->runs++;
}
