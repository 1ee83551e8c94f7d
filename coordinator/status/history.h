/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATUS_HISTORY_H
#define COORDINATOR_STATUS_HISTORY_H

/* The status in a run directory's files.  `dir` is a descriptor of the directory. */

#include <coordinator/status/board.h>

/* A new reference, or NULL if the file is missing or not JSON. */
struct json_t *history_read_json(int dir, const char *name);

/* Adds the steps of run.jsonl and the events and evaluations of events.log, as far as they are
 * intact.  false: run.jsonl cannot be opened, with errno. */
bool history_read_logs(struct status_model *model, int dir);

/* Writes status.json, whole or not at all.  false: with errno. */
bool history_save(struct status_board *board, int dir);

/* Whether status.json shows a step. */
bool history_has_saved_steps(int dir);

/* status.json if it is up to date, and otherwise what the other files tell.  A new reference, or
 * NULL with errno. */
struct json_t *history_load(int dir);

#endif
