/* SPDX-License-Identifier: MIT */
#include <node/matmul/matrix.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static const char no_memory[] = "not enough memory for a block";

int matrix_prepare(struct matrix *matrix, const uint8_t *body, size_t len, struct nn_error *error)
{
    return matrix_engine_open(&matrix->engine, &matrix->config, body, len, error);
}

static void free_results(struct matrix_session *session, bool also_lent)
{
    for (struct matrix_result **at = &session->results; *at;) {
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

void matrix_close(struct matrix *matrix)
{
    struct matrix_session *session = &matrix->session;

    if (matrix->engine.threads == 0)
        return;
    matrix_engine_close(&matrix->engine);
    for (size_t i = 0; i < BLOCK_SLOTS; i++)
        free(session->slots[i].bytes);
    for (size_t i = 0; i < session->count; i++)
        free(session->tasks[i].data.c);
    free_results(session, true);
    memset(session, 0, sizeof *session);
}

void matrix_start(struct matrix *matrix)
{
    const struct nn_device *device = matrix->config.device;

    actions_event(matrix->uplink->out, EVENT_JOINED, "run=%016" PRIx64 " kernel=%s device=\"%s\"",
                  matrix->uplink->run_id, nn_blas_kernel(),
                  device ? nn_device_name(device) : "cpu");
}

void matrix_released(struct matrix_result *result)
{
    assert(result->lent > 0);
    result->lent--;
}

/* ---------- messages ---------- */

static const char *on_operand(struct matrix *matrix, const struct input *input)
{
    struct matrix_session *session = &matrix->session;
    const struct message *head = &input->head;

    if (head->first >= BLOCK_SLOTS || session->slots[head->first].users > 0)
        return "received an operand for a slot that is not free";
    struct matrix_slot *slot = &session->slots[head->first];
    if (head->aux == 0) {
        session->receiving = false;
        session->held -= slot->len;
        free(slot->bytes);
        *slot = (struct matrix_slot){.bytes = NULL};
        if (head->total_len == 0)
            return NULL;
        if (head->total_len > matrix->engine.memory - session->held)
            return "received more operands than the memory limit allows";
        slot->bytes = matrix_engine_alloc(head->total_len);
        if (!slot->bytes)
            return no_memory;
        slot->len = head->total_len;
        session->held += slot->len;
    }
    if (head->aux != slot->received || input->body_len > slot->len - slot->received)
        return "received an unexpected part of an operand";
    memcpy(slot->bytes + slot->received, input->body, input->body_len);
    slot->received += input->body_len;
    session->receiving = slot->received < slot->len;
    return NULL;
}

static const char *on_block(struct matrix *matrix, const struct input *input)
{
    struct matrix_session *session = &matrix->session;
    const uint32_t slots[] = {input->head.first, input->head.count};
    struct matrix_task task = {.data.c = NULL};

    if (session->count == BLOCK_DEPTH_MAX ||
        !block_decode(&task.block, input->body, input->body_len) ||
        block_len(&task.block, BLOCK_C) > matrix->engine.memory)
        return "received an unexpected block";
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        struct matrix_slot *slot = &session->slots[slots[side] % BLOCK_SLOTS];

        if (slots[side] >= BLOCK_SLOTS || slot->received != block_len(&task.block, side))
            return "received a block without its operands";
        slot->users++;
        task.data.operands[side] = slot->bytes;
    }
    task.data.c = matrix_engine_alloc(block_len(&task.block, BLOCK_C));
    if (!task.data.c)
        return no_memory;
    session->heads[session->count] = input->head;
    session->tasks[session->count++] = task;
    return NULL;
}

const char *matrix_message(struct matrix *matrix, const struct input *input)
{
    if (input->head.kind == MSG_OPERAND)
        return on_operand(matrix, input);
    return input->head.kind == MSG_BLOCK ? on_block(matrix, input) : NULL;
}

/* ---------- computing ---------- */

static void run_blocks(struct job *job)
{
    struct matrix *matrix = (struct matrix *)job;
    struct matrix_session *session = &matrix->session;

    if (session->computing == 0)
        matrix_engine_run(&matrix->engine, &matrix->engine.probe, 1);
    else
        session->failed = !matrix_engine_run(&matrix->engine, session->tasks, session->computing);
}

void matrix_advance(struct matrix *matrix)
{
    struct matrix_session *session = &matrix->session;
    const bool is_measured = session->probes == TILE_PROBES;
    uint64_t tiles = 0;

    free_results(session, false);
    if (matrix->uplink->jobs > 0 || (is_measured && session->count == 0))
        return;
    for (; is_measured && session->computing < session->count; session->computing++) {
        const struct block *block = &session->tasks[session->computing].block;

        tiles += tiling_count(block, matrix_engine_tiling(&matrix->engine, block));
        if (session->computing > 0 && tiles > matrix->engine.threads)
            break;
        session->busy_threads = tiles < matrix->engine.threads ? tiles : matrix->engine.threads;
    }
    matrix->job = (struct job){run_blocks, JOB_BLOCKS, 0};
    uplink_compute(matrix->uplink, &matrix->job);
}

bool matrix_is_transferring(const struct matrix *matrix)
{
    return matrix->session.receiving || matrix->session.results;
}

static void on_probed(struct matrix *matrix, uint64_t busy_ns)
{
    struct matrix_session *session = &matrix->session;

    if (session->probes == 0 || busy_ns < session->probe_ns)
        session->probe_ns = busy_ns;
    if (++session->probes < TILE_PROBES)
        return;
    uplink_send(matrix->uplink, (struct message){.kind = MSG_CAPACITY,
                                                 .first = matrix->config.device != NULL,
                                                 .count = matrix->engine.threads,
                                                 .aux = matrix->engine.memory,
                                                 .busy_ns = session->probe_ns});
}

static bool send_result(struct matrix *matrix, uint32_t idx, uint64_t thread_ns)
{
    struct matrix_session *session = &matrix->session;
    struct matrix_task *task = &session->tasks[idx];
    struct message head = {
        .kind = MSG_RESULT, .step = session->heads[idx].step, .busy_ns = thread_ns};
    struct matrix_result *result = malloc(sizeof *result);
    const size_t len = block_len(&task->block, BLOCK_C);

    if (!result)
        return false;
    *result = (struct matrix_result){.next = session->results, .bytes = task->data.c};
    session->results = result;
    task->data.c = NULL;
    session->slots[session->heads[idx].first].users--;
    session->slots[session->heads[idx].count].users--;
    for (; head.aux < len; head.aux += BODY_MAX, result->lent++) {
        struct action *action = uplink_send(matrix->uplink, head);

        action->body = result->bytes + head.aux;
        action->body_len = len - head.aux < BODY_MAX ? len - head.aux : BODY_MAX;
        action->user = result;
    }
    return true;
}

const char *matrix_computed(struct matrix *matrix, uint64_t busy_ns)
{
    struct matrix_session *session = &matrix->session;
    const int device_error = matrix->engine.contexts[0].device_error;
    const uint32_t done = session->computing;

    if (device_error != 0 && !session->warned) {
        session->warned = true;
        actions_event(matrix->uplink->out, EVENT_WARNING_TEXT,
                      "OpenCL error %d; the CPU computes the blocks that the device cannot",
                      device_error);
    }
    if (session->failed)
        return "cannot build the coordinator's model";
    if (done == 0)
        on_probed(matrix, busy_ns);
    for (uint32_t i = 0; i < done; i++) {
        meter_add_work(&matrix->uplink->meter, block_flops(&session->tasks[i].block),
                       busy_ns / done);
        meter_add_step(&matrix->uplink->meter, busy_ns);
        if (!send_result(matrix, i, busy_ns * session->busy_threads / done))
            return no_memory;
    }
    session->computing = 0;
    session->count -= done;
    memmove(session->tasks, session->tasks + done, session->count * sizeof *session->tasks);
    memmove(session->heads, session->heads + done, session->count * sizeof *session->heads);
    return NULL;
}
