/* SPDX-License-Identifier: MIT */
/* The calls of rdt/socket.h that create sockets. */
#include "../core/util/sized.h"
#include "cause.h"
#include "interrupt.h"
#include "lookup.h"
#include "service.h"

#include <errno.h>
#include <rdt/sharing.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    FIRST_ATTEMPT_NS = 250000000, /* RFC 8305, section 5 */
};

/* A call that listens or dials.  Its failure is explained even if the caller has no buffer. */
struct opening {
    struct rdt_socket_config config; /* its `why` is the one below */
    char why[CAUSE_MAX];
    char *callers_why;
    size_t callers_why_cap;
    struct rdt_addr addresses[LOOKUP_ADDRESSES_MAX];
    int address_count;
    bool may_leave_loopback;
};

static int begin_opening(struct opening *o, const struct rdt_socket_config *given)
{
    struct rdt_config endpoint;

    *o = (struct opening){.address_count = 0};
    const bool is_known = sized_read(&o->config, sizeof o->config, given);

    o->callers_why = o->config.why;
    o->callers_why_cap = o->config.why_cap;
    o->config.why = o->why;
    o->config.why_cap = sizeof o->why;
    if (!is_known)
        return sized_reject("rdt_socket_config", o->why, sizeof o->why);
    if (!sized_read(&endpoint, sizeof endpoint, o->config.endpoint))
        return sized_reject("rdt_config", o->why, sizeof o->why);
    o->may_leave_loopback = o->config.key_file || endpoint.key || o->config.plain;
    return 0;
}

static int resolve(struct opening *o, const char *address)
{
    o->address_count = lookup_addresses(o->addresses, address, o->why, sizeof o->why);
    return o->address_count < 0 ? o->address_count : 0;
}

/* The first `count` addresses may be used. */
static int check_privacy(struct opening *o, const char *address, int count)
{
    if (o->may_leave_loopback)
        return 0;
    for (int i = 0; i < count; i++) {
        if (!rdt_addr_is_loopback(&o->addresses[i])) {
            snprintf(o->why, sizeof o->why,
                     "%s is not on loopback, so it needs a key; set key_file, or plain for clear "
                     "text",
                     address);
            return RDT_EINVAL;
        }
    }
    return 0;
}

static int fail_opening(const struct opening *o, int err)
{
    const char *text = o->why[0] ? o->why : cause_of_code(err);

    if (o->callers_why)
        snprintf(o->callers_why, o->callers_why_cap, "%s", text);
    return cause_record(err, "%s", text);
}

static int listen_at(struct rdt_listener **out, const char *address,
                     const struct rdt_socket_config *config, struct loop_mode mode)
{
    struct opening o;
    struct service *service;
    int err = begin_opening(&o, config);

    if (!err)
        err = resolve(&o, address);
    if (!err)
        err = check_privacy(&o, address, 1);
    if (!err)
        err = service_open(&service, &o.config, &o.addresses[0], mode);
    if (err)
        return fail_opening(&o, err);
    *out = (struct rdt_listener *)service;
    return 0;
}

int rdt_listen(struct rdt_listener **out, const char *address,
               const struct rdt_socket_config *config)
{
    return listen_at(out, address, config, (struct loop_mode){.tcp = TCP_MODE_OFF});
}

int rdt_listen_tcp(struct rdt_listener **out, const char *address,
                   const struct rdt_socket_config *config)
{
    return listen_at(out, address, config, (struct loop_mode){.tcp = TCP_MODE_LISTEN});
}

int rdt_listen_primary(struct rdt_listener **out, const char *address,
                       const struct rdt_socket_config *config, int fd)
{
    return listen_at(out, address, config,
                     (struct loop_mode){TCP_MODE_LISTEN, SHARING_PRIMARY, fd});
}

void rdt_listener_address(const struct rdt_listener *l, struct rdt_addr *out)
{
    *out = rdt_thread_local(l->service.thread);
}

static struct rdt_socket *pop_backlog(struct service *service)
{
    struct rdt_socket *s = service->backlog.head->item;

    list_remove(&service->backlog, &s->link);
    service->backlog_count--;
    service_update_listener_fd(service);
    return s;
}

int rdt_accept(struct rdt_listener *l, struct rdt_socket **out, uint64_t timeout_ns)
{
    struct service *service = &l->service;
    const uint64_t until_ns = service_deadline(service, timeout_ns);
    int err = 0;

    if (thread_is_inherited(service->thread))
        return cause_from_code(RDT_EFORKED);
    if (interrupt_is_raised())
        return cause_from_code(RDT_EINTR);
    rdt_thread_lock(service->thread);
    while (!err && service->is_listening && service->backlog_count == 0)
        err = cause_from_code(thread_wait(service->thread, &service->acceptors, until_ns));
    if (!service->is_listening)
        err = cause_record(RDT_ECLOSED, "the listener was aborted");
    if (!err) {
        *out = pop_backlog(service);
        atomic_fetch_add(&service->references, 1);
    }
    rdt_thread_unlock(service->thread);
    return err;
}

