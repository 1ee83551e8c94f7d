/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/dispatcher.h>

#include <blocks/kernel.h>
#include <blocks/ops/op.h>
#include <cluster/util/text.h>
#include <coordinator/dispatch/audit.h>
#include <coordinator/dispatch/balance.h>
#include <coordinator/dispatch/bands/band_owners.h>
#include <coordinator/dispatch/bands/bands.h>
#include <coordinator/dispatch/forecast.h>
#include <coordinator/dispatch/local_share.h>
#include <coordinator/dispatch/ops/op.h>
#include <coordinator/dispatch/panels/panel_packing.h>
#include <coordinator/dispatch/partial_sums.h>
#include <coordinator/dispatch/search/bound_seeds.h>
#include <coordinator/dispatch/search/row_bounds.h>
#include <coordinator/dispatch/tile_group.h>
#include <coordinator/dispatch/tile_records.h>

#include <inttypes.h>
#include <stdlib.h>

enum {
    INLINE_HASH_MAX = 1 << 20, /* bytes; quicker than waking a thread */
    CAPACITY_WAIT_NS = 1000000000,
    LARGE_WAIT_FACTOR = 5, /* the regions of a large product are costly to correct */
    WOKEN_PER_TICK = 128,  /* nodes, in turn, to catch what only time has changed */
    FALSE_ALARMS_MAX = 7,
    DUE_LEN_MAX = 384 << 20,     /* of results that all nodes together have been asked for */
    UNSTORED_LEN_MAX = 64 << 20, /* of results that wait for the disk or the check */
    THREADS_MAX = 4096
};

static const uint32_t local_holder = UINT32_MAX;
static const double ethernet_rate = 0.11, loopback_rate = 1; /* until the link is measured */

struct dispatcher {
    struct dispatcher_config config;
    struct lifecycle life;
    struct scheduler scheduler;
    struct operation *first, **end; /* unfinished, in the order of their turns */
    struct operation *finished;
    uint64_t submitted;
    struct local_queue waiting[LOCAL_KINDS], returned;
    uint32_t running[LOCAL_KINDS];
    uint64_t unstored_bytes, ticked_ns, ticks;
    bool changed;          /* there may be work to hand out */
    bool has_held_results; /* some nodes may be waiting for unstored_bytes to fall */
    bool has_warned_of_kernel;
    uint64_t late_ns; /* no node is late before this */
    struct audit audit;
    struct dispatcher_status status;
};

/* ---------- local tasks ---------- */

static struct local_task *add_task(struct dispatcher *d, struct operation *operation,
                                   enum local_kind kind, uint64_t idx)
{
    struct local_task *task = local_task_add(operation, &d->waiting[kind]);

    if (task) {
        task->kind = kind;
        task->idx = idx;
    }
    return task;
}

static void count_done(struct dispatcher *d, struct operation *operation)
{
    operation->done++;
    d->life.step++;
}

static void cancel_on_nodes(struct dispatcher *d, const struct operation *operation)
{
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (d->scheduler.nodes[i])
            queue_cancel(d->scheduler.nodes[i], operation, QUEUE_ALL_TILES);
}

static void cancel_copies(const struct operation *operation, uint64_t idx, bool spares_ending)
{
    for (const struct assignment *copy = LIST_FIRST(&operation->copies[idx]); copy;) {
        if (spares_ending && assignment_is_ending(copy)) {
            copy = LIST_NEXT(copy, copy);
            continue;
        }
        queue_cancel(copy->queue, operation, idx); /* that node may have several */
        copy = LIST_FIRST(&operation->copies[idx]);
    }
}

static void start_running(struct dispatcher *d, struct operation *operation)
{
    const uint64_t seed_parts = operation->error ? 0 : bound_seeds_parts(operation->seeds);

    if (seed_parts > 0 && operation->state != OPERATION_SEEDING) {
        operation->state = OPERATION_SEEDING;
        for (uint64_t part = 0; part < seed_parts; part++)
            add_task(d, operation, LOCAL_SEED, part);
        return;
    }
    operation->state = OPERATION_RUNNING;
    operation->running_since_ns = d->life.members.now;
    if (!operation->is_local && !operation->error) {
        disk_index_add(&d->scheduler.network.disks, operation);
        disk_index_ask(&d->scheduler.network.disks, operation);
    }
    bands_plan(&d->scheduler, operation);
    if (operation->band_tiles) {
        tile_records_close(operation);
        if (!tile_records_open(operation))
            operation->error = operation_no_memory;
    }
    bands_start(&d->scheduler, operation);
}

static void on_prepared(struct dispatcher *d, struct operation *operation)
{
    if (operation->error || !operation->revise || !operation->revise(operation)) {
        start_running(d, operation);
        return;
    }
    tile_records_close(operation);
    operation->prepare = NULL;
    operation->revise = NULL;
    operation->tiling = (struct tiling){0};
    operation->blocks = 0;
    operation->cost = block_cost(&operation->block);
    operation->state = OPERATION_NEW;
}

