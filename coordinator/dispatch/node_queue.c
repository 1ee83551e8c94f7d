/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/node_queue.h>

#include <coordinator/dispatch/ops/op.h>
#include <coordinator/dispatch/tile_group.h>

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum {
    IDLE_CACHE_MAX = 256 << 20, /* bytes that stay only because a client might repeat an operand */
    PANELS_PART = 4, /* of the working memory, which results leave free for many threads */
    DUE_LEN_PER_THREAD = 16 << 20,
    SEARCHES_PER_THREAD = 2, /* that are sent at one time, so that their bounds are recent */
    SPARE_PARTS = 8, /* in a service, one such part of the working memory is for short requests */
    PIECED_SLICES_MIN = 4, /* that must fit beside the results, or B travels in its own panels */
    TURNS = 8
};

/* ---------- memory ---------- */

/* Frees panels until those that are not kept take at most `limit` bytes.  false: they are in use.
 */
static bool shrink_working_set(struct node_queue *queue, uint64_t limit)
{
    const struct operand_cache *cache = &queue->supply.cache;

    while (panel_supply_evict(&queue->supply, CACHE_USELESS))
        continue;
    while (cache->bytes - cache->kept_bytes > limit)
        if (!panel_supply_evict(&queue->supply, CACHE_REUSABLE))
            return false;
    return true;
}

/* The part of the working memory that panels and tiles may fill.  The rest is for the threads'
 * scratch memory and matches, but that never takes over half.  A long operation fills its part, so
 * only one that overtakes it may use the rest. */
static uint64_t working_limit(const struct node_queue *queue, const struct operation *operation,
                              const struct block *block)
{
    const uint64_t half = queue->working_memory / 2;
    const uint64_t scratch = tile_thread_len(block) * queue->threads;
    const uint64_t spare = operation->expects_others ? queue->working_memory / SPARE_PARTS : 0;

    if (tile_loads_overtaken_cost(&queue->loads, operation->cost) > 0)
        return queue->working_memory;
    return queue->working_memory - spare - (scratch < half ? scratch : half);
}

/* false: earlier slices must finish first.  Working ahead never costs a kept panel, and only a
 * slice that the node is waiting for may exceed the working memory. */
static bool make_space(struct node_queue *queue, const struct operation *operation,
                       const struct block *block, uint64_t len, uint32_t slots)
{
    const struct operand_cache *cache = &queue->supply.cache;
    const uint64_t needed = queue->result_bytes + len,
                   working = working_limit(queue, operation, block);
    const bool is_ahead = queue->pending_slices > queue->threads;

    if (!shrink_working_set(queue, needed < working ? working - needed : 0) && is_ahead)
        return false;
    while (cache->bytes + needed > queue->memory || cache->count + slots > BLOCK_SLOTS)
        if (!panel_supply_evict(&queue->supply, CACHE_REUSABLE) &&
            (queue->pending_slices > 0 || !panel_supply_evict(&queue->supply, CACHE_KEPT)))
            return false;
    return true;
}

static void free_slice(struct node_queue *queue, struct assignment *assignment,
                       struct reserved_slice *slice)
{
    STAILQ_REMOVE(&assignment->pending, slice, reserved_slice, link);
    for (uint32_t i = 0; i < slice->count; i++)
        if (slice->operands[i])
            cache_release(slice->operands[i]);
    free(slice);
    queue->pending_slices--;
    assignment->load->pending_slices--;
}

/* ---------- assigning ---------- */

bool assignment_is_ending(const struct assignment *assignment)
{
    return assignment->sent == assignment->slices && assignment->done + 1 == assignment->slices;
}

bool assignment_is_waiting(const struct assignment *assignment)
{
    return assignment->gate && assignment->gate->ops->is_waiting(assignment->gate);
}

void assignment_abandon(const struct assignment *assignment)
{
    if (assignment->gate)
        assignment->gate->ops->abandon(assignment->gate);
}

