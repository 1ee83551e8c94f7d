/* SPDX-License-Identifier: MIT */
#include <node/federated/row_sketch.h>

#include <nn/internal/site_data.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum {
    PARITY_BITS = 128,
    ROUNDED_BITS = 16, /* of a float, as in bfloat16 */
    /* In a column with fewer values, or with a more common one, changes of rows often cancel. */
    DIVERSE_VALUES_MIN = 32,
    DIVERSE_ONE_IN = 8
};

/* Unrelated rows agree with the signs by this many deviations three times in a million. */
static const double agreement_min = 4.5;

static uint64_t mix(uint64_t a, uint64_t b)
{
    return nn_hash64((uint64_t[]){a, b}, 2 * sizeof a);
}

static void parity_add(struct parity *parity, uint64_t member)
{
    const uint64_t bit = member % PARITY_BITS;

    parity->count++;
    parity->checksum += member;
    parity->bits[bit / 64] ^= UINT64_C(1) << bit % 64;
}

static uint64_t signs_used(const struct row_sketch *sketch)
{
    return sketch->all.count < ROW_SKETCH_SIGNS ? sketch->all.count : ROW_SKETCH_SIGNS;
}

/* ---------- sketching ---------- */

struct census {
    uint64_t *rows; /* their hashes, in which the lowest bit marks a test row */
    size_t count;
    struct column_census {
        uint32_t seen[1 << ROUNDED_BITS]; /* by rounded value */
        uint32_t distinct, most;
    } * columns; /* (ROW_SKETCH_COLUMNS) */
};

static void add_cell(struct parity *parity, struct column_census *column, float value)
{
    enum { DROPPED_BITS = 32 - ROUNDED_BITS };
    uint32_t bits;

    memcpy(&bits, &value, sizeof bits);
    const uint32_t rounded = (bits + (1u << (DROPPED_BITS - 1))) >> DROPPED_BITS;
    const uint32_t occurrence = ++column->seen[rounded];

    column->distinct += occurrence == 1;
    column->most = occurrence > column->most ? occurrence : column->most;
    parity_add(parity, mix(rounded, occurrence));
}

static int add_set(struct row_sketch *sketch, struct census *census, const struct nn_dataset *data,
                   bool is_test)
{
    const size_t width = nn_site_row_width(data);
    float *row = calloc(width, sizeof *row);
    int err = row ? 0 : NN_ENOMEM;

    for (uint64_t id = 0; err == 0 && id < nn_dataset_count(data); id++) {
        err = nn_site_row(data, id, row) ? 0 : NN_EIO;
        for (size_t i = 0; i < width; i++) /* there is one NaN, and no -0 */
            row[i] = isnan(row[i]) ? NAN : row[i] + 0.0f;
        for (size_t i = 0; i < width && i < ROW_SKETCH_COLUMNS; i++)
            add_cell(&sketch->columns[i], &census->columns[i], row[i]);
        census->rows[census->count++] = nn_hash64(row, width * sizeof *row) << 1 | is_test;
    }
    free(row);
    return err;
}

static int compare_hashes(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

    return (a > b) - (a < b);
}

static void vote(int64_t votes[ROW_SKETCH_SIGNS], uint64_t member)
{
    for (size_t word = 0; word < ROW_SKETCH_SIGNS / 64; word++) {
        const uint64_t bits = mix(member, word);

        for (size_t i = 0; i < 64; i++)
            votes[64 * word + i] += 2 * (int64_t)(bits >> i & 1) - 1;
    }
}

static void add_rows(struct sketched_rows *out, struct census *census)
{
    struct row_sketch *sketch = &out->sketch;
    uint64_t occurrence = 0;

    qsort(census->rows, census->count, sizeof *census->rows, compare_hashes);
    for (size_t i = 0; i < census->count; i++) {
        const uint64_t hash = census->rows[i] >> 1;

        occurrence = i > 0 && census->rows[i - 1] >> 1 == hash ? occurrence + 1 : 0;
        const uint64_t member = mix(hash, occurrence);

        parity_add(&sketch->all, member);
        if (census->rows[i] % 2 == 0)
            parity_add(&sketch->train, member);
        vote(out->votes, member);
    }
    for (size_t i = 0; i < signs_used(sketch); i++)
        sketch->signs[i / 64] |= (uint64_t)(out->votes[i] > 0) << i % 64;
}

static uint64_t form_of(const struct nn_dataset *data, const struct nn_schema *schema)
{
    uint64_t form = mix(nn_site_row_width(data), nn_dataset_inputs(data));
    struct nn_feature feature;

    for (size_t at = 0; nn_schema_next_feature(schema, &at, &feature);)
        form = mix(form, nn_hash64(feature.name, strlen(feature.name)));
    for (size_t i = 0; nn_schema_target(schema, i); i++)
        form =
            mix(form, nn_hash64(nn_schema_target(schema, i), strlen(nn_schema_target(schema, i))));
    return mix(form, nn_schema_classes(schema));
}

