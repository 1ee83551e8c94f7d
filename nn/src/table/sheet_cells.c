/* SPDX-License-Identifier: MIT */
#include "sheet_cells.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    COPIES_MAX = 16, /* of merged values, for each cell of the file */
    FAR_ROWS = 1000,
    SPARSE_AREA = 1 << 22, /* a larger table must have ... */
    SPARSE_ONE_IN = 256    /* ... a value in one of so many cells */
};

/* The first column of a merged range. */
struct merge {
    uint64_t first, last; /* rows */
    size_t column;
};

struct column {
    size_t count; /* of cells */
    uint32_t last_row;
    bool has_name;
};

struct bounds {
    size_t first, last; /* columns */
    uint64_t last_row;
};

void nn_sheet_cells_add(struct sheet_cells *sheet, struct sheet_cell cell, const char *text)
{
    if (!cell.is_error && text[strspn(text, " \t")] == '\0')
        return;
    cell.offset = sheet->texts.len;
    if (!cell.shared)
        nn_buffer_add(&sheet->texts, text, strlen(text) + 1);
    nn_buffer_add(&sheet->cells, &cell, sizeof cell);
}

void nn_sheet_cells_merge(struct sheet_cells *sheet, const char *range)
{
    const char *colon = strchr(range, ':');
    struct merge merge = {.column = nn_grid_take_column(&range) - 1};

    if (!colon || merge.column >= GRID_COLUMNS_MAX)
        return;
    const char *last_cell = colon + 1;

    nn_grid_take_column(&last_cell);
    merge.first = strtoull(range, NULL, 10);
    merge.last = strtoull(last_cell, NULL, 10);
    if (merge.last > merge.first)
        nn_buffer_add(&sheet->merges, &merge, sizeof merge);
}

static size_t count_of(const struct sheet_cells *sheet)
{
    return sheet->cells.len / sizeof(struct sheet_cell);
}

/* The index after the last cell of the row that starts at `idx`. */
static size_t row_end(const struct sheet_cells *sheet, size_t idx)
{
    const struct sheet_cell *cells = sheet->cells.bytes;
    size_t end = idx;

    while (end < count_of(sheet) && cells[end].row == cells[idx].row)
        end++;
    return end;
}

/* ---------- merged cells ---------- */

static int by_position(const void *left, const void *right)
{
    const struct sheet_cell *a = left, *b = right;

    if (a->row != b->row)
        return a->row < b->row ? -1 : 1;
    return (a->column > b->column) - (a->column < b->column);
}

/* Copies the value of a range down its first column, into the rows that have other cells. */
static int fill_merges(struct sheet_cells *sheet, const struct load *load)
{
    const struct sheet_cell *cells = sheet->cells.bytes;
    const struct merge *merges = sheet->merges.bytes;
    const size_t count = count_of(sheet), merge_count = sheet->merges.len / sizeof *merges;
    struct buffer copies = {.bytes = NULL};
    size_t steps = 0;
    bool is_excessive = false;

    if (merge_count == 0)
        return NN_OK;
    for (size_t i = 0; i < merge_count && !is_excessive; i++) {
        const struct sheet_cell key = {.row = (uint32_t)merges[i].first,
                                       .column = (uint32_t)merges[i].column};
        const struct sheet_cell *top = bsearch(&key, cells, count, sizeof *cells, by_position);

        for (size_t k = top ? (size_t)(top - cells) + 1 : count;
             k < count && cells[k].row <= merges[i].last; k++, steps++) {
            struct sheet_cell copy = *top;

            copy.row = cells[k].row;
            if (cells[k].row > cells[k - 1].row &&
                !bsearch(&copy, cells, count, sizeof *cells, by_position))
                nn_buffer_add(&copies, &copy, sizeof copy);
        }
        is_excessive = steps > SPARSE_ONE_IN * count || copies.len > COPIES_MAX * sheet->cells.len;
    }
    const bool failed = copies.failed;
    if (copies.len > 0 && !failed && !is_excessive)
        nn_buffer_add(&sheet->cells, copies.bytes, copies.len);
    nn_buffer_close(&copies);
    if (is_excessive)
        return nn_load_fail(
            load, "has too many merged cells; unmerge them, or set data.csv.layout to exact");
    if (failed || sheet->cells.failed)
        return load_no_memory(load);
    qsort(sheet->cells.bytes, count_of(sheet), sizeof *cells, by_position);
    return NN_OK;
}

