/* SPDX-License-Identifier: MIT */
/*
 * Samples as they stand in their file: numbers, and the answer, a label or more numbers.
 *
 * DESIGN: the values stay where they are, in the file that is mapped or in one block of memory; a
 * sample is put together with its answer only when it travels.  A bitmap says which samples are
 * here: a node holds only those of the leaves it was given.  Its words are atomic, so one thread
 * may put new samples while another gathers from those that are present already.
 */
#include "dataset.h"

#include "../base/hash.h"
#include "nn/data.h"
#include "nn/internal/shared_gather.h"
#include "nn/mapping.h"
#include "packed.h"

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { ANSWER_BYTES = 4, WORD_BITS = 64, BYTE_VALUES = 256, SIDE_BY_SIDE = NN_GATHER_GROUP };

/* The floats of a sample that are converted at a time, which keeps a group's in the L1 cache. */
enum { FLOATS_AT_ONCE = 256 };
enum { QUAD = 4, CACHE_LINE_LEN = 64 };

static_assert((int)CHECKED_PIECE_LEN <= VIEW_VALUES_MAX, "a view takes a piece of bytes");
static_assert(sizeof(uint32_t) == ANSWER_BYTES, "a label");
static_assert(sizeof(float) == ANSWER_BYTES, "a target");
static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "labels and floats travel as they lie");

size_t dataset_item(enum nn_element element)
{
    return element == NN_U8 ? sizeof(uint8_t) : sizeof(float);
}

struct nn_dataset *dataset_new(void)
{
    return calloc(1, sizeof(struct nn_dataset));
}

int dataset_take_memory(struct nn_dataset *data)
{
    size_t item = dataset_item(data->element);

    if (data->count > SIZE_MAX / 2 / item / data->inputs)
        return NN_ENOMEM;
    data->contents.len = (size_t)data->count * data->inputs * item;
    data->contents.at = data->values = calloc(1, data->contents.len);
    return data->values ? dataset_take_answers(data) : NN_ENOMEM;
}

bool dataset_add_file(struct nn_dataset *data, const char *name)
{
    const size_t start = data->file_names.len;

    nn_buffer_add(&data->file_names, name, strlen(name) + 1);
    nn_buffer_add(&data->file_starts, &start, sizeof start);
    return !data->file_names.failed && !data->file_starts.failed;
}

void dataset_forget_files(struct nn_dataset *data)
{
    nn_buffer_close(&data->file_names);
    nn_buffer_close(&data->file_starts);
}

uint32_t dataset_answers(const struct nn_dataset *data)
{
    return data->targets > 0 ? data->targets : 1;
}

static size_t answer_len(const struct nn_dataset *data)
{
    return (size_t)dataset_answers(data) * ANSWER_BYTES;
}

int dataset_take_answers(struct nn_dataset *data)
{
    free(data->answers);
    data->answers = calloc((size_t)data->count, answer_len(data));
    return data->answers ? NN_OK : NN_ENOMEM;
}

static size_t values_len(const struct nn_dataset *data)
{
    return data->inputs * dataset_item(data->element);
}

/* Bytes of one value where it lies. */
static size_t stored_item(const struct nn_dataset *data)
{
    return dataset_item(data->view.widens ? NN_U8 : data->element);
}

static uint8_t *values_of(const struct nn_dataset *data, uint64_t id)
{
    assert(id < data->count);
    const uint64_t row = data->view.rows ? data->view.rows[id] : id;

    return data->values + (size_t)row * data->inputs * stored_item(data);
}

/* The values of the piece that begins with the value `first`. */
static size_t piece_inputs(const struct nn_dataset *data, size_t first)
{
    const size_t left = data->inputs - first, most = CHECKED_PIECE_LEN / stored_item(data);

    return left < most ? left : most;
}

/* Copies a sample through the view, and returns the checksum of the stored bytes that it used. */
static uint64_t read_mapped(const struct nn_dataset *data, uint64_t id, uint8_t *to)
{
    const uint8_t *stored = values_of(data, id);
    const size_t item = stored_item(data);
    uint8_t copy[CHECKED_PIECE_LEN];
    uint64_t hash = 0;

    for (struct view_part part = {copy, 0, 0}; part.first < data->inputs;
         part.first += part.count) {
        part.count = piece_inputs(data, part.first);
        memcpy(copy, stored + part.first * item, part.count * item);
        hash = checked_rows_hash(hash, copy, part.count * item);
        view_apply(&data->view, part, dataset_item(data->element), to);
    }
    return hash;
}

