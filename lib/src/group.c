/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "group.h"

#include <cluster/runtime/shared_memory.h>
#include <cluster/util/numbers.h>

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { FAILED_FLUSH_MS = 1000, LINGER_MS = 500, HURRIED_LINGER_MS = 20 };

void group_config_free_port(struct group_config *config)
{
    config->port.is_shared = false;
    config->port.bind.port = 0;
    for (uint32_t i = 0; i < config->own.count; i++)
        config->own.list[i].port = 0;
}

/* `group` is NULL if there was no memory for it. */
static int open_member(struct gradwire_group *group, const struct group_config *config)
{
    struct member_config member = {.rank = config->rank,
                                   .size = config->size,
                                   .dead_ns = config->port.dead_ns,
                                   .rendezvous =
                                       config->has_rendezvous ? &config->rendezvous.addr : NULL};

    if (getrandom(&member.instance, sizeof member.instance, 0) < 0)
        return error_set(GRADWIRE_ESYS, "cannot get random bytes: %s", strerror(errno));
    if (!group || !member_open(&group->member, &member))
        return error_set(GRADWIRE_ENOMEM, "not enough memory for a group");
    group->member.bootstrap.are_all_listening = config->are_all_listening;
    memcpy(group->member.bootstrap.key_advice, config->key_advice, sizeof config->key_advice);
    group->member.timeout_ms = &group->config.timeout_ms;
    group->member.topology.zone = config->zone;
    group->member.sequencer.packing.mode = config->packing;
    if (config->has_rendezvous && config->rank != 0) {
        links_peer(&group->member.links, 0)->instance = config->rendezvous.instance;
        group->member.bootstrap.contacts[0].local = config->rendezvous.others;
    }
    return 0;
}

/* With the lock. */
static void set_addresses(struct gradwire_group *group)
{
    struct peers *peers = &group->member.links.peers;

    for (uint32_t i = 0; i < group->config.own.count; i++) {
        struct rdt_addr addr = group->config.own.list[i];

        if (addr.port == 0)
            addr.port = rdt_thread_local(group->thread).port;
        addresses_add(&peers->own, &addr);
    }
    group->advertised.addr = peers->own.list[0];
    if (group->port->mux.default_member != &group->member)
        group->advertised.instance = peers->self.instance;
    address_format(&group->advertised, group->address, sizeof group->address);

    struct rank_address all = group->advertised;

    for (uint32_t i = 1; i < peers->own.count && !group->config.has_advertise; i++)
        addresses_add(&all.others, &peers->own.list[i]);
    address_format(&all, group->all_addresses, sizeof group->all_addresses);
}

int group_open(struct gradwire_group **out, const struct group_config *config,
               struct sockets *sockets)
{
    struct gradwire_group *group = calloc(1, sizeof *group);
    int err = open_member(group, config);

    if (err < 0) {
        free(group);
        return err;
    }
    group->member.bootstrap.sockets = sockets;
    err = port_join(&group->port, &config->port, &group->member,
                    config->has_rendezvous && config->rank == 0);
    if (err < 0) {
        member_close(&group->member);
        free(group);
        return err;
    }
    group->config = *config;
    group->pid = getpid();
    group->thread = group->port->thread;
    rdt_thread_lock(group->thread);
    set_addresses(group);
    if (config->may_share_memory && !config->port.impair[0]) {
        group->member.links.neighbours.system = &shared_memory_system;
        group->member.links.neighbours.wake_fd = rdt_thread_wake_fd(group->thread);
    }
    rdt_thread_unlock(group->thread);
    *out = group;
    return 0;
}

static void give_addresses(struct gradwire_group *group, const struct rank_address *addresses)
{
    struct member *member = &group->member;

    for (uint32_t r = 0; r < member->links.size; r++) {
        struct peer *peer = links_peer(&member->links, r);

        member->bootstrap.addresses[r] = addresses[r].addr;
        member->bootstrap.contacts[r].local = addresses[r].others;
        if (peer && peer->instance == 0)
            peer->instance = addresses[r].instance;
    }
    for (struct member *other = group->port->mux.members; other; other = other->next)
        if (other != member)
            bootstrap_learn(&member->bootstrap, &other->bootstrap);
}