/* ---------- the table's bounds ---------- */

/* The header is the first row that is more than half as full as the fullest. */
static void count_columns(const struct sheet_cells *sheet, struct column *columns)
{
    const struct sheet_cell *cells = sheet->cells.bytes;
    size_t most = 0, start = 0;

    for (size_t i = 0; i < count_of(sheet); i++) {
        columns[cells[i].column].count++;
        columns[cells[i].column].last_row = cells[i].row;
    }
    for (size_t i = 0, end; i < count_of(sheet); i = end) {
        end = row_end(sheet, i);
        most = end - i > most ? end - i : most;
    }
    while (2 * (row_end(sheet, start) - start) <= most)
        start = row_end(sheet, start);
    for (size_t i = start, end = row_end(sheet, start); i < end; i++)
        columns[cells[i].column].has_name = true;
}

/* A table's columns are well filled, or have a name and a value, or have a name and adjoin. */
static void find_columns(struct bounds *bounds, const struct column *columns, size_t width)
{
    size_t most = 0;

    for (size_t i = 0; i < width; i++)
        most = columns[i].count > most ? columns[i].count : most;
    bounds->first = width;
    for (size_t i = 0; i < width; i++) {
        if (2 * columns[i].count > most || (columns[i].has_name && columns[i].count > 1)) {
            bounds->first = i < bounds->first ? i : bounds->first;
            bounds->last = i;
        }
    }
    while (bounds->first > 0 && columns[bounds->first - 1].has_name)
        bounds->first--;
    while (bounds->last + 1 < width && columns[bounds->last + 1].has_name)
        bounds->last++;
}

static bool is_inside(const struct bounds *bounds, const struct sheet_cell *cell)
{
    return cell->column >= bounds->first && cell->column <= bounds->last &&
           cell->row <= bounds->last_row;
}

/* Footnotes follow an empty row, and have one cell each.  A row to predict may look like that too.
 */
static uint64_t find_last_row(const struct sheet_cells *sheet, const struct bounds *bounds,
                              bool are_gaps_samples)
{
    const struct sheet_cell *cells = sheet->cells.bytes;
    const uint64_t gap_min = are_gaps_samples || bounds->first == bounds->last ? FAR_ROWS : 1;
    uint64_t previous = 0, last = UINT64_MAX;
    bool has_table = bounds->first == bounds->last;

    for (size_t i = 0, end; i < count_of(sheet); i = end) {
        size_t inside = 0;

        end = row_end(sheet, i);
        for (size_t k = i; k < end; k++)
            inside += is_inside(bounds, &cells[k]);
        has_table |= inside > 1;
        if (inside > 1)
            last = UINT64_MAX;
        else if (inside == 1 && has_table && previous > 0 && last == UINT64_MAX &&
                 cells[i].row - previous > gap_min)
            last = previous;
        previous = inside > 0 ? cells[i].row : previous;
    }
    return last;
}

/* A summary has an empty column between it and the table, and ends in the upper half. */
static void warn_of_summaries(const struct sheet_cells *sheet, const struct bounds *bounds,
                              const struct column *columns, const struct load *load)
{
    const struct sheet_cell *cells = sheet->cells.bytes;
    const uint32_t middle_row = cells[count_of(sheet) / 2].row;
    char from[GRID_NAME_MAX], to[GRID_NAME_MAX];

    for (size_t first = bounds->first, end; first <= bounds->last; first = end + 1) {
        bool is_short = true;

        for (end = first; end <= bounds->last && columns[end].count > 0; end++)
            is_short &= columns[end].last_row < middle_row;
        if (is_short && end > first) {
            nn_note_warning(load->notes, load->path,
                            "the cells in %s:%s look like a summary beside the table, but are read "
                            "as columns of it; move them to a different sheet",
                            nn_grid_column_name(first, from), nn_grid_column_name(end - 1, to));
        }
    }
}

