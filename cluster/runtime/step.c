/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/step.h>

#include <cluster/util/text.h>

#include <stdlib.h>
#include <string.h>

enum { FIRST_CAP = 16 };

void actions_close(struct actions *actions)
{
    free(actions->items);
    memset(actions, 0, sizeof *actions);
}

struct action *actions_add(struct actions *actions, enum action_kind kind)
{
    struct action *action;

    if (actions->count == actions->cap) {
        const size_t cap = actions->cap > 0 ? 2 * actions->cap : FIRST_CAP;
        struct action *items = realloc(actions->items, cap * sizeof *items);

        if (!items) {
            actions->failed = true;
            return &actions->discarded;
        }
        actions->items = items;
        actions->cap = cap;
    }
    action = &actions->items[actions->count++];
    *action = (struct action){.kind = kind};
    return action;
}

struct action *actions_send(struct actions *actions, struct rdt_conn conn, struct message head)
{
    struct action *action = actions_add(actions, ACT_SEND);

    action->conn = conn;
    action->head = head;
    return action;
}

uint8_t *actions_new_body(struct actions *actions, struct action *send, size_t len)
{
    send->body = send->owned = actions->failed ? NULL : malloc(len + 1);
    send->body_len = send->owned ? len : 0;
    actions->failed = !send->owned;
    return send->owned;
}

void actions_copy_body(struct actions *actions, struct action *send, const void *body, size_t len)
{
    if (len > 0 && actions_new_body(actions, send, len))
        memcpy(send->owned, body, len);
}

void actions_event(struct actions *actions, enum event_kind kind, const char *format, ...)
{
    struct event event = {
        .kind = kind}; /* an argument may point into the queue, which moves when it grows */
    va_list args;

    va_start(args, format);
    event_vprint(event.text, sizeof event.text, kind, format, args);
    va_end(args);
    actions_add(actions, ACT_EVENT)->event = event;
}

void actions_no_nat(struct actions *actions, struct rdt_conn conn, const struct rdt_addr *peer)
{
    struct action *action = actions_add(actions, ACT_NO_NAT);

    action->conn = conn;
    action->peer = *peer;
}

void actions_exit(struct actions *actions, int code, const char *text)
{
    struct action *action = actions_add(actions, ACT_EXIT);

    action->code = code;
    text_format(action->text, sizeof action->text, "%s", text);
}

bool step_same_conn(struct rdt_conn a, struct rdt_conn b)
{
    return a.slot == b.slot && a.generation == b.generation;
}

struct rdt_stats step_conn_stats(const struct rdt_endpoint *ep, struct rdt_conn conn)
{
    struct rdt_stats stats = {.size = sizeof stats};

    if (ep)
        rdt_conn_stats(ep, conn, &stats);
    return stats;
}

uint64_t step_silence_ns(const struct rdt_endpoint *ep, struct rdt_conn conn, uint64_t now_ns)
{
    return ep ? rdt_silence_ns(ep, conn, now_ns) : 0;
}
