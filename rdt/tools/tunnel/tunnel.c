/* SPDX-License-Identifier: MIT */
#include "tunnel.h"

#include "client.h"
#include "entrance.h"
#include "log.h"
#include "stdio_bridge.h"

#include <assert.h>
#include <errno.h>
#include <malloc.h>
#include <rdt/key.h>
#include <rdt/tcp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    CLIENTS_MAX = 64,
    DIAL_CONNECTIONS = 2, /* an attempt, and the one before it while that closes */
    EPOLL_EVENTS_MAX = 256,
    NAME_LEN_MAX = 300,
    LINGER_NS = 500000000, /* to repeat a lost CLOSE */
};

static const int stop_signals[] = {SIGINT, SIGTERM, SIGHUP};

struct tunnel {
    struct tunnel_config config;
    struct addresses listener;
    struct entrance entrances[SERVICES_MAX];
    size_t entrance_count;
    struct rdt_uring *driver;
    struct rdt_endpoint *ep;
    struct stream_context context;
    struct client client; /* unless it listens */
    size_t clients_max;
    struct peer *peers[CLIENTS_MAX]; /* by the slot of their connection */
};

static volatile sig_atomic_t is_stopping;
static struct rdt_uring *driver_to_wake;

/* ---------- signals ---------- */

static void on_signal(int number)
{
    (void)number;
    is_stopping = true;
    rdt_uring_wake(driver_to_wake);
}

/* A signal that is ignored, as under nohup, stays so. */
static void handle_signals(void (*handler)(int))
{
    const struct sigaction action = {.sa_handler = handler, .sa_flags = SA_RESTART};
    struct sigaction before;

    for (size_t i = 0; i < sizeof stop_signals / sizeof stop_signals[0]; i++) {
        if (sigaction(stop_signals[i], NULL, &before) == 0 && before.sa_handler != SIG_IGN)
            sigaction(stop_signals[i], &action, NULL);
    }
}

/* ---------- opening ---------- */

/* A port alone is on loopback. */
static int resolve_service(struct addresses *out, const char *text, char *why, size_t why_cap)
{
    const char *port = text + (text[0] == ':');
    const bool has_host = port[strspn(port, "0123456789")] != '\0';
    char on_loopback[ADDRESSES_NAME_MAX];

    snprintf(on_loopback, sizeof on_loopback, "127.0.0.1:%s", port);
    return addresses_open(out, has_host ? text : on_loopback, why, why_cap);
}

static int check_remote(const struct addresses *remote, char *why, size_t why_cap)
{
    if (remote->list[0].port > 0 && remote->name[0] != ':')
        return 0;
    snprintf(why, why_cap, "%s: connecting needs a host and a port from 1 to 65535", remote->name);
    return RDT_EINVAL;
}

static int resolve_all(struct tunnel *t, char *why, size_t why_cap)
{
    int err = addresses_open(&t->listener, t->config.address, why, why_cap);

    if (!err && !t->config.listen)
        err = check_remote(&t->listener, why, why_cap);
    for (size_t i = 0; !err && i < t->config.to->named.count; i++) {
        struct addresses *target = &t->context.targets[i];

        err = resolve_service(target, services_address(t->config.to, i), why, why_cap);
        if (!err)
            err = check_remote(target, why, why_cap);
    }
    return err;
}

static int open_driver(struct tunnel *t, char *why, size_t why_cap)
{
    struct rdt_uring_config config = {
        .size = sizeof config, .why_cap = why_cap, .impair = t->config.impair, .icmp_errors = true};

    config.why = why;
    if (t->config.listen)
        config.bind = t->listener.list[0];
    return t->config.tcp ? rdt_uring_open_tcp(&t->driver, &config, t->config.listen)
                         : rdt_uring_open(&t->driver, &config);
}

/* A listener that restarts with the same key resets its earlier clients at once.  A different
 * listener with that key must not be able to, so the host and the address count too. */
static int derive_reset_key(const struct tunnel *t, struct rdt_config *config)
{
    const struct rdt_addr local = rdt_uring_local(t->driver);
    struct {
        uint8_t key[RDT_KEY_BYTES];
        char address[RDT_ADDR_TEXT_MAX];
        char host[NAME_LEN_MAX];
    } secret = {.address = ""};

    memcpy(secret.key, config->key, sizeof secret.key);
    rdt_addr_format(&local, secret.address);
    gethostname(secret.host, sizeof secret.host);
    const int err = rdt_key_derive(config->reset_key, &secret, sizeof secret);

    rdt_wipe(&secret, sizeof secret);
    return err;
}

