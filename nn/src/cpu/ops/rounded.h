/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_ROUNDED_H
#define NN_SRC_ROUNDED_H

/*
 * The products of `"math": "bf16"`.  They take floats, and round them block by block into the words
 * of kernels/rounding.h.  Every sum goes term after term, so blocks and threads change no bit.
 */
#include "../kernels/rounding.h"
#include "op.h"

enum { ROUNDED_PANEL = 64 }; /* columns of x that are multiplied at once */

/* As `rows` in tiles.h, for jobs that differ only in their columns: x, y and the strides of these.
 * They have terms and no a_at, a_row or a_term is 1, and runs follow each other in y. */
void rounded_rows(const struct rows *jobs, size_t count);

/* As `dots` in tiles.h, but in the order of the elements. */
void rounded_dots(const struct dots *job);

/* Rounds up to ROUNDED_PANEL rows, whose columns are terms, into (words, ROUNDED_PANEL). */
void rounded_transpose(const struct unrounded *job, float *to);

#endif
