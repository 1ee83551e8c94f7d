/* SPDX-License-Identifier: MIT */
#ifndef NN_SPELLINGS_H
#define NN_SPELLINGS_H

/* Makes one value of a text column's spellings of it, such as Yes and yes; see nn_spelling_key.
 * Merging and matching change the values and codes of a parsed frame, and do nothing for other
 * columns or an unchecked table. */

#include "frame.h"

/* Reports that a column of any type writes this number in several ways, which may be codes. */
int nn_spellings_refuse_number(const struct frame *frame, size_t idx, const char *number);

/* For training data: the most frequent spelling stands for the others, unless their answers differ.
 * Labels merge by their spelling alone, and short ones that differ in case are refused.  It may
 * merge the labels too. */
int nn_spellings_merge(struct frame *frame, size_t idx);

/* For other data: a value that is not among the trained ones takes the spelling of one that is. */
int nn_spellings_match(struct frame *frame, size_t idx, const struct names *trained);

#endif
