/* SPDX-License-Identifier: MIT */
#ifndef NN_WORDS_H
#define NN_WORDS_H

/* Splits UTF-8 text into words: runs of letters and digits.  Chinese and Japanese have no spaces,
 * so each of their characters is a word. */

#include "cell.h"

enum { WORD_BYTES_MAX = 48 };

/* Takes the next word off `rest`, with ASCII in lower case and cut to fit.  false: there is none.
 */
bool nn_words_next(struct cell *rest, char out[WORD_BYTES_MAX]);

/* Puts the other Latin, Greek, Cyrillic and Armenian capitals of a word in lower case. */
void nn_words_fold(char *word);

size_t nn_words_count(struct cell text);

#endif
