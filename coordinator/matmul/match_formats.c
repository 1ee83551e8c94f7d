/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/match_formats.h>

#include <cluster/runtime/process.h>
#include <coordinator/store/float_text.h>
#include <coordinator/store/npz_writer.h>

#include <assert.h>
#include <errno.h>
#include <float.h>
#include <inttypes.h>
#include <string.h>

enum { READ_AT_ONCE = 4096 /* matches */, NPZ_HEADERS_LEN = 4096 };

static const char csv_header[] = "row,index,score";
static const char csv_groups_header[] = "row,group,size";

/* Gives the matches one at a time, and reads them in batches. */
struct reader {
    struct match_result *result;
    uint64_t row_start;    /* the last one that read_row_starts has found */
    uint64_t first, count; /* of the batch */
    struct match batch[READ_AT_ONCE];
};

static inline int read_match(struct reader *reader, uint64_t idx, struct match *out)
{
    if (idx < reader->first || idx >= reader->first + reader->count) {
        const uint64_t left = reader->result->count - idx;

        if (process_stop_requested())
            return ECANCELED;
        reader->first = idx;
        reader->count = left < READ_AT_ONCE ? left : READ_AT_ONCE;
        const int err = match_store_read(reader->result->store, idx, reader->count, reader->batch);
        if (err)
            return err;
    }
    *out = reader->batch[idx - reader->first];
    return 0;
}

static void count_match(struct match_result *result, struct match match)
{
    result->matches +=
        result->form == SEARCH_GROUPS ? match.column != match.row : !match_is_vacant(match);
}

uint64_t match_formats_csv_len(const struct block *block, uint64_t count)
{
    const int line_len = snprintf(NULL, 0, "%" PRIu64 ",%" PRIu64 ",%.*g\n", block->m, block->n,
                                  DBL_DECIMAL_DIG, -DBL_MAX);

    return sizeof csv_header + count * (uint64_t)line_len;
}

uint64_t match_formats_npz_len(const struct block *block, uint64_t count)
{
    const uint64_t row_starts = block->search.top > 0 ? 0 : block->m + 1;

    return NPZ_HEADERS_LEN + (count + row_starts) * sizeof(int64_t) + count * sizeof(double);
}

static int print_header(const struct match_result *result, FILE *stream)
{
    const bool has_groups = result->form == SEARCH_GROUPS;
    const char *second_id = has_groups ? ",group_id" : ",index_id";
    const int len =
        fprintf(stream, "%s%s%s\n", has_groups ? csv_groups_header : csv_header,
                result->ids[BLOCK_A] ? ",row_id" : "", result->ids[BLOCK_B] ? second_id : "");

    return len < 0 ? errno : 0;
}

static int print_match(const struct match_result *result, struct match match, FILE *stream)
{
    const uint32_t rows[] = {match.row, match.column};
    char text[3 * FLOAT_TEXT_MAX];
    size_t len = 0;

    for (size_t i = 0; i < 2; i++) {
        len += index_text(rows[i], text + len);
        text[len++] = ',';
    }
    len += double_text(match.score, text + len);
    if (fwrite_unlocked(text, 1, len, stream) < len)
        return errno;
    for (size_t i = 0; i < 2; i++) {
        const int err = result->ids[i] ? row_ids_print(result->ids[i], rows[i], ",", stream) : 0;

        if (err)
            return err;
    }
    return putc_unlocked('\n', stream) == EOF ? errno : 0;
}

int match_formats_write_csv(struct match_result *result, FILE *stream)
{
    struct reader reader = {.result = result};
    struct match match;
    int err = print_header(result, stream);

    for (uint64_t i = 0; !err && i < result->count; i++) {
        err = read_match(&reader, i, &match);
        if (err)
            break;
        count_match(result, match);
        if (!match_is_vacant(match))
            err = print_match(result, match, stream);
    }
    return err;
}

static int read_indices(void *context, uint64_t first, size_t count, void *out)
{
    struct reader *reader = context;
    int64_t *indices = out;
    struct match match;

    for (size_t i = 0; i < count; i++) {
        const int err = read_match(reader, first + i, &match);

        if (err)
            return err;
        count_match(reader->result, match);
        indices[i] = match_index(match);
    }
    return 0;
}

