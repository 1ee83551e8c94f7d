/* SPDX-License-Identifier: MIT */
#include <cluster/member/dialer.h>

#include <cluster/proto/tunnel_record.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <string.h>

static const uint64_t retry_min_ns = 1000000000;
static const uint64_t retry_max_ns = 5000000000;
static const uint64_t poll_ns = 10000000;          /* for the result of a lookup */
static const uint64_t address_lead_ns = 250000000; /* RFC 8305, section 5 */
static const uint64_t tunnel_lag_ns = 1000000000;  /* allows for a few lost packets */
static const uint64_t recheck_min_ns = 2000000000;
static const uint64_t recheck_max_ns = 30000000000;

enum { TUNNEL_IDX = LOOKUP_ADDRS_MAX }; /* an attempt is named by this or by its address's index */

static_assert(TUNNEL_IDX < 32, "each attempt has a bit");

static size_t latest_attempt(const struct dialer *dialer)
{
    return dialer->is_via_tunnel ? TUNNEL_IDX : dialer->idx;
}

static const struct rdt_addr *address_of(const struct dialer *dialer, size_t attempt)
{
    return attempt == TUNNEL_IDX ? &dialer->config->tunnel : &dialer->known.addrs[attempt];
}

static bool is_outcome_of(const struct dialer *dialer, size_t attempt, const struct input *input)
{
    return (input->kind == IN_CONNECTED || input->kind == IN_CLOSED) && !input->incoming &&
           rdt_addr_equal(&input->peer, address_of(dialer, attempt));
}

static bool is_tunnel_in_use(const struct dialer *dialer)
{
    return dialer->is_tunnelled && dialer->uplink->conn.generation != 0;
}

static bool has_next_attempt(const struct dialer *dialer)
{
    const bool may_try_tunnel = dialer->config->tunnel.port != 0 && !is_tunnel_in_use(dialer);

    return !dialer->is_via_tunnel && (dialer->tried + 1 < dialer->known.count || may_try_tunnel);
}

static void select_address(struct dialer *dialer, size_t idx)
{
    dialer->idx = idx % dialer->known.count;
    rdt_addr_format(&dialer->known.addrs[dialer->idx], dialer->addr_text);
}

void dialer_init(struct dialer *dialer, const struct worker_config *config, struct uplink *uplink)
{
    assert(config->peers_count >= 1 || config->resolver);
    assert(config->peers_count <= WORKER_PEERS_MAX);
    dialer->config = config;
    dialer->uplink = uplink;
    dialer->retry_ns = retry_min_ns;
    dialer->recheck_ns = recheck_min_ns;
    dialer->known.count = config->peers_count;
    memcpy(dialer->known.addrs, config->peers, sizeof config->peers);
    if (dialer->known.count > 0)
        select_address(dialer, 0);
}

void dialer_close(struct dialer *dialer)
{
    if (dialer->lookup)
        dialer->config->resolver->close(dialer->lookup);
    dialer->lookup = NULL;
}

static void start_lookup(struct dialer *dialer)
{
    const struct worker_config *config = dialer->config;
    const char *text = config->address_file[0] ? config->address_file : config->coordinator;

    if (config->resolver && !dialer->lookup)
        dialer->lookup = config->resolver->open(text);
}

/* A failure keeps the old addresses: the name server may be all that is down. */
static void take_lookup(struct dialer *dialer)
{
    struct lookup_result result;

    if (!dialer->lookup || !dialer->config->resolver->poll(dialer->lookup, &result))
        return;
    dialer_close(dialer);
    if (result.count > 0) {
        dialer->known = result;
        select_address(dialer, 0);
    } else if (dialer->known.count == 0) {
        if (!dialer->known.why[0])
            actions_event(dialer->uplink->out, EVENT_NOTE, "%s; retrying (Ctrl-C to quit)",
                          result.why);
        dialer->known = result;
        dialer_back_off(dialer);
    }
}

