/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/node_queue.h>

#include <assert.h>
#include <math.h>
#include <string.h>

enum {
    WINDOW_MIN = 8, /* full messages in flight to a node; more while all nodes have few */
    WINDOW_MAX = 128,
    WINDOW_ALL = 1024,
    METERED_MIN = 16, /* messages; fewer measure only the round trip */
    LATE_FACTOR = 3,
    LATE_INFERENCE_NS = 10000000,
    LATE_MATRIX_NS = 250000000
};

static const double late_max_ns = 1e15;

static uint32_t slot_of(const struct node_queue *queue, const struct cache_entry *entry)
{
    return (uint32_t)(entry - queue->cache.entries);
}

static void evict(struct node_queue *queue, uint64_t limit)
{
    for (struct cache_entry *entry; (entry = cache_victim(&queue->cache, limit));) {
        member_send(queue->members, queue->member,
                    (struct message){.kind = MSG_OPERAND, .first = slot_of(queue, entry)});
        cache_remove(&queue->cache, entry);
    }
}

/* false: the memory is in use by earlier blocks. */
static bool reserve(struct node_queue *queue, struct assignment *assignment)
{
    const struct operation *operation = assignment->operation;
    const struct tile *tile = &assignment->tile;
    uint64_t needed = queue->result_bytes + block_len(&tile->block, BLOCK_C);
    struct cache_entry *found[2];

    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        found[side] = cache_find(&queue->cache, operation->keys[side], &tile->panels[side]);
        if (found[side])
            cache_use(&queue->cache, found[side]);
        else
            needed += block_len(&tile->block, side);
    }
    if (needed <= queue->memory)
        evict(queue, queue->memory - needed);
    const bool fits = queue->cache.bytes + needed <= queue->memory;
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        if (fits && !found[side]) {
            found[side] = cache_add(&queue->cache, operation->keys[side], &tile->panels[side],
                                    operation->kept[side]);
            cache_use(&queue->cache, found[side]);
        } else if (!fits && found[side]) {
            found[side]->users--;
        }
        assignment->operands[side] = fits ? found[side] : NULL;
    }
    queue->result_bytes += fits ? block_len(&tile->block, BLOCK_C) : 0;
    return fits;
}

static void unreserve(struct node_queue *queue, const struct assignment *assignment)
{
    if (!assignment->operands[BLOCK_A])
        return;
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        struct cache_entry *entry = assignment->operands[side];

        entry->users--;
        if (entry->sent < entry->len)
            entry->key = 0;
    }
    queue->result_bytes -= block_len(&assignment->tile.block, BLOCK_C);
}

/* false: the window is full. */
static bool send_operand(struct node_queue *queue, struct assignment *assignment,
                         enum block_side side)
{
    struct cache_entry *entry = assignment->operands[side];
    struct link_meter *link = queue->link;

    while (entry->sent < entry->len) {
        const size_t left = entry->len - entry->sent, len = left < BODY_MAX ? left : BODY_MAX;
        const struct message head = {.kind = MSG_OPERAND,
                                     .first = slot_of(queue, entry),
                                     .aux = entry->sent,
                                     .total_len = entry->len};

        if (queue->in_flight >= (link->in_flight < WINDOW_ALL ? WINDOW_MAX : WINDOW_MIN))
            return false;
        struct action *action = member_send(queue->members, queue->member, head);
        uint8_t *body = actions_new_body(queue->members->out, action, len);
        if (!body)
            return false;
        tile_read(&assignment->tile, &assignment->operation->data, side, entry->sent, body, len);
        entry->sent += len;
        assignment->operation->bytes_sent += len;
        if (len < BODY_MAX)
            break;
        if (link->in_flight++ == 0) {
            link->sent = 0;
            link->since_ns = queue->members->now;
        }
        link->sent++;
        queue->in_flight++;
        action->user = queue;
    }
    return true;
}

static void transmit(struct node_queue *queue)
{
    for (; queue->sent < queue->count; queue->sent++) {
        struct assignment *next = &queue->assignments[queue->sent];
        uint8_t body[BLOCK_BODY_MAX];

        if ((!next->operands[BLOCK_A] && !reserve(queue, next)) ||
            !send_operand(queue, next, BLOCK_B) || !send_operand(queue, next, BLOCK_A))
            return;
        const struct message head = {.kind = MSG_BLOCK,
                                     .step = queue->finished + queue->sent,
                                     .first = slot_of(queue, next->operands[BLOCK_A]),
                                     .count = slot_of(queue, next->operands[BLOCK_B])};
        actions_copy_body(queue->members->out, member_send(queue->members, queue->member, head),
                          body, block_encode(&next->tile.block, body));
    }
}

void queue_assign(struct node_queue *queue, struct operation *operation, uint64_t idx)
{
    assert(queue->count < BLOCK_DEPTH_MAX);
    if (queue->count == 0) {
        queue->progress_ns = queue->members->now;
        member_moved(queue->members, queue->member);
    }
    queue->assignments[queue->count++] =
        (struct assignment){.operation = operation,
                            .idx = idx,
                            .assigned_ns = queue->members->now,
                            .tile = operation_tile(operation, idx)};
    transmit(queue);
}

