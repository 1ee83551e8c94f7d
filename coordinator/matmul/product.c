/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/product.h>

#include <cluster/util/text.h>
#include <coordinator/job/tasks.h>
#include <coordinator/matmul/product_check.h>
#include <nn/nn.h>

#include <inttypes.h>
#include <stdlib.h>

enum { PIECES_IN_FLIGHT = 8 }; /* of B, to one node */

/* The receive buffer for one block of C, and which block that is. */
struct result {
    struct result *next; /* spare, or waiting for the check */
    uint64_t idx;
    uint64_t instance; /* of the node, which may be gone when the block is checked */
    char name[BODY_NAME_MAX];
    float message[]; /* header and rows */
};

struct product_node {
    uint32_t depth;  /* blocks that it may have in flight */
    uint32_t blocks; /* that it has */
    /* The node has a buffer for each slot; a block's serial number modulo depth names the slot. */
    uint64_t serials[BODY_DEPTH_MAX];
    struct result *slots[BODY_DEPTH_MAX];
    uint64_t next_piece;
    uint32_t pieces; /* in flight */
    uint64_t finished;
};

struct product {
    struct product_config config;
    struct lifecycle life;
    struct tasks tasks;
    struct product_node nodes[MEMBERS_MAX]; /* by member index */
    bool must_assign;                       /* to all nodes, not just the one that answered */
    bool mixed;                             /* some node rounds differently */
    struct result *spare;
    uint64_t buffers;        /* allocated */
    struct checker *checker; /* NULL: nothing is checked */
    struct result *unchecked, *checking;
    struct check_job check;
    uint64_t wrong[COORD_NODES_MAX]; /* instances that failed the check */
    struct product_status status;
};

static void push(struct result **list, struct result *result)
{
    result->next = *list;
    *list = result;
}

static struct result *pop(struct result **list)
{
    struct result *result = *list;

    *list = result->next;
    return result;
}

static float *rows_of(struct result *result)
{
    return result->message + MESSAGE_HEADER / sizeof(float);
}

/* ---------- assigning ---------- */

static size_t message_len(const struct product *product)
{
    return MESSAGE_HEADER +
           product->config.shape.block_rows * product->config.shape.cols * sizeof(float);
}

static struct action *send_floats(struct product *product, const struct member *member,
                                  struct message head, const float *floats, uint64_t count)
{
    struct action *action = member_send(&product->life.members, member, head);

    action->body = floats;
    action->body_len = count * sizeof(float);
    return action;
}

static void send_block(struct product *product, const struct member *member, struct result *result,
                       uint64_t serial)
{
    const struct product_config *config = &product->config;
    const struct block block = blocks_at(&config->shape, result->idx);
    struct message head = {.kind = MSG_BLOCK, .step = serial, .aux = block.first};

    actions_post(product->life.members.out, member->conn,
                 (struct message){.kind = MSG_RESULT, .step = serial}, result->message,
                 message_len(product));
    send_floats(product, member, head, config->a + block.first * config->shape.inner,
                block.rows * config->shape.inner);
    head.kind = MSG_OPERAND;
    if (config->shape.op == BODY_COMBINE)
        send_floats(product, member, head, config->b + block.first * config->shape.cols,
                    block.rows * config->shape.cols);
}

/* When memory is short, the buffers that exist must do. */
static bool has_spare(struct product *product)
{
    if (!product->spare) {
        product->spare = calloc(1, sizeof *product->spare + message_len(product));
        product->buffers += product->spare != NULL;
    }
    if (product->buffers == 0)
        lifecycle_finish(&product->life, EXIT_OTHER, "not enough memory for one block of C");
    return product->spare != NULL;
}

/* Sends the next pieces of B and, after the last, one block.  false: it got no block. */
static bool assign(struct product *product, struct member *member, bool may_copy)
{
    const struct body_product *shape = &product->config.shape;
    struct product_node *node = &product->nodes[member->idx];
    struct result *result;
    uint32_t slot = 0;
    uint64_t idx;

    if (!member_is_able(member))
        return false;
    if (node->blocks + node->pieces == 0)
        member_moved(&product->life.members, member);
    for (; node->next_piece < blocks_pieces(shape) && node->pieces < PIECES_IN_FLIGHT;
         node->next_piece++, node->pieces++) {
        send_floats(product, member,
                    (struct message){.kind = MSG_OPERAND, .step = node->next_piece},
                    product->config.b + node->next_piece * BODY_PIECE_FLOATS,
                    blocks_piece_floats(shape, node->next_piece))
            ->user = node;
    }
    if (node->next_piece < blocks_pieces(shape) || node->blocks == node->depth ||
        !has_spare(product))
        return false;
    if (!tasks_take(&product->tasks, member->id, &idx) &&
        !(may_copy && node->blocks == 0 && tasks_take_copy(&product->tasks, member->id, &idx)))
        return false;
    while (node->slots[slot])
        slot++;
    node->slots[slot] = result = pop(&product->spare);
    node->blocks++;
    result->idx = idx;
    result->instance = member->instance;
    memcpy(result->name, member->name, sizeof result->name);
    send_block(product, member, result, node->serials[slot]);
    return true;
}

