/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_EXPLAIN_TRAINING_H
#define COORDINATOR_CMD_EXPLAIN_TRAINING_H

/* `explain` for a run of `train`: the decisions and reasons for standby that its events.log has
 * recorded.  docs/reference/cli.md describes the document. */

#include <stdint.h>
#include <stdio.h>

struct json_t;

/* Reads the events up to a step, and skips damaged lines.  strategy: that of config.json.  Returns
 * a new reference; NULL: out of memory. */
struct json_t *explain_training_read(FILE *events, const char *strategy, uint64_t last_step);

void explain_training_print(const struct json_t *document);

#endif
