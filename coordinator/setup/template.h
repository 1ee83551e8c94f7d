/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SETUP_TEMPLATE_H
#define COORDINATOR_SETUP_TEMPLATE_H

/* The schema that the nodes of a federated run must match.  It comes from the example rows in
 * data.train, from the configuration, or from an earlier run, and never from a node. */

#include <coordinator/setup/setup.h>

/* Whether the sites' values will decide data.standardize.  Until then, the schema standardizes. */
bool template_leaves_standardizing(const struct setup *setup);

/* Fills setup->schema, and schema_json if its statistics are known too.  saved: the checkpoint to
 * resume from, or NULL.  Errors as in datasets.h. */
int template_open(struct setup *setup, const struct checkpoint_state *saved,
                  struct nn_error *error);

/* Of schema_json.  It takes the place of the training data's digest in a checkpoint. */
struct nn_digest template_digest(const struct setup *setup);

#endif