/* The time that one thread would have taken without the help of idle ones. */
static uint64_t thread_ns_of(const struct dispatcher *d, const struct local_task *task,
                             const struct block *tile, uint64_t computing_ns)
{
    const double threads = (double)d->config.threads / task->concurrent;

    return (uint64_t)((double)computing_ns * tile_speedup(tile, threads));
}

static void on_task_done(struct dispatcher *d, struct local_task *task)
{
    struct operation *operation = task->operation;
    const uint64_t io_ns = task->read_ns + task->write_ns;
    const uint64_t computing_ns = task->busy_ns > io_ns ? task->busy_ns - io_ns : 0;
    const struct member *reader = members_ready_by_id(&d->life.members, task->member_id);

    operation->local_tasks--;
    operation->usage.read_ns += task->read_ns;
    operation->usage.write_ns += task->write_ns;
    if (!operation->error)
        operation->error = task->error;
    switch (task->kind) {
    case LOCAL_QUICK:
    case LOCAL_LARGE:
        operation->local_tiles--;
        operation->usage.local_ns += computing_ns;
        if (!task->error) {
            const struct block tile = operation_tile(operation, task->idx).block;
            const uint64_t each_ns = computing_ns / (1 + task->further_tiles);

            speed_sample(&d->scheduler.local, &tile, thread_ns_of(d, task, &tile, each_ns));
        }
        for (uint64_t i = 0; i <= task->further_tiles; i++) {
            const uint64_t idx = task->idx + i * tile_group_step(operation);

            tasks_complete(&operation->tasks, idx);
            row_bounds_on_merged(operation->bounds, idx, 0);
            count_done(d, operation);
        }
        break;
    case LOCAL_HASH:
        on_prepared(d, operation);
        break;
    case LOCAL_SEED:
        operation->usage.local_ns += computing_ns;
        d->life.step++;
        if (operation->local_tasks == 0)
            start_running(d, operation);
        break;
    case LOCAL_READ:
        if (task->is_sample)
            panel_packing_on_sample(task);
        else if (reader)
            panel_supply_on_read(&d->scheduler.nodes[reader->idx]->supply, task);
        break;
    case LOCAL_STORE:
        d->unstored_bytes -= task->len;
        row_bounds_on_merged(operation->bounds, task->idx, task->len);
        operation->usage.check_ns += task->checks ? computing_ns : 0;
        count_done(d, operation);
        audit_on_stored(&d->audit, task, d->first);
        break;
    case LOCAL_FINISH:
    case LOCAL_KINDS:
        break;
    }
}

/* ---------- operations ---------- */

static void append(struct dispatcher *d, struct operation *operation)
{
    operation->next = NULL;
    *d->end = operation;
    d->end = &operation->next;
}

static struct operation *take_out(struct dispatcher *d, struct operation **at)
{
    struct operation *operation = *at;

    *at = operation->next;
    if (!*at)
        d->end = at;
    return operation;
}

/* A node that has just joined is about to report its capacity, and then its links. */
static bool expects_reports(const struct dispatcher *d, const struct operation *operation)
{
    const bool needs_links = block_has_factors(&operation->block) && !operation_is_quick(operation);
    const uint64_t wait_ns = (uint64_t)CAPACITY_WAIT_NS * (needs_links ? LARGE_WAIT_FACTOR : 1);
    const uint64_t now = d->life.members.now;

    for (uint32_t i = 0; i < d->scheduler.end; i++) {
        const struct node_queue *node = d->scheduler.nodes[i];

        if (node && node->threads == 0 && now < node->progress_ns + wait_ns)
            return true;
        if (node && needs_links && !panel_supply_is_settled(&node->supply, operation))
            return true;
    }
    return false;
}

/* Beside a much longer operation it gets half of the time, as if it waited for one of its own size.
 */
static double cost_before(const struct operation *operation, const struct operation *other)
{
    const double left = operation_cost_left(other);
    const bool overtakes = operation_cost_overtakes(operation->cost, other->cost);

    return overtakes && left > operation->cost ? operation->cost : left;
}

static void plan(struct dispatcher *d, struct operation *operation)
{
    const bool is_quick = operation_is_quick(operation);
    double local = 0, remote = 0;

    for (const struct operation *other = d->first; other; other = other->next) {
        if (other->state != OPERATION_NEW && operation_is_quick(other) == is_quick)
            *(other->is_local ? &local : &remote) += cost_before(operation, other);
    }
    scheduler_plan(&d->scheduler, operation, local, remote);
}

static bool suits_device(const struct block *block)
{
    const struct dispatch_op *op = dispatch_op_of(block);

    return op->suits_device && op->suits_device(block);
}

bool dispatcher_wants_devices(const struct operation *operation)
{
    return (operation->may_become_ordered || suits_device(&operation->block)) &&
           operation->where != OPERATION_LOCAL && !operation_is_quick(operation) &&
           !tile_group_is_thin(&operation->block);
}

static bool has_node_with_device(const struct dispatcher *d)
{
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (queue_is_present(d->scheduler.nodes[i]) &&
            d->scheduler.nodes[i]->has_joined_with_device)
            return true;
    return false;
}

