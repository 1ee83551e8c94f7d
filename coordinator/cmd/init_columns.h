/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INIT_COLUMNS_H
#define COORDINATOR_INIT_COLUMNS_H

/* Chooses how `init` uses each column of a table. */

#include <coordinator/cmd/command.h>

#include <cluster/config/config.h>
#include <nn/data.h>

/* Fails if the given keys contradict each other, or a column to predict that was guessed. */
int init_columns_check(struct config_data *data, const struct nn_profile *profile, bool is_guessed,
                       struct nn_error *error);

/* Fills the keys of data.columns, and prints a line for each column.  A key of the robust encoding
 * that was given with --set stays as it is. */
void init_columns_choose(const struct args *args, struct config_data *data,
                         const struct nn_profile *profile);

/* Are there several answers, each of them yes or no? */
bool init_columns_are_labels(const struct nn_profile *profile);

#endif
