/* SPDX-License-Identifier: MIT */
/* The entry points that take options, addresses or arguments from the caller. */
#include "address.h"
#include "interruptible.h"
#include "stripes.h"

#include <cluster/access/job_key.h>
#include <cluster/runtime/shared_memory.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TIMEOUT_MS_DEFAULT = 30 * 60 * 1000, DEAD_MS_MIN = 100, DEAD_MS_MAX = 24 * 3600 * 1000 };

const char *gradwire_version(void)
{
    return GRADWIRE_VERSION;
}

static int check_timeout(int64_t ms)
{
    if (ms < GRADWIRE_FOREVER)
        return error_set(GRADWIRE_EINVAL,
                         "timeout_ms is %" PRId64 "; use a positive time, 0 or GRADWIRE_FOREVER",
                         ms);
    return 0;
}

static int take_settings(struct group_config *config, const struct gradwire_options *options)
{
    *config = (struct group_config){
        .rank = (uint32_t)options->rank,
        .size = (uint32_t)options->world_size,
        .has_rendezvous = options->rendezvous,
        .are_all_listening = options->flags & GRADWIRE_ALL_LISTENING,
        .times_only_waits = options->flags & GRADWIRE_TIME_ONLY_WAITS,
        .io_threads = (uint32_t)options->io_threads,
        .timeout_ms = options->timeout_ms ? options->timeout_ms : TIMEOUT_MS_DEFAULT,
        .port.dead_ns = options->dead_ms ? (uint64_t)options->dead_ms * 1000000 : RDT_FOREVER};
    if (config->size < 1 || config->size > GRADWIRE_RANKS_MAX)
        return error_set(GRADWIRE_EINVAL, "world_size is %d; it must be 1 to %d",
                         options->world_size, GRADWIRE_RANKS_MAX);
    if (config->rank >= config->size)
        return error_set(GRADWIRE_EINVAL, "rank is %d; it must be 0 to %u", options->rank,
                         config->size - 1);
    if (options->dead_ms && (options->dead_ms < DEAD_MS_MIN || options->dead_ms > DEAD_MS_MAX))
        return error_set(GRADWIRE_EINVAL, "dead_ms is %" PRId64 "; it must be %d to %d",
                         options->dead_ms, DEAD_MS_MIN, DEAD_MS_MAX);
    if (options->flags & ~(uint64_t)(GRADWIRE_ALL_LISTENING | GRADWIRE_TIME_ONLY_WAITS))
        return error_set(GRADWIRE_EINVAL, "flags is %" PRIu64 "; use those of gradwire_option_flag",
                         options->flags);
    if (options->io_threads < 0 || options->io_threads > GRADWIRE_IO_THREADS_MAX)
        return error_set(GRADWIRE_EINVAL, "io_threads is %" PRId64 "; it must be 1 to %d",
                         options->io_threads, GRADWIRE_IO_THREADS_MAX);
    if (options->impair &&
        snprintf(config->port.impair, PORT_IMPAIR_MAX, "%s", options->impair) >= PORT_IMPAIR_MAX)
        return error_set(GRADWIRE_EINVAL, "impair is longer than %d bytes", PORT_IMPAIR_MAX - 1);
    return check_timeout(options->timeout_ms);
}

/* Only the text of a rank may list several addresses. */
static int check_one_host(const char *field, const char *text)
{
    if (text && strchr(text, ','))
        return error_set(GRADWIRE_EINVAL, "%s is %s; it needs one host, not a list", field, text);
    return 0;
}

/* A machine's own name does not count: Debian resolves it to 127.0.1.1, while ranks on other
 * machines find the real address. */
static bool meets_on_loopback(const struct gradwire_options *options, const struct rdt_addr *found)
{
    struct rdt_addr numeric;

    return options->rendezvous && rdt_addr_is_loopback(found) &&
           (rdt_addr_parse(&numeric, options->rendezvous) == 0 ||
            strncmp(options->rendezvous, "localhost:", strlen("localhost:")) == 0);
}

