/* SPDX-License-Identifier: MIT */
#include "model.h"

#include "model_values.h"
#include "tests/matmul/require.h"

#include <coordinator/dispatch/block_plan.h>
#include <coordinator/dispatch/dispatcher.h>

#include <inttypes.h>
#include <malloc.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { HUB_THREADS = 4, TASK_NS = 50000, SLOW_DOWN = 10, STALL_S = 600 };
enum { HASHED_LEN_MAX = 1024 };

static const double read_byte_ns = 0.5;

static struct {
    const struct scenario *scenario;
    const struct model_costs *costs;
    struct model_outcome outcome;
    struct fabric fabric;
    struct model_node nodes[SCENARIO_NODES_MAX];
    struct dispatcher *dispatcher;
    struct operation operation;
    struct local_context context;
    struct actions actions;
    struct heap inputs; /* that wait for the event loop */
    uint64_t free_ns;   /* when that has done its latest step */
    uint64_t stored_ns; /* of the latest tile */
    float *seen;        /* by row of tiles: the columns whose matches are merged */
    bool is_spared;     /* by the fault, for now */
    bool has_struck, is_finished;
} model;

/* ---------- the transport's statistics, and the hash of panels ---------- */

/* NOLINTBEGIN(*-reserved-identifier,cert-dcl*,readability-identifier-naming) */
__typeof__(rdt_endpoint_stats) __wrap_rdt_endpoint_stats;
__typeof__(rdt_conn_stats) __wrap_rdt_conn_stats;
__typeof__(rdt_silence_ns) __wrap_rdt_silence_ns;
__typeof__(rdt_unreached_peers) __wrap_rdt_unreached_peers;
__typeof__(nn_hash64) __wrap_nn_hash64, __real_nn_hash64;

void __wrap_rdt_endpoint_stats(const struct rdt_endpoint *ep, struct rdt_stats *out)
{
    (void)ep;
    out->payload_delivered = model.fabric.hub[AT_NODE].bytes;
    out->delivery_ns = model.fabric.hub[AT_NODE].busy_ns;
}

int __wrap_rdt_conn_stats(const struct rdt_endpoint *ep, struct rdt_conn conn,
                          struct rdt_stats *out)
{
    (void)ep;
    (void)conn;
    out->rtt_smoothed_ns = 4 * model.fabric.link.delay_ns;
    return 0;
}

uint64_t __wrap_rdt_silence_ns(const struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns)
{
    (void)ep;
    (void)conn;
    (void)now_ns;
    return 0;
}

size_t __wrap_rdt_unreached_peers(const struct rdt_endpoint *ep, struct rdt_addr *out, size_t cap)
{
    (void)ep;
    (void)out;
    (void)cap;
    return 0;
}

/* Hashing the panels would take most of a run's real time, so only a timed run does that. */
uint64_t __wrap_nn_hash64(const void *bytes, size_t len)
{
    const bool is_short = len <= HASHED_LEN_MAX;
    const uint64_t hash = model.costs->now_ns || is_short ? __real_nn_hash64(bytes, len) : 0;

    return is_short ? hash : len;
}
/* NOLINTEND(*-reserved-identifier,cert-dcl*,readability-identifier-naming) */

/* ---------- the coordinator's files and threads ---------- */

/* The nodes report the hash of zeros, and only that of a short last part depends on the values. */
static const char *read_values(void *context, const struct panel *panel, void *out)
{
    const struct request_plan *plan = &model.scenario->requests[0];
    const size_t len = panel_len(panel), hashed_len = MIN(len / 2, HASHED_LEN_MAX);

    (void)context;
    model_values_write(plan->distinct_values, block_stored_item(&plan->block, BLOCK_A), out, len);
    memset((uint8_t *)out + len - hashed_len, 0, hashed_len);
    return NULL;
}

static void read_bounds(void *context, uint64_t first, size_t count, float *out)
{
    const float seen = model.seen[first / model.operation.tiling.m];

    (void)context;
    for (size_t i = 0; i < count; i++)
        out[i] = seen;
}

