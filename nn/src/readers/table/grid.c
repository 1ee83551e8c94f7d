/* SPDX-License-Identifier: MIT */
#include "grid.h"

#include <assert.h>
#include <string.h>

/* Contents in memory may come from a network, and many at once. */
enum { CONTENTS_TEXT_MAX = 32 << 20 };

enum { TEXT_COPIES = 3 }; /* without and with padding, and one while a buffer grows */

static int check_size(struct grid *grid, uint64_t len)
{
    const struct load *load = grid->load;

    if (load->contents && len > CONTENTS_TEXT_MAX)
        return nn_load_fail(load, "is larger than the limit of %d MiB when written as CSV",
                            CONTENTS_TEXT_MAX >> 20);
    if (file_check_expansion(grid->file_len, len, load->path, NULL))
        return nn_load_fail(load, "exceeds the decompression limit when written as CSV; remove "
                                  "stray keys, or export the table as CSV");
    if (len <= grid->reserved_len)
        return NN_OK;
    const uint64_t more_len = len + len / 4 - grid->reserved_len;

    grid->reserved_len += more_len;
    return load_reserve(load, TEXT_COPIES * (size_t)more_len);
}

static void add_quoted(struct buffer *out, const char *text)
{
    nn_buffer_add(out, "\"", 1);
    for (const char *quote; (quote = strchr(text, '"')); text = quote + 1) {
        nn_buffer_add(out, text, (size_t)(quote - text));
        nn_buffer_add(out, "\"\"", 2);
    }
    nn_buffer_add(out, text, strlen(text));
    nn_buffer_add(out, "\"", 1);
}

static void add_number(struct buffer *out, const char *text, char decimal)
{
    const size_t start = out->len, point = strcspn(text, ".");

    if (decimal == '.') {
        nn_buffer_add(out, text, strlen(text));
        return;
    }
    add_quoted(out, text);
    if (text[point] && !out->failed)
        ((char *)out->bytes)[start + 1 + point] = decimal;
}

static void end_row(struct grid *grid)
{
    grid->row.end = grid->text.len;
    if (grid->row.number > 0)
        nn_buffer_add(&grid->rows, &grid->row, sizeof grid->row);
}

int nn_grid_add(struct grid *grid, uint64_t row, size_t column, const char *text, bool is_number)
{
    assert(row > grid->row.number || (row == grid->row.number && column > grid->row.last));
    if (text[strspn(text, " \t")] == '\0')
        return NN_OK;
    if (row > grid->row.number) {
        end_row(grid);
        grid->row = (struct grid_row){.number = row, .first = column, .last = column};
    }
    nn_buffer_repeat(&grid->text, ',', column - grid->row.last);
    grid->row.last = column;
    if (is_number)
        add_number(&grid->text, text, grid->decimal);
    else
        add_quoted(&grid->text, text);
    return grid->text.failed ? load_no_memory(grid->load) : check_size(grid, grid->text.len);
}

static void write_rows(const struct grid *grid, struct buffer *out)
{
    const struct grid_row *rows = grid->rows.bytes;
    const size_t count = grid->rows.len / sizeof *rows;
    size_t idx = 0, start = 0;

    for (uint64_t number = 1; number <= grid->last_row; number++) {
        size_t last = 0;

        if (idx < count && rows[idx].number == number) {
            nn_buffer_repeat(out, ',', rows[idx].first);
            nn_buffer_add(out, buffer_text(&grid->text) + start, rows[idx].end - start);
            start = rows[idx].end;
            last = rows[idx++].last;
        } else {
            add_quoted(out, ""); /* or a row of one column would be a blank line */
        }
        nn_buffer_repeat(out, ',', grid->header.count - 1 - last);
        nn_buffer_add(out, "\n", 1);
    }
}

int nn_grid_write(struct grid *grid, struct file_bytes *out)
{
    struct buffer text = {.bytes = NULL};

    assert(grid->header.count > 0);
    end_row(grid);
    const int err = check_size(grid, grid->text.len + grid->last_row * grid->header.count);
    if (err)
        return err;
    for (size_t i = 0; i < grid->header.count; i++) {
        add_quoted(&text, nn_names_at(&grid->header, i));
        nn_buffer_add(&text, i + 1 < grid->header.count ? "," : "\n", 1);
    }
    write_rows(grid, &text);
    if (text.failed || grid->rows.failed) {
        nn_buffer_close(&text);
        return load_no_memory(grid->load);
    }
    *out = (struct file_bytes){.at = text.bytes, .len = text.len};
    return NN_OK;
}

void nn_grid_close(struct grid *grid)
{
    nn_buffer_close(&grid->text);
    nn_buffer_close(&grid->rows);
    nn_names_close(&grid->header);
}
