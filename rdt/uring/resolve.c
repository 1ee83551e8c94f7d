/* SPDX-License-Identifier: MIT */
/* Host names. */
#include "socket.h"

#include <errno.h>
#include <netdb.h>
#include <rdt/uring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* "name:port" or "[name]:port" into its parts. */
static bool split(const char *text, char *name, size_t cap, uint16_t *port)
{
    const char *colon = strrchr(text, ':');
    size_t len = colon ? (size_t)(colon - text) : 0;
    unsigned long number;
    char *end;

    if (!colon || len >= cap || colon[1] < '0' || colon[1] > '9')
        return false;
    errno = 0;
    number = strtoul(colon + 1, &end, 10);
    if (errno || *end != '\0' || number > UINT16_MAX)
        return false;
    *port = (uint16_t)number;
    if (len >= 2 && text[0] == '[' && text[len - 1] == ']') {
        text++;
        len -= 2;
    } else if (memchr(text, ':', len)) {
        return false; /* an IPv6 address without brackets: where does the port begin? */
    }
    memcpy(name, text, len);
    name[len] = '\0';
    return true;
}

/* A kernel that was started with ipv6.disable=1 can use none of a name's IPv6 addresses. */
static bool has_ipv6(void)
{
    const int fd = socket(AF_INET6, SOCK_DGRAM | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return errno != EAFNOSUPPORT;
    close(fd);
    return true;
}

int rdt_resolve(struct rdt_addr *out, size_t cap, const char *text, char *why, size_t why_cap)
{
    struct addrinfo hints = {.ai_socktype = SOCK_DGRAM};
    struct addrinfo *found;
    char name[256];
    uint16_t port;
    int err, count = 0;

    if (cap == 0)
        return RDT_EINVAL;
    if (!why)
        why_cap = 0;
    if (rdt_addr_parse(out, text) == 0)
        return 1;
    if (!split(text, name, sizeof name, &port)) {
        snprintf(why, why_cap, "%s: invalid address (allowed: HOST:PORT or [IPV6]:PORT)", text);
        return RDT_EINVAL;
    }
    if (name[0] == '\0') {
        *out = (struct rdt_addr){.port = port};
        return 1;
    }
    hints.ai_family = has_ipv6() ? AF_UNSPEC : AF_INET;
    err = getaddrinfo(name, NULL, &hints, &found);
    if (err) {
        snprintf(why, why_cap, "%s: cannot resolve %s: %s", text, name,
                 err == EAI_SYSTEM ? strerror(errno) : gai_strerror(err));
        return RDT_ERESOLVE;
    }
    for (const struct addrinfo *at = found; at && (size_t)count < cap; at = at->ai_next) {
        union udp_name address = {0};

        memcpy(&address, at->ai_addr, at->ai_addrlen);
        out[count] = udp_addr_of_name(&address);
        out[count++].port = port;
    }
    freeaddrinfo(found);
    return count;
}
