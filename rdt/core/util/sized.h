/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_SIZED_H
#define RDT_CORE_SIZED_H

/* Public structs that begin with their own size and may grow; see docs/integration.md. */

#include <stdbool.h>
#include <stddef.h>

/* Copies a caller's struct into ours and zeroes the fields that it lacks; NULL lacks all.  false:
 * its size is not set, or it sets a field unknown to this version, which must not be ignored. */
bool sized_read(void *own, size_t own_size, const void *given);

/* Writes the error message for a failed sized_read of struct `name`.  Returns RDT_EINVAL. */
int sized_reject(const char *name, char *why, size_t why_cap);

#endif
