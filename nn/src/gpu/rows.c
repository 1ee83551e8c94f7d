/* SPDX-License-Identifier: MIT */
#include "rows.h"

#include "../base/sizes.h"

#include <stdlib.h>
#include <string.h>

enum { PRELOAD_FLOATS_MAX = 64 << 20 }; /* they delay the opening by some tens of milliseconds */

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

bool row_store_wants_all(const struct row_store *store)
{
    if (store->row_of == NULL || store->count > 0)
        return false;
    const uint64_t samples = nn_dataset_count(store->data);

    if (samples * store->row_floats > size_min(store->region.count, PRELOAD_FLOATS_MAX))
        return false;
    for (uint64_t id = 0; id < samples; id++) {
        if (!nn_dataset_has(store->data, id))
            return false;
    }
    return true;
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

static bool is_kept(const struct row_store *store, uint64_t id)
{
    return store->row_of != NULL && store->row_of[id] != 0;
}

/* Room for the row of a sample that is not on the device. */
static float *stage_sample(struct row_store *store, struct staged_rows *staged, uint64_t id,
                           uint64_t *at)
{
    const uint64_t used = store->count * store->row_floats;

    if (store->row_of == NULL || used >= store->region.count)
        return staged_rows_stream(staged, store->row_floats, at);
    assert(staged->streamed.count == 0);
    if (staged->kept.count == 0)
        staged->kept.at = store->region.at + used;
    store->row_of[id] = ++store->count;
    return stage(staged, &staged->kept, store->row_floats, at);
}

size_t row_store_find(struct row_store *store, struct staged_rows *staged, const uint64_t *ids,
                      size_t count, struct sample_source *out)
{
    const uint64_t samples = nn_dataset_count(store->data);

    for (size_t i = 0; i < count; i++) {
        const uint64_t id = ids[i];

        assert(id < samples);
        out[i] = (struct sample_source){.kind = store->kind};
        if (is_kept(store, id)) {
            out[i].row = store->region.at + (store->row_of[id] - 1) * store->row_floats;
            continue;
        }
        if (!fill_row(store, id, stage_sample(store, staged, id, &out[i].row)))
            return i;
    }
    return count;
}
