/* SPDX-License-Identifier: MIT */
#include <coordinator/membership/members.h>

#include <cluster/proto/release.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <string.h>

static const uint64_t refuse_flush_ns = 1000000000;
static const uint64_t join_ns = 10 * UINT64_C(1000000000); /* from the connection to JOIN */
static const uint64_t twin_silence_ns = 1000000000;        /* several keep-alives */
static const uint64_t tick_max_ns = 200000000; /* the rest of a longer one was our own pause */
static const uint64_t unacked_min_ns = MESSAGE_SILENCE_MS * UINT64_C(1000000); /* above any RTT */
static const uint64_t pause_flush_ns = 10 * UINT64_C(1000000000);
static const uint64_t send_once_ns = 20000000;
static const double mebibyte = 1 << 20;
static const double memory_low = 0.05; /* of what a process could use is still free */

enum {
    STRIKES_BAN = 3,
    ID_STRIDE = 2048, /* an id is the index plus a multiple of this */
    /* A large message on its way over the slowest link moves more within anybody's patience; less
     * is small talk, which would keep who delivers nothing for ever. */
    MOVED_MIN = 4096
};

void members_init(struct members *members, const struct members_config *config)
{
    members->config = *config;
    members->view = 1;
    members->keepalive_factor = 1;
    members->patience.stuck_ns = config->stuck_ns;
}

struct member *members_find(struct members *members, struct rdt_conn conn)
{
    struct member *member = &members->all[conn.slot % MEMBERS_MAX];

    return member->state != MEMBER_FREE && step_same_conn(member->conn, conn) ? member : NULL;
}

struct member *members_by_id(struct members *members, uint32_t id)
{
    struct member *member = members_ready_by_id(members, id);

    return member && !member->absent ? member : NULL;
}

struct member *members_ready_by_id(struct members *members, uint32_t id)
{
    struct member *member = members_entry(members, id);

    static_assert((int)MEMBERS_MAX <= (int)ID_STRIDE, "an id holds an index");
    return member->id == id && member_is_ready(member) ? member : NULL;
}

struct member *members_entry(struct members *members, uint32_t id)
{
    return &members->all[id % ID_STRIDE % MEMBERS_MAX];
}

uint32_t members_in(const struct members *members, enum member_state state)
{
    uint32_t count = 0;

    for (size_t i = 0; i < members->end; i++)
        count += members->all[i].state == state;
    return count;
}

bool member_is_ready(const struct member *member)
{
    return member->state == MEMBER_READY && !member->dropped;
}

bool member_is_able(const struct member *member)
{
    return member_is_ready(member) && !member->absent;
}

uint64_t member_silence_ns(const struct members *members, const struct member *member)
{
    const uint64_t silence_ns = step_silence_ns(members->ep, member->conn, members->now);

    return member->unacked_ns >= unacked_min_ns && member->unacked_ns > silence_ns
               ? member->unacked_ns
               : silence_ns;
}

struct view_peer member_as_peer(const struct member *member, uint32_t rank)
{
    struct contact contact = {.local = member->local};

    if (!rdt_addr_is_stream(&member->peer)) /* which has a meaning only at this port */
        contact.observed = member->peer;
    return (struct view_peer){rank, member->id, contact};
}

struct action *member_send(struct members *members, const struct member *member,
                           struct message head)
{
    head.run_id = members->config.run_id;
    head.view = members->view;
    return actions_send(members->out, member->conn, head);
}

void member_connected(struct members *members, const struct input *input)
{
    const uint32_t idx = input->conn.slot;
    uint32_t uses;

    if (members->closed || idx >= MEMBERS_MAX || members->all[idx].state != MEMBER_FREE) {
        actions_add(members->out, ACT_ABORT)->conn = input->conn;
        return;
    }
    uses = members->all[idx].id / ID_STRIDE % (UINT32_MAX / ID_STRIDE) + 1;
    members->all[idx] = (struct member){.state = MEMBER_CONNECTED,
                                        .idx = idx,
                                        .id = uses * ID_STRIDE + idx,
                                        .conn = input->conn,
                                        .peer = input->peer,
                                        .until_ns = members->now + join_ns};
    if (idx >= members->end)
        members->end = idx + 1;
}

