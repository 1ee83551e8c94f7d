/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* pthread_getattr_np */
#include "port.h"

#include <cluster/util/numbers.h>

#include <assert.h>
#include <fenv.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    SHARED_SIZE_MIN = 32, /* a shared endpoint has the buffers of a group this large */
    BATCH_BYTES =
        128 << 10 /* with the kernel's copies, an iteration's data stays in the L2 cache */
};

static pthread_once_t ports_once = PTHREAD_ONCE_INIT;
/* Guards the list, and which members each port has.  Taken before a thread's lock. */
static pthread_mutex_t ports_lock = PTHREAD_MUTEX_INITIALIZER;
static struct port *open_ports;

static void forget_ports(void)
{
    open_ports = NULL;
    pthread_mutex_init(&ports_lock, NULL);
}

/* A destructor runs after the program's atexit handlers, which may still make calls. */
__attribute__((destructor)) static void flush_at_exit(void)
{
    port_flush_all(0, GRADWIRE_FOREVER);
}

static void watch_process(void)
{
    pthread_atfork(NULL, NULL, forget_ports);
    at_quick_exit(flush_at_exit);
}

static void lock_ports(void)
{
    pthread_once(&ports_once, watch_process);
    pthread_mutex_lock(&ports_lock);
}

static void synchronize_members(const struct port *port)
{
    for (struct member *member = port->mux.members; member; member = member->next)
        if (member->synchronize)
            member->synchronize(member->context, member);
}

static uint64_t step(void *context, struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct port *port = context;

    /* A thread inherits its creator's rounding and subnormal modes, which may differ by rank. */
    if (!port->has_stepped)
        fesetenv(FE_DFL_ENV);
    port->has_stepped = true;
    synchronize_members(port);
    port->next_step_ns = mux_step(&port->mux, ep, now_ns);
    for (const struct member *member = port->mux.members; member; member = member->next)
        if (member->is_disconnecting || member->flush_waiters > 0 || member_has_left(member))
            rdt_thread_notify(port->thread);
    synchronize_members(port);
    return port->next_step_ns;
}

static void on_segments(void *context, struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct port *port = context;

    mux_take_events(&port->mux, ep, now_ns);
}

static void on_socket_failure(void *context, int error)
{
    struct port *port = context;
    char what[ERROR_TEXT_MAX];

    port->socket_error = error;
    snprintf(what, sizeof what, "cannot use its socket: %s", strerror(error));
    for (struct member *member = port->mux.members; member; member = member->next)
        member_abort(member, GRADWIRE_ESYS, what);
    synchronize_members(port);
}

/* While two ranks dial each other, they have two. */
static uint32_t connections_of(const struct member *member)
{
    return 2 * member->links.size;
}

static void free_port(struct port *port)
{
    rdt_wipe(port->config.key, sizeof port->config.key);
    free(port);
}

static int open_port(struct port **out, const struct port_config *config, struct member *member)
{
    const uint32_t size = member->links.size;
    struct rdt_config endpoint = member_endpoint_config(
        config->is_shared && size < SHARED_SIZE_MIN ? SHARED_SIZE_MIN : size, config->dead_ns);
    const struct rdt_uring_config driver = {.size = sizeof driver,
                                            .bind = config->bind,
                                            .batch_bytes = BATCH_BYTES,
                                            .impair = config->impair[0] ? config->impair : NULL};
    struct port *port = calloc(1, sizeof *port);
    char why[ERROR_TEXT_MAX];
    const struct rdt_thread_config thread = {.size = sizeof thread,
                                             .endpoint = &endpoint,
                                             .driver = &driver,
                                             .step = step,
                                             .on_failure = on_socket_failure,
                                             .on_segments = on_segments,
                                             .ctx = port,
                                             .why = why,
                                             .why_cap = sizeof why};

    if (!port)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a group");
    port->config = *config;
    port->reserved_count = connections_of(member);
    mux_add(&port->mux, member, true);
    endpoint.key = config->has_key ? config->key : NULL;
    if (config->is_shared)
        endpoint.connections_max = PEERS_LINKS_MAX;
    const int err = rdt_thread_start(&port->thread, &thread);

    if (err == 0) {
        *out = port;
        return 0;
    }
    free_port(port);
    if (err == RDT_EINVAL)
        return error_set(GRADWIRE_EINVAL, "%s", why);
    return error_set(err == RDT_ENOMEM ? GRADWIRE_ENOMEM : GRADWIRE_ESYS, "%s", why);
}

/* NULL: the member may share the port. */
static const char *obstacle(const struct port *port, const struct port_config *config,
                            const struct member *member, bool listens)
{
    const struct port_config *own = &port->config;

    if (port->socket_error)
        return "its socket has failed";
    if (own->has_key != config->has_key || memcmp(own->key, config->key, sizeof own->key) != 0 ||
        own->dead_ns != config->dead_ns || strcmp(own->impair, config->impair) != 0)
        return "groups that share a port need the same key_file, dead_ms and impair";
    if (listens && port->mux.default_member)
        return "rank 0 of a rendezvous must be the first group on its port";
    static_assert(PEERS_LINKS_MAX == 2 * 400, "the message states the limit");
    if (port->reserved_count + connections_of(member) > PEERS_LINKS_MAX)
        return "the sizes of the groups on one port may add up to 400";
    return NULL;
}