int dataset_share_mapping(struct nn_dataset *data, struct nn_dataset *other)
{
    assert(data->contents.mapped);
    assert(!data->sharers);
    data->sharers = malloc(sizeof *data->sharers);
    if (!data->sharers)
        return NN_ENOMEM;
    *data->sharers = 2;
    other->sharers = data->sharers;
    other->contents = data->contents;
    other->values = data->values;
    return data->view.places ? view_transpose(&other->view, data->inputs, data->view.channels)
                             : NN_OK;
}

static void release_values(struct nn_dataset *data)
{
    if (!data->sharers || --*data->sharers == 0) {
        file_unload(&data->contents);
        free(data->sharers);
    }
    data->sharers = NULL;
    view_close(&data->view);
    checked_rows_close(data->checked);
    data->checked = NULL;
}

static int hash_samples(struct nn_dataset *data, bool has_checksums, struct hash_stream *stream,
                        uint64_t *bad)
{
    void *sample = malloc(values_len(data));
    int err = sample ? NN_OK : NN_ENOMEM;

    for (uint64_t id = 0; !err && id < data->count; id++) {
        const uint64_t hash = read_mapped(data, id, sample);

        hash_stream_add(stream, sample, values_len(data));
        if (!has_checksums)
            checked_rows_set(data->checked, id, hash);
        if (!checked_rows_verify(data->checked, id, hash)) {
            err = NN_EIO;
        } else if (data->view.means && !nn_all_finite(sample, data->inputs)) {
            *bad = id;
            err = NN_EFORMAT;
        }
    }
    free(sample);
    return err;
}

int dataset_seal(struct nn_dataset *data, const char *path, uint64_t *bad)
{
    const bool has_checksums = data->checked != NULL;

    if (!data->contents.mapped)
        return NN_OK;
    if (!has_checksums)
        data->checked = checked_rows_open(path, (size_t)data->count);
    struct hash_stream *stream = data->checked ? hash_stream_open() : NULL;
    if (!stream)
        return NN_ENOMEM;
    const int err = hash_samples(data, has_checksums, stream, bad);
    data->sealed = hash_stream_close(stream);
    return err;
}

bool nn_dataset_is_mapped(const struct nn_dataset *data)
{
    return data->contents.mapped;
}

/* false: the sample has changed in its file. */
static bool copy_values(const struct nn_dataset *data, uint64_t id, uint8_t *to)
{
    if (!data->contents.mapped) {
        memcpy(to, values_of(data, id), values_len(data));
        return true;
    }
    const uint64_t hash = read_mapped(data, id, to);

    return !data->checked || checked_rows_verify(data->checked, id, hash);
}

bool dataset_read_floats(const struct nn_dataset *data, uint64_t id, float *out)
{
    const uint8_t *bytes = (uint8_t *)out;

    if (!copy_values(data, id, (uint8_t *)out))
        return false;
    for (size_t i = data->inputs; data->element == NN_U8 && i-- > 0;) /* in place, from the end */
        out[i] = bytes[i];
    return true;
}

int dataset_make_writable(struct nn_dataset *data, enum nn_element element)
{
    const size_t sample_len = data->inputs * dataset_item(element);
    const size_t len = (size_t)data->count * sample_len;

    assert(element == data->element || element == NN_F32);
    if (element == data->element && !data->contents.mapped && dataset_is_aligned(data))
        return NN_OK;
    void *values = malloc(len);
    if (!values)
        return NN_ENOMEM;
    for (uint64_t id = 0; id < data->count; id++) {
        void *sample = (uint8_t *)values + id * sample_len;
        const bool is_intact = element == NN_F32 ? dataset_read_floats(data, id, sample)
                                                 : copy_values(data, id, sample);

        if (!is_intact) {
            free(values);
            return NN_EIO;
        }
    }
    release_values(data);
    data->contents = (struct file_bytes){.at = values, .len = len};
    data->values = values;
    data->element = element;
    return NN_OK;
}

