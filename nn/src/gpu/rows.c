/* SPDX-License-Identifier: MIT */
#include "rows.h"

#include "../base/sizes.h"

#include <stdlib.h>
#include <string.h>

static size_t answers_of(const struct nn_dataset *data)
{
    return size_max(nn_dataset_targets(data), 1);
}

void row_store_init(struct row_store *store, const struct nn_dataset *data,
                    const struct nn_normalize *normalize)
{
    *store = (struct row_store){.data = data, .normalize = *normalize, .kind = ROW_NORMALIZED};
    if (data == NULL)
        return;
    const size_t inputs = nn_dataset_inputs(data);
    const bool is_identity =
        normalize->scale == 1.0 && normalize->mean == 0.0 && normalize->deviation == 1.0;

    if (nn_dataset_element(data) == NN_U8)
        store->kind = ROW_BYTES;
    else if (nn_dataset_element(data) == NN_F32 && !is_identity)
        store->kind = ROW_FLOATS;
    store->row_floats =
        (store->kind == ROW_BYTES ? div_ceil(inputs, sizeof(float)) : inputs) + answers_of(data);
}

int row_store_reserve(struct row_store *store, uint64_t *end, uint64_t limit)
{
    row_store_close(store);
    if (store->data == NULL || *end >= limit)
        return 0;
    const size_t samples = nn_dataset_count(store->data);
    const size_t rows = size_min(size_min(samples, UINT32_MAX), (limit - *end) / store->row_floats);

    store->region = region_take(end, rows * store->row_floats);
    if (rows == 0)
        return 0;
    store->row_of = calloc(samples, sizeof *store->row_of);
    return store->row_of == NULL ? NN_ENOMEM : 0;
}

void row_store_close(struct row_store *store)
{
    free(store->row_of);
    store->row_of = NULL;
    store->region = (struct region){0, 0};
}

static bool expand_row(const struct row_store *store, uint64_t id, float *row)
{
    float *answers = row + nn_dataset_inputs(store->data);
    uint32_t label = 0;

    if (nn_dataset_gather(store->data, &store->normalize, &id, 1, row, &label) < 0)
        return false;
    memcpy(answers, &label, sizeof label);
    if (nn_dataset_targets(store->data) > 0)
        nn_dataset_gather_targets(store->data, &id, 1, answers);
    return true;
}

static bool fill_row(const struct row_store *store, uint64_t id, float *row)
{
    const size_t answers = answers_of(store->data);

    if (nn_dataset_element(store->data) == NN_PACKED)
        return expand_row(store, id, row);
    if (!nn_dataset_get(store->data, id, (uint8_t *)row))
        return false;
    if (store->kind == ROW_BYTES) {
        memmove(row + store->row_floats - answers, (uint8_t *)row + nn_dataset_inputs(store->data),
                answers * sizeof *row);
    }
    return true;
}

/* Adds a row to one of the two ranges. */
static float *stage(struct staged_rows *staged, struct region *range, uint64_t floats, uint64_t *at)
{
    const uint64_t used = staged->kept.count + staged->streamed.count;

    assert(used + floats <= staged->capacity);
    *at = range->at + range->count;
    range->count += floats;
    return staged->floats + used;
}

float *staged_rows_stream(struct staged_rows *staged, uint64_t floats, uint64_t *at)
{
    return stage(staged, &staged->streamed, floats, at);
}

int row_store_find(struct row_store *store, struct staged_rows *staged, uint64_t id,
                   struct sample_source *out)
{
    const uint64_t used = store->count * store->row_floats;
    float *row;

    assert(id < nn_dataset_count(store->data));
    *out = (struct sample_source){.kind = store->kind};
    if (store->row_of != NULL && store->row_of[id] != 0) {
        out->row = store->region.at + (store->row_of[id] - 1) * store->row_floats;
        return 0;
    }
    if (store->row_of != NULL && used < store->region.count) {
        assert(staged->streamed.count == 0);
        if (staged->kept.count == 0)
            staged->kept.at = store->region.at + used;
        row = stage(staged, &staged->kept, store->row_floats, &out->row);
        store->row_of[id] = ++store->count;
    } else {
        row = staged_rows_stream(staged, store->row_floats, &out->row);
    }
    return fill_row(store, id, row) ? 0 : NN_EMISSING;
}
