/* SPDX-License-Identifier: MIT */
#ifndef NN_CLASSES_H
#define NN_CLASSES_H

/*
 * Maps labels to outputs.  Labels that are all valid output indices stand for themselves; any
 * others are sorted and numbered, and must be as many as the model has outputs.
 */

#include "load.h"

struct class_map {
    size_t *classes;   /* for each distinct label; free() it, even after a failure */
    size_t bad;        /* the label at fault, for the caller to locate; or NAMES_NONE */
    char problem[288]; /* what is wrong with that label: "is not ..." */
};

/* labels: the distinct labels of so many samples, or with 0 samples, labels that must not be
 * fractions.  Fits the schema's classes first if it is being fitted; keeps_codes is then as for
 * nn_names_sort. */
int nn_classes_map(struct class_map *map, const struct load *load, const struct names *labels,
                   uint64_t samples, bool keeps_codes);

/* Is this number the index of one of the model's classes? */
bool nn_classes_is_index(const struct load *load, double label);

#endif