size_t nn_sample_bytes(size_t inputs, enum nn_element element, uint32_t targets)
{
    return inputs * dataset_item(element) + (size_t)(targets > 0 ? targets : 1) * ANSWER_BYTES;
}

static int open_empty(struct nn_dataset **out, uint64_t count, size_t sample_bytes,
                      enum nn_element element, uint32_t targets)
{
    struct nn_dataset *data;
    size_t item = dataset_item(element), answer = nn_sample_bytes(0, element, targets);
    int err;

    if (count == 0 || sample_bytes <= answer || (sample_bytes - answer) % item != 0)
        return NN_EINVAL;
    data = dataset_new();
    if (!data)
        return NN_ENOMEM;
    data->targets = targets;
    data->count = count;
    data->inputs = (sample_bytes - answer) / item;
    data->element = element;
    err = dataset_take_memory(data);
    if (!err) {
        data->present = calloc((size_t)((count - 1) / WORD_BITS + 1), sizeof *data->present);
        err = data->present ? NN_OK : NN_ENOMEM;
    }
    if (err)
        nn_dataset_free(data);
    else
        *out = data;
    return err;
}

int nn_dataset_open(struct nn_dataset **out, uint64_t count, size_t sample_bytes,
                    enum nn_element element, uint32_t targets)
{
    return element == NN_PACKED ? NN_EINVAL
                                : open_empty(out, count, sample_bytes, element, targets);
}

int nn_dataset_open_packed(struct nn_dataset **out, uint64_t count, size_t sample_bytes,
                           size_t inputs, uint32_t targets)
{
    const int err =
        inputs > 0 ? open_empty(out, count, sample_bytes, NN_PACKED, targets) : NN_EINVAL;

    if (!err)
        (*out)->expanded = inputs;
    return err;
}

void nn_dataset_free(struct nn_dataset *data)
{
    if (!data)
        return;
    release_values(data);
    free(data->answers);
    free(data->present);
    free(data->unencoded);
    dataset_forget_files(data);
    free(data);
}

uint64_t nn_dataset_count(const struct nn_dataset *data)
{
    return data->count;
}

size_t nn_dataset_inputs(const struct nn_dataset *data)
{
    return data->element == NN_PACKED ? data->expanded : data->inputs;
}

uint32_t nn_dataset_shape(const struct nn_dataset *data, const size_t **sizes)
{
    *sizes = data->shape;
    return data->rank;
}

const char *nn_dataset_file(const struct nn_dataset *data, uint64_t id)
{
    const size_t *starts = data->file_starts.bytes;

    if (id >= data->file_starts.len / sizeof *starts)
        return NULL;
    return buffer_text(&data->file_names) + starts[id];
}

enum nn_element nn_dataset_element(const struct nn_dataset *data)
{
    return data->element;
}

uint32_t nn_dataset_targets(const struct nn_dataset *data)
{
    return data->targets;
}

size_t nn_dataset_sample_bytes(const struct nn_dataset *data)
{
    return nn_sample_bytes(data->inputs, data->element, data->targets);
}

struct nn_digest nn_dataset_digest(const struct nn_dataset *data)
{
    struct {
        uint64_t count, inputs, kind;
        struct nn_digest values, answers;
    } all = {
        data->count, data->inputs, data->element | (uint64_t)data->targets << 32, {{0}}, {{0}}};

    for (uint64_t id = 0; id < data->count; id++)
        assert(nn_dataset_has(data, id));
    all.values = data->checked ? data->sealed
                               : nn_hash128(data->values, (size_t)data->count * values_len(data));
    all.answers = nn_hash128(data->answers, (size_t)data->count * answer_len(data));
    return nn_hash128(&all, sizeof all);
}

static uint8_t *answer_of(const struct nn_dataset *data, uint64_t id)
{
    return data->answers + (size_t)id * answer_len(data);
}

bool nn_dataset_has(const struct nn_dataset *data, uint64_t id)
{
    return id < data->count &&
           (!data->present || (data->present[id / WORD_BITS] >> (id % WORD_BITS) & 1) != 0);
}

