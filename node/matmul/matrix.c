/* SPDX-License-Identifier: MIT */
#include <node/matmul/matrix.h>

#include <assert.h>
#include <string.h>

/* ---------- landings ---------- */

static void post(struct matrix *matrix, struct message head, uint8_t *buf, uint64_t floats)
{
    actions_post(matrix->uplink->out, matrix->uplink->conn, head, buf,
                 MESSAGE_HEADER + floats * sizeof(float));
}

static void post_piece(struct matrix *matrix, uint64_t idx)
{
    struct matrix_engine *engine = &matrix->engine;

    /* A short last one may have come before its landing. */
    if (idx >= engine->pieces || engine->here[idx])
        return;
    post(matrix, (struct message){.kind = MSG_OPERAND, .step = idx},
         engine->stages[idx % MATRIX_STAGES], blocks_piece_floats(&engine->shape, idx));
}

static void post_slot(struct matrix *matrix, uint32_t idx, uint64_t serial)
{
    const struct body_product *shape = &matrix->shape;
    struct matrix_slot *slot = &matrix->slots[idx];

    slot->serial = serial;
    slot->has_a = false;
    slot->has_b = shape->op == BODY_MULTIPLY;
    post(matrix, (struct message){.kind = MSG_BLOCK, .step = serial}, matrix->engine.a[idx],
         shape->block_rows * shape->inner);
    if (shape->op == BODY_COMBINE)
        post(matrix, (struct message){.kind = MSG_OPERAND, .step = serial},
             matrix->engine.b_rows[idx], shape->block_rows * shape->cols);
}

void matrix_start(struct matrix *matrix)
{
    matrix->pieces_here = 0;
    memset(matrix->slots, 0, sizeof matrix->slots);
    for (uint64_t i = 0; i < MATRIX_STAGES; i++)
        post_piece(matrix, i);
    for (uint32_t i = 0; i < matrix->shape.depth; i++)
        post_slot(matrix, i, i);
    actions_event(matrix->uplink->out, "joined run=%016llx kernel=%s product=%llux%llux%llu",
                  (unsigned long long)matrix->uplink->run_id, nn_blas_kernel(),
                  (unsigned long long)matrix->shape.rows, (unsigned long long)matrix->shape.inner,
                  (unsigned long long)matrix->shape.cols);
}

/* ---------- messages ---------- */

static const char *piece_arrived(struct matrix *matrix, const struct input *input)
{
    struct matrix_engine *engine = &matrix->engine;
    uint64_t idx = input->head.step;

    if (idx >= engine->pieces || engine->here[idx] ||
        input->body_len != blocks_piece_floats(&engine->shape, idx) * sizeof(float))
        return "received an unexpected part of B";
    memcpy(engine->b + idx * BODY_PIECE_FLOATS, input->body, input->body_len);
    engine->here[idx] = true;
    matrix->pieces_here++;
    if (input->user)
        post_piece(matrix, idx + MATRIX_STAGES);
    return NULL;
}

/* Nothing was posted for it, it came twice, or its other half is of other rows. */
static bool is_out_of_place(const struct matrix_slot *slot, const struct input *input, bool is_a,
                            bool combines)
{
    const struct message *head = &input->head;

    if (!input->user || slot->serial != head->step || (is_a ? slot->has_a : slot->has_b))
        return true;
    return combines && (is_a ? slot->has_b : slot->has_a) && slot->first != head->aux;
}

/* Rows of A, or of B: both name the first row. */
static const char *rows_arrived(struct matrix *matrix, const struct input *input, uint64_t width)
{
    const struct body_product *shape = &matrix->shape;
    struct matrix_slot *slot = &matrix->slots[input->head.step % shape->depth];
    bool is_a = input->head.kind == MSG_BLOCK;
    uint64_t first = input->head.aux;
    struct block block;

    if (is_out_of_place(slot, input, is_a, shape->op == BODY_COMBINE) || first >= shape->rows ||
        first % shape->block_rows != 0)
        return "received an unexpected block";
    block = blocks_at(shape, first / shape->block_rows);
    if (input->body_len != block.rows * width * sizeof(float))
        return "received a block of the wrong size";
    slot->first = block.first;
    slot->rows = block.rows;
    if (is_a)
        slot->has_a = true;
    else
        slot->has_b = true;
    return NULL;
}

const char *matrix_message(struct matrix *matrix, const struct input *input)
{
    const struct body_product *shape = &matrix->shape;

    if (input->head.kind == MSG_BLOCK)
        return rows_arrived(matrix, input, shape->inner);
    if (input->head.kind != MSG_OPERAND)
        return NULL;
    return shape->op == BODY_MULTIPLY ? piece_arrived(matrix, input)
                                      : rows_arrived(matrix, input, shape->cols);
}

void matrix_released(struct matrix_slot *slot)
{
    assert(slot->lent);
    slot->lent = false;
}

/* ---------- computing ---------- */

/* The block that came first among those that can be computed; NULL: none. */
static struct matrix_slot *next_slot(struct matrix *matrix)
{
    struct matrix_slot *best = NULL;

    for (uint32_t i = 0; i < matrix->shape.depth; i++) {
        struct matrix_slot *slot = &matrix->slots[i];

        if (!slot->has_a || !slot->has_b || slot->computing || slot->lent)
            continue;
        if (!best || slot->serial < best->serial)
            best = slot;
    }
    return best;
}

static void run_blocks(struct job *job)
{
    struct matrix *matrix = (struct matrix *)job;

    matrix_compute(&matrix->engine, matrix->tasks, matrix->tasks_count);
}

void matrix_advance(struct matrix *matrix)
{
    struct matrix_slot *slot;

    if (matrix->uplink->jobs > 0 || matrix->pieces_here < matrix->engine.pieces)
        return;
    matrix->tasks_count = 0;
    while (matrix->tasks_count < crew_hands(matrix->engine.crew) && (slot = next_slot(matrix))) {
        slot->computing = true;
        matrix->tasks[matrix->tasks_count++] =
            (struct matrix_task){(uint32_t)(slot - matrix->slots), slot->rows};
    }
    if (matrix->tasks_count == 0)
        return;
    matrix->job = (struct job){run_blocks, JOB_BLOCKS, 0};
    uplink_compute(matrix->uplink, &matrix->job);
}

static void send_result(struct matrix *matrix, const struct matrix_task *task)
{
    struct matrix_slot *slot = &matrix->slots[task->slot];
    const struct message head = {.kind = MSG_RESULT, .step = slot->serial, .aux = slot->first};
    struct action *action;

    slot->computing = false;
    slot->lent = true;
    /* First the landing: the result makes the coordinator send the next block. */
    post_slot(matrix, task->slot, slot->serial + matrix->shape.depth);
    action = uplink_send(matrix->uplink, head);
    action->body = matrix->engine.c[task->slot];
    action->body_len = task->rows * matrix->shape.cols * sizeof(float);
    action->user = slot;
}

void matrix_computed(struct matrix *matrix)
{
    for (uint32_t i = 0; i < matrix->tasks_count; i++)
        send_result(matrix, &matrix->tasks[i]);
}
