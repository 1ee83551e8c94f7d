/* SPDX-License-Identifier: MIT */
#include <node/train/transfer.h>

#include <assert.h>

/* Floats first ... end - 1 of a snapshot; NULL: they are not held here in one piece. */
static float *locate(const struct engine *engine, uint64_t first, uint64_t end)
{
    const struct worker_set *workers = &engine->workers;
    const size_t base = engine->state_floats + workers->span.first * workers->worker_floats;

    assert(engine->replica);
    assert((uint64_t)workers->span.first + workers->span.count <= workers->workers);
    if (first > end)
        return NULL;
    if (end <= engine->state_floats)
        return replica_state(engine->replica) + first;
    if (first < base || end > base + workers->span.count * workers->worker_floats)
        return NULL;
    return workers->floats + (first - base);
}

/* The replicated state is lent, not copied: STATUS follows it on an ordered channel, and nothing
 * changes it until the coordinator has answered that.  The workers' memory does not live that long.
 */
bool transfer_on_fetch(const struct engine *engine, struct uplink *uplink,
                       const struct message *head)
{
    const uint64_t end = head->fetch.end_float;

    if (!engine->has_state || engine->step != head->fetch.step ||
        !locate(engine, head->fetch.first_float, end))
        return false;
    for (uint64_t at = head->fetch.first_float; at < end; at += TRAINING_STATE_FLOATS) {
        struct action *action =
            uplink_send(uplink, (struct message){.kind = MSG_STATE, .state.first_float = at});

        action->body = locate(engine, at, end);
        assert(action->body);
        action->body_len =
            sizeof(float) * (end - at < TRAINING_STATE_FLOATS ? end - at : TRAINING_STATE_FLOATS);
        if (at >= engine->state_floats)
            actions_copy_body(uplink->out, action, action->body, action->body_len);
    }
    return true;
}

static size_t held_floats(const struct engine *engine)
{
    return engine->state_floats + engine->workers.span.count * engine->workers.worker_floats;
}

bool transfer_on_state(struct engine *engine, size_t *loaded, const struct input *input)
{
    const struct message_state *state = &input->head.state;
    const size_t count = input->body_len / sizeof(float);
    const size_t skipped = *loaded < engine->state_floats
                               ? 0
                               : engine->workers.span.first * engine->workers.worker_floats;
    float *to = state->first_float == *loaded + skipped
                    ? locate(engine, state->first_float, state->first_float + count)
                    : NULL;

    if (!to || (*loaded == 0 && !engine_open_workers(
                                    engine, (struct span){state->first_worker, state->worker_count},
                                    state->total_workers)))
        return false;
    engine->has_state = false;
    memcpy(to, input->body, count * sizeof(float));
    *loaded += count;
    assert(*loaded <= held_floats(engine));
    return true;
}

bool transfer_on_loaded(struct engine *engine, size_t *loaded, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct scores scores = {0};

    wire_scores(&r, &scores);
    assert(*loaded == 0 || !engine->has_state); /* a partly loaded state is never used */
    if (!read_done(&r) || *loaded != held_floats(engine) ||
        input->head.loaded.step > schedule_steps(&engine->schedule))
        return false;
    *loaded = 0;
    engine_set_state(engine, input->head.loaded.step, input->head.loaded.weights_hash, &scores);
    return true;
}
