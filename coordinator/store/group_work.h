/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_GROUP_WORK_H
#define COORDINATOR_STORE_GROUP_WORK_H

/* The file that says what each member of a group did.  Keys: docs/reference/run-directory.md. */

#include <coordinator/elastic/tally.h>

#define GROUP_WORK_NAME "work.json"

/* `dir` is a descriptor, and the tally is closed.  false: with errno. */
bool group_work_write(int dir, const struct tally *tally);

#endif
