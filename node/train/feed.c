/* SPDX-License-Identifier: MIT */
#include <node/train/feed.h>

#include <stdlib.h>
#include <string.h>

/* A link that keeps up falls behind by one total for each vector of the state.  The queue has room
 * for those and a few more, or for many if they are small. */
enum { SPARE_RECORDS = 3, SMALL_RECORDS = 64, SMALL_QUEUE_FLOATS = 1 << 24 };

struct feed_record {
    struct feed_record *next;
    uint64_t id, step, hash;
    struct scores scores;
    bool is_state;
    size_t count;
    float floats[];
};

static void drop_first(struct feed *feed)
{
    struct feed_record *record = feed->first;

    feed->first = record->next;
    feed->queued--;
    feed->sent_floats = 0;
    free(record);
}

void feed_end(struct feed *feed)
{
    while (feed->first)
        drop_first(feed);
    *feed = (struct feed){.id = 0};
}

bool feed_on_message(struct feed *feed, const struct message *head)
{
    if (head->count > TRAINING_STATE_FLOATS)
        return false;
    if (head->count > 0 || head->feed == 0) {
        feed_end(feed);
        feed->id = head->feed;
        feed->piece_floats = head->count;
    }
    if (head->feed == feed->id)
        feed->pieces_allowed = head->aux;
    return true;
}

static bool is_full(const struct feed *feed, const struct engine *engine)
{
    return feed->queued >= engine->state_floats / engine->parameters + SPARE_RECORDS &&
           (feed->queued >= SMALL_RECORDS ||
            feed->queued * engine->parameters >= SMALL_QUEUE_FLOATS);
}

struct feed_record *feed_reserve(struct feed *feed, const struct engine *engine,
                                 struct uplink *uplink)
{
    const size_t count = feed->has_begun ? engine->parameters : engine->state_floats;

    if (feed->id == 0)
        return NULL;
    struct feed_record *record =
        is_full(feed, engine) ? NULL : malloc(sizeof *record + count * sizeof(float));

    if (!record) {
        uplink_send(uplink, (struct message){.kind = MSG_PIECE, .feed = feed->id});
        feed_end(feed);
        return NULL;
    }
    *record = (struct feed_record){.id = feed->id,
                                   .step = engine->step + 1,
                                   .scores = engine->scores,
                                   .is_state = !feed->has_begun,
                                   .count = count};
    feed->has_begun = true;
    return record;
}

void feed_before_update(struct feed_record *record, struct replica *replica)
{
    if (record && !record->is_state)
        memcpy(record->floats, replica_gradient(replica, 0), record->count * sizeof(float));
}

void feed_after_update(struct feed_record *record, struct replica *replica)
{
    if (record && record->is_state)
        memcpy(record->floats, replica_state(replica), record->count * sizeof(float));
}

void feed_commit(struct feed *feed, struct feed_record *record, struct engine *engine)
{
    if (!record || record->id != feed->id || record->step != engine->step) {
        free(record);
        return;
    }
    record->hash = engine_report(engine, engine->step)->hash;
    *(feed->first ? &feed->last->next : &feed->first) = record;
    feed->last = record;
    feed->queued++;
}

void feed_send(struct feed *feed, struct uplink *uplink)
{
    for (; feed->first && feed->pieces_sent < feed->pieces_allowed; feed->pieces_sent++) {
        struct feed_record *record = feed->first;
        const size_t left = record->count - feed->sent_floats;
        const size_t count = left < feed->piece_floats ? left : feed->piece_floats;
        const size_t len = SCORES_BYTES + count * sizeof(float);
        const struct message head = {.kind = MSG_PIECE,
                                     .step = record->step,
                                     .first = record->is_state,
                                     .aux = feed->sent_floats,
                                     .hash = record->hash,
                                     .feed = feed->id};
        uint8_t *body = actions_new_body(uplink->out, uplink_send(uplink, head), len);

        if (!body)
            return;
        struct wire_cursor w = wire_writer(body, len);

        wire_scores(&w, &record->scores);
        write_bytes(&w, record->floats + feed->sent_floats, count * sizeof(float));
        feed->sent_floats += count;
        if (count == left)
            drop_first(feed);
    }
}
