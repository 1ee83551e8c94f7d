/* SPDX-License-Identifier: MIT */
#include "stripe.h"

#include "paths.h"

#include <stdio.h>

static void bind_to(struct group_config *config, const struct interface *interface)
{
    config->own = (struct addresses){1, {interface->addresses.list[0]}};
    config->port.bind = interface->addresses.list[0];
    config->port.bind.scope_id = interface->index;
}

/* A fixed port is followed by those of the further stripes, so that a firewall can allow them. */
int stripe_open(struct gradwire_group **out, const struct group_config *first,
                struct sockets *sockets, uint32_t idx, const struct interface *interface)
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
    if (interface)
        bind_to(&config, interface);
    const int err = group_open(out, &config, NULL);

    rdt_wipe(config.port.key, sizeof config.port.key);
    if (err < 0) {
        snprintf(why, sizeof why, "%s", gradwire_last_error());
        return error_set(err, "%s (I/O thread %u of %u)", why, idx + 1, config.io_threads);
    }
    sockets->lists[config.rank][idx - 1] =
        (struct extra_socket){.instance = (*out)->member.links.peers.self.instance,
                              .port = config.port.is_shared ? 0 : (*out)->advertised.addr.port,
                              .ipv4 = interface ? interfaces_to_ipv4(&config.port.bind) : 0,
                              .has_interfaces = config.interfaces.count > 1};
    return 0;
}

int stripe_connect(struct gradwire_group *group, struct gradwire_group *first,
                   const struct sockets *sockets, uint32_t idx, struct gradwire_request **out)
{
    struct rank_address addresses[GRADWIRE_RANKS_MAX] = {0};
    struct addresses preferred[GRADWIRE_RANKS_MAX] = {0};

    rdt_thread_lock(first->thread);
    for (uint32_t r = 0; r < first->config.size; r++) {
        const struct extra_socket *socket = &sockets->lists[r][idx - 1];

        if (r == first->config.rank)
            continue;
        addresses[r] = group_address_beside(first, r, socket->port, socket->instance);
        if (socket->port == 0)
            addresses[r].addr.port = (uint16_t)(addresses[r].addr.port + idx);
        if (socket->ipv4 != 0)
            addresses[r].addr = interfaces_from_ipv4(socket->ipv4, socket->port);
        preferred[r] = paths_assign(first, r, idx);
    }
    rdt_thread_unlock(first->thread);

    struct links *links = &group->member.links;

    rdt_thread_lock(group->thread);
    for (uint32_t r = 0; r < links->size; r++)
        if (preferred[r].count > 0)
            peers_prefer(&links->peers, links_peer(links, r), &preferred[r]);
    rdt_thread_unlock(group->thread);
    return group_connect(group, addresses, out);
}