bool tile_load_is_like(const struct tile_load *load, double operation_cost)
{
    return !operation_cost_overtakes(operation_cost, load->operation_cost) &&
           !operation_cost_overtakes(load->operation_cost, operation_cost);
}

struct node_queue *queue_open(struct panel_network *network, struct member *member)
{
    struct node_queue *queue = calloc(1, sizeof *queue);

    if (!queue)
        return NULL;
    panel_supply_init(&queue->supply, network, member);
    queue->supply.result_bytes = &queue->result_bytes;
    queue->gate_node.supply = &queue->supply;
    TAILQ_INIT(&queue->assignments);
    queue->members = network->members;
    queue->member = member;
    queue->progress_ns = network->members->now;
    return queue;
}

void queue_free(struct node_queue *queue)
{
    if (!queue)
        return;
    for (struct assignment *one = TAILQ_FIRST(&queue->assignments), *next; one; one = next) {
        next = TAILQ_NEXT(one, link);
        queue_remove(queue, one);
    }
    panel_supply_close(&queue->supply);
    free(queue->gate_node.state);
    free(queue);
}

void queue_set_working_memory(struct node_queue *queue, uint64_t len, uint64_t region_len)
{
    assert(region_len <= len);
    assert(len <= queue->memory);
    queue->working_memory = len;
    queue->region_memory = region_len;
    panel_supply_set_memory(&queue->supply, queue->memory, len);
}

bool queue_is_present(const struct node_queue *queue)
{
    return queue && queue->threads > 0 && member_is_able(queue->member);
}

bool queue_can_work_on(const struct node_queue *queue, const struct operation *operation)
{
    return queue_is_present(queue) && !queue->supply.is_late && queue->memory >= operation->needed;
}

/* The results must leave space for the panels of any one slice, or no tile could ever finish. */
uint64_t queue_capacity(const struct node_queue *queue, const struct operation *operation)
{
    const struct tile tile = operation_tile(operation, 0);
    const uint64_t depth_left = BLOCK_DEPTH_MAX - queue->count;
    uint64_t panels_len = tile_slice_panels_len(&tile, operation->tiling);
    const struct tile_load *load;

    LIST_FOREACH (load, &queue->loads, link) {
        if (load->slice_panels_len > panels_len)
            panels_len = load->slice_panels_len;
    }
    const uint64_t tile_len = block_len(&tile.block, BLOCK_C),
                   taken = queue->result_bytes + panels_len;
    if (taken + tile_len > queue->memory)
        return 0;
    if (tile_len == 0)
        return depth_left;
    /* Only a model for inference, which is kept, can be larger than the working memory. */
    const bool has_large_panels = panels_len + tile_len > queue->working_memory;
    const uint64_t limit = has_large_panels ? queue->memory : queue->working_memory;
    /* With space for the panels of only one slice, the other threads would stay idle. */
    const double spare_slices =
        fmin(queue->threads - 1, (double)limit / PANELS_PART / (double)panels_len);
    const uint64_t reserved =
        taken + (tile_len <= limit / PANELS_PART ? (uint64_t)spare_slices * panels_len : 0);
    const uint64_t fitting = reserved < limit ? (limit - reserved) / tile_len : 0;
    return fitting < depth_left ? fitting : depth_left;
}

/* The panels of a different node's band must not displace those of this one's. */
static uint64_t slices_to_keep(const struct node_queue *queue, const struct operation *operation,
                               const struct tile *tile, enum block_side side)
{
    const uint64_t taken = queue->supply.cache.kept_bytes + queue->memory / SPARE_PARTS;

    if (!operation->bands || !operation->kept[side] || operation_shares_panels(operation, side))
        return UINT64_MAX;
    return taken + block_len(&tile->block, side) <= queue->memory ? UINT64_MAX : 0;
}

struct assignment *queue_assign(struct node_queue *queue, struct operation *operation, uint64_t idx)
{
    const struct tile tile = operation_tile(operation, idx);
    const struct tile_gate_ops *gates = operation->gates;
    struct tile_gate *gate = gates ? gates->open(operation, idx, &queue->gate_node) : NULL;
    struct assignment *assignment = gate || !gates ? malloc(sizeof *assignment) : NULL;
    struct tile_load *load = assignment ? tile_load_add(&queue->loads, operation, &tile) : NULL;