void member_accept(struct members *members, struct member *member)
{
    assert(member->state == MEMBER_JOINING);
    member->state = MEMBER_READY;
    member->was_ready = true;
    member->announced = member_as_peer(member, 0).contact;
    members->able++;
}

void member_set_absent(struct members *members, struct member *member, bool absent)
{
    assert(member_is_ready(member));
    assert(member->absent != absent);
    members->able -= member_is_able(member);
    member->absent = absent;
    member->has_returned = member->has_returned || !absent;
    if (!absent)
        member->unacked_ns = 0;
    members->able += member_is_able(member);
    members->view++;
    member_moved(members, member);
}

/* ---------- turning away ---------- */

static void close_member(struct members *members, struct member *member, uint64_t flush_ns)
{
    struct action *action = actions_add(members->out, ACT_CLOSE);

    action->conn = member->conn;
    action->flush_ns = flush_ns;
    members->able -= member_is_able(member);
    member->state = MEMBER_LEAVING;
}

void member_refuse(struct members *members, struct member *member, const char *reason,
                   bool for_good)
{
    member_refuse_as(members, member, reason, for_good ? REFUSAL_PERMANENT : REFUSAL_TEMPORARY);
}

void member_refuse_as(struct members *members, struct member *member, const char *reason,
                      enum message_refusal kind)
{
    const struct message head = {.kind = MSG_REFUSE, .refuse.reason = kind};
    uint8_t body[BODY_REFUSE_MAX];

    actions_event(members->out, EVENT_REFUSED, "node=%s reason=\"%s\"", member->name, reason);
    actions_copy_body(members->out, member_send(members, member, head), body,
                      body_refuse_encode(reason, body));
    member_dismiss(members, member);
}

void member_dismiss(struct members *members, struct member *member)
{
    close_member(members, member, refuse_flush_ns);
}

void member_drop(struct members *members, struct member *member, enum member_end end)
{
    if (member->dropped)
        return;
    members->able -= member_is_able(member);
    member->dropped = true;
    member->end = end;
    actions_add(members->out, ACT_ABORT)->conn = member->conn;
}

/* ---------- joining ---------- */

static struct conduct *conduct_of(struct members *members, uint64_t instance)
{
    for (size_t i = 0; i < members->conduct_count; i++)
        if (members->conduct[i].instance == instance)
            return &members->conduct[i];
    return NULL;
}

/* Why it may not come again; NULL: it may. */
static const char *ban_of(struct members *members, uint64_t instance)
{
    const struct conduct *conduct = conduct_of(members, instance);

    if (!conduct || !conduct->banned)
        return NULL;
    if (conduct->why == MEMBER_WRONG)
        return "it returned an incorrect result earlier";
    return conduct->why == MEMBER_STUCK ? "it stalled repeatedly"
                                        : "it violated the protocol earlier";
}

/* Another member with the identity of this one. */
static struct member *twin_of(struct members *members, const struct member *member)
{
    for (size_t i = 0; i < members->end; i++) {
        struct member *other = &members->all[i];

        if (other != member && other->instance == member->instance && !other->dropped &&
            (other->state == MEMBER_JOINING || other->state == MEMBER_READY))
            return other;
    }
    return NULL;
}

/* The member that has been absent for longest; NULL: all are present. */
static struct member *longest_absent(struct members *members)
{
    struct member *longest = NULL;

    for (struct member *member = members->all; member < members->all + members->end; member++)
        if (member_is_ready(member) && member->absent &&
            (!longest || member->heard_ns < longest->heard_ns))
            longest = member;
    return longest;
}

