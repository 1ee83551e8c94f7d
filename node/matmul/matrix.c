/* SPDX-License-Identifier: MIT */

/*
 * The node job of `matmul` and `serve`.  The coordinator fills numbered slots with operands and
 * sends blocks that name two of them; the node answers the blocks in order.
 */

#include <node/matmul/matrix_engine.h>
#include <node/node.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static const char no_memory[] = "not enough memory for a block";

struct matrix_slot {
    uint8_t *bytes;
    size_t len, received;
    uint32_t users; /* blocks that have not been computed */
};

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

    struct matrix_slot slots[BLOCK_SLOTS];
    uint64_t held; /* bytes in the slots */
    struct matrix_task tasks[BLOCK_DEPTH_MAX];
    struct message heads[BLOCK_DEPTH_MAX]; /* of their BLOCK messages */
    uint32_t count, computing;
    uint64_t busy_threads; /* in the job that is running */
    bool failed, warned;
    bool receiving; /* an operand is incomplete */
    struct matrix_result *results;
    uint32_t probes;
    uint64_t probe_ns; /* the shortest */
};

static void init(void *state, const struct worker_config *config, struct uplink *uplink,
                 struct peering *peering)
{
    struct matrix *matrix = state;

    (void)peering;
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

static void close_job(void *state)
{
    struct matrix *matrix = state;

    matrix_engine_close(&matrix->engine);
    for (size_t i = 0; i < BLOCK_SLOTS; i++)
        free(matrix->slots[i].bytes);
    for (size_t i = 0; i < matrix->count; i++)
        free(matrix->tasks[i].data.c);
    free_results(matrix, true);
}

static struct node_job_error prepare(void *state, const struct message *welcome,
                                     const uint8_t *body)
{
    struct matrix *matrix = state;

    matrix->error = (struct nn_error){.text = "not enough memory"};
    const int err = matrix_engine_open(&matrix->engine, matrix->config, body, welcome->body_len,
                                       &matrix->error);

    return (struct node_job_error){.text = err < 0 ? matrix->error.text : NULL};
}

static struct body_ready start(void *state)
{
    const struct matrix *matrix = state;
    const struct nn_device *device = matrix->config->device;

