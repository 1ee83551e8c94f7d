/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_FLOAT_TEXT_H
#define COORDINATOR_STORE_FLOAT_TEXT_H

/* Prints numbers as printf does, in a fraction of the time.  They read back exactly. */

#include <stddef.h>
#include <stdint.h>

enum { FLOAT_TEXT_MAX = 32 };

/* Each returns the length.  The text has no NUL, and all of `out` may be overwritten. */
size_t float_text(float value, char out[FLOAT_TEXT_MAX]);    /* "%.9g" */
size_t double_text(double value, char out[FLOAT_TEXT_MAX]);  /* "%.17g" */
size_t index_text(uint32_t value, char out[FLOAT_TEXT_MAX]); /* "%u" */

#endif
