/* SPDX-License-Identifier: MIT */
#include <python/native/matrices/local_run.h>

#include <blocks/kernel.h>
#include <blocks/ops/op.h>
#include <cluster/util/clock.h>
#include <cluster/util/cpu_group.h>
#include <cluster/util/numbers.h>
#include <coordinator/dispatch/block_plan.h>
#include <coordinator/dispatch/local_task.h>
#include <coordinator/dispatch/partial_sums.h>
#include <coordinator/dispatch/search/bound_seeds.h>
#include <coordinator/dispatch/tile_group.h>
#include <coordinator/dispatch/tile_records.h>
#include <lib/src/error.h>
#include <python/native/memory.h>
#include <python/native/stack.h>
#include <python/native/threads.h>

#include <malloc.h>
#include <math.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>

enum {
    THREAD_COST_MIN = 1 << 23, /* less work does not pay for waking a thread */
    ROUND_NS = 1000000000,     /* then other calls and processes get their share of the threads */
    SPARE_STRIPS = 2,
    HUGE_PAGE_LEN = 2 << 20,
    LARGE_LEN = 256 << 20,
    HOLDER = 1
};

static const double short_cost_max = 0x1p32;

static const struct demand usual_demand = {.thread_len = BUDGET_SERVICE_THREAD_LEN,
                                           .is_coordinator = true};

static struct budget first_budget;
static _Atomic uint32_t blas_callers = 1; /* that have a buffer */
static _Atomic uint32_t wanted_callers;   /* by all calls in progress */

/* ---------- forks ---------- */

/* Each task holds it for reading.  A fork waits for them, so no lock of the BLAS is held then. */
static pthread_rwlock_t tasks_lock;

static void init_tasks_lock(void)
{
    pthread_rwlockattr_t attributes;

    pthread_rwlockattr_init(&attributes);
#ifdef __GLIBC__
    pthread_rwlockattr_setkind_np(&attributes, PTHREAD_RWLOCK_PREFER_WRITER_NONRECURSIVE_NP);
#endif
    pthread_rwlock_init(&tasks_lock, &attributes);
}

static void hold_tasks(void)
{
    pthread_rwlock_wrlock(&tasks_lock);
}

static void resume_tasks(void)
{
    pthread_rwlock_unlock(&tasks_lock);
}

static void start_child(void)
{
    init_tasks_lock();
    wanted_callers = 0;
}

void local_run_begin_task(void)
{
    pthread_rwlock_rdlock(&tasks_lock);
}

void local_run_end_task(void)
{
    pthread_rwlock_unlock(&tasks_lock);
}

/* ---------- the budget ---------- */

int gradwire_compute_start_matrices(void)
{
    struct nn_error error;
    char why[BUDGET_TEXT_MAX];

    if (first_budget.threads > 0)
        return 0;
    const int err = nn_blas_open_private(&error);
    if (err < 0)
        return error_set(err == NN_ENOMEM ? GRADWIRE_ENOMEM : GRADWIRE_ESYS, "%s", error.text);
    first_budget = kernel_budget_in_library(machine_here(), usual_demand);
    if (first_budget.threads == 0) {
        budget_explain(&first_budget, why, sizeof why);
        return error_set(GRADWIRE_ENOMEM, "%s", why);
    }
    init_tasks_lock();
    pthread_atfork(hold_tasks, resume_tasks, start_child);
    return 0;
}

/* For as many threads as there were CPUs at the start.  It has none if even one does not fit. */
static struct budget current_budget(bool wants_fresh)
{
    struct demand demand = usual_demand;

    demand.threads = first_budget.wanted;
    return kernel_budget_now(compute_machine(wants_fresh), demand);
}

/* Threads that get no buffer of the BLAS wait for each other in kernel_enter. */
static void provide_callers(uint32_t wanted)
{
    wanted = min32(wanted, first_budget.blas_callers);
    if (wanted > blas_callers)
        wanted = min32(wanted, current_budget(false).blas_callers);
    if (wanted <= blas_callers)
        return;
    hold_tasks();
    blas_callers = kernel_add_callers(wanted);
    resume_tasks();
    compute_machine(true); /* the buffers have taken address space */
}

/* ---------- tasks ---------- */

struct run {
    struct operation *operation;
    struct budget budget; /* zeroed if it needs only one thread and no cache */
    uint32_t threads;
    size_t cache_len;
    bool is_short;
    struct local_context *contexts; /* (threads) */
    struct cpu_group group;
    uint64_t round_end_ns;

    pthread_mutex_t mutex; /* for the rest, and for the operation's tasks and error */
    enum local_kind kind;
    uint64_t taken, count; /* of that kind */
};

static bool has_tasks(const struct run *run)
{
    return run->taken < run->count && !run->operation->error && !run->operation->cancelled;
}

