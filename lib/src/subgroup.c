/* SPDX-License-Identifier: MIT */
/* A subgroup is a new group whose ranks exchange their ports through the parent. */
#include "stripes.h"

#include <string.h>

enum { TAG_INVITATION = -1 };

/* As on the wire. */
struct invitation {
    uint64_t instance; /* as in struct rank_address */
    uint16_t port;     /* 0: that of the parent */
    uint16_t count;
    uint32_t zero;
    uint16_t ranks[GRADWIRE_RANKS_MAX];
};

/* Returns the caller's rank in the subgroup, or an error. */
static int take_ranks(struct invitation *out, const struct group_config *parent,
                      const int32_t *ranks, int32_t count)
{
    bool seen[GRADWIRE_RANKS_MAX] = {false};
    int own = -1;

    for (int32_t i = 0; ranks && i < count; i++) {
        if ((uint32_t)ranks[i] >= parent->size || seen[ranks[i]]) {
            return error_set(GRADWIRE_EINVAL,
                             "subgroup: ranks[%d] is %d; the ranks must be distinct and 0 to %u", i,
                             ranks[i], parent->size - 1);
        }
        seen[ranks[i]] = true;
        out->ranks[out->count++] = (uint16_t)ranks[i];
        if ((uint32_t)ranks[i] == parent->rank)
            own = i;
    }
    return own >= 0 ? own
                    : error_set(GRADWIRE_EINVAL, "subgroup: the list must include this rank, %u",
                                parent->rank);
}

/* On the parent's port if that is shared and has room, and otherwise on any. */
static int open_group(struct gradwire_group **out, struct group_config *config)
{
    if (config->port.is_shared && stripes_open(out, config) == 0)
        return 0;
    group_config_free_port(config);
    return stripes_open(out, config);
}

static int exchange(struct gradwire_group *parent, const struct invitation *own,
                    struct rank_address *addresses)
{
    struct invitation other = *own;
    struct gradwire_args args = {.in = own,
                                 .out = &other,
                                 .count = sizeof other,
                                 .dtype = GRADWIRE_U8,
                                 .tag = TAG_INVITATION};
    int err = 0;

    for (uint32_t i = 0; err == 0 && i < own->count; i++) {
        args.peer = own->ranks[i];
        if (own->ranks[i] != parent->config.rank)
            err = stripes_call(parent, CALL_SEND, &args, NULL);
    }
    for (uint32_t i = 0; err == 0 && i < own->count; i++) {
        args.peer = own->ranks[i];
        if (own->ranks[i] == parent->config.rank)
            continue;
        err = stripes_call(parent, CALL_RECEIVE, &args, NULL);
        if (err < 0)
            break;
        rdt_thread_lock(parent->thread);
        addresses[i] = group_address_beside(parent, own->ranks[i], other.port, other.instance);
        other.instance = own->instance;
        other.port = own->port;
        if (memcmp(&other, own, sizeof other) != 0) {
            member_abort(&parent->member, GRADWIRE_EMISMATCH,
                         "was sent a different list of ranks for a subgroup");
            rdt_thread_wake(parent->thread);
            err = error_set(GRADWIRE_EMISMATCH, "subgroup: ranks %u and %d gave different lists",
                            parent->config.rank, args.peer);
        }
        rdt_thread_unlock(parent->thread);
    }
    return err;
}

int gradwire_subgroup(struct gradwire_group *parent, const int32_t *ranks, int32_t count,
                      struct gradwire_group **out)
{
    struct group_config config;
    struct rank_address addresses[GRADWIRE_RANKS_MAX] = {0};
    struct invitation own = {0};
    struct gradwire_group *group;
    const int rank = take_ranks(&own, &parent->config, ranks, count);
    int err;

    if (rank < 0)
        return rank;
    config = parent->config;
    config.rank = (uint32_t)rank;
    config.size = own.count;
    config.has_rendezvous = false;
    config.are_all_listening = true; /* each opens the group before it sends its invitation */
    err = open_group(&group, &config);
    rdt_wipe(config.port.key, sizeof config.port.key);
    if (err < 0)
        return err;
    own.instance = group->advertised.instance;
    own.port = group->port == parent->port ? 0 : group->advertised.addr.port;
    err = exchange(parent, &own, addresses);
    if (err == 0)
        err = stripes_connect(group, addresses, NULL);
    if (err == 0)
        *out = group;
    else
        gradwire_close(group);
    return err;
}
