/* SPDX-License-Identifier: MIT */
#include <cluster/util/budget.h>

#include <cluster/util/text.h>

#include <math.h>

enum {
    MIB = 1 << 20,
    RESERVE_LEN = 48 * MIB,     /* for the transport's messages, and small allocations */
    BLAS_TOUCHED_LEN = 4 * MIB, /* of a caller's buffer */
    KERNEL_LEN = 2 * MIB,       /* page tables, sockets, and the code and files in use */
    HELPER_THREADS = 6,         /* for the network, the journal, hashing and HTTP */
    ARENA_LEN = 64 * MIB,       /* of address space, which glibc would take for every thread */
    SPARE_CALLERS = 16,         /* so that short requests and checks do not wait for long ones */
    THREADS_PER_SPARE_TILE = 8, /* files take about an eighth of a tile's time */
    SERVICE_SCRATCH_USERS = 3,  /* short requests, long ones and checks each have threads */
    HUGE_PAGES_PER_THREAD = 3,  /* partly used: in its stack, its heap and its BLAS buffer */

    SCRATCH_LEN_PER_THREAD = 32 * MIB, /* enough for a search with a small K */
    WORKING_LEN = 768 * MIB,
    WORKING_LEN_PER_THREAD = 64 * MIB, /* a third holds two float64 tiles, and half its scratch */
    MATRIX_LEN_MIN = 4 * MIB,
    READ_CACHE_LEN = 256 * MIB,
    READ_CACHE_LEN_PER_THREAD = 4 * MIB,
    RESULTS_LEN = 384 * MIB
};

static const double heap_share = 0.875;       /* of spare memory; the rest is lost in fragments */
static const double arenas_share = 0.0625;    /* of the address space */
static const double coordinator_share = 0.25; /* of a machine that also runs its nodes */
static const double large_job_share = 0.5;    /* of the free memory, for a node's working memory */
static const double service_share = 0.5;      /* of the machine, for a node's cached matrices */
/* Of a service's address space: the most for the BLAS buffers of its threads, and the most for all
 * buffers if some are spare.  The rest is for matrices and models, whose sizes are not yet known.
 */
static const double buffers_share = 0.25, callers_share = 0.0625;
/* Of a coordinator's memory.  Its threads have the rest. */
static const double read_cache_share = 0.125, results_share = 0.125;

/* ---------- what a number of threads needs ---------- */

/* The part of the machine's spare memory and threads that this process may plan with. */
static double share_of(const struct machine_limits *machine, const struct demand *demand)
{
    if (machine->local_nodes == 0)
        return 1;
    if (demand->is_coordinator)
        return coordinator_share;
    return (1 - coordinator_share) / machine->local_nodes;
}

/* The memory that is not spare.  Local nodes all run the same job. */
static double memory_taken(const struct machine_limits *machine, const struct demand *demand)
{
    const double copies = demand->is_coordinator ? 1 : fmax(1, machine->local_nodes);

    return RESERVE_LEN + copies * (machine->resident_len + demand->fixed_len);
}

/* The same for the address space.  A coordinator has further threads that read and store. */
static double space_taken(const struct machine_limits *machine, const struct demand *demand,
                          uint32_t threads)
{
    const double stacks = HELPER_THREADS + (demand->is_coordinator ? 2.0 : 1.0) * threads;
    const double buffers_len = demand->calls_blas ? (double)BUDGET_BLAS_BUFFER_LEN * threads : 0;

    return machine->mapped_len + RESERVE_LEN + demand->fixed_len + demand->unused_len +
           stacks * machine->stack_len + buffers_len;
}

static double blas_touched_len(const struct demand *demand, uint32_t threads)
{
    return demand->calls_blas ? (double)BLAS_TOUCHED_LEN * threads : 0;
}

/* A huge page that is larger than a stack fits few of a thread's mappings. */
static double threads_touched_len(const struct machine_limits *machine, const struct demand *demand,
                                  uint32_t threads)
{
    const double page_len =
        machine->huge_page_len <= machine->stack_len ? machine->huge_page_len : 0;

    return blas_touched_len(demand, threads) + threads * HUGE_PAGES_PER_THREAD * page_len;
}

static double heap_needed(const struct demand *demand, uint32_t threads)
{
    const double len =
        threads * demand->thread_len + fmin(threads, demand->tasks) * demand->task_len;

    return demand->is_coordinator ? len / (1 - read_cache_share - results_share) : len;
}

static double memory_needed(const struct machine_limits *machine, const struct demand *demand,
                            uint32_t threads)
{
    const double own_len =
        heap_needed(demand, threads) + threads_touched_len(machine, demand, threads);

    return memory_taken(machine, demand) + own_len / heap_share / share_of(machine, demand);
}

