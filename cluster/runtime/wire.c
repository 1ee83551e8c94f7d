/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/wire.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static const uint64_t usual_ping_ns = 200000000; /* librdt's, with monitor_peers */

/* A send until the transport releases it, or a connect that failed at once. */
struct entry {
    struct entry *previous, *next;
    enum input_kind kind; /* that reports its end: IN_RELEASED or IN_CLOSED */
    struct rdt_conn conn;
    struct rdt_addr peer;
    struct message head;
    const void *body;
    void *owned, *user;
};

struct queue {
    struct entry *first, *last;
    size_t count;
};

struct slot {
    struct rdt_conn conn;           /* generation 0: closed */
    struct queue waiting[CHANNELS]; /* for space in the transport */
    bool closes;                    /* when nothing waits any more */
    uint64_t flush_ns;
};

struct wire {
    struct rdt_endpoint *ep;
    const uint8_t *pooled; /* of the last input; to be released */
    bool closing;          /* `closed` waits until `failed` is drained */
    struct rdt_event closed;
    struct wire_stats stats;
    struct queue sent;   /* held by the transport */
    struct queue failed; /* reported before the transport's next event */
    struct slot slots[WIRE_SLOTS];
};

static void queue_add(struct queue *queue, struct entry *entry)
{
    entry->previous = queue->last;
    entry->next = NULL;
    *(queue->last ? &queue->last->next : &queue->first) = entry;
    queue->last = entry;
    queue->count++;
}

static struct entry *queue_remove(struct queue *queue, struct entry *entry)
{
    *(entry == queue->first ? &queue->first : &entry->previous->next) = entry->next;
    *(entry->next ? &entry->next->previous : &queue->last) = entry->previous;
    queue->count--;
    return entry;
}

static void entry_free(struct entry *entry)
{
    free(entry->owned);
    free(entry);
}

static void queue_free(struct queue *queue)
{
    while (queue->first)
        entry_free(queue_remove(queue, queue->first));
}

int wire_open(struct wire **out, struct rdt_endpoint *ep)
{
    struct wire *wire = calloc(1, sizeof *wire);

    assert(ep);
    if (!wire)
        return RDT_ENOMEM;
    wire->ep = ep;
    *out = wire;
    return 0;
}

void wire_free(struct wire *wire)
{
    if (!wire)
        return;
    for (size_t i = 0; i < WIRE_SLOTS; i++)
        for (size_t channel = 0; channel < CHANNELS; channel++)
            queue_free(&wire->slots[i].waiting[channel]);
    queue_free(&wire->sent);
    queue_free(&wire->failed);
    free(wire);
}

struct wire_stats wire_stats(const struct wire *wire)
{
    return wire->stats;
}

static struct slot *slot_of(struct wire *wire, struct rdt_conn conn)
{
    return &wire->slots[conn.slot % WIRE_SLOTS];
}

static struct entry *entry_of(struct wire *wire, enum input_kind kind, const struct action *action)
{
    struct entry *entry = malloc(sizeof *entry);

    assert(action->body_len <= UINT32_MAX);
    if (!entry) {
        wire->stats.out_of_memory = true;
        free(action->owned);
        return NULL;
    }
    *entry = (struct entry){.kind = kind,
                            .conn = action->conn,
                            .peer = action->peer,
                            .head = action->head,
                            .body = action->body,
                            .owned = action->owned,
                            .user = action->user};
    entry->head.body_len = (uint32_t)action->body_len;
    return entry;
}

/* Frees the entry.  false: the step function did not ask to hear of it. */
static bool report(struct entry *entry, struct input *out)
{
    *out = (struct input){.kind = entry->kind,
                          .conn = entry->conn,
                          .peer = entry->peer,
                          .head = entry->head,
                          .user = entry->user,
                          .reason = RDT_CLOSED_LOCAL};
    entry_free(entry);
    return out->user || out->kind == IN_CLOSED;
}