static int find_table(struct bounds *bounds, const struct sheet_cells *sheet,
                      const struct load *load)
{
    struct column *columns = calloc(GRID_COLUMNS_MAX, sizeof *columns);

    if (!columns)
        return load_no_memory(load);
    count_columns(sheet, columns);
    find_columns(bounds, columns, GRID_COLUMNS_MAX);
    if (load->fit)
        warn_of_summaries(sheet, bounds, columns, load);
    free(columns);
    bounds->last_row = find_last_row(
        sheet, bounds, load->source->answers == NN_UNLABELLED && !load->is_inspection);
    return NN_OK;
}

/* ---------- writing ---------- */

/* The basic layout reads any sheet that fits the limit on size. */
static int check_density(const struct grid *grid, size_t count)
{
    const uint64_t area =
        (grid->last_row - grid->first_row + 1) * (grid->last_column - grid->first_column + 1);
    char name[GRID_NAME_MAX], problem[160];

    if (area <= SPARSE_AREA || area / SPARSE_ONE_IN <= count)
        return NN_OK;
    snprintf(problem, sizeof problem,
             "has only %zu values, but reaches to column %s and row %" PRIu64
             "; remove stray cells",
             count, nn_grid_column_name(grid->last_column, name), grid->last_row);
    if (grid->load->source->layout != NN_LAYOUT_BASIC)
        return nn_load_fail(grid->load, "%s", problem);
    nn_note_warning(grid->load->notes, grid->load->path, "%s, or set data.csv.layout to detect",
                    problem);
    return NN_OK;
}

static int write_cells(const struct sheet_cells *sheet, const struct bounds *bounds,
                       struct grid *grid)
{
    const struct sheet_cell *cells = sheet->cells.bytes, *first_outside = NULL;
    char name[GRID_NAME_MAX];
    size_t outside = 0;
    int err = NN_OK;

    for (size_t i = 0; !err && i < count_of(sheet); i++) {
        const struct sheet_cell *cell = &cells[i];

        if (i > 0 && by_position(cell - 1, cell) == 0) /* from merged ranges that overlap */
            continue;
        if (!is_inside(bounds, cell))
            first_outside = outside++ == 0 ? cell : first_outside;
        else if (cell->is_error) /* missing under any data.csv.missing, yet its row is in the table
                                  */
            grid->last_row = cell->row;
        else {
            err =
                nn_grid_add(grid, cell->row, cell->column,
                            cell->shared ? cell->shared : buffer_text(&sheet->texts) + cell->offset,
                            cell->is_number);
        }
    }
    if (first_outside) {
        nn_note_warning(grid->load->notes, grid->load->path,
                        "left out %zu cell%s outside the table, such as %s%" PRIu32
                        "; to read all, set data.csv.layout to exact",
                        outside, plural(outside), nn_grid_column_name(first_outside->column, name),
                        first_outside->row);
    }
    return err || grid->first_row == 0 ? err : check_density(grid, count_of(sheet) - outside);
}

int nn_sheet_cells_write(struct sheet_cells *sheet, struct grid *grid)
{
    const struct load *load = grid->load;
    struct bounds bounds = {.last = SIZE_MAX, .last_row = UINT64_MAX};
    int err = NN_OK;

    if (sheet->cells.failed || sheet->texts.failed || sheet->merges.failed)
        return load_no_memory(load);
    if (load->source->layout == NN_LAYOUT_DETECT && count_of(sheet) > 0) {
        err = fill_merges(sheet, load);
        if (!err)
            err = find_table(&bounds, sheet, load);
    } else if (sheet->merges.len > 0 && load->source->layout == NN_LAYOUT_BASIC) {
        nn_note_warning(load->notes, load->path,
                        "merged cells have their value only in the first row; to fill the others, "
                        "set data.csv.layout to detect");
    }
    return err ? err : write_cells(sheet, &bounds, grid);
}

void nn_sheet_cells_close(struct sheet_cells *sheet)
{
    nn_buffer_close(&sheet->cells);
    nn_buffer_close(&sheet->texts);
    nn_buffer_close(&sheet->merges);
}
