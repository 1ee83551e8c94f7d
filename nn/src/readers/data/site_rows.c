/* SPDX-License-Identifier: MIT */
#include "site_rows.h"

#include "../../base/sort.h"
#include "../text/date.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

int nn_site_rows_open(const struct load *load, uint64_t count, size_t columns)
{
    struct site_rows *rows = load->site_rows;

    rows->hashes = calloc((size_t)count + 1, sizeof *rows->hashes);
    rows->keys = calloc(columns, sizeof *rows->keys);
    return rows->hashes && rows->keys ? NN_OK : load_no_memory(load);
}

/* Formats differ in the digits beyond float32.  Those before the point count nevertheless, because
 * a column with an offset keeps them. */
static uint64_t number_value(double number)
{
    const float rounded = (float)number;
    const double rest = fabs(number) < 0x1p53 ? trunc(number - (double)rounded) : 0;

    return sort_key_of(rounded) + ((uint64_t)(int64_t)rest << 32);
}

/* A cell such as 03/04/2021 does not tell the day from the month, so their order never counts. */
static uint64_t date_value(struct date date)
{
    const struct calendar calendar = nn_date_calendar(date.day);
    const int32_t low = calendar.day < calendar.month ? calendar.day : calendar.month;
    const int32_t high = calendar.day + calendar.month - low;
    const int32_t parts[] = {calendar.year, low, high, date.second, date.zone};

    return nn_hash64(parts, sizeof parts);
}

uint64_t nn_site_cell(struct cell cell, char decimal)
{
    char text[CELL_TEXT_MAX];
    struct date date;
    double number;

    if (nn_cell_number(cell, decimal, &number) != NUMBER_NONE)
        return number_value(number);
    if (nn_cell_boolean(cell) >= 0)
        return number_value(nn_cell_boolean(cell));
    if (nn_date_parse(cell, true, &date) || nn_date_parse(cell, false, &date))
        return date_value(date);
    nn_cell_text(cell, text);
    return nn_hash64(text, strlen(text));
}

static uint64_t answer_value(const struct load *load, const struct nn_dataset *data, uint64_t id,
                             uint32_t idx)
{
    if (data->targets > 0)
        return number_value((double)dataset_targets(data)[id * data->targets + idx]);
    const uint32_t label = dataset_labels(data)[id];
    const char *name = nn_schema_class(load->schema, label);

    return name ? nn_site_cell(nn_cell_of(name), '.') : number_value(label);
}

static int add_image(const struct load *load, const char *file, enum site_pass pass, uint64_t id)
{
    char path[2 * NN_PATH_MAX];
    uint64_t hash, len;

    if (pass == SITE_PASS_KEYS) /* the only column needs no key */
        return NN_OK;
    snprintf(path, sizeof path, "%s/%s", load->path, file);
    const int err = nn_hash_file(path, &hash, &len, load->error);

    if (!err)
        site_rows_add(load->site_rows, pass, id, 0, hash);
    return err;
}

int nn_site_rows_of_samples(const struct load *load, const struct nn_dataset *data)
{
    const bool has_images = load->source->format == NN_FOLDER;
    const size_t width = has_images ? 1 : data->inputs;
    float *row = calloc(width, sizeof *row);
    int err = row ? nn_site_rows_open(load, data->count, width + dataset_answers(data))
                  : load_no_memory(load);

    for (enum site_pass pass = SITE_PASS_KEYS; pass < SITE_PASSES; pass++) {
        for (uint64_t id = 0; row && !err && id < data->count; id++) {
            if (has_images)
                err = add_image(load, nn_dataset_file(data, id), pass, id);
            else if (!dataset_read_floats(data, id, row))
                err = nn_load_fail(load, "changed while it was being read");
            for (size_t i = 0; !has_images && i < width; i++)
                site_rows_add(load->site_rows, pass, id, i, sort_key_of(row[i]));
            for (uint32_t i = 0; i < dataset_answers(data); i++)
                site_rows_add(load->site_rows, pass, id, width + i,
                              answer_value(load, data, id, i));
        }
    }
    free(row);
    return err;
}