    assert(queue->count < BLOCK_DEPTH_MAX);
    if (!load) {
        if (gate)
            gates->close(gate);
        free(assignment);
        operation->error = operation_no_memory;
        return NULL;
    }
    *assignment = (struct assignment){.queue = queue,
                                      .load = load,
                                      .operation = operation,
                                      .idx = idx,
                                      .serial = queue->serial++,
                                      .region = queue->regions,
                                      .tile = tile,
                                      .tiling = operation->tiling,
                                      .gate = gate,
                                      .slice_cost = tile_slice_cost(&tile, operation->tiling)};
    assignment->slices = tile_slices(&assignment->tile, assignment->tiling);
    assignment->slices_in_turn = tile_group_slices_in_turn(operation, &tile);
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        assignment->kept_slices[side] = slices_to_keep(queue, operation, &tile, side);
    STAILQ_INIT(&assignment->pending);
    TAILQ_INSERT_TAIL(&queue->assignments, assignment, link);
    LIST_INSERT_HEAD(&operation->copies[idx], assignment, copy);
    panel_supply_wake(&queue->supply);
    queue->result_bytes += block_len(&assignment->tile.block, BLOCK_C);
    tasks_hold(&operation->tasks, queue->member->id, idx);
    if (queue->count++ > 0)
        return assignment;
    if (queue->throughput.operation != operation->serial)
        queue->throughput = (struct throughput){.operation = operation->serial};
    queue->throughput.finished_ns = queue->members->now;
    return assignment;
}

/* ---------- sending ---------- */

static bool is_running(const struct assignment *assignment)
{
    return assignment->operation && !assignment->operation->error;
}

/* Small operations go first, but the oldest region gets a turn when it runs out of slices, however
 * many of them arrive. */
static bool goes_before(const struct node_queue *queue, const struct tile_load *load,
                        const struct tile_load *older)
{
    const bool is_turn_of_older =
        queue->reservations % TURNS == 0 && older->pending_slices <= queue->threads;

    return !is_turn_of_older &&
           operation_cost_overtakes(load->operation_cost, older->operation_cost);
}

static bool has_unreserved(const struct node_queue *queue)
{
    const struct tile_load *load = LIST_FIRST(&queue->loads);

    while (load && load->unreserved == 0)
        load = LIST_NEXT(load, link);
    return load != NULL;
}

static bool is_only_operation(const struct assignment *assignment)
{
    return assignment->load->count == assignment->queue->count;
}

static bool advances_with(const struct assignment *one, const struct assignment *older)
{
    const bool is_later =
        one->queue->supply.network->is_staged && one->stages.tile > older->stages.tile;

    return one->region == older->region && !is_later;
}

static uint64_t turn_of(const struct assignment *assignment)
{
    return assignment->reserved / assignment->slices_in_turn;
}

static struct assignment *next_to_reserve(const struct node_queue *queue)
{
    struct assignment *one, *best = NULL;

    if (!has_unreserved(queue))
        return NULL;
    TAILQ_FOREACH (one, &queue->assignments, link) {
        if (best && is_only_operation(best) && (turn_of(best) == 0 || !advances_with(one, best)))
            break;
        if (!is_running(one) || one->reserved == one->slices)
            continue;
        if (!best || goes_before(queue, one->load, best->load) ||
            (advances_with(one, best) && turn_of(one) < turn_of(best)))
            best = one;
    }
    return best;
}

