/* SPDX-License-Identifier: MIT */
#ifndef NN_INTERNAL_SITE_DATA_H
#define NN_INTERNAL_SITE_DATA_H

/* More of what happens between nn_data_read and nn_data_finish.  This header is not installed. */
#include "../data.h"

/* Identifies the rows that a file gives a run. */
struct nn_site_identity {
    /* The caller sets this, and zeroes the rest.  The rows then fall into blocks by their content
     * alone, and the split holds out the first few, or none if there are too few rows.  The
     * training rows of any two splits thus differ by whole blocks. */
    bool holds_out_blocks;
    uint64_t rows[2];  /* the same for any order, format, split, and selection of columns */
    uint64_t order;    /* also depends on their order */
    uint64_t held_out; /* of the rows that a seed has held out; 0: none */
};

/* nn_data_read, which also identifies the rows. */
int nn_site_read(struct nn_data *out, const struct nn_schema *schema,
                 const struct nn_source *source, const struct nn_data_options *options,
                 const struct nn_report *report, struct nn_site_identity *identity);

/* The training and held-out samples together. */
uint64_t nn_site_count(const struct nn_data *data);

/* A row has a sample's values as they were read, and then its label or targets. */
size_t nn_site_row_width(const struct nn_dataset *data);

/* false: it has changed in its file. */
bool nn_site_row(const struct nn_dataset *data, uint64_t id, float *out);

/* How large the samples are.  A size is the root mean square of one input or target, and those
 * that are always 0 do not count.  Without any, the smallest is infinite and the largest is 0. */
struct nn_value_sizes {
    double input_min, input_max, target_min, target_max;
    double span; /* from the lowest to the highest value of all inputs */
    bool has_bytes;
};

/* From the totals of nn_data_sums, for a schema that is not robust.  The inputs of one channel
 * share their size, and the span is the mean of the sites' spans. */
struct nn_value_sizes nn_schema_value_sizes(const struct nn_schema *schema, const double *sums);

/* Makes such a schema the one that is fitted without data.standardize. */
void nn_schema_stop_standardizing(struct nn_schema *schema);

/* Whether it has words, or only the most frequent categories, of the table that it was fitted to.
 * Returns the name of such a column, or NULL. */
const char *nn_schema_vocabulary_column(const struct nn_schema *schema);

#endif
