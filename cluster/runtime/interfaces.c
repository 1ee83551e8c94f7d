/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include <cluster/runtime/interfaces.h>

#include <assert.h>
#include <ifaddrs.h>
#include <limits.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

enum { V4_OFFSET = 12, ROUTE_LINE_MAX = 256, UNUSABLE = INT_MAX };
enum { DEFAULT_V4, OTHER_V4, DEFAULT_V6, OTHER_V6, BRIDGE_V4, BRIDGE_V6 };

/* Where an address leads from this machine.  They are tried in this order. */
enum reach {
    REACH_OWN,
    REACH_OWN_BRIDGE,
    REACH_SUBNET,
    REACH_ROUTED,
    REACH_LIKELY_BRIDGE /* of a different machine, to which no router leads */
};

struct preferences {
    const char *names;
    char default_v4[IF_NAMESIZE], default_v6[IF_NAMESIZE];
    bool has_v6;
};

bool interfaces_is_wildcard(const struct rdt_addr *addr)
{
    const size_t skip = rdt_addr_is_v4(addr) ? V4_OFFSET : 0;

    return memcmp(addr->ip + skip, &in6addr_any, sizeof addr->ip - skip) == 0;
}

/* The kernel lists the default route with the lowest metric first.  Its mask or prefix length is
 * zero.  IPv6 also has one on loopback, which rejects everything. */
static void find_default_interface(char name[IF_NAMESIZE], bool is_v4)
{
    FILE *routes = fopen(is_v4 ? "/proc/net/route" : "/proc/net/ipv6_route", "re");
    char line[ROUTE_LINE_MAX], mask[sizeof "00000000"];
    bool found = false;

    while (routes && !found && fgets(line, sizeof line, routes)) {
        const int fields =
            is_v4 ? sscanf(line, "%15s %*s %*s %*s %*s %*s %*s %8s", name, mask)
                  : sscanf(line, "%*s %8s %*s %*s %*s %*s %*s %*s %*s %15s", mask, name);

        found = fields == 2 && mask[strspn(mask, "0")] == '\0' && strcmp(name, "lo") != 0;
    }
    if (!found)
        name[0] = '\0';
    if (routes)
        fclose(routes);
}

static bool is_bridge(const char *name)
{
    static const char *const prefixes[] = {"docker", "br-",   "virbr", "veth",   "cni",
                                           "podman", "lxcbr", "lxdbr", "flannel"};

    for (size_t i = 0; i < sizeof prefixes / sizeof *prefixes; i++)
        if (strncmp(name, prefixes[i], strlen(prefixes[i])) == 0)
            return true;
    return false;
}

/* -1: it is not in the list. */
static int position_of(const char *name, const char *names)
{
    for (int position = 0; *names; position++) {
        const size_t len = strcspn(names, ",");

        if (len == strlen(name) && memcmp(names, name, len) == 0)
            return position;
        names += len + (names[len] == ',');
    }
    return -1;
}

/* Stores the IP of the entry, and returns its rank.  Lower is better. */
static int read_address(const struct ifaddrs *entry, const struct preferences *preferences,
                        struct rdt_addr *out)
{
    const struct sockaddr_in *v4 = (const void *)entry->ifa_addr;
    const struct sockaddr_in6 *v6 = (const void *)entry->ifa_addr;

    if (!v4 || !(entry->ifa_flags & IFF_RUNNING))
        return UNUSABLE;
    const bool is_v4 = v4->sin_family == AF_INET;

    if (is_v4) {
        *out = rdt_addr_v4(0, 0, 0, 0, out->port);
        memcpy(out->ip + V4_OFFSET, &v4->sin_addr, sizeof v4->sin_addr);
    } else if (v6->sin6_family == AF_INET6 && v6->sin6_scope_id == 0 && preferences->has_v6) {
        memcpy(out->ip, &v6->sin6_addr, sizeof out->ip);
    } else {
        return UNUSABLE;
    }
    if (preferences->names) {
        const int position = position_of(entry->ifa_name, preferences->names);

        return position < 0 ? UNUSABLE : 2 * position + !is_v4;
    }
    if (entry->ifa_flags & IFF_LOOPBACK)
        return UNUSABLE;
    if (strcmp(entry->ifa_name, is_v4 ? preferences->default_v4 : preferences->default_v6) == 0)
        return is_v4 ? DEFAULT_V4 : DEFAULT_V6;
    if (is_bridge(entry->ifa_name))
        return is_v4 ? BRIDGE_V4 : BRIDGE_V6;
    return is_v4 ? OTHER_V4 : OTHER_V6;
}

