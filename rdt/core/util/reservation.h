/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_RESERVATION_H
#define RDT_CORE_RESERVATION_H

/*
 * Address space that takes memory only where it is written.
 *
 * DESIGN: an endpoint reserves enough for every connection at its busiest, and writes to little of
 * it.  Through malloc, Linux would refuse a block that is larger than the machine's RAM and swap.
 * These are the core's only system calls: they run in rdt_open, rdt_trim and rdt_free.
 */

#include <stdbool.h>
#include <stddef.h>

enum { RESERVATION_PAGE = 4096 }; /* the smallest size of a page */

/* Page-aligned zeros, or NULL. */
void *reservation_open(size_t len);
void reservation_close(void *memory, size_t len);

/* Whether the process could still reserve 4 GiB, without taking memory for it. */
bool reservation_is_plentiful(void);

/* Returns the whole pages of a part to the system.  Their contents are lost. */
void reservation_discard(void *part, size_t len);

#endif