/* May it become a member?  Else it is refused. */
static bool is_welcome(struct members *members, struct member *member)
{
    uint32_t taken = members_in(members, MEMBER_JOINING) + members_in(members, MEMBER_READY);
    struct member *twin = twin_of(members, member);
    const char *ban = ban_of(members, member->instance);
    char text[BODY_TEXT_MAX];

    if (ban) {
        member_refuse(members, member, ban, true);
        return false;
    }
    if (twin && !rdt_addr_equal(&twin->peer, &member->peer) &&
        member_silence_ns(members, twin) < members->keepalive_factor * twin_silence_ns) {
        /* Two processes use one identity: a running machine was copied. */
        member_refuse(members, member, "this node is already a member", false);
        return false;
    }
    struct member *replaced = twin || taken < COORD_NODES_MAX ? twin : longest_absent(members);

    if (replaced)
        member_drop(members, replaced, twin ? MEMBER_REPLACED : MEMBER_SILENT);
    if (taken < COORD_NODES_MAX || replaced)
        return true;
    text_format(text, sizeof text, "the run already has the maximum of %d nodes", COORD_NODES_MAX);
    member_refuse(members, member, text, false);
    return false;
}

static enum member_news heard_join(struct members *members, struct member *member,
                                   const struct input *input)
{
    struct body_join join;

    if (member->state != MEMBER_CONNECTED || !body_join_decode(&join, input->body, input->body_len))
        return MEMBER_NEWS_NONE;
    /* A node that stays for the next run has declined this one, or was refused. */
    if (input->head.join.ended_run_id != 0 &&
        input->head.join.ended_run_id == members->config.run_id) {
        member_dismiss(members, member);
        return MEMBER_NEWS_NONE;
    }
    member->instance = join.instance;
    member->threads = join.threads;
    text_format(member->name, sizeof member->name, "%s", join.name);
    if (input->head.join.protocol != MESSAGE_PROTOCOL) {
        char text[BODY_TEXT_MAX];

        release_mismatch((struct release){input->head.join.protocol, input->head.join.release},
                         release_here(), text, sizeof text);
        member_refuse(members, member, text, true);
        return MEMBER_NEWS_NONE;
    }
    if (!is_welcome(members, member))
        return MEMBER_NEWS_NONE;
    member->state = MEMBER_JOINING;
    member_allow_preparing(members, member);
    return MEMBER_NEWS_JOINED;
}

static enum member_news heard_ready(struct members *members, struct member *member,
                                    const struct input *input, struct body_ready *ready)
{
    if (member->state != MEMBER_JOINING)
        return MEMBER_NEWS_NONE;
    if (!body_ready_decode(ready, input->body, input->body_len)) {
        member_drop(members, member, MEMBER_PROTOCOL);
        return MEMBER_NEWS_NONE;
    }
    return MEMBER_NEWS_READY;
}

static void heard_leave(struct members *members, struct member *member, const struct input *input)
{
    const bool lacks_memory = input->head.leave.reason == LEAVE_NO_MEMORY;
    char *reason = member->leave_text;

    if ((input->head.leave.reason == LEAVE_DECLINED || lacks_memory) && member->name[0] &&
        body_refuse_decode(reason, input->body, input->body_len))
        actions_event(members->out, lacks_memory ? EVENT_WARNING : EVENT_REFUSED,
                      "node=%s reason=\"%s\"", member->name, reason);
    member_drop(members, member, lacks_memory ? MEMBER_NO_MEMORY : MEMBER_LEFT);
}

/* The text is untrusted, so it is printable, follows the node's name, and cannot fill the log. */
static enum member_news heard_notice(struct members *members, struct member *member,
                                     const struct input *input)
{
    enum { NOTICES_MAX = 16 };
    char text[BODY_TEXT_MAX];

    member->payload += input->body_len; /* it is no progress */
    if (member->notices < NOTICES_MAX && body_refuse_decode(text, input->body, input->body_len)) {
        member->notices++;
        actions_event(members->out, input->head.notice.is_warning ? EVENT_WARNING_TEXT : EVENT_NOTE,
                      "node %s: %s", member->name, text);
    }
    return MEMBER_NEWS_NONE;
}