/* Each possible client takes address space from the start, which ulimit -v may deny. */
static int open_within_memory(struct tunnel *t, struct rdt_config *config)
{
    int err = rdt_open(&t->ep, config);

    if (err != RDT_ENOMEM || !t->config.listen)
        return err;
    while (err == RDT_ENOMEM && config->connections_max > 1) {
        config->connections_max /= 2;
        err = rdt_open(&t->ep, config);
    }
    if (err)
        return err;
    config->why[0] = '\0';
    fprintf(stderr, "rdt-cat: warning: the memory suffices for %u of the usual %d clients\n",
            (unsigned)config->connections_max, CLIENTS_MAX);
    return 0;
}

static int open_endpoint(struct tunnel *t, char *why, size_t why_cap)
{
    struct rdt_config config = *t->config.endpoint;

    assert(config.key);
    config.why = why;
    config.why_cap = why_cap;
    config.listen = t->config.listen;
    config.connections_max = t->config.listen ? CLIENTS_MAX : DIAL_CONNECTIONS;
    config.send_fifo = true;
    config.outage_ns = KEEPALIVE_OUTAGE_NS;
    if (!t->config.listen)
        config.handshake_ns = RDT_FOREVER; /* the client has its own timer */
    config.receive_buffer_bytes = rdt_uring_receive_buffer(t->driver);
    config.shared_limit = rdt_uring_shared_limit(t->driver);
    int err = rdt_uring_entropy(config.entropy);

    if (!err && t->config.listen)
        err = derive_reset_key(t, &config);
    if (!err)
        err = open_within_memory(t, &config);
    t->clients_max = config.connections_max;
    rdt_wipe(&config, sizeof config);
    return err;
}

/* The usual soft limit of 1024 is for programs that call select. */
static void raise_descriptor_limit(void)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) < 0)
        return;
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
}

/* glibc would return the pages of each burst of frames to the kernel, and fault them in again. */
static void keep_freed_memory(void)
{
#ifdef M_TRIM_THRESHOLD
    mallopt(M_TRIM_THRESHOLD, 2 * TUNNEL_CREDIT_MAX);
#endif
}

static int open_next_entrance(struct tunnel *t, char *why, size_t why_cap)
{
    const size_t idx = t->entrance_count;
    struct addresses local;
    const int err = resolve_service(&local, services_address(t->config.from, idx), why, why_cap);

    if (err)
        return err;
    t->entrances[idx] =
        (struct entrance){.service = t->config.from->named.names[idx], .local = local.list[0]};
    if (entrance_open(&t->entrances[idx], t->context.epoll_fd)) {
        snprintf(why, why_cap, "cannot listen on %s: %s", local.name, strerror(errno));
        return RDT_ESYS;
    }
    t->entrance_count++;
    return 0;
}

static int open_tcp_side(struct tunnel *t, char *why, size_t why_cap)
{
    const struct tunnel_config *config = &t->config;
    const size_t port_count = services_use_stdio(config->from) ? 0 : config->from->named.count;
    struct stream_context *context = &t->context;
    int err = 0;

    context->listens = config->listen;
    context->greeting = config->to->named;
    context->greeting.is_version_1 = config->listen && port_count == 0 &&
                                     context->greeting.count == 1 &&
                                     context->greeting.names[0][0] == '\0';
    context->connect_ns = config->connect_ns;
    context->budget_bytes = WINDOW_BUDGET_BYTES;
    context->keepalive =
        (struct keepalive_config){.has_timeout = config->dead_ns > 0, .stays_busy = config->tcp};
    context->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    if (context->epoll_fd < 0 || rdt_uring_watch(t->driver, context->epoll_fd)) {
        snprintf(why, why_cap, "cannot watch TCP sockets: %s", strerror(errno));
        return RDT_ESYS;
    }
    while (!err && t->entrance_count < port_count)
        err = open_next_entrance(t, why, why_cap);
    if (err || config->listen)
        return err;
    t->client = (struct client){.config = {.listener = &t->listener,
                                           .timeout_ns = config->connect_ns,
                                           .tcp = config->tcp,
                                           .quiet = config->quiet},
                                .context = context,
                                .ep = t->ep,
                                .driver = t->driver};
    client_init(&t->client, rdt_uring_now(t->driver));
    return 0;
}