int rdt_listener_fd(struct rdt_listener *l)
{
    struct service *service = &l->service;

    if (thread_is_inherited(service->thread))
        return cause_from_code(RDT_EFORKED);
    rdt_thread_lock(service->thread);
    const int fd = readiness_open(&service->readiness);

    service_update_listener_fd(service);
    rdt_thread_unlock(service->thread);
    return fd < 0 ? cause_from_code(fd) : fd;
}

bool rdt_listener_next_rejection(struct rdt_listener *l, struct rdt_rejection *out)
{
    if (thread_is_inherited(l->service.thread))
        return false;
    const bool has_one = rdt_next_rejection(rdt_thread_lock(l->service.thread), out);

    if (has_one)
        out->peer = service_path(&l->service, &out->peer).remote;
    rdt_thread_unlock(l->service.thread);
    return has_one;
}

void rdt_listener_abort(struct rdt_listener *l)
{
    struct service *service = &l->service;

    if (thread_is_inherited(service->thread))
        return;
    rdt_set_listen(rdt_thread_lock(service->thread), false);
    service->is_listening = false;
    service_update_listener_fd(service);
    for (struct rdt_socket *s = list_first(&service->backlog); s; s = list_next(&s->link))
        service_abort(s, RDT_ECLOSED);
    thread_notify_all(service->thread, &service->acceptors);
    rdt_thread_unlock(service->thread);
}

void rdt_listener_close(struct rdt_listener *l)
{
    if (!l)
        return;
    if (thread_is_inherited(l->service.thread)) {
        readiness_close(&l->service.readiness);
    } else {
        rdt_listener_abort(l);
        rdt_thread_lock(l->service.thread);
        while (l->service.backlog_count > 0)
            service_detach(pop_backlog(&l->service));
        readiness_close(&l->service.readiness);
        rdt_thread_unlock(l->service.thread);
    }
    service_unref(&l->service);
}

static int await_handshake(struct rdt_socket *s, uint64_t until_ns)
{
    struct rdt_thread *t = s->service->thread;
    struct dial *dial = &s->service->dial;
    int err = 0;

    dial->socket = s;
    dial->has_attempt_ended = false;
    rdt_thread_wake(t);
    while (!err && s->is_dialling && !dial->has_attempt_ended)
        err = thread_wait(t, &s->observers, until_ns);
    dial->socket = NULL;
    if (!s->is_dialling)
        return 0;
    if (!err)
        return dial->reason == RDT_CLOSED_TIMEOUT ? RDT_ETIMEDOUT : RDT_EREFUSED;
    rdt_abort(s->rx.ep, dial->attempt, rdt_thread_now(t));
    rdt_thread_wake(t);
    while (!dial->has_attempt_ended &&
           thread_wait_uninterrupted(t, &s->observers, RDT_FOREVER) == 0)
        continue;
    return err;
}

static int dial_one(struct rdt_socket *s, const struct rdt_addr *peer, uint64_t until_ns)
{
    struct service *service = s->service;
    struct rdt_endpoint *ep = rdt_thread_lock(service->thread);
    int err = 0;

    if (service->mode.tcp == TCP_MODE_DIAL)
        err = rdt_uring_allow_tcp(thread_driver(service->thread), peer);
    if (!err)
        err = rdt_connect(ep, peer, rdt_thread_now(service->thread), &service->dial.attempt);
    if (!err)
        err = await_handshake(s, until_ns);
    rdt_thread_unlock(service->thread);
    return err;
}

/* One address at a time, for longer in each round.  Parallel attempts would give a dual-stack
 * listener two connections. */
static int dial_any(struct rdt_socket *s, const struct rdt_addr *peers, int count,
                    uint64_t until_ns)
{
    uint64_t attempt_ns = count > 1 ? FIRST_ATTEMPT_NS : RDT_FOREVER;

    for (int i = 0;; i = i + 1 < count ? i + 1 : 0) {
        const uint64_t end_ns = service_deadline(s->service, attempt_ns);
        const int err = dial_one(s, &peers[i], end_ns < until_ns ? end_ns : until_ns);

        if (err != RDT_ETIMEDOUT || rdt_thread_now(s->service->thread) >= until_ns)
            return err;
        if (i == count - 1 && attempt_ns < RDT_FOREVER / 2)
            attempt_ns *= 2;
    }
}