/* Whether the slice's missing panels can start now.  If so, they have space. */
static bool prepare_panels(struct node_queue *queue, const struct operation *operation,
                           const struct block *block, const struct slice_panels *panels)
{
    struct cache_entry *held[SLICE_PANELS_MAX];
    uint64_t missing = 0;

    for (uint32_t i = 0; i < panels->count; i++) {
        const enum block_side side = slice_panel_side(panels->has_pieces, i);
        const struct panel *panel = &panels->all[i];

        held[i] = cache_find(&queue->supply.cache, operation->keys[side], panel);
        if (!held[i] && !panel_supply_can_start(&queue->supply, operation, side, panel))
            return false;
        missing += held[i] ? 0 : panel_len(panel);
    }
    for (uint32_t i = 0; i < panels->count; i++)
        if (held[i])
            cache_use(held[i]);
    const bool fits = make_space(queue, operation, block, missing, panels->count);
    for (uint32_t i = 0; i < panels->count; i++)
        if (held[i])
            cache_release(held[i]);
    return fits;
}

static struct slice_panels panels_for(const struct node_queue *queue,
                                      const struct operation *operation, const struct tile *slice)
{
    const uint64_t memory = queue->working_memory, results_len = queue->result_bytes;
    const uint64_t spare_len = results_len < memory ? memory - results_len : 0;

    return slice_panels_of(operation, slice, spare_len / PIECED_SLICES_MIN);
}

/* false: the tile's next slice cannot be reserved now. */
static bool reserve_slice(struct node_queue *queue, struct assignment *assignment)
{
    if (queue->pending_slices == BLOCK_SLICES_MAX)
        return false;
    struct operation *operation = assignment->operation;
    const struct tile slice =
        tile_slice(&assignment->tile, assignment->tiling, assignment->reserved);
    const struct slice_panels panels = panels_for(queue, operation, &slice);
    if (!prepare_panels(queue, operation, &slice.block, &panels))
        return false;
    struct reserved_slice *reserved = malloc(sizeof *reserved);
    if (!reserved) {
        operation->error = operation_no_memory;
        return false;
    }
    *reserved = (struct reserved_slice){.count = panels.count, .has_pieces = panels.has_pieces};
    for (uint32_t i = 0; i < panels.count; i++) {
        const enum block_side side = slice_panel_side(panels.has_pieces, i);
        const double stage = assignment->stages.bands[i == 0 ? BLOCK_A : BLOCK_B];

        reserved->operands[i] =
            panel_supply_acquire(&queue->supply, operation, side, &panels.all[i], stage);
        if (!reserved->operands[i])
            operation->error = operation_no_memory;
        else if (assignment->reserved >= assignment->kept_slices[side])
            cache_make_useless(reserved->operands[i]);
    }
    STAILQ_INSERT_TAIL(&assignment->pending, reserved, link);
    if (!assignment->unsent)
        assignment->unsent = reserved;
    assignment->load->unreserved -= ++assignment->reserved == assignment->slices;
    queue->pending_slices++;
    assignment->load->pending_slices++;
    queue->reservations++;
    return true;
}

/* Short tiles, as of a few queries, must also cover the round trip. */
static bool has_enough_searches(const struct node_queue *queue, const struct tile_load *load)
{
    if (!dispatch_op_of(&load->block)->is_adaptive || load->is_quick)
        return false;
    const double tile_ns = (double)load->slice_cost / speed_for(&queue->speed, &load->block);
    const double per_thread = SEARCHES_PER_THREAD + floor((double)queue->supply.rtt_ns / tile_ns);

    return load->due >= queue->threads * per_thread;
}

/* A long operation can use up the limits on results.  A much shorter one has an allowance beyond
 * them, as long as its own results are being stored. */
static bool may_overtake(const struct node_queue *queue, const struct assignment *assignment)
{
    const struct operation *operation = assignment->operation;
    const struct block *tile = &assignment->tile.block;
    const double overtaken_cost = tile_loads_overtaken_cost(&queue->loads, operation->cost);

    if (overtaken_cost <= 0 || (queue->holds_results && operation->local_tasks > queue->threads))
        return false;
    if (queue->supply.network->due_bytes / 2 >= queue->due_len_max)
        return assignment->load->due == 0;
    const double due_len = (double)dispatch_op_of(tile)->due_len(operation, tile);
    const double each = fmin(overtaken_cost / block_cost(tile), DUE_LEN_PER_THREAD / (due_len + 1));
    return assignment->load->due <= queue->threads * fmax(each, 1);
}