/* The submitter has chosen them without knowing the nodes.  It stores nothing about slices. */
static void adapt_tiles(const struct dispatcher *d, struct operation *operation)
{
    const struct block *block = &operation->block;
    const uint64_t tiles = tiling_count(block, operation->tiling);

    if (block->is_ordered)
        operation->tiling = plan_ordered(block, operation->tiling);
    if (block->is_ordered || operation->may_get_larger_tiles)
        operation->tiling = scheduler_tiles_for_devices(&d->scheduler, operation);
    if (tiling_count(block, operation->tiling) != tiles)
        operation->prepare = operation->prepare_for_devices;
}

static void choose_tiles(struct dispatcher *d, struct operation *operation)
{
    struct block *block = &operation->block;

    if (operation->may_become_ordered && dispatcher_wants_devices(operation) &&
        has_node_with_device(d)) {
        block->is_ordered = true;
        operation->prepare = operation->prepare_for_devices;
    }
    if (block->has_device)
        speed_set_device(&d->scheduler.local, true);
    block->suits_device = suits_device(block);
    if (operation->tiling.batch == 0)
        plan(d, operation);
    else
        adapt_tiles(d, operation);
    /* A search may suit a device as a whole, and yet have too large a `top` for its tiles. */
    const struct block tile = operation_typical_tile(operation).block;
    block->suits_device = suits_device(&tile);
}

static void begin(struct dispatcher *d, struct operation *operation)
{
    size_t unknown = 0;

    if (operation->where == OPERATION_NODES && expects_reports(d, operation))
        return;
    /* A sample must return even if the last node has left meanwhile. */
    if ((d->life.members.able > 0 || operation->local_tasks > 0) &&
        !panel_packing_sample(operation, &d->waiting[LOCAL_READ]))
        return;
    choose_tiles(d, operation);
    operation->block.search.is_checked =
        dispatch_op_of(&operation->block)->nodes_check && d->config.check;
    d->status.begun_ns = d->life.members.now;
    if (!tile_records_open(operation) || !bound_seeds_open(operation, d->config.threads)) {
        operation->error = operation_no_memory;
        return;
    }
    if (!d->config.is_service && !d->config.lifecycle.in_process) {
        actions_event(d->life.members.out, EVENT_BEGIN,
                      "nodes=%" PRIu32 " blocks=%" PRIu64 " rows=%" PRIu64, d->life.members.able,
                      operation->blocks, operation_tile(operation, 0).last + 1);
    }
    for (enum block_side side = BLOCK_A; side <= BLOCK_B && !operation->is_local; side++)
        unknown += operation_needs_hash(operation, side) ? block_len(&operation->block, side) : 0;
    if (operation->prepare || unknown > INLINE_HASH_MAX) {
        operation->state = OPERATION_HASHING;
        add_task(d, operation, LOCAL_HASH, 0);
        return;
    }
    if (unknown > 0)
        operation_set_keys(operation);
    start_running(d, operation);
}

/* Hands out one region, or one tile to a local thread.  false: the operation must wait. */
static bool assign(struct dispatcher *d, struct operation *operation)
{
    const enum local_kind kind = operation_is_quick(operation) ? LOCAL_QUICK : LOCAL_LARGE;
    const bool is_patient =
        operation->where == OPERATION_NODES && !dispatch_op_of(&operation->block)->is_interactive;
    uint64_t idx;

    if (operation->state != OPERATION_RUNNING || operation->error)
        return false;
    if (!operation->is_local) {
        d->scheduler.is_shared = d->first->next != NULL;
        const enum scheduler_result result = scheduler_assign(&d->scheduler, operation);

        if (result == SCHEDULER_ASSIGNED || result == SCHEDULER_WAIT ||
            (result == SCHEDULER_ALL_LATE && is_patient) || !d->config.lifecycle.needs_no_nodes)
            return result == SCHEDULER_ASSIGNED;
    }
    if (operation->local_tiles >= d->config.threads ||
        !tasks_take(&operation->tasks, local_holder, &idx))
        return false;
    struct local_task *task = add_task(d, operation, kind, idx);
    if (!task)
        return false;
    operation->local_tiles++;
    task->further_tiles = tile_group_take(operation, idx, d->config.threads, local_holder);
    /* The thread writes to C as it goes, so a late node's result must not. */
    for (uint64_t i = 0; i <= task->further_tiles; i++)
        cancel_copies(operation, idx + i * tile_group_step(operation), false);
    return true;
}

static void hand_back(struct dispatcher *d, struct operation *operation)
{
    operation->repeated = operation->tasks.repeated;
    disk_index_remove(&d->scheduler.network.disks, operation);
    tile_records_close(operation);
    bands_close(&d->scheduler, operation);
    free(operation->ranking);
    operation->next = d->finished;
    d->finished = operation;
}

static void finish(struct dispatcher *d, struct operation *operation)
{
    d->status.end_ns = d->life.members.now;
    hand_back(d, operation);
    if (!d->config.is_service)
        lifecycle_finish(&d->life, operation->error ? EXIT_OTHER : EXIT_DONE,
                         operation->error ? operation->error : "done");
}

