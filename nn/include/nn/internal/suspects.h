/* SPDX-License-Identifier: MIT */
#ifndef NN_SUSPECTS_H
#define NN_SUSPECTS_H

/*
 * Which columns of numbers may be labels or ids instead of features.  This is the rule for tables,
 * arrays and data frames alike.  The Python package loads it as libgradwire_records, and
 * _records/_suspects.py mirrors these declarations.
 *
 * DESIGN: a name decides first.  `label` is a label and `age` is a feature, whatever any column
 * holds.  Values alone cannot tell a customer's number from a population, so they count only where
 * a feature would be out of place: in a column that numbers the rows, and beside long vectors.
 */

#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

enum { NN_SUSPECTS_ROWS = 64 }; /* the first rows, which callers examine */

enum nn_suspect {
    NN_SUSPECT_NONE = '-',
    NN_SUSPECT_LABELS = 'l', /* by its name */
    NN_SUSPECT_IDS = 'i'     /* by its integers, which may also be numbers of classes */
};

/* `values` is (rows, cols), with NaN for a gap.  `names` is (cols), or NULL.  Writes an nn_suspect
 * for each column. */
void nn_suspects_find(const double *values, size_t rows, size_t cols, const char *const *names,
                      char *out);

#ifdef __cplusplus
}
#endif

#endif
