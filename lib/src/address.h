/* SPDX-License-Identifier: MIT */
#ifndef LIB_ADDRESS_H
#define LIB_ADDRESS_H

/* Host names, and the choice of the addresses at which other ranks reach this one. */

#include <assert.h>
#include <cluster/runtime/interfaces.h>
#include <gradwire/gradwire.h>

enum {
    ADDRESS_TEXT_MAX = RDT_ADDR_TEXT_MAX + 17,
    ADDRESS_LIST_TEXT_MAX = ADDRESSES_MAX * ADDRESS_TEXT_MAX
};

static_assert(ADDRESS_LIST_TEXT_MAX <= 512, "as gradwire_all_addresses promises");

/* As text, "host:port" or several of them with commas, followed by "#" and the instance in
 * hexadecimal unless that is 0. */
struct rank_address {
    struct rdt_addr addr;
    uint64_t instance;       /* selects a group on a shared port; 0: the default one */
    struct addresses others; /* of the same socket, which are tried too */
};

/* The address that this machine would send from to reach `target`.  Returns 0 or an errno. */
int address_find_source(struct rdt_addr *out, const struct rdt_addr *target);

/* Resolves a name to an address that has a route, preferably IPv4.  `field` names the text in the
 * thread's error message. */
int address_resolve(struct rank_address *out, const char *field, const char *text);

/* The same for a different rank.  If that is on a different machine, it leaves out the addresses
 * that lead to this one. */
int address_resolve_peer(struct rank_address *out, const char *field, const char *text);

void address_format(const struct rank_address *address, char *out, size_t cap);

/* Lists the addresses of a socket that is bound to `bind`, starting with the one to advertise.
 * Port 0 stands for that of the socket.  `preferred` may be NULL. */
int address_list_own(struct addresses *out, const struct gradwire_options *options,
                     const struct rdt_addr *bind, const struct rdt_addr *preferred);

#endif