static void on_advance(void *job)
{
    struct product *product = job;
    struct members *members = &product->life.members;

    if (product->status.done == product->status.blocks) {
        product->status.end_ns = members->now;
        lifecycle_finish(&product->life, EXIT_DONE, "done");
    }
    /* One block at a time, so that a few blocks spread over many nodes. */
    while (product->must_assign) {
        product->must_assign = false;
        for (uint32_t i = 0; i < members->end; i++)
            product->must_assign |= assign(product, &members->all[i], false);
    }
    if (product->unchecked && !product->checking) {
        product->checking = pop(&product->unchecked);
        product->check =
            (struct check_job){.block = blocks_at(&product->config.shape, product->checking->idx),
                               .c = rows_of(product->checking)};
        lifecycle_compute(&product->life, &product->check);
    }
}

static void on_tick(void *job)
{
    struct product *product = job;
    struct members *members = &product->life.members;

    for (uint32_t i = 0; i < members->end; i++) {
        member_judge(members, &members->all[i], PATIENCE_WORK,
                     product->nodes[i].blocks + product->nodes[i].pieces);
        assign(product, &members->all[i], true);
    }
}

/* ---------- results ---------- */

static void keep(struct product *product, struct result *result)
{
    const struct body_product *shape = &product->config.shape;
    const struct block block = blocks_at(shape, result->idx);

    memcpy(product->config.c + block.first * shape->cols, rows_of(result),
           block.rows * shape->cols * sizeof(float));
    product->life.step = ++product->status.done;
    push(&product->spare, result);
}

static void compare_copy(struct product *product, struct result *result)
{
    const struct body_product *shape = &product->config.shape;
    const struct block block = blocks_at(shape, result->idx);
    char text[ACTION_TEXT_MAX];

    push(&product->spare, result);
    if (product->checker || product->mixed ||
        memcmp(product->config.c + block.first * shape->cols, rows_of(result),
               block.rows * shape->cols * sizeof(float)) == 0)
        return;
    text_format(text, sizeof text,
                "two nodes, one of them %s, computed rows %" PRIu64 "..%" PRIu64
                " differently; use --check to find the faulty one",
                result->name, block.first, block.first + block.rows - 1);
    lifecycle_finish(&product->life, EXIT_OTHER, text);
}

static void on_message(void *job, struct member *member, const struct input *input)
{
    struct product *product = job;
    const struct body_product *shape = &product->config.shape;
    struct product_node *node = &product->nodes[member->idx];
    const uint64_t slot = input->head.step % node->depth;
    struct result *result = node->slots[slot];

    if (input->head.kind != MSG_RESULT)
        return;
    if (!result || input->user != result->message || input->head.step != node->serials[slot] ||
        input->head.aux != blocks_at(shape, result->idx).first ||
        input->body_len != blocks_at(shape, result->idx).rows * shape->cols * sizeof(float)) {
        member_drop(&product->life.members, member, MEMBER_PROTOCOL);
        return;
    }
    member_delivered(&product->life.members, member, PATIENCE_WORK, 1);
    node->slots[slot] = NULL;
    node->serials[slot] += node->depth;
    node->blocks--;
    node->finished++;
    if (tasks_finish(&product->tasks, member->id, result->idx) != TASK_FIRST)
        compare_copy(product, result);
    else if (product->checker)
        push(&product->unchecked, result);
    else
        keep(product, result);
    assign(product, member, true);
}

static void run_check(void *job, void *task)
{
    const struct product *product = job;

    check_run(product->checker, task);
}

static void blame(struct product *product, const struct result *result)
{
    const struct block block = product->check.block;
    struct members *members = &product->life.members;

    for (uint32_t i = 0; i < product->status.wrong; i++)
        if (product->wrong[i] == result->instance)
            return;
    actions_event(members->out,
                  "wrong node=%s rows=%" PRIu64 "..%" PRIu64
                  " reason=\"incorrect result; recomputed by the coordinator\"",
                  result->name, block.first, block.first + block.rows - 1);
    if (product->status.wrong < COORD_NODES_MAX)
        product->wrong[product->status.wrong++] = result->instance;
    for (uint32_t i = 0; i < members->end; i++)
        if (member_is_able(&members->all[i]) && members->all[i].instance == result->instance)
            member_drop(members, &members->all[i], MEMBER_WRONG);
}

static void on_checked(void *job)
{
    struct product *product = job;

    if (!product->check.right && product->life.phase != LIFECYCLE_END)
        blame(product, product->checking);
    keep(product, product->checking);
    product->checking = NULL;
}

/* ---------- members ---------- */

