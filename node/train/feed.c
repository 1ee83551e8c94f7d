/* SPDX-License-Identifier: MIT */
#include <node/train/feed.h>

#include <stdlib.h>
#include <string.h>

/* While the state travels, a link that keeps up falls behind by fewer bytes than the state has.
 * The queue holds both, and a few more totals, or many if they are small. */
enum { SPARE_VECTORS = 3, CAPACITY_MIN = 1 << 26 };

struct feed_record {
    struct feed_record *next;
    struct message head;
    struct mail *body;
};

static void drop_first(struct feed *feed)
{
    struct feed_record *record = feed->first;

    feed->first = record->next;
    feed->queued_len -= record->body->len;
    feed->sent_len = 0;
    free(record->body);
    free(record);
}

/* Takes the body, which is NULL if there was no memory for it. */
static void add(struct feed *feed, struct message head, struct mail *body)
{
    const bool fits = body && !feed->has_failed && feed->queued_len + body->len <= feed->capacity;
    struct feed_record *record = fits ? malloc(sizeof *record) : NULL;

    if (!record) {
        feed->has_failed = true;
        free(body);
        return;
    }
    head.kind = MSG_PIECE;
    head.piece.feed_id = feed->id;
    *record = (struct feed_record){.head = head, .body = body};
    *(feed->first ? &feed->last->next : &feed->first) = record;
    feed->last = record;
    feed->queued_len += body->len;
}

static void add_copy(struct feed *feed, struct message head, const void *bytes, size_t len)
{
    struct mail_queue copy = {NULL, NULL};

    mail_add_copy(&copy, 0, bytes, len);
    add(feed, head, copy.head);
}

/* false: they have no such state. */
static bool add_workers(struct feed *feed, const struct engine *engine,
                        const struct feed_request *request)
{
    const struct worker_set *held = &engine->workers;
    const struct span span = request->workers;

    if (span.count == 0 || !span_contains(held->span, span))
        return span.count == 0;
    const struct worker_layout layout = engine_worker_layout(engine, held->workers);
    const enum piece_kind kind = request->only_slices ? PIECE_SLICE : PIECE_WORKER;
    const size_t first = request->only_slices ? layout.residual : 0;
    const size_t floats = request->only_slices ? layout.total_residual : layout.floats;

    for (uint32_t worker = span.first; floats > 0 && worker < span.first + span.count; worker++) {
        add_copy(feed, (struct message){.piece = {.record = kind, .worker = worker}},
                 worker_set_state(held, worker) + first, floats * sizeof(float));
    }
    return floats > 0;
}

bool feed_start(struct feed *feed, const struct engine *engine, const struct input *input)
{
    const size_t parameters = engine->parameters;
    const size_t state_floats =
        engine->state_floats + engine->workers.workers * engine->workers.worker_floats;
    const size_t capacity = (2 * state_floats + SPARE_VECTORS * parameters) * sizeof(float);
    struct wire_cursor r = wire_reader(input->body, input->body_len);
    struct feed_request request = {0};

    wire_feed_request(&r, &request);
    if (!read_done(&r) || !engine_holds(engine, input->head.feed.step) ||
        request.vectors * parameters > engine->state_floats)
        return false;
    feed_end(feed);
    *feed = (struct feed){.id = input->head.feed.feed_id,
                          .is_donor = request.vectors > 0,
                          .followers = request.followers,
                          .path = PATH_PENDING,
                          .piece_len = request.piece_len,
                          .capacity = capacity > CAPACITY_MIN ? capacity : CAPACITY_MIN};
    if (!add_workers(feed, engine, &request))
        return false;
    for (uint32_t i = 0; i < request.vectors; i++) {
        struct mail_queue copy = {NULL, NULL};
        struct mail *body = mail_add(&copy, 0, parameters * sizeof(float));

        if (body)
            replica_fetch(engine->replica, (struct vector_range){i * parameters, parameters},
                          body->bytes);
        add(feed, (struct message){.piece = {.record = PIECE_VECTOR, .vector = i}}, body);
    }
    return true;
}

