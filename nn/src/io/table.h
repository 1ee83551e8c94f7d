/* SPDX-License-Identifier: MIT */
#ifndef NN_TABLE_H
#define NN_TABLE_H

/*
 * The JSON header of a safetensors file: which tensor lies where.  Parsing trusts nothing: the
 * header of a file somebody sent must not make us read or allocate beyond its own size.
 */

#include "nn/nn.h"

/* What the values of a tensor are stored as.  Whole numbers are none of ours: a count of 0. */
enum stored { STORED_F32, STORED_F16, STORED_BF16, STORED_WHOLE };

struct entry {
    struct nn_tensor tensor; /* its offset counts the floats of those before it */
    uint64_t name_hash;      /* of the whole name; tensor.name may be cut short */
    enum stored as;
    uint64_t from, len; /* bytes of the data */
};

struct table {
    struct entry *entries; /* in the order of their data */
    uint32_t count;
    size_t floats; /* of all tensors */
};

/* Parses len bytes of JSON that describe data_len bytes of data, which the tensors must cover
 * exactly.  NN_EFORMAT: error names path and tensor.  Release with table_fini. */
int table_parse(struct table *out, const char *json, size_t len, uint64_t data_len,
                const char *path, struct nn_error *error);
void table_fini(struct table *table);

#endif