static int share_port(struct port *port, const struct port_config *config, struct member *member,
                      bool listens)
{
    char address[RDT_ADDR_TEXT_MAX];

    rdt_thread_lock(port->thread);
    const char *why = obstacle(port, config, member, listens);

    if (!why) {
        port->reserved_count += connections_of(member);
        mux_add(&port->mux, member, listens);
    }
    rdt_thread_unlock(port->thread);
    rdt_addr_format(&config->bind, address);
    return why ? error_set(GRADWIRE_ESYS, "%s is in use by this process: %s", address, why) : 0;
}

/* With the lock of the list.  NULL: the member needs a new port. */
static struct port *find_shared_port(const struct port_config *config)
{
    if (!config->is_shared)
        return NULL;
    for (struct port *port = open_ports; port; port = port->next)
        if (port->config.is_shared && rdt_addr_equal(&port->config.bind, &config->bind))
            return port;
    return NULL;
}

int port_join(struct port **out, const struct port_config *config, struct member *member,
              bool listens)
{
    lock_ports();
    struct port *port = find_shared_port(config);
    const bool is_new = !port;
    const int err =
        is_new ? open_port(&port, config, member) : share_port(port, config, member, listens);

    if (is_new && port) {
        port->next = open_ports;
        open_ports = port;
    }
    pthread_mutex_unlock(&ports_lock);
    if (err == 0)
        *out = port;
    return err;
}

size_t port_caller_stack_len(void)
{
    static _Thread_local bool is_known;
    static _Thread_local void *lowest;
    static _Thread_local size_t stack_len;
    pthread_attr_t attributes;

    if (!is_known && pthread_getattr_np(pthread_self(), &attributes) == 0) {
        pthread_attr_getstack(&attributes, &lowest, &stack_len);
        pthread_attr_destroy(&attributes);
    }
    is_known = true;
    const uintptr_t free_len = (uintptr_t)__builtin_frame_address(0) - (uintptr_t)lowest;

    return free_len < stack_len ? free_len : 0;
}

uint64_t port_after_ms(uint64_t now_ns, int64_t ms)
{
    return ms < 0 || ms > INT64_MAX / NS_PER_MS ? UINT64_MAX : now_ns + (uint64_t)ms * NS_PER_MS;
}

int port_wait(struct port *port, uint64_t deadline_ns, uint64_t return_ns)
{
    const bool returns_early = return_ns < deadline_ns;
    const int err = rdt_thread_wait(port->thread, returns_early ? return_ns : deadline_ns);

    if (err == 0)
        return GRADWIRE_OK;
    return returns_early && err == RDT_ETIMEDOUT ? GRADWIRE_PENDING : GRADWIRE_ETIMEOUT;
}

int port_flush(struct port *port, struct member *member, int64_t timeout_ms, int64_t wait_ms)
{
    int status = GRADWIRE_OK;

    rdt_thread_lock(port->thread);
    const uint64_t count = member->sequencer.completed;
    const uint64_t return_ns = port_after_ms(rdt_thread_now(port->thread), wait_ms);

    member->flush_waiters++;
    rdt_thread_wake(port->thread); /* an idle member leaves receipts in shared memory */
    while (status == GRADWIRE_OK && !member_is_flushed(member, count)) {
        const int64_t limit_ms = timeout_ms ? timeout_ms : *member->timeout_ms;

        status = port_wait(port, port_after_ms(member->links.chunk_ns, limit_ms), return_ns);
    }
    if (member_is_flushed(member, count))
        status = GRADWIRE_OK;
    member->flush_waiters--;
    rdt_thread_unlock(port->thread);
    return status;
}

int port_flush_all(int64_t timeout_ms, int64_t wait_ms)
{
    int status = GRADWIRE_OK;

    lock_ports();
    for (struct port *port = open_ports; port; port = port->next) {
        for (struct member *member = port->mux.members; member && status != GRADWIRE_PENDING;
             member = member->next) {
            const int own = port_flush(port, member, timeout_ms, wait_ms);

            status = own == GRADWIRE_OK ? status : own;
        }
    }
    pthread_mutex_unlock(&ports_lock);
    return status;
}

/* With the lock of the list. */
static void unlist_port(const struct port *port)
{
    struct port **at = &open_ports;

    while (*at != port)
        at = &(*at)->next;
    *at = port->next;
}

static void close_port(struct port *port, uint64_t linger_ns)
{
    rdt_thread_stop(port->thread, linger_ns);
    free_port(port);
}

void port_leave(struct port *port, struct member *member, uint64_t linger_ns)
{
    if (!port->config.is_shared) {
        lock_ports();
        unlist_port(port);
        pthread_mutex_unlock(&ports_lock);
        close_port(port, linger_ns);
        return;
    }
    struct rdt_endpoint *ep = rdt_thread_lock(port->thread);

    member_disconnect(member, ep, rdt_thread_now(port->thread));
    rdt_thread_wake(port->thread);
    while (!member_is_disconnected(member) && rdt_thread_wait(port->thread, RDT_FOREVER) == 0)
        continue;
    rdt_thread_unlock(port->thread);

    lock_ports();
    rdt_thread_lock(port->thread);
    mux_remove(&port->mux, member);
    rdt_thread_unlock(port->thread);
    port->reserved_count -= connections_of(member);
    if (port->reserved_count == 0) {
        unlist_port(port);
        close_port(port, linger_ns); /* with the lock, so that the next group finds the port free */
    }
    pthread_mutex_unlock(&ports_lock);
}