/* ---------- sending ---------- */

static int send_now(struct wire *wire, struct entry *send, uint64_t now_ns)
{
    uint8_t head[MESSAGE_HEADER];
    struct rdt_message message = {
        .head = head,
        .head_len = sizeof head,
        .body = send->body,
        .body_len = send->head.body_len,
        .channel = message_channel(send->head.kind),
        .ordered = message_channel(send->head.kind) != CHANNEL_BULK,
        .kind = message_is_update(send->head.kind) ? RDT_UPDATE : RDT_DATA,
        .user = send,
    };
    int err;

    message_encode(&send->head, head);
    err = rdt_send(wire->ep, send->conn, &message, now_ns);
    assert(err != RDT_EINVAL);
    return err;
}

/* Hands over what waits, until the transport is full.  If the connection is gone, all of it fails.
 */
static void send_waiting(struct wire *wire, struct slot *slot, uint64_t now_ns)
{
    for (struct queue *queue = slot->waiting; queue < slot->waiting + CHANNELS; queue++) {
        while (queue->first) {
            const int err = send_now(wire, queue->first, now_ns);

            if (err == RDT_EAGAIN)
                return;
            if (err != 0 && err != RDT_ECONN)
                rdt_abort(wire->ep, slot->conn, now_ns);
            queue_add(err == 0 ? &wire->sent : &wire->failed, queue_remove(queue, queue->first));
        }
    }
    if (slot->closes)
        rdt_close(wire->ep, slot->conn, slot->flush_ns, now_ns);
    slot->closes = false;
}

static void send_or_wait(struct wire *wire, const struct action *action, uint64_t now_ns)
{
    struct slot *slot = slot_of(wire, action->conn);
    struct queue *queue = &slot->waiting[message_channel(action->head.kind)];
    struct entry *send = entry_of(wire, IN_RELEASED, action);

    if (!send)
        return;
    queue_add(queue, send);
    if (queue->count > WIRE_BACKLOG_MAX)
        rdt_abort(wire->ep, action->conn, now_ns);
    send_waiting(wire, slot, now_ns);
}

/* ---------- actions ---------- */

static void connect_to(struct wire *wire, const struct action *action, uint64_t now_ns)
{
    struct rdt_conn conn;
    struct entry *entry;

    if (rdt_connect(wire->ep, &action->peer, now_ns, &conn) == 0)
        *slot_of(wire, conn) = (struct slot){.conn = conn};
    else if ((entry = entry_of(wire, IN_CLOSED, action)))
        queue_add(&wire->failed, entry);
}

static void close_one(struct wire *wire, struct rdt_conn conn, uint64_t flush_ns, uint64_t now_ns)
{
    struct slot *slot = slot_of(wire, conn);

    if (!step_same_conn(slot->conn, conn))
        return;
    slot->closes = true;
    slot->flush_ns = flush_ns;
    send_waiting(wire, slot, now_ns);
}

bool wire_perform(struct wire *wire, const struct action *action, uint64_t now_ns)
{
    switch (action->kind) {
    case ACT_CONNECT:
        connect_to(wire, action, now_ns);
        return true;
    case ACT_CLOSE:
        close_one(wire, action->conn, action->flush_ns, now_ns);
        return true;
    case ACT_ABORT:
        rdt_abort(wire->ep, action->conn, now_ns);
        return true;
    case ACT_SET_DEAD:
        rdt_set_dead(wire->ep, action->conn, action->dead_ns, now_ns);
        if (action->keepalive_factor > 1)
            rdt_set_ping(wire->ep, action->conn, action->keepalive_factor * usual_ping_ns, now_ns);
        return true;
    case ACT_NO_NAT:
        rdt_set_no_nat(wire->ep, action->conn, &action->peer);
        return true;
    case ACT_SEND:
        send_or_wait(wire, action, now_ns);
        return true;
    case ACT_COMPUTE:
    case ACT_EVENT:
    case ACT_RECORD:
    case ACT_EXIT:
        break;
    }
    return false;
}

