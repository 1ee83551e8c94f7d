/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SEARCH_TOP_VERIFY_H
#define COORDINATOR_SEARCH_TOP_VERIFY_H

/* Finds the recorded tiles whose matches a top table may have lost. */

#include <coordinator/search/top_table.h>
#include <coordinator/store/tile_journal.h>

/* Loads a table that has just been opened.  Returns 0 or an errno. */
int top_verify(struct top_table *table, const struct block *block, struct tiling tiling,
               const struct stored_tiles *stored);

#endif