    actions_event(matrix->uplink->out, EVENT_JOINED, "run=%016" PRIx64 " kernel=%s device=\"%s\"",
                  matrix->uplink->run_id, nn_blas_kernel(),
                  device ? nn_device_name(device) : "cpu");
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

static const char *on_operand(struct matrix *matrix, const struct input *input)
{
    const struct message *head = &input->head;

    if (head->first >= BLOCK_SLOTS || matrix->slots[head->first].users > 0)
        return "received an operand for a slot that is not free";
    struct matrix_slot *slot = &matrix->slots[head->first];
    if (head->aux == 0) {
        matrix->receiving = false;
        matrix->held -= slot->len;
        free(slot->bytes);
        *slot = (struct matrix_slot){.bytes = NULL};
        if (head->total_len == 0)
            return NULL;
        if (head->total_len > matrix->engine.memory - matrix->held)
            return "received more operands than the memory limit allows";
        slot->bytes = matrix_engine_alloc(head->total_len);
        if (!slot->bytes)
            return no_memory;
        slot->len = head->total_len;
        matrix->held += slot->len;
    }
    if (head->aux != slot->received || input->body_len > slot->len - slot->received)
        return "received an unexpected part of an operand";
    memcpy(slot->bytes + slot->received, input->body, input->body_len);
    slot->received += input->body_len;
    matrix->receiving = slot->received < slot->len;
    return NULL;
}

static const char *on_block(struct matrix *matrix, const struct input *input)
{
    const uint32_t slots[] = {input->head.first, input->head.count};
    struct matrix_task task = {.data.c = NULL};

    if (matrix->count == BLOCK_DEPTH_MAX ||
        !block_decode(&task.block, input->body, input->body_len) ||
        block_len(&task.block, BLOCK_C) > matrix->engine.memory)
        return "received an unexpected block";
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        struct matrix_slot *slot = &matrix->slots[slots[side] % BLOCK_SLOTS];

        if (slots[side] >= BLOCK_SLOTS || slot->received != block_len(&task.block, side))
            return "received a block without its operands";
        slot->users++;
        task.data.operands[side] = slot->bytes;
    }
    task.data.c = matrix_engine_alloc(block_len(&task.block, BLOCK_C));
    if (!task.data.c)
        return no_memory;
    matrix->heads[matrix->count] = input->head;
    matrix->tasks[matrix->count++] = task;
    return NULL;
}

static const char *on_message(void *state, const struct input *input)
{
    if (input->head.kind == MSG_OPERAND)
        return on_operand(state, input);
    return input->head.kind == MSG_BLOCK ? on_block(state, input) : NULL;
}

/* ---------- computing ---------- */

static void run_blocks(struct job *job)
{
    struct matrix *matrix = (struct matrix *)job;

    if (matrix->computing == 0)
        matrix_engine_run(&matrix->engine, &matrix->engine.probe, 1);
    else
        matrix->failed = !matrix_engine_run(&matrix->engine, matrix->tasks, matrix->computing);
}

static const char *advance(void *state)
{
    struct matrix *matrix = state;
    const bool is_measured = matrix->probes == TILE_PROBES;
    uint64_t tiles = 0;

    free_results(matrix, false);
    if (matrix->uplink->jobs > 0 || (is_measured && matrix->count == 0))
        return NULL;
    for (; is_measured && matrix->computing < matrix->count; matrix->computing++) {
        const struct block *block = &matrix->tasks[matrix->computing].block;

        tiles += tiling_count(block, matrix_engine_tiling(&matrix->engine, block));
        if (matrix->computing > 0 && tiles > matrix->engine.threads)
            break;
        matrix->busy_threads = tiles < matrix->engine.threads ? tiles : matrix->engine.threads;
    }
    matrix->job = (struct job){run_blocks, JOB_BLOCKS, 0};
    uplink_compute(matrix->uplink, &matrix->job);
    return NULL;
}

static bool is_blocked(const void *state)
{
    const struct matrix *matrix = state;

    return matrix->receiving || matrix->results;
}

static void on_probed(struct matrix *matrix, uint64_t busy_ns)
{
    if (matrix->probes == 0 || busy_ns < matrix->probe_ns)
        matrix->probe_ns = busy_ns;
    if (++matrix->probes < TILE_PROBES)
        return;
    uplink_send(matrix->uplink, (struct message){.kind = MSG_CAPACITY,
                                                 .first = matrix->config->device != NULL,
                                                 .count = matrix->engine.threads,
                                                 .aux = matrix->engine.memory,
                                                 .busy_ns = matrix->probe_ns});
}

static bool send_result(struct matrix *matrix, uint32_t idx, uint64_t thread_ns)
{
    struct matrix_task *task = &matrix->tasks[idx];
    struct message head = {
        .kind = MSG_RESULT, .step = matrix->heads[idx].step, .busy_ns = thread_ns};
    struct matrix_result *result = malloc(sizeof *result);
    const size_t len = block_len(&task->block, BLOCK_C);

    if (!result)
        return false;
    *result = (struct matrix_result){.next = matrix->results, .bytes = task->data.c};
    matrix->results = result;
    task->data.c = NULL;
    matrix->slots[matrix->heads[idx].first].users--;
    matrix->slots[matrix->heads[idx].count].users--;
    for (; head.aux < len; head.aux += BODY_MAX, result->lent++) {
        struct action *action = uplink_send(matrix->uplink, head);

        action->body = result->bytes + head.aux;
        action->body_len = len - head.aux < BODY_MAX ? len - head.aux : BODY_MAX;
        action->user = result;
    }
    return true;
}

static struct node_job_error on_computed(void *state, const struct input *input)
{
    struct matrix *matrix = state;
    const uint64_t busy_ns = input->busy_ns;
    const int device_error = matrix->engine.contexts[0].device_error;
    const uint32_t done = matrix->computing;

    if (device_error != 0 && !matrix->warned) {
        matrix->warned = true;
        actions_event(matrix->uplink->out, EVENT_WARNING_TEXT,
                      "OpenCL error %d; the CPU computes the blocks that the device cannot",
                      device_error);
    }
    if (matrix->failed)
        return (struct node_job_error){.text = "cannot build the coordinator's model"};
    if (done == 0)
        on_probed(matrix, busy_ns);
    for (uint32_t i = 0; i < done; i++) {
        meter_add_work(&matrix->uplink->meter, block_flops(&matrix->tasks[i].block),
                       busy_ns / done);
        meter_add_step(&matrix->uplink->meter, busy_ns);
        if (!send_result(matrix, i, busy_ns * matrix->busy_threads / done))
            return (struct node_job_error){.text = no_memory};
    }
    matrix->computing = 0;
    matrix->count -= done;
    memmove(matrix->tasks, matrix->tasks + done, matrix->count * sizeof *matrix->tasks);
    memmove(matrix->heads, matrix->heads + done, matrix->count * sizeof *matrix->heads);
    return (struct node_job_error){.text = NULL};
}

const struct node_job_type matrix_job_type = {
    .size = sizeof(struct matrix),
    .init = init,
    .close = close_job,
    .prepare = prepare,
    .start = start,
    .message = on_message,
    .computed = on_computed,
    .released = on_released,
    .advance = advance,
    .is_blocked = is_blocked,
};