static double store_ns(const struct local_task *task)
{
    const struct block block = operation_tile(task->operation, task->idx).block;
    const double rows = (double)matches_rows(&block);
    const double matches = block.search.top > 0 ? (double)task->len / sizeof(struct match) : 0;
    const double matched_rows = -rows * expm1(-matches / rows);

    return (double)task->len * model.costs->stored_byte_ns +
           matched_rows * model.costs->stored_row_ns;
}

static void start_task(struct local_task *task)
{
    const bool packs = model.scenario->requests[0].distinct_values > 0;
    const double byte_ns = read_byte_ns + (packs ? model.costs->packed_byte_ns : 0);
    const double read_ns = (double)panel_len(&task->panel) * byte_ns;

    task->busy_ns = TASK_NS + (uint64_t)(task->kind == LOCAL_STORE ? store_ns(task) : read_ns);
    fabric_schedule(&model.fabric, &(struct happening){.kind = AT_TASK_END, .user = task},
                    model.fabric.now + task->busy_ns);
}

static void end_task(struct local_task *task)
{
    if (task->kind == LOCAL_READ)
        local_task_run(task, &model.context);
    if (task->kind == LOCAL_STORE) {
        model.stored_ns = model.fabric.now;
        model.outcome.stores_s += (double)task->busy_ns / 1e9;
    }
    if (task->kind == LOCAL_STORE && model.seen) {
        const struct tile tile = operation_tile(task->operation, task->idx);
        const uint64_t edge = task->operation->tiling.m;

        model.seen[tile.first / edge] += (float)tile.block.n;
        if (tile.block.mirrored)
            model.seen[tile.first_column / edge] += (float)tile.block.m;
    }
    dispatcher_task_done(model.dispatcher, task);
}

/* ---------- the coordinator's event loop ---------- */

static void spend(double ns)
{
    model.free_ns = MAX(model.free_ns, model.fabric.now) + (uint64_t)ns;
    model.outcome.loop_s += ns / 1e9;
}

static void spend_on_message(size_t len)
{
    model.outcome.messages++;
    spend(model.costs->message_ns + (double)len * model.costs->byte_ns);
}

static void perform(const struct action *action)
{
    require(action->kind != ACT_ABORT, "node %" PRIu32 " is dropped", action->conn.slot);
    if (action->kind != ACT_SEND)
        return;
    struct happening message = {.kind = AT_NODE,
                                .node = action->conn.slot,
                                .head = action->head,
                                .len = action->body_len,
                                .user = action->user};

    if (message.len > 0)
        memcpy(message.body, action->body, MIN(message.len, sizeof message.body));
    free(action->owned);
    spend_on_message(message.len);
    fabric_send(&model.fabric, &message);
}

static uint64_t real_ns(void)
{
    return model.costs->now_ns ? model.costs->now_ns() : 0;
}

static void step(struct input input)
{
    const uint64_t started_ns = real_ns();

    input.ep = (const struct rdt_endpoint *)(const void *)&model; /* only the wrappers get it */
    model.actions.count = 0;
    lifecycle_step(dispatcher_lifecycle(model.dispatcher), &input, model.fabric.now,
                   &model.actions);
    for (struct local_task *task; (task = dispatcher_next_task(model.dispatcher));)
        start_task(task);
    const double taken_ns = (double)(real_ns() - started_ns);
    model.outcome.steps_s += taken_ns / 1e9;
    spend(1 + taken_ns);
    for (size_t i = 0; i < model.actions.count; i++)
        perform(&model.actions.items[i]);
    model.is_finished = dispatcher_next_finished(model.dispatcher) != NULL;
}

static void take_input(struct happening *happening)
{
    static uint8_t body[BODY_MAX];

    memcpy(body, happening->body, sizeof happening->body);
    if (happening->kind == AT_HUB)
        spend_on_message(happening->len);
    step((struct input){.kind = happening->kind == AT_HUB ? IN_MESSAGE : IN_RELEASED,
                        .conn = {.slot = happening->node, .generation = 1},
                        .head = happening->head,
                        .body = body,
                        .body_len = happening->len,
                        .user = happening->user});
    free(happening);
}