void feed_allow(struct feed *feed, const struct message *head)
{
    if (head->feed.feed_id == 0)
        feed_end(feed);
    else if (head->feed.feed_id == feed->id)
        feed->pieces_allowed = head->feed.allowed_pieces;
}

void feed_end(struct feed *feed)
{
    while (feed->first)
        drop_first(feed);
    *feed = (struct feed){.id = 0};
}

void feed_add_run(struct feed *feed, const struct input *run)
{
    const struct message head = {.piece = {.record = PIECE_RUN,
                                           .step = run->head.run.step,
                                           .step_count = run->head.run.step_count,
                                           .weights_hash = run->head.run.weights_hash}};

    if (feed->is_donor)
        add_copy(feed, head, run->body, run->body_len);
}

void feed_add_totals(struct feed *feed, struct mail_queue *totals)
{
    while (feed->is_donor && totals->head)
        add(feed, (struct message){.piece.record = PIECE_TOTAL}, mail_pop(totals));
    mail_free_all(totals);
}

static enum peering_path choose_path(struct feed *feed, struct peering *peering)
{
    enum peering_path path = feed->followers.count > 0 ? PATH_DIRECT : PATH_NONE;

    for (uint32_t i = 0; path == PATH_DIRECT && i < feed->followers.count; i++)
        path = peering_path_to(peering, feed->followers.list[i].id, &feed->conns[i]);
    return path;
}

static bool has_lost_link(const struct feed *feed, struct peering *peering)
{
    for (uint32_t i = 0; feed->path == PATH_DIRECT && i < feed->followers.count; i++)
        if (!peering_uses(peering, feed->followers.list[i].id, feed->conns[i]))
            return true;
    return false;
}

static void send_piece(const struct feed *feed, struct peering *peering, struct message head,
                       size_t len)
{
    struct uplink *uplink = peering->uplink;
    const uint8_t *bytes = feed->first->body->bytes + feed->sent_len;

    if (feed->path != PATH_DIRECT) {
        uplink_send_copy(uplink, head, bytes, len);
        return;
    }
    for (uint32_t i = 0; i < feed->followers.count; i++) {
        head.view = feed->followers.list[i].view;
        if (piece_is_needed(&head, feed->followers.list[i].workers))
            actions_copy_body(uplink->out, peering_send(peering, feed->conns[i], head), bytes, len);
    }
}

/* Sends as much of the first record as is allowed. */
static void send_record(struct feed *feed, struct peering *peering)
{
    const uint64_t sent_before = feed->pieces_sent;
    struct message head = feed->first->head;

    do {
        const size_t left = feed->first->body->len - feed->sent_len;
        const size_t len = left < feed->piece_len ? left : feed->piece_len;

        head.piece.remaining_bytes = left - len;
        send_piece(feed, peering, head, len);
        feed->sent_len += len;
        feed->pieces_sent++;
    } while (head.piece.remaining_bytes > 0 && feed->pieces_sent < feed->pieces_allowed);
    if (head.piece.remaining_bytes == 0)
        drop_first(feed);
    if (feed->path == PATH_DIRECT) {
        head.kind = MSG_SENT;
        head.sent.piece_count = feed->pieces_sent - sent_before;
        uplink_send(peering->uplink, head);
    }
}

void feed_send(struct feed *feed, struct peering *peering)
{
    if (feed->has_failed || has_lost_link(feed, peering)) {
        const enum feed_failure failure = feed->has_failed ? FEED_QUEUE_FULL : FEED_LINK_LOST;

        uplink_send(peering->uplink,
                    (struct message){.kind = MSG_PIECE,
                                     .piece = {.failure = failure, .feed_id = feed->id}});
        feed_end(feed);
        return;
    }
    if (feed->path == PATH_PENDING && feed->pieces_allowed > 0)
        feed->path = choose_path(feed, peering);
    while (feed->path != PATH_PENDING && feed->first && feed->pieces_sent < feed->pieces_allowed)
        send_record(feed, peering);
}
