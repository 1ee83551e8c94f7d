/* SPDX-License-Identifier: MIT */
#ifndef LIB_ADDRESS_H
#define LIB_ADDRESS_H

/* Host names, and the choice of the address at which other ranks reach this one. */

#include <rdt/rdt.h>

/* Resolves "host:port", preferring IPv4.  `field` names it in the thread's error message. */
int address_resolve(struct rdt_addr *out, const char *field, const char *text);

/* Sets the IP of `out` to that of the interface that leads to `host`, which may be NULL. */
int address_choose(struct rdt_addr *out, const char *host);

bool address_is_wildcard(const struct rdt_addr *address);

#endif
