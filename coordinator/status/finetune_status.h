/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STATUS_FINETUNE_STATUS_H
#define COORDINATOR_STATUS_FINETUNE_STATUS_H

/* `gradwire finetune` keeps what only it knows of a group's run in finetune.json.  That is a file,
 * because the last validation may end after the coordinator.  Only viewers read it. */

struct json_t;

/* Completes a status document, which may be NULL, from the file in the directory `dir`.  Without a
 * valid file it changes nothing. */
void finetune_status_add(struct json_t *document, int dir);

#endif
