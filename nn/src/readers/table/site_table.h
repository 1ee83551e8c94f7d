/* SPDX-License-Identifier: MIT */
#ifndef NN_SITE_TABLE_H
#define NN_SITE_TABLE_H

#include "selection.h"

/* Fills load->site_rows for the rows that have their answers, and so become samples.  A cell that
 * the run hides as a sentinel counts as changed, since sums with and without it differ by its row.
 */
int nn_site_table_hash(const struct frame *frame, const struct selection *selection);

#endif
