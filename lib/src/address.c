/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include "address.h"

#include "error.h"

#include <errno.h>
#include <inttypes.h>
#include <netinet/in.h>
#include <rdt/uring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { RESOLVED_MAX = 8, INSTANCE_DIGITS = 16, HOST_TEXT_MAX = 300, V4_AT = 12 };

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

static int resolve(struct rdt_addr *out, const char *field, const char *text)
{
    struct rdt_addr found[RESOLVED_MAX], source;
    char why[ERROR_TEXT_MAX] = "an address is NULL";
    const int count = text ? rdt_resolve(found, RESOLVED_MAX, text, why, sizeof why) : 0;
    int best = -1;

    if (count <= 0)
        return error_set(GRADWIRE_EINVAL, "%s: %s", field, why);
    for (int i = 0; i < count; i++) {
        const bool has_route = count == 1 || address_find_source(&source, &found[i]) == 0;
        const int merit = 2 * has_route + rdt_addr_is_v4(&found[i]);

        if (merit > best) {
            best = merit;
            *out = found[i];
        }
    }
    return 0;
}

int address_resolve(struct rank_address *out, const char *field, const char *text)
{
    const char *mark = text ? strchr(text, '#') : NULL;
    char host[HOST_TEXT_MAX];

    out->instance = 0;
    if (!mark)
        return resolve(&out->addr, field, text);
    if (strlen(mark + 1) != INSTANCE_DIGITS ||
        strspn(mark + 1, "0123456789abcdef") != INSTANCE_DIGITS || mark - text >= HOST_TEXT_MAX)
        return error_set(GRADWIRE_EINVAL, "%s: %s is not the whole text of gradwire_address", field,
                         text);
    out->instance = strtoull(mark + 1, NULL, 16);
    snprintf(host, sizeof host, "%.*s", (int)(mark - text), text);
    return resolve(&out->addr, field, host);
}

void address_format(const struct rank_address *address, char out[ADDRESS_TEXT_MAX])
{
    rdt_addr_format(&address->addr, out);
    if (address->instance != 0)
        snprintf(out + strlen(out), ADDRESS_TEXT_MAX - strlen(out), "#%016" PRIx64,
                 address->instance);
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
