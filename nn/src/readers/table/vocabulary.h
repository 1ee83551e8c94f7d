/* SPDX-License-Identifier: MIT */
#ifndef NN_VOCABULARY_H
#define NN_VOCABULARY_H

/* Chooses which categories or words of a column get an input, for the robust encoding. */

#include "frame.h"

/* Both fill `fitted` from column `idx` of a parsed frame. */
int nn_vocabulary_of_categories(struct schema_column *fitted, const struct frame *frame,
                                size_t idx);
int nn_vocabulary_of_words(struct schema_column *fitted, const struct frame *frame, size_t idx);

#endif