static double space_needed(const struct machine_limits *machine, const struct demand *demand,
                           uint32_t threads)
{
    const double heap_len = heap_needed(demand, threads) / heap_share;

    return (space_taken(machine, demand, threads) + heap_len) / (1 - arenas_share);
}

/* The inverse of the last two: the heap that both limits leave for this many threads. */
static double heap_allowed(const struct machine_limits *machine, const struct demand *demand,
                           uint32_t threads)
{
    const double spare_memory = machine->memory - memory_taken(machine, demand);
    const double spare_space =
        machine->address_space * (1 - arenas_share) - space_taken(machine, demand, threads);
    const double own_memory = spare_memory * share_of(machine, demand);
    const double len = own_memory * heap_share - threads_touched_len(machine, demand, threads);

    return fmax(0, machine->address_space > 0 ? fmin(len, spare_space * heap_share) : len);
}

/* A coordinator and its local nodes draw on one commit limit.  Each needs about the same for its
 * first thread, and they divide the rest as they do the memory. */
static double own_address_space(const struct machine_limits *machine, const struct demand *demand)
{
    if (!machine->is_commit_limit || machine->local_nodes == 0)
        return machine->address_space;
    const double first_len = space_needed(machine, demand, 1);
    const double others = machine->local_nodes - (demand->is_coordinator ? 0 : 1);
    const double spare_len = machine->address_space - (1 + others) * first_len;

    return fmin(machine->address_space, first_len + fmax(0, spare_len) * share_of(machine, demand));
}

/* ---------- threads ---------- */

/* Records the limit if it is exceeded. */
static bool exceeds(struct budget *budget, enum budget_limit limit, double needed, double allowed)
{
    if (allowed <= 0 || needed <= allowed)
        return false;
    budget->limit = limit;
    budget->needed_len = needed;
    budget->allowed_len = allowed;
    return true;
}

double budget_held_len(const struct machine_limits *machine)
{
    return machine->is_memory_high ? machine->resident_len + KERNEL_LEN : 0;
}

static bool is_refused(struct budget *budget, const struct machine_limits *machine,
                       const struct demand *demand)
{
    const double least_space = machine->mapped_len + demand->least_len + demand->unused_len +
                               (demand->calls_blas ? BUDGET_BLAS_BUFFER_LEN : 0);
    const double least_memory = budget_held_len(machine) + demand->least_len +
                                demand->more_memory_len + blas_touched_len(demand, 1);

    return exceeds(budget, BUDGET_MEMORY, least_memory, machine->memory) ||
           exceeds(budget, BUDGET_ADDRESS_SPACE, least_space, machine->address_space) ||
           exceeds(budget, BUDGET_MEMORY_OPTION, demand->least_len, demand->matrix_len);
}

static double space_wanted(const struct machine_limits *machine, const struct demand *demand,
                           uint32_t threads)
{
    const double buffers_len = demand->is_service ? (double)BUDGET_BLAS_BUFFER_LEN * threads : 0;

    return fmax(space_needed(machine, demand, threads), buffers_len / buffers_share);
}

typedef double needed_fn(const struct machine_limits *, const struct demand *, uint32_t threads);

static void lower_threads(struct budget *budget, const struct machine_limits *machine,
                          const struct demand *demand, enum budget_limit limit)
{
    needed_fn *needed = limit == BUDGET_MEMORY ? memory_needed : space_wanted;
    const double allowed = limit == BUDGET_MEMORY ? machine->memory : machine->address_space;

    while (budget->threads > 1 &&
           exceeds(budget, limit, needed(machine, demand, budget->threads), allowed))
        budget->threads--;
    if (budget->limit == limit)
        budget->needed_len = needed(machine, demand, budget->wanted);
}

/* A coordinator starts further threads as it needs them.  They must leave some for its local nodes,
 * and for its clients, which take one each. */
static double started_per_thread(const struct machine_limits *machine, const struct demand *demand)
{
    if (!demand->is_coordinator)
        return 1;
    if (demand->is_service)
        return SERVICE_SCRATCH_USERS;
    return machine->local_nodes > 0 ? 2 : 1;
}

static void lower_to_count(struct budget *budget, const struct machine_limits *machine,
                           const struct demand *demand, enum budget_limit limit)
{
    const struct thread_limit count =
        limit == BUDGET_USER_THREADS ? machine->user_threads : machine->cgroup_threads;
    const double helpers = HELPER_THREADS * (1.0 + machine->local_nodes);
    const double own = (count.allowed - count.used - helpers) * share_of(machine, demand);
    const double fitting = fmax(1, floor(own / started_per_thread(machine, demand)));

    if (count.allowed <= 0)
        return;
    const double spare = fmax(0, own - budget->threads * started_per_thread(machine, demand));

    budget->spare_threads = (uint32_t)fmin(budget->spare_threads, spare);
    if (fitting >= budget->threads)
        return;
    budget->threads = (uint32_t)fitting;
    budget->limit = limit;
    budget->allowed_len = count.allowed;
}

