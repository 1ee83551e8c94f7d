/* SPDX-License-Identifier: MIT */
#ifndef NN_VIEW_H
#define NN_VIEW_H

/*
 * DESIGN: a mapped file may be larger than memory, so the loader does not rewrite its samples.  It
 * records the split, the transposition and the standardization in a view, which is applied whenever
 * a sample is read.  The result has the same bits as samples that were rewritten in memory.
 *
 * A *stored* value is one as it lies in the file.  A zeroed view changes nothing.
 */

#include "nn/nn.h"

enum { VIEW_VALUES_MAX = 1024 }; /* in one call */

struct view {
    uint64_t *rows;             /* (samples): the file's row of each; NULL: the same number */
    size_t channels;            /* that come last in the file; 0: there is no transposition */
    size_t *places;             /* (inputs): each stored value's index in the sample, if so */
    double *means, *deviations; /* (inputs), in stored order; NULL: there is no standardization */
    bool widens;                /* the stored values are bytes, which standardizing makes floats */
};

/* Returns NN_ENOMEM or 0.  Call it before setting a standardization. */
int view_transpose(struct view *view, size_t inputs, size_t channels);
void view_close(struct view *view);

static inline size_t view_place(const struct view *view, size_t stored_idx)
{
    return view->places ? view->places[stored_idx] : stored_idx;
}

/* Consecutive stored values of one sample. */
struct view_part {
    const uint8_t *stored; /* not aligned */
    size_t first, count;
};

/* For samples of floats: writes the part's values to `out`, in stored order. */
void view_floats(const struct view *view, struct view_part part, float *restrict out);

/* Writes the part's values to their places in `sample`, whose elements have `item` bytes. */
void view_apply(const struct view *view, struct view_part part, size_t item, uint8_t *sample);

#endif
