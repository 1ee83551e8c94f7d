/* SPDX-License-Identifier: MIT */
#include "model_node.h"

#include "tests/cluster/random.h"
#include "tests/matmul/require.h"

#include <blocks/panel_hash.h>
#include <blocks/tile_compute.h>
#include <cluster/proto/panels.h>
#include <cluster/util/budget.h>
#include <cluster/util/text.h>

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { JITTER_STEPS = 1000 };
enum { RUN_LEN_OFFSET = 2 }; /* in a packed body */

static const double machine_memory = 16 * 0x1p30, free_memory = 14 * 0x1p30;

struct model_panel {
    uint64_t serial;
    uint32_t source_id; /* of the node that it is pulled from; 0: the coordinator sends it */
    bool is_complete;
    uint32_t attempt;
    size_t packed_len; /* of the bodies in which it has come */
};

struct model_pull {
    TAILQ_ENTRY(model_pull) link;
    struct happening pull;
    uint64_t asked_ns;
};

struct model_tile {
    TAILQ_ENTRY(model_tile) link;
    uint64_t serial, slices, received, done;
    struct block block; /* of its first slice */
    uint64_t matches;
    uint64_t computing; /* slices in the running job */
    bool is_cancelled;
};

/* `start` is the part of the body that is not zeros. */
static void answer(const struct model_node *node, struct message head, const void *start,
                   size_t start_len, size_t len)
{
    struct happening message = {.kind = AT_HUB, .node = node->idx, .head = head, .len = len};

    message.head.run_id = node->run_id;
    assert(start_len <= sizeof message.body);
    if (start_len > 0)
        memcpy(message.body, start, start_len);
    fabric_send(node->fabric, &message);
}

static void report(const struct model_node *node, struct message head)
{
    answer(node, head, NULL, 0, 0);
}

void model_node_open(struct model_node *node)
{
    struct body_join join = {.instance = node->idx + 1, .threads = node->plan.threads};
    uint8_t body[BODY_MAX];

    TAILQ_INIT(&node->tiles);
    TAILQ_INIT(&node->pulls);
    text_format(join.name, sizeof join.name, "n%" PRIu32, node->idx);
    const size_t len = body_join_encode(&join, body);
    answer(node, (struct message){.kind = MSG_JOIN, .join.protocol = MESSAGE_PROTOCOL}, body, len,
           len);
}

void model_node_close(struct model_node *node)
{
    for (struct model_tile *tile = TAILQ_FIRST(&node->tiles), *next; tile; tile = next) {
        next = TAILQ_NEXT(tile, link);
        free(tile);
    }
    for (struct model_pull *pull = TAILQ_FIRST(&node->pulls), *next; pull; pull = next) {
        next = TAILQ_NEXT(pull, link);
        free(pull);
    }
    free(node->slots);
}

/* With a plan's memory, the node has exactly that. */
static struct budget budget_of(const struct node_plan *plan)
{
    const struct machine_limits machine = {
        .cpus = plan->threads, .memory = machine_memory, .free_len = free_memory};

    if (plan->memory > 0)
        return (struct budget){.matrix_len = plan->memory, .working_len = plan->memory};
    return budget_for(&machine, &(struct demand){.calls_blas = true});
}

static void send_capacity(const struct model_node *node)
{
    const struct budget budget = budget_of(&node->plan);
    const double probe_ns = block_cost(&tile_probe) * node->plan.cost_ns;

    answer(node,
           (struct message){.kind = MSG_CAPACITY,
                            .capacity = {.has_device = node->device.speed > 0,
                                         .threads = node->plan.threads,
                                         .memory_bytes = budget.matrix_len,
                                         .working_bytes = budget.working_len,
                                         .probe_ns = (uint64_t)probe_ns}},
           &budget.working_len_max, sizeof(uint64_t), sizeof(uint64_t));
}

