/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "stripes.h"

#include "assembly.h"

#include <assert.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Locks are taken in this order: `submit_lock`, that of one I/O thread, `lock`. */
struct stripes {
    struct gradwire_group *groups[GRADWIRE_IO_THREADS_MAX];
    uint32_t open_count;
    struct sockets sockets;       /* under the lock of the first stripe's thread */
    _Atomic uint64_t progress_ns; /* the latest of any stripe's collectives */
    pthread_t supervisor;
    pthread_mutex_t submit_lock; /* gives all stripes the same order of calls */
    pthread_mutex_t lock;        /* guards the rest */
    pthread_cond_t changed;      /* for the supervisor */
    struct assembly assembly;
    struct gradwire_request *connecting; /* its parts belong to the supervisor */
    uint32_t count;                      /* that all ranks use; 0 until they are connected */
    bool has_spread_failure, is_stopping;
};

/* ---------- failures and progress ---------- */

/* With the lock of the member's thread, before and after each step.  So a failure reaches all
 * stripes before other ranks can send it back, with a different code. */
static void synchronize(void *context, struct member *member)
{
    struct stripes *stripes = context;
    struct links *links = &member->links;
    const uint64_t progress_ns = stripes->progress_ns;

    /* A call must not time out on one stripe while a rank is still busy on another. */
    if (links->chunk_ns > progress_ns)
        stripes->progress_ns = links->chunk_ns;
    else
        links->chunk_ns = progress_ns < links->peers.now_ns ? progress_ns : links->peers.now_ns;
    pthread_mutex_lock(&stripes->lock);
    if (stripes->assembly.failure.code == 0 && links->failure.code != 0)
        stripes->assembly.failure = links->failure;
    else if (stripes->assembly.failure.code != 0)
        member_fail(member, &stripes->assembly.failure);
    assembly_collect(&stripes->assembly);
    if (stripes->connecting || stripes->assembly.failure.code != 0)
        pthread_cond_signal(&stripes->changed);
    pthread_mutex_unlock(&stripes->lock);
}

static void watch(struct stripes *stripes, struct gradwire_group *group)
{
    rdt_thread_lock(group->thread);
    group->member.synchronize = synchronize;
    group->member.context = stripes;
    rdt_thread_unlock(group->thread);
}

/* Without a lock.  If a stripe has failed, fails all with its message, and returns true. */
static bool spread_failure(struct stripes *stripes)
{
    pthread_mutex_lock(&stripes->lock);
    const bool has_failed = stripes->assembly.failure.code != 0;

    pthread_mutex_unlock(&stripes->lock);
    if (!has_failed)
        return false;
    for (uint32_t i = 0; i < stripes->open_count; i++) {
        struct gradwire_group *group = stripes->groups[i];

        rdt_thread_lock(group->thread);
        synchronize(stripes, &group->member);
        rdt_thread_wake(group->thread);
        rdt_thread_unlock(group->thread);
    }
    return true;
}

/* ---------- the supervisor ---------- */

/* With the lock, which it releases meanwhile. */
static void await_change(struct stripes *stripes)
{
    if (stripes->assembly.failure.code == 0 || stripes->has_spread_failure) {
        pthread_cond_wait(&stripes->changed, &stripes->lock);
        return;
    }
    stripes->has_spread_failure = true;
    pthread_mutex_unlock(&stripes->lock);
    spread_failure(stripes);
    pthread_mutex_lock(&stripes->lock);
}

static void await_parts(struct stripes *stripes, const struct gradwire_request *whole)
{
    pthread_mutex_lock(&stripes->lock);
    while (!assembly_are_parts_done(whole))
        await_change(stripes);
    pthread_mutex_unlock(&stripes->lock);
}

static int connect_stripe(struct stripes *stripes, uint32_t idx, struct gradwire_request **out)
{
    struct gradwire_group *first = stripes->groups[0], *group = stripes->groups[idx];
    struct rank_address addresses[GRADWIRE_RANKS_MAX] = {0};

    rdt_thread_lock(first->thread);
    for (uint32_t r = 0; r < first->config.size; r++) {
        const struct extra_socket *socket = &stripes->sockets.lists[r][idx - 1];

        if (r == first->config.rank)
            continue;
        addresses[r] = group_address_beside(first, r, socket->port, socket->instance);
        if (socket->port == 0)
            addresses[r].addr.port = (uint16_t)(addresses[r].addr.port + idx);
    }
    rdt_thread_unlock(first->thread);
    group->config.timeout_ms = first->config.timeout_ms;
    watch(stripes, group);
    return group_connect(group, addresses, out);
}

