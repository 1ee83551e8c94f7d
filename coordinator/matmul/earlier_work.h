/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_EARLIER_WORK_H
#define COORDINATOR_MATMUL_EARLIER_WORK_H

/* Decides how a run cuts its block, and which tiles an earlier process has recorded for it.  It
 * changes no file. */

#include <coordinator/driver/progress.h>
#include <coordinator/matmul/operands.h>

/* The owner zeroes it, and fills in the first group, which is borrowed. */
struct earlier_work {
    const struct matmul_request *request;
    const struct operands *operands;
    struct progress *progress;
    struct failure *failure;
    bool checks;

    struct journal_description found; /* it counts only if any tile is recorded */
    struct block block;               /* that the tiles cover */
    struct tile_plan plan;            /* the earlier one if any tile is recorded */
    struct input_digests digests;
    struct stored_tiles stored; /* not yet verified */
    uint64_t recorded;
    /* The tiles cover only a search's distinct rows.  Until those are known, the block and the
     * tiling are still those of all rows. */
    bool is_reduced;
    uint64_t rows_hash; /* of the distinct rows, or 0 */
    /* The plan is intact, and the journal has nothing but one record for each tile. */
    bool is_tidy;
    bool has_damaged_journal;
    const char *obstacle;  /* NULL, or why the directory's work is not for this run */
    bool has_former_order; /* that is the obstacle, so no command of this release resumes it */
};

/* After kernel_open.  Without tiles to resume, it plans a fresh run.  It may be repeated for a
 * different directory.  false: the failure is set. */
bool earlier_work_find(struct earlier_work *work, const struct product_dir *dir);

/* Changes the plan of a fresh product to the ordered arithmetic, with the same tiles. */
void earlier_work_order(struct earlier_work *work);

/* Changes the plan of a fresh search to fewer tiles.  `stored` stays where it is. */
void earlier_work_enlarge_tiles(struct earlier_work *work, struct tiling tiling);

/* Plans the block of a search's distinct rows instead.  Recorded work needs this exactly if it
 * `is_reduced`.  false: the failure is set. */
bool earlier_work_reduce(struct earlier_work *work, const struct product_dir *dir,
                         const struct block *block, uint64_t rows_hash);

void earlier_work_close(struct earlier_work *work);

#endif
