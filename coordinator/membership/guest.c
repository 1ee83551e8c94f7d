/* SPDX-License-Identifier: MIT */
#include <coordinator/membership/guest.h>

#include <cluster/util/text.h>

#include <assert.h>
#include <inttypes.h>
#include <string.h>

static const uint64_t refuse_flush_ns = 1000000000;
static const uint64_t check_ns = 1000000000;
static const uint64_t asleep_ns = 5 * UINT64_C(1000000000);
static const uint64_t join_ns = 10 * UINT64_C(1000000000); /* from the connection to JOIN */

enum {
    STRIKES_BAN = 3,
    /* A large message on its way over the slowest link moves more within anybody's patience; less
     * is small talk, which would keep who delivers nothing for ever. */
    MOVED_MIN = 4096
};

static const char no_token_here[] =
    "this run has no token: start the node without --token-file, or the run with it";

void guests_init(struct guests *guests, const struct guests_config *config)
{
    guests->config = *config;
    guests->view = 1;
    guests->patience.stuck_ns = config->stuck_ns;
    for (uint32_t i = 0; i < GUESTS_MAX; i++)
        guests->all[i]->idx = i;
}

struct guest *guests_find(const struct guests *guests, struct rdt_conn conn)
{
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        struct guest *guest = guests->all[i];

        if (guest->state != GUEST_FREE && guest->conn.slot == conn.slot &&
            guest->conn.generation == conn.generation)
            return guest;
    }
    return NULL;
}

uint32_t guests_in(const struct guests *guests, enum guest_state state)
{
    uint32_t count = 0;

    for (size_t i = 0; i < GUESTS_MAX; i++)
        count += guests->all[i]->state == state;
    return count;
}

bool guest_is_able(const struct guest *guest)
{
    return guest->state == GUEST_READY && !guest->dropped;
}

static char *event(struct guests *guests)
{
    return actions_add(guests->out, ACT_EVENT)->text;
}

void guest_send(struct guests *guests, const struct guest *guest, struct message head,
                const void *body, size_t body_len, void *user)
{
    struct action *action = actions_add(guests->out, ACT_SEND);

    head.run_id = guests->config.run_id;
    head.view = guests->view;
    head.body_len = (uint32_t)body_len;
    action->conn = guest->conn;
    action->head = head;
    action->body = body;
    action->body_len = body_len;
    action->user = user;
}

struct guest *guest_connected(struct guests *guests, const struct input *input)
{
    for (uint32_t i = 0; i < GUESTS_MAX && !guests->closed; i++) {
        struct guest *guest = guests->all[i];

        if (guest->state != GUEST_FREE)
            continue;
        memset(guest, 0, sizeof *guest);
        guest->idx = i;
        guest->state = GUEST_CONNECTED;
        guest->conn = input->conn;
        guest->peer = input->peer;
        guest->until_ns = guests->now + join_ns;
        return guest;
    }
    actions_add(guests->out, ACT_ABORT)->conn = input->conn;
    return NULL;
}

void guest_accept(struct guest *guest)
{
    assert(guest->state == GUEST_JOINING);
    guest->state = GUEST_READY;
    guest->was_ready = true;
}

/* ---------- turning away ---------- */

static void close_guest(struct guests *guests, struct guest *guest, uint64_t flush_ns)
{
    struct action *action = actions_add(guests->out, ACT_CLOSE);

    action->conn = guest->conn;
    action->flush_ns = flush_ns;
    guest->state = GUEST_LEAVING;
}

static void send_refusal(struct guests *guests, struct guest *guest, const char *reason,
                         bool for_good)
{
    guest_send(guests, guest, (struct message){.kind = MSG_REFUSE, .aux = for_good}, guest->refusal,
               body_refuse_encode(reason, guest->refusal), NULL);
    close_guest(guests, guest, refuse_flush_ns);
}

void guest_refuse(struct guests *guests, struct guest *guest, const char *reason, bool for_good)
{
    text_format(event(guests), ACTION_TEXT_MAX, "refused node=%s reason=\"%s\"", guest->name,
                reason);
    send_refusal(guests, guest, reason, for_good);
}

void guest_drop(struct guests *guests, struct guest *guest, enum guest_end end)
{
    if (guest->dropped)
        return;
    guest->dropped = true;
    guest->end = end;
    actions_add(guests->out, ACT_ABORT)->conn = guest->conn;
}

/* ---------- the token ---------- */

