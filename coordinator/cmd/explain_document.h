/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CMD_EXPLAIN_DOCUMENT_H
#define COORDINATOR_CMD_EXPLAIN_DOCUMENT_H

/* The parts of what `explain` reports, as JSON with a sentence for each fact.  The keys are in
 * docs/reference/cli.md.  Each function returns a new reference, or NULL without memory. */

#include <coordinator/cmd/explain_settings.h>

struct json_t *explain_document_plan(const struct plan_input *input, const struct plan *plan);

/* The step, the plan, its reason and the runner-up. */
struct json_t *explain_document_summary(const struct logged_decision *entry);

/* The summary, why each member works or waits, and what the quality rules forbid. */
struct json_t *explain_document_details(const struct logged_decision *entry);

/* The details of the changed decision, and its speed against the logged one. */
struct json_t *explain_document_what_if(const struct logged_decision *logged,
                                        const struct what_if *what_if);

struct json_t *explain_document_thresholds(struct policy policy);

#endif
