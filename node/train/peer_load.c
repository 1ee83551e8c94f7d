/* SPDX-License-Identifier: MIT */
#include <node/train/peer_load.h>

static const uint64_t report_every_ns = 100000000;

enum { WINDOW_FLOATS = 128 * TRAINING_STATE_FLOATS }; /* 8 MB, or a gigabit for 67 ms */

bool peer_load_start(struct peer_load *load, const struct input *input)
{
    const struct engine *engine = load->engine;
    const struct message *head = &input->head;
    struct wire_cursor r = wire_reader(input->body, input->body_len);

    wire_scores(&r, &load->scores);
    if (!read_done(&r) || head->load.float_count < engine->parameters ||
        head->load.float_count > engine->state_floats ||
        head->load.step > schedule_steps(&engine->schedule))
        return false;
    load->is_active = true;
    load->request = *head;
    load->requested = load->received = 0;
    return true;
}

/* Of the piece that starts at this float. */
static size_t piece_floats(const struct peer_load *load, uint64_t first)
{
    const uint64_t left = load->request.load.float_count - first;

    return left < TRAINING_STATE_FLOATS ? left : TRAINING_STATE_FLOATS;
}

void peer_load_on_state(struct peer_load *load, const struct input *input)
{
    struct engine *engine = load->engine;
    struct uplink *uplink = load->peering->uplink;
    const size_t floats = piece_floats(load, load->received);

    if (!load->is_active || load->requested == 0 || !step_same_conn(input->conn, load->conn))
        return;
    if (input->head.state.first_float != load->received ||
        input->body_len != floats * sizeof(float)) {
        load->is_active = false;
        return;
    }
    engine->has_state = false;
    engine_drop_workers(engine);
    replica_store(engine->replica, (struct vector_range){load->received, floats}, input->body);
    load->received += floats;
    if (load->received == load->request.load.float_count) {
        engine_set_state(engine, load->request.load.step, load->request.load.weights_hash,
                         &load->scores);
        load->is_active = false;
    } else if (uplink->now - load->reported_ns >= report_every_ns) {
        uplink_send(uplink, (struct message){.kind = MSG_TAKEN});
        load->reported_ns = uplink->now;
    }
}

static enum peering_path path_to_donor(struct peer_load *load)
{
    const uint32_t donor_id = load->request.load.donor_id;

    if (load->requested == 0)
        return peering_path_to(load->peering, donor_id, &load->conn);
    return peering_uses(load->peering, donor_id, load->conn) ? PATH_DIRECT : PATH_NONE;
}

void peer_load_advance(struct peer_load *load)
{
    const enum peering_path path = load->is_active ? path_to_donor(load) : PATH_NONE;

    load->is_active = path != PATH_NONE;
    while (path == PATH_DIRECT && load->requested < load->request.load.float_count &&
           load->requested - load->received < WINDOW_FLOATS) {
        const struct message head = {
            .kind = MSG_FETCH,
            .view = load->request.view,
            .fetch = {.step = load->request.load.step,
                      .weights_hash = load->request.load.weights_hash,
                      .first_float = load->requested,
                      .end_float = load->requested + piece_floats(load, load->requested)}};

        peering_send(load->peering, load->conn, head);
        load->requested = head.fetch.end_float;
    }
}

void peer_load_on_fetch(const struct peer_load *load, const struct input *input, bool is_idle)
{
    struct engine *engine = load->engine;
    const struct message_fetch *fetch = &input->head.fetch;
    const bool holds = is_idle && engine_holds(engine, fetch->step) &&
                       engine_report(engine, fetch->step)->hash == fetch->weights_hash;
    const bool is_in_range = fetch->first_float < fetch->end_float &&
                             fetch->end_float <= engine->state_floats &&
                             fetch->end_float - fetch->first_float <= TRAINING_STATE_FLOATS;
    const struct message head = {
        .kind = MSG_STATE, .view = input->head.view, .state.first_float = fetch->first_float};
    struct action *answer = peering_send(load->peering, input->conn, head);

    if (!holds || !is_in_range)
        return;
    const struct vector_range range = {fetch->first_float, fetch->end_float - fetch->first_float};
    uint8_t *body =
        actions_new_body(load->peering->uplink->out, answer, range.count * sizeof(float));

    if (body)
        replica_fetch(engine->replica, range, body);
}