void queue_on_released(struct node_queue *queue)
{
    struct link_meter *link = queue->link;

    queue->progress_ns = queue->members->now;
    member_moved(queue->members, queue->member);
    queue->in_flight--;
    if (--link->in_flight == 0 && link->sent >= METERED_MIN)
        rate_sample(&link->rate, (double)link->sent * BODY_MAX,
                    queue->progress_ns - link->since_ns);
    transmit(queue);
}

struct assignment *queue_on_result(struct node_queue *queue, const struct input *input)
{
    struct assignment *oldest = &queue->assignments[0];

    if (queue->sent == 0 || input->head.step != queue->finished ||
        input->head.aux != oldest->received)
        return NULL;
    const size_t left = block_len(&oldest->tile.block, BLOCK_C) - oldest->received;
    if (input->body_len != (left < BODY_MAX ? left : BODY_MAX))
        return NULL;
    oldest->received += input->body_len;
    queue->progress_ns = queue->members->now;
    return oldest;
}

static void remove_at(struct node_queue *queue, uint32_t idx)
{
    struct assignment *at = &queue->assignments[idx];

    unreserve(queue, at);
    memmove(at, at + 1, (--queue->count - idx) * sizeof *at);
}

void queue_pop(struct node_queue *queue)
{
    remove_at(queue, 0);
    queue->sent--;
    queue->finished++;
    member_delivered(queue->members, queue->member, PATIENCE_WORK, 1);
    transmit(queue);
}

void queue_abandon(struct node_queue *queue, const struct operation *operation)
{
    for (uint32_t i = queue->count; i-- > 0;) {
        if (queue->assignments[i].operation != operation)
            continue;
        if (i < queue->sent)
            queue->assignments[i].operation = NULL;
        else
            remove_at(queue, i);
    }
    transmit(queue);
}

void queue_trim(struct node_queue *queue)
{
    evict(queue, queue->memory);
}

static bool will_send(const struct node_queue *queue, const struct operation *operation,
                      const struct tile *tile, enum block_side side)
{
    for (uint32_t i = queue->sent; i < queue->count; i++) {
        const struct assignment *waiting = &queue->assignments[i];

        if (waiting->operation == operation &&
            waiting->tile.panels[side].offset == tile->panels[side].offset)
            return true;
    }
    return false;
}

size_t queue_missing(struct node_queue *queue, const struct operation *operation,
                     const struct tile *tile)
{
    size_t bytes = 0;

    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        if (!cache_find(&queue->cache, operation->keys[side], &tile->panels[side]) &&
            !will_send(queue, operation, tile, side))
            bytes += block_len(&tile->block, side);
    }
    return bytes;
}

static double thread_ns(const struct node_queue *queue, const struct block *block)
{
    return block_cost(block) / speed_for(&queue->speed, block);
}

double queue_block_ns(const struct node_queue *queue, const struct block *block)
{
    const struct tiling tiling = tiling_even(block, block->exact ? 1 : queue->threads);

    return thread_ns(queue, block) / fmin((double)tiling_count(block, tiling), queue->threads);
}

double queue_backlog_ns(const struct node_queue *queue)
{
    double ns = 0;

    for (uint32_t i = 0; i < queue->count; i++)
        ns += thread_ns(queue, &queue->assignments[i].tile.block) / queue->threads;
    return ns;
}

uint64_t queue_deadline(const struct node_queue *queue)
{
    const struct block *oldest = &queue->assignments[0].tile.block;

    if (queue->count == 0 || queue->is_late)
        return UINT64_MAX;
    uint64_t slack_ns = LATE_MATRIX_NS * (uint64_t)(1 + queue->false_alarms);
    for (uint32_t i = 0; i < queue->count; i++)
        if (queue->assignments[i].tile.block.op == BLOCK_INFER)
            slack_ns = LATE_INFERENCE_NS;
    const double expected_ns =
        queue_block_ns(queue, oldest) + (double)queue->rtt_ns + BODY_MAX / queue->link->rate.now;
    return queue->progress_ns + slack_ns + (uint64_t)fmin(LATE_FACTOR * expected_ns, late_max_ns);
}

bool queue_is_straggler(const struct node_queue *queue, const struct node_queue *idle)
{
    const struct assignment *oldest = &queue->assignments[0];
    const struct block *block = &oldest->tile.block;

    if (queue->count == 0 || queue->is_late || !oldest->operation || oldest->operation->done == 0)
        return false;
    const size_t bytes = block_len(block, BLOCK_A) + block_len(block, BLOCK_C);
    const double expected_ns = queue_block_ns(idle, block) + (double)bytes / idle->link->rate.now;
    const uint64_t since_ns =
        idle->progress_ns > oldest->assigned_ns ? idle->progress_ns : oldest->assigned_ns;
    return (double)(queue->members->now - since_ns) > LATE_MATRIX_NS + LATE_FACTOR * expected_ns;
}