/* A spare caller takes as much address space as a thread, but only shortens a wait. */
static uint32_t count_callers(const struct machine_limits *machine, const struct demand *demand,
                              uint32_t threads)
{
    const double spare_space = machine->address_space - space_needed(machine, demand, threads);
    const double buffers_len = (double)BUDGET_BLAS_BUFFER_LEN * threads;
    const double spare_len =
        fmin(spare_space / 2, machine->address_space * callers_share - buffers_len);
    double spare = demand->is_coordinator && demand->is_service ? SPARE_CALLERS : 0;

    if (machine->address_space > 0)
        spare = fmin(spare, fmax(0, spare_len / BUDGET_BLAS_BUFFER_LEN));
    if (machine->blas_callers > 0)
        spare = fmin(spare, machine->blas_callers - threads);
    return threads + (uint32_t)spare;
}

/* ---------- memory ---------- */

static void divide_for_coordinator(struct budget *budget, const struct demand *demand,
                                   double heap_len)
{
    const double threads = budget->threads;
    const double cache_len = fmax(READ_CACHE_LEN, threads * READ_CACHE_LEN_PER_THREAD);

    budget->read_cache_len = (uint64_t)fmin(cache_len, heap_len * read_cache_share);
    budget->results_len = (uint64_t)fmin(RESULTS_LEN, heap_len * results_share);
    const double left = heap_len - (double)(budget->read_cache_len + budget->results_len);
    budget->scratch_len = (uint64_t)(demand->is_service ? left / SERVICE_SCRATCH_USERS : left);
    const double overlapping = threads + ceil(threads / THREADS_PER_SPARE_TILE);
    const double fitting = demand->task_len > 0 ? left / demand->task_len : 0;
    budget->tiles = (uint32_t)fmax(threads, fmin(overlapping, fitting));
}

/* Half of a thread's memory is its panels and its tile, and half is private.  The coordinator
 * leaves up to half of the working memory empty for scratch memory. */
static void divide_for_node(struct budget *budget, const struct machine_limits *machine,
                            const struct demand *demand, double heap_len)
{
    const double threads = budget->threads;
    const double shared_len = heap_len - threads * demand->thread_len / 2;
    const double available = fmax(shared_len, fmax(demand->least_len, MATRIX_LEN_MIN));
    const double usual = machine->memory * (demand->is_service ? service_share : 1);
    const double usual_working = fmax(WORKING_LEN, threads * WORKING_LEN_PER_THREAD);
    const bool is_given = demand->matrix_len > 0;
    const double matrix_len = fmin(is_given ? demand->matrix_len : usual, available);
    const double working_len = is_given ? matrix_len : fmin(matrix_len, usual_working);
    const double private_len = heap_len - (demand->is_service ? matrix_len : working_len);
    const double ordinary_len =
        fmin(threads * SCRATCH_LEN_PER_THREAD, private_len + working_len / 2);
    const double ample_len = (working_len + (is_given ? 0 : fmax(0, private_len))) / 2;
    const double large_len = fmin(matrix_len, large_job_share * fmin(machine->free_len, heap_len));

    budget->matrix_len = (uint64_t)matrix_len;
    budget->working_len_max = (uint64_t)fmax(working_len, large_len);
    budget->working_len = (uint64_t)working_len;
    budget->scratch_len = (uint64_t)fmax(ample_len, ordinary_len);
}

/* Their stacks may take a part of the address space that the job is not known to need. */
static uint32_t count_spare_stacks(const struct machine_limits *machine,
                                   const struct demand *demand, uint32_t threads)
{
    if (machine->address_space <= 0 || machine->stack_len <= 0)
        return threads;
    const double spare_len = machine->address_space - space_needed(machine, demand, threads);

    return (uint32_t)fmin(threads, fmax(0, spare_len * buffers_share / machine->stack_len));
}

/* Fills in the budget of a job that is not refused. */
static void divide(struct budget *budget, const struct machine_limits *machine,
                   const struct demand *demand)
{
    budget->threads = budget->wanted;
    if (demand->calls_blas && exceeds(budget, BUDGET_BLAS, budget->wanted, machine->blas_callers))
        budget->threads = machine->blas_callers;
    lower_threads(budget, machine, demand, BUDGET_MEMORY);
    lower_threads(budget, machine, demand, BUDGET_ADDRESS_SPACE);
    budget->spare_threads = count_spare_stacks(machine, demand, budget->threads);
    lower_to_count(budget, machine, demand, BUDGET_USER_THREADS);
    lower_to_count(budget, machine, demand, BUDGET_CGROUP_THREADS);
    struct demand all = *demand;

    if (demand->calls_blas) {
        budget->blas_callers = count_callers(machine, demand, budget->threads);
        all.unused_len += (double)(budget->blas_callers - budget->threads) * BUDGET_BLAS_BUFFER_LEN;
    }
    const double heap_len = heap_allowed(machine, &all, budget->threads);

    budget->heap_len = (uint64_t)fmin(heap_len, 0x1p62);
    if (!demand->calls_blas)
        return;
    if (demand->is_coordinator)
        divide_for_coordinator(budget, demand, fmax(heap_len, MATRIX_LEN_MIN));
    else
        divide_for_node(budget, machine, demand, heap_len);
}

