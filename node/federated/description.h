/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_DESCRIPTION_H
#define NODE_FEDERATED_DESCRIPTION_H

/* What a run would compute at this site, in words for the site's owner. */

#include <node/federated/learner.h>

typedef void description_sink(void *context, const char *line);

/* Needs a learner that has its `hash`, and the bodies that it was opened with.  The lines have no
 * control characters and fit an event. */
void description_print(const struct learner *learner, description_sink *sink, void *context);

#endif