/* One block for each thread, one arriving and one leaving. */
static void on_welcome(void *job, struct member *member, struct action *welcome)
{
    struct product *product = job;
    struct product_node *node = &product->nodes[member->idx];
    struct body_product shape = product->config.shape;
    uint8_t body[BODY_PRODUCT_BYTES];

    shape.depth = member->threads + 2 < BODY_DEPTH_MAX ? member->threads + 2 : BODY_DEPTH_MAX;
    if (shape.depth > product->status.blocks)
        shape.depth = (uint32_t)product->status.blocks;
    *node = (struct product_node){.depth = shape.depth};
    if (product->config.lifecycle.in_process) /* it reads B in place */
        node->next_piece = blocks_pieces(&shape);
    for (uint32_t i = 0; i < node->depth; i++)
        node->serials[i] = i;
    welcome->head.aux = PURPOSE_PRODUCT;
    actions_copy_body(product->life.members.out, welcome, body, body_product_encode(&shape, body));
}

static bool on_member_up(void *job, struct member *member, const struct body_ready *ready,
                         char *details)
{
    struct product *product = job;
    const bool differs = ready->fingerprint != product->config.fingerprint;

    if (differs && product->config.shape.op == BODY_MULTIPLY) {
        actions_event(product->life.members.out,
                      "warning node=%s reason=\"its OpenBLAS kernel rounds differently; the "
                      "low-order bits of the result may differ between runs\"",
                      member->name);
    }
    details[0] = '\0';
    product->mixed |= differs;
    product->status.helped++;
    product->must_assign = true;
    return true;
}

static void reclaim(struct product *product, struct product_node *node)
{
    for (uint32_t slot = 0; slot < node->depth; slot++)
        if (node->slots[slot])
            push(&product->spare, node->slots[slot]);
    node->depth = 0;
}

static void on_member_down(void *job, struct member *member, enum member_end end, char *details)
{
    struct product *product = job;
    struct product_node *node = &product->nodes[member->idx];

    (void)end;
    text_append(details, ACTION_TEXT_MAX, " blocks=%" PRIu32 " finished=%" PRIu64 " nodes=%" PRIu32,
                node->blocks, node->finished, product->life.members.able);
    tasks_requeue(&product->tasks, member->id);
    reclaim(product, node);
    product->must_assign = true;
}

static void on_start(void *job)
{
    struct product *product = job;
    const struct members *members = &product->life.members;

    product->status.begun_ns = members->now;
    if (!product->config.lifecycle.in_process)
        actions_event(members->out, "begin nodes=%" PRIu32 " blocks=%" PRIu64 " rows=%" PRIu64,
                      members->able, product->status.blocks, product->config.shape.block_rows);
}

static void on_released(void *job, struct member *member)
{
    struct product *product = job;

    product->nodes[member->idx].pieces--;
    member_moved(&product->life.members, member);
    while (assign(product, member, false))
        continue;
}

static void on_interrupt(void *job, enum exit_code code, const char *text)
{
    struct product *product = job;
    char line[ACTION_TEXT_MAX];

    if (code == EXIT_NODES) {
        text_format(line, sizeof line,
                    "no node is left, and none joined within %" PRIu64 " s: %" PRIu64 " of %" PRIu64
                    " blocks done",
                    product->config.lifecycle.wait_ns / 1000000000, product->status.done,
                    product->status.blocks);
    } else {
        text_format(line, sizeof line, "%s; nothing was written", text);
    }
    lifecycle_finish(&product->life, code, line);
}

static const struct job_type multiplication = {
    .welcome = on_welcome,
    .member_up = on_member_up,
    .member_down = on_member_down,
    .start = on_start,
    .message = on_message,
    .released = on_released,
    .run = run_check,
    .computed = on_checked,
    .tick = on_tick,
    .advance = on_advance,
    .interrupt = on_interrupt,
};

int product_open(struct product **out, const struct product_config *config)
{
    struct product *product = calloc(1, sizeof *product);
    struct checker_config checker = {
        .a = config->a, .b = config->b, .seed = config->lifecycle.members.run_id};

    if (!product)
        return NN_ENOMEM;
    product->config = *config;
    product->config.shape.depth = 1;
    checker.shape = &product->config.shape;
    assert(body_product_ok(checker.shape));
    lifecycle_init(&product->life, &config->lifecycle, &multiplication, product);
    product->status.blocks = blocks_count(checker.shape);
    if (!tasks_open(&product->tasks, product->status.blocks) ||
        (config->check && checker_open(&product->checker, &checker) < 0)) {
        product_free(product);
        return NN_ENOMEM;
    }
    *out = product;
    return 0;
}

void product_free(struct product *product)
{
    if (!product)
        return;
    for (uint32_t i = 0; i < product->life.members.end; i++)
        reclaim(product, &product->nodes[i]);
    while (product->spare)
        free(pop(&product->spare));
    while (product->unchecked)
        free(pop(&product->unchecked));
    free(product->checking);
    checker_free(product->checker);
    tasks_close(&product->tasks);
    free(product);
}

struct lifecycle *product_lifecycle(struct product *product)
{
    return &product->life;
}

struct product_status product_status(const struct product *product)
{
    struct product_status status = product->status;

    status.ready = product->life.members.able;
    status.again = product->tasks.repeated;
    return status;
}