/* Its waiting tasks fail at once, since they might otherwise wait long for a thread. */
static void on_cancelled(struct dispatcher *d, struct operation *operation)
{
    operation->error = "the request was cancelled";
    for (struct local_queue *queue = d->waiting; queue < d->waiting + LOCAL_KINDS; queue++) {
        for (struct local_task *task = queue->first, *next; task; task = next) {
            next = task->next;
            if (task->operation != operation)
                continue;
            task->error = operation->error;
            local_queue_remove(queue, task);
            local_queue_push(&d->returned, task);
            d->changed = true;
        }
    }
}

/* Ends the work on an operation that has failed or has all its tiles.  true: it can be returned. */
static bool wind_up(struct dispatcher *d, struct operation *operation)
{
    const bool has_all_tiles = operation->blocks > 0 && operation->done == operation->blocks;

    if (!operation->error && !has_all_tiles)
        return false;
    cancel_on_nodes(d, operation);
    if (!operation->error && operation->state == OPERATION_RUNNING &&
        (operation_partials_len(operation) > 0 || operation->matches.finish)) {
        operation->state = OPERATION_FINISHING;
        for (uint64_t part = 0; part < partial_sums_parts(operation); part++)
            add_task(d, operation, LOCAL_FINISH, part);
    }
    return operation->local_tasks == 0;
}

/* Offers a node's tiles to others.  Samples go to the coordinator, which cannot be lost too. */
static void reissue(struct dispatcher *d, struct node_queue *node)
{
    const struct assignment *assignment;

    TAILQ_FOREACH (assignment, &node->assignments, link) {
        assignment_abandon(assignment);
    }
    node->supply.is_late = true;
    panel_supply_wake(&node->supply);
    for (struct operation *operation = d->first; operation; operation = operation->next) {
        const uint64_t repeated = operation->tasks.repeated;

        tasks_requeue(&operation->tasks, node->member->id);
        if (operation->tasks.repeated > repeated &&
            dispatch_op_of(&operation->block)->is_interactive)
            operation->is_local |= operation_is_quick(operation);
    }
    d->changed = true;
}

/* A late node works after all.  It gets back the tiles that no other has taken. */
static void reinstate(struct dispatcher *d, struct node_queue *node)
{
    const struct assignment *assignment;

    node->supply.is_late = false;
    panel_supply_wake(&node->supply);
    node->false_alarms += node->false_alarms < FALSE_ALARMS_MAX;
    TAILQ_FOREACH (assignment, &node->assignments, link) {
        struct operation *operation = assignment->operation;

        if (operation && tasks_is_free(&operation->tasks, assignment->idx)) {
            tasks_hold(&operation->tasks, node->member->id, assignment->idx);
            operation->tasks.repeated--;
        }
    }
    d->changed = true;
}

static void wake_nodes(struct dispatcher *d)
{
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (d->scheduler.nodes[i])
            panel_supply_wake(&d->scheduler.nodes[i]->supply);
}

static void watch_node(struct dispatcher *d, struct node_queue *node)
{
    const uint64_t deadline = forecast_deadline(node, d->scheduler.alarms);

    if (node->supply.is_late && node->count + node->supply.in_flight == 0) {
        reinstate(d, node);
    } else if (deadline <= d->life.members.now) {
        d->scheduler.alarms++;
        reissue(d, node);
    } else if (deadline < d->late_ns) {
        d->late_ns = deadline;
    }
}

static void watch_nodes(struct dispatcher *d)
{
    d->late_ns = UINT64_MAX;
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (d->scheduler.nodes[i])
            watch_node(d, d->scheduler.nodes[i]);
}

static void rank_node(struct dispatcher *d, uint32_t idx)
{
    for (struct operation *operation = d->first; operation; operation = operation->next)
        scheduler_on_change(&d->scheduler, operation, idx);
}

static uint64_t within_budget(const struct dispatcher *d, uint64_t len)
{
    return d->config.results_len > 0 && d->config.results_len < len ? d->config.results_len : len;
}

/* Only the nodes that have changed are visited, so a step costs the same in any cluster. */
static void advance_nodes(struct dispatcher *d)
{
    const uint64_t unstored_len_max = within_budget(d, UNSTORED_LEN_MAX);

    if (d->has_held_results && d->unstored_bytes <= unstored_len_max / 2) {
        d->has_held_results = false;
        wake_nodes(d);
    }
    for (const struct panel_supply *woken;
         (woken = panel_network_next_woken(&d->scheduler.network));) {
        struct node_queue *node = d->scheduler.nodes[woken->member->idx];

        node->holds_results = d->unstored_bytes > unstored_len_max;
        d->has_held_results |= node->holds_results;
        queue_advance(node);
        watch_node(d, node);
        rank_node(d, node->member->idx);
    }
}

static bool has_news(const struct dispatcher *d)
{
    return d->changed || !TAILQ_EMPTY(&d->scheduler.network.woken);
}