int tunnel_open(struct tunnel **out, const struct tunnel_config *config, char *why, size_t why_cap)
{
    struct tunnel *t = calloc(1, sizeof *t);

    if (!t)
        return RDT_ENOMEM;
    t->config = *config;
    t->context.epoll_fd = -1;
    raise_descriptor_limit();
    keep_freed_memory();
    int err = resolve_all(t, why, why_cap);

    if (!err)
        err = open_driver(t, why, why_cap);
    if (!err)
        err = open_endpoint(t, why, why_cap);
    if (!err)
        err = open_tcp_side(t, why, why_cap);
    if (err) {
        tunnel_close(t);
        return err;
    }
    driver_to_wake = t->driver;
    handle_signals(on_signal);
    *out = t;
    return 0;
}

/* ---------- events ---------- */

static const char *describe_end(enum rdt_closed reason)
{
    if (rdt_key_problem(reason))
        return rdt_key_problem(reason);
    if (reason == RDT_CLOSED_PEER)
        return "it closed the connection";
    if (reason == RDT_CLOSED_DEAD || reason == RDT_CLOSED_EXITED)
        return "it stopped responding";
    if (reason == RDT_CLOSED_RESET)
        return "it has restarted, or its --timeout has passed";
    if (reason == RDT_CLOSED_REFUSED)
        return "it is full, or is not listening";
    return rdt_closed_name(reason);
}

static void format_peer(const struct tunnel *t, const struct rdt_addr *peer,
                        char text[RDT_ADDR_TEXT_MAX])
{
    struct rdt_path path;

    rdt_uring_path(t->driver, peer, &path);
    rdt_addr_format(&path.remote, text);
}

static void on_connected(struct tunnel *t, const struct rdt_event *event, uint64_t now_ns)
{
    if (t->config.dead_ns > 0)
        rdt_set_dead(t->ep, event->conn, t->config.dead_ns, now_ns);
    if (!t->config.listen) {
        client_on_connected(&t->client, now_ns);
        return;
    }
    struct peer *p = peer_open(&t->context, t->ep, event->conn, now_ns);

    if (!p) {
        log_failure("refused a client: out of memory");
        rdt_abort(t->ep, event->conn, now_ns);
        return;
    }
    assert(event->conn.slot < CLIENTS_MAX);
    t->peers[event->conn.slot] = p;
    format_peer(t, &event->peer, p->name);
    if (!t->config.quiet)
        fprintf(stderr, "connected to %s\n", p->name);
}

static void on_closed(struct tunnel *t, const struct rdt_event *event, uint64_t now_ns)
{
    struct peer *p = event->user;
    const char *why = p->failure ? p->failure : describe_end(event->reason);

    if (t->config.listen)
        t->peers[event->conn.slot] = NULL;
    if (is_stopping)
        t->client.peer = NULL;
    else if (!t->config.listen)
        client_on_closed(&t->client, event->reason, why, now_ns);
    else if (event->reason != RDT_CLOSED_PEER)
        log_failure("lost %s: %s", p->name, why);
    else if (!t->config.quiet)
        fprintf(stderr, "disconnected from %s\n", p->name);
    peer_close(p);
}

static void take_events(struct tunnel *t, uint64_t now_ns)
{
    char name[RDT_ADDR_TEXT_MAX];
    struct rdt_rejection rejection;
    struct rdt_event event;

    while (rdt_next_event(t->ep, &event)) {
        struct peer *p = event.kind == RDT_EV_CLOSED ? event.user : rdt_user(t->ep, event.conn);

        if (event.kind == RDT_EV_CONNECTED)
            on_connected(t, &event, now_ns);
        else if (p && (event.kind == RDT_EV_MESSAGE || event.kind == RDT_EV_OFFER))
            peer_on_message(p, &event, now_ns);
        else if (p && event.kind == RDT_EV_RELEASED)
            sender_on_released(&p->sender, event.user);
        else if (p && event.kind == RDT_EV_CLOSED)
            on_closed(t, &event, now_ns);
        if (event.kind == RDT_EV_MESSAGE && event.pooled)
            rdt_release(t->ep, event.bytes, now_ns);
    }
    while (rdt_next_rejection(t->ep, &rejection)) {
        format_peer(t, &rejection.peer, name);
        log_failure("refused %s: %s", name, rdt_key_problem(rejection.reason));
    }
}