bool nn_dataset_get(const struct nn_dataset *data, uint64_t id, uint8_t *sample)
{
    size_t len = data->inputs * dataset_item(data->element);

    if (!nn_dataset_has(data, id) || !copy_values(data, id, sample))
        return false;
    memcpy(sample + len, answer_of(data, id), answer_len(data));
    return true;
}

void nn_dataset_put(struct nn_dataset *data, uint64_t id, const uint8_t *sample)
{
    size_t len = data->inputs * dataset_item(data->element);

    /* What is held may be being read. */
    if (nn_dataset_has(data, id))
        return;
    memcpy(values_of(data, id), sample, len);
    memcpy(answer_of(data, id), sample + len, answer_len(data));
    data->present[id / WORD_BITS] |= UINT64_C(1) << (id % WORD_BITS);
}

struct gather {
    const struct nn_normalize *normalize;
    float table[BYTE_VALUES]; /* of bytes, normalized */
    const uint8_t *from[SIDE_BY_SIDE];
    uint8_t copies[SIDE_BY_SIDE][CHECKED_PIECE_LEN];
};

static bool fill_table(float table[BYTE_VALUES], const struct nn_normalize *normalize)
{
    for (int byte = 0; byte < BYTE_VALUES; byte++) {
        table[byte] = dataset_normalized(normalize, byte);
        if (!isfinite(table[byte]))
            return false;
    }
    return true;
}

bool nn_normalize_ok(const struct nn_normalize *normalize)
{
    float table[BYTE_VALUES];

    return fill_table(table, normalize);
}

/* The same stored values of some samples, which begin at gather->from. */
struct piece {
    size_t first, inputs;
    size_t samples;
    float *x; /* the column of the first sample in (inputs, count) */
    size_t count;
};

static float *row_of(const struct nn_dataset *data, const struct piece *piece, size_t j)
{
    return piece->x + view_place(&data->view, piece->first + j) * piece->count;
}

typedef float quad __attribute__((vector_size(QUAD * sizeof(float))));

/* Transposes four floats of four samples, which begin at byte `at` of each, into four rows. */
static void transpose_quads(const uint8_t *const from[QUAD], size_t at, float *const to[QUAD],
                            size_t column)
{
    quad in[QUAD];

    for (size_t i = 0; i < QUAD; i++)
        memcpy(&in[i], from[i] + at, sizeof(quad));
    const quad low[] = {{in[0][0], in[1][0], in[0][1], in[1][1]},
                        {in[2][0], in[3][0], in[2][1], in[3][1]}};
    const quad high[] = {{in[0][2], in[1][2], in[0][3], in[1][3]},
                         {in[2][2], in[3][2], in[2][3], in[3][3]}};
    const quad out[QUAD] = {{low[0][0], low[0][1], low[1][0], low[1][1]},
                            {low[0][2], low[0][3], low[1][2], low[1][3]},
                            {high[0][0], high[0][1], high[1][0], high[1][1]},
                            {high[0][2], high[0][3], high[1][2], high[1][3]}};

    for (size_t j = 0; j < QUAD; j++)
        memcpy(to[j] + column, &out[j], sizeof(quad));
}

/* Copies finished floats, which need not be aligned, into their rows. */
static void scatter_floats(const struct nn_dataset *data, const uint8_t *const from[SIDE_BY_SIDE],
                           struct piece piece)
{
    size_t done = 0;

    for (; piece.samples == SIDE_BY_SIDE && done + QUAD <= piece.inputs; done += QUAD) {
        float *to[QUAD];

        for (size_t j = 0; j < QUAD; j++)
            to[j] = row_of(data, &piece, done + j);
        for (size_t i = 0; i < SIDE_BY_SIDE; i += QUAD)
            transpose_quads(from + i, done * sizeof(float), to, i);
    }
    for (; done < piece.inputs; done++) {
        float *to = row_of(data, &piece, done);

        for (size_t i = 0; i < piece.samples; i++)
            memcpy(&to[i], from[i] + done * sizeof(float), sizeof(float));
    }
}

