/* SPDX-License-Identifier: MIT */
/*
 * IDX: the format of MNIST and its descendants.  Big-endian: two zero bytes, the element type, the
 * number of dimensions, the dimensions (u32), the elements.
 */
#include "array.h"

enum { IDX_U8 = 0x08, MAGIC_BYTES = 4 };

static uint32_t get_be32(const uint8_t *from)
{
    return (uint32_t)from[0] << 24 | (uint32_t)from[1] << 16 | (uint32_t)from[2] << 8 | from[3];
}

int array_read_idx(struct array *out, const struct file_bytes *contents, const char *path,
                   struct nn_error *error)
{
    const uint8_t *bytes = contents->at;
    struct array array = {.type = 'u', .item = 1};

    if (contents->len >= 2 && (bytes[0] != 0 || bytes[1] != 0))
        return file_fail(error, NN_EFORMAT, path,
                         "neither IDX nor .npy: begins with %02x %02x, expected 00 00", bytes[0],
                         bytes[1]);
    if (contents->len < MAGIC_BYTES || contents->len < MAGIC_BYTES + 4 * (size_t)bytes[3])
        return file_fail(error, NN_EFORMAT, path, "truncated: the file has only %zu bytes",
                         contents->len);
    array.rank = bytes[3];
    array.at = MAGIC_BYTES + 4 * (uint64_t)array.rank;
    if (bytes[2] != IDX_U8)
        return file_fail(error, NN_EFORMAT, path,
                         "elements of type 0x%02x: only bytes (0x08) are allowed", bytes[2]);
    if (array.rank < 1 || array.rank > ARRAY_RANK_MAX)
        return file_fail(error, NN_EFORMAT, path, "%u dimensions: 1 to %d are allowed", array.rank,
                         ARRAY_RANK_MAX);
    for (uint32_t i = 0; i < array.rank; i++) {
        array.shape[i] = get_be32(bytes + MAGIC_BYTES + (size_t)i * 4);
        if (array.shape[i] == 0)
            return file_fail(error, NN_EFORMAT, path, "dimension %u is 0", i);
    }
    *out = array;
    return array_check_len(out, contents->len, path, error);
}