static enum member_news heard_metrics(struct members *members, struct member *member,
                                      const struct input *input)
{
    struct metrics metrics;

    member->payload += input->body_len; /* a stalled node sends these too */
    if (metrics_decode(&metrics, input->body, input->body_len))
        memcpy(member->metrics, metrics.values, sizeof member->metrics);
    else
        member_drop(members, member, MEMBER_PROTOCOL);
    return MEMBER_NEWS_NONE;
}

static enum member_news heard_addresses(struct members *members, struct member *member,
                                        const struct input *input)
{
    struct wire_cursor r = wire_reader(input->body, input->body_len);

    wire_addresses(&r, &member->local);
    if (r.left > 0)
        wire_zone_name(&r, &member->zone);
    member->has_peers = true;
    if (!read_done(&r))
        member_drop(members, member, MEMBER_PROTOCOL);
    else if (addresses_include(&member->local, &member->peer))
        actions_no_nat(members->out, member->conn, &member->peer);
    return MEMBER_NEWS_NONE;
}

static enum member_news forward_receipt(struct members *members, const struct member *from,
                                        struct message head)
{
    const struct member *to = members_ready_by_id(members, head.receipt.sender_id);

    head.receipt.receiver_id = from->id;
    if (to && to->has_peers)
        actions_send(members->out, to->conn, head);
    return MEMBER_NEWS_NONE;
}

enum member_news member_heard(struct members *members, struct member *member,
                              const struct input *input, struct body_ready *ready)
{
    enum message_kind kind = input->head.kind;

    if (member->state == MEMBER_LEAVING || member->dropped || members->closed)
        return MEMBER_NEWS_NONE;
    if (kind == MSG_JOIN)
        return heard_join(members, member, input);
    if (input->head.run_id != members->config.run_id)
        return MEMBER_NEWS_NONE;
    if (kind == MSG_READY)
        return heard_ready(members, member, input, ready);
    if (kind == MSG_ADDRESSES)
        return heard_addresses(members, member, input);
    if (kind == MSG_NOTICE && (member->state == MEMBER_JOINING || member->state == MEMBER_READY))
        return heard_notice(members, member, input);
    if (kind == MSG_METRICS && member->state == MEMBER_READY)
        return heard_metrics(members, member, input);
    if (kind == MSG_RECEIPT && member->state == MEMBER_READY)
        return forward_receipt(members, member, input->head);
    if (kind != MSG_LEAVE)
        return member->state == MEMBER_READY ? MEMBER_NEWS_MESSAGE : MEMBER_NEWS_NONE;
    heard_leave(members, member, input);
    return MEMBER_NEWS_NONE;
}

/* ---------- who is stuck ---------- */

void member_allow_preparing(const struct members *members, struct member *member)
{
    const uint64_t prepare = patience_prepare(&members->patience);

    assert(member->state == MEMBER_JOINING);
    member->until_ns = prepare == UINT64_MAX ? UINT64_MAX : members->now + prepare;
}

void member_moved(const struct members *members, struct member *member)
{
    member->asked_ns = members->now;
    member->moved_ns = members->now;
}

void member_delivered(struct members *members, struct member *member, enum patience_kind kind,
                      uint64_t units)
{
    patience_took(&members->patience, kind, units, members->now - member->asked_ns);
    member_moved(members, member);
}

void member_judge(struct members *members, struct member *member, enum patience_kind kind,
                  uint64_t units)
{
    const struct conduct *conduct = conduct_of(members, member->instance);
    uint64_t limit =
        patience_limit(&members->patience, kind, units, conduct ? conduct->strikes : 0);

    if (units == 0 || !member_is_able(member) || members->now - member->moved_ns < limit)
        return;
    member_drop(members, member, MEMBER_STUCK);
}

/* ---------- the end ---------- */

