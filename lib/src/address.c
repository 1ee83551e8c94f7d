/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "address.h"

#include "error.h"

#include <cluster/runtime/lookup.h>
#include <cluster/util/text.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { INSTANCE_DIGITS = 16, HOST_TEXT_MAX = 300, V4_AT = 12 };

union socket_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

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
int address_find_source(struct rdt_addr *out, const struct rdt_addr *target)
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
        err = errno;
    else
        *out = from_system(&address.any);
    if (fd >= 0)
        close(fd);
    return err;
}

static int look_up(struct lookup_result *out, const char *field, const char *text)
{
    lookup_resolve(out, text);
    return out->count > 0 ? 0 : error_set(GRADWIRE_EINVAL, "%s: %s", field, out->why);
}

/* The first that has a route, preferably of IPv4. */
static struct rdt_addr best_of(const struct lookup_result *found)
{
    struct rdt_addr best = found->addrs[0], source;
    int best_merit = -1;

    for (size_t i = 0; found->count > 1 && i < found->count; i++) {
        const bool has_route = address_find_source(&source, &found->addrs[i]) == 0;
        const int merit = 2 * has_route + rdt_addr_is_v4(&found->addrs[i]);

        if (merit > best_merit) {
            best_merit = merit;
            best = found->addrs[i];
        }
    }
    return best;
}

static int resolve(struct rdt_addr *out, const char *field, const char *text)
{
    struct lookup_result found;

    if (look_up(&found, field, text) < 0)
        return GRADWIRE_EINVAL;
    *out = best_of(&found);
    return 0;
}

/* Sets only the instance of `out`. */
static int read_text(struct rank_address *out, struct lookup_result *found, const char *field,
                     const char *text)
{
    char hosts[ADDRESS_LIST_TEXT_MAX];

    *out = (struct rank_address){.instance = 0};
    if (!text)
        return error_set(GRADWIRE_EINVAL, "%s: an address is NULL", field);
    const char *mark = strchr(text, '#');

    if (!mark)
        return look_up(found, field, text);
    if (strlen(mark + 1) != INSTANCE_DIGITS ||
        strspn(mark + 1, "0123456789abcdef") != INSTANCE_DIGITS ||
        mark - text >= ADDRESS_LIST_TEXT_MAX)
        return error_set(GRADWIRE_EINVAL, "%s: %s is not the whole text of gradwire_address", field,
                         text);
    out->instance = strtoull(mark + 1, NULL, 16);
    snprintf(hosts, sizeof hosts, "%.*s", (int)(mark - text), text);
    return look_up(found, field, hosts);
}

int address_resolve(struct rank_address *out, const char *field, const char *text)
{
    struct lookup_result found = {.count = 0};

    if (read_text(out, &found, field, text) < 0)
        return GRADWIRE_EINVAL;
    out->addr = best_of(&found);
    return 0;
}

int address_resolve_peer(struct rank_address *out, const char *field, const char *text)
{
    struct lookup_result found = {.count = 0};

    if (read_text(out, &found, field, text) < 0)
        return GRADWIRE_EINVAL;
    const enum address_origin origin =
        strchr(text, ',') ? ADDRESSES_OF_INTERFACES : ADDRESSES_OF_NAME;

    found.count = interfaces_select(found.addrs, found.count, origin);
    out->addr = best_of(&found);
    for (size_t i = 0; i < found.count; i++)
        if (!rdt_addr_equal(&found.addrs[i], &out->addr))
            addresses_add(&out->others, &found.addrs[i]);
    return 0;
}

void address_format(const struct rank_address *address, char *out, size_t cap)
{
    char text[RDT_ADDR_TEXT_MAX];

    rdt_addr_format(&address->addr, text);
    text_format(out, cap, "%s", text);
    for (uint32_t i = 0; i < address->others.count; i++) {
        rdt_addr_format(&address->others.list[i], text);
        text_append(out, cap, ",%s", text);
    }
    if (address->instance != 0)
        text_append(out, cap, "#%016" PRIx64, address->instance);
}

/* Appends a port unless the text has one. */
static void add_port(char out[HOST_TEXT_MAX], const char *host, int port)
{
    const char *colon = strrchr(host, ':');

    if (colon && host[0] != '[' && colon != strchr(host, ':'))
        snprintf(out, HOST_TEXT_MAX, "[%s]:%d", host, port);
    else if (!colon || strchr(colon, ']'))
        snprintf(out, HOST_TEXT_MAX, "%s:%d", host, port);
    else
        snprintf(out, HOST_TEXT_MAX, "%s", host);
}

static int add_route(struct addresses *out, const char *host)
{
    struct rdt_addr target = {0}, found;
    char text[HOST_TEXT_MAX];

    add_port(text, host, 1);
    if (resolve(&target, "route_to", text) < 0)
        return GRADWIRE_EINVAL;
    /* Debian resolves a machine's own name to 127.0.1.1, which other machines cannot use. */
    if (rdt_addr_is_loopback(&target) && rdt_addr_parse(&found, text) < 0 &&
        strcmp(host, "localhost") != 0)
        return 0;
    const int err = address_find_source(&found, &target);

    if (err != 0)
        return error_set(GRADWIRE_ESYS, "no interface leads to %s: %s", host, strerror(err));
    addresses_add(out, &found);
    return 0;
}

static int add_advertised(struct addresses *out, const char *host)
{
    struct rdt_addr addr = {0};
    char text[HOST_TEXT_MAX];

    add_port(text, host, 0);
    if (resolve(&addr, "advertise", text) < 0)
        return GRADWIRE_EINVAL;
    if (interfaces_is_wildcard(&addr))
        return error_set(GRADWIRE_EINVAL,
                         "advertise is %s; it needs a host that other ranks can reach", host);
    addresses_add(out, &addr);
    return 0;
}

static void add_without_port(struct addresses *out, struct rdt_addr addr)
{
    addr.port = 0;
    addresses_add(out, &addr);
}

int address_list_own(struct addresses *out, const struct gradwire_options *options,
                     const struct rdt_addr *bind, const struct rdt_addr *preferred)
{
    const struct addresses local = interfaces_list(bind, options->interfaces);
    int err = 0;

    out->count = 0;
    if (options->interfaces && local.count == 0) {
        return error_set(GRADWIRE_EINVAL,
                         "the interfaces \"%s\" have no usable address; `ip address` lists this "
                         "machine's",
                         options->interfaces);
    }
    if (options->advertise)
        err = add_advertised(out, options->advertise);
    else if (interfaces_is_wildcard(bind) && preferred && !interfaces_is_wildcard(preferred))
        add_without_port(out, *preferred);
    else if (interfaces_is_wildcard(bind) && options->route_to && !options->interfaces)
        err = add_route(out, options->route_to);
    for (uint32_t i = 0; i < local.count; i++)
        add_without_port(out, local.list[i]);
    if (out->count == 0)
        add_without_port(out, rdt_addr_v4(127, 0, 0, 1, 0));
    return err;
}
