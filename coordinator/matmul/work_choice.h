/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_WORK_CHOICE_H
#define COORDINATOR_MATMUL_WORK_CHOICE_H

/* Chooses among the unfinished jobs of one output.  A job that the command does not match is set
 * aside instead of deleted, because the mismatch may be a typing error or the wrong machine. */

#include <coordinator/matmul/earlier_work.h>

/* Leaves `dir` with this command's work or with none, and `work` as earlier_work_find does for it.
 * false: the failure is set. */
bool work_choice_make(struct earlier_work *work, struct product_dir *dir);

#endif
