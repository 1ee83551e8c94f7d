/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_STATE_DIR_H
#define NODE_FEDERATED_STATE_DIR_H

/*
 * What a site remembers across restarts, in $XDG_STATE_HOME/gradwire.  Files only grow by whole
 * lines or sketches, so several nodes may share them.  A function that fails returns -1 and one
 * line in `why`.
 *
 *     group-DIGEST   for the offered file whose real path has this digest: "SITE: GROUP"
 *     rows-DIGEST    for the same file: a struct row_sketch of each version that was summed
 *     sums.lock      is held while those two kinds are read and written
 *     saved-HASH     for an approved run: the hashes under which it may resume
 */

#include <node/federated/offers.h>
#include <node/federated/row_sketch.h>

enum { STATE_PATH_MAX = 4096, STATE_NAME_MAX = 33 };

#define STATE_GROUP "group-"
#define STATE_ROWS  "rows-"

/* Creates the directory if it is missing, and sets offers->has_state_dir.  Only a site without a
 * group may lack it: one that forgot its group could be summed in a second one, and the difference
 * of the two sums could reveal it. */
int state_dir_open(struct offers *offers, char *why, size_t cap);

/* The DIGEST of an offer's records. */
int state_dir_name(const struct offer *offer, char name[STATE_NAME_MAX], char *why, size_t cap);
void state_dir_path(const char *prefix, const char *name, char path[STATE_PATH_MAX]);

/* Returns a descriptor, which holds the lock until it is closed. */
int state_dir_lock(char *why, size_t cap);

struct membership {
    char site[BODY_NAME_MAX];
    char group[FEDERATED_GROUP_MAX]; /* "": none */
    bool has_given_name;
};

/* Reads the line of this site.  Without one, the node has been renamed and takes the first line. */
int state_dir_read_group(struct membership *out, const char *name, const char *site, char *why,
                         size_t cap);

/* Whether the offered file has a group from a release that kept no sketches, and was modified after
 * that was recorded. */
bool state_dir_has_unsketched_change(const struct offer *offer, const char *name);

typedef int state_dir_visitor(void *context, const char *name, const struct row_sketch *sketch);

/* Calls `visit` for every sketch of every file, and stops with its result if that is negative. */
int state_dir_visit_rows(state_dir_visitor *visit, void *context, char *why, size_t cap);

/* These return once the record is on disk. */
int state_dir_write_group(const char *name, const struct membership *own, char *why, size_t cap);
int state_dir_write_rows(const char *name, const struct row_sketch *sketch, char *why, size_t cap);

/* The record of a site's ACT_RECORD. */
struct saved_run {
    char approved[FEDERATED_HEX_MAX];
    char resumed[FEDERATED_HEX_MAX];
};

int state_dir_write_saved(const struct saved_run *run, char *why, size_t cap);
bool state_dir_has_saved(const char *approved, const char *resumed);

#endif
