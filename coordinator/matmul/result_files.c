/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/result_files.h>

#include <blocks/matrix_file.h>
#include <cluster/runtime/process.h>
#include <cluster/util/numbers.h>
#include <coordinator/matmul/output_file.h>
#include <coordinator/store/float_text.h>

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PRINTED_AT_ONCE = 8192, /* elements */
    PRINTED_TEXT_LEN = 4096,
    SHORT_ROW_LEN = 128 << 10,
    UNPACKED_LEN = 16 << 20,     /* at once */
    UNPACKED_ROW_LEN = 512 << 10 /* so that a read still takes 32 rows of a tile */
};

struct total_panel {
    struct panel panel;
    uint64_t hash;
    struct total_panel *next;
};

static bool is_f64(const struct result_files *files)
{
    return files->layout.item == sizeof(double);
}

static uint64_t elements(const struct result_files *files)
{
    return files->layout.rows * files->layout.cols;
}

static uint64_t npy_len(const struct result_files *files)
{
    return NN_NPY_HEADER_LEN + elements(files) * files->layout.item;
}

static uint64_t segments(const struct result_files *files)
{
    return tiling_segments(&files->block, files->tiling);
}

static bool has_tiles_apart(const struct result_files *files)
{
    return files->is_packed || segments(files) > 1;
}

bool result_files_have_short_rows(const struct result_files *files)
{
    const struct tiling tiling = files->tiling;

    return tiling.m > 1 && tiling.n < files->block.n &&
           tiling.n * files->layout.item < SHORT_ROW_LEN;
}

uint64_t result_files_len(const struct result_files *files)
{
    const char *longest_cell = is_f64(files) ? "-1.2345678901234567e-308," : "-1.23456789e-38,";
    const uint64_t csv_len =
        output_file_is_csv(files->dir) ? elements(files) * strlen(longest_cell) : 0;
    const uint64_t tiles_len =
        has_tiles_apart(files) ? segments(files) * elements(files) * files->layout.item : 0;
    /* Parquet is made from an .npz file. */
    const uint64_t copies = output_file_is_parquet(files->dir) ? 3 : 1;

    return copies * npy_len(files) + tiles_len + csv_len;
}

int result_files_open(struct result_files *files)
{
    files->tiles = files->c =
        (struct tile_file){.fd = -1,
                           .offset = NN_NPY_HEADER_LEN,
                           .matrices = 1,
                           .rows = files->block.m,
                           .row_len = files->block.n * files->layout.item,
                           .tile_rows = files->tiling.m,
                           .tile_row_len = files->tiling.n * files->layout.item};
    files->tiles.matrices = segments(files);
    files->hashes = calloc(tile_file_places(&files->tiles), sizeof *files->hashes);
    if (!files->hashes)
        return ENOMEM;
    files->tiles.fd = files->c.fd = product_dir_file(files->dir, PRODUCT_RESULT, O_CREAT);
    if (files->c.fd >= 0 && has_tiles_apart(files)) {
        const char *name = files->is_packed ? PRODUCT_PACKED : PRODUCT_SUMS;

        files->tiles.offset = 0;
        files->tiles.is_packed = files->is_packed;
        files->tiles.fd = product_dir_file(files->dir, name, O_CREAT);
    }
    return files->tiles.fd < 0 ? errno : 0;
}

void result_files_close(struct result_files *files)
{
    if (!files->hashes)
        return;
    if (files->c.fd >= 0)
        close(files->c.fd);
    if (files->tiles.fd >= 0 && has_tiles_apart(files))
        close(files->tiles.fd);
    for (struct total_panel *total; (total = files->totals); free(total))
        files->totals = total->next;
    free(files->hashes);
    files->hashes = NULL;
}

static _Atomic uint64_t *hash_of(const struct result_files *files, const struct panel *tile)
{
    return &files->hashes[tile_file_place_of(&files->tiles, tile)];
}

static int read_hash(struct result_files *files, const struct panel *tile, void *buffer)
{
    const int err = tile_file_read(&files->tiles, tile, buffer);

    if (!err)
        *hash_of(files, tile) = nn_hash64(buffer, panel_len(tile));
    return err;
}

int result_files_rehash(struct result_files *files, uint64_t idx, void *buffer)
{
    const struct tile tile = tiling_at(&files->block, files->tiling, idx);
    const int err = read_hash(files, &tile.panels[BLOCK_C], buffer);

    return !err && tile.block.mirrored ? read_hash(files, &tile.mirror, buffer) : err;
}

static int verify_tile(struct result_files *files, const struct stored_tiles *stored, uint64_t idx,
                       void *buffer)
{
    const uint64_t recorded = stored->flags[idx];
    const int err = result_files_rehash(files, idx, buffer);

    if (err && err != ENODATA)
        return err;
    stored->is_stored[idx] =
        !err && recorded == tile_flags_with_summary(recorded, result_files_summary(files, idx));
    return 0;
}

