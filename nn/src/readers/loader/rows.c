/* SPDX-License-Identifier: MIT */
/* Gives samples one after the other, with the values that nn_dataset_gather puts side by side. */
#include "../../dataset/packed.h"
#include "robust.h"

enum { BYTE_VALUES = 256 };

static bool read_row(const struct nn_dataset *data, uint64_t id, float *out)
{
    if (data->element != NN_PACKED)
        return dataset_read_floats(data, id, out);
    const struct unpacker unpacker = {.words = data->values + id * data->inputs * sizeof(uint32_t),
                                      .count = data->inputs};

    nn_unpacker_row(unpacker, data->expanded, out);
    return true;
}

static bool read_rows(const struct nn_dataset *data, uint64_t first, size_t count, float *out)
{
    if (data->unencoded) {
        nn_robust_encode_rows(data, first, count, out);
        return true;
    }
    for (size_t i = 0; i < count; i++) {
        if (!read_row(data, first + i, out + i * nn_dataset_inputs(data)))
            return false;
    }
    return true;
}

static void normalize_bytes(const struct nn_normalize *normalize, float *values, size_t count)
{
    float table[BYTE_VALUES];

    for (int byte = 0; byte < BYTE_VALUES; byte++)
        table[byte] = dataset_normalized(normalize, byte);
    for (size_t i = 0; i < count; i++)
        values[i] = table[(uint8_t)values[i]];
}

/* Whether the stored values are the samples, and cannot change unnoticed. */
static bool lie_as_rows(const struct nn_dataset *data)
{
    const bool has_view = data->view.rows || data->view.places || data->view.means;

    return data->element == NN_F32 && !has_view && !data->checked && dataset_is_aligned(data);
}

const float *nn_dataset_rows(const struct nn_dataset *data, const struct nn_normalize *normalize,
                             uint64_t first, size_t count, float *buffer)
{
    const size_t values = count * nn_dataset_inputs(data);
    const bool normalizes = !dataset_is_identity(normalize);

    assert(!data->present);
    assert(first + count <= data->count);
    if (!normalizes && lie_as_rows(data))
        return dataset_floats(data) + first * data->inputs;
    if (!read_rows(data, first, count, buffer))
        return NULL;
    if (normalizes && data->element == NN_U8) {
        normalize_bytes(normalize, buffer, values);
    } else if (normalizes) {
        for (size_t i = 0; i < values; i++)
            buffer[i] = dataset_normalized(normalize, (double)buffer[i]);
    }
    return buffer;
}