static int admit(struct gradwire_group *group, enum call_kind kind,
                 const struct rank_address *addresses)
{
    struct links *links = &group->member.links;

    if (kind != CALL_CONNECT) {
        if (links->failure.code == 0 && !group->member.bootstrap.is_done)
            return group_refuse_unconnected(kind);
        return 0;
    }
    if (group->is_connecting)
        return error_set(GRADWIRE_EINVAL, "connect: it has already been called for this group");
    group->is_connecting = true;
    if (addresses)
        give_addresses(group, addresses);
    return 0;
}

/* A handler that calls exit() would wait for ever for the lock that its own thread holds. */
static void block_signals(sigset_t *before)
{
    sigset_t blocked;

    sigfillset(&blocked);
    sigdelset(&blocked, SIGBUS);
    sigdelset(&blocked, SIGSEGV);
    pthread_sigmask(SIG_BLOCK, &blocked, before);
}

int group_submit(struct gradwire_group *group, struct gradwire_request *request,
                 const struct rank_address *addresses)
{
    const bool will_wait = request->call.will_wait;
    sigset_t callers_signals;
    int err;

    if (group->pid != getpid())
        return error_set(GRADWIRE_EINVAL, "a group cannot be used in the child of a fork");
    if (request->timeout_ms == 0) {
        request->timeout_ms = group->config.timeout_ms;
        request->times_only_waits = group->config.times_only_waits;
    }
    if (will_wait)
        block_signals(&callers_signals);
    rdt_thread_lock(group->thread);
    err = admit(group, request->call.kind, addresses);
    if (err == 0) {
        const bool polls = polling_suits(&group->member, &request->call);

        member_submit(&group->member, request);
        if (polls)
            polling_run(&group->polling, group->port, &group->member);
        else
            rdt_thread_wake(group->thread);
    }
    rdt_thread_unlock(group->thread);
    if (will_wait)
        pthread_sigmask(SIG_SETMASK, &callers_signals, NULL);
    return err;
}

int group_connect(struct gradwire_group *group, const struct rank_address *addresses,
                  struct gradwire_request **out)
{
    struct gradwire_request *request =
        request_new(CALL_CONNECT, group->config.rank, group->config.size);

    return request ? request_hand_out_or_wait(request, group_submit(group, request, addresses), out)
                   : GRADWIRE_ENOMEM;
}

int group_call(struct gradwire_group *group, enum call_kind kind, const struct gradwire_args *args,
               struct gradwire_request **out)
{
    struct gradwire_request *request = request_new(kind, group->config.rank, group->config.size);
    int err;

    if (!request)
        return GRADWIRE_ENOMEM;
    request->timeout_ms = args->timeout_ms;
    err = call_open(&request->call, args);
    return request_hand_out_or_wait(request, err < 0 ? err : group_submit(group, request, NULL),
                                    out);
}

int group_refuse_unconnected(enum call_kind kind)
{
    return error_set(GRADWIRE_EINVAL, "%s: gradwire_connect has not completed", call_name(kind));
}

struct rank_address group_address_beside(struct gradwire_group *group, uint32_t rank, uint16_t port,
                                         uint64_t instance)
{
    struct rank_address address = {.addr = links_peer(&group->member.links, rank)->addr,
                                   .instance = instance};

    if (port != 0)
        address.addr.port = port;
    return address;
}

void group_leave(struct gradwire_group *group)
{
    const int64_t timeout_ms = group->config.timeout_ms;

    rdt_thread_lock(group->thread);
    group->departure_ns =
        port_after_ms(rdt_thread_now(group->thread),
                      group->member.links.failure.code ? FAILED_FLUSH_MS : timeout_ms);
    member_leave(&group->member);
    rdt_thread_wake(group->thread);
    rdt_thread_unlock(group->thread);
}

int group_await_departure(struct gradwire_group *group, int64_t wait_ms)
{
    int status = GRADWIRE_OK;

    rdt_thread_lock(group->thread);
    const uint64_t return_ns = port_after_ms(rdt_thread_now(group->thread), wait_ms);

    while (status == GRADWIRE_OK && !member_has_left(&group->member))
        status = port_wait(group->port, group->departure_ns, return_ns);
    rdt_thread_unlock(group->thread);
    return status == GRADWIRE_PENDING ? status : GRADWIRE_OK;
}

void group_free(struct gradwire_group *group, bool is_hurried)
{
    const uint64_t linger_ms = is_hurried ? HURRIED_LINGER_MS : LINGER_MS;

    port_leave(group->port, &group->member, linger_ms * NS_PER_MS);
    member_close(&group->member);
    rdt_wipe(group->config.port.key, sizeof group->config.port.key);
    free(group);
}
