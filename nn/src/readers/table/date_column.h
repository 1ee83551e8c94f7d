/* SPDX-License-Identifier: MIT */
#ifndef NN_DATE_COLUMN_H
#define NN_DATE_COLUMN_H

/* Finds out how a column writes its dates: with days, with times, and in which order. */

#include "frame.h"

/* Fills `fitted` from column `idx` of a parsed frame. */
int nn_date_column_fit(struct schema_column *fitted, const struct frame *frame, size_t idx);

/* Does it hold milliseconds since 1970?  pandas writes every date to JSON that way, and before
 * September 2001 their digits alone do not show it. */
bool nn_date_column_counts_ms(const struct frame *frame, size_t idx);

#endif
