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

/* The place of a sample, which is staged unless it is on the device.  NN_EMISSING: the dataset does
 * not hold it, or it has changed in its file. */
int row_store_find(struct row_store *store, struct staged_rows *staged, uint64_t id,
                   struct sample_source *out);

/* Room for a streamed row, whose place is written to *at. */
float *staged_rows_stream(struct staged_rows *staged, uint64_t floats, uint64_t *at);

#endif