/* Continues a connect whose only part is that of the first stripe. */
static void connect_all(struct stripes *stripes, struct gradwire_request *whole)
{
    struct gradwire_group *first = stripes->groups[0];
    struct gradwire_request *last = whole->next_part;
    uint32_t count = 1;
    int err = 0;

    await_parts(stripes, whole);
    rdt_thread_lock(first->thread);
    if (last->failure.code == 0)
        count += sockets_common_count(&stripes->sockets, first->config.size);
    rdt_thread_unlock(first->thread);
    for (uint32_t i = 1; err == 0 && i < count; i++, last = last->next_part)
        err = connect_stripe(stripes, i, &last->next_part);
    if (err < 0) {
        pthread_mutex_lock(&stripes->lock);
        failure_set(&stripes->assembly.failure, err, "%s", gradwire_last_error());
        stripes->assembly.has_failed_call = true;
        pthread_mutex_unlock(&stripes->lock);
    }
    await_parts(stripes, whole);

    rdt_thread_lock(first->thread);
    stripes->sockets.are_connected = true;
    rdt_thread_wake(first->thread);
    rdt_thread_unlock(first->thread);

    pthread_mutex_lock(&stripes->lock);
    stripes->connecting = NULL;
    stripes->count = count;
    assembly_add(&stripes->assembly, whole);
    pthread_mutex_unlock(&stripes->lock);
    gradwire_request_free(whole);
}

static void *supervise(void *context)
{
    struct stripes *stripes = context;

    pthread_setname_np(pthread_self(), "gradwire");
    pthread_mutex_lock(&stripes->lock);
    while (stripes->connecting || !stripes->is_stopping) {
        struct gradwire_request *whole = stripes->connecting;

        if (!whole) {
            await_change(stripes);
            continue;
        }
        pthread_mutex_unlock(&stripes->lock);
        connect_all(stripes, whole);
        pthread_mutex_lock(&stripes->lock);
    }
    pthread_mutex_unlock(&stripes->lock);
    return NULL;
}

static int start_supervisor(struct stripes *stripes)
{
    sigset_t all, before;

    /* Signals must reach the caller's threads, to end their waits. */
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const int error = pthread_create(&stripes->supervisor, NULL, supervise, stripes);

    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error ? error_set(GRADWIRE_ESYS, "cannot start a thread: %s", strerror(error)) : 0;
}

static void stop_supervisor(struct stripes *stripes)
{
    pthread_mutex_lock(&stripes->lock);
    stripes->is_stopping = true;
    pthread_cond_signal(&stripes->changed);
    pthread_mutex_unlock(&stripes->lock);
    pthread_join(stripes->supervisor, NULL);
}

/* ---------- opening ---------- */

static int check_ports(const struct group_config *config)
{
    uint32_t port = config->port.bind.port;

    for (uint32_t i = 0; i < config->own.count; i++)
        port = config->own.list[i].port > port ? config->own.list[i].port : port;
    if (config->port.is_shared && port + config->io_threads - 1 > UINT16_MAX)
        return error_set(GRADWIRE_EINVAL, "%u I/O threads need ports %u to %u; the maximum is %d",
                         config->io_threads, port, port + config->io_threads - 1, UINT16_MAX);
    return 0;
}

/* A fixed port is followed by those of the further stripes, so that a firewall can allow them. */
static int open_extra(struct stripes *stripes, const struct group_config *first, uint32_t idx)
{
    struct group_config config = *first;
    char why[ERROR_TEXT_MAX];

    config.has_rendezvous = false;
    config.are_all_listening = true;
    config.port.bind.port = (uint16_t)(config.port.bind.port + idx);
    for (uint32_t i = 0; i < config.own.count; i++)
        if (config.own.list[i].port != 0)
            config.own.list[i].port = (uint16_t)(config.own.list[i].port + idx);
    if (!config.port.is_shared)
        group_config_free_port(&config);
    const int err = group_open(&stripes->groups[idx], &config, NULL);

    rdt_wipe(config.port.key, sizeof config.port.key);
    if (err < 0) {
        snprintf(why, sizeof why, "%s", gradwire_last_error());
        return error_set(err, "%s (I/O thread %u of %u)", why, idx + 1, config.io_threads);
    }
    stripes->sockets.lists[config.rank][idx - 1] = (struct extra_socket){
        .instance = stripes->groups[idx]->member.links.peers.self.instance,
        .port = config.port.is_shared ? 0 : stripes->groups[idx]->advertised.addr.port};
    return 0;
}

static void free_stripes(struct stripes *stripes)
{
    for (uint32_t i = 0; i < stripes->open_count; i++)
        if (stripes->groups[i])
            group_free(stripes->groups[i]);
    assembly_collect(&stripes->assembly);
    assert(!stripes->assembly.pending.head);
    pthread_cond_destroy(&stripes->changed);
    pthread_mutex_destroy(&stripes->lock);
    pthread_mutex_destroy(&stripes->submit_lock);
    free(stripes);
}