/* Ranks an attempt by how close it came to a listener. */
static int progress_of(const struct rdt_path *path)
{
    const int error = path->tcp_error;

    if (path->is_tcp || error == ECONNRESET || error == ENODATA || error == EPROTO)
        return 3;
    if (error == ECONNREFUSED || error == ETIMEDOUT)
        return 2;
    return error != 0;
}

static struct rdt_path best_path(struct service *service, const struct rdt_addr *peers, int count)
{
    rdt_thread_lock(service->thread);
    struct rdt_path best = service_path(service, &peers[0]);

    for (int i = 1; i < count; i++) {
        const struct rdt_path path = service_path(service, &peers[i]);

        if (progress_of(&path) > progress_of(&best))
            best = path;
    }
    rdt_thread_unlock(service->thread);
    return best;
}

static const char *path_problem(int error)
{
    switch (error) {
    case 0:
        return "the timeout was too short";
    case ETIMEDOUT:
        return "no response";
    case ECONNREFUSED:
        return "the port is closed";
    case ECONNRESET:
        return "accepted and then closed, as by a tunnel with no listener behind it";
    case ENODATA:
        return "accepted, but no response";
    case EPROTO:
        return "a different service answered";
    default:
        return strerror(error);
    }
}

static void explain_dial(char why[CAUSE_MAX], const char *address, struct service *service,
                         const struct rdt_path *path, int err)
{
    static const char advice[] = "check the listener, port and firewall";

    rdt_thread_lock(service->thread);
    if (err != RDT_ETIMEDOUT)
        snprintf(why, CAUSE_MAX, "cannot connect to %s: %s", address,
                 err == RDT_EREFUSED ? cause_of_end(service->dial.reason) : cause_of_code(err));
    else if (path)
        snprintf(why, CAUSE_MAX, "cannot connect to %s: UDP: %s; TCP: %s", address,
                 path_problem(path->udp_error), path_problem(path->tcp_error));
    else if (service->network_error)
        snprintf(why, CAUSE_MAX, "cannot connect to %s: no response (%s); %s", address,
                 path_problem(service->network_error), advice);
    else
        snprintf(why, CAUSE_MAX, "cannot connect to %s: no response; %s", address, advice);
    rdt_thread_unlock(service->thread);
}

static int resolve_peer(struct opening *o, const char *address)
{
    const int err = resolve(o, address);

    if (err)
        return err;
    if (address[0] == ':' || o->addresses[0].port == 0) {
        snprintf(o->why, sizeof o->why, "%s: connecting needs a host and a port from 1 to 65535",
                 address);
        return RDT_EINVAL;
    }
    return check_privacy(o, address, o->address_count);
}

/* Opens a port with one socket, which is dialling. */
static int open_socket(struct rdt_socket **out, struct opening *o, struct loop_mode mode)
{
    struct service *service;
    const int err = service_open(&service, &o->config, NULL, mode);

    if (err)
        return err;
    struct rdt_socket *s = service_attach(service, rdt_thread_lock(service->thread));

    rdt_thread_unlock(service->thread);
    if (!s) {
        service_unref(service);
        return RDT_ENOMEM;
    }
    *out = s;
    return 0;
}

/* Frees a socket that is dialling, and that the program has never seen. */
static void discard_socket(struct rdt_socket *s)
{
    struct service *service = s->service;

    rdt_thread_lock(service->thread);
    service_fail_dial(s, RDT_ECLOSED, "");
    service_detach(s);
    rdt_thread_unlock(service->thread);
    service_unref(service);
}

/* It uses TCP unless `path` is NULL. */
static int dial(struct rdt_socket **out, const char *address,
                const struct rdt_socket_config *config, uint64_t timeout_ns, struct rdt_path *path,
                enum sharing_role sharing)
{
    const struct loop_mode mode = {.tcp = path ? TCP_MODE_DIAL : TCP_MODE_OFF, .sharing = sharing};
    struct opening o;
    struct rdt_socket *s;
    int err = begin_opening(&o, config);

    if (!err)
        err = resolve_peer(&o, address);
    if (!err)
        err = open_socket(&s, &o, mode);
    if (err)
        return fail_opening(&o, err);
    err = dial_any(s, o.addresses, o.address_count, service_deadline(s->service, timeout_ns));
    if (path)
        *path = err ? best_path(s->service, o.addresses, o.address_count)
                    : best_path(s->service, &s->peer, 1);
    if (!err) {
        *out = s;
        return 0;
    }
    explain_dial(o.why, address, s->service, path, err);
    discard_socket(s);
    return fail_opening(&o, err);
}