void wire_close_all(struct wire *wire, uint64_t flush_ns, uint64_t now_ns)
{
    for (size_t i = 0; i < WIRE_SLOTS; i++) {
        if (wire->slots[i].conn.generation != 0)
            close_one(wire, wire->slots[i].conn, flush_ns, now_ns);
    }
}

size_t wire_connections(const struct wire *wire)
{
    size_t count = 0;

    for (size_t i = 0; i < WIRE_SLOTS; i++)
        count += wire->slots[i].conn.generation != 0;
    return count;
}

/* ---------- events ---------- */

/* The header, if it is one and the message came the way it says. */
static bool is_sound(const struct rdt_event *event, struct message *head)
{
    return message_decode(head, event->bytes, event->len) &&
           event->channel == message_channel(head->kind) && event->tag == 0 &&
           (event->type == RDT_UPDATE) == message_is_update(head->kind);
}

static bool on_message(struct wire *wire, const struct rdt_event *event, struct input *out,
                       uint64_t now_ns)
{
    struct message head;

    assert(event->pooled); /* no receive buffer is ever posted */
    if (!is_sound(event, &head)) {
        wire->stats.garbage++;
        rdt_release(wire->ep, event->bytes, now_ns);
        return false;
    }
    *out = (struct input){
        .kind = IN_MESSAGE,
        .conn = event->conn,
        .head = head,
        .body = event->bytes + MESSAGE_HEADER,
        .body_len = event->len - MESSAGE_HEADER,
    };
    wire->pooled = event->bytes;
    return true;
}

/* false: the event makes no input. */
static bool translate(struct wire *wire, const struct rdt_event *event, struct input *out,
                      uint64_t now_ns)
{
    switch (event->kind) {
    case RDT_EV_CONNECTED:
        *slot_of(wire, event->conn) = (struct slot){.conn = event->conn};
        *out = (struct input){.kind = IN_CONNECTED,
                              .conn = event->conn,
                              .peer = event->peer,
                              .incoming = event->incoming};
        return true;
    case RDT_EV_MOVED:
        *out = (struct input){.kind = IN_MOVED, .conn = event->conn, .peer = event->peer};
        return true;
    case RDT_EV_MESSAGE:
        return on_message(wire, event, out, now_ns);
    case RDT_EV_OFFER: /* a message above the protocol's size limit */
    case RDT_EV_SEGMENT:
    case RDT_EV_CANCELLED:
        wire->stats.garbage++;
        rdt_abort(wire->ep, event->conn, now_ns);
        return false;
    case RDT_EV_RELEASED:
        return report(queue_remove(&wire->sent, event->user), out);
    case RDT_EV_WRITABLE:
        send_waiting(wire, slot_of(wire, event->conn), now_ns);
        return false;
    case RDT_EV_CLOSED:
        send_waiting(wire, slot_of(wire, event->conn), now_ns);
        slot_of(wire, event->conn)->conn.generation = 0;
        wire->closing = true;
        wire->closed = *event;
        return false;
    }
    return false;
}

bool wire_next(struct wire *wire, struct input *out, uint64_t now_ns)
{
    struct rdt_event event;

    if (wire->pooled)
        rdt_release(wire->ep, wire->pooled, now_ns);
    wire->pooled = NULL;
    for (;;) {
        while (wire->failed.first)
            if (report(queue_remove(&wire->failed, wire->failed.first), out))
                return true;
        if (wire->closing) {
            wire->closing = false;
            *out = (struct input){.kind = IN_CLOSED,
                                  .conn = wire->closed.conn,
                                  .peer = wire->closed.peer,
                                  .reason = wire->closed.reason,
                                  .version = wire->closed.version};
            return true;
        }
        if (!rdt_next_event(wire->ep, &event))
            return false;
        if (translate(wire, &event, out, now_ns))
            return true;
    }
}
