/* SPDX-License-Identifier: MIT */
#ifndef NN_TABLE_H
#define NN_TABLE_H

/*
 * The JSON header of a safetensors file: which tensor lies where.  Parsing trusts nothing: the
 * header of a file somebody sent must not make us read or allocate beyond its own size.
 */

#include "nn/nn.h"

/* What the values of a tensor are stored as.  No model has a tensor of any other type, or of more
 * than NN_RANK_MAX dimensions: such a one has a count of 0, and its data is skipped. */
enum stored { STORED_F32, STORED_F16, STORED_BF16, STORED_F64, STORED_OTHER };

/* Bytes of one value. */
static inline size_t stored_width(enum stored as)
{
    return as == STORED_F64 ? 8 : as == STORED_F32 ? 4 : 2;
}

struct entry {
    struct nn_tensor tensor; /* its offset counts the floats of those before it */
    uint64_t name_hash;      /* of the whole name; tensor.name may be cut short */
    char long_name[256];     /* as much of it as a person would type */
    enum stored as;
    char dtype[16]; /* as in the file, like the rank */
    size_t rank;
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