static uint64_t overlap_time(const struct dialer *dialer)
{
    const bool is_last_address = dialer->tried + 1 >= dialer->known.count;

    if (dialer->config->tunnel.port == 0 || !has_next_attempt(dialer))
        return UINT64_MAX;
    return dialer->uplink->now + (is_last_address ? tunnel_lag_ns : address_lead_ns);
}

static void connect_now(struct dialer *dialer)
{
    struct actions *out = dialer->uplink->out;
    const size_t attempt = latest_attempt(dialer);
    const bool is_still_open = dialer->overlapping & 1u << attempt; /* since the previous round */

    dialer->state = DIALER_CONNECTING;
    dialer->overlap_at = overlap_time(dialer);
    dialer->overlapping &= ~(1u << attempt);
    if (is_still_open)
        return;
    if (!dialer->has_logged && !dialer->is_via_tunnel)
        actions_event(out, EVENT_CONNECTING, "coordinator=%s", dialer->addr_text);
    struct action *connect = actions_add(out, ACT_CONNECT);

    connect->is_coordinator = !dialer->is_via_tunnel; /* which allows TCP to that address */
    connect->peer = *address_of(dialer, attempt);
}

static void connect_first(struct dialer *dialer)
{
    if (is_tunnel_in_use(dialer)) {
        const uint64_t doubled_ns = 2 * dialer->recheck_ns;

        dialer->recheck_at = dialer->uplink->now + dialer->recheck_ns;
        dialer->recheck_ns = doubled_ns < recheck_max_ns ? doubled_ns : recheck_max_ns;
    }
    dialer->is_via_tunnel = false;
    connect_now(dialer);
}

static void connect_next(struct dialer *dialer)
{
    select_address(dialer, dialer->idx + 1);
    dialer->is_via_tunnel = ++dialer->tried >= dialer->known.count;
    connect_now(dialer);
}

void dialer_advance(struct dialer *dialer)
{
    if (dialer->uplink->now < dialer_deadline(dialer))
        return;
    if (dialer->state == DIALER_CONNECTING) {
        dialer->overlapping |= 1u << latest_attempt(dialer);
        connect_next(dialer);
        return;
    }
    take_lookup(dialer);
    if (dialer->known.count > 0) {
        connect_first(dialer);
    } else if (dialer->uplink->now >= dialer->retry_at) {
        start_lookup(dialer);
        dialer->retry_at = dialer->uplink->now + (dialer->lookup ? poll_ns : retry_min_ns);
    }
}

uint64_t dialer_deadline(const struct dialer *dialer)
{
    if (dialer->state == DIALER_CONNECTING)
        return dialer->overlap_at;
    return dialer->state == DIALER_IDLE ? dialer->retry_at : UINT64_MAX;
}

bool dialer_seeks_direct_path(const struct dialer *dialer)
{
    return is_tunnel_in_use(dialer) &&
           (dialer->state != DIALER_IDLE || dialer->uplink->now >= dialer->recheck_at);
}

/* The attempt that has succeeded changes places with the latest one. */
static void prefer_attempt(struct dialer *dialer, size_t attempt)
{
    dialer->overlapping |= 1u << latest_attempt(dialer);
    dialer->overlapping &= ~(1u << attempt);
    dialer->is_via_tunnel = attempt == TUNNEL_IDX;
    if (!dialer->is_via_tunnel)
        select_address(dialer, attempt);
}

bool dialer_absorbs(struct dialer *dialer, const struct input *input)
{
    for (size_t attempt = 0; dialer->overlapping >> attempt != 0; attempt++) {
        if (!(dialer->overlapping & 1u << attempt) || !is_outcome_of(dialer, attempt, input))
            continue;
        if (input->kind == IN_CONNECTED && dialer->state == DIALER_CONNECTING) {
            prefer_attempt(dialer, attempt);
            return false;
        }
        if (input->kind == IN_CONNECTED)
            actions_add(dialer->uplink->out, ACT_ABORT)->conn = input->conn;
        else
            dialer->overlapping &= ~(1u << attempt);
        return true;
    }
    return false;
}