int result_files_verify(struct result_files *files, const struct stored_tiles *stored)
{
    const uint64_t tiles = tiling_count(&files->block, files->tiling);
    void *buffer = malloc(files->tiles.tile_rows * files->tiles.tile_row_len);
    int err = buffer ? 0 : ENOMEM;

    for (uint64_t idx = 0; idx < tiles && !err; idx++)
        if (stored->is_stored[idx])
            err = process_stop_requested() ? ECANCELED : verify_tile(files, stored, idx, buffer);
    free(buffer);
    return err;
}

/* The result is published by its name, which a program that rewrites files gives to a new one. */
static bool is_replaced(const struct result_files *files)
{
    struct stat own, named;

    return fstat(files->c.fd, &own) == 0 && own.st_nlink == 0 &&
           fstatat(files->dir->fd, PRODUCT_RESULT, &named, 0) == 0 && named.st_ino != own.st_ino;
}

static int read_back_total(const struct result_files *files, const struct total_panel *total)
{
    const size_t len = panel_len(&total->panel);
    void *buffer = malloc(len);
    int err = buffer ? tile_file_read(&files->c, &total->panel, buffer) : ENOMEM;

    if (err == ENODATA || (!err && nn_hash64(buffer, len) != total->hash))
        err = EBADMSG;
    free(buffer);
    return err;
}

int result_files_read_back(struct result_files *files)
{
    if (is_replaced(files))
        return EBADMSG;
    const uint64_t tiles = tiling_count(&files->block, files->tiling);
    void *buffer = malloc(files->tiles.tile_rows * files->tiles.tile_row_len);
    int err = buffer ? 0 : ENOMEM;

    for (uint64_t idx = 0; idx < tiles && !err; idx++) {
        const uint64_t expected = result_files_summary(files, idx);

        err = process_stop_requested() ? ECANCELED : result_files_rehash(files, idx, buffer);
        if (err == ENODATA || (!err && result_files_summary(files, idx) != expected))
            err = EBADMSG;
    }
    free(buffer);
    for (const struct total_panel *total = files->totals; total && !err; total = total->next)
        err = process_stop_requested() ? ECANCELED : read_back_total(files, total);
    return err;
}

/* posix_fallocate would write every block where this leaves a sparse file. */
static int reserve(const struct tile_file *file)
{
    const off_t len = (off_t)tile_file_len(file);
    int err;

    do
        err = fallocate(file->fd, 0, 0, len) < 0 ? errno : 0;
    while (err == EINTR);
    if (err && err != EOPNOTSUPP && err != ENOSYS)
        return err;
    return ftruncate(file->fd, len) < 0 ? errno : 0;
}

int result_files_reserve(const struct result_files *files)
{
    const int err = reserve(&files->c);

    return !err && has_tiles_apart(files) ? reserve(&files->tiles) : err;
}

int result_files_write_tile(struct result_files *files, const struct panel *tile, const void *bytes)
{
    *hash_of(files, tile) = nn_hash64(bytes, panel_len(tile));
    return tile_file_write(&files->tiles, tile, bytes);
}

uint64_t result_files_summary(const struct result_files *files, uint64_t idx)
{
    const struct tile tile = tiling_at(&files->block, files->tiling, idx);
    const uint64_t hashes[] = {*hash_of(files, &tile.panels[BLOCK_C]),
                               tile.block.mirrored ? *hash_of(files, &tile.mirror) : 0};

    return nn_hash64(hashes, sizeof hashes);
}

int result_files_write_total(struct result_files *files, const struct panel *panel,
                             const void *bytes)
{
    struct total_panel *total = malloc(sizeof *total);

    if (!total)
        return ENOMEM;
    *total = (struct total_panel){.panel = *panel, .hash = nn_hash64(bytes, panel_len(panel))};
    total->next = atomic_exchange(&files->totals, total);
    return tile_file_write(&files->c, panel, bytes);
}

/* ---------- publishing ---------- */

/* Copies packed tiles to C.  They stay unchanged, so an interrupted copy can be repeated. */
static int unpack(const struct result_files *files)
{
    const size_t rows = files->c.rows, stride = files->c.row_len;
    const size_t row_len_max = min(stride, UNPACKED_ROW_LEN);
    const size_t rows_max = min(rows, UNPACKED_LEN / row_len_max);
    void *buffer = malloc(rows_max * row_len_max);
    int err = buffer ? 0 : ENOMEM;

    for (size_t row = 0; row < rows && !err; row += rows_max) {
        for (size_t at = 0; at < stride && !err; at += row_len_max) {
            const struct panel panel = {row * stride + at, min(rows_max, rows - row),
                                        min(row_len_max, stride - at), stride};

            err = process_stop_requested() ? ECANCELED
                                           : tile_file_read(&files->tiles, &panel, buffer);
            if (!err)
                err = tile_file_write(&files->c, &panel, buffer);
        }
    }
    free(buffer);
    return err;
}

