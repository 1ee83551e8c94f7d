/* SPDX-License-Identifier: MIT */
#ifndef NN_SPELLING_H
#define NN_SPELLING_H

#include "cell.h"

/* The form that texts share if they differ only in case, in the length and kind of their spaces, or
 * in whether an accent is a character of its own.  `text` is UTF-8 within CELL_TEXT_MAX bytes. */
const char *nn_spelling_key(const char *text, char out[CELL_TEXT_MAX]);

#endif
