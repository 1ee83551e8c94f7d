/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_SAMPLE_FILE_H
#define COMPUTE_SAMPLE_FILE_H

/*
 * Loads a file or folder for predict.h, as the command `predict` does.  Its conventions apply here
 * too.  python/gradwire/_sample_file.py mirrors these declarations.
 *
 * DESIGN: this is a library of its own, so that the image and ZIP libraries enter only a process
 * that passes a path.  A file that is rewritten meanwhile must not end that process.  Tables and
 * images are therefore read into memory.  Arrays may be larger than that, so they get a guarded
 * mapping, and the loader's checksums find the samples that have changed.
 */

#include <python/native/predict.h>
#include <train/table_converter.h>

#include <stdatomic.h>

struct operand_map;

/* The caller zeroes it, and sets the first four members. */
struct compute_file {
    const char *path;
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