static void on_welcome(struct model_node *node, const struct message *head)
{
    uint8_t body[BODY_MAX];
    const size_t len =
        body_ready_encode(&(struct body_ready){.fingerprint = head->welcome.fingerprint}, body);

    node->run_id = head->run_id;
    answer(node, (struct message){.kind = MSG_ADDRESSES}, NULL, 0, 1); /* an empty list */
    answer(node, (struct message){.kind = MSG_READY}, body, len, len);
    send_capacity(node);
}

void model_node_lose_device(struct model_node *node)
{
    node->device.speed = 0;
    send_capacity(node);
}

/* ---------- panels ---------- */

static struct model_panel *slot_at(struct model_node *node, uint64_t slot)
{
    if (slot < node->slots_count)
        return &node->slots[slot];
    const uint32_t count = 2 * (uint32_t)slot + 1;
    struct model_panel *slots = require_memory(count * sizeof *slots);

    for (uint32_t i = 0; i < node->slots_count; i++)
        slots[i] = node->slots[i];
    free(node->slots);
    node->slots = slots;
    node->slots_count = count;
    return &slots[slot];
}

static void serve_pulls(struct model_node *node)
{
    for (struct model_pull *one = TAILQ_FIRST(&node->pulls), *next; one; one = next) {
        const struct model_panel *panel = slot_at(node, one->pull.head.pull.source_slot);

        next = TAILQ_NEXT(one, link);
        if (panel->serial != one->pull.head.pull.source_serial || !panel->is_complete)
            continue;
        one->pull.len = panel->packed_len;
        fabric_pull(node->fabric, &one->pull, node->idx, one->asked_ns);
        TAILQ_REMOVE(&node->pulls, one, link);
        free(one);
    }
}

void model_node_on_request(struct model_node *source, const struct happening *pull)
{
    struct model_pull *waiting = require_memory(sizeof *waiting);

    waiting->pull = *pull;
    waiting->pull.kind = AT_PULLED;
    waiting->asked_ns = source->fabric->now;
    TAILQ_INSERT_TAIL(&source->pulls, waiting, link);
    serve_pulls(source);
}

static uint64_t hash_of_zeros(size_t len)
{
    static const uint8_t zeros[PANEL_PART_LEN];
    static struct {
        size_t len;
        uint64_t hash;
    } known[61];
    const size_t idx = len % (sizeof known / sizeof *known);

    if (known[idx].len == len)
        return known[idx].hash;
    known[idx].len = len;
    known[idx].hash = 0;
    for (size_t offset = 0; offset < len; offset += PANEL_PART_LEN)
        known[idx].hash += panel_hash_part(offset, zeros, panel_part_len(len, offset));
    return known[idx].hash;
}

static void on_pull(struct model_node *node, const struct message *head)
{
    struct model_panel *panel = slot_at(node, head->pull.slot);
    const uint32_t attempt = panel->serial == head->pull.serial ? panel->attempt + 1 : 0;

    *panel = (struct model_panel){head->pull.serial, head->pull.source_id, false, attempt, 0};
}

static void on_pulled(struct model_node *node, const struct message *head, size_t packed_len)
{
    struct model_panel *panel = slot_at(node, head->pull.slot);

    if (panel->serial != head->pull.serial || panel->source_id != head->pull.source_id)
        return;
    panel->is_complete = true;
    panel->packed_len = packed_len;
    report(node, (struct message){.kind = MSG_PULLED,
                                  .pulled = {.slot = head->pull.slot,
                                             .serial = head->pull.serial,
                                             .source_id = head->pull.source_id,
                                             .attempt = panel->attempt,
                                             .hash = hash_of_zeros(head->pull.panel_bytes),
                                             .received_bytes = packed_len}});
    serve_pulls(node);
}

static void on_operand(struct model_node *node, const struct happening *message)
{
    const struct message *head = &message->head;
    struct model_panel *panel = slot_at(node, head->operand.slot);
    const size_t packed_len =
        (head->operand.offset_bytes > 0 ? panel->packed_len : 0) + message->len;
    uint32_t len = (uint32_t)message->len;

    if (head->operand.encoding == PANEL_IS_PACKED)
        memcpy(&len, message->body + RUN_LEN_OFFSET, sizeof len);
    const bool is_complete =
        len > 0 && head->operand.offset_bytes + len == head->operand.panel_bytes;

    *panel = (struct model_panel){head->operand.serial, 0, is_complete, 0, packed_len};
    if (is_complete)
        serve_pulls(node);
}

