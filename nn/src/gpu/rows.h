/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_GPU_ROWS_H
#define NN_SRC_GPU_ROWS_H

/*
 * The samples of a dataset on a device, as the rows of kernels/gather_jobs.h.
 *
 * DESIGN: a sample gets the next free row when it is first used, and stays there.  Once the rows
 * are taken, the other samples are streamed: they go to a buffer that the next program overwrites.
 * So what a program adds is one range of each, however the samples are ordered, and whether or not
 * the host has all of them yet.
 */
#include "kernels/gather_jobs.h"
#include "recorder.h"

/* The rows that one run of a program uploads. */
struct staged_rows {
    float *floats; /* pinned: those that stay, then those that are streamed */
    uint64_t capacity;
    struct region kept, streamed; /* where they go.  Begin with empty ones */
};

struct row_store {
    const struct nn_dataset *data;
    struct nn_normalize normalize;
    enum row_kind kind;
    uint64_t row_floats;
    struct region region;
    uint32_t count;   /* of the rows that are taken */
    uint32_t *row_of; /* for each sample, counted from 1; 0: it has none.  NULL: no sample has */
};

/* It has no rows yet.  `data` is borrowed, and may be NULL. */
void row_store_init(struct row_store *store, const struct nn_dataset *data,
                    const struct nn_normalize *normalize);

/* Takes rows from *end on, up to `limit`, and moves *end behind them.  NN_ENOMEM. */
int row_store_reserve(struct row_store *store, uint64_t *end, uint64_t limit);
void row_store_close(struct row_store *store);

/* Whether to ask for all samples now, in the order of their ids.  That copies them about twice as
 * fast as the shuffled order.  It is for a small dataset that is complete, fits and has no rows
 * yet. */
bool row_store_wants_all(const struct row_store *store);

/* The places of samples, which are staged unless they are on the device.  Returns how many it has
 * found.  If those are not all, the dataset lacks the next one, or it has changed in its file. */
size_t row_store_find(struct row_store *store, struct staged_rows *staged, const uint64_t *ids,
                      size_t count, struct sample_source *out);

/* Room for a streamed row, whose place is written to *at. */
float *staged_rows_stream(struct staged_rows *staged, uint64_t floats, uint64_t *at);

#endif
