/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATUS_BOARD_H
#define COORDINATOR_STATUS_BOARD_H

/* A model that the event loop shares with its viewers' threads.  Viewers hold the lock only to copy
 * memory, never while they format or send, so a stalled viewer cannot delay the run. */

#include <coordinator/status/document.h>

struct status_board;

/* NULL: out of memory. */
struct status_board *status_board_new(const char *name);
void status_board_free(struct status_board *board);

struct status_model *status_board_lock(struct status_board *board);
void status_board_unlock(struct status_board *board);

/* As status_document, from any thread. */
struct json_t *status_board_json(struct status_board *board, unsigned parts);

#endif
