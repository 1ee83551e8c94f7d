/* SPDX-License-Identifier: MIT */
#ifndef LIB_ACCESS_H
#define LIB_ACCESS_H

/* cluster/access for the Python package of the same release.  It is not installed. */

#include <gradwire/gradwire.h>
#include <rdt/key.h>

#include <stdbool.h>

/* The key of a launcher's ranks that meet at this port, and what job_key_advise says about it.
 * They hand out a pool's ticket, so GRADWIRE_PLAIN does not apply. */
GRADWIRE_API int gradwire_access_key_of_ranks(uint32_t port, uint8_t key[RDT_KEY_BYTES],
                                              char *advice, size_t cap);

GRADWIRE_API bool gradwire_access_is_private(int fd);

#endif