static bool has_its_panels(const struct reserved_slice *slice)
{
    for (uint32_t i = 0; i < slice->count; i++)
        if (slice->operands[i]->transfer)
            return false;
    return true;
}

static bool can_send_slice(const struct node_queue *queue, const struct assignment *assignment)
{
    const struct reserved_slice *slice = assignment->unsent;

    if (!slice || !is_running(assignment) || !has_its_panels(slice))
        return false;
    if (assignment->sent + 1 < assignment->slices || assignment->load->is_quick ||
        may_overtake(queue, assignment))
        return true;
    /* The results of slow nodes are due for long, and must not use up the limit for a device. */
    const uint64_t limits = speed_uses_device(&queue->speed, &assignment->tile.block) ? 2 : 1;
    if (queue->due_bytes > 0 && queue->supply.network->due_bytes / limits >= queue->due_len_max)
        return false;
    if (has_enough_searches(queue, assignment->load))
        return false;
    return !queue->holds_results &&
           queue->due_bytes < (uint64_t)queue->threads * DUE_LEN_PER_THREAD;
}

static size_t encode_pieces(const struct reserved_slice *reserved, const struct tile *slice,
                            uint8_t out[PANEL_PIECES_BODY_MAX])
{
    struct panel_pieces pieces = {.count = reserved->has_pieces ? reserved->count - 1 : 0};

    for (uint32_t i = 0; i < pieces.count; i++) {
        const struct cache_entry *source = reserved->operands[1 + i];

        pieces.all[i] =
            panel_piece_of(&slice->panels[BLOCK_B], &source->shared->panel, source->place.slot);
    }
    return panel_pieces_encode(&pieces, out);
}

static void send_slice(struct node_queue *queue, struct assignment *assignment)
{
    const struct tile slice = tile_slice(&assignment->tile, assignment->tiling, assignment->sent);
    const struct message head = {
        .kind = MSG_BLOCK,
        .block = {.tile_serial = assignment->serial,
                  .a_slot = assignment->unsent->operands[BLOCK_A]->place.slot,
                  .b_slot = assignment->unsent->operands[BLOCK_B]->place.slot,
                  .slice = assignment->sent,
                  .operation = assignment->load->is_quick ? 0 : assignment->operation->serial,
                  .slice_count = assignment->slices}};
    uint8_t body[BLOCK_BODY_MAX + PANEL_PIECES_BODY_MAX];
    size_t len = block_encode(&slice.block, body);

    if (assignment->gate)
        len += assignment->gate->ops->start(assignment->gate, body + len);
    len += encode_pieces(assignment->unsent, &slice, body + len);
    actions_copy_body(queue->members->out, member_send(queue->members, queue->member, head), body,
                      len);
    assignment->unsent = STAILQ_NEXT(assignment->unsent, link);
    queue->sent_slices++;
    if (++assignment->sent == assignment->slices) {
        assignment->due_len =
            dispatch_op_of(&slice.block)->due_len(assignment->operation, &slice.block);
        assignment->load->due++;
        queue->due_bytes += assignment->due_len;
        queue->supply.network->due_bytes += assignment->due_len;
    }
}

static void send_slices(struct node_queue *queue)
{
    struct assignment *assignment;

    TAILQ_FOREACH (assignment, &queue->assignments, link) {
        if (queue->sent_slices == queue->pending_slices ||
            (is_only_operation(assignment) && has_enough_searches(queue, assignment->load)))
            return;
        struct tile_gate *gate = assignment->gate;
        while (can_send_slice(queue, assignment) && (!gate || gate->ops->may_start(gate)))
            send_slice(queue, assignment);
    }
}

static void note_progress(struct node_queue *queue)
{
    queue->progress_ns = queue->members->now;
    member_moved(queue->members, queue->member);
}

