/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_STATE_DIR_H
#define NODE_FEDERATED_STATE_DIR_H

/*
 * What a site remembers across restarts, in $XDG_STATE_HOME/gradwire.  Files only grow by whole
 * lines, so several nodes may share them.  A function that fails returns -1 and one line in `why`.
 *
 *     sums           the rows that were summed, and their groups; see site_record.h
 *     group-DIGEST   the groups of the releases up to 0.10.0, which are only read
 *     sums.lock      is held while a node checks and extends its record
 *     saved-HASH     for an approved run: the hashes under which it may resume
 */

#include <node/federated/offers.h>

enum { STATE_PATH_MAX = 4096 };

/* Creates the directory if it is missing, and sets offers->has_state_dir.  Only a site without a
 * group may lack it: one that forgot its group could be summed in a second one, and the difference
 * of the two sums could reveal it. */
int state_dir_open(struct offers *offers, char *why, size_t cap);

void state_dir_path(const char *prefix, const char *name, char path[STATE_PATH_MAX]);

/* Returns a descriptor, which holds the lock until it is closed. */
int state_dir_lock(char *why, size_t cap);

/* Appends whole lines to a private file.  `is_durable`: it returns once they are on disk. */
int state_dir_append(const char *path, const char *lines, bool is_durable, char *why, size_t cap);

/* The record of a site's ACT_RECORD. */
struct saved_run {
    char approved[FEDERATED_HEX_MAX];
    char resumed[FEDERATED_HEX_MAX];
};

int state_dir_write_saved(const struct saved_run *run, char *why, size_t cap);
bool state_dir_has_saved(const char *approved, const char *resumed);

#endif