int stripes_open(struct gradwire_group **out, const struct group_config *config)
{
    if (config->io_threads == 1 || config->size == 1)
        return group_open(out, config, NULL);
    struct stripes *stripes = calloc(1, sizeof *stripes);

    if (!stripes)
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a group");
    int err = check_ports(config);

    pthread_mutex_init(&stripes->submit_lock, NULL);
    pthread_mutex_init(&stripes->lock, NULL);
    pthread_cond_init(&stripes->changed, NULL);
    stripes->open_count = config->io_threads;
    stripes->sockets.counts[config->rank] = config->io_threads - 1;
    /* The first comes last, because it may report the others as soon as it is open. */
    for (uint32_t i = 1; err == 0 && i < config->io_threads; i++)
        err = open_extra(stripes, config, i);
    if (err == 0)
        err = group_open(&stripes->groups[0], config, &stripes->sockets);
    if (err == 0)
        err = start_supervisor(stripes);
    if (err < 0) {
        for (uint32_t i = 0; i < stripes->open_count; i++)
            if (stripes->groups[i])
                group_leave(stripes->groups[i]);
        free_stripes(stripes);
        return err;
    }
    stripes->groups[0]->stripes = stripes;
    watch(stripes, stripes->groups[0]);
    *out = stripes->groups[0];
    return 0;
}

/* ---------- calls ---------- */

int stripes_connect(struct gradwire_group *group, const struct rank_address *addresses,
                    struct gradwire_request **out)
{
    struct stripes *stripes = group->stripes;

    if (!stripes)
        return group_connect(group, addresses, out);
    struct gradwire_request *whole =
        request_new(CALL_CONNECT, group->config.rank, group->config.size);

    if (!whole)
        return GRADWIRE_ENOMEM;
    const int err = group_connect(group, addresses, &whole->next_part);

    if (err == 0) {
        atomic_fetch_add(&whole->references, 1);
        pthread_mutex_lock(&stripes->lock);
        stripes->connecting = whole;
        pthread_cond_signal(&stripes->changed);
        pthread_mutex_unlock(&stripes->lock);
    }
    return request_hand_out_or_wait(whole, err, out);
}

static void submit_parts(struct stripes *stripes, struct gradwire_request *whole)
{
    struct gradwire_group **group = stripes->groups;

    pthread_mutex_lock(&stripes->submit_lock);
    for (struct gradwire_request *part = whole->next_part; part; part = part->next_part) {
        const int err = group_submit(*group++, part, NULL);

        assert(err == 0); /* every stripe has connected or failed */
    }
    pthread_mutex_lock(&stripes->lock);
    assembly_add(&stripes->assembly, whole);
    pthread_mutex_unlock(&stripes->lock);
    pthread_mutex_unlock(&stripes->submit_lock);
}

int stripes_call(struct gradwire_group *group, enum call_kind kind,
                 const struct gradwire_args *args, struct gradwire_request **out)
{
    struct stripes *stripes = group->stripes;

    if (!stripes || group->pid != getpid())
        return group_call(group, kind, args, out);
    pthread_mutex_lock(&stripes->lock);
    const uint32_t count = stripes->count;

    pthread_mutex_unlock(&stripes->lock);
    if (spread_failure(stripes) || count == 1 || (count > 1 && kind >= CALL_SEND))
        return group_call(group, kind, args, out);
    if (count == 0)
        return group_refuse_unconnected(kind);
    struct gradwire_request *whole = request_new(kind, group->config.rank, group->config.size);

    if (!whole)
        return GRADWIRE_ENOMEM;
    whole->timeout_ms = args->timeout_ms ? args->timeout_ms : group->config.timeout_ms;
    int err = call_open(&whole->call, args);

    if (err == 0)
        err = assembly_split(whole, count);
    if (err == 0)
        submit_parts(stripes, whole);
    return request_hand_out_or_wait(whole, err, out);
}

/* ---------- ending ---------- */

void gradwire_abort(struct gradwire_group *group)
{
    if (!group || group->pid != getpid())
        return;
    rdt_thread_lock(group->thread);
    member_abort(&group->member, GRADWIRE_EABORTED, "aborted the group");
    if (group->stripes)
        synchronize(group->stripes, &group->member);
    rdt_thread_wake(group->thread);
    rdt_thread_unlock(group->thread);
    if (group->stripes)
        spread_failure(group->stripes);
}

/* All leave at once, because other ranks may need each of them as a relay. */
static void close_stripes(struct stripes *stripes)
{
    pthread_mutex_lock(&stripes->lock);
    if (stripes->count == 0)
        failure_set(&stripes->assembly.failure, GRADWIRE_EABORTED,
                    "rank %u closed the group while a call was pending",
                    stripes->groups[0]->config.rank);
    pthread_mutex_unlock(&stripes->lock);
    spread_failure(stripes);
    const uint64_t until_ns = group_leave(stripes->groups[0]);

    for (uint32_t i = 1; i < stripes->open_count; i++)
        group_leave(stripes->groups[i]);
    for (uint32_t i = 0; i < stripes->open_count; i++)
        group_await_departure(stripes->groups[i], until_ns);
    stop_supervisor(stripes);
    free_stripes(stripes);
}

void gradwire_close(struct gradwire_group *group)
{
    if (!group || group->pid != getpid())
        return;
    if (group->stripes) {
        close_stripes(group->stripes);
        return;
    }
    group_await_departure(group, group_leave(group));
    group_free(group);
}