const char *member_end_name(enum member_end end)
{
    static const char *const names[] = {
        [MEMBER_CLOSED] = "closed",
        [MEMBER_SILENT] = "silent",
        [MEMBER_LEFT] = "left",
        [MEMBER_PROTOCOL] = "protocol-error",
        [MEMBER_WRONG] = "computed-wrong",
        [MEMBER_ENDED] = "process-ended",
        [MEMBER_RESTARTED] = "restarted",
        [MEMBER_REPLACED] = "replaced",
        [MEMBER_STUCK] = "stuck",
        [MEMBER_NO_MEMORY] = "out-of-memory",
    };

    return names[end];
}

static enum member_end end_for(enum rdt_closed reason)
{
    switch (reason) {
    case RDT_CLOSED_DEAD:
        return MEMBER_SILENT;
    case RDT_CLOSED_PEER:
        return MEMBER_LEFT;
    case RDT_CLOSED_PROTOCOL:
        return MEMBER_PROTOCOL;
    case RDT_CLOSED_RESET:
        return MEMBER_RESTARTED;
    case RDT_CLOSED_EXITED:
        return MEMBER_ENDED;
    case RDT_CLOSED_LOCAL:
    case RDT_CLOSED_TIMEOUT:
    case RDT_CLOSED_REFUSED:
    case RDT_CLOSED_VERSION:
    case RDT_CLOSED_KEY_MISMATCH:
    case RDT_CLOSED_KEY_REQUIRED:
    case RDT_CLOSED_KEY_UNEXPECTED:
        break;
    }
    return MEMBER_CLOSED;
}

/* Who broke the protocol or computed wrong is not wanted again, nor is who was stuck too often. */
static void note_conduct(struct members *members, const struct member *member, enum member_end end)
{
    struct conduct *conduct = conduct_of(members, member->instance);

    if (end != MEMBER_PROTOCOL && end != MEMBER_WRONG && end != MEMBER_STUCK)
        return;
    if (!conduct && members->conduct_count == MEMBERS_MAX)
        return;
    if (!conduct)
        conduct = &members->conduct[members->conduct_count++];
    conduct->instance = member->instance;
    conduct->strikes += end == MEMBER_STUCK;
    conduct->banned = conduct->banned || end != MEMBER_STUCK || conduct->strikes >= STRIKES_BAN;
    conduct->why = end;
}

/* A process that the kernel kills cannot report it, so its last metrics are the only evidence. */
static void warn_of_low_memory(struct members *members, const struct member *member)
{
    const double used = member->metrics[METRIC_RESIDENT_BYTES];
    const double available = member->metrics[METRIC_FREE_BYTES];

    if (available < memory_low * (used + available)) {
        actions_event(members->out, EVENT_WARNING,
                      "node=%s reason=\"probably killed for lack of memory: it last used %.0f MiB, "
                      "with %.0f MiB free\"",
                      member->name, used / mebibyte, available / mebibyte);
    }
}

enum member_end member_closed(struct members *members, struct member *member,
                              enum rdt_closed reason)
{
    enum member_end end = member->dropped ? member->end : end_for(reason);

    if (member->name[0] && (end != MEMBER_STUCK || member->state == MEMBER_READY))
        note_conduct(members, member, end);
    if (end == MEMBER_ENDED || end == MEMBER_SILENT)
        warn_of_low_memory(members, member);
    members->able -= member_is_able(member);
    member->state = MEMBER_FREE;
    member->end = end;
    return end;
}

/* A node that misses the end of a finished run would wait for its coordinator for ever.  One that
 * has returned before is likely to do so again.  To any other, a paused link may still carry a
 * packet. */
static uint64_t goodbye_flush_ns(const struct member *member, bool is_finished, uint64_t usual_ns)
{
    if (is_finished && member->has_returned)
        return pause_flush_ns;
    if (member->absent)
        return is_finished ? send_once_ns : 0;
    return usual_ns;
}

