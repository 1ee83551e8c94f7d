/* SPDX-License-Identifier: MIT */
#ifndef NN_TEXT_COLUMN_H
#define NN_TEXT_COLUMN_H

/* Warns of text that neither words nor categories represent: measurements in several units, and
 * scripts that have no spaces between their words. */

#include "frame.h"

/* For a column of free text or of categories in a parsed frame. */
void nn_text_column_check(const struct frame *frame, size_t idx);

#endif
