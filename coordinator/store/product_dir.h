/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_PRODUCT_DIR_H
#define COORDINATOR_STORE_PRODUCT_DIR_H

/*
 * The directory OUTPUT.partial, in which `matmul` or `nearest` keeps its unfinished work and its
 * control socket. It belongs to the process that has locked the journal.  Failures return false or
 * -1 with errno.
 */

#include <nn/nn.h>

#define PRODUCT_JOURNAL "matmul.journal"
#define PRODUCT_PLAN    "matmul.plan"
#define PRODUCT_RESULT  "result"
#define PRODUCT_SUMS    "sums"
#define PRODUCT_PACKED  "tiles" /* if it exists, it takes the tiles instead of those two */
#define PRODUCT_DIGESTS "digests"
#define PRODUCT_MATCHES "matches" /* what a search has instead of a result and sums */
#define PRODUCT_CHECKED "checked" /* empty; only runs with --check have written the matches */
#define PRODUCT_SUSPECT "suspect" /* empty; two nodes have disagreed on a tile */

/* These last for one run.  They keep their names while they are open, as SMB and NFS require. */
#define PRODUCT_SCRATCH "scratch" /* the output, while it is printed */
#define PRODUCT_SORTED  "sorted"
#define PRODUCT_TABLE_A "table-a"
#define PRODUCT_TABLE_B "table-b"
#define PRODUCT_IDS_A   "ids-a"
#define PRODUCT_IDS_B   "ids-b"
#define PRODUCT_PARQUET "parquet" /* the output, while Python writes it */

/* It starts zeroed. */
struct product_dir {
    char output[NN_PATH_MAX]; /* after following symbolic links, whether it exists or not */
    char path[NN_PATH_MAX + 32];
    char earlier[NN_PATH_MAX + 16]; /* OUTPUT.earlier, which has work that was set aside */
    bool is_open;
    int fd, journal;
};

/* Fills in the names. */
bool product_dir_locate(struct product_dir *dir, const char *output);

/* The inode of the output, given its name or its directory's; 0: there is none.  Publishing a
 * result changes it. */
uint64_t product_dir_output_inode(const char *name);

/* Does this open directory hold the work of `nearest`? */
bool product_dir_has_search(int fd);

/* Is its format later than the one that this release knows? */
bool product_dir_is_newer(int fd);

/* Creates the directory if necessary, and locks it.  EBUSY: a different process has it.  EEXIST:
 * the name is taken by something else.  EPROTO: it is newer, and stays untouched. */
bool product_dir_open(struct product_dir *dir);

/* Close its files first.  It removes the temporary ones, and all if the journal is empty. */
void product_dir_close(struct product_dir *dir);

/* Opens one of its files for reading and writing, with further flags of open(2). */
int product_dir_file(const struct product_dir *dir, const char *name, int flags);

/* Makes an empty file that only this user can read, for a temporary copy of an input. */
int product_dir_private_file(const struct product_dir *dir, const char *name);

/* The disk space that its files take. */
uint64_t product_dir_bytes(const struct product_dir *dir);

/* Empties the journal and removes the data. */
bool product_dir_clear(const struct product_dir *dir);

/* Makes the names in the directory and beside it survive a power loss. */
bool product_dir_sync(const struct product_dir *dir);

/* ---------- work that a different command can resume, in numbered directories ---------- */

/* The highest number below `limit` under which work is set aside, or 0. */
uint32_t product_dir_find_earlier(const struct product_dir *dir, uint32_t limit);

/* That directory, located but not open. */
struct product_dir product_dir_earlier(const struct product_dir *dir, uint32_t number);

/* Sets the directory aside, and opens an empty one.  Both functions may leave it closed if they
 * fail. */
bool product_dir_set_aside(struct product_dir *dir, uint32_t *number);

/* Replaces the directory, which has no tiles, by one that was set aside. */
bool product_dir_take_back(struct product_dir *dir, uint32_t number);

#endif
