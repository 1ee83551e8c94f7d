/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_RUN_MIGRATION_H
#define COORDINATOR_STORE_RUN_MIGRATION_H

/*
 * Run directories of other formats.  config.json and each state.json have the number,
 * CONFIG_FORMAT, of the release that wrote them, so a run that several releases have continued has
 * several.  Older files are upgraded in memory, and stay as they are on the disk:
 * by config_read (config_migration.h) and by checkpoint_open (checkpoint_migration.h).
 */

#include <cluster/config/config.h>
#include <coordinator/train/coord.h>

/* Call it before anything else reads or writes a directory, of a training or of a group.  false: a
 * newer release has written there, and `why` is one line.  Other paths pass. */
bool run_migration_check(const char *dir, char *why, size_t cap);

/* Whether a federated run in `dir` keeps the rules of format 4; see struct federated_settings. */
bool run_migration_has_old_federation(const char *dir);

/* false: a step of the run in `dir` used a rule that no longer exists, and `why` is one line. */
bool run_migration_can_replay(const struct replay *replay, const struct config_train *train,
                              const char *dir, char *why, size_t cap);

#endif