static bool take_task(struct run *run, struct local_task *task)
{
    struct operation *operation = run->operation;

    pthread_mutex_lock(&run->mutex);
    const bool is_taken = has_tasks(run);
    *task = (struct local_task){.kind = run->kind, .operation = operation, .idx = run->taken};
    if (is_taken && run->kind == LOCAL_LARGE) {
        tasks_take(&operation->tasks, HOLDER, &task->idx);
        task->further_tiles = tile_group_take(operation, task->idx, run->threads, HOLDER);
    }
    run->taken += is_taken ? 1 + task->further_tiles : 0;
    pthread_mutex_unlock(&run->mutex);
    return is_taken;
}

static void work(void *arg, uint32_t part, uint32_t thread)
{
    struct run *run = arg;
    struct local_task task;

    (void)thread;
    while (take_task(run, &task)) {
        local_run_begin_task();
        local_task_run(&task, &run->contexts[part]);
        local_run_end_task();
        if (task.error) {
            pthread_mutex_lock(&run->mutex);
            run->operation->error = task.error;
            pthread_mutex_unlock(&run->mutex);
        } else if (task.kind == LOCAL_LARGE) {
            run->operation->done += 1 + task.further_tiles;
        }
        if (!run->is_short && clock_now_ns() >= run->round_end_ns)
            break;
    }
}

static void run_tasks(struct run *run, enum local_kind kind, uint64_t count)
{
    run->kind = kind;
    run->taken = 0;
    run->count = count;
    while (has_tasks(run)) {
        const uint32_t wanted = (uint32_t)min(run->threads, count - run->taken);
        const uint32_t threads = cpu_group_allows(&run->group, wanted);
        struct thread_pool *pool = compute_threads_take(threads, !run->is_short);

        cpu_group_use(&run->group, threads);
        run->round_end_ns = run->is_short ? 0 : clock_now_ns() + ROUND_NS;
        if (pool)
            thread_pool_run(pool, threads, work, run);
        else
            work(run, 0, 0);
        compute_threads_return(pool);
    }
}

/* ---------- the operation ---------- */

static bool has_io(const struct operation *operation)
{
    return operation->io[BLOCK_A].context || operation->io[BLOCK_B].context ||
           operation->io[BLOCK_C].context;
}

bool local_run_is_short(const struct operation *operation)
{
    return block_cost(&operation->block) < short_cost_max && !has_io(operation);
}

/* Whether it takes so long that reading all limits again adds little. */
static bool is_large(const struct operation *operation)
{
    const struct block *block = &operation->block;
    const double operands_len =
        (double)block_len(block, BLOCK_A) + (double)block_len(block, BLOCK_B);

    return block_cost(block) > short_cost_max * first_budget.wanted || operands_len > LARGE_LEN;
}

static uint32_t worthwhile_threads(const struct block *block, uint32_t limit)
{
    const double worthwhile = block_cost(block) / THREAD_COST_MIN;
    const uint32_t most = limit > 0 ? limit : first_budget.wanted;

    return worthwhile < most ? (uint32_t)fmax(1, worthwhile) : most;
}

/* The CPUs may have become fewer since the start, as they do in the workers of a sweep. */
static uint32_t count_threads(const struct block *block, uint32_t limit,
                              const struct budget *budget)
{
    uint32_t threads = worthwhile_threads(block, limit);

    if (limit == 0)
        threads = min32(threads, budget->cpus);
    if (budget->threads < first_budget.wanted)
        threads = min32(threads, budget->threads);
    return threads > 0 ? threads : 1;
}

void local_run_fold_stack(struct block *block)
{
    const bool stacks_rows = block->broadcast[BLOCK_B] && !block->broadcast[BLOCK_A] &&
                             !block->transposed[BLOCK_A] && !block->symmetric;

    if (stacks_rows && block->batch * block->m <= INT32_MAX) {
        block->m *= block->batch;
        block->batch = 1;
    }
}

/* Other stacks are folded tile by tile, which an exact block would prevent.  That too depends only
 * on the shape. */
static void plan(struct operation *operation, uint32_t threads)
{
    struct block *block = &operation->block;

    local_run_fold_stack(block);
    block->exact = block->batch == 1;
    const bool is_in_file = operation->io[tile_group_large_side(block)].context != NULL;
    operation->tiling = block->is_ordered ? plan_ordered_here(block, operation->device_budget)
                                          : plan_in_process(block, is_in_file, threads);
}

static void set_locked(void *mutex, bool is_locked)
{
    (is_locked ? pthread_mutex_lock : pthread_mutex_unlock)(mutex);
}

/* The memory of an earlier call's cache.  Clearing new pages would take a tenth of a product's
 * time.  The kernel takes these back whenever it needs them. */
static void *_Atomic spare_cache_memory;

static void *take_cache_memory(size_t len)
{
    void *memory = atomic_exchange(&spare_cache_memory, NULL);

    if (memory && malloc_usable_size(memory) >= len)
        return memory;
    free(memory);
    memory = aligned_alloc(HUGE_PAGE_LEN, len);
    if (memory)
        madvise(memory, len, MADV_HUGEPAGE);
    return memory;
}

static void return_cache_memory(void *memory, size_t len)
{
    if (memory && madvise(memory, len, MADV_FREE) == 0)
        memory = atomic_exchange(&spare_cache_memory, memory);
    free(memory);
}