/* ---------- a run ---------- */

static void deliver(struct happening *happening)
{
    struct members *members = &dispatcher_lifecycle(model.dispatcher)->members;

    if (happening->kind == AT_HUB || happening->kind == AT_RELEASED) {
        heap_push(&model.inputs, model.fabric.now, happening);
        return;
    }
    if (happening->kind == AT_TASK_END)
        end_task(happening->user);
    else
        model_node_on_happening(&model.nodes[happening->node], happening);
    if (happening->kind == AT_NODE && happening->head.kind == MSG_PULL)
        model_node_on_request(
            &model.nodes[members_entry(members, happening->head.pull.source_id)->idx], happening);
    if (happening->kind == AT_NODE && happening->user) {
        happening->kind = AT_RELEASED;
        fabric_schedule(&model.fabric, happening,
                        model.fabric.now + 2 * model.fabric.link.delay_ns);
    }
    free(happening);
}

static void apply_fault(void)
{
    const struct fault_plan *fault = &model.scenario->faults[0];

    if (model.scenario->faults_count == 0 || model.has_struck || model.is_spared ||
        model.operation.blocks == 0 ||
        (double)model.operation.done < fault->progress * (double)model.operation.blocks)
        return;
    assert(fault->kind == MISHAP_SLOW_DOWN);
    model.has_struck = true;
    for (uint32_t i = 0; i <= fault->victim; i++)
        model.nodes[i].plan.cost_ns *= SLOW_DOWN;
}

static void apply_loss_of_device(void)
{
    const double lost_at = model.costs->device_lost_at * (double)model.operation.blocks;

    if (lost_at > 0 && (double)model.operation.done >= lost_at && model.nodes[0].device.speed > 0)
        model_node_lose_device(&model.nodes[0]);
}

static void print_progress(void)
{
    const struct operation *operation = &model.operation;
    uint32_t computing = 0;

    for (uint32_t i = 0; i < model.scenario->nodes_count; i++)
        computing += model.nodes[i].is_computing;
    fprintf(stderr,
            "%5.0f s: computing=%" PRIu32 " done=%" PRIu64 " repeated=%" PRIu64
            " panels_mb=%.0f sent_mb=%.0f received_mb=%.0f\n",
            (double)model.fabric.now / 1e9, computing, operation->done, operation->tasks.repeated,
            (double)operation->bytes_sent / 1e6, (double)model.fabric.hub[AT_NODE].bytes / 1e6,
            (double)model.fabric.hub[AT_HUB].bytes / 1e6);
}

static void run_until_finished(void)
{
    uint64_t print_ns = getenv("SIM_VERBOSE") ? model.fabric.now : UINT64_MAX;

    while (!model.is_finished) {
        const uint64_t due_ns = model.inputs.count > 0 ? 0 : dispatcher_deadline(model.dispatcher);
        struct happening *happening = fabric_next(&model.fabric, MAX(due_ns, model.free_ns));

        if (happening)
            deliver(happening);
        else if (model.inputs.count > 0)
            take_input(heap_pop(&model.inputs));
        else
            step((struct input){.kind = IN_TIME});
        apply_fault();
        apply_loss_of_device();
        for (; print_ns <= model.fabric.now; print_ns += second)
            print_progress();
        require(model.fabric.now < model.stored_ns + STALL_S * second, "the run has stalled");
    }
    require(!model.operation.error, "the operation has failed: %s", model.operation.error);
}

static void start_hub(void)
{
    const struct dispatcher_config config = {
        .lifecycle = {.members = {.run_id = 1, .stuck_ns = 60 * second},
                      .nodes = model.scenario->nodes_count,
                      .wait_ns = model.scenario->wait_ns},
        .threads = model.scenario->threads,
        .cpus = model.scenario->threads,
        .is_service = model.scenario->is_service};

    require(dispatcher_open(&model.dispatcher, &config) == 0, "cannot open the dispatcher");
}