/* Blocks go before further panels, so that the node does not wait for bytes that it needs later. */
void queue_advance(struct node_queue *queue)
{
    if (!queue_is_present(queue))
        return;
    /* A node without tiles may be reading a panel for a peer, or have a turn to pass on. */
    const bool has_work = queue->count > 0 || !TAILQ_EMPTY(&queue->supply.transfers);
    if (has_work && queue->sent_slices + queue->supply.in_flight == 0)
        note_progress(queue); /* it has owed nothing until now */
    do {
        for (struct assignment *next;
             (next = next_to_reserve(queue)) && reserve_slice(queue, next);)
            continue;
        send_slices(queue);
    } while (panel_supply_send(&queue->supply));
}

void queue_on_released(struct node_queue *queue)
{
    note_progress(queue);
    panel_supply_on_released(&queue->supply);
    panel_supply_wake(&queue->supply);
}

/* ---------- answers ---------- */

static struct assignment *find_assignment(const struct node_queue *queue, uint64_t serial)
{
    struct assignment *assignment = TAILQ_FIRST(&queue->assignments);

    while (assignment && assignment->serial != serial)
        assignment = TAILQ_NEXT(assignment, link);
    return assignment;
}

static void finish_slice(struct node_queue *queue, struct assignment *assignment,
                         uint64_t thread_ns)
{
    const struct tile slice = tile_slice(&assignment->tile, assignment->tiling, assignment->done++);
    struct operation *operation = assignment->operation;

    free_slice(queue, assignment, STAILQ_FIRST(&assignment->pending));
    queue->sent_slices--;
    queue->throughput.cost += block_cost(&slice.block);
    queue->throughput.finished_ns = queue->progress_ns = queue->members->now;
    if (assignment->serial >= queue->first_timed_serial)
        speed_sample(&queue->speed, &slice.block, thread_ns);
    member_delivered(queue->members, queue->member, PATIENCE_WORK, 1);
    panel_supply_wake(&queue->supply);
    if (!operation)
        return;
    assignment->load->cost_left -= assignment->slice_cost;
    operation->usage.node_ns += thread_ns / queue->threads;
    if (queue->member->idx < operation->work_count) {
        operation->work[queue->member->idx].cost += block_cost(&slice.block);
        operation->work[queue->member->idx].thread_ns += thread_ns;
    }
}

bool queue_on_progress(struct node_queue *queue, const struct message *head)
{
    struct assignment *assignment = find_assignment(queue, head->progress.tile_serial);

    if (!assignment) /* the result uses a different channel, and may have arrived first */
        return head->progress.tile_serial < queue->serial;
    if (head->progress.done_slices != assignment->done + 1 ||
        head->progress.done_slices > assignment->sent ||
        head->progress.done_slices == assignment->slices)
        return false;
    finish_slice(queue, assignment, head->progress.busy_ns);
    return true;
}

static void keep_part(struct assignment *assignment, const struct input *input)
{
    if (!assignment->result)
        assignment->result = malloc(assignment->result_len);
    if (assignment->result)
        memcpy(assignment->result + assignment->received, input->body, input->body_len);
    else
        assignment->operation->error = operation_no_memory;
}

bool queue_on_result(struct node_queue *queue, const struct input *input, struct assignment **ended)
{
    struct assignment *assignment = find_assignment(queue, input->head.result.tile_serial);

    if (!assignment || input->head.result.offset_bytes != assignment->received)
        return false;
    queue->progress_ns = queue->members->now;
    if (input->body_len == 0 && !assignment->operation) {
        *ended = assignment;
        return true;
    }
    const struct block *block = &assignment->tile.block;
    if (assignment->received == 0)
        assignment->result_len = block_result_len(block, input->body, input->body_len);
    const size_t left = assignment->result_len - assignment->received;
    if (assignment->sent < assignment->slices || left == 0 ||
        input->body_len != (left < BODY_MAX ? left : BODY_MAX))
        return false;
    if (is_running(assignment))
        keep_part(assignment, input);
    assignment->received += input->body_len;
    if (input->body_len < left)
        return true;
    finish_slice(queue, assignment, input->head.result.busy_ns);
    queue->finished++;
    *ended = assignment;
    return true;
}

