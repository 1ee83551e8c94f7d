/* SPDX-License-Identifier: MIT */
#include <node/matmul/matrix_engine.h>

#include <blocks/band_sum.h>
#include <blocks/fingerprint.h>
#include <blocks/kernel.h>
#include <blocks/ops/op.h>
#include <blocks/search/corpus_search.h>
#include <cluster/util/text.h>

#include <inttypes.h>
#include <malloc.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

enum { ALIGNMENT = 64, HUGE_PAGE = 2 << 20, HEAP_BLOCK_MAX = 32 << 20 };
enum { THIN_MAX = 16 };

void *matrix_engine_alloc(size_t len)
{
    const bool is_large = len >= HEAP_BLOCK_MAX;
    void *memory;

    if (posix_memalign(&memory, is_large ? HUGE_PAGE : ALIGNMENT, len) != 0)
        return NULL;
    if (is_large)
        madvise(memory, len, MADV_HUGEPAGE);
    return memory;
}

/* posix_memalign looks for more than `len` free bytes, so it cannot reuse the place of an evicted
 * panel.  The heap would grow to nearly twice the size of the panels. */
uint8_t *matrix_engine_alloc_panel(size_t len, void **allocation)
{
    uint8_t *bytes = len < HEAP_BLOCK_MAX ? malloc(len + ALIGNMENT) : matrix_engine_alloc(len);

    *allocation = bytes;
    return bytes ? bytes + (ALIGNMENT - (uintptr_t)bytes % ALIGNMENT) % ALIGNMENT : NULL;
}

/* ---------- open and close ---------- */

/* A product's kernel gives identical bits; a CPU that cannot run it uses its own. */
static int choose_kernel(struct matrix_engine *engine, const char *kernel, struct nn_error *error)
{
    const int err = kernel[0] ? kernel_open(kernel, error) : NN_EINVAL;

    if (err == 0)
        engine->slowdown = (uint32_t)nn_blas_slowdown();
    return err == NN_EINVAL ? kernel_open(NULL, error) : err;
}

/* A thread's scratch memory is about as large as its panels and its tile. */
static int set_budget(struct matrix_engine *engine, const struct node_config *config,
                      uint64_t needed, struct nn_error *error)
{
    const bool is_service = needed == 0;
    const struct demand demand = {.threads = config->worker.threads,
                                  .least_len = (double)needed,
                                  .thread_len =
                                      is_service ? BUDGET_SERVICE_THREAD_LEN : 2 * (double)needed,
                                  .is_service = is_service,
                                  .matrix_len = (double)config->memory};

    engine->budget = kernel_budget(machine_here(), demand);
    engine->threads = engine->budget.threads;
    if (engine->threads > 0)
        return 0;
    budget_explain(&engine->budget, error->text, sizeof error->text);
    return NN_ENOMEM;
}

/* Processes that start at the same time, or in other containers, can take threads that the budget
 * saw as free.  Halving leaves some for them. */
static bool open_pool(struct matrix_engine *engine)
{
    while (thread_pool_open(&engine->pool, engine->threads, nn_thread_init) < 0) {
        if (engine->threads == 1)
            return false;
        engine->threads /= 2;
        engine->budget.threads = engine->threads;
        engine->budget.limit = BUDGET_FAILED_START;
    }
    return true;
}

static void open_helpers(struct matrix_engine *engine, const struct node_config *config)
{
    engine->helpers = (struct layer_threads){.pool = engine->pool,
                                             .pool_size = engine->threads,
                                             .count = engine->threads,
                                             .is_tuned = config->tunes_threads};
    for (uint32_t i = 0; engine->threads > 1 && i < engine->threads; i++)
        engine->contexts[i].helpers = &engine->helpers;
}

static int open_device(struct matrix_engine *engine, const struct node_config *config,
                       struct nn_error *error)
{
    if (matrix_device_new(&engine->device, config->device_choice) < 0)
        return NN_ENOMEM;
    for (uint32_t i = 0; i < engine->threads; i++)
        engine->contexts[i].device = engine->device;
    return matrix_device_require(engine->device, error) ? 0 : NN_EDEVICE;
}