/* Adds the addresses of one rank, and returns the next rank that has any. */
static int add_rank(struct addresses *out, const struct ifaddrs *all,
                    const struct preferences *preferences, uint16_t port, int wanted)
{
    const char *latest_v6 = ""; /* an interface may have many temporary ones, for the same path */
    int next = UNUSABLE;

    for (const struct ifaddrs *at = all; at; at = at->ifa_next) {
        struct rdt_addr addr = {.port = port};
        const int rank = read_address(at, preferences, &addr);

        if (rank > wanted && rank < next)
            next = rank;
        if (rank != wanted || strcmp(at->ifa_name, latest_v6) == 0)
            continue;
        addresses_add(out, &addr);
        if (!rdt_addr_is_v4(&addr))
            latest_v6 = at->ifa_name;
    }
    return next;
}

struct addresses interfaces_list(const struct rdt_addr *bound, const char *names)
{
    struct preferences preferences = {.names = names, .has_v6 = !rdt_addr_is_v4(bound)};
    struct addresses addresses = {.count = 0};
    struct ifaddrs *all;

    if (!interfaces_is_wildcard(bound))
        return (struct addresses){1, {*bound}};
    if (getifaddrs(&all) < 0)
        return addresses;
    find_default_interface(preferences.default_v4, true);
    find_default_interface(preferences.default_v6, false);
    for (int rank = 0; rank != UNUSABLE;)
        rank = add_rank(&addresses, all, &preferences, bound->port, rank);
    freeifaddrs(all);
    return addresses;
}

/* The four bytes of an IPv4 address or netmask, or the sixteen of an IPv6 one. */
static const uint8_t *ip_bytes(const struct sockaddr *name, bool is_v4)
{
    return (const uint8_t *)name + (is_v4 ? offsetof(struct sockaddr_in, sin_addr)
                                          : offsetof(struct sockaddr_in6, sin6_addr));
}

static enum reach reach_through(const struct ifaddrs *entry, const struct preferences *preferences,
                                const struct rdt_addr *addr)
{
    const bool is_v4 = rdt_addr_is_v4(addr);
    const size_t offset = is_v4 ? V4_OFFSET : 0, len = sizeof addr->ip - offset;
    const bool has_family = entry->ifa_addr && entry->ifa_netmask &&
                            entry->ifa_addr->sa_family == (is_v4 ? AF_INET : AF_INET6);

    if (!has_family)
        return REACH_ROUTED;
    const uint8_t *ip = addr->ip + offset, *own = ip_bytes(entry->ifa_addr, is_v4);
    const uint8_t *netmask = ip_bytes(entry->ifa_netmask, is_v4);
    const char *default_name = is_v4 ? preferences->default_v4 : preferences->default_v6;
    const bool is_local_bridge =
        is_bridge(entry->ifa_name) && strcmp(entry->ifa_name, default_name) != 0;

    if (memcmp(ip, own, len) == 0)
        return is_local_bridge ? REACH_OWN_BRIDGE : REACH_OWN;
    for (size_t i = 0; i < len; i++)
        if ((ip[i] ^ own[i]) & netmask[i])
            return REACH_ROUTED;
    return is_local_bridge ? REACH_ROUTED : REACH_SUBNET;
}

static enum reach reach_of(const struct ifaddrs *all, const struct preferences *preferences,
                           const struct rdt_addr *addr)
{
    enum reach best = rdt_addr_is_loopback(addr) ? REACH_OWN : REACH_ROUTED;

    for (const struct ifaddrs *at = all; at; at = at->ifa_next) {
        const enum reach reach = reach_through(at, preferences, addr);

        best = reach < best ? reach : best;
    }
    /* A bridge takes the first address of its subnet. */
    const bool is_first_of_subnet = addr->ip[sizeof addr->ip - 1] == 1;

    return best == REACH_ROUTED && is_first_of_subnet ? REACH_LIKELY_BRIDGE : best;
}