uint64_t members_goodbye(struct members *members, int code, uint64_t flush_ns)
{
    uint64_t longest_ns = flush_ns;

    members->closed = true;
    for (size_t i = 0; i < members->end; i++) {
        struct member *member = &members->all[i];

        if (member->state == MEMBER_FREE || member->state == MEMBER_LEAVING)
            continue;
        const uint64_t own_ns = goodbye_flush_ns(member, code == 0, flush_ns);

        member_send(members, member,
                    (struct message){.kind = MSG_BYE, .bye.exit_code = (uint64_t)code});
        close_member(members, member, own_ns);
        longest_ns = own_ns > longest_ns ? own_ns : longest_ns;
    }
    return longest_ns;
}

void members_ended(struct members *members, const char *name)
{
    for (size_t i = 0; i < members->end; i++) {
        struct member *member = &members->all[i];

        if ((member->state == MEMBER_READY || member->state == MEMBER_JOINING) &&
            strcmp(member->name, name) == 0)
            member->ended = true;
    }
}

static void note_never_joined(struct members *members, const struct member *member)
{
    char addr[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&member->peer, addr);
    actions_event(members->out, EVENT_DROPPED, "peer=%s reason=never-joined", addr);
}

/* The acknowledgement of a control packet completes no message, and on a steady link it leaves the
 * round trip unchanged.  It shows only in fewer bytes in flight, although none were lost. */
static void watch_acks(struct member *member, const struct rdt_stats *stats, uint64_t passed_ns)
{
    const uint64_t acks = stats->messages_sent + stats->rtt_smoothed_ns;
    const bool has_delivered =
        stats->in_flight_bytes < member->in_flight_bytes && stats->lost == member->lost_packets;

    if (acks != member->acks || has_delivered)
        member->unacked_ns = 0;
    else if (stats->in_flight_bytes > 0)
        member->unacked_ns += passed_ns < tick_max_ns ? passed_ns : tick_max_ns;
    member->acks = acks;
    member->in_flight_bytes = stats->in_flight_bytes;
    member->lost_packets = stats->lost;
}

/* The member that has moved is sent it too, since it must dial to open its new NAT. */
static void announce_move(struct members *members, struct member *moved)
{
    struct view_peer peer = member_as_peer(moved, 0);

    if (rdt_addr_equal(&peer.contact.observed, &moved->announced.observed) &&
        addresses_equal(&moved->local, &moved->announced.local))
        return;
    uint8_t body[VIEW_PEER_LEN_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    moved->announced = peer.contact;
    wire_view_peer(&w, &peer);
    for (struct member *member = members->all; member < members->all + members->end; member++) {
        if (member_is_ready(member) && member->has_peers) {
            actions_copy_body(
                members->out,
                member_send(members, member, (struct message){.kind = MSG_PEER_MOVED}), body,
                w.len);
        }
    }
}

void members_tick(struct members *members)
{
    const uint64_t passed_ns = members->now - members->ticked_ns;

    members->ticked_ns = members->now;
    for (size_t i = 0; i < members->end; i++) {
        struct member *member = &members->all[i];
        struct rdt_stats stats;

        if (member->state == MEMBER_FREE || member->state == MEMBER_LEAVING || member->dropped)
            continue;
        if (member->state == MEMBER_READY && member->has_peers)
            announce_move(members, member);
        if (member->must_drain && !member->draining) {
            member->draining = true;
            actions_event(members->out, EVENT_DRAINING, "node=%s", member->name);
            member_send(members, member, (struct message){.kind = MSG_DRAIN});
        }
        if (member->ended || (member->state != MEMBER_READY && members->now >= member->until_ns)) {
            if (member->state == MEMBER_CONNECTED)
                note_never_joined(members, member);
            member_drop(members, member, member->ended ? MEMBER_ENDED : MEMBER_STUCK);
        }
        stats = step_conn_stats(members->ep, member->conn);
        watch_acks(member, &stats, passed_ns);
        /* Headers do not count, or polling a stalled node would keep it alive. */
        const uint64_t headers = MESSAGE_HEADER * (stats.messages_sent + stats.messages_received);

        if (stats.payload_sent + stats.payload_received >= headers + member->payload + MOVED_MIN) {
            member->moved_ns = members->now;
            member->payload = stats.payload_sent + stats.payload_received - headers;
        }
    }
}