/* Before JOIN nobody has a name. */
static void note_token(struct guests *guests, const struct guest *guest)
{
    char addr[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&guest->peer, addr);
    text_format(event(guests), ACTION_TEXT_MAX, "refused node=%s reason=token",
                guest->name[0] ? guest->name : addr);
}

static void heard_hello(struct guests *guests, struct guest *guest, const struct input *input)
{
    struct token *token = guests->config.token;
    struct body_challenge challenge;

    if (guest->state != GUEST_CONNECTED || guest->challenged)
        return;
    if (!token) {
        note_token(guests, guest);
        send_refusal(guests, guest, no_token_here, true);
        return;
    }
    if (!body_hello_decode(guest->nonces.node, input->body, input->body_len))
        return;
    guest->challenged = true;
    token_nonce(token, guest->nonces.coordinator);
    memcpy(challenge.nonce, guest->nonces.coordinator, sizeof challenge.nonce);
    token_prove(token, TOKEN_COORDINATOR, &guest->nonces, NULL, 0, challenge.proof);
    body_challenge_encode(&challenge, guest->challenge);
    guest_send(guests, guest, (struct message){.kind = MSG_CHALLENGE}, guest->challenge,
               sizeof guest->challenge, NULL);
}

/* What bars it from coming in; NULL: nothing. */
static const char *token_bars(const struct guests *guests, const struct guest *guest,
                              const struct body_join *join, const struct input *input)
{
    const struct token *token = guests->config.token;

    if (!token)
        return join->proof ? no_token_here : NULL;
    if (!join->proof || !guest->challenged)
        return "this run asks for a token: start the node with --token-file";
    if (!token_proves(token, TOKEN_NODE, &guest->nonces, input->body, input->body_len - TOKEN_PROOF,
                      join->proof))
        return "its token is another than this run's (--token-file)";
    return NULL;
}

/* ---------- joining ---------- */

static struct conduct *conduct_of(struct guests *guests, uint64_t instance)
{
    for (size_t i = 0; i < guests->conduct_count; i++)
        if (guests->conduct[i].instance == instance)
            return &guests->conduct[i];
    return NULL;
}

/* Why it may not come again; NULL: it may. */
static const char *ban_of(struct guests *guests, uint64_t instance)
{
    const struct conduct *conduct = conduct_of(guests, instance);

    if (!conduct || !conduct->banned)
        return NULL;
    if (conduct->why == GUEST_WRONG)
        return "it computed wrong";
    return conduct->why == GUEST_STUCK ? "it did not deliver what it owed, again and again"
                                       : "it broke the protocol of this run before";
}

/* Another member with the identity of this one. */
static struct guest *twin_of(const struct guests *guests, const struct guest *guest)
{
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        struct guest *other = guests->all[i];

        if (other != guest && other->instance == guest->instance && !other->dropped &&
            (other->state == GUEST_JOINING || other->state == GUEST_READY))
            return other;
    }
    return NULL;
}

/* May it become a member?  Else it is refused. */
static bool is_welcome(struct guests *guests, struct guest *guest)
{
    uint32_t taken = guests_in(guests, GUEST_JOINING) + guests_in(guests, GUEST_READY);
    struct guest *twin = twin_of(guests, guest);
    const char *ban = ban_of(guests, guest->instance);
    char text[BODY_TEXT_MAX];

    if (ban) {
        guest_refuse(guests, guest, ban, true);
        return false;
    }
    if (twin && !rdt_addr_equal(&twin->peer, &guest->peer)) {
        /* Its old connection is about to be found dead, or somebody copied a machine. */
        guest_refuse(guests, guest, "this node is a member already", false);
        return false;
    }
    if (twin) /* the same socket: it has given its old connection up */
        guest_drop(guests, twin, GUEST_REPLACED);
    if (taken < COORD_NODES_MAX || twin)
        return true;
    text_format(text, sizeof text, "the run has %d nodes already", COORD_NODES_MAX);
    guest_refuse(guests, guest, text, false);
    return false;
}