size_t interfaces_select(struct rdt_addr *addrs, size_t count, enum address_origin origin)
{
    struct preferences preferences = {.names = NULL};
    struct rdt_addr given[INTERFACES_SELECT_MAX];
    enum reach reaches[INTERFACES_SELECT_MAX];
    bool has_own = false, has_foreign = false;
    struct ifaddrs *all;
    size_t kept = 0;

    assert(count <= INTERFACES_SELECT_MAX);
    if (count < 2 || getifaddrs(&all) < 0)
        return count;
    find_default_interface(preferences.default_v4, true);
    find_default_interface(preferences.default_v6, false);
    for (size_t i = 0; i < count; i++) {
        given[i] = addrs[i];
        reaches[i] = reach_of(all, &preferences, &addrs[i]);
        has_own = has_own || reaches[i] == REACH_OWN;
        has_foreign = has_foreign || reaches[i] >= REACH_SUBNET;
    }
    freeifaddrs(all);
    const bool is_elsewhere = has_foreign && (origin == ADDRESSES_OF_INTERFACES || !has_own);
    const enum reach first = is_elsewhere ? REACH_SUBNET : REACH_OWN;

    for (enum reach reach = first; reach <= REACH_LIKELY_BRIDGE; reach++)
        for (size_t i = 0; i < count; i++)
            if (reaches[i] == reach)
                addrs[kept++] = given[i];
    return kept;
}

static void add_named(struct interfaces *interfaces, const struct ifaddrs *entry,
                      const struct rdt_addr *addr)
{
    const struct sockaddr_in *netmask = (const void *)entry->ifa_netmask;
    const uint32_t index = if_nametoindex(entry->ifa_name);
    uint32_t i = 0;

    while (i < interfaces->count && interfaces->list[i].index != index)
        i++;
    if (i == INTERFACES_MAX)
        return;
    if (i == interfaces->count) {
        interfaces->list[interfaces->count++] = (struct interface){
            .index = index,
            .netmask = netmask && rdt_addr_is_v4(addr) ? netmask->sin_addr.s_addr : 0};
    }
    addresses_add(&interfaces->list[i].addresses, addr);
}

struct interfaces interfaces_named(const struct rdt_addr *bound, const char *names)
{
    const struct preferences preferences = {.names = names, .has_v6 = !rdt_addr_is_v4(bound)};
    struct interfaces interfaces = {.count = 0};
    struct ifaddrs *all;

    if (!names || !interfaces_is_wildcard(bound) || getifaddrs(&all) < 0)
        return interfaces;
    for (const struct ifaddrs *at = all; at; at = at->ifa_next) {
        struct rdt_addr addr = {.port = 0};

        if (read_address(at, &preferences, &addr) != UNUSABLE && !(at->ifa_flags & IFF_LOOPBACK))
            add_named(&interfaces, at, &addr);
    }
    freeifaddrs(all);
    return interfaces;
}

const struct interface *interfaces_find(const struct interfaces *interfaces,
                                        const struct rdt_addr *addr)
{
    for (uint32_t i = 0; i < interfaces->count; i++) {
        const struct addresses *addresses = &interfaces->list[i].addresses;

        if (addresses_find_ip(addresses, addr) < addresses->count)
            return &interfaces->list[i];
    }
    return NULL;
}

bool interface_has_in_subnet(const struct interface *interface, const struct rdt_addr *addr)
{
    if (interface->netmask == 0 || !rdt_addr_is_v4(addr))
        return false;
    const uint32_t own = interfaces_to_ipv4(&interface->addresses.list[0]);

    return ((own ^ interfaces_to_ipv4(addr)) & interface->netmask) == 0;
}

uint32_t interfaces_to_ipv4(const struct rdt_addr *addr)
{
    uint32_t ipv4;

    memcpy(&ipv4, addr->ip + V4_OFFSET, sizeof ipv4);
    return ipv4;
}

struct rdt_addr interfaces_from_ipv4(uint32_t ipv4, uint16_t port)
{
    struct rdt_addr addr = rdt_addr_v4(0, 0, 0, 0, port);

    memcpy(addr.ip + V4_OFFSET, &ipv4, sizeof ipv4);
    return addr;
}
