/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_INPUT_HASHER_H
#define COORDINATOR_MATMUL_INPUT_HASHER_H

/*
 * Hashes the contents of the inputs while a run computes, and saves the digests beside its journal.
 * They identify the inputs after a remount has changed their inode numbers or timestamps.
 *
 * A run that succeeds never needs them.  So a thread of its own does the work, within a small share
 * of the run's time, and is abandoned when the run ends.
 */

#include <coordinator/matmul/operands.h>

/* The pointers are borrowed. */
struct input_hasher_config {
    struct operands *operands;
    const struct product_dir *dir;
    const struct tile_journal_head *head;
    struct input_digests digests;    /* as far as an earlier process came */
    const _Atomic uint32_t *readers; /* threads that are reading an input for the run itself */
};

struct input_hasher;

/* Call it before the inputs are compared with earlier work, or used.  false: the failure is set. */
bool input_hasher_prepare(struct operands *operands);

/* Completes the digests at once if that costs little.  Call it before the elements are used: the
 * digests then reveal every later edit, whatever happens to the timestamps. */
void input_hasher_hash_ahead(const struct operands *operands, struct input_digests *digests);

/* 0 or an errno. */
int input_hasher_open(struct input_hasher **out, const struct input_hasher_config *config);

/* If the run can be resumed, this first hashes at full speed for a few seconds at most.  Returns
 * whether the digests of the whole inputs are on the disk. */
bool input_hasher_close(struct input_hasher *hasher, bool can_resume);

#endif
