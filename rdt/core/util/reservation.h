/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_RESERVATION_H
#define RDT_CORE_RESERVATION_H

/*
 * Address space that counts against no memory limit until it is committed, and takes memory only
 * where it is written.
 *
 * DESIGN: an endpoint reserves enough for every connection at its busiest, and writes to little of
 * it.  Through malloc, Linux would refuse a block that is larger than the machine's RAM and swap.
 * `ulimit -d` and vm.overcommit_memory=2 count every writable page, touched or not, so a part
 * becomes writable only when it is needed.  These are the core's only system calls: they run in
 * rdt_open, rdt_trim and rdt_free, and when there are more connections than ever before.
 */

#include <stdbool.h>
#include <stddef.h>

enum { RESERVATION_PAGE = 4096 }; /* the smallest size of a page */

/* Page-aligned addresses that may not be accessed yet, or NULL. */
void *reservation_open(size_t len);
void reservation_close(void *memory, size_t len);

/* Makes a part writable.  Its new pages hold zeros.  false: the system refuses the memory. */
bool reservation_commit(void *part, size_t len);

/* Whether the process could still reserve 4 GiB without taking memory for it, and commit `len` of
 * that.  `ulimit -d` must allow all of it. */
bool reservation_is_plentiful(size_t len);

/* Returns the whole pages of a part to the system.  Their contents are lost. */
void reservation_discard(void *part, size_t len);

#endif