static void submit_request(void)
{
    const struct request_plan *plan = &model.scenario->requests[0];
    const struct matrix_io file = {.read = read_values, .context = &model};

    model.operation =
        (struct operation){.block = plan->block,
                           .may_become_ordered = plan->block.op == BLOCK_MULTIPLY,
                           .may_get_larger_tiles = plan->block.op == BLOCK_SEARCH,
                           .io = {file, file, file},
                           .partial_io = file,
                           .matches.bounds = read_bounds,
                           .where = OPERATION_NODES,
                           .tiling = plan->tiling,
                           .keys = {1, plan->block.symmetric ? 1 : plan->contents[BLOCK_B]}};
    model.seen = require_memory(howmany(plan->block.m, plan->tiling.m) * sizeof *model.seen);
    dispatcher_submit(model.dispatcher, &model.operation);
}

static double integer_speed(void)
{
    return model.costs->integer_speed > 0 ? model.costs->integer_speed : 1;
}

static void start_node(uint32_t idx)
{
    model.nodes[idx] = (struct model_node){.fabric = &model.fabric,
                                           .idx = idx,
                                           .plan = model.scenario->nodes[idx],
                                           .integer_speed = integer_speed(),
                                           .jitter = model.scenario->jitter,
                                           .random = model.scenario->seed << 32 | idx};
    if (idx == 0)
        model.nodes[idx].device = model.costs->device;
    step((struct input){.kind = IN_CONNECTED,
                        .conn = {.slot = idx, .generation = 1},
                        .peer = rdt_addr_v4(10, 0, (uint8_t)(idx >> 8), (uint8_t)idx, 9000),
                        .incoming = true});
    model_node_open(&model.nodes[idx]);
}

static void sum_up(void)
{
    const struct dispatcher_status status = dispatcher_status(model.dispatcher);
    const struct operation *operation = &model.operation;
    const struct node_plan *node = &model.scenario->nodes[0];
    struct model_outcome *outcome = &model.outcome;
    const double cost_s = node->cost_ns * (1 + model.scenario->jitter / 2) / node->threads / 1e9;

    for (uint64_t idx = 0; idx < operation->blocks; idx++) {
        const struct tile tile = operation_tile(operation, idx);
        const struct block slice = tile_slice(&tile, operation->tiling, 0).block;

        outcome->alone_s +=
            block_cost(&slice) * (double)tile_slices(&tile, operation->tiling) * cost_s;
    }
    if (operation->block.has_integers)
        outcome->alone_s /= integer_speed();
    outcome->seconds = (double)(status.end_ns - status.begun_ns) / 1e9;
    outcome->tiles = operation->blocks;
    outcome->repeated = operation->repeated;
    outcome->device_slices = model.nodes[0].device_slices;
    outcome->sent_bytes = model.fabric.hub[AT_NODE].bytes;
    outcome->received_bytes = model.fabric.hub[AT_HUB].bytes;
    outcome->panel_bytes = operation->bytes_sent;
    outcome->result_bytes = operation->usage.result_bytes;
    outcome->peer_bytes = operation->usage.peer_bytes;
}

struct scenario model_scenario(uint32_t nodes, uint32_t threads, struct block block)
{
    const struct tiling tiling = plan_exact(&block);
    const struct tile tile =
        operation_typical_tile(&(struct operation){.block = block, .tiling = tiling});
    const struct block slice = tile_slice(&tile, tiling, 0).block;
    struct scenario scenario = scenario_plain(nodes, block, tiling);

    scenario.threads = HUB_THREADS;
    scenario.jitter = 0.1;
    const double flops = fmin(block_flops(&slice), block_cost(&slice)); /* 8 bits cost less */
    const double slice_ns = flops * threads / MODEL_GFLOPS / (1 + scenario.jitter / 2);
    for (uint32_t i = 0; i < nodes; i++)
        scenario.nodes[i] =
            (struct node_plan){.threads = threads, .cost_ns = slice_ns / block_cost(&slice)};
    return scenario;
}

struct scenario model_cached_scenario(uint32_t nodes, uint32_t threads, struct block block)
{
    struct scenario scenario = model_scenario(nodes, threads, block);

