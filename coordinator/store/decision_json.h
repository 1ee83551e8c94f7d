/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_DECISION_JSON_H
#define COORDINATOR_STORE_DECISION_JSON_H

/*
 * A decision as one line of JSON, from which every number is read back exactly.
 *
 * What is zero or false is left out.  A number that JSON readers would round or refuse is a string:
 * an integer above 2^53, an infinity, or NaN.  For the logs of other versions, the reader ignores
 * unknown keys, and gives a missing threshold its default.
 */

#include <coordinator/store/decision_check.h>

/* Returns the line with its newline, which the caller frees, or NULL without memory. */
char *decision_json_format(const struct logged_decision *entry);

/* Accepts only what passes decision_check.  After a failure, `out` is meaningless. */
bool decision_json_parse(const char *line, size_t len, struct logged_decision *out,
                         char why[DECISION_WHY_MAX]);

#endif
