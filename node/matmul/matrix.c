/* SPDX-License-Identifier: MIT */

/*
 * The node job of `matmul`, `nearest` and `serve`.  The coordinator fills numbered slots with
 * panels, and sends blocks that name two of them.  The node adds up the blocks of a tile, and
 * returns the sum.
 */

#include <blocks/band_sum.h>
#include <blocks/kernel.h>
#include <node/matmul/matrix_engine.h>
#include <node/matmul/panel_assembly.h>
#include <node/matmul/panel_corpus.h>
#include <node/matmul/panel_exchange.h>
#include <node/matmul/tile_queue.h>
#include <node/node.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static const char no_memory[] = "not enough memory for a tile";

/* Smaller slices share a job of the compute thread, since handing one over takes time too. */
static const double thread_cost_min = 0x1p26;

/* The job's state ends with its connection, but the node must not try a failed device again when it
 * returns to the same run. */
static _Atomic uint64_t run_without_device;

struct matrix_result {
    struct matrix_result *next;
    uint8_t *bytes;
    size_t lent; /* messages that the transport still holds */
};

struct matrix {
    struct job job;
    const struct node_config *config;
    struct nn_error error; /* of preparing */
    struct uplink *uplink;
    struct matrix_engine engine;
    struct model_memory workspaces; /* of the models in the store */

    struct panel_store store;
    struct panel_exchange exchange;
    struct tile_queue queue;

    /* The job that is running has a slice of each of these tiles.  A band's may recur, in a row. */
    struct queued_tile *tiles[BLOCK_DEPTH_MAX];
    struct matrix_task tasks[BLOCK_DEPTH_MAX];
    struct panel_assembly assembly;
    uint32_t computing;
    double cost;
    struct stored_panel *loading; /* instead, it makes this panel's model for them; or NULL */

    bool failed;
    bool has_reported_device;
    struct matrix_result *results;
    uint32_t probes;
    uint64_t probe_ns[TILE_PROBES]; /* sorted */
};

static void init(void *state, const struct worker_config *config, struct uplink *uplink,
                 struct peering *peering)
{
    struct matrix *matrix = state;

    tile_queue_init(&matrix->queue);
    panel_exchange_init(&matrix->exchange, peering, &matrix->store, node_config_of(config)->disk);
    matrix->uplink = uplink;
    matrix->config = node_config_of(config);
}

static void free_results(struct matrix *matrix, bool also_lent)
{
    for (struct matrix_result **at = &matrix->results; *at;) {
        struct matrix_result *result = *at;

        if (result->lent > 0 && !also_lent) {
            at = &result->next;
            continue;
        }
        *at = result->next;
        free(result->bytes);
        free(result);
    }
}

/* Frees the C of each further slice of a band. */
static void end_tasks(struct matrix *matrix)
{
    for (uint32_t i = 0; i < matrix->computing; i++)
        if (matrix->tasks[i].data.c != matrix->tasks[i].result)
            free(matrix->tasks[i].data.c);
    matrix->computing = 0;
}

static void close_job(void *state)
{
    struct matrix *matrix = state;

    end_tasks(matrix);
    panel_assembly_close(&matrix->assembly);
    tile_queue_close(&matrix->queue);
    panel_exchange_close(&matrix->exchange);
    panel_store_close(&matrix->store);
    free_results(matrix, true);
    matrix_engine_close(&matrix->engine); /* the tiles and panels have used its device */
}

static struct node_job_error prepare(void *state, const struct message *welcome,
                                     const uint8_t *body)
{
    struct matrix *matrix = state;
    struct node_config config = *matrix->config;

    if (welcome->run_id == run_without_device)
        config.device_choice = (struct device_choice){.kind = DEVICE_CPU};
    matrix->error = (struct nn_error){.text = "not enough memory"};
    const int err =
        matrix_engine_open(&matrix->engine, &config, body, welcome->body_len, &matrix->error);

    model_memory_init(&matrix->workspaces, matrix->engine.budget.scratch_len);
    return (struct node_job_error){.text = err < 0 ? matrix->error.text : NULL};
}

static struct body_ready start(void *state)
{
    struct matrix *matrix = state;
    char text[BUDGET_TEXT_MAX];