static void take_socket_events(struct tunnel *t)
{
    struct epoll_event events[EPOLL_EVENTS_MAX];
    const int count = epoll_wait(t->context.epoll_fd, events, EPOLL_EVENTS_MAX, 0);

    for (int i = 0; i < count; i++) {
        if (events[i].data.ptr) {
            stream_on_epoll(events[i].data.ptr, events[i].events);
            continue;
        }
        for (size_t idx = 0; idx < t->entrance_count; idx++)
            t->entrances[idx].has_pending = true;
    }
}

/* ---------- running and closing ---------- */

static void notify_peers(struct tunnel *t)
{
    const uint64_t now_ns = rdt_uring_now(t->driver);
    const uint64_t until_ns = now_ns + LINGER_NS;

    is_stopping = true;
    rdt_set_listen(t->ep, false);
    if (t->client.peer)
        rdt_close(t->ep, t->client.peer->sender.conn, 0, now_ns);
    for (size_t i = 0; i < CLIENTS_MAX; i++) {
        if (t->peers[i])
            rdt_close(t->ep, t->peers[i]->sender.conn, 0, now_ns);
    }
    for (uint64_t at_ns = now_ns; at_ns < until_ns; at_ns = rdt_uring_now(t->driver)) {
        take_events(t, at_ns);
        take_socket_events(t); /* or they would end every sleep */
        const bool is_idle = rdt_deadline(t->ep) == RDT_FOREVER && !rdt_has_output(t->ep);

        if (is_idle || rdt_uring_turn(t->driver, t->ep, until_ns, true))
            break;
    }
}

void tunnel_close(struct tunnel *t)
{
    while (t->entrance_count > 0)
        entrance_close(&t->entrances[--t->entrance_count]);
    if (t->context.epoll_fd >= 0)
        notify_peers(t);
    handle_signals(SIG_DFL);
    addresses_close(&t->listener);
    for (size_t i = 0; i < SERVICES_MAX; i++)
        addresses_close(&t->context.targets[i]);
    for (struct stream *s; (s = t->context.orphans);) {
        t->context.orphans = s->next_orphan;
        stream_close(s);
    }
    if (t->ep)
        rdt_free(t->ep);
    rdt_uring_free(t->driver);
    if (t->context.epoll_fd >= 0)
        close(t->context.epoll_fd);
    free(t);
}

struct rdt_addr tunnel_local(const struct tunnel *t)
{
    return rdt_uring_local(t->driver);
}

struct rdt_addr tunnel_entrance(const struct tunnel *t, size_t idx)
{
    assert(idx < t->entrance_count);
    return t->entrances[idx].local;
}

struct rdt_addr tunnel_target(const struct tunnel *t, size_t idx)
{
    assert(idx < t->context.greeting.count);
    return t->context.targets[idx].list[0];
}

/* A client that responds goes first.  Then the newer one does, since it may be the other's restart.
 */
static bool is_preferred(const struct peer *p, const struct peer *other, uint64_t now_ns)
{
    const bool is_silent = peer_is_silent(p, now_ns);

    if (is_silent != peer_is_silent(other, now_ns))
        return !is_silent;
    return p->opened_ns > other->opened_ns;
}

/* The client that gets the service's new connections, or NULL. */
static struct peer *find_client(const struct tunnel *t, const char *service, uint64_t now_ns)
{
    struct peer *found = NULL;

    for (size_t i = 0; i < CLIENTS_MAX; i++) {
        struct peer *p = t->peers[i];

        if (p && greeting_find(&p->greeting, service) >= 0 &&
            (!found || is_preferred(p, found, now_ns)))
            found = p;
    }
    return found;
}