int rdt_dial(struct rdt_socket **out, const char *address, const struct rdt_socket_config *config,
             uint64_t timeout_ns)
{
    return dial(out, address, config, timeout_ns, NULL, SHARING_NONE);
}

int rdt_dial_tcp(struct rdt_socket **out, const char *address,
                 const struct rdt_socket_config *config, uint64_t timeout_ns, struct rdt_path *path)
{
    struct rdt_path unused;

    return dial(out, address, config, timeout_ns, path ? path : &unused, SHARING_NONE);
}

int rdt_dial_primary(struct rdt_socket **out, const char *address,
                     const struct rdt_socket_config *config, uint64_t timeout_ns,
                     struct rdt_path *path)
{
    struct rdt_path unused;

    return dial(out, address, config, timeout_ns, path ? path : &unused, SHARING_TO_PRIMARY);
}

/* ---------- dialling on a thread ---------- */

/* Owned by its thread.  The pointers in the opening's config are no longer valid there. */
struct background_dial {
    struct opening opening;
    struct rdt_socket *socket;
    uint64_t timeout_ns;
    char address[];
};

static void report_failure(struct rdt_socket *s, int err, const char *why)
{
    /* The first would mean "try again" to the program, and the second needs this thread's errno. */
    const bool is_misleading = err == RDT_ETIMEDOUT || err == RDT_ESYS;
    struct service *service = s->service;

    rdt_thread_lock(service->thread);
    if (err == RDT_EREFUSED)
        s->reason = service->dial.reason;
    else if (err == RDT_ETIMEDOUT)
        s->reason = RDT_CLOSED_TIMEOUT;
    service_fail_dial(s, is_misleading ? RDT_ECONN : err, why);
    rdt_thread_unlock(service->thread);
}

static void *dial_in_background(void *arg)
{
    struct background_dial *d = arg;
    struct opening *o = &d->opening;
    struct service *service = d->socket->service;
    int err = rdt_interrupt_attach(service->dial.interrupt);

    if (!err && o->address_count == 0)
        err = resolve_peer(o, d->address);
    if (!err) {
        const uint64_t until_ns = service_deadline(service, d->timeout_ns);
        const bool has_tcp = service->mode.tcp == TCP_MODE_DIAL;

        err = dial_any(d->socket, o->addresses, o->address_count, until_ns);
        if (err) {
            const struct rdt_path path = best_path(service, o->addresses, o->address_count);

            explain_dial(o->why, d->address, service, has_tcp ? &path : NULL, err);
        }
    }
    if (err)
        report_failure(d->socket, err, o->why);
    free(d);
    return NULL;
}

static int spawn_dial(struct rdt_socket *s, const struct opening *o, const char *address,
                      uint64_t timeout_ns)
{
    const size_t address_bytes = strlen(address) + 1;
    struct background_dial *d = malloc(sizeof *d + address_bytes);
    struct dial *dial = &s->service->dial;

    if (!d)
        return RDT_ENOMEM;
    *d = (struct background_dial){.opening = *o, .socket = s, .timeout_ns = timeout_ns};
    memcpy(d->address, address, address_bytes);
    int err = rdt_interrupt_open(&dial->interrupt);

    if (!err)
        err = thread_spawn(&dial->thread, dial_in_background, d);
    if (err)
        free(d);
    return err;
}

static int start_dial(struct rdt_socket **out, const char *address,
                      const struct rdt_socket_config *config, uint64_t timeout_ns,
                      struct loop_mode mode)
{
    struct opening o;
    struct rdt_socket *s;
    int err = begin_opening(&o, config);

    if (!err && !lookup_has_name(address))
        err = resolve_peer(&o, address);
    if (!err)
        err = open_socket(&s, &o, mode);
    if (err)
        return fail_opening(&o, err);
    err = spawn_dial(s, &o, address, timeout_ns);
    if (err) {
        discard_socket(s);
        return fail_opening(&o, err);
    }
    *out = s;
    return 0;
}

int rdt_dial_start(struct rdt_socket **out, const char *address,
                   const struct rdt_socket_config *config, uint64_t timeout_ns)
{
    return start_dial(out, address, config, timeout_ns, (struct loop_mode){.tcp = TCP_MODE_OFF});
}

int rdt_dial_tcp_start(struct rdt_socket **out, const char *address,
                       const struct rdt_socket_config *config, uint64_t timeout_ns)
{
    return start_dial(out, address, config, timeout_ns, (struct loop_mode){.tcp = TCP_MODE_DIAL});
}
