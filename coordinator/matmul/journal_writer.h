/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_JOURNAL_WRITER_H
#define COORDINATOR_MATMUL_JOURNAL_WRITER_H

/*
 * Appends records to the journal of `matmul`.  A record may be written only when its tile is on the
 * disk.  A thread of its own therefore syncs the tiles about once a second and then records them
 * together, so that no other thread waits for the disk.
 */

#include <coordinator/store/product_dir.h>
#include <coordinator/store/tile_journal.h>

struct journal_writer;

/* All functions return 0 or an errno.  This one writes the plan, and makes the journal hold exactly
 * these tiles. */
int journal_writer_reset(const struct product_dir *dir, const struct tile_plan *plan,
                         const struct stored_tiles *stored);

/* Continues a journal that has no damaged or torn record.  `dir` and the file of the tiles are
 * borrowed. After an error nothing more is recorded. */
int journal_writer_open(struct journal_writer **out, const struct product_dir *dir,
                        const struct tile_journal_head *head, int tiles_fd);

/* Before the first tile.  The new head must not have more tiles. */
void journal_writer_set_head(struct journal_writer *writer, const struct tile_journal_head *head);

/* For any thread, after it has written the tile.  Each tile may be added once. */
int journal_writer_add(struct journal_writer *writer, uint64_t idx, uint64_t flags);

/* Optional, after the last tile: starts the work of journal_writer_close without waiting for it. */
void journal_writer_finish(struct journal_writer *writer);

/* Records the remaining tiles, and adds the number of all that it has recorded to *recorded. */
int journal_writer_close(struct journal_writer *writer, uint64_t *recorded);

#endif
