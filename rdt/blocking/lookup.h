/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_LOOKUP_H
#define RDT_BLOCKING_LOOKUP_H

/* A host name lookup that the calling thread's interrupt can end. */

#include <rdt/rdt.h>

enum { LOOKUP_ADDRESSES_MAX = 8 };

/* Whether resolving the text may have to wait. */
bool lookup_has_name(const char *text);

/* As rdt_resolve.  It may also return RDT_EINTR, RDT_ENOMEM or RDT_ESYS. */
int lookup_addresses(struct rdt_addr out[LOOKUP_ADDRESSES_MAX], const char *text, char *why,
                     size_t why_cap);

#endif
