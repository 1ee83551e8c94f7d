/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_MATCH_FILES_H
#define COORDINATOR_MATMUL_MATCH_FILES_H

/* The files in which `nearest` collects matches, and their way to the output's name.  An int result
 * is 0 or an errno. */

#include <coordinator/matmul/match_formats.h>
#include <coordinator/matmul/records/input_request.h>
#include <coordinator/store/product_dir.h>

/* The owner zeroes it, and sets the first group. */
struct match_files {
    const struct distinct_search *search; /* borrowed */
    enum search_form form;
    struct row_ids *ids[2]; /* of A and B, borrowed; NULL: none */

    const struct product_dir *dir; /* NULL: not open */
    int fd, scratch_fd;            /* negative: none */
    struct match_store *store;
    struct match_result result; /* once it is published */
};

/* The most disk space that they and the output take for this number of matches. */
uint64_t match_files_len(const struct match_files *files, const struct product_dir *dir,
                         const struct block *block, double matches);

/* Have only runs with --check written to the store?  The journal cannot tell, because a tile is
 * merged into the store before it is recorded, and cannot be taken out again. */
bool match_files_are_checked(const struct product_dir *dir);

/* Keeps what the store holds.  With `checks`, it must be checked or absent.  `dir` is borrowed.
 * Close them even after a failure. */
int match_files_open(struct match_files *files, const struct product_dir *dir,
                     const struct tile_plan *plan, bool checks);
void match_files_close(struct match_files *files);

/* Replaces the store by an empty one for this plan.  `fd` stays the same. */
int match_files_replan(struct match_files *files, const struct tile_plan *plan);

/* Replaces the output by the complete result.  ECANCELED: the user has stopped the command, or the
 * failure of `output` is set. */
int match_files_publish(struct match_files *files, const struct input_request *output);

#endif