static enum guest_news heard_join(struct guests *guests, struct guest *guest,
                                  const struct input *input)
{
    struct body_join join;
    uint64_t prepare;
    const char *bar;

    if (guest->state != GUEST_CONNECTED || !body_join_decode(&join, input->body, input->body_len))
        return GUEST_NEWS_NONE;
    guest->instance = join.instance;
    guest->threads = join.threads;
    text_format(guest->name, sizeof guest->name, "%s", join.name);
    bar = token_bars(guests, guest, &join, input);
    if (bar) {
        note_token(guests, guest);
        send_refusal(guests, guest, bar, true);
        return GUEST_NEWS_NONE;
    }
    if (!is_welcome(guests, guest))
        return GUEST_NEWS_NONE;
    guest->state = GUEST_JOINING;
    prepare = patience_prepare(&guests->patience);
    guest->until_ns = prepare == UINT64_MAX ? UINT64_MAX : guests->now + prepare;
    text_format(event(guests), ACTION_TEXT_MAX,
                "joining node=%s instance=%016" PRIx64 " threads=%" PRIu32, guest->name,
                join.instance, join.threads);
    return GUEST_NEWS_JOINED;
}

static enum guest_news heard_ready(struct guests *guests, struct guest *guest,
                                   const struct input *input, struct body_ready *ready)
{
    char text[BODY_TEXT_MAX];

    if (guest->state != GUEST_JOINING)
        return GUEST_NEWS_NONE;
    if (!body_ready_decode(ready, input->body, input->body_len)) {
        guest_drop(guests, guest, GUEST_PROTOCOL);
        return GUEST_NEWS_NONE;
    }
    if (guests->config.any_fingerprint || ready->fingerprint == guests->config.fingerprint)
        return GUEST_NEWS_READY;
    text_format(text, sizeof text,
                "its numerics differ: fingerprint %016" PRIx64 ", the coordinator's is %016" PRIx64,
                ready->fingerprint, guests->config.fingerprint);
    guest_refuse(guests, guest, text, true);
    return GUEST_NEWS_NONE;
}

static void heard_leave(struct guests *guests, struct guest *guest, const struct input *input)
{
    if (input->head.aux == LEAVE_TOKEN && guest->state == GUEST_CONNECTED)
        note_token(guests, guest);
    guest_drop(guests, guest, GUEST_LEFT);
}

enum guest_news guest_heard(struct guests *guests, struct guest *guest, const struct input *input,
                            struct body_ready *ready)
{
    enum message_kind kind = input->head.kind;

    if (guest->state == GUEST_LEAVING || guest->dropped || guests->closed)
        return GUEST_NEWS_NONE;
    if (kind == MSG_JOIN)
        return heard_join(guests, guest, input);
    if (kind == MSG_HELLO) {
        heard_hello(guests, guest, input);
        return GUEST_NEWS_NONE;
    }
    if (input->head.run_id != guests->config.run_id)
        return GUEST_NEWS_NONE;
    if (kind == MSG_READY)
        return heard_ready(guests, guest, input, ready);
    if (kind != MSG_LEAVE)
        return GUEST_NEWS_MESSAGE;
    heard_leave(guests, guest, input);
    return GUEST_NEWS_NONE;
}

/* ---------- who is stuck ---------- */

void guest_moved(const struct guests *guests, struct guest *guest)
{
    guest->asked_ns = guests->now;
    guest->moved_ns = guests->now;
}

void guest_delivered(struct guests *guests, struct guest *guest, enum patience_kind kind,
                     uint64_t units)
{
    patience_took(&guests->patience, kind, units, guests->now - guest->asked_ns);
    guest_moved(guests, guest);
}

void guests_watch(struct guests *guests, guests_payload *payload, void *context)
{
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        struct guest *guest = guests->all[i];
        uint64_t now;

        if (!guest_is_able(guest))
            continue;
        now = payload(context, guest->conn);
        if (now < guest->payload + MOVED_MIN)
            continue;
        guest->moved_ns = guests->now;
        guest->payload = now;
    }
}

bool guests_is_check_due(struct guests *guests)
{
    bool slept;

    if (guests->patience.stuck_ns == 0 || guests->now < guests->check_at)
        return false;
    slept = guests->now > guests->check_at + asleep_ns;
    guests->check_at = guests->now + check_ns;
    /* It was us who did not run: nobody is to blame for what he could not say. */
    for (size_t i = 0; slept && i < GUESTS_MAX; i++)
        guest_moved(guests, guests->all[i]);
    return !slept;
}

void guest_judge(struct guests *guests, struct guest *guest, enum patience_kind kind,
                 uint64_t units)
{
    const struct conduct *conduct = conduct_of(guests, guest->instance);
    uint64_t limit = patience_limit(&guests->patience, kind, units, conduct ? conduct->strikes : 0);

    if (units == 0 || !guest_is_able(guest) || guests->now - guest->moved_ns < limit)
        return;
    guest_drop(guests, guest, GUEST_STUCK);
}

