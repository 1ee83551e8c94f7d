/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "address.h"

#include "error.h"

#include <errno.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netinet/in.h>
#include <rdt/uring.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { CANDIDATES_MAX = 8, HOST_TEXT_MAX = 300, V4_AT = 12 };

union socket_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

int address_resolve(struct rdt_addr *out, const char *field, const char *text)
{
    struct rdt_addr found[CANDIDATES_MAX];
    char why[ERROR_TEXT_MAX] = "an address is NULL";
    const int count = text ? rdt_resolve(found, CANDIDATES_MAX, text, why, sizeof why) : 0;

    if (count <= 0)
        return error_set(GRADWIRE_EINVAL, "%s: %s", field, why);
    *out = found[0];
    for (int i = 1; i < count && !rdt_addr_is_v4(out); i++) {
        if (rdt_addr_is_v4(&found[i]))
            *out = found[i];
    }
    return 0;
}

static struct rdt_addr from_system(const struct sockaddr *address)
{
    struct rdt_addr out = rdt_addr_v4(0, 0, 0, 0, 0);
    const uint8_t *bytes = (const uint8_t *)address;

    if (address->sa_family == AF_INET)
        memcpy(out.ip + V4_AT, bytes + offsetof(struct sockaddr_in, sin_addr),
               sizeof(struct in_addr));
    else if (address->sa_family == AF_INET6)
        memcpy(out.ip, bytes + offsetof(struct sockaddr_in6, sin6_addr), sizeof out.ip);
    return out;
}

/* Connecting a UDP socket consults the routing table and sends nothing. */
static int find_source(struct rdt_addr *out, const struct rdt_addr *target, const char *host)
{
    union socket_address address = {
        .v6 = {.sin6_family = AF_INET6, .sin6_scope_id = target->scope_id}};
    socklen_t len = sizeof address;
    int fd, err = 0;

    if (rdt_addr_is_v4(target)) {
        address.v4.sin_family = AF_INET;
        memcpy(&address.v4.sin_addr, target->ip + V4_AT, sizeof address.v4.sin_addr);
    } else {
        memcpy(&address.v6.sin6_addr, target->ip, sizeof target->ip);
    }
    fd = socket(address.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || connect(fd, &address.any, len) < 0 || getsockname(fd, &address.any, &len) < 0)
        err = error_set(GRADWIRE_ESYS, "no interface leads to %s: %s", host, strerror(errno));
    else
        *out = from_system(&address.any);
    if (fd >= 0)
        close(fd);
    return err;
}

/* The first running interface with IPv4, else one with a routable IPv6 address, else loopback. */
static struct rdt_addr first_interface(void)
{
    struct rdt_addr best = rdt_addr_v4(127, 0, 0, 1, 0);
    struct ifaddrs *list;

    if (getifaddrs(&list) < 0)
        return best;
    for (const struct ifaddrs *at = list; at; at = at->ifa_next) {
        struct rdt_addr address;

        if (!at->ifa_addr || (at->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) != IFF_RUNNING)
            continue;
        address = from_system(at->ifa_addr);
        if (address_is_wildcard(&address) || address.ip[0] == 0xfe)
            continue;
        if (rdt_addr_is_loopback(&best) || (rdt_addr_is_v4(&address) && !rdt_addr_is_v4(&best)))
            best = address;
    }
    freeifaddrs(list);
    return best;
}

static int find_route(struct rdt_addr *out, const char *host)
{
    const bool needs_brackets = strchr(host, ':') && host[0] != '[';
    struct rdt_addr target = {0}, numeric;
    char text[HOST_TEXT_MAX];

    snprintf(text, sizeof text, needs_brackets ? "[%s]:1" : "%s:1", host);
    if (address_resolve(&target, "route_to", text) < 0)
        return GRADWIRE_EINVAL;
    /* Debian resolves a machine's own name to 127.0.1.1, which other machines cannot use. */
    if (rdt_addr_is_loopback(&target) && rdt_addr_parse(&numeric, text) < 0 &&
        strcmp(host, "localhost") != 0)
        return 0;
    return find_source(out, &target, host);
}

int address_choose(struct rdt_addr *out, const char *host)
{
    struct rdt_addr found = {0};
    const int err = host ? find_route(&found, host) : 0;

    if (address_is_wildcard(&found))
        found = first_interface();
    memcpy(out->ip, found.ip, sizeof out->ip);
    return err;
}

bool address_is_wildcard(const struct rdt_addr *address)
{
    const size_t first = rdt_addr_is_v4(address) ? V4_AT : 0;

    return memcmp(address->ip + first, in6addr_any.s6_addr, sizeof address->ip - first) == 0;
}
