/* SPDX-License-Identifier: MIT */
#ifndef NN_CHECKED_ROWS_H
#define NN_CHECKED_ROWS_H

/*
 * DESIGN: a mapping shows every later write to its file, so a digest from the start of a run does
 * not describe the bytes that a step reads.  Each row therefore gets a checksum, from the same copy
 * that goes into the digest.  A reader copies a row, uses the copy, and verifies the copy's hash.
 *
 * Copying the whole file would limit data sets to the size of memory.  Timestamps can miss writes
 * through a mapping or from a different machine, and a second digest at the end of the run would
 * miss a change that was undone.
 */

#include "nn/nn.h"

enum { CHECKED_PIECE_LEN = 1024 };

struct checked_rows;

/* Has room for the checksums of `count` rows, and copies the path.  NULL: out of memory. */
struct checked_rows *checked_rows_open(const char *path, size_t count);

/* `rows` may be NULL. */
void checked_rows_close(struct checked_rows *rows);

void checked_rows_set(struct checked_rows *rows, uint64_t idx, uint64_t hash);

/* Extends a row's hash, which starts at 0.  Every part but the last is a multiple of
 * CHECKED_PIECE_LEN. */
uint64_t checked_rows_hash(uint64_t hash, const uint8_t *part, size_t len);

/* If the row had a different hash, it calls the handler of nn/mapping.h and returns false. */
bool checked_rows_verify(const struct checked_rows *rows, uint64_t idx, uint64_t hash);

#endif
