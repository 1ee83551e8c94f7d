/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DRIVER_RUN_KEY_H
#define COORDINATOR_DRIVER_RUN_KEY_H

/*
 * Keeps the key of a run whose nodes are started by hand, so that its ticket outlasts a restart and
 * opens no other run.  The run's directory has one line: the key's fingerprint, the random number
 * from which the run's own key is derived, and the path of the key file, if there was one.
 */

#include <coordinator/driver/progress.h>
#include <coordinator/launch/remote.h>

/* The directory of a training, a group or an unfinished product. */
struct run_key_directory {
    int fd;
    const char *path;
};

/* Replaces a key that the user has not chosen with the run's, and records the result.  Call it once
 * in a process, when config->dataset is known.  0, or an exit code with one line in `why`. */
int run_key_settle(struct remote_config *config, struct run_key_directory dir,
                   struct progress *progress, char *why, size_t cap);

/* The next run in this directory gets a new ticket.  A key file stays in use. */
void run_key_retire(int dir);

/* A federated run that stops before its first step leaves no directory, although its sites have
 * their tickets.  Call this when a training has failed or stopped, and the same command then gets
 * the same key. */
void run_key_keep_if_unstarted(const struct remote_config *config, const char *path);

#endif