static int take_addresses(struct group_config *config, const struct gradwire_options *options)
{
    const bool listens = options->rendezvous && config->rank == 0;
    const struct rdt_addr *rendezvous = &config->rendezvous.addr;
    struct rank_address bind = {.instance = 0};

    if (check_one_host("bind", options->bind) < 0 ||
        check_one_host("route_to", options->route_to) < 0 ||
        check_one_host("advertise", options->advertise) < 0)
        return GRADWIRE_EINVAL;
    if (options->bind && address_resolve(&bind, "bind", options->bind) < 0)
        return GRADWIRE_EINVAL;
    if (listens && address_resolve(&config->rendezvous, "rendezvous", options->rendezvous) < 0)
        return GRADWIRE_EINVAL;
    if (options->rendezvous && !listens &&
        address_resolve_peer(&config->rendezvous, "rendezvous", options->rendezvous) < 0)
        return GRADWIRE_EINVAL;
    if (options->rendezvous && !listens &&
        (rendezvous->port == 0 || interfaces_is_wildcard(rendezvous)))
        return error_set(GRADWIRE_EINVAL, "rendezvous is %s; it needs the host and port of rank 0",
                         options->rendezvous);
    const bool has_chosen_network =
        options->bind || options->route_to || options->interfaces || options->advertise;

    if (!has_chosen_network && meets_on_loopback(options, rendezvous)) {
        bind.addr = *rendezvous;
        bind.addr.port = 0;
    }
    config->port.is_shared = bind.addr.port != 0;
    /* Whoever chooses a port expects no others, and each thread would get its own impaired link. */
    if (config->io_threads == 0 &&
        (config->port.is_shared || options->advertise || config->port.impair[0]))
        config->io_threads = 1;
    config->port.bind = bind.addr;
    config->has_advertise = options->advertise;
    config->interfaces = interfaces_named(&bind.addr, options->interfaces);
    if (listens && bind.addr.port == 0)
        config->port.bind.port = rendezvous->port;
    return address_list_own(&config->own, options, &bind.addr, listens ? rendezvous : NULL);
}

/* A group of one has no peer to agree with, except for the groups that share its port. */
static bool decide_key(struct job_key *key, const struct group_config *config, char *why,
                       size_t cap)
{
    if (config->size > 1)
        return job_key_of_ranks(key, 0, why, cap);
    return (config->port.is_shared && job_key_of_ranks(key, 0, why, cap)) ||
           job_key_draw(key, why, cap);
}

static int take_key(struct group_config *config, const char *path)
{
    struct job_key key;
    char why[ERROR_TEXT_MAX];
    const bool is_decided = job_key_choose(&key, path, false, why, sizeof why) &&
                            decide_key(&key, config, why, sizeof why);

    if (is_decided) {
        config->port.has_key = job_key_bytes(&key) != NULL;
        memcpy(config->port.key, key.bytes, sizeof key.bytes);
        job_key_advise(&key, config->key_advice, sizeof config->key_advice);
    }
    rdt_wipe(&key, sizeof key);
    return is_decided ? 0 : error_set(GRADWIRE_EINVAL, "%s", why);
}

static int take_packing(struct group_config *config)
{
    const char *packing = getenv(PACKING_VARIABLE);

    if (!packing_parse(&config->packing, packing, config->port.has_key))
        return error_set(GRADWIRE_EINVAL, PACKING_INVALID, packing);
    return 0;
}

static int take_sharing(struct group_config *config)
{
    const char *sharing = getenv(SHARED_MEMORY_VARIABLE);

    if (!shared_memory_parse(&config->may_share_memory, sharing))
        return error_set(GRADWIRE_EINVAL, SHARED_MEMORY_INVALID, sharing);
    return 0;
}

static int take_zone(struct group_config *config)
{
    const char *zone = getenv(ZONE_VARIABLE);

    return zone_name_parse(zone, &config->zone) ? 0
                                                : error_set(GRADWIRE_EINVAL, ZONE_INVALID, zone);
}

int gradwire_open(struct gradwire_group **out, const struct gradwire_options *options)
{
    struct gradwire_options own;
    struct group_config config;
    int err = error_check_struct(&own, sizeof own, options, "gradwire_options");

    if (err == 0)
        err = take_settings(&config, &own);
    if (err == 0)
        err = take_addresses(&config, &own);
    if (err == 0)
        err = take_key(&config, own.key_file);
    if (err == 0)
        err = take_packing(&config);
    if (err == 0)
        err = take_zone(&config);
    if (err == 0)
        err = take_sharing(&config);
    if (err == 0)
        err = stripes_open(out, &config);
    rdt_wipe(config.port.key, sizeof config.port.key);
    return err;
}

