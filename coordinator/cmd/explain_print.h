/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_EXPLAIN_PRINT_H
#define COORDINATOR_CMD_EXPLAIN_PRINT_H

struct json_t;

/* Prints the document of `explain`, or that of its thresholds, as text. */
void explain_print(const struct json_t *document);

#endif