static void gather_floats(const struct nn_dataset *data, const struct gather *gather,
                          const struct piece *piece)
{
    const bool normalizes = !dataset_is_identity(gather->normalize);
    float values[SIDE_BY_SIDE][FLOATS_AT_ONCE];
    const uint8_t *finished[SIDE_BY_SIDE];
    struct piece part = *piece;

    if (!normalizes && !data->view.means) {
        scatter_floats(data, gather->from, part);
        return;
    }
    for (size_t done = 0; done < piece->inputs; done += part.inputs) {
        const size_t left = piece->inputs - done;

        part.first = piece->first + done;
        part.inputs = left < FLOATS_AT_ONCE ? left : FLOATS_AT_ONCE;
        for (size_t i = 0; i < part.samples; i++) {
            const uint8_t *stored = gather->from[i] + done * stored_item(data);

            view_floats(&data->view, (struct view_part){stored, part.first, part.inputs},
                        values[i]);
            for (size_t j = 0; normalizes && j < part.inputs; j++)
                values[i][j] = dataset_normalized(gather->normalize, (double)values[i][j]);
            finished[i] = (const uint8_t *)values[i];
        }
        scatter_floats(data, finished, part);
    }
}

/* A full group of samples takes one load for eight values of each. */
static void gather_bytes(const struct nn_dataset *data, const struct gather *gather,
                         const struct piece *piece)
{
    uint64_t words[SIDE_BY_SIDE];
    size_t done = 0;

    for (; piece->samples == SIDE_BY_SIDE && done + sizeof *words <= piece->inputs;
         done += sizeof *words) {
        for (size_t i = 0; i < SIDE_BY_SIDE; i++)
            memcpy(&words[i], gather->from[i] + done, sizeof *words);
        for (size_t j = done; j < done + sizeof *words; j++) {
            float *to = row_of(data, piece, j);

            for (size_t i = 0; i < SIDE_BY_SIDE; i++) {
                to[i] = gather->table[words[i] & 0xff];
                words[i] >>= 8;
            }
        }
    }
    for (; done < piece->inputs; done++) {
        float *to = row_of(data, piece, done);

        for (size_t i = 0; i < piece->samples; i++)
            to[i] = gather->table[gather->from[i][done]];
    }
}

/* Copies a sample's piece, and meanwhile fetches as many bytes from `next` into the cache. */
static void copy_piece(uint8_t *to, const uint8_t *from, size_t len, const uint8_t *next)
{
    size_t at = 0;

    for (; at + CACHE_LINE_LEN <= len; at += CACHE_LINE_LEN) {
        __builtin_prefetch(next + at);
        memcpy(to + at, from + at, CACHE_LINE_LEN);
    }
    memcpy(to + at, from + at, len - at);
}

/* Fills the columns of the piece's samples.  Mapped values are copied piece by piece, so that the
 * bytes that are checked are those that are used.  false: one has changed. */
static bool gather_samples(const struct nn_dataset *data, struct gather *gather,
                           const uint64_t *ids, struct piece piece)
{
    const size_t item = stored_item(data);
    uint64_t hashes[SIDE_BY_SIDE] = {0};

    for (piece.first = 0; piece.first < data->inputs; piece.first += piece.inputs) {
        piece.inputs = piece_inputs(data, piece.first);
        for (size_t i = 0; i < piece.samples; i++)
            gather->from[i] = values_of(data, ids[i]) + piece.first * item;
        for (size_t i = 0; data->checked && i < piece.samples; i++) {
            const uint8_t *next = gather->from[i + 1 < piece.samples ? i + 1 : i];

            copy_piece(gather->copies[i], gather->from[i], piece.inputs * item, next);
            gather->from[i] = gather->copies[i];
            hashes[i] = checked_rows_hash(hashes[i], gather->from[i], piece.inputs * item);
        }
        (data->element == NN_U8 ? gather_bytes : gather_floats)(data, gather, &piece);
    }
    for (size_t i = 0; data->checked && i < piece.samples; i++) {
        if (!checked_rows_verify(data->checked, ids[i], hashes[i]))
            return false;
    }
    return true;
}

static struct unpacker unpacker_of(const struct nn_dataset *data, uint64_t id)
{
    return (struct unpacker){.words = values_of(data, id), .count = data->inputs};
}