const char *gradwire_address(const struct gradwire_group *group)
{
    return group->address;
}

const char *gradwire_all_addresses(const struct gradwire_group *group)
{
    return group->all_addresses;
}

int gradwire_connect(struct gradwire_group *group, const char *const *addresses,
                     struct gradwire_request **request)
{
    struct rank_address resolved[GRADWIRE_RANKS_MAX];

    if (!group)
        return error_set(GRADWIRE_EINVAL, "connect: group is NULL");
    if (group->config.size > 1 && group->config.has_rendezvous == (addresses != NULL))
        return error_set(GRADWIRE_EINVAL,
                         "connect: give either addresses or the rendezvous option");
    for (uint32_t r = 0; addresses && r < group->config.size; r++) {
        if (address_resolve_peer(&resolved[r], "connect", addresses[r]) < 0)
            return GRADWIRE_EINVAL;
    }
    return stripes_connect(group, addresses ? resolved : NULL, request);
}

int gradwire_rank(const struct gradwire_group *group)
{
    return (int)group->config.rank;
}

int gradwire_world_size(const struct gradwire_group *group)
{
    return (int)group->config.size;
}

int gradwire_set_timeout(struct gradwire_group *group, int64_t timeout_ms)
{
    if (!group)
        return error_set(GRADWIRE_EINVAL, "set_timeout: group is NULL");
    if (check_timeout(timeout_ms) < 0)
        return GRADWIRE_EINVAL;
    group->config.timeout_ms = timeout_ms ? timeout_ms : TIMEOUT_MS_DEFAULT;
    return 0;
}

int gradwire_flush(int64_t timeout_ms)
{
    if (check_timeout(timeout_ms) < 0)
        return GRADWIRE_EINVAL;
    if (port_flush_all(timeout_ms, GRADWIRE_FOREVER) != GRADWIRE_OK)
        return error_set(GRADWIRE_ETIMEOUT, "flush timed out before all ranks had their results");
    return 0;
}

int gradwire_await_flush(int64_t timeout_ms, int64_t wait_ms)
{
    return port_flush_all(timeout_ms, wait_ms);
}

static int start(struct gradwire_group *group, enum call_kind kind,
                 const struct gradwire_args *args, struct gradwire_request **request)
{
    struct gradwire_args own = {0};

    if (!group || (!args && kind != CALL_BARRIER))
        return error_set(GRADWIRE_EINVAL, "%s: %s is NULL", call_name(kind),
                         group ? "args" : "group");
    if ((args && error_check_struct(&own, sizeof own, args, "gradwire_args") < 0) ||
        check_timeout(own.timeout_ms) < 0)
        return GRADWIRE_EINVAL;
    if (own.tag < 0)
        return error_set(GRADWIRE_EINVAL, "%s: tag is %d; it must not be negative", call_name(kind),
                         own.tag);
    if (!request)
        own.flags |= GRADWIRE_WILL_WAIT;
    return stripes_call(group, kind, &own, request);
}

#define OPERATION(name, kind)                                                                      \
    int name(struct gradwire_group *group, const struct gradwire_args *args,                       \
             struct gradwire_request **request)                                                    \
    {                                                                                              \
        return start(group, kind, args, request);                                                  \
    }

OPERATION(gradwire_all_reduce, CALL_ALL_REDUCE)
OPERATION(gradwire_reduce, CALL_REDUCE)
OPERATION(gradwire_reduce_scatter, CALL_REDUCE_SCATTER)
OPERATION(gradwire_all_gather, CALL_ALL_GATHER)
OPERATION(gradwire_broadcast, CALL_BROADCAST)
OPERATION(gradwire_gather, CALL_GATHER)
OPERATION(gradwire_scatter, CALL_SCATTER)
OPERATION(gradwire_all_to_all, CALL_ALL_TO_ALL)
OPERATION(gradwire_barrier, CALL_BARRIER)
OPERATION(gradwire_send, CALL_SEND)
OPERATION(gradwire_receive, CALL_RECEIVE)
