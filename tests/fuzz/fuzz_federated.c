/* SPDX-License-Identifier: MIT */
/* A federated run of two nodes in memory.  The input chooses plain or secure sums and the sites'
 * groups, and then which messages to alter and how. */
#include "fuzz.h"
#include "tests/federated/study.h"

#include <cluster/util/text.h>

#include <stdlib.h>

enum { NODES = 2, HUB = NODES, QUEUE_MAX = 512 };

static struct {
    struct federation *fed;
    struct worker *workers[NODES];
    bool is_gone[NODES + 1];
    bool is_secure[NODES]; /* according to an unaltered FED_SETUP */
    struct pending {
        uint32_t to;
        struct input input;
        uint8_t *body;
    } queue[QUEUE_MAX];
    size_t count;
    uint64_t now;
} run;

static void enqueue(uint32_t to, uint32_t node, struct input input)
{
    input.conn = (struct rdt_conn){.slot = node, .generation = 1};
    if (run.count < QUEUE_MAX)
        run.queue[run.count++] = (struct pending){
            to, input, input.body_len > 0 ? fuzz_copy(input.body, input.body_len) : NULL};
}

static void perform(uint32_t from, const struct action *action)
{
    const uint32_t node = from == HUB ? action->conn.slot : from;

    if (action->kind == ACT_SEND) {
        assert(action->head.kind != MSG_SAMPLES);
        assert(action->head.kind != MSG_FED_RESULT || !run.is_secure[node]);
        enqueue(from == HUB ? node : HUB, node,
                (struct input){.kind = IN_MESSAGE,
                               .head = action->head,
                               .body = action->body,
                               .body_len = action->body_len});
    } else if (action->kind == ACT_COMPUTE) {
        enqueue(from, node, (struct input){.kind = IN_COMPUTED, .job = action->job});
    } else if (action->kind == ACT_RECORD && from == HUB) { /* new groups end a step */
        enqueue(HUB, 0, (struct input){.kind = IN_TIME});
    } else if (action->kind == ACT_CONNECT) {
        enqueue(HUB, node, (struct input){.kind = IN_CONNECTED, .incoming = true});
        enqueue(node, node, (struct input){.kind = IN_CONNECTED, .peer = action->peer});
    } else if (action->kind == ACT_ABORT || action->kind == ACT_CLOSE) {
        enqueue(HUB, node, (struct input){.kind = IN_CLOSED});
        enqueue(node, node, (struct input){.kind = IN_CLOSED});
    }
    run.is_gone[from] |= action->kind == ACT_EXIT;
    free(action->owned);
}

/* A valid plan may ask for a hundred million steps. */
static bool takes_too_long(const struct pending *pending)
{
    enum { SAMPLES_MAX = 1024 };
    const struct input *input = &pending->input;
    struct federated_plan plan;

    return input->head.kind == MSG_FED_TASK && input->head.fed_task.type == TASK_TRAIN &&
           federated_plan_decode(&plan, pending->body, input->body_len) &&
           plan.samples_max > SAMPLES_MAX;
}

static void deliver(struct pending *pending)
{
    void *state =
        pending->to == HUB ? (void *)federation_lifecycle(run.fed) : run.workers[pending->to];
    struct actions actions = {.count = 0};

    if (run.is_gone[pending->to] || takes_too_long(pending))
        return;
    pending->input.body = pending->body;
    pending->input.head.body_len = (uint32_t)pending->input.body_len;
    if (pending->input.kind == IN_COMPUTED)
        (pending->to == HUB ? lifecycle_run : worker_run)(state, pending->input.job);
    (pending->to == HUB ? lifecycle_step : worker_step)(state, &pending->input, run.now, &actions);
    for (size_t i = 0; i < actions.count; i++)
        perform(pending->to, &actions.items[i]);
    actions_close(&actions);
}

static void alter(struct pending *pending, struct fuzz_input *script)
{
    struct input *input = &pending->input;
    struct message *head = &input->head;
    const uint8_t how = fuzz_u8(script) % 12, value = fuzz_u8(script);
    const size_t at = fuzz_u16(script);
    uint64_t *const fields[] = {&head->step, &head->aux, &head->total_len};

    if (head->kind == MSG_FED_SETUP && pending->to != HUB)
        run.is_secure[pending->to] = false;
    if (how < 3)
        *fields[how] ^= (uint64_t)value << at % 57;
    else if (how < 5)
        *(how == 3 ? &head->first : &head->count) ^= (uint32_t)value << at % 25;
    else if (how == 5)
        head->kind =
            (enum message_kind)(message_is_known(value) ? value : MSG_FED_SETUP + value % 9);
    else if (how == 6)
        head->total_len = input->body_len = at % (input->body_len + 1);
    else if (how == 7)
        run.now += UINT64_C(6000000000);
    else if (how == 8)
        deliver(pending);
    else if (input->body_len > 0)
        pending->body[at % input->body_len] = value;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input script = {bytes, len};
    struct federation_config config = study_config(NODES);

    memset(&run, 0, sizeof run);
    const uint8_t mode = fuzz_u8(&script);

    config.settings.threshold = mode % 4 == 1 ? NODES : 0;
    config.run.schedule.epochs = 1;
    if (federation_open(&run.fed, &config) < 0)
        abort();
    for (uint32_t i = 0; i < NODES; i++) {
        study_offers(i)->secure_min = mode & 4 ? config.settings.threshold : 0;
        text_format(study_offers(i)->list[0].site, BODY_NAME_MAX, "n%u", i);
        text_format(study_offers(i)->list[0].group, FEDERATED_GROUP_MAX, "%s",
                    mode & 8 ? "n0 n1" : "");
        run.workers[i] = study_node(i, i + 1, rdt_addr_v4(10, 0, 0, 1, 1));
        run.is_secure[i] = config.settings.threshold > 0;
        enqueue(i, i, (struct input){.kind = IN_TIME});
    }
    for (size_t i = 0, skip = fuzz_u8(&script) % 80; i < run.count; i++) {
        while (run.queue[i].input.kind == IN_MESSAGE && script.left > 0 && skip-- == 0) {
            alter(&run.queue[i], &script);
            skip = fuzz_u8(&script) % 16;
        }
        deliver(&run.queue[i]);
        free(run.queue[i].body);
    }
    assert(len > 2 || federation_steps(run.fed) == 1);
    assert(nn_all_finite(federation_weights(run.fed), STUDY_PARAMETERS));
    for (uint32_t i = 0; i < NODES; i++)
        worker_free(run.workers[i]);
    federation_free(run.fed);
    nn_schema_free(config.schema);
    return 0;
}