struct budget budget_for(const struct machine_limits *machine, const struct demand *demand)
{
    const double cpus =
        machine->quota > 0 ? fmin(machine->cpus, ceil(machine->quota)) : machine->cpus;
    const double job_cpus = machine->cpu_share > 0 ? fmin(cpus, machine->cpu_share) : cpus;
    /* A service also computes on the coordinator, when that is quicker than on its local nodes. */
    const bool has_all_cpus =
        machine->local_nodes == 0 || (demand->is_coordinator && demand->is_service);
    const double own_cpus = fmax(1, has_all_cpus ? job_cpus : job_cpus / machine->local_nodes);
    const double wanted = demand->threads > 0 ? demand->threads : own_cpus;
    struct budget budget = {
        .cpus = (uint32_t)cpus,
        .wanted = (uint32_t)fmin(wanted, BUDGET_THREADS_MAX),
        .heap_arenas = (uint32_t)fmin(ceil(machine->address_space * arenas_share / ARENA_LEN),
                                      BUDGET_THREADS_MAX)};

    if (!is_refused(&budget, machine, demand)) {
        struct machine_limits own = *machine;

        own.address_space = own_address_space(machine, demand);
        divide(&budget, &own, demand);
    }
    if (budget.limit == BUDGET_MEMORY && machine->is_memory_high)
        budget.limit = BUDGET_MEMORY_HIGH;
    if (budget.limit == BUDGET_ADDRESS_SPACE && machine->is_commit_limit)
        budget.limit = BUDGET_COMMIT;
    return budget;
}

uint32_t budget_threads_within(uint64_t scratch_len, uint32_t threads, size_t thread_len)
{
    const uint64_t fitting = thread_len > 0 ? scratch_len / thread_len : threads;

    return (uint32_t)fmax(1, fmin(threads, (double)fitting));
}

bool budget_explain(const struct budget *budget, char *text, size_t cap)
{
    static const char *const limits[] = {
        [BUDGET_MEMORY] = ", and this machine or its cgroup allows",
        [BUDGET_MEMORY_HIGH] = ", and the cgroup's memory.high allows",
        [BUDGET_ADDRESS_SPACE] = " of address space, and ulimit -v or -d allows",
        [BUDGET_COMMIT] = " of address space, and vm.overcommit_memory=2 leaves this process",
        [BUDGET_MEMORY_OPTION] = ", and --memory allows",
        [BUDGET_USER_THREADS] = "ulimit -u",
        [BUDGET_CGROUP_THREADS] = "the cgroup's pids.max"};
    const double needed_mib = ceil(budget->needed_len / MIB);
    const double allowed_mib = floor(budget->allowed_len / MIB);

    if (budget->threads == budget->wanted)
        return false;
    if (budget->threads == 0) {
        text_format(text, cap, "not enough memory: the job needs at least %.0f MiB%s %.0f MiB",
                    needed_mib, limits[budget->limit], allowed_mib);
    } else if (budget->limit == BUDGET_BLAS) {
        text_format(text, cap, "using %u of %u threads, because OpenBLAS has buffers for no more",
                    budget->threads, budget->wanted);
    } else if (budget->limit == BUDGET_USER_THREADS || budget->limit == BUDGET_CGROUP_THREADS) {
        text_format(text, cap, "using %u of %u threads, because %s allows %.0f for all processes",
                    budget->threads, budget->wanted, limits[budget->limit], budget->allowed_len);
    } else if (budget->limit == BUDGET_FAILED_START) {
        text_format(text, cap,
                    "using %u of %u threads, because starting more failed " MACHINE_THREADS_HINT,
                    budget->threads, budget->wanted);
    } else {
        text_format(text, cap, "using %u of %u threads, because all would need %.0f MiB%s %.0f MiB",
                    budget->threads, budget->wanted, needed_mib, limits[budget->limit],
                    allowed_mib);
    }
    return true;
}

const char *budget_hint(const struct machine_limits *machine)
{
    if (machine->is_commit_limit)
        return " (vm.overcommit_memory is 2; see CommitLimit in /proc/meminfo)";
    if (machine->address_space > 0)
        return " (see ulimit -v and -d)";
    return machine->is_memory_high ? " (see the cgroup's memory.high)" : "";
}
