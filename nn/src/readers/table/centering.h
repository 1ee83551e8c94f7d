/* SPDX-License-Identifier: MIT */
#ifndef NN_CENTERING_H
#define NN_CENTERING_H

/* Keeps the differences among large numbers that lie close together, such as 5,000,000,000 to
 * 5,000,000,099, which are all one float.  Such a column gets an offset in the schema, and that is
 * subtracted before its numbers are rounded. */

#include "frame.h"

/* Do the numbers of a parsed column lie so close together that an offset keeps them apart? */
bool nn_centering_is_narrow(const struct frame *frame, size_t idx);

/* For column `idx` of a parsed frame, once `fitted` has its settings.  Only a feature of the robust
 * encoding can have an offset, so other columns that lose nearly all their differences are refused.
 */
int nn_centering_fit(struct schema_column *fitted, struct frame *frame, size_t idx);

/* Subtracts the offset, if there is one, from the cells of that column. */
int nn_centering_apply(const struct schema_column *trained, struct frame *frame, size_t idx);

/* For a site's column, after its offset is subtracted.  That comes from the run's template, so it
 * refuses the column wherever nn_centering_fit would center or refuse it.  `trained` may be NULL.
 */
int nn_centering_check(const struct schema_column *trained, const struct frame *frame, size_t idx);

#endif