static void on_advance(void *job)
{
    struct dispatcher *d = job;

    if (d->life.members.now >= d->late_ns)
        watch_nodes(d);
    if (!has_news(d))
        return;
    d->changed = false;
    peer_graph_pair_newcomers(&d->scheduler.network.peers);
    for (struct local_task *task; (task = local_queue_pop(&d->returned)); local_task_free(task))
        on_task_done(d, task);
    /* An operation that gets a region goes to the back, so that all take turns. */
    for (struct operation **at = &d->first; *at;) {
        struct operation *operation = *at;

        if (operation->cancelled)
            on_cancelled(d, operation);
        else if (operation->state == OPERATION_NEW)
            begin(d, operation);
        advance_nodes(d);
        if (assign(d, operation))
            append(d, take_out(d, at));
        else if (wind_up(d, operation))
            finish(d, take_out(d, at));
        else
            at = &operation->next;
    }
    /* What the last operation has freed may let an earlier one proceed. */
    d->changed |= d->first && has_news(d);
    advance_nodes(d);
}

static void tick_node(struct dispatcher *d, struct node_queue *node)
{
    struct members *members = &d->life.members;
    const bool owes_answer = node->threads == 0 || node->supply.in_flight > 0;
    const uint32_t owed = node->sent_slices < node->count ? node->sent_slices : node->count;

    member_judge(members, node->member, PATIENCE_WORK, owed > 0 ? owed : owes_answer);
    node->supply.rtt_ns = step_conn_stats(members->ep, node->member->conn).rtt_smoothed_ns;
    speed_recover(&node->speed);
    panel_supply_watch(&node->supply, node->sent_slices == 0);
    if (node->count == 0 && !d->first)
        queue_trim(node);
    const uint32_t period = (d->scheduler.end + WOKEN_PER_TICK - 1) / WOKEN_PER_TICK;
    if ((d->ticks + node->member->idx) % period == 0)
        panel_supply_wake(&node->supply);
}

static void on_tick(void *job)
{
    struct dispatcher *d = job;

    panel_network_on_tick(&d->scheduler.network);
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (d->scheduler.nodes[i])
            tick_node(d, d->scheduler.nodes[i]);
    if (d->ticked_ns != 0)
        balance_on_time(&d->scheduler, d->life.members.now - d->ticked_ns);
    d->ticked_ns = d->life.members.now;
    for (struct operation *operation = d->first; operation; operation = operation->next)
        balance_move_tiles(&d->scheduler, operation);
    d->ticks++;
    speed_recover(&d->scheduler.local);
    rate_recover(&d->scheduler.network.link.rate);
    d->changed = true;
}

/* ---------- results ---------- */

static void store(struct dispatcher *d, const struct member *member, struct assignment *assignment)
{
    struct operation *operation = assignment->operation;
    const struct dispatch_op *op = dispatch_op_of(&operation->block);
    const bool checks = d->config.check && op->can_check;
    const bool may_block = operation->io[BLOCK_C].context || operation->partial_io.context ||
                           operation->stored || !op->merges_by_copy;

    tasks_complete(&operation->tasks, assignment->idx);
    operation->remote_blocks++;
    bands_on_result(assignment);
    if (!checks && !may_block) {
        operation->error = operation_store(operation, assignment->idx, assignment->result);
        count_done(d, operation);
        return;
    }
    struct local_task *task = add_task(d, operation, LOCAL_STORE, assignment->idx);
    if (!task)
        return;
    task->bytes = assignment->result;
    assignment->result = NULL;
    task->len = assignment->received;
    d->unstored_bytes += task->len;
    task->checks = checks;
    task->seed = d->life.members.config.run_id + operation->serial;
    task->instance = member->instance;
    memcpy(task->name, member->name, sizeof task->name);
}

static bool on_result(struct dispatcher *d, struct node_queue *node, const struct input *input)
{
    struct assignment *ended = NULL;

    if (!queue_on_result(node, input, &ended))
        return false;
    if (!ended)
        return true;
    struct operation *operation = ended->operation;
    const uint64_t idx = ended->idx;
    if (operation && !operation->error) {
        operation->usage.result_bytes += ended->received;
        operation->recent_result_len = (3 * operation->recent_result_len + ended->received) / 4;
        if (!d->config.check)
            audit_compare_copies(&d->audit, node->member, ended);
        if (!operation->tasks.all[idx].done)
            store(d, node->member, ended);
    }
    queue_remove(node, ended);
    /* A copy in its last slice costs little more, and is left to be compared. */
    if (operation)
        cancel_copies(operation, idx, true);
    d->changed = true;
    return true;
}

static bool on_progress(struct dispatcher *d, struct node_queue *node, const struct message *head)
{
    if (node->supply.is_late)
        reinstate(d, node);
    return queue_on_progress(node, head);
}

/* ---------- members ---------- */

/* One warning stands for all nodes.  Each of them logs its own. */
static void warn_of_kernel(struct dispatcher *d, const struct member *member, uint64_t slowdown)
{
    if (slowdown < KERNEL_SLOWDOWN_WARNED || d->has_warned_of_kernel)
        return;
    d->has_warned_of_kernel = true;
    actions_event(d->life.members.out, EVENT_WARNING,
                  "node=%s reason=\"for equal bits it uses the product's kernel %s, about %" PRIu64
                  " times slower than its own; start products on a machine with a newer CPU\"",
                  member->name, d->config.welcome.kernel, slowdown);
}