    if (budget_explain(&matrix->engine.budget, text, sizeof text))
        actions_event(matrix->uplink->out, EVENT_WARNING_TEXT, "%s", text);
    if (matrix->engine.slowdown >= KERNEL_SLOWDOWN_WARNED) {
        actions_event(matrix->uplink->out, EVENT_WARNING_TEXT,
                      "the product's kernel %s is about %" PRIu32
                      " times slower than this CPU's own",
                      nn_blas_kernel(), matrix->engine.slowdown);
    }
    matrix->store.device = matrix->engine.device;
    matrix->store.limit = matrix->engine.budget.matrix_len;
    actions_event(matrix->uplink->out, EVENT_JOINED, "run=%016" PRIx64 " kernel=%s device=\"%s\"",
                  matrix->uplink->run_id, nn_blas_kernel(),
                  matrix_device_name(matrix->engine.device));
    return (struct body_ready){.fingerprint = matrix->engine.fingerprint};
}

static void on_released(void *state, const struct input *input)
{
    struct matrix_result *result = input->user;

    (void)state;
    assert(result->lent > 0);
    result->lent--;
}

/* ---------- messages ---------- */

static void confirm_cancel(struct matrix *matrix, struct queued_tile *tile)
{
    uplink_send(matrix->uplink,
                (struct message){.kind = MSG_RESULT, .result.tile_serial = tile->serial});
    tile_queue_remove(&matrix->queue, tile);
}

/* A tile that is unknown has already been answered. */
static void on_cancel(struct matrix *matrix, uint64_t serial)
{
    struct queued_tile *tile = tile_queue_find(&matrix->queue, serial);

    if (tile && tile->is_computing)
        tile->is_cancelled = true;
    else if (tile)
        confirm_cancel(matrix, tile);
}

static const char *on_message(void *state, const struct input *input)
{
    struct matrix *matrix = state;

    if (input->head.kind == MSG_BOUNDS)
        return bounds_store_add(&matrix->queue.bounds, input);
    if (input->head.kind == MSG_BLOCK)
        return tile_queue_add(&matrix->queue, &matrix->store, input);
    if (input->head.kind != MSG_CANCEL)
        return panel_exchange_on_message(&matrix->exchange, input);
    on_cancel(matrix, input->head.cancel.tile_serial);
    return NULL;
}

/* ---------- computing ---------- */

static void run_blocks(struct job *job)
{
    struct matrix *matrix = (struct matrix *)job;

    panel_assembly_run(&matrix->assembly, matrix->engine.pool);
    if (matrix->computing == 0)
        matrix_engine_probe(&matrix->engine);
    else
        matrix->failed = !matrix_engine_run(&matrix->engine, matrix->tasks, matrix->computing);
}

/* This is a job of its own, so that it does not count against the node's speed. */
static void load_model(struct job *job)
{
    struct matrix *matrix = (struct matrix *)job;
    struct stored_panel *panel = matrix->loading;
    const void *packed = panel->bytes;

    matrix->failed =
        inference_open_packed(&panel->model, packed, panel->len, &matrix->workspaces) < 0;
}

static double busy_threads(const struct matrix *matrix)
{
    if (matrix->computing == 0)
        return 1; /* the probe */
    return matrix_engine_busy_threads(&matrix->engine, matrix->tasks, matrix->computing);
}

static bool fits_job(const struct matrix *matrix, const struct block *block)
{
    struct block here = *block;

    here.has_device = matrix_device_is_open(matrix->engine.device);
    const uint32_t threads = budget_threads_within(matrix->engine.budget.scratch_len,
                                                   matrix->engine.threads, tile_thread_len(&here));
    if (matrix->computing < threads)
        return true;
    return !tile_op_of(block)->answers_singly &&
           matrix->cost + block_cost(block) <= threads * thread_cost_min;
}

/* `idx` counts from the tile's first waiting slice.  false: there is no memory. */
static bool add_task(struct matrix *matrix, struct queued_tile *tile,
                     const struct queued_slice *slice, uint64_t idx)
{
    const uint64_t number = tile->done + idx;
    const void *b = slice->pieces.count > 0 ? panel_assembly_add(&matrix->assembly, slice)
                                            : slice->operands[BLOCK_B]->bytes;

    if (!b || (number == 0 && !band_sum_open(&tile->sums, &slice->block, tile->slices)))
        return false;
    void *c = idx == 0 ? tile->c : matrix_engine_alloc(tile->c_len);
    if (!c)
        return false;
    tile->is_computing = true;
    matrix->cost += block_cost(&slice->block);
    matrix->tiles[matrix->computing] = tile;
    struct matrix_task *task = &matrix->tasks[matrix->computing++];
    *task = (struct matrix_task){.block = slice->block,
                                 .data = {.operands = {slice->operands[BLOCK_A]->bytes, b}, .c = c},
                                 .adds = number > 0,
                                 .continues = number + 1 < tile->slices,
                                 .is_cancelled = &tile->is_cancelled,
                                 .sums = tile->sums,
                                 .result = tile->c};
    if (slice->block.is_ordered)
        task->on_device = &tile->on_device;
    task->device_owners[BLOCK_A] = slice->operands[BLOCK_A]->device_owner;
    if (slice->pieces.count == 0) {
        task->device_owners[BLOCK_B] = slice->operands[BLOCK_B]->device_owner;
        task->corpus = panel_corpus_for(&matrix->store, slice->operands[BLOCK_B], &slice->block,
                                        tile->operation);
    }
    return true;
}

