/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_SAMPLE_FILE_H
#define COMPUTE_SAMPLE_FILE_H

/*
 * Loads a file or folder for predict.h, as the command `predict` does, or a test set as `eval`
 * does. The conventions of predict.h apply.  python/gradwire/_sample_file.py mirrors these
 * declarations.
 *
 * DESIGN: this is also in a library of its own, so that the image and ZIP libraries enter only a
 * process that passes a path.  A file that is rewritten meanwhile must not end that process. Tables
 * and images are therefore read into memory.  Arrays may be larger than that, so they get a guarded
 * mapping, and the loader's checksums find the samples that have changed.
 */

#include <python/native/predict.h>
#include <train/table_converter.h>

#include <stdatomic.h>

struct operand_map;

/* An array or a data frame that a test set names as a file.  See nn_file_guard.contents. */
struct compute_contents {
    const char *path;
    const char *bytes;
    size_t len;
    const void *elements; /* borrowed until the samples are freed */
    size_t elements_len;
};

enum { COMPUTE_CONTENTS_MAX = 2 }; /* the samples and their answers */

struct compute_test {
    /* Its data.test and data.csv replace those of the model.  Two arrays in memory need neither, so
     * it is then only a name for messages. */
    const char *config;
    const char *needed; /* as for config_read: the keys of the files that are not in memory */
    struct compute_contents contents[COMPUTE_CONTENTS_MAX];
    size_t contents_count;
};

/* The caller zeroes it, and sets the first five members. */
struct compute_file {
    const char *path;                /* of unlabelled samples */
    const struct compute_test *test; /* instead; or NULL */
    table_converter_fn *convert;
    void (*on_bad_image)(const char *problem, void *unused);
    bool checks_values; /* false overrides data.check_values */

    atomic_bool is_abandoned; /* any thread may set it, and the load then fails at its next file */
    struct operand_map *map;
};

/* Close the samples either way, and then the file. */
COMPUTE_EXPORT int gradwire_compute_file_open(struct compute_file *file,
                                              struct compute_samples *samples,
                                              const struct compute_model *model,
                                              char report[COMPUTE_REPORT_MAX]);
COMPUTE_EXPORT void gradwire_compute_file_close(struct compute_file *file);

#endif