/* ---------- the end ---------- */

const char *guest_end_name(enum guest_end end)
{
    static const char *const names[] = {
        [GUEST_CLOSED] = "closed",
        [GUEST_SILENT] = "silent",
        [GUEST_LEFT] = "left",
        [GUEST_PROTOCOL] = "protocol-error",
        [GUEST_WRONG] = "computed-wrong",
        [GUEST_ENDED] = "process-ended",
        [GUEST_RESTARTED] = "restarted",
        [GUEST_REPLACED] = "replaced",
        [GUEST_STUCK] = "stuck",
    };

    return names[end];
}

static enum guest_end end_for(enum rdt_closed reason)
{
    switch (reason) {
    case RDT_CLOSED_DEAD:
        return GUEST_SILENT;
    case RDT_CLOSED_PEER:
        return GUEST_LEFT;
    case RDT_CLOSED_PROTOCOL:
        return GUEST_PROTOCOL;
    case RDT_CLOSED_RESET:
        return GUEST_RESTARTED;
    case RDT_CLOSED_LOCAL:
    case RDT_CLOSED_TIMEOUT:
    case RDT_CLOSED_REFUSED:
    case RDT_CLOSED_VERSION:
        break;
    }
    return GUEST_CLOSED;
}

/* Who broke the protocol or computed wrong is not wanted again, nor is who was stuck too often. */
static void note_conduct(struct guests *guests, const struct guest *guest, enum guest_end end)
{
    struct conduct *conduct = conduct_of(guests, guest->instance);

    if (end != GUEST_PROTOCOL && end != GUEST_WRONG && end != GUEST_STUCK)
        return;
    if (!conduct && guests->conduct_count == GUESTS_MAX)
        return;
    if (!conduct)
        conduct = &guests->conduct[guests->conduct_count++];
    conduct->instance = guest->instance;
    conduct->strikes += end == GUEST_STUCK;
    conduct->banned = conduct->banned || end != GUEST_STUCK || conduct->strikes >= STRIKES_BAN;
    conduct->why = end;
}

enum guest_end guest_closed(struct guests *guests, const struct guest *guest,
                            enum rdt_closed reason)
{
    enum guest_end end = guest->dropped ? guest->end : end_for(reason);

    if (guest->name[0] && (end != GUEST_STUCK || guest->state == GUEST_READY))
        note_conduct(guests, guest, end);
    return end;
}

void guests_goodbye(struct guests *guests, int code, uint64_t flush_ns)
{
    guests->closed = true;
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        struct guest *guest = guests->all[i];

        if (guest->state == GUEST_FREE || guest->state == GUEST_LEAVING)
            continue;
        guest_send(guests, guest, (struct message){.kind = MSG_BYE, .aux = (uint64_t)code}, NULL, 0,
                   NULL);
        close_guest(guests, guest, flush_ns);
    }
}

void guests_ended(struct guests *guests, const char *name)
{
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        struct guest *guest = guests->all[i];

        if ((guest->state == GUEST_READY || guest->state == GUEST_JOINING) &&
            strcmp(guest->name, name) == 0)
            guest->ended = true;
    }
}

/* When it is to be dropped. */
static uint64_t due(const struct guest *guest)
{
    if (guest->state == GUEST_FREE || guest->state == GUEST_LEAVING || guest->dropped)
        return UINT64_MAX;
    if (guest->ended)
        return 0;
    return guest->state == GUEST_READY ? UINT64_MAX : guest->until_ns;
}

static void note_never_joined(struct guests *guests, const struct guest *guest)
{
    char addr[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&guest->peer, addr);
    text_format(event(guests), ACTION_TEXT_MAX, "dropped peer=%s reason=never-joined", addr);
}

void guests_time(struct guests *guests)
{
    for (size_t i = 0; i < GUESTS_MAX; i++) {
        struct guest *guest = guests->all[i];

        if (guests->now < due(guest) || due(guest) == UINT64_MAX)
            continue;
        if (guest->state == GUEST_CONNECTED)
            note_never_joined(guests, guest);
        guest_drop(guests, guest, guest->ended ? GUEST_ENDED : GUEST_STUCK);
    }
}

uint64_t guests_deadline(const struct guests *guests)
{
    uint64_t at = UINT64_MAX;

    for (size_t i = 0; i < GUESTS_MAX; i++)
        if (due(guests->all[i]) < at)
            at = due(guests->all[i]);
    return at;
}