/* A band may be a single long tile, so the threads take several of its slices.  false: there is no
 * memory. */
static bool choose_slices(struct matrix *matrix)
{
    const uint64_t operation = tile_queue_next_operation(&matrix->queue);
    struct queued_tile *tile;

    matrix->cost = 0;
    TAILQ_FOREACH (tile, &matrix->queue.tiles, link) {
        const struct queued_slice *slice = STAILQ_FIRST(&tile->waiting);

        if (tile->operation != operation)
            continue;
        for (uint64_t idx = 0; slice && (idx == 0 || tile->sums); idx++) {
            if (matrix->computing == BLOCK_DEPTH_MAX || !fits_job(matrix, &slice->block))
                return true;
            if (!add_task(matrix, tile, slice, idx))
                return false;
            slice = STAILQ_NEXT(slice, link);
        }
    }
    return true;
}

/* Gives the chosen tasks their models.  Returns a panel whose model must be made first, or NULL. */
static struct stored_panel *attach_models(struct matrix *matrix)
{
    for (uint32_t i = 0; i < matrix->computing; i++) {
        const struct queued_tile *tile = matrix->tiles[i];
        struct stored_panel *panel = STAILQ_FIRST(&tile->waiting)->operands[BLOCK_B];

        if (!tile->op->needs_model)
            continue;
        /* Until it is made, the model counts as large as its weights. */
        panel_store_use_model(&matrix->store, panel,
                              panel->model ? inference_len(panel->model) : panel->len);
        if (!panel->model)
            return panel;
        matrix->tasks[i].data.model = panel->model;
    }
    return NULL;
}

static const char *advance(void *state)
{
    struct matrix *matrix = state;
    const bool is_measured = matrix->probes == TILE_PROBES;

    free_results(matrix, false);
    panel_exchange_advance(&matrix->exchange);
    if (matrix->uplink->jobs > 0 || (is_measured && matrix->queue.slices_count == 0))
        return NULL;
    if (is_measured && matrix->computing == 0 && !choose_slices(matrix))
        return no_memory;
    matrix->loading = attach_models(matrix);
    const double cost = is_measured ? matrix->cost : block_cost(&tile_probe);
    if (matrix->loading)
        matrix->job = (struct job){load_model, JOB_PREPARE, 0};
    else
        matrix->job = (struct job){run_blocks, JOB_BLOCKS, cost / busy_threads(matrix)};
    uplink_compute(matrix->uplink, &matrix->job);
    return NULL;
}

static void halt(void *state)
{
    struct matrix *matrix = state;
    struct queued_tile *tile;

    TAILQ_FOREACH (tile, &matrix->queue.tiles, link) {
        tile->is_cancelled = true;
    }
}

static bool is_blocked(const void *state)
{
    const struct matrix *matrix = state;

    return matrix->store.incomplete > 0 || matrix->queue.count > 0 || matrix->results;
}

/* The median counts.  Under a CPU limit, the shortest probe may only have made up for a long one.
 */
static void send_capacity(struct matrix *matrix)
{
    const uint64_t median_ns = matrix->probe_ns[(TILE_PROBES - 1) / 2];
    const uint64_t working_max = matrix->engine.budget.working_len_max;

    matrix->has_reported_device = matrix_device_is_open(matrix->engine.device);
    struct action *capacity = uplink_send(
        matrix->uplink,
        (struct message){.kind = MSG_CAPACITY,
                         .capacity = {.kernel_slowdown = matrix->engine.slowdown,
                                      .has_device = matrix->has_reported_device,
                                      .threads = matrix->engine.threads,
                                      .memory_bytes = matrix->engine.budget.matrix_len,
                                      .working_bytes = matrix->engine.budget.working_len,
                                      .probe_ns = median_ns}});

    actions_copy_body(matrix->uplink->out, capacity, &working_max, sizeof working_max);
}

