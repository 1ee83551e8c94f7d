/* SPDX-License-Identifier: MIT */
#include "client.h"

#include "log.h"

#include <rdt/tcp.h>
#include <stdio.h>

enum {
    FIRST_ATTEMPT_NS = 250000000, /* for one of several addresses: RFC 8305, section 5 */
    REDIAL_NS = 1000000000,       /* between attempts that the listener ends */
};

static void begin_outage(struct client *c, uint64_t now_ns)
{
    c->attempt_ns = c->config.listener->count > 1 ? FIRST_ATTEMPT_NS : c->config.timeout_ns;
    c->outage_end_ns = now_ns + c->config.timeout_ns;
}

void client_init(struct client *c, uint64_t now_ns)
{
    begin_outage(c, now_ns);
}

void client_on_connected(struct client *c, uint64_t now_ns)
{
    c->has_answer = true;
    c->due_ns = now_ns + c->config.timeout_ns;
}

static void choose_next_address(struct client *c)
{
    c->address_idx = (c->address_idx + 1) % c->config.listener->count;
    if (c->address_idx == 0)
        c->attempt_ns =
            2 * c->attempt_ns < c->config.timeout_ns ? 2 * c->attempt_ns : c->config.timeout_ns;
}

static void on_attempt_failed(struct client *c, const char *why, bool was_silent, uint64_t now_ns)
{
    const bool is_overdue = now_ns >= c->outage_end_ns;

    c->state = CLIENT_PAUSED;
    c->due_ns = was_silent ? now_ns : c->dialed_ns + REDIAL_NS;
    choose_next_address(c);
    if (was_silent && !is_overdue)
        return;
    if (!c->was_ready) {
        fprintf(stderr, "rdt-cat: cannot connect to %s: %s\n", c->config.listener->name, why);
        c->state = CLIENT_FAILED;
        return;
    }
    if (why != c->last_failure)
        log_failure("cannot connect to %s: %s; still trying", c->config.listener->name, why);
    c->last_failure = why;
    c->is_overdue = is_overdue;
}

void client_on_closed(struct client *c, enum rdt_closed reason, const char *why, uint64_t now_ns)
{
    const bool has_timed_out = reason == RDT_CLOSED_LOCAL && !c->peer->failure;

    c->peer = NULL;
    if (c->state == CLIENT_READY) {
        log_failure("lost %s: %s; connecting again", c->config.listener->name, why);
        begin_outage(c, now_ns);
        c->state = CLIENT_PAUSED;
        c->due_ns = c->dialed_ns + REDIAL_NS;
    } else if (!has_timed_out) {
        on_attempt_failed(c, why, false, now_ns);
    } else if (c->has_answer) {
        on_attempt_failed(c, "it is not a tunnel; it needs --to", false, now_ns);
    } else {
        on_attempt_failed(c, "no response; check the listener, port and firewall", true, now_ns);
    }
}

static void dial(struct client *c, uint64_t now_ns)
{
    if (c->address_idx >= c->config.listener->count)
        c->address_idx = 0;
    const struct rdt_addr *address = &c->config.listener->list[c->address_idx];
    int err = c->config.tcp ? rdt_uring_allow_tcp(c->driver, address) : 0;
    struct rdt_conn conn;

    c->dialed = *address;
    c->dialed_ns = now_ns;
    if (!err)
        err = rdt_connect(c->ep, address, now_ns, &conn);
    if (!err) {
        c->peer = peer_open(c->context, c->ep, conn, now_ns);
        if (!c->peer) {
            rdt_abort(c->ep, conn, now_ns);
            err = RDT_ENOMEM;
        }
    }
    if (err) {
        on_attempt_failed(c, rdt_strerror(err), false, now_ns);
        return;
    }
    c->state = CLIENT_DIALING;
    c->has_answer = false;
    c->due_ns = now_ns + c->attempt_ns;
}

static void set_ready(struct client *c)
{
    c->state = CLIENT_READY;
    c->due_ns = RDT_FOREVER;
    c->was_ready = true;
    c->lookup_ns = 0;
    c->last_failure = NULL;
    if (!c->config.quiet)
        fprintf(stderr, "connected to %s\n", c->config.listener->name);
}

/* A listener that has restarted at a new address cannot reset the connection, and the outage that
 * would end it is long. */
static void watch_silence(struct client *c, uint64_t now_ns)
{
    const struct rdt_conn conn = c->peer->sender.conn;
    struct addresses *listener = c->config.listener;
    struct rdt_addr address;

    peer_watch_silence(c->peer, listener->name, now_ns);
    if (!c->peer->is_silent) {
        c->lookup_ns = 0;
    } else if (now_ns >= c->lookup_ns) {
        addresses_refresh(listener, c->context->epoll_fd);
        c->lookup_ns = now_ns + c->config.timeout_ns;
    } else if (!listener->is_pending && !addresses_contain(listener, &c->dialed) &&
               rdt_peer(c->ep, conn, &address) == 0 && !addresses_contain(listener, &address)) {
        peer_fail(c->peer, "its name has a new address");
    }
}

uint64_t client_run(struct client *c, uint64_t now_ns)
{
    if (c->state == CLIENT_DIALING && c->peer->has_greeting)
        set_ready(c);
    if (c->state == CLIENT_PAUSED && now_ns >= c->due_ns) {
        if (c->dialed_ns > 0)
            addresses_refresh(c->config.listener, c->context->epoll_fd);
        c->state = CLIENT_RESOLVING;
        c->due_ns = RDT_FOREVER;
    }
    switch (c->state) {
    case CLIENT_RESOLVING:
        if (!c->config.listener->is_pending)
            dial(c, now_ns);
        break;
    case CLIENT_DIALING:
        if (now_ns >= c->due_ns)
            rdt_abort(c->ep, c->peer->sender.conn, now_ns);
        break;
    case CLIENT_READY:
        watch_silence(c, now_ns);
        break;
    case CLIENT_PAUSED:
    case CLIENT_FAILED:
        break;
    }
    return c->due_ns;
}