/* ---------- tiles ---------- */

/* The mean number of a row's matches.  In the order of their scores, each column is a new one with
 * the same chance, so the count of new ones before the K-th old one is negative binomial. */
static double matches_per_row(uint32_t top, uint64_t columns, float seen)
{
    const double most = fmin(top, (double)columns);
    const double new_share = (double)columns / ((double)columns + (double)seen);

    if (seen < (float)top)
        return most;
    double log_chance = top * log1p(-new_share), missing = 0;
    for (uint32_t count = 0; count < most; count++) {
        missing += (most - count) * exp(log_chance);
        log_chance += log(new_share * (top + count) / (count + 1));
    }
    return fmax(0, most - missing);
}

static uint64_t count_matches(const struct block *block, const float seen[2])
{
    const uint32_t top = block->search.top;
    const double of_a = (double)block->m * matches_per_row(top, block->n, seen[BLOCK_A]);
    const double of_b = (double)block->n * matches_per_row(top, block->m, seen[BLOCK_B]);

    return (uint64_t)round(block->mirrored ? of_a + of_b : of_a);
}

/* The first tile whose serial number is at least this one, or NULL. */
static struct model_tile *tile_from(const struct model_node *node, uint64_t serial)
{
    struct model_tile *tile = TAILQ_FIRST(&node->tiles);

    while (tile && tile->serial < serial)
        tile = TAILQ_NEXT(tile, link);
    return tile;
}

static void on_block(struct model_node *node, const struct happening *message)
{
    const struct message *head = &message->head;
    struct model_tile *next = tile_from(node, head->block.tile_serial);
    const uint8_t *names = message->body + BLOCK_ENCODED_LEN;
    const float seen[] = {node->seen[names[BLOCK_A]], node->seen[names[BLOCK_B]]};

    require(slot_at(node, head->block.a_slot)->is_complete &&
                slot_at(node, head->block.b_slot)->is_complete,
            "a slice has come before its panels");
    if (next && next->serial == head->block.tile_serial) {
        next->received++;
        return;
    }
    struct model_tile *tile = require_memory(sizeof *tile);
    *tile = (struct model_tile){
        .serial = head->block.tile_serial, .slices = head->block.slice_count, .received = 1};
    require(block_decode(&tile->block, message->body, BLOCK_ENCODED_LEN), "a BLOCK is malformed");
    tile->matches = count_matches(&tile->block, seen);
    if (next)
        TAILQ_INSERT_BEFORE(next, tile, link);
    else
        TAILQ_INSERT_TAIL(&node->tiles, tile, link);
}

static void end_tile(struct model_node *node, struct model_tile *tile, uint64_t thread_ns)
{
    const struct match_list list = {.count = tile->matches};
    const size_t len = tile->block.op == BLOCK_SEARCH ? matches_len(&list, sizeof list)
                                                      : block_len(&tile->block, BLOCK_C);
    struct message head = {.kind = MSG_RESULT,
                           .result = {.tile_serial = tile->serial, .busy_ns = thread_ns}};

    if (tile->is_cancelled)
        report(node, head);
    for (; !tile->is_cancelled && head.result.offset_bytes < len;
         head.result.offset_bytes += BODY_MAX)
        answer(node, head, &list, sizeof list, MIN(len - head.result.offset_bytes, BODY_MAX));
    TAILQ_REMOVE(&node->tiles, tile, link);
    free(tile);
}

static void on_cancel(struct model_node *node, uint64_t serial)
{
    struct model_tile *tile = tile_from(node, serial);

    if (!tile || tile->serial != serial)
        return;
    tile->is_cancelled = true;
    if (tile->computing == 0)
        end_tile(node, tile, 0);
}

static bool uses_device(const struct model_node *node, const struct block *block)
{
    return node->device.speed > 0 && (block->is_ordered || block->op == BLOCK_SEARCH);
}

