/* SPDX-License-Identifier: MIT */
#include "nn/records.h"

#include "matrix_table.h"
#include "nn/internal/file_head.h"
#include "record_arrays.h"
#include "record_format.h"

#include <stdlib.h>

/* It has one of the two. */
struct nn_records {
    struct nn_matrix_table *table;
    struct record_arrays *arrays;
};

size_t nn_file_head(const char *path, void *bytes, unsigned len)
{
    return file_peek_up_to(path, bytes, len);
}

int nn_records_open(struct nn_records **out, struct nn_records_info *info, const char *path,
                    const struct nn_records_options *options, struct nn_notes *notes,
                    struct nn_error *error)
{
    const struct record_request request = {path, *options, notes, error};
    struct nn_records *records = calloc(1, sizeof *records);
    int err = NN_EMISSING;

    if (!records)
        return file_no_memory(error, path);
    *info = (struct nn_records_info){.format = nn_record_format_of(path, options->table.header)};
    if (info->format == NN_RECORDS_TABLE)
        err = nn_matrix_table_open_records(&records->table, info, &request);
    else if (info->format < NN_RECORDS_PARQUET)
        err = nn_record_arrays_open(&records->arrays, info, &request);
    if (err == NN_EMISSING)
        file_fail(error, err, path, "is in a format that this library does not read");
    if (err)
        nn_records_free(records);
    else
        *out = records;
    return err;
}

void nn_records_free(struct nn_records *records)
{
    if (!records)
        return;
    nn_matrix_table_free(records->table);
    nn_record_arrays_free(records->arrays);
    free(records);
}

const struct nn_matrix_table *nn_records_table(const struct nn_records *records)
{
    return records->table;
}

int nn_records_read(struct nn_records *records, void *out, size_t count, struct nn_error *error)
{
    return records->table ? nn_matrix_table_read(records->table, out, count, error)
                          : nn_record_arrays_read(records->arrays, out, count, error);
}

int nn_records_read_id(struct nn_records *records, char out[NN_ID_LEN_MAX + 1],
                       struct nn_error *error)
{
    return records->table ? nn_matrix_table_read_id(records->table, out, error)
                          : nn_record_arrays_read_id(records->arrays, out, error);
}