/* The message can overtake the results of the lost device, whose times are not those of the CPU. */
static bool on_device_changed(struct node_queue *node, bool has_device)
{
    if (has_device == node->speed.has_device)
        return false;
    speed_set_device(&node->speed, has_device);
    if (!has_device)
        node->first_timed_serial = node->serial;
    return true;
}

/* A command's tiles may have grown for a device.  A service takes nodes with any memory. */
static uint64_t needed_now(const struct dispatcher *d)
{
    const uint64_t planned = d->config.welcome.needed;

    return planned > 0 && d->first && d->first->needed > planned ? d->first->needed : planned;
}

static bool on_capacity(struct dispatcher *d, struct node_queue *node, const struct input *input)
{
    const struct message_capacity *capacity = &input->head.capacity;
    uint64_t working_max = 0;
    const struct rdt_addr loopback = rdt_addr_v4(127, 0, 0, 1, node->member->peer.port);
    const bool is_here = rdt_addr_equal(&node->member->peer, &loopback);

    if (node->threads > 0)
        return on_device_changed(node, capacity->has_device);
    if (capacity->threads == 0 || capacity->threads > THREADS_MAX ||
        capacity->memory_bytes < d->config.welcome.needed ||
        (input->body_len != 0 && input->body_len != sizeof working_max))
        return false;
    /* They grew after its WELCOME.  It will join again, and learn what it needs. */
    if (capacity->memory_bytes < needed_now(d)) {
        member_drop(&d->life.members, node->member, MEMBER_NO_MEMORY);
        return true;
    }
    if (input->body_len > 0)
        memcpy(&working_max, input->body, sizeof working_max);
    warn_of_kernel(d, node->member, capacity->kernel_slowdown);
    node->threads = capacity->threads;
    node->memory = capacity->memory_bytes;
    node->due_len_max = within_budget(d, DUE_LEN_MAX);
    node->usual_memory =
        capacity->working_bytes > 0 && capacity->working_bytes < capacity->memory_bytes
            ? capacity->working_bytes
            : capacity->memory_bytes;
    node->working_memory_max =
        working_max < capacity->memory_bytes ? working_max : capacity->memory_bytes;
    queue_set_working_memory(node, node->usual_memory, node->usual_memory);
    node->speed = speed_from_probe(capacity->probe_ns);
    speed_set_device(&node->speed, capacity->has_device);
    node->has_joined_with_device = capacity->has_device;
    node->shares_cpu = is_here;
    if (!is_here && d->scheduler.network.link.peak <= 0)
        d->scheduler.network.link.rate = (struct rate){ethernet_rate, ethernet_rate};
    if (d->config.is_service) {
        actions_event(d->life.members.out, EVENT_MEASURED,
                      "node=%s device=%s gflops=%.1f memory_mib=%" PRIu64, node->member->name,
                      capacity->has_device ? "gpu" : "cpu", node->speed.blas.now * node->threads,
                      node->memory >> 20);
    }
    return true;
}

/* Panels that no node was known to have may have been waiting for this answer. */
static bool on_found(struct dispatcher *d, struct node_queue *node, const struct input *input)
{
    const bool is_valid = node_disk_on_found(&node->supply.disk, input);

    if (d->scheduler.network.disks.has_settled)
        wake_nodes(d);
    d->scheduler.network.disks.has_settled = false;
    return is_valid;
}

static void on_message(void *job, struct member *member, const struct input *input)
{
    struct dispatcher *d = job;
    struct node_queue *node = d->scheduler.nodes[member->idx];
    const struct message *head = &input->head;
    bool is_valid = true;

    if (head->kind == MSG_RESULT)
        is_valid = on_result(d, node, input);
    else if (head->kind == MSG_PROGRESS)
        is_valid = on_progress(d, node, head);
    else if (head->kind == MSG_CAPACITY)
        is_valid = on_capacity(d, node, input);
    else if (head->kind == MSG_PULLED)
        panel_supply_on_pulled(&node->supply, head);
    else if (head->kind == MSG_LINKS)
        peer_links_on_report(&node->supply.links, head);
    else if (head->kind == MSG_FOUND)
        is_valid = on_found(d, node, input);
    if (!is_valid)
        member_drop(&d->life.members, member, MEMBER_PROTOCOL);
    if (head->kind != MSG_RESULT)
        panel_supply_wake(&node->supply);
}

/* A node that was late only with acknowledging panels is not late any more. */
static void on_released(void *job, struct member *member)
{
    struct dispatcher *d = job;
    struct node_queue *node = d->scheduler.nodes[member->idx];

    if (node->supply.is_late && node->sent_slices == 0 && node->count > 0 && !member->absent)
        reinstate(d, node);
    queue_on_released(node);
}

static void on_welcome(void *job, struct member *member, struct action *welcome)
{
    const struct dispatcher *d = job;
    struct block_welcome terms = d->config.welcome;
    uint8_t body[BLOCK_BODY_MAX];

    (void)member;
    terms.needed = needed_now(d);
    welcome->head.welcome.purpose = PURPOSE_PRODUCT;
    welcome->head.welcome.fingerprint = d->config.fingerprint;
    actions_copy_body(d->life.members.out, welcome, body, block_welcome_encode(&terms, body));
}