static double slice_ns(const struct model_node *node, const struct block *block)
{
    const double cpu_ns = block_cost(block) * node->plan.cost_ns;
    const double panels_len = (double)(block_len(block, BLOCK_A) + block_len(block, BLOCK_B));

    if (!uses_device(node, block))
        return block->has_integers ? cpu_ns / node->integer_speed : cpu_ns;
    return cpu_ns / node->device.speed + panels_len * node->device.byte_ns + node->device.launch_ns;
}

/* As on a real node, a job has one slice for each thread, and ends with the longest of them.  They
 * may belong to the same band, and the threads share a band's slices if there are too few. */
static void start_job(struct model_node *node)
{
    struct model_tile *tile;
    uint32_t threads = 0;
    double longest_ns = 0;
    bool is_shared = true;

    TAILQ_FOREACH (tile, &node->tiles, link) {
        if (tile->done == tile->received)
            continue;
        const uint64_t ready = tile->block.is_band ? tile->received - tile->done : 1;

        node->is_computing = true;
        tile->computing = MIN(ready, node->plan.threads - threads);
        threads += (uint32_t)tile->computing;
        node->device_slices += uses_device(node, &tile->block);
        longest_ns = fmax(longest_ns, slice_ns(node, &tile->block));
        is_shared &= tile->block.is_band;
        if (threads == node->plan.threads)
            break;
    }
    if (threads == 0)
        return;
    const double share = is_shared ? (double)threads / node->plan.threads : 1;
    const double draw = (double)random_below(&node->random, JITTER_STEPS) / JITTER_STEPS;
    const uint64_t busy_ns = (uint64_t)(longest_ns * (1 + node->jitter * draw));
    const struct happening end = {
        .kind = AT_COMPUTED, .node = node->idx, .head.progress.busy_ns = busy_ns};
    fabric_schedule(node->fabric, &end, node->fabric->now + (uint64_t)(share * (double)busy_ns));
}

static void on_computed(struct model_node *node, uint64_t busy_ns)
{
    node->is_computing = false;
    for (struct model_tile *tile = TAILQ_FIRST(&node->tiles), *next; tile; tile = next) {
        next = TAILQ_NEXT(tile, link);
        for (; tile->computing > 0; tile->computing--) {
            if (++tile->done == tile->slices || tile->is_cancelled) {
                end_tile(node, tile, busy_ns);
                break;
            }
            report(node, (struct message){.kind = MSG_PROGRESS,
                                          .progress = {.tile_serial = tile->serial,
                                                       .done_slices = tile->done,
                                                       .busy_ns = busy_ns}});
        }
    }
}

static void on_peers(struct model_node *node, const struct message *head)
{
    const struct message_links links = {.peers_serial = head->peers.serial,
                                        .linked_ranks = UINT64_MAX};

    report(node, (struct message){.kind = MSG_LINKS, .links = links});
}

static void on_message(struct model_node *node, const struct happening *message)
{
    const struct message *head = &message->head;

    if (head->kind == MSG_WELCOME)
        on_welcome(node, head);
    else if (head->kind == MSG_PEERS)
        on_peers(node, head);
    else if (head->kind == MSG_OPERAND)
        on_operand(node, message);
    else if (head->kind == MSG_PULL)
        on_pull(node, head);
    else if (head->kind == MSG_BOUNDS)
        memcpy(&node->seen[head->bounds.slot], message->body, sizeof(float));
    else if (head->kind == MSG_BLOCK)
        on_block(node, message);
    else if (head->kind == MSG_CANCEL)
        on_cancel(node, head->cancel.tile_serial);
    else if (head->kind != MSG_TIMEOUT) /* the model has no keepalives */
        require(false, "the model of a node does not know %s", message_name(head->kind));
}

void model_node_on_happening(struct model_node *node, const struct happening *happening)
{
    if (happening->kind == AT_PULLED)
        on_pulled(node, &happening->head, happening->len);
    else if (happening->kind == AT_COMPUTED)
        on_computed(node, happening->head.progress.busy_ns);
    else
        on_message(node, happening);
    if (!node->is_computing)
        start_job(node);
}
