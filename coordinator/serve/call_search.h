/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_CALL_SEARCH_H
#define COORDINATOR_SERVE_CALL_SEARCH_H

/* What a search needs beyond its operands: it examines them, collects the matches in temporary
 * files, and then writes the client's results. */

#include <coordinator/serve/call_operands.h>

struct call_search;

/* Follows call_present_factors, and sets operation->matches.  The arguments are borrowed until it
 * is closed.  NULL: the reply explains the failure. */
struct call_search *call_search_open(struct call_operands *operands, struct regions *regions,
                                     struct operation *operation, struct service_reply *reply);

/* After the operation has finished: puts what it found, or its own failure, into the reply. */
void call_search_explain(const struct call_search *search, struct service_reply *reply);

/* Accepts NULL. */
void call_search_close(struct call_search *search);

#endif