static bool on_member_up(void *job, struct member *member, const struct body_ready *ready,
                         char *details)
{
    struct dispatcher *d = job;
    struct members *members = &d->life.members;
    const bool differs = ready->fingerprint != d->config.fingerprint;

    queue_free(d->scheduler.nodes[member->idx]);
    struct node_queue *node = queue_open(&d->scheduler.network, member);
    d->scheduler.nodes[member->idx] = node;
    if (!node) {
        member_refuse(members, member, "the coordinator is out of memory", false);
        return false;
    }
    member_moved(members, member);
    d->scheduler.end = members->end;
    node_disk_catch_up(&node->supply.disk);
    const bool kernel_matters =
        d->config.is_service || !d->first || block_depends_on_kernel(&d->first->block);
    if (differs && kernel_matters) {
        actions_event(members->out, EVENT_WARNING,
                      "node=%s reason=\"its BLAS kernel rounds differently; the "
                      "low-order bits of the result may differ between runs\"",
                      member->name);
    }
    details[0] = '\0';
    d->audit.mixed |= differs;
    d->status.helped++;
    return true;
}

static void describe_work(const struct dispatcher *d, const struct node_queue *node, char *details)
{
    text_append(details, ACTION_TEXT_MAX, " blocks=%" PRIu32 " finished=%" PRIu64 " nodes=%" PRIu32,
                node ? node->count : 0, node ? node->finished : 0, d->life.members.able);
}

/* A silent node is treated as a late one, so a link that pauses costs it no panel and no slice. */
static void on_member_absent(void *job, struct member *member, char *details)
{
    struct dispatcher *d = job;
    struct node_queue *node = d->scheduler.nodes[member->idx];

    describe_work(d, node, details);
    panel_supply_set_absent(&node->supply, true);
    reissue(d, node);
}

static void on_member_returned(void *job, struct member *member, char *details)
{
    struct dispatcher *d = job;
    struct node_queue *node = d->scheduler.nodes[member->idx];

    text_append(details, ACTION_TEXT_MAX, " blocks=%" PRIu32, node->count);
    panel_supply_set_absent(&node->supply, false);
    node_disk_catch_up(&node->supply.disk);
    node->progress_ns = d->life.members.now;
    reinstate(d, node);
}

static void on_member_down(void *job, struct member *member, enum member_end end, char *details)
{
    struct dispatcher *d = job;
    struct node_queue *node = d->scheduler.nodes[member->idx];

    (void)end;
    describe_work(d, node, details);
    if (!node)
        return;
    reissue(d, node);
    d->scheduler.nodes[member->idx] = NULL;
    queue_free(node);
    rank_node(d, member->idx);
}

static void on_start(void *job)
{
    struct dispatcher *d = job;

    d->changed = true;
}

static void on_interrupt(void *job, enum exit_code code, const char *text)
{
    struct dispatcher *d = job;
    char line[ACTION_TEXT_MAX];

    d->status.stopping = true;
    if (d->config.is_service)
        return;
    if (code == EXIT_NODES) {
        text_format(line, sizeof line,
                    "no node is left, and none joined within %" PRIu64 " s: %" PRIu64 " of %" PRIu64
                    " tiles done",
                    d->config.lifecycle.wait_ns / 1000000000, d->first->done, d->first->blocks);
    } else {
        text_format(line, sizeof line, "%s", text);
    }
    lifecycle_finish(&d->life, code, line);
}

static const struct job_type dispatching = {
    .welcome = on_welcome,
    .member_up = on_member_up,
    .member_down = on_member_down,
    .member_absent = on_member_absent,
    .member_returned = on_member_returned,
    .start = on_start,
    .message = on_message,
    .released = on_released,
    .tick = on_tick,
    .advance = on_advance,
    .interrupt = on_interrupt,
};

/* ---------- the owner's calls ---------- */

int dispatcher_open(struct dispatcher **out, const struct dispatcher_config *config)
{
    struct dispatcher *d = calloc(1, sizeof *d);

    if (!d)
        return NN_ENOMEM;
    d->config = *config;
    d->end = &d->first;
    d->audit.life = &d->life;
    panel_network_init(&d->scheduler.network, &d->life.members, &d->waiting[LOCAL_READ]);
    d->scheduler.network.link.rate = (struct rate){loopback_rate, loopback_rate};
    d->scheduler.local = speed_from_probe(config->probe_ns);
    d->scheduler.scratch_len = config->scratch_len;
    d->scheduler.threads = config->threads;
    d->scheduler.cpus = config->cpus;
    d->config.lifecycle.scales_keepalives = true;
    lifecycle_init(&d->life, &d->config.lifecycle, &dispatching, d);
    *out = d;
    return 0;
}

static void free_nodes(struct dispatcher *d)
{
    for (uint32_t i = 0; i < d->scheduler.end; i++) {
        queue_free(d->scheduler.nodes[i]);
        d->scheduler.nodes[i] = NULL;
    }
}

