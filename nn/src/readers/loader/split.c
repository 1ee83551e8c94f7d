/* SPDX-License-Identifier: MIT */
#include "split.h"

#include "../../base/sizes.h"
#include "../../base/sort.h"
#include "../data/site_rows.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A block of a federated site has this share of its distinct rows, and at least so many. */
enum { BLOCK_ONE_IN = 20, BLOCK_ROWS_MIN = 20 };

/* No epoch of a run has this number, so the split is independent of the training order. */
static const uint64_t split_epoch = UINT32_MAX;

static size_t class_of(const struct nn_dataset *data, uint64_t id)
{
    return data->targets > 0 ? 0 : dataset_labels(data)[id];
}

/* Marks the samples to hold out and counts them. */
static int choose(const struct nn_dataset *data, struct nn_split split, bool *held, uint64_t *count)
{
    size_t classes = 1;
    uint64_t seen = 0;

    for (uint64_t id = 0; id < data->count; id++)
        classes = class_of(data, id) < classes ? classes : class_of(data, id) + 1;
    uint64_t *quota = calloc(classes, sizeof *quota);
    if (!quota)
        return NN_ENOMEM;
    for (uint64_t id = 0; id < data->count; id++)
        quota[class_of(data, id)]++;
    for (size_t i = 0; i < classes; i++) {
        seen += quota[i];
        /* Rounding the running total carries each class's remainder over to the next. */
        const uint64_t due = (uint64_t)round(split.fraction * (double)seen) - *count;

        quota[i] = due < quota[i] ? due : quota[i] - (quota[i] > 0);
        *count += quota[i];
    }
    for (uint64_t i = 0, chosen = 0; chosen < *count; i++) {
        const uint64_t id = nn_order(split.seed, split_epoch, data->count, i);

        held[id] = quota[class_of(data, id)] > 0;
        quota[class_of(data, id)] -= held[id];
        chosen += held[id];
    }
    free(quota);
    return NN_OK;
}

/* The same for a site: the blocks divide its distinct rows in the order of their hashes. */
static int choose_blocks(const uint64_t *hashes, size_t total, double fraction, bool *held,
                         uint64_t *count)
{
    uint64_t *sorted = calloc(2 * total, sizeof *sorted);
    size_t distinct = 0;

    if (!sorted)
        return NN_ENOMEM;
    memcpy(sorted, hashes, total * sizeof *sorted);
    nn_sort_keys(sorted, sorted + total, total);
    for (size_t i = 0; i < total; i++) {
        if (distinct == 0 || sorted[i] != sorted[distinct - 1])
            sorted[distinct++] = sorted[i];
    }
    const size_t block = size_max(distinct / BLOCK_ONE_IN, BLOCK_ROWS_MIN);
    const size_t wanted = (size_t)round(fraction * (double)distinct / (double)block);
    const size_t held_blocks = size_min(size_max(wanted, 1), distinct / block / 2);

    for (size_t id = 0; id < total; id++) {
        held[id] = hashes[id] < sorted[held_blocks * block];
        *count += held[id];
    }
    free(sorted);
    return NN_OK;
}

/* Mapped values stay in their file, and each set lists its rows. */
static int make_room(struct nn_dataset *data, struct nn_dataset *held_out)
{
    if (!data->contents.mapped)
        return dataset_take_memory(held_out);
    data->view.rows = calloc((size_t)(data->count - held_out->count), sizeof *data->view.rows);
    held_out->view.rows = calloc((size_t)held_out->count, sizeof *held_out->view.rows);
    if (!data->view.rows || !held_out->view.rows || dataset_take_answers(held_out))
        return NN_ENOMEM;
    return dataset_share_mapping(data, held_out);
}

static int move(struct nn_dataset *data, struct nn_dataset *held_out, const bool *held)
{
    const size_t len = data->inputs * dataset_item(data->element);
    const size_t answer_len = nn_dataset_sample_bytes(data) - len;
    const uint64_t count = data->count;

    held_out->inputs = data->inputs;
    held_out->expanded = data->expanded;
    held_out->element = data->element;
    held_out->targets = data->targets;
    held_out->rank = data->rank;
    memcpy(held_out->shape, data->shape, sizeof data->shape);
    if (make_room(data, held_out))
        return NN_ENOMEM;
    data->count = held_out->count = 0;
    for (uint64_t id = 0; id < count; id++) {
        struct nn_dataset *to = held[id] ? held_out : data;

        if (to->view.rows)
            to->view.rows[to->count] = id;
        else
            memmove(to->values + to->count * len, data->values + id * len, len);
        memmove(to->answers + to->count * answer_len, data->answers + id * answer_len, answer_len);
        to->count++;
    }
    dataset_forget_files(data);
    return NN_OK;
}

/* The score says nothing about these.  Classes without names are their numbers. */
static void note_unscored(const struct load *load, const struct nn_dataset *data,
                          const struct nn_dataset *held_out)
{
    const struct names *classes = &load->schema->classes;
    const size_t count = classes->count > 0 ? classes->count : load->options->outputs + (size_t)2;
    bool *is_unscored = data->targets == 0 ? calloc(count, sizeof *is_unscored) : NULL;
    struct names unscored = {.count = 0};
    char number[24];

    for (uint64_t id = 0; is_unscored && id < data->count + held_out->count; id++) {
        const bool is_held = id >= data->count;
        const size_t idx = is_held ? class_of(held_out, id - data->count) : class_of(data, id);

        if (idx < count)
            is_unscored[idx] = !is_held;
    }
    for (size_t i = 0; is_unscored && i < count; i++) {
        snprintf(number, sizeof number, "%zu", i);
        if (is_unscored[i])
            nn_names_add(&unscored, classes->count > 0 ? nn_names_at(classes, i) : number);
    }
    nn_note_names(load->notes, load->path, false, "classes too small to have a held-out sample",
                  &unscored);
    nn_names_close(&unscored);
    free(is_unscored);
}

int nn_split_samples(const struct load *load, struct nn_dataset *data, struct nn_dataset *held_out)
{
    const struct nn_split split = load->options->split;
    struct site_rows *site = load->site_rows;
    const bool has_blocks = site && site->holds_out_blocks;
    const size_t total = (size_t)data->count;
    bool *held = calloc(total, sizeof *held);
    int err = NN_ENOMEM;

    if (held && has_blocks)
        err = choose_blocks(site->hashes, total, split.fraction, held, &held_out->count);
    else if (held)
        err = choose(data, split, held, &held_out->count);
    for (size_t id = 0; !err && site && !has_blocks && id < total; id++)
        site->held_out += held[id] ? site->hashes[id] : 0;
    if (!err && held_out->count > 0)
        err = move(data, held_out, held);
    free(held);
    if (err && data->contents.mapped)
        return file_fail(load->error, err, load->path,
                         "not enough memory to split its labels or targets for data.validation");
    if (err)
        return nn_load_fail_copy(load, "for data.validation");
    if (held_out->count == 0 && has_blocks) {
        nn_note_warning(load->notes, load->path,
                        "holds out no rows, because that takes %d distinct ones at a site",
                        2 * BLOCK_ROWS_MIN);
        return NN_OK;
    }
    if (held_out->count == 0) {
        return nn_load_fail(load,
                            "has too few samples (%" PRIu64
                            "), or too few per class, to hold out %g of them; "
                            "add samples, or raise data.validation if a class has several",
                            data->count, split.fraction);
    }
    nn_note(load->notes, load->path, "%" PRIu64 " samples for training, %" PRIu64 " held out",
            data->count, held_out->count);
    note_unscored(load, data, held_out);
    return NN_OK;
}
