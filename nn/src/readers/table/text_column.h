/* SPDX-License-Identifier: MIT */
#ifndef NN_TEXT_COLUMN_H
#define NN_TEXT_COLUMN_H

/* Finds text that neither words nor categories represent: measurements in several units, and
 * scripts that have no spaces between their words. */

#include "frame.h"

/* For a column of free text or of categories in a parsed frame.  It refuses measurements that recur
 * too seldom to be learned as categories, and warns of the rest. */
int nn_text_column_check(const struct frame *frame, size_t idx);

#endif
