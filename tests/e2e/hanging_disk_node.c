/* SPDX-License-Identifier: MIT */
/* Linked into a node, whose copy of a file then hangs for good after a few panels. */
#include <node/disk/file_copies.h>

#include <unistd.h>

enum { GOOD_READS = 3 };

void real_read(struct file_copies *files,
               struct disk_task *task) __asm__("__real_file_copies_read");
void hanging_read(struct file_copies *files,
                  struct disk_task *task) __asm__("__wrap_file_copies_read");

void hanging_read(struct file_copies *files, struct disk_task *task)
{
    static int reads;

    if (++reads > GOOD_READS)
        pause(); /* the thread takes no signals */
    real_read(files, task);
}
