/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SERVE_STRIDED_H
#define COORDINATOR_SERVE_STRIDED_H

/* The layouts of a client's arrays.  Every array here must pass matrix_file_measure. */

#include <blocks/matrix_file.h>

/* Is it row-major without gaps? */
bool strided_is_dense(const struct matrix_file *array);

/* Do they have the same type, and their elements in the same places? */
bool strided_is_equal(const struct matrix_file *a, const struct matrix_file *b);

/* The array without the repeats along its axes of stride 0.  `count` gets its elements. */
struct matrix_file strided_without_repeats(const struct matrix_file *array, uint64_t *count);

/* Gives a dense copy of that the shape of the original again. */
struct matrix_file strided_with_repeats(const struct matrix_file *copy,
                                        const struct matrix_file *original);

/* Like matrix_file_write, for an array in `memory` with at least one axis. */
void strided_write(const struct matrix_file *array, uint8_t *memory, const struct panel *panel,
                   const uint8_t *bytes);

#endif