static void on_probed(struct matrix *matrix, uint64_t busy_ns)
{
    uint32_t at = matrix->probes++;

    for (; at > 0 && matrix->probe_ns[at - 1] > busy_ns; at--)
        matrix->probe_ns[at] = matrix->probe_ns[at - 1];
    matrix->probe_ns[at] = busy_ns;
    if (matrix->probes == TILE_PROBES)
        send_capacity(matrix);
}

static bool send_result(struct matrix *matrix, struct queued_tile *tile, uint64_t thread_ns)
{
    struct message head = {.kind = MSG_RESULT,
                           .result = {.tile_serial = tile->serial, .busy_ns = thread_ns}};
    struct matrix_result *result = malloc(sizeof *result);
    size_t len;

    if (!result)
        return false;
    *result = (struct matrix_result){.next = matrix->results,
                                     .bytes = tile_queue_take_result(&matrix->queue, tile, &len)};
    matrix->results = result;
    for (; head.result.offset_bytes < len; head.result.offset_bytes += BODY_MAX, result->lent++) {
        struct action *action = uplink_send(matrix->uplink, head);

        action->body = result->bytes + head.result.offset_bytes;
        action->body_len =
            len - head.result.offset_bytes < BODY_MAX ? len - head.result.offset_bytes : BODY_MAX;
        action->user = result;
    }
    return true;
}

/* false: there is no memory. */
static bool report_slice(struct matrix *matrix, struct queued_tile *tile, uint64_t thread_ns)
{
    tile->is_computing = false;
    tile_queue_pop_slice(&matrix->queue, tile);
    if (tile->is_cancelled) {
        confirm_cancel(matrix, tile);
        return true;
    }
    if (tile->done == tile->slices)
        return send_result(matrix, tile, thread_ns);
    uplink_send(matrix->uplink, (struct message){.kind = MSG_PROGRESS,
                                                 .progress = {.tile_serial = tile->serial,
                                                              .done_slices = tile->done,
                                                              .busy_ns = thread_ns}});
    return true;
}

static struct node_job_error on_computed(void *state, const struct input *input)
{
    struct matrix *matrix = state;
    const uint64_t busy_ns = input->busy_ns;
    const uint32_t done = matrix->computing;
    const double threads = busy_threads(matrix);
    char warning[MATRIX_DEVICE_TEXT_MAX];

    if (matrix_device_take_warning(matrix->engine.device, warning))
        actions_event(matrix->uplink->out, EVENT_WARNING_TEXT, "%s", warning);
    if (matrix->engine.has_lost_sums) {
        run_without_device = matrix->uplink->run_id;
        return (struct node_job_error){.text = "the device has failed with unfinished tiles"};
    }
    if (matrix->failed) {
        const char *failure = matrix->tiles[0]->op->failure;

        return (struct node_job_error){.text = failure ? failure : no_memory};
    }
    if (matrix->loading)
        return (struct node_job_error){.text = NULL};
    if (done == 0)
        on_probed(matrix, busy_ns);
    else
        tile_queue_end_turn(&matrix->queue, matrix->tiles[0]->operation, busy_ns);
    if (done > 0 && matrix->has_reported_device != matrix_device_is_open(matrix->engine.device))
        send_capacity(matrix);
    end_tasks(matrix);
    for (uint32_t i = 0; i < done; i++) {
        const struct block *block = &matrix->tasks[i].block;
        const uint64_t share_ns = (uint64_t)((double)busy_ns * block_cost(block) / matrix->cost);

        if (!matrix->tiles[i]->is_cancelled)
            meter_add_work(&matrix->uplink->meter, block_flops(block), share_ns);
        else if (i + 1 < done && matrix->tiles[i + 1] == matrix->tiles[i])
            continue; /* confirming the cancellation frees the tile */
        meter_add_step(&matrix->uplink->meter, busy_ns);
        if (!report_slice(matrix, matrix->tiles[i], (uint64_t)((double)share_ns * threads)))
            return (struct node_job_error){.text = no_memory};
    }
    return (struct node_job_error){.text = NULL};
}

const struct node_job_type matrix_job_type = {
    .size = sizeof(struct matrix),
    .has_peers = true,
    .init = init,
    .close = close_job,
    .prepare = prepare,
    .start = start,
    .message = on_message,
    .computed = on_computed,
    .released = on_released,
    .advance = advance,
    .halt = halt,
    .is_blocked = is_blocked,
};