int row_sketch_make(struct sketched_rows *out, const struct nn_dataset *train,
                    const struct nn_dataset *test, const struct nn_schema *schema)
{
    const uint64_t count = nn_dataset_count(train) + (test ? nn_dataset_count(test) : 0);
    struct census census = {.rows = calloc((size_t)count, sizeof *census.rows),
                            .columns = calloc(ROW_SKETCH_COLUMNS, sizeof *census.columns)};

    *out = (struct sketched_rows){.sketch.form = form_of(train, schema)};
    int err =
        census.rows && census.columns ? add_set(&out->sketch, &census, train, false) : NN_ENOMEM;

    if (err == 0 && test)
        err = add_set(&out->sketch, &census, test, true);
    if (err == 0)
        add_rows(out, &census);
    for (size_t i = 0; err == 0 && i < ROW_SKETCH_COLUMNS; i++) {
        const struct column_census *column = &census.columns[i];

        if (column->distinct < DIVERSE_VALUES_MIN || column->most > count / DIVERSE_ONE_IN)
            out->sketch.columns[i] = (struct parity){.count = 0};
    }
    free(census.rows);
    free(census.columns);
    return err;
}

/* ---------- comparing ---------- */

static uint64_t count_gap(const struct parity *a, const struct parity *b)
{
    return a->count > b->count ? a->count - b->count : b->count - a->count;
}

/* At most the number of members that are in only one of the sets; 0 only if they are the same. */
static uint64_t difference(const struct parity *a, const struct parity *b)
{
    const uint64_t flipped = (uint64_t)__builtin_popcountll(a->bits[0] ^ b->bits[0]) +
                             (uint64_t)__builtin_popcountll(a->bits[1] ^ b->bits[1]);
    const uint64_t known = flipped > count_gap(a, b) ? flipped : count_gap(a, b);

    return known > 0 ? known : a->checksum != b->checksum;
}

/* Two tiny sets also differ by few members if they share none. */
static bool is_within(const struct parity *a, const struct parity *b, uint64_t limit)
{
    return difference(a, b) < limit && 2 * difference(a, b) < a->count + b->count;
}

static bool is_close(const struct parity *a, const struct parity *b, uint64_t limit)
{
    return difference(a, b) > 0 && is_within(a, b, limit);
}

static struct parity test_rows_of(const struct row_sketch *sketch)
{
    const struct parity *all = &sketch->all, *train = &sketch->train;

    return (struct parity){all->count - train->count,
                           all->checksum - train->checksum,
                           {all->bits[0] ^ train->bits[0], all->bits[1] ^ train->bits[1]}};
}

static bool shares_rows(const struct sketched_rows *rows, const struct row_sketch *earlier)
{
    double agreement = 0, variance = 0;

    for (size_t i = 0; i < signs_used(earlier); i++) {
        const double votes = (double)rows->votes[i];

        agreement += earlier->signs[i / 64] >> i % 64 & 1 ? votes : -votes;
        variance += votes * votes;
    }
    return agreement > agreement_min * sqrt(variance) ||
           is_within(&rows->sketch.all, &earlier->all, ROW_SKETCH_DIFFERENCE_MIN);
}

/* Columns may have been renamed or moved, so each is compared with all.  One of many may match by
 * itself, as a column of dates does, so half of them must. */
static struct row_comparison compare_columns(const struct row_sketch *now,
                                             const struct row_sketch *earlier, uint64_t limit)
{
    size_t count = 0, earlier_count = 0, matched = 0;
    bool has_close = false;

    for (size_t i = 0; i < ROW_SKETCH_COLUMNS; i++) {
        const struct parity *column = &now->columns[i], *nearest = &earlier->columns[0];

        count += column->count > 0;
        earlier_count += earlier->columns[i].count > 0;
        for (size_t k = 1; k < ROW_SKETCH_COLUMNS; k++) {
            if (difference(column, &earlier->columns[k]) < difference(column, nearest))
                nearest = &earlier->columns[k];
        }
        matched += is_within(column, nearest, limit);
        has_close |= is_close(column, nearest, limit);
    }
    const bool is_related =
        matched > 0 && 2 * matched >= (count < earlier_count ? count : earlier_count);

    return (struct row_comparison){.is_related = is_related, .is_close = is_related && has_close};
}

struct row_comparison row_sketch_compare(const struct sketched_rows *rows,
                                         const struct row_sketch *earlier)
{
    enum { LIMIT = ROW_SKETCH_DIFFERENCE_MIN };
    const struct row_sketch *now = &rows->sketch;
    const struct parity test = test_rows_of(now), earlier_test = test_rows_of(earlier);
    const bool has_shared_rows = shares_rows(rows, earlier);
    /* Changes of many rows partly cancel in a column, so there it only counts if it is far less. */
    struct row_comparison result =
        compare_columns(now, earlier, has_shared_rows ? LIMIT / 2 : LIMIT);

    result.is_related |= has_shared_rows;
    result.is_close |=
        is_close(&now->all, &earlier->all, LIMIT) || is_close(&now->train, &earlier->train, LIMIT);
    result.is_test_close = is_close(&test, &earlier_test, LIMIT);
    result.may_be_close = !result.is_related && now->form != earlier->form &&
                          now->all.count != earlier->all.count &&
                          count_gap(&now->all, &earlier->all) < LIMIT;
    return result;
}