/* The header comes last, so that no program takes an unfinished file for a matrix. */
static int publish_npy(const struct result_files *files)
{
    char header[NN_NPY_HEADER_LEN];

    nn_npy_format_header(&files->layout, header);
    errno = ENOSPC; /* for a short write */
    if (pwrite(files->c.fd, header, sizeof header, 0) != (ssize_t)sizeof header)
        return errno;
    return fsync(files->c.fd) < 0 ? errno : output_file_move(files->dir, PRODUCT_RESULT);
}

/* With both kinds of ids, the first cell is empty, as pandas writes it. */
static int print_header(const struct result_files *files, FILE *csv)
{
    for (size_t i = 0; i < files->layout.cols; i++) {
        const int err =
            row_ids_print(files->column_ids, i, i > 0 || files->row_ids ? "," : "", csv);

        if (err)
            return err;
    }
    return fputc('\n', csv) == EOF ? errno : 0;
}

static int print_row_id(const struct result_files *files, size_t row, FILE *csv)
{
    const int err = row_ids_print(files->row_ids, row, "", csv);

    return !err && fputc(',', csv) == EOF ? errno : err;
}

/* Values of one row, each with the character that follows it. */
static int print_values(const double *values, size_t count, bool is_double, bool ends_row,
                        FILE *csv)
{
    char text[PRINTED_TEXT_LEN];
    size_t len = 0;

    for (size_t i = 0; i < count; i++) {
        len += is_double ? double_text(values[i], text + len)
                         : float_text((float)values[i], text + len);
        text[len++] = ends_row && i + 1 == count ? '\n' : ',';
        if (i + 1 == count || len + FLOAT_TEXT_MAX > sizeof text) {
            if (fwrite_unlocked(text, 1, len, csv) < len)
                return errno;
            len = 0;
        }
    }
    return 0;
}

static int print_elements(void *context, FILE *csv)
{
    const struct result_files *files = context;
    const size_t count = elements(files), cols = files->layout.rank == 2 ? files->layout.cols : 1;
    struct matrix_file c = matrix_file_flat(files->c.fd, is_f64(files), count);
    double values[PRINTED_AT_ONCE];

    c.offset = files->c.offset;
    int err = files->column_ids ? print_header(files, csv) : 0;
    for (size_t done = 0; done < count; done += PRINTED_AT_ONCE) {
        const size_t part = count - done < PRINTED_AT_ONCE ? count - done : PRINTED_AT_ONCE;
        const size_t len = part * sizeof *values;
        const struct panel panel = {done * sizeof *values, 1, len, len};

        if (!err)
            err = matrix_file_read(&c, true, &panel, values);
        if (err)
            return err;
        if (process_stop_requested())
            return ECANCELED;
        for (size_t i = 0; !err && i < part;) {
            const size_t row_left = cols - (done + i) % cols;
            const size_t run = row_left < part - i ? row_left : part - i;

            if (files->row_ids && row_left == cols)
                err = print_row_id(files, (done + i) / cols, csv);
            if (!err)
                err = print_values(values + i, run, is_f64(files), run == row_left, csv);
            i += run;
        }
    }
    return err;
}

static int read_elements(void *context, uint64_t first, size_t count, void *out)
{
    const struct result_files *files = context;
    const size_t item = files->layout.item;

    if (process_stop_requested())
        return ECANCELED;
    return matrix_file_read_bytes(files->c.fd, out, count * item,
                                  (int64_t)(files->c.offset + first * item));
}

static int print_npz(void *context, FILE *stream)
{
    const struct result_files *files = context;
    struct npz_array arrays[1 + ID_ARRAYS_MAX] = {
        {"values.npy", files->layout, .read = read_elements}};
    size_t count = 1;

    if (files->row_ids)
        count += row_ids_arrays(files->row_ids, BLOCK_A, IDS_FOR_PARQUET, arrays + count);
    return npz_write(stream, arrays, count, context);
}

int result_files_publish(struct result_files *files, const struct input_request *output)
{
    const struct product_dir *dir = files->dir;
    const int err = files->is_packed && segments(files) == 1 ? unpack(files) : 0;

    if (err)
        return err;
    if (output_file_is_parquet(dir))
        return output_file_print_parquet(dir, output, print_npz, files);
    return output_file_is_csv(dir) ? output_file_print(dir, print_elements, files)
                                   : publish_npy(files);
}
