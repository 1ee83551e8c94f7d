/* SPDX-License-Identifier: MIT */
#include <node/train/follower.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct follower_piece {
    struct follower_piece *next;
    struct message head;
    struct scores scores;
    size_t count;
    float floats[];
};

static_assert(offsetof(struct follower, job) == 0, "run_job casts one to the other");

static void drop_first(struct follower *follower)
{
    struct follower_piece *piece = follower->first;

    follower->first = piece->next;
    follower->queued--;
    free(piece);
}

void follower_stop(struct follower *follower)
{
    while (follower->first)
        drop_first(follower);
    follower->is_active = false;
    follower->taken_floats = 0;
    follower->step = 0;
}

void follower_on_piece(struct follower *follower, const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct follower_piece *piece = NULL;
    struct scores scores = {0};

    wire_scores(&r, &scores);
    if (follower->is_active && !r.failed && r.left % sizeof(float) == 0 &&
        follower->queued < TRAINING_PIECES_MAX)
        piece = malloc(sizeof *piece + r.left);
    if (!piece) {
        follower_stop(follower);
        return;
    }
    *piece = (struct follower_piece){
        .head = input->head, .scores = scores, .count = r.left / sizeof(float)};
    memcpy(piece->floats, input->body + SCORES_BYTES, r.left);
    *(follower->first ? &follower->last->next : &follower->first) = piece;
    follower->last = piece;
    follower->queued++;
}

static void run_job(struct job *job)
{
    struct follower *follower = (struct follower *)job;
    const struct engine *engine = follower->engine;
    const struct message *record = &follower->record;
    char bad[NN_NAME_MAX];

    follower->matches = (record->first || replica_apply(engine->replica, record->step - 1, bad)) &&
                        nn_hash64(replica_state(engine->replica),
                                  engine->parameters * sizeof(float)) == record->hash;
}

/* false: it does not continue what came before. */
static bool take(struct follower *follower, const struct follower_piece *piece,
                 struct uplink *uplink)
{
    struct engine *engine = follower->engine;
    const struct message *head = &piece->head;
    const bool is_state = head->first != 0;
    const size_t count = is_state ? engine->state_floats : engine->parameters;
    float *to = is_state ? replica_state(engine->replica) : replica_gradient(engine->replica, 0);

    if (is_state != (follower->step == 0) || (!is_state && head->step != follower->step + 1) ||
        head->step > schedule_steps(&engine->schedule) || piece->scores.last.step >= head->step ||
        head->aux != follower->taken_floats || piece->count > count - follower->taken_floats)
        return false;
    engine->has_state &= !is_state;
    memcpy(to + follower->taken_floats, piece->floats, piece->count * sizeof(float));
    follower->taken_floats += piece->count;
    if (follower->taken_floats < count)
        return true;
    if (!is_state) {
        engine->scores = piece->scores;
        engine_keep_best(engine);
    }
    follower->taken_floats = 0;
    follower->step = head->step;
    follower->record = *head;
    follower->scores = piece->scores;
    follower->job = (struct job){run_job, JOB_EXCHANGE, 0};
    uplink_compute(uplink, &follower->job);
    return true;
}

void follower_advance(struct follower *follower, struct uplink *uplink)
{
    uint32_t taken = 0;

    for (; follower->first && uplink->jobs == 0; taken++) {
        if (!take(follower, follower->first, uplink)) {
            follower_stop(follower);
            return;
        }
        drop_first(follower);
    }
    if (taken > 0)
        uplink_send(uplink, (struct message){.kind = MSG_TAKEN, .count = taken});
}

void follower_on_computed(struct follower *follower, struct uplink *uplink)
{
    const struct message *record = &follower->record;

    if (!follower->matches) {
        follower->engine->has_state = false;
        follower_stop(follower);
        return;
    }
    engine_set_state(follower->engine, record->step, record->hash, &follower->scores);
    if (follower->step == record->step)
        uplink_send(uplink, (struct message){.kind = MSG_TAKEN, .step = record->step});
}
