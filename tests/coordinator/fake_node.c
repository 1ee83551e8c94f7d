/* SPDX-License-Identifier: MIT */
#include "fake_node.h"

#include <assert.h>

void fake_node_init(struct fake_node *node, uint64_t initial_hash)
{
    *node =
        (struct fake_node){.status = {.has_state = true, .hash = initial_hash, .leaf_ns = 1000000},
                           .initial_hash = initial_hash,
                           .test_loss = 1};
}

void fake_node_receive(struct fake_node *node, const struct action *action)
{
    const enum message_kind kind = action->head.kind;
    struct wire_cursor r = wire_reader(action->body, action->body_len);

    if (message_channel(kind) != CHANNEL_STREAM || kind == MSG_SAMPLES || kind == MSG_STATE ||
        kind == MSG_CONSTANTS || kind == MSG_INTRODUCE || kind == MSG_PROBED ||
        (kind == MSG_PROBE && action->head.probe.is_last == 0))
        return;
    assert(kind == MSG_HALT || node->request.kind == 0);
    if (kind == MSG_RUN || kind == MSG_FETCH || kind == MSG_EVAL)
        assert(action->head.step == node->status.step);
    if (kind == MSG_EVAL) {
        assert(node->evals_count < TRAINING_EVALS_MAX);
        node->evals[node->evals_count++] = action->head;
        return;
    }
    assert(kind == MSG_HALT || node->evals_count == 0);
    node->evals_count = 0;
    node->request = action->head;
    if (kind == MSG_VIEW)
        r.failed = !view_decode(&node->view, action->body, action->body_len);
    if (kind == MSG_RUN || kind == MSG_LOADED) {
        wire_scores(&r, &node->status.scores);
        node->status.step = action->head.position.step;
        node->status.hash = action->head.position.weights_hash;
    }
    assert(!r.failed);
}

static uint64_t hash_at(const struct fake_node *node, uint64_t step)
{
    return step == 0 ? node->initial_hash : step + node->hash_offset;
}

static struct message report(const struct fake_node *node, uint64_t step, struct wire_cursor *w)
{
    wire_step_report(w, &(struct step_report){
                            .loss = 1, .hash = hash_at(node, step + 1), .taken_ns = UINT32_MAX});
    return (struct message){.kind = MSG_REPORT, .report = {.first_step = step, .step_count = 1}};
}

static struct message work(struct fake_node *node, struct wire_cursor *w)
{
    struct message *request = &node->request;
    struct status *status = &node->status;

    if (request->kind == MSG_RUN && status->step < request->run.step + request->run.step_count) {
        status->hash = hash_at(node, ++status->step);
        return node->view.group.rank == 0 ? report(node, status->step - 1, w)
                                          : (struct message){.kind = 0};
    }
    if (request->kind == MSG_HISTORY && request->history.first_step < status->step)
        return report(node, request->history.first_step++, w);
    if (request->kind == MSG_FETCH && request->fetch.first_float < request->fetch.end_float) {
        const uint64_t first = request->fetch.first_float;
        const float value = (float)status->step;

        for (; request->fetch.first_float < request->fetch.end_float &&
               request->fetch.first_float - first < TRAINING_STATE_FLOATS;
             request->fetch.first_float++)
            write_bytes(w, &value, sizeof value);
        return (struct message){.kind = MSG_STATE, .state.first_float = first};
    }
    if (request->kind == MSG_PROBE) {
        request->kind = 0;
        return (struct message){.kind = MSG_PROBED, .probed.is_last = 1};
    }
    if (request->kind == MSG_TIME_LINK) {
        request->kind = 0;
        return (struct message){.kind = MSG_LINK_TIMED}; /* it reaches no peer */
    }
    status->asked_hash = request->kind == MSG_HALT && request->halt.step <= status->step
                             ? hash_at(node, request->halt.step)
                             : 0;
    request->kind = 0;
    wire_status(w, status);
    return (struct message){.kind = MSG_STATUS};
}

struct message fake_node_next(struct fake_node *node, uint8_t body[BODY_MAX])
{
    struct wire_cursor w = wire_writer(body, BODY_MAX);
    struct message head = {.kind = 0};

    if (node->evals_count > 0) {
        head = node->evals[--node->evals_count];
        head.kind = MSG_EVALUATED;
        head.body_len = (uint32_t)body_evaluated_len(head.evaluated.leaf_count);
        for (uint32_t i = 0; i < head.evaluated.leaf_count; i++)
            body_evaluated_put(body, i, &(struct body_result){node->test_loss, 1});
    } else if (node->request.kind != 0) {
        head = work(node, &w);
        head.run_id = node->request.run_id;
        head.view = node->request.view;
        head.body_len = (uint32_t)w.len;
    }
    return head;
}
