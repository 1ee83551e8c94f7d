/* SPDX-License-Identifier: MIT */
#include "paths.h"

#include <string.h>

/* The interface through which `target` is reached.  NULL: it is none of the named ones, or the
 * target is an address of this machine. */
static const struct interface *interface_towards(const struct interfaces *interfaces,
                                                 const struct rdt_addr *target)
{
    struct rdt_addr source;

    if (address_find_source(&source, target) != 0 ||
        memcmp(source.ip, target->ip, sizeof source.ip) == 0)
        return NULL;
    return interfaces_find(interfaces, &source);
}

static struct addresses list_paths(struct gradwire_group *first, const struct peer *peer)
{
    const struct interfaces *interfaces = &first->config.interfaces;
    const struct addresses *offered = &first->member.bootstrap.contacts[peer->rank].local;
    struct addresses paths = {.count = 0};
    bool is_taken[INTERFACES_MAX] = {false};

    if (interfaces->count < 2 || !peer->link)
        return paths;
    addresses_add(&paths, &peer->addr);
    const struct interface *in_use = interface_towards(interfaces, &peer->addr);

    for (uint32_t i = 0; i < offered->count; i++) {
        const struct interface *interface = interface_towards(interfaces, &offered->list[i]);

        if (!interface || interface == in_use || is_taken[interface - interfaces->list])
            continue;
        is_taken[interface - interfaces->list] = true;
        addresses_add(&paths, &offered->list[i]);
    }
    return paths;
}

/* If all interfaces and all peers on other machines are in one subnet, returns the interface that
 * the routing table uses for them.  Otherwise NULL. */
static const struct interface *routed_in_one_subnet(struct gradwire_group *first)
{
    const struct interfaces *interfaces = &first->config.interfaces;
    const struct peers *peers = &first->member.links.peers;
    const struct interface *routed = NULL;

    if (interfaces->count < 2)
        return NULL;
    for (uint32_t i = 0; i < interfaces->count; i++)
        if (!interface_has_in_subnet(interfaces->list, &interfaces->list[i].addresses.list[0]))
            return NULL;
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        if (rdt_addr_is_loopback(&peer->addr) || interfaces_find(interfaces, &peer->addr))
            continue;
        const struct interface *interface = interface_towards(interfaces, &peer->addr);

        /* A route of its own for a peer means that not every interface leads there. */
        if (!interface || (routed && interface != routed) ||
            !interface_has_in_subnet(interface, &peer->addr))
            return NULL;
        routed = interface;
    }
    return routed;
}

uint32_t paths_count(struct gradwire_group *first)
{
    const struct peers *peers = &first->member.links.peers;
    uint32_t most = routed_in_one_subnet(first) ? first->config.interfaces.count : 1;

    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++) {
        const uint32_t count = list_paths(first, peer).count;

        most = count > most ? count : most;
    }
    return most;
}

struct addresses paths_assign(struct gradwire_group *first, uint32_t rank, uint32_t idx)
{
    struct peer *peer = links_peer(&first->member.links, rank);
    const struct addresses paths = list_paths(first, peer);
    struct addresses preferred = {.count = 0};

    if (paths.count < 2)
        return preferred;
    peers_prefer(&first->member.links.peers, peer, &paths);
    for (uint32_t i = 0; i < paths.count; i++)
        addresses_add(&preferred, &paths.list[(idx + i) % paths.count]);
    return preferred;
}

const struct interface *paths_interface(struct gradwire_group *first, uint32_t idx)
{
    const struct interfaces *interfaces = &first->config.interfaces;
    const struct interface *routed = routed_in_one_subnet(first);

    if (!routed)
        return NULL;
    return &interfaces->list[((uint32_t)(routed - interfaces->list) + idx) % interfaces->count];
}
