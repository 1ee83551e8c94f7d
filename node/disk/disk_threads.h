/* SPDX-License-Identifier: MIT */
#ifndef NODE_DISK_DISK_THREADS_H
#define NODE_DISK_DISK_THREADS_H

/* A node's real disks.  Reading files, reading the cache and writing it each have a thread, which
 * starts with its first task.  So a share that hangs stops neither the node nor its cache. */

#include <node/disk/disk_task.h>

/* Reads the cache's settings from the environment, and prints a warning if they are invalid.
 * `data_dir` may be NULL, and is borrowed for good.  NULL: the node is not to use its disks, or
 * there is no memory. */
struct operand_disk *disk_threads_open(const char *data_dir);

/* The rest accept NULL for the disk. */

/* A thread calls `wake` when a task is done.  Once it is set to NULL, no call is running. */
void disk_threads_set_wake(struct operand_disk *disk, void (*wake)(void *context), void *context);

/* Whether a task has become done since the latest disk_threads_clear_news. */
bool disk_threads_have_news(const struct operand_disk *disk);
void disk_threads_clear_news(struct operand_disk *disk);

/* All tasks must be returned or abandoned.  It waits up to 2 s for the cache's writes.  A thread
 * that is still busy then keeps the memory, and ends with the process. */
void disk_threads_close(struct operand_disk *disk);

#endif