static void leave_operation(struct assignment *assignment)
{
    struct tile_load *load = assignment->load;

    load->running--;
    load->unreserved -= assignment->reserved < assignment->slices;
    load->cost_left -= (assignment->slices - assignment->done) * assignment->slice_cost;
    LIST_REMOVE(assignment, copy);
    if (assignment->gate)
        assignment->gate->ops->close(assignment->gate);
    assignment->gate = NULL;
    assignment->tile.selected = NULL; /* only the sizes of its slices matter from now on */
    assignment->operation = NULL;
}

void queue_remove(struct node_queue *queue, struct assignment *assignment)
{
    const size_t len = block_len(&assignment->tile.block, BLOCK_C);

    if (assignment->operation)
        leave_operation(assignment);
    panel_supply_wake(&queue->supply);
    while (!STAILQ_EMPTY(&assignment->pending))
        free_slice(queue, assignment, STAILQ_FIRST(&assignment->pending));
    queue->sent_slices -= (uint32_t)(assignment->sent - assignment->done);
    if (assignment->sent == assignment->slices) {
        assignment->load->due--;
        queue->due_bytes -= assignment->due_len;
        queue->supply.network->due_bytes -= assignment->due_len;
    }
    tile_load_remove(assignment->load);
    queue->result_bytes -= len;
    queue->count--;
    TAILQ_REMOVE(&queue->assignments, assignment, link);
    free(assignment->result);
    free(assignment);
}

/* ---------- cancelling ---------- */

/* The slices that are sent keep their panels until the node answers. */
static void cancel(struct node_queue *queue, struct assignment *assignment)
{
    if (assignment->sent == 0) {
        queue_remove(queue, assignment);
        return;
    }
    assignment_abandon(assignment);
    leave_operation(assignment);
    panel_supply_wake(&queue->supply);
    while (assignment->unsent) {
        struct reserved_slice *slice = assignment->unsent;

        assignment->unsent = STAILQ_NEXT(slice, link);
        free_slice(queue, assignment, slice);
        assignment->reserved--;
    }
    member_send(queue->members, queue->member,
                (struct message){.kind = MSG_CANCEL, .cancel.tile_serial = assignment->serial});
}

/* Gives the transfer an operation that still needs its panel.  false: there is none. */
static bool adopt_transfer(const struct node_queue *queue, struct panel_transfer *transfer)
{
    const struct assignment *assignment;

    TAILQ_FOREACH (assignment, &queue->assignments, link) {
        for (const struct reserved_slice *slice = assignment->unsent; slice;
             slice = STAILQ_NEXT(slice, link)) {
            uint32_t idx = 0;

            while (idx < slice->count && slice->operands[idx] != transfer->entry)
                idx++;
            if (idx < slice->count) {
                transfer->operation = assignment->operation;
                transfer->side = slice_panel_side(slice->has_pieces, idx);
                return true;
            }
        }
    }
    return false;
}

void queue_cancel(struct node_queue *queue, const struct operation *operation, uint64_t idx)
{
    for (struct assignment *one = TAILQ_FIRST(&queue->assignments), *next; one; one = next) {
        next = TAILQ_NEXT(one, link);
        if (one->operation == operation && (idx == QUEUE_ALL_TILES || one->idx == idx))
            cancel(queue, one);
    }
    for (struct panel_transfer *one = TAILQ_FIRST(&queue->supply.transfers), *next; one;
         one = next) {
        next = TAILQ_NEXT(one, link);
        if (one->operation == operation && !adopt_transfer(queue, one))
            panel_supply_discard(&queue->supply, one->entry);
    }
}

void queue_trim(struct node_queue *queue)
{
    queue_set_working_memory(queue, queue->usual_memory, queue->usual_memory);
    shrink_working_set(queue, IDLE_CACHE_MAX);
}