/* Takes the whole groups of samples that are neither sparse nor to be normalized.  Returns the
 * first sample that is left. */
static size_t gather_packed_groups(const struct nn_dataset *data,
                                   const struct nn_normalize *normalize,
                                   const struct nn_gather *part)
{
    enum { SPARSE_INPUTS_PER_WORD = 16 };
    size_t first = part->first;

    if (normalize->scale != 1 || normalize->mean != 0 || normalize->deviation != 1 ||
        data->expanded / SPARSE_INPUTS_PER_WORD >= data->inputs)
        return first;
    for (; part->end - first >= PACKED_GROUP; first += PACKED_GROUP) {
        struct unpacker unpackers[PACKED_GROUP];

        for (size_t i = 0; i < PACKED_GROUP; i++)
            unpackers[i] = unpacker_of(data, part->ids[first + i]);
        nn_unpacker_group(unpackers, data->expanded, part->count, part->x + first);
    }
    return first;
}

/* Packed samples may come from the network, so values beyond a sample's end are dropped. */
static void gather_packed(const struct nn_dataset *data, const struct nn_normalize *normalize,
                          const struct nn_gather *part)
{
    const size_t first = gather_packed_groups(data, normalize, part);
    const float zero = dataset_normalized(normalize, 0);

    for (size_t j = 0; first < part->end && j < data->expanded; j++)
        for (size_t i = first; i < part->end; i++)
            part->x[j * part->count + i] = zero;
    for (size_t i = first; i < part->end; i++) {
        struct unpacker unpacker = unpacker_of(data, part->ids[i]);
        size_t idx;
        float value;

        while (nn_unpacker_next(&unpacker, &idx, &value) && idx < data->expanded)
            part->x[idx * part->count + i] = dataset_normalized(normalize, (double)value);
    }
}

int nn_dataset_gather_part(const struct nn_dataset *data, const struct nn_normalize *normalize,
                           const struct nn_gather *part)
{
    struct gather gather = {.normalize = normalize};
    const bool is_packed = data->element == NN_PACKED;
    const bool wants_labels = data->targets == 0 && part->labels != NULL;

    assert(!data->unencoded);
    if (!fill_table(gather.table, normalize))
        return NN_EINVAL;
    for (size_t i = part->first; i < part->end; i++) {
        if (!nn_dataset_has(data, part->ids[i]))
            return NN_EMISSING;
    }
    if (is_packed)
        gather_packed(data, normalize, part);
    for (size_t first = part->first; !is_packed && first < part->end; first += SIDE_BY_SIDE) {
        const size_t left = part->end - first;
        const struct piece piece = {.samples = left < SIDE_BY_SIDE ? left : SIDE_BY_SIDE,
                                    .x = part->x + first,
                                    .count = part->count};

        if (!gather_samples(data, &gather, part->ids + first, piece))
            return NN_EIO;
    }
    for (size_t i = part->first; wants_labels && i < part->end; i++)
        memcpy(&part->labels[i], answer_of(data, part->ids[i]), sizeof *part->labels);
    return NN_OK;
}

int nn_dataset_gather(const struct nn_dataset *data, const struct nn_normalize *normalize,
                      const uint64_t *ids, size_t count, float *x, uint32_t *labels)
{
    return nn_dataset_gather_part(
        data, normalize,
        &(struct nn_gather){.ids = ids, .count = count, .x = x, .labels = labels, .end = count});
}

void nn_dataset_gather_targets(const struct nn_dataset *data, const uint64_t *ids, size_t count,
                               float *targets)
{
    for (size_t i = 0; i < count; i++) {
        const uint8_t *from = answer_of(data, ids[i]);

        assert(nn_dataset_has(data, ids[i]));
        for (size_t j = 0; j < data->targets; j++)
            memcpy(&targets[j * count + i], from + j * ANSWER_BYTES, ANSWER_BYTES);
    }
}

uint32_t nn_dataset_label(const struct nn_dataset *data, uint64_t id)
{
    uint32_t label;

    assert(data->targets == 0);
    assert(nn_dataset_has(data, id));
    memcpy(&label, answer_of(data, id), sizeof label);
    return label;
}