/* Without the cache, each tile reads its panels from the files again. */
static void run_with_cache(struct run *run)
{
    const size_t len = run->cache_len;
    void *memory = len > 0 ? take_cache_memory(len) : NULL;
    struct read_cache *cache = memory ? calloc(1, sizeof *cache) : NULL;

    if (cache) {
        cache->memory = memory;
        cache->len = len;
        cache->set_locked = set_locked;
        cache->mutex = &run->mutex;
    }
    for (uint32_t i = 0; i < run->threads; i++)
        run->contexts[i].cache = cache;
    run_tasks(run, LOCAL_LARGE, run->operation->blocks);
    for (uint32_t i = 0; i < run->threads; i++)
        run->contexts[i].cache = NULL;
    free(cache);
    return_cache_memory(memory, len);
}

/* Takes the threads' memory and the cache from what models and other calls leave, and returns its
 * length.  If nothing is left, the call still computes on one thread, without a cache. */
static size_t reserve_memory(struct run *run)
{
    const struct operation *operation = run->operation;
    size_t thread_len = BUDGET_SERVICE_THREAD_LEN;

    if (run->budget.threads == 0)
        return 0;
    if (operation->matches.add) {
        const struct block tile = operation_typical_tile(operation).block;

        thread_len = tile_thread_len(&tile) + operation->needed;
        run->threads = budget_threads_within(run->budget.scratch_len, run->threads, thread_len);
    }
    if (has_io(operation))
        run->cache_len = run->budget.read_cache_len / HUGE_PAGE_LEN * HUGE_PAGE_LEN;
    for (; run->threads > 0; run->threads /= 2) {
        const size_t len = run->cache_len + run->threads * thread_len;

        if (model_memory_reserve(compute_memory(), len, 0))
            return len;
    }
    run->threads = 1;
    run->cache_len = 0;
    return 0;
}

static void run_tiles(struct run *run)
{
    struct operation *operation = run->operation;

    plan(operation, run->threads);
    if (!tile_records_open(operation) || !bound_seeds_open(operation, run->threads)) {
        operation->error = operation_no_memory;
        return;
    }
    const size_t reserved_len = reserve_memory(run);
    const uint32_t callers = tile_op_of(&operation->block)->calls_blas ? run->threads : 0;

    provide_callers(atomic_fetch_add(&wanted_callers, callers) + callers);
    run_tasks(run, LOCAL_SEED, bound_seeds_parts(operation->seeds));
    run_with_cache(run);
    if (operation_partials_len(operation) > 0 || operation->matches.finish)
        run_tasks(run, LOCAL_FINISH, partial_sums_parts(operation));
    wanted_callers -= callers;
    if (reserved_len > 0)
        model_memory_release(compute_memory(), reserved_len);
}

struct request {
    struct operation *operation;
    struct local_threads threads;
};

static void *run_request(void *arg)
{
    const struct request *request = arg;
    struct operation *operation = request->operation;
    const struct local_threads threads = request->threads;
    const bool is_short = local_run_is_short(operation);
    const bool is_small = is_short && worthwhile_threads(&operation->block, threads.limit) == 1;
    const struct budget budget =
        is_small ? (struct budget){0} : current_budget(is_large(operation));
    const uint32_t count = count_threads(&operation->block, threads.limit, &budget);
    struct strip_pool *strips = has_io(operation) ? strip_pool_open(count + SPARE_STRIPS) : NULL;
    struct run run = {.operation = operation,
                      .budget = budget,
                      .threads = count,
                      .is_short = is_short,
                      .contexts = calloc(count, sizeof *run.contexts),
                      .mutex = PTHREAD_MUTEX_INITIALIZER};

    operation->is_local = true;
    if (!run.contexts)
        operation->error = operation_no_memory;
    for (uint32_t i = 0; run.contexts && i < count; i++)
        run.contexts[i] =
            (struct local_context){.compute.device = threads.device, .strips = strips};
    if (!run.is_short && threads.limit == 0)
        cpu_group_join_number(&run.group, threads.group);
    run_tasks(&run, LOCAL_HASH, operation->prepare ? 1 : 0);
    if (!operation->error && !operation->cancelled) {
        if (operation->revise)
            operation->revise(operation);
        run_tiles(&run);
    }
    if (operation->cancelled)
        operation->error = "the request was cancelled";
    tile_records_close(operation);
    if (operation->block.is_ordered || operation->block.has_device) {
        local_run_begin_task(); /* a forked child must not inherit the lock of the panels */
        operation_forget_device_panels(operation, threads.device);
        local_run_end_task();
    }
    cpu_group_use(&run.group, 0); /* a forked child may still have the descriptor */
    cpu_group_leave(&run.group);
    for (uint32_t i = 0; run.contexts && i < count; i++)
        local_context_close(&run.contexts[i]);
    free(run.contexts);
    strip_pool_free(strips);
    return NULL;
}

void local_run(struct operation *operation, struct local_threads threads)
{
    if (!compute_with_stack(run_request, &(struct request){operation, threads}))
        operation->error = operation_no_memory;
}
