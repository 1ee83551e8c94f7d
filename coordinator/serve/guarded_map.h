/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_GUARDED_MAP_H
#define COORDINATOR_SERVE_GUARDED_MAP_H

/*
 * A read-only mapping of a file that survives the failure of its disk.
 *
 * DESIGN: where a read would return an error, a mapping raises SIGBUS, often inside the BLAS, which
 * cannot be left halfway.  So the handler replaces the whole mapping by zeros and marks it as lost.
 * The reader runs to its end, finds the mark, and discards its result.
 *
 * The handler is installed only while a mapping is open.  It goes on top of the process's current
 * one, which gets all other bus errors.
 *
 * That does not make it fit for a client's file.  One that shrinks leaves zeros in its last page
 * without any signal, and might not fit the memory.
 */

#include <coordinator/dispatch/operation.h>

/* NULL: the process's address space is limited, or it has too many mappings.  The descriptor may be
 * closed afterwards.  For any thread. */
struct operand_map *guarded_map_open(int fd, size_t len);

/* Puts the handler on top again, if a different one was installed while a mapping was open. */
void guarded_map_renew(void);

/* No thread may be reading it. */
void guarded_map_close(struct operand_map *map);

#endif
