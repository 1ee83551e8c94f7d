/* SPDX-License-Identifier: MIT */
#include "site_table.h"

#include "../data/site_rows.h"

#include <math.h>

/* The frame's own mark depends on the columns that the run reads. */
static char decimal_of(const struct frame *frame)
{
    struct frame_walk walk = nn_frame_walk(frame);
    int64_t more_commas = 0;
    double number;

    if (frame->load->options->csv.decimal)
        return frame->decimal;
    while (nn_frame_step(&walk)) {
        for (size_t i = 0; i < frame->width; i++) {
            const struct cell cell = nn_frame_cell(frame, &walk.record, i);

            more_commas += nn_cell_number(cell, ',', &number) == NUMBER_DECIMAL;
            more_commas -= nn_cell_number(cell, '.', &number) == NUMBER_DECIMAL;
        }
    }
    nn_record_close(&walk.record);
    return more_commas > 0 ? ',' : '.';
}

static bool has_answers(const struct selection *selection, const float *cells)
{
    for (size_t i = 0; i < selection->answer_count; i++) {
        if (isnan(cells[selection->answers[i]]))
            return false;
    }
    return true;
}

static uint64_t hidden_cells(const struct selection *selection, const float *cells,
                             const uint64_t *keys)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < selection->feature_count; i++) {
        const struct feature *feature = &selection->features[i];

        if (feature->trained && feature->trained->has_sentinel &&
            cells[feature->column] == feature->trained->sentinel)
            sum += site_mix(keys[feature->column]);
    }
    return sum;
}

static int add_rows(const struct frame *frame, const struct selection *selection, char decimal,
                    enum site_pass pass)
{
    struct site_rows *rows = frame->load->site_rows;
    const char *markers = frame->load->options->csv.missing;
    struct frame_walk walk = nn_frame_walk(frame);

    for (uint64_t id = 0; nn_frame_step(&walk);) {
        const float *cells = frame->cells + walk.row * frame->width;

        if (!has_answers(selection, cells))
            continue;
        /* An unnamed row index belongs to the file's order. */
        for (size_t i = frame->header.has_index; i < frame->width; i++) {
            const struct cell cell = nn_frame_cell(frame, &walk.record, i);
            const bool is_missing = cell.len == 0 || nn_cell_is_missing(cell, markers, true);

            site_rows_add(rows, pass, id, i, is_missing ? 0 : nn_site_cell(cell, decimal));
        }
        if (pass == SITE_PASS_ROWS)
            rows->hashes[id] += hidden_cells(selection, cells, rows->keys);
        id++;
    }
    return nn_frame_end(&walk);
}

int nn_site_table_hash(const struct frame *frame, const struct selection *selection)
{
    const char decimal = decimal_of(frame);
    int err = nn_site_rows_open(frame->load, frame->rows, frame->width);

    for (enum site_pass pass = SITE_PASS_KEYS; !err && pass < SITE_PASSES; pass++)
        err = add_rows(frame, selection, decimal, pass);
    return err;
}
