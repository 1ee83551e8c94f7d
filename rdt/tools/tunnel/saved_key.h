/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_TUNNEL_SAVED_KEY_H
#define RDT_TOOLS_TUNNEL_SAVED_KEY_H

/*
 * The key file that a tunnel's listener keeps for itself, so that its clients can connect again
 * after a restart.  Each machine, address and target has its own, because a key that was given out
 * for one target must not reach a different one.
 */

#include "services.h"

#include <limits.h>
#include <stddef.h>

/* Names the file for the texts of --listen and the services, and creates it if it is missing.
 * RDT_ESYS, RDT_ENOMEM or RDT_EINVAL, with one line in `why`. */
int saved_key_find(char path[PATH_MAX], const char *address, const struct services *to,
                   const struct services *from, char *why, size_t why_cap);

#endif
