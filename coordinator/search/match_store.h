/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SEARCH_MATCH_STORE_H
#define COORDINATOR_SEARCH_MATCH_STORE_H

/*
 * Collects the matches of a search in a file, and returns them in the order of the result.  It
 * takes less than 200 MiB of memory for any number of rows and matches, except that groups take 4
 * bytes for each row.
 *
 * The store buffers nothing and never syncs.  A caller that wants to resume syncs the file, and
 * then records the tiles that were added before the sync, with their summaries.  After a crash it
 * verifies those, and adds all others again.
 *
 * Functions return 0 or an errno.  EIO also means that the file is damaged or lacks matches.
 */

#include <coordinator/search/distinct_search.h>
#include <coordinator/search/search_form.h>
#include <coordinator/store/tile_journal.h>

/* The greatest `top`.  The matches of one row are merged in memory. */
enum { MATCH_STORE_TOP_MAX = 1 << 20 };

struct match_store;

/* Both files are borrowed.  They are regular files or memfds, open for reading and writing. */
struct match_store_config {
    struct block block;                     /* of all tiles together */
    const struct distinct_search *distinct; /* optional and borrowed: what that block stands for */
    enum search_form form;
    int fd;               /* empty, or left by the same search */
    int scratch_fd;       /* for sorting, and overwritten; not used with `top` */
    uint8_t *memory;      /* optional, with `top`: match_store_disk_len zeros, instead of `fd` */
    struct tiling tiling; /* all 0 if the caller will not resume */
    uint64_t salt;        /* for the checksums */
    bool (*is_cancelled)(void *context); /* optional; ends long calls with ECANCELED */
    void *context;
};

/* EINVAL: `top` is above MATCH_STORE_TOP_MAX. */
int match_store_open(struct match_store **out, const struct match_store_config *config);

/* The store may be NULL. */
void match_store_close(struct match_store *store);

/* Sets `add`, `bounds` and `context`. */
struct match_io match_store_io(struct match_store *store);

/* The errno of the first `add` that failed, or 0. */
int match_store_error(const struct match_store *store);

/* What to record of a tile that has been added.  Any thread may call it. */
uint64_t match_store_summary(const struct match_store *store, uint64_t idx);

/* Follows the opening of a file that is not empty.  Remove the records of the tiles that it finds
 * damaged before adding any matches. */
int match_store_verify(struct match_store *store, const struct stored_tiles *stored);

/* Call it before the first match is added, and after those records are removed. */
int match_store_start(struct match_store *store);

/* About the most that both files take together, for a result with this many matches.  With `top`,
 * the block determines that number, and the argument is ignored. */
uint64_t match_store_disk_len(const struct block *block, uint64_t matches);

/* Call it after the last tile.  It gives the number of matches in the result, with any vacant
 * ones.  It writes only to the scratch file, so it can be interrupted. */
int match_store_finish(struct match_store *store, uint64_t *count);

/*
 * Reads the finished result from match number `first` on.  Calls may come in any order, but from
 * one thread at a time.  Matches are ordered by row, and within a row best first (top) or by column
 * (threshold).  A symmetric threshold search has each pair in both directions.
 *
 * The scores are those that the user sees: a distance is not negative, and a zero is +0.
 */
int match_store_read(struct match_store *store, uint64_t first, size_t count, struct match *out);

#endif