/* A client that is gone keeps its place as long as one that sleeps, unless no other is free. */
static void keep_a_place_free(struct tunnel *t, uint64_t now_ns)
{
    struct peer *quietest = NULL;
    uint64_t longest_ns = 0;

    for (size_t i = 0; i < t->clients_max; i++) {
        struct peer *p = t->peers[i];

        if (!p || p->failure)
            return;
        const uint64_t silence_ns = rdt_silence_ns(t->ep, p->sender.conn, now_ns);

        if (silence_ns > longest_ns) {
            quietest = p;
            longest_ns = silence_ns;
        }
    }
    if (quietest && peer_is_silent(quietest, now_ns))
        peer_fail(quietest, "it does not respond, and the listener is full");
}

static uint64_t run_entrance(struct tunnel *t, struct entrance *e, uint64_t now_ns)
{
    if (!e->has_pending)
        return RDT_FOREVER;
    if (t->config.listen)
        return entrance_run(e, find_client(t, e->service, now_ns), now_ns);
    if (t->client.state == CLIENT_READY)
        return entrance_run(e, t->client.peer, now_ns);
    return t->client.is_overdue ? entrance_run(e, NULL, now_ns) : RDT_FOREVER;
}

/* Returns the latest time for the next call. */
static uint64_t run_peers(struct tunnel *t, uint64_t now_ns)
{
    addresses_poll(&t->listener);
    for (size_t i = 0; i < t->context.greeting.count; i++)
        addresses_poll(&t->context.targets[i]);
    stream_run_orphans(&t->context);
    for (size_t i = 0; i < CLIENTS_MAX; i++) {
        struct peer *p = t->peers[i];

        if (!p)
            continue;
        peer_run(p, now_ns);
        if (p->stream_count > 0 || p->is_silent)
            peer_watch_silence(p, p->name, now_ns);
    }
    keep_a_place_free(t, now_ns);
    if (t->client.peer)
        peer_run(t->client.peer, now_ns);
    uint64_t until_ns = t->config.listen ? RDT_FOREVER : client_run(&t->client, now_ns);

    for (size_t i = 0; i < t->entrance_count; i++) {
        const uint64_t due_ns = run_entrance(t, &t->entrances[i], now_ns);

        until_ns = due_ns < until_ns ? due_ns : until_ns;
    }
    t->client.is_overdue = false;
    return until_ns;
}

/* Returns 0 after a signal, or once `is_reached`, unless that is NULL. */
static int run_until(struct tunnel *t, bool (*is_reached)(const struct tunnel *))
{
    while (!is_stopping) {
        const uint64_t now_ns = rdt_uring_now(t->driver);

        take_events(t, now_ns);
        take_socket_events(t);
        const uint64_t until_ns = run_peers(t, now_ns);

        if (t->client.state == CLIENT_FAILED)
            return RDT_EREFUSED;
        if (is_reached && is_reached(t))
            break;
        if (rdt_uring_turn(t->driver, t->ep, until_ns, !rdt_has_events(t->ep))) {
            fprintf(stderr, "rdt-cat: the socket has failed: %s\n", strerror(errno));
            return RDT_ESYS;
        }
    }
    return 0;
}

static bool is_ready(const struct tunnel *t)
{
    return t->client.state == CLIENT_READY;
}

static bool has_no_stream(const struct tunnel *t)
{
    return t->context.stream_count == 0;
}

static int run_stdio(struct tunnel *t)
{
    int err = run_until(t, is_ready);

    if (err || is_stopping)
        return err ? err : RDT_ECONN;
    const int fd = stdio_bridge_open();

    if (fd < 0) {
        fprintf(stderr, "rdt-cat: cannot copy standard input and output: %s\n", strerror(errno));
        return RDT_ESYS;
    }
    if (!peer_add(t->client.peer, t->config.from->named.names[0], fd))
        return RDT_EREFUSED;
    err = run_until(t, has_no_stream);
    if (err || is_stopping)
        return err ? err : RDT_ECONN;
    notify_peers(t); /* the output may take long */
    handle_signals(SIG_DFL);
    if (stdio_bridge_finish() && t->context.complete_count > 0)
        return 0;
    fputs("rdt-cat: the connection was reset\n", stderr);
    return RDT_ECONN;
}

int tunnel_run(struct tunnel *t)
{
    return services_use_stdio(t->config.from) ? run_stdio(t) : run_until(t, NULL);
}
