/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_NUMBER_LIST_H
#define NN_INTERNAL_NUMBER_LIST_H

/* Reads a JSON list of numbers for the Python package, which loads it as libgradwire_records. */

#include <stddef.h>

/* The text is what follows the opening bracket, and ends with the closing one.  Returns the count
 * of its numbers, which are correctly rounded.  0 leaves the text to a full JSON parser: it is
 * invalid or empty, or has other values, line breaks, very long integers or too many numbers. */
size_t nn_number_list_read(const char *text, size_t len, double *out, size_t capacity);

#endif
