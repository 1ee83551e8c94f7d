/* SPDX-License-Identifier: MIT */
#ifndef NN_UNUSABLE_H
#define NN_UNUSABLE_H

/*
 * When test data or new samples are refused because the model cannot use their values.
 *
 * DESIGN: a value that the model cannot use counts as missing, whatever the other rows hold.  Only
 * a whole column that was exported differently is refused: one in a different unit, or a recoded
 * one. The evidence is always something that the whole training table did not have, so no subset of
 * its rows is refused.  A column that drifted in training, as a series or a table sorted by groups
 * does, is expected to drift further.
 */

#include "load.h"

enum { UNUSABLE_VALUES_MIN = 10 };

/* Ends every such refusal. */
#define UNUSABLE_REMEDY "; to use the data as it is, pass --set data.check_values=false"

static inline bool unusable_is_training(const struct load *load)
{
    return load->fit || (load->source->answers != NN_UNLABELLED && !load->source->is_test);
}

/* Training data may differ from a saved schema, since the model is about to learn from it. */
static inline bool unusable_is_checked(const struct load *load)
{
    return !unusable_is_training(load) && !load->mismatch && !load->options->accepts_unusable;
}

/* Are `count` unusable values among `total` too many? */
static inline bool unusable_is_refused(const struct load *load, uint64_t count, uint64_t total)
{
    return count >= UNUSABLE_VALUES_MIN && count > total / 2 && unusable_is_checked(load);
}

/* The cells of one column that are neither gaps nor values that the model can use. */
struct unknowns {
    uint64_t cells, distinct;
    uint64_t known; /* the cells that it can use */
    char example[48];
};

/* Counts a cell.  `seen` keeps only as many texts as nn_unusable_check_unknowns needs. */
void nn_unusable_add(struct unknowns *unknowns, struct names *seen, const struct load *load,
                     const struct schema_column *trained, struct cell cell);

/* Refuses a recoded column. */
int nn_unusable_check_unknowns(const struct load *load, const char *name,
                               const struct schema_column *trained,
                               const struct unknowns *unknowns);

/* Refuses the data if the problem spoils its predictions and the data is checked; else warns. */
int nn_unusable_report(const struct load *load, bool spoils, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

#endif
