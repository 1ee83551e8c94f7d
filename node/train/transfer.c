/* SPDX-License-Identifier: MIT */
#include <node/train/transfer.h>

#include <cluster/util/numbers.h>

#include <assert.h>

enum { WINDOW_PIECES = 128 }; /* 8 MB, or a gigabit for 67 ms */

/* The first float of its workers in a snapshot. */
static size_t workers_first(const struct engine *engine)
{
    return engine->state_floats + engine->workers.span.first * engine->workers.worker_floats;
}

/* Whether floats first ... end - 1 of a snapshot are all in the replica, or all in its workers. */
static bool holds(const struct engine *engine, uint64_t first, uint64_t end)
{
    const struct worker_set *workers = &engine->workers;
    const size_t base = workers_first(engine);

    assert(engine->replica);
    assert((uint64_t)workers->span.first + workers->span.count <= workers->workers);
    if (first > end)
        return false;
    return end <= engine->state_floats ||
           (first >= base && end <= base + workers->span.count * workers->worker_floats);
}

bool transfer_on_fetch(struct transfer_out *out, const struct engine *engine,
                       const struct message *head)
{
    if (!engine_holds(engine, head->fetch.step) ||
        !holds(engine, head->fetch.first_float, head->fetch.end_float))
        return false;
    out->next_float = head->fetch.first_float;
    out->end_float = head->fetch.end_float;
    return true;
}

bool transfer_send(struct transfer_out *out, const struct engine *engine, struct uplink *uplink)
{
    while (out->next_float < out->end_float && out->in_flight < WINDOW_PIECES) {
        const struct vector_range range = {
            out->next_float, min(out->end_float - out->next_float, TRAINING_STATE_FLOATS)};
        struct action *send = uplink_send(
            uplink, (struct message){.kind = MSG_STATE, .state.first_float = range.first});
        uint8_t *body = actions_new_body(uplink->out, send, range.count * sizeof(float));

        if (!body)
            break; /* the node exits for lack of memory */
        if (range.first < engine->state_floats)
            replica_fetch(engine->replica, range, body);
        else
            memcpy(body, engine->workers.floats + (range.first - workers_first(engine)),
                   range.count * sizeof(float));
        send->user = out;
        out->in_flight++;
        out->next_float += range.count;
    }
    return out->next_float == out->end_float;
}

void transfer_on_released(struct transfer_out *out)
{
    assert(out->in_flight > 0);
    out->in_flight--;
}

void transfer_stop(struct transfer_out *out)
{
    out->end_float = out->next_float;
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
    const struct span workers = {state->first_worker, state->worker_count};

    if (state->first_float != *loaded + skipped ||
        !holds(engine, state->first_float, state->first_float + count))
        return false;
    if (*loaded == 0 && !engine_open_workers(engine, workers, state->total_workers))
        return false;
    engine->has_state = false;
    if (state->first_float + count <= engine->state_floats)
        replica_store(engine->replica, (struct vector_range){state->first_float, count},
                      input->body);
    else
        memcpy(engine->workers.floats + (state->first_float - workers_first(engine)), input->body,
               count * sizeof(float));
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