void dispatcher_free(struct dispatcher *d)
{
    if (!d)
        return;
    assert(!d->first);
    free_nodes(d);
    disk_index_close(&d->scheduler.network.disks);
    band_owners_close(&d->scheduler);
    for (size_t kind = 0; kind < LOCAL_KINDS; kind++)
        local_queue_free(&d->waiting[kind]);
    local_queue_free(&d->returned);
    free(d);
}

struct lifecycle *dispatcher_lifecycle(struct dispatcher *d)
{
    return &d->life;
}

uint64_t dispatcher_deadline(const struct dispatcher *d)
{
    const uint64_t tick_ns = lifecycle_deadline(&d->life), own_ns = has_news(d) ? 0 : d->late_ns;

    return d->life.phase == LIFECYCLE_RUN && own_ns < tick_ns ? own_ns : tick_ns;
}

void dispatcher_submit(struct dispatcher *d, struct operation *operation)
{
    operation->serial = ++d->submitted;
    operation->cost = block_cost(&operation->block);
    operation->expects_others = d->config.is_service;
    /* A command's operands are final, so a node can look for them while the others join. */
    if (!d->config.is_service)
        disk_index_add(&d->scheduler.network.disks, operation);
    append(d, operation);
    d->changed = true;
}

void dispatcher_forget(struct dispatcher *d, uint64_t key)
{
    disk_index_forget(&d->scheduler.network.disks, key);
    band_owners_forget(&d->scheduler, key);
    for (uint32_t i = 0; i < d->scheduler.end; i++)
        if (d->scheduler.nodes[i])
            cache_forget(&d->scheduler.nodes[i]->supply.cache, key);
}

static uint32_t threads_for(const struct dispatcher *d, const struct local_task *task)
{
    const struct operation *operation = task->operation;

    /* A sample is read before the operation has tiles. */
    if (task->is_sample || !tile_op_of(&operation->block)->thread_len || d->config.scratch_len == 0)
        return d->config.threads;
    const struct block tile = operation_typical_tile(operation).block;
    return budget_threads_within(d->config.scratch_len, d->config.threads,
                                 tile_thread_len(&tile) + operation->needed);
}

static struct local_task *choose_task(const struct dispatcher *d, enum local_kind kind)
{
    const struct local_queue *waiting = &d->waiting[kind];

    if (!waiting->first)
        return NULL;
    struct local_task *task = local_share_next(waiting, d->first);
    if (d->running[kind] < threads_for(d, task))
        return task;
    task = local_share_overtaker(waiting, d->first);
    return task && d->running[kind] < threads_for(d, task) + LOCAL_OVERTAKERS_MAX ? task : NULL;
}

static void count_concurrent(const struct dispatcher *d, struct local_task *task)
{
    const uint32_t tiles = d->running[LOCAL_QUICK] + d->running[LOCAL_LARGE];

    if (tiles > task->concurrent)
        task->concurrent = tiles;
}

struct local_task *dispatcher_next_task(struct dispatcher *d)
{
    for (enum local_kind kind = 0; kind < LOCAL_KINDS; kind++) {
        struct local_task *task = choose_task(d, kind);

        if (task) {
            local_queue_remove(&d->waiting[kind], task);
            d->running[kind]++;
            task->operation->threads[kind]++;
            count_concurrent(d, task);
            return task;
        }
    }
    return NULL;
}

struct operation *dispatcher_next_finished(struct dispatcher *d)
{
    struct operation *operation = d->finished;

    if (operation)
        d->finished = operation->next;
    return operation;
}

void dispatcher_task_done(struct dispatcher *d, struct local_task *task)
{
    count_concurrent(d, task);
    d->running[task->kind]--;
    task->operation->threads[task->kind]--;
    local_queue_push(&d->returned, task);
    d->changed = true;
}

void dispatcher_abort(struct dispatcher *d, const char *error)
{
    free_nodes(d); /* their transfers refer to the operations */
    while (d->first) {
        d->first->error = error;
        hand_back(d, take_out(d, &d->first));
    }
}

struct dispatcher_status dispatcher_status(const struct dispatcher *d)
{
    struct dispatcher_status status = d->status;

    status.wrong = d->audit.wrong_count;
    status.disagreed = d->audit.disagreed;
    status.ready = d->life.members.able;
    status.link_busy_ns = d->scheduler.network.link.busy_ns;
    status.link_rate = d->scheduler.network.link.peak;
    return status;
}

double dispatcher_progress(const struct dispatcher *d, const struct operation *operation)
{
    const bool has_slices =
        operation->tiling.slice > 0 && operation->tiling.slice < operation->block.k;
    double tiles = (double)operation->done;

    for (uint32_t i = 0; has_slices && i < d->scheduler.end; i++) {
        const struct node_queue *node = d->scheduler.nodes[i];
        const struct assignment *one = node ? TAILQ_FIRST(&node->assignments) : NULL;

        for (; one; one = TAILQ_NEXT(one, link))
            if (one->operation == operation &&
                operation_is_held_by(operation, one->idx, node->member->id))
                tiles += (double)one->done / (double)one->slices;
    }
    return operation->blocks > 0 ? tiles / (double)operation->blocks : 0;
}
