/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ROOM_H
#define COORDINATOR_ROOM_H

/* Is there room for the work, and on the disk for what it leaves behind?  Asked before it:
 * afterwards it is lost. */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* For so many bytes, in the file system of `dir`.  false: `why` is one line with both sizes; a file
 * system that does not tell its size has room. */
bool room_for(const char *dir, uint64_t bytes, char *why, size_t cap);

/* Is a result written to `path` the end of a file that is read, by whatever names? */
bool room_replaces(const char *path, const char *input);

#endif