    scenario.is_service = true;
    scenario.requests[0].block.exact = false;
    for (uint32_t i = 0; i < nodes; i++) {
        scenario.nodes[i].memory = UINT64_C(64) << 30;
        scenario.nodes[i].cost_ns = (double)threads / MODEL_GFLOPS / (1 + scenario.jitter / 2);
    }
    return scenario;
}

static void open_model(const struct scenario *scenario, const struct model_costs *costs)
{
#ifdef M_TOP_PAD
    mallopt(M_TOP_PAD, 1 << 30); /* page faults would take most of the time */
    mallopt(M_TRIM_THRESHOLD, INT32_MAX);
#endif
    require_set_seed(scenario->seed);
    memset(&model, 0, sizeof model);
    model.scenario = scenario;
    model.costs = costs;
    model.fabric.link = scenario->link;
    model.fabric.now = second;
    start_hub();
}

static void close_model(void)
{
    for (uint32_t i = 0; i < model.scenario->nodes_count; i++)
        model_node_close(&model.nodes[i]);
    while (model.inputs.count > 0)
        free(heap_pop(&model.inputs));
    heap_close(&model.inputs);
    fabric_close(&model.fabric);
    actions_close(&model.actions);
    dispatcher_free(model.dispatcher);
    local_context_close(&model.context);
    free(model.seen);
}

struct model_outcome model_run(const struct scenario *scenario, const struct model_costs *costs)
{
    open_model(scenario, costs);
    submit_request();
    for (uint32_t i = 0; i < scenario->nodes_count; i++)
        start_node(i);
    run_until_finished();
    sum_up();
    close_model();
    return model.outcome;
}

/* ---------- a cached matrix ---------- */

/* `key` names the vectors. */
static void add_cached_product(struct block block, uint64_t key, struct model_outcome *pair)
{
    const struct matrix_io file = {.read = read_values, .context = &model};
    const struct operation *operation = &model.operation;

    model.operation = (struct operation){.block = block,
                                         .io = {file, file, file},
                                         .partial_io = file,
                                         .where = OPERATION_NODES,
                                         .keys = {1, key},
                                         .kept[BLOCK_A] = true};
    model.is_finished = false;
    dispatcher_submit(model.dispatcher, &model.operation);
    run_until_finished();
    require(!operation->is_local, "the coordinator has computed");
    dispatcher_forget(model.dispatcher, key);

    const struct dispatcher_status status = dispatcher_status(model.dispatcher);
    pair->seconds += (double)(status.end_ns - status.begun_ns) / 1e9;
    pair->alone_s += block_cost(&block) / MODEL_GFLOPS / 1e9;
    pair->tiles += operation->blocks;
    pair->repeated += operation->repeated;
    pair->panel_bytes += operation->bytes_sent;
    pair->result_bytes += operation->usage.result_bytes;
    pair->peer_bytes += operation->usage.peer_bytes;
}

void model_run_cached(const struct scenario *scenario, struct model_outcome *pairs, uint32_t count)
{
    static const struct model_costs no_costs;
    const struct block forward = scenario->requests[0].block;
    struct block backward = forward;
    uint64_t key = 2;

    backward.m = forward.k;
    backward.k = forward.m;
    backward.transposed[BLOCK_A] = !forward.transposed[BLOCK_A];
    open_model(scenario, &no_costs);
    for (uint32_t i = 0; i < scenario->nodes_count; i++)
        start_node(i);
    for (struct model_outcome *pair = pairs; pair < pairs + count; pair++) {
        const struct fair_link *links = model.fabric.hub;
        const uint64_t sent = links[AT_NODE].bytes, received = links[AT_HUB].bytes;

        model.is_spared = pair == pairs;
        model.outcome.messages = 0;
        *pair = (struct model_outcome){.seconds = 0};
        add_cached_product(forward, key++, pair);
        add_cached_product(backward, key++, pair);
        pair->messages = model.outcome.messages;
        pair->sent_bytes = links[AT_NODE].bytes - sent;
        pair->received_bytes = links[AT_HUB].bytes - received;
    }
    close_model();
}