int matrix_engine_open(struct matrix_engine *engine, const struct node_config *config,
                       const uint8_t *body, size_t len, struct nn_error *error)
{
    struct block_welcome welcome;

    if (!block_welcome_decode(&welcome, body, len)) {
        text_format(error->text, sizeof error->text, "the coordinator's WELCOME is malformed");
        return NN_EINVAL;
    }
    int err = choose_kernel(engine, welcome.kernel, error);
    if (err == 0)
        err = set_budget(engine, config, welcome.needed, error);
    if (err < 0)
        return err;
#ifdef M_MMAP_THRESHOLD
    mallopt(M_MMAP_THRESHOLD, HEAP_BLOCK_MAX); /* reuse blocks instead of faulting them in again */
#endif
    engine->contexts = calloc(engine->threads, sizeof *engine->contexts);
    uint8_t *probe = engine->probe.data.c = calloc(2, TILE_PROBE_LEN);
    if (!engine->contexts || !probe || tile_fingerprint(&engine->fingerprint) < 0 ||
        !open_pool(engine)) {
        text_format(error->text, sizeof error->text, "not enough memory for %" PRIu32 " threads",
                    engine->threads);
        return NN_ENOMEM;
    }
    engine->probe = (struct matrix_task){
        .block = tile_probe,
        .data = {.operands = {probe + TILE_PROBE_LEN, probe + TILE_PROBE_LEN}, .c = probe}};
    open_helpers(engine, config);
    engine->is_for_service = welcome.needed == 0;
    err = open_device(engine, config, error);
    if (err == 0 && welcome.awaits_devices)
        matrix_device_start(engine->device);
    return err;
}

void matrix_engine_close(struct matrix_engine *engine)
{
    thread_pool_free(engine->pool);
    matrix_device_free(engine->device);
    for (uint32_t i = 0; engine->contexts && i < engine->threads; i++)
        tile_context_close(&engine->contexts[i]);
    free(engine->contexts);
    free(engine->probe.data.c);
    memset(engine, 0, sizeof *engine);
}

/* ---------- computing ---------- */

/* Tasks that run together.  The pool runs at most one worker for each thread, and those take the
 * next part until none is left.  So a small round always uses the same few contexts. */
struct round {
    struct matrix_engine *engine;
    const struct matrix_task *tasks;
    uint32_t count;
    _Atomic uint64_t next_part; /* counted through all tasks */
    _Atomic bool failed;
};

static bool is_thin(const struct block *block)
{
    return block->m <= THIN_MAX || block->n <= THIN_MAX;
}

/* How a block is shared between the threads, if it is one of `count` that run together. */
static struct tiling tiling_of(const struct matrix_engine *engine, const struct block *block,
                               uint32_t count)
{
    const bool is_narrow = block->stored[block->m >= block->n ? BLOCK_A : BLOCK_B] != BLOCK_WIDE;

    /* A panel that is used for only a few vectors is widened in parts that stay in the cache. */
    if (is_narrow && is_thin(block) && !block_is_undivided(block))
        return tiling_even(block, UINT32_MAX);
    return tiling_even(block,
                       block_is_undivided(block) || count >= engine->threads ? 1 : engine->threads);
}

double matrix_engine_busy_threads(const struct matrix_engine *engine,
                                  const struct matrix_task *tasks, uint32_t count)
{
    const struct block *costliest = &tasks[0].block;
    uint64_t parts = 0;

    for (uint32_t i = 0; i < count; i++) {
        const struct block *block = &tasks[i].block;

        parts += tiling_count(block, tiling_of(engine, block, count));
        costliest = block_cost(block) > block_cost(costliest) ? block : costliest;
    }
    const double workers = fmin((double)parts, engine->threads);
    return workers * tile_speedup(costliest, engine->threads / workers);
}

void matrix_engine_probe(struct matrix_engine *engine)
{
    const struct tile tile = tiling_at(&tile_probe, tiling_even(&tile_probe, 1), 0);

    tile_compute(engine->contexts, &tile, &engine->probe.data);
}

static bool is_cancelled(const struct matrix_task *task)
{
    return task->is_cancelled && *task->is_cancelled;
}

