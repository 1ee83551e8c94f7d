/* SPDX-License-Identifier: MIT */
#ifndef NN_LOAD_H
#define NN_LOAD_H

/* The context that every stage of loading one source shares. */

#include "../../dataset/dataset.h"
#include "../io/array.h"
#include "../text/notes.h"
#include "layout.h"
#include "schema.h"

#include <assert.h>
#include <inttypes.h>

static_assert((int)ARRAY_RANK_MAX <= DATASET_RANK_MAX, "a dataset has the shape of its file");

struct load {
    const char *path; /* the file that messages name */
    const struct nn_source *source;
    const struct nn_data_options *options;
    const struct nn_schema *schema;     /* never NULL */
    struct nn_schema *fit;              /* the same schema while it is being fitted, else NULL */
    const char *header_option;          /* of a matrix: the flag that sets its header, or NULL */
    bool is_matrix;                     /* an operand of matmul, not samples */
    bool is_f64;                        /* a matrix whose numbers may exceed float32 */
    const struct nn_contents *contents; /* instead of the file; or NULL */
    struct nn_notes *notes;
    struct nn_error *error;
    struct nn_error *mismatch;   /* as in struct nn_report; NULL: matching is lenient */
    struct site_rows *site_rows; /* to be filled for nn_site_read; or NULL */
    bool is_inspection;          /* no trained model depends on how the file is read */
    /* As up to 0.10.0, 3.1 and 3.10 are one category even in a listed column, and a word makes
     * categories of numbers with a unit. */
    bool reads_as_before;
    struct file_stamp stamp, answers_stamp; /* from nn_load_begin */
};

/* With an empty schema: plain numbers by position, labels from 0. */
struct load nn_load_plain(const struct nn_source *source, const struct nn_data_options *options,
                          struct nn_error *error);

/* What is in memory instead of that file, or NULL. */
const struct nn_contents *nn_load_contents(const struct load *load, const char *path);

/* The bytes of a file, or a copy of the contents. */
int nn_load_bytes(const struct load *load, const char *path, struct file_bytes *out);

/* These enclose the reading of a dataset, and the second seals it.  NN_EIO: a file was written in
 * between, so the samples may be a mixture of two versions. */
void nn_load_begin(struct load *load);
int nn_load_end(const struct load *load, struct nn_dataset *data);

/* dataset_seal, with a message if it fails. */
int nn_load_seal(const struct load *load, struct nn_dataset *data);

/* Values in a sample of the model; 0: any number. */
size_t nn_load_inputs(const struct load *load);

/* Refuses samples that would expand to more than FILE_EXPANDED_MAX bytes. */
int nn_load_check_size(const struct load *load, const struct nn_dataset *data);

/* Report "FILE:LINE:OFFSET: problem" or "FILE: problem", and return NN_EFORMAT. */
int nn_load_fail_at(const struct load *load, uint64_t line, size_t offset, const char *format, ...)
    __attribute__((format(printf, 4, 5)));
int nn_load_fail(const struct load *load, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Reports a problem that spoils images: as nn_load_fail with checks_images, else as a warning. */
int nn_load_report_spoiled(const struct load *load, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Reports that standardizing gave this sample a value that is not finite. */
int nn_load_fail_standardized(const struct load *load, uint64_t id);

/* Reports why the samples had to be copied, as in "for data.validation", and returns NN_ENOMEM. */
int nn_load_fail_copy(const struct load *load, const char *purpose);

/* The pixels of an image are not separate measurements. */
static inline bool load_has_ranges(const struct load *load)
{
    enum { BASIC_COLUMNS_MAX = 4096 }; /* beyond this, ranges would only inflate the saved schema */
    const struct nn_schema *schema = load->schema;

    return schema->is_robust ||
           (load->source->format == NN_TABLE && schema->names.count > 0 &&
            schema->names.count <= BASIC_COLUMNS_MAX && load->options->input.height <= 1);
}

/* Whether these are the training rows of a federated site, which follow a template's schema. */
static inline bool load_is_site_training(const struct load *load)
{
    return load->mismatch && !load->source->is_test;
}

/* Whether training data with two plausible readings is refused.  A run that has begun accepts
 * unusable data, and so keeps the reading that it began with. */
static inline bool load_refuses_doubts(const struct load *load)
{
    return (load->fit || load_is_site_training(load)) && !load->options->csv.is_unchecked &&
           !load->options->accepts_unusable;
}

static inline int load_no_memory(const struct load *load)
{
    return file_no_memory(load->error, load->path);
}

enum { LOAD_NAME_BYTES = 768 }; /* of a distinct name in the indexes, beside its text */

/* Asks the caller for memory that is not in proportion to the bytes of a table. */
static inline int load_reserve(const struct load *load, size_t len)
{
    const struct nn_image_options *asked = &load->options->images;

    return !asked->may_allocate || asked->may_allocate(len, asked->arg) ? NN_OK
                                                                        : load_no_memory(load);
}

#endif
