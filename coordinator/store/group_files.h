/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_GROUP_FILES_H
#define COORDINATOR_STORE_GROUP_FILES_H

/*
 * What the directory of an unfinished elastic group keeps for a restarted coordinator.  Each file
 * is one line of 64-bit numbers in hexadecimal, and a member's name.
 *
 *     group.id     the identity and the main member; on disk before any member learns of a change
 *     group.step   the furthest history; may be out of date or missing
 *
 * The empty file is-group marks the directory, and outlasts the run.
 */

#include <coordinator/elastic/elastic.h>

/* The event with which each coordinator of a group begins. */
#define GROUP_MARKER "run job=group"

enum group_directory {
    GROUP_DIRECTORY_NOT,
    GROUP_DIRECTORY_MARKED,
    GROUP_DIRECTORY_UNMARKED /* of release 0.3.0 or earlier, where only that event shows it */
};

enum group_directory group_files_recognize(int dir);

/* false: with errno. */
bool group_files_mark(int dir);

/* `dir` is a descriptor.  `out` is zeroed if there are no files.  false: group.id is damaged. */
bool group_files_read(int dir, struct elastic_memory *out);

/* false: group.step is missing or damaged. */
bool group_files_read_step(int dir, struct furthest *out);

/* Whether the group has not ended, so that the next coordinator continues it. */
bool group_files_are_open(int dir);

/* Whether that group has trained.  If group.step is damaged, it may have. */
bool group_files_have_steps(int dir);

/* false: with errno. */
bool group_files_write_id(int dir, const struct elastic_memory *memory);
bool group_files_write_step(int dir, const struct elastic_memory *memory);

void group_files_remove(int dir);

#endif