/* A search is exact, so its task has only one part.  It is also prepared for tile_compute here. */
static bool search_corpus(struct tile_context *context, const struct matrix_task *task)
{
    const struct block *block = &task->block;
    const struct corpus_tile tile = {
        .block = block,
        .corpus = task->corpus,
        .sides = {{.block = block, .side = BLOCK_A, .memory = task->data.operands[BLOCK_A]},
                  {.block = block, .side = BLOCK_B, .memory = task->data.operands[BLOCK_B]}}};
    struct search_task *result = task->data.c;

    result->is_cancelled = task->is_cancelled;
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        result->panels[side] =
            (struct search_panel){task->device_owners[side], block->stored[side]};
    return corpus_search(&context->search, &tile, result);
}

/* false: the CPU must compute the slice, and C has the sum of the earlier ones. */
static bool multiply_on_device(struct round *round, const struct matrix_task *task,
                               const struct tile *slice)
{
    const struct device_operands operands = {
        .owners = {task->device_owners[BLOCK_A], task->device_owners[BLOCK_B]}, .data = task->data};
    const bool is_added = device_tile_add(task->on_device, round->engine->device, slice, &operands);

    if (!task->on_device->sum || (is_added && slice->continues))
        return is_added;
    if (device_tile_fetch(task->on_device, slice, task->data.c))
        return is_added;
    if (slice->adds) {
        round->engine->has_lost_sums = true;
        round->failed = true;
    }
    return slice->adds;
}

static void compute_part(struct round *round, uint32_t worker, const struct matrix_task *task,
                         struct tiling tiling, uint64_t idx)
{
    struct tile tile = tiling_at(&task->block, tiling, idx);
    struct tile_context *context = &round->engine->contexts[worker];

    if (tile_op_of(&task->block)->uses_corpus && search_corpus(context, task))
        return;
    if (round->engine->is_for_service && !block_depends_on_kernel(&tile.block))
        matrix_device_note_tile(context->device, &tile.block);
    tile.adds = task->adds && !task->sums;
    tile.continues = task->continues && !task->sums;
    if (task->on_device && !is_cancelled(task) && multiply_on_device(round, task, &tile))
        return;
    context->is_cancelled = task->is_cancelled;
    if (!is_cancelled(task) && !tile_compute(context, &tile, &task->data) && !is_cancelled(task))
        round->failed = true;
    context->is_cancelled = NULL;
}

static void work(void *arg, uint32_t worker, uint32_t thread)
{
    struct round *round = arg;
    uint64_t part = round->next_part++;
    uint64_t before = 0; /* the parts of earlier tasks */

    (void)thread;
    for (uint32_t i = 0; i < round->count; i++) {
        const struct matrix_task *task = &round->tasks[i];
        const struct tiling tiling = tiling_of(round->engine, &task->block, round->count);
        const uint64_t parts = tiling_count(&task->block, tiling);

        for (; part < before + parts; part = round->next_part++)
            compute_part(round, worker, task, tiling, part - before);
        before += parts;
    }
}

static void run_workers(struct round *round)
{
    struct matrix_engine *engine = round->engine;
    uint64_t parts = 0;

    for (uint32_t i = 0; i < round->count; i++) {
        const struct block *block = &round->tasks[i].block;

        parts += tiling_count(block, tiling_of(engine, block, round->count));
    }
    const uint32_t workers = parts < engine->threads ? (uint32_t)parts : engine->threads;

    engine->helpers.is_nested = workers > 1;
    thread_pool_set_limit(engine->pool, engine->threads);
    thread_pool_run(engine->pool, workers, work, round);
}

static void add_to_band(const struct matrix_task *task)
{
    struct tile slice = tiling_at(&task->block, tiling_even(&task->block, 1), 0);

    slice.adds = task->adds;
    slice.continues = task->continues;
    band_sum_add(task->sums, &slice, task->data.c, task->result);
}

bool matrix_engine_run(struct matrix_engine *engine, const struct matrix_task *tasks,
                       uint32_t count)
{
    struct round round = {.engine = engine, .tasks = tasks, .count = count};

    run_workers(&round);
    for (uint32_t i = 0; i < count && !round.failed; i++)
        if (tasks[i].sums && !is_cancelled(&tasks[i]))
            add_to_band(&tasks[i]);
    return !round.failed;
}
