/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INIT_COLUMNS_H
#define COORDINATOR_INIT_COLUMNS_H

/* Chooses how `init` uses each column of a table. */

#include <coordinator/cmd/command.h>

#include <cluster/config/config.h>
#include <nn/data.h>

/* Names the keys of data.csv that the file's format ignores.  The loader does not, because a
 * configuration's keys serve several files; those given to init are meant for this one. */
void init_columns_warn_of_format(const struct nn_source *source, const struct nn_csv *csv,
                                 const struct nn_profile *profile);

/* Warns if data.columns.drop has the column that was guessed to be the one to predict. */
void init_columns_warn_of_dropped_guess(struct config_data *data, const struct nn_profile *profile);

/* Fills the keys of data.columns, and prints a line for each column.  A key of the robust encoding
 * that was given with --set stays as it is.  -1: a column may give the answer away, a target
 * has two readings, or out of memory. */
int init_columns_choose(const struct args *args, struct config_data *data,
                        const struct nn_profile *profile, struct nn_error *error);

/* Are there several answers, each of them yes or no? */
bool init_columns_are_labels(const struct nn_profile *profile);

#endif