static int read_scores(void *reader, uint64_t first, size_t count, void *out)
{
    double *scores = out;
    struct match match;

    for (size_t i = 0; i < count; i++) {
        const int err = read_match(reader, first + i, &match);

        if (err)
            return err;
        scores[i] = match.score;
    }
    return 0;
}

static int read_sizes(void *reader, uint64_t first, size_t count, void *out)
{
    int64_t *sizes = out;
    struct match match;

    for (size_t i = 0; i < count; i++) {
        const int err = read_match(reader, first + i, &match);

        if (err)
            return err;
        sizes[i] = (int64_t)match.score;
    }
    return 0;
}

/* CSR's indptr: for each row, and for one after the last, the number of matches before it. */
static int read_row_starts(void *context, uint64_t first, size_t count, void *out)
{
    struct reader *reader = context;
    int64_t *starts = out;
    struct match match;

    for (size_t i = 0; i < count; i++) {
        for (; reader->row_start < reader->result->count; reader->row_start++) {
            const int err = read_match(reader, reader->row_start, &match);

            if (err)
                return err;
            if (match.row >= first + i)
                break;
        }
        starts[i] = (int64_t)reader->row_start;
    }
    return 0;
}

/* Of int64 or float64. */
static struct nn_npy_layout matrix_of(char kind, size_t rows, size_t cols)
{
    return (struct nn_npy_layout){.rows = rows, .cols = cols, .rank = 2, .kind = kind, .item = 8};
}

static struct nn_npy_layout vector_of(char kind, size_t count)
{
    return (struct nn_npy_layout){.rows = 1, .cols = count, .rank = 1, .kind = kind, .item = 8};
}

static int write_with_ids(FILE *stream, const struct npz_array *arrays, size_t count,
                          struct reader *reader)
{
    enum { RESULT_ARRAYS_MAX = 5 };
    const struct match_result *result = reader->result;
    struct npz_array all[RESULT_ARRAYS_MAX + 2 * ID_ARRAYS_MAX];

    assert(count <= RESULT_ARRAYS_MAX);
    memcpy(all, arrays, count * sizeof *arrays);
    if (result->ids[BLOCK_A])
        count += row_ids_arrays(result->ids[BLOCK_A], BLOCK_A, result->id_form, all + count);
    if (result->ids[BLOCK_B] && result->form != SEARCH_GROUPS)
        count += row_ids_arrays(result->ids[BLOCK_B], BLOCK_B, result->id_form, all + count);
    return npz_write(stream, all, count, reader);
}

int match_formats_write_npz(struct match_result *result, FILE *stream)
{
    const struct block *block = result->block;
    const uint64_t shape[] = {block->m, block->n};
    const struct npz_array dense[] = {
        {"indices.npy", matrix_of('i', block->m, block->search.top), .read = read_indices},
        {"scores.npy", matrix_of('f', block->m, block->search.top), .read = read_scores},
    };
    const struct npz_array sparse[] = {
        {"indices.npy", vector_of('i', result->count), .read = read_indices},
        {"indptr.npy", vector_of('i', block->m + 1), .read = read_row_starts},
        {"format.npy",
         {.rows = 1, .cols = 1, .kind = 'S', .item = strlen("csr")},
         .elements = "csr"},
        {"shape.npy", vector_of('i', 2), .elements = shape},
        {"data.npy", vector_of('f', result->count), .read = read_scores},
    };
    const struct npz_array groups[] = {
        {"groups.npy", vector_of('i', block->m), .read = read_indices},
        {"sizes.npy", vector_of('i', block->m), .read = read_sizes},
    };
    struct reader reader = {.result = result};

    if (result->form == SEARCH_GROUPS)
        return write_with_ids(stream, groups, sizeof groups / sizeof *groups, &reader);
    if (block->search.top > 0)
        return write_with_ids(stream, dense, sizeof dense / sizeof *dense, &reader);
    return write_with_ids(stream, sparse, sizeof sparse / sizeof *sparse, &reader);
}