bool dialer_doubts_refusal(const struct dialer *dialer)
{
    return dialer->config->tunnel.port != 0 && !dialer->is_via_tunnel && !dialer->has_tunnel_failed;
}

bool dialer_owns(const struct dialer *dialer, const struct input *input)
{
    if (dialer->state != DIALER_CONNECTING)
        return dialer->state != DIALER_IDLE && step_same_conn(dialer->conn, input->conn);
    return is_outcome_of(dialer, latest_attempt(dialer), input);
}

void dialer_on_connected(struct dialer *dialer, const struct input *input)
{
    assert(dialer->state == DIALER_CONNECTING);
    dialer->state = DIALER_CONNECTED;
    dialer->has_tunnel_failed = dialer->has_tunnel_failed && !dialer->is_via_tunnel;
    dialer->conn = input->conn;
    dialer->connected_ns = dialer->uplink->now;
    dialer->tried = 0;
    dialer->has_logged = true;
}

void dialer_on_closed(struct dialer *dialer, bool was_refused)
{
    const bool was_connecting = dialer->state == DIALER_CONNECTING;

    assert(dialer->state != DIALER_IDLE);
    dialer->state = DIALER_IDLE;
    if (was_connecting) {
        if (has_next_attempt(dialer)) {
            connect_next(dialer);
            return;
        }
        if (dialer->is_via_tunnel)
            dialer->has_tunnel_failed = true;
        else
            select_address(dialer, dialer->idx + 1);
        dialer->tried = 0;
        dialer->has_logged = true;
        start_lookup(dialer);
    }
    /* An unanswered handshake has taken seconds already, and has cost the coordinator nothing. */
    if (was_refused)
        dialer_back_off(dialer);
    else
        dialer->retry_at = dialer->uplink->now + retry_min_ns;
}

void dialer_add_address(struct dialer *dialer, const struct rdt_addr *addr)
{
    struct lookup_result *known = &dialer->known;

    for (size_t i = 0; i < known->count; i++)
        if (rdt_addr_equal(&known->addrs[i], addr))
            return;
    const size_t idx =
        known->count < LOOKUP_ADDRS_MAX ? known->count++ : (dialer->idx + 1) % LOOKUP_ADDRS_MAX;

    known->addrs[idx] = *addr;
    if (dialer->state == DIALER_IDLE)
        select_address(dialer, idx);
}

void dialer_hand_over(struct dialer *dialer)
{
    assert(dialer->state == DIALER_CONNECTED);
    dialer->state = DIALER_IDLE;
    dialer->uplink->conn = dialer->conn;
    dialer->uplink->addr = *address_of(dialer, latest_attempt(dialer));
    if (dialer->is_tunnelled != dialer->is_via_tunnel)
        actions_event(dialer->uplink->out, EVENT_NOTE, "%s",
                      dialer->is_via_tunnel ? TUNNEL_ENTERED : TUNNEL_LEFT);
    dialer->is_tunnelled = dialer->is_via_tunnel;
    dialer_close(dialer); /* its result would be stale by the next time */
}

void dialer_drop(struct dialer *dialer)
{
    assert(dialer->state == DIALER_CONNECTED);
    dialer->state = DIALER_CLOSING;
    actions_add(dialer->uplink->out, ACT_ABORT)->conn = dialer->conn;
}

void dialer_back_off(struct dialer *dialer)
{
    dialer->retry_at = dialer->uplink->now + dialer->retry_ns;
    dialer->retry_ns = 2 * dialer->retry_ns < retry_max_ns ? 2 * dialer->retry_ns : retry_max_ns;
}

void dialer_reset_pause(struct dialer *dialer)
{
    dialer->retry_ns = retry_min_ns;
}

void dialer_describe(const struct dialer *dialer, char out[DIALER_TEXT_MAX])
{
    const size_t count = dialer->known.count;

    text_format(out, DIALER_TEXT_MAX, "%s",
                count > 0 ? dialer->addr_text : dialer->config->coordinator);
    if (count > 1)
        text_append(out, DIALER_TEXT_MAX, " or %zu other%s", count - 1, count > 2 ? "s" : "");
}
