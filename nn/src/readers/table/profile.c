/* SPDX-License-Identifier: MIT */
/*
 * Guesses what the columns of a table are.  Only suggestions and refusals depend on it, never a
 * trained model.
 * Every row counts: in a sample, a recurring key looks unique and a rare value is absent.
 */
#include "profile.h"

#include "centering.h"
#include "hints.h"
#include "selection.h"
#include "spellings.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    INTEGERS_COUNTED = NN_CLASSES_MAX + 1,
    ROWS_SAMPLED = 1024,
    SLOTS_MIN = 64,
    IDENTIFIER_ROWS = 10, /* with fewer, any column may be unique */
    LETTERED_ROWS_MIN = 4,
    KEY_SMALLEST = 1000,
    YEAR_MIN = 1500,
    YEAR_MAX = 2200
};

/* Few amounts that recur have eleven digits or more, and nearly the same length in every row. */
static const float long_code_min = 1e10f, long_code_ratio_max = 100;

/* The Unix times of 2001 to 2039, in seconds. */
static const float unix_time_min = 1e9f, unix_time_max = 2.2e9f;

/* ---------- counting distinct values ---------- */

/* A hash set with linear probing, at most half full.  Zeroed, it is empty. */
struct key_set {
    uint32_t *slots; /* 0: free */
    size_t capacity; /* a power of two */
    size_t count;
    bool has_zero;
};

static uint32_t *find_slot(const struct key_set *set, uint32_t key)
{
    const size_t mask = set->capacity - 1;
    size_t idx = (size_t)(key * UINT64_C(0x9e3779b97f4a7c15) >> 32) & mask;

    while (set->slots[idx] != 0 && set->slots[idx] != key)
        idx = (idx + 1) & mask;
    return &set->slots[idx];
}

static bool grow(struct key_set *set)
{
    struct key_set larger = *set;

    larger.capacity = set->capacity > 0 ? 2 * set->capacity : SLOTS_MIN;
    larger.slots = calloc(larger.capacity, sizeof *larger.slots);
    if (!larger.slots)
        return false;
    for (size_t i = 0; i < set->capacity; i++) {
        if (set->slots[i] != 0)
            *find_slot(&larger, set->slots[i]) = set->slots[i];
    }
    free(set->slots);
    *set = larger;
    return true;
}

/* Without memory the key is not added, and the count remains a lower bound. */
static void add_key(struct key_set *set, uint32_t key)
{
    if (key == 0) {
        set->count += !set->has_zero;
        set->has_zero = true;
    } else if (2 * set->count < set->capacity || grow(set)) {
        uint32_t *slot = find_slot(set, key);

        set->count += *slot == 0;
        *slot = key;
    }
}

static uint32_t key_of(float value)
{
    uint32_t bits = 0; /* also for -0 */

    if (value != 0)
        memcpy(&bits, &value, sizeof bits);
    return bits;
}

/* Counts the distinct texts of a numeric column, up to `limit`. */
static size_t count_spellings(const struct frame *frame, size_t idx, size_t limit)
{
    struct frame_walk walk = nn_frame_walk(frame);
    struct key_set seen = {.count = 0};

    while (seen.count < limit && nn_frame_step(&walk)) {
        if (isnan(frame->cells[walk.row * frame->width + idx]))
            continue;
        const struct cell cell = nn_frame_cell(frame, &walk.record, idx);
        add_key(&seen, (uint32_t)nn_hash64(cell.at, cell.len));
    }
    nn_record_close(&walk.record);
    free(seen.slots);
    return seen.count;
}

/* ---------- columns ---------- */

/* Of a column with fractions, only `distinct` is known. */
struct number_counts {
    struct {
        float low, high;
    } range;
    size_t count, distinct;
    size_t rounded; /* numbers of a size at which a float stands for several integers */
    bool are_whole;
    bool count_rows; /* each is one more than the one above it */
};

/* Stops counting distinct integers at `limit`. */
static struct number_counts scan_numbers(const struct frame *frame, size_t idx, size_t limit)
{
    struct number_counts out = {
        .range = {INFINITY, -INFINITY}, .are_whole = true, .count_rows = true};
    const double first = (double)frame->cells[idx];
    struct key_set seen = {.count = 0};

    for (size_t row = 0; row < frame->rows; row++) {
        const float value = frame->cells[row * frame->width + idx];

        out.count_rows = out.count_rows && value == (float)(first + (double)row);
        if (isnan(value))
            continue;
        out.count++;
        out.rounded += fabsf(value) >= HINTS_ROUNDED_MIN;
        out.range.low = value < out.range.low ? value : out.range.low;
        out.range.high = value > out.range.high ? value : out.range.high;
        out.are_whole = out.are_whole && value == floorf(value);
        if (seen.count < (out.are_whole ? limit : HINTS_FRACTIONS_COUNTED))
            add_key(&seen, key_of(value));
        else if (!out.are_whole)
            break;
    }
    out.distinct = seen.count;
    free(seen.slots);
    return out;
}

/* "id", "user_id", "PassengerId", but not "acid". */
static bool is_key_name(const char *name)
{
    const size_t len = strlen(name);

    if (nn_cell_is_in(nn_cell_of(name),
                      "id\nindex\nidx\nkey\nno\nno.\nnr\nrow\nrowid\nrownames\nid number\n#"))
        return true;
    return len > 2 && nn_cell_is_in(nn_cell_of(name + len - 2), "id") &&
           (strchr(" _-.", name[len - 3]) || (name[len - 2] == 'I' && name[len - 3] >= 'a'));
}

static bool is_identifier(const struct frame *frame, size_t idx,
                          const struct number_counts *numbers)
{
    const bool is_large = numbers->range.low >= KEY_SMALLEST;

    if (!numbers->are_whole || numbers->count < IDENTIFIER_ROWS || frame->width <= 2)
        return false;
    /* A key that recurs is a category, unless there would be too many of those. */
    const bool is_no_category =
        2 * numbers->distinct > numbers->count || numbers->distinct > NN_CLASSES_MAX;
    /* Without names, a key is recognized as a first column of large, nearly unique numbers. */
    const bool is_key = frame->header.present
                            ? is_key_name(nn_frame_name(frame, idx)) && is_no_category
                            : idx == 0 && is_large && 10 * numbers->distinct >= 9 * numbers->count;
    /* Consecutive years or ages are measurements. */
    const bool are_years = numbers->range.low >= YEAR_MIN && numbers->range.high <= YEAR_MAX;
    const bool is_serial =
        numbers->count_rows && (is_large || frame->cells[idx] == 0 || frame->cells[idx] == 1);

    return are_years ? is_key && frame->header.present : is_key || is_serial;
}

/* In seconds, or in thousandths, millionths or billionths of them. */
static bool may_be_unix_times(const struct number_counts *numbers)
{
    static const float ticks[] = {1, 1e3f, 1e6f, 1e9f};
    bool fits = false;

    for (size_t i = 0; i < sizeof ticks / sizeof *ticks; i++)
        fits |= numbers->range.low >= unix_time_min * ticks[i] &&
                numbers->range.high < unix_time_max * ticks[i];
    return fits;
}

/* Counts a column's distinct numbers by their text if they may be long codes; else returns 0. */
static size_t count_long_codes(const struct frame *frame, size_t idx,
                               const struct number_counts *numbers)
{
    if (!numbers->are_whole || 2 * numbers->distinct > numbers->rounded)
        return 0;
    const size_t count = count_spellings(frame, idx, INTEGERS_COUNTED);
    return count <= NN_CLASSES_MAX && 2 * count <= numbers->count ? count : 0;
}

/* Does float32 lose a tenth of so many codes?  Amounts fall on the same float only by chance. */
static bool are_merged(const struct frame *frame, size_t idx, const struct number_counts *numbers,
                       size_t codes)
{
    return 10 * numbers->distinct <= 9 * codes && !may_be_unix_times(numbers) &&
           !nn_centering_is_narrow(frame, idx);
}

/* Whatever the answers are.  `codes` is the result of count_long_codes. */
static bool looks_like_codes(const struct frame *frame, size_t idx,
                             const struct number_counts *numbers, size_t codes)
{
    const bool are_long = numbers->range.low >= long_code_min &&
                          numbers->range.high < long_code_ratio_max * numbers->range.low &&
                          !may_be_unix_times(numbers);

    return (are_long && codes > 1) || (codes > 0 && are_merged(frame, idx, numbers, codes));
}

static void describe_numbers(struct nn_column *out, const struct frame *frame, size_t idx)
{
    const char *name = nn_frame_name(frame, idx);
    const bool may_be_unnamed_key = idx == 0 && !frame->header.present;
    const bool may_be_key = may_be_unnamed_key || is_key_name(name) || nn_hints_is_code_name(name);
    const size_t limit = may_be_unnamed_key ? frame->rows : INTEGERS_COUNTED;
    struct number_counts numbers = scan_numbers(frame, idx, limit);
    const size_t codes = count_long_codes(frame, idx, &numbers);

    out->hints.is_code = looks_like_codes(frame, idx, &numbers, codes);
    numbers.count_rows &= codes <= 1; /* Codes that round to one float only seem to count. */
    if (codes > 0)
        numbers.distinct = codes;
    else if (may_be_key && numbers.are_whole && numbers.rounded > 0 && numbers.distinct < limit)
        numbers.distinct = count_spellings(frame, idx, limit);
    out->distinct = numbers.distinct;
    out->kind = frame->columns[idx].numbers == 0 ? NN_COLUMN_BOOLEAN
                : numbers.are_whole              ? NN_COLUMN_INTEGER
                                                 : NN_COLUMN_REAL;
    out->is_identifier = is_identifier(frame, idx, &numbers);
}

/* Counts the cells like the diagnosis V10 in `count` columns from `first` on. */
static void count_lettered(const struct frame *frame, size_t first, size_t count, uint64_t *out)
{
    struct frame_walk walk = nn_frame_walk(frame);
    bool has_texts = false;

    for (size_t i = 0; i < count; i++) {
        const struct frame_column *column = &frame->columns[first + i];

        has_texts |= column->numbers > 0 && column->texts >= LETTERED_ROWS_MIN;
    }
    while (has_texts && nn_frame_step(&walk)) {
        for (size_t i = 0; i < count; i++) {
            const struct cell cell = walk.record.cells[first + i]; /* no number is such a code */

            out[i] += cell.len > 1 && cell.at[0] >= 'A' && cell.at[0] <= 'Z' && cell.at[1] >= '0' &&
                      cell.at[1] <= '9';
        }
    }
    nn_record_close(&walk.record);
}

/* Are most texts among a feature's numbers such codes, and more than typing errors? */
static bool are_codes(const struct frame_column *column, uint64_t lettered)
{
    return !column->is_answer && lettered >= LETTERED_ROWS_MIN && 2 * lettered > column->texts;
}

static bool has_lettered_codes(const struct frame *frame, size_t idx)
{
    uint64_t lettered = 0;

    count_lettered(frame, idx, 1, &lettered);
    return are_codes(&frame->columns[idx], lettered);
}

static void describe_text(struct nn_column *out, const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    const uint64_t present = frame->rows - column->missing;
    size_t words = 0;

    for (size_t i = 0; i < column->values.count; i++)
        words += !nn_cell_is_number(nn_cell_of(nn_names_at(&column->values, i)));
    out->distinct = column->values.count;
    out->kind = column->numbers >= column->texts ? NN_COLUMN_MIXED : NN_COLUMN_TEXT;
    out->hints.is_code = out->kind == NN_COLUMN_MIXED && !column->overflowed &&
                         2 * out->distinct <= present && has_lettered_codes(frame, idx);
    out->is_identifier = !out->hints.is_code && words >= IDENTIFIER_ROWS &&
                         !nn_frame_has_units(column) &&
                         (2 * out->distinct > present || out->distinct > NN_CATEGORIES_MAX);
}

static struct nn_column describe(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    struct nn_column out = {.missing = column->missing, .is_answer = column->is_answer};

    if (column->missing == frame->rows || column->type == COLUMN_SKIPPED)
        return out;
    if (column->type == COLUMN_NUMBER) /* Its words will be gaps. */
        out.missing += column->texts + (column->is_not_binary ? column->booleans : 0);
    if (column->type == COLUMN_TEXT)
        describe_text(&out, frame, idx);
    else
        describe_numbers(&out, frame, idx);
    const char *name = nn_frame_name(frame, idx);
    const bool is_index =
        (idx == 0 && frame->header.has_index) ||
        (out.kind != NN_COLUMN_REAL && nn_header_continues_index(&frame->header, idx));

    out.hints.may_be_quantity = out.is_identifier && out.kind == NN_COLUMN_INTEGER && !is_index &&
                                !is_key_name(name) && !nn_hints_is_code_name(name);
    out.is_identifier |= is_index;
    return out;
}

static bool may_be_answer(const struct frame *frame, size_t idx, bool classes_only)
{
    if (idx >= frame->width)
        return false;
    const struct nn_column column = describe(frame, idx);
    return !column.is_answer && !column.is_identifier && column.distinct > 1 &&
           (!classes_only || nn_column_has_classes(&column, frame->rows));
}

size_t nn_profile_likely_answer(const struct frame *frame)
{
    static const char *const usual[] = {"label",    "labels",    "target",  "outcome",
                                        "survived", "diagnosis", "species", "class"};
    const size_t first = describe(frame, 0).is_identifier, last = frame->width - 1;

    for (size_t i = 0; i < sizeof usual / sizeof *usual; i++) {
        const size_t idx = nn_names_find(&frame->header.names, usual[i]);

        if (may_be_answer(frame, idx, false))
            return idx;
    }
    if (may_be_answer(frame, last, !frame->header.present))
        return last;
    if (may_be_answer(frame, first, true))
        return first;
    return may_be_answer(frame, last, false)    ? last
           : may_be_answer(frame, first, false) ? first
                                                : NAMES_NONE;
}

/* Most columns have no large number, which a sample of the rows shows at little cost. */
static bool has_rounded_integers(const struct frame *frame, size_t idx)
{
    const size_t step = frame->rows / ROWS_SAMPLED + 1;

    for (size_t row = 0; frame->columns[idx].is_rounded && row < frame->rows; row += step) {
        const float size = fabsf(frame->cells[row * frame->width + idx]);

        if (size >= HINTS_ROUNDED_MIN || size > floorf(size))
            return size >= HINTS_ROUNDED_MIN;
    }
    return false;
}

int nn_profile_check_codes(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];

    if (!load_refuses_doubts(frame->load) || column->type != COLUMN_NUMBER || column->is_answer ||
        !has_rounded_integers(frame, idx))
        return NN_OK;
    const struct number_counts numbers = scan_numbers(frame, idx, INTEGERS_COUNTED);
    const size_t codes = count_long_codes(frame, idx, &numbers);

    if (!are_merged(frame, idx, &numbers, codes))
        return NN_OK;
    return nn_load_fail(frame->load,
                        "column '%.60s' has %zu different numbers, of which float32 keeps only %zu "
                        "apart; if they are codes, add it to data.columns.categorical, and if they "
                        "are amounts, set data.csv.check to false",
                        nn_frame_name(frame, idx), codes, numbers.distinct);
}

/* ---------- one number in several spellings ---------- */

/* Like versions.  Among more values, 1.5 and 1.50 are a measurement that was typed by hand. */
static bool has_few_fractions(const struct frame *frame, size_t idx, size_t rows)
{
    struct key_set seen = {.count = 0};
    bool has_fraction = false;
    size_t count = 0;

    for (size_t row = 0; row < rows && seen.count < HINTS_CODES_MIN; row++) {
        const float value = frame->cells[row * frame->width + idx];

        if (isnan(value))
            continue;
        count++;
        has_fraction |= value > floorf(value);
        add_key(&seen, key_of(value));
    }
    free(seen.slots);
    return has_fraction && seen.count < HINTS_CODES_MIN && 2 * seen.count < count;
}

/* In how many of the first rows a column's spellings are compared. */
static size_t rows_to_compare(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    const size_t sampled = frame->rows < ROWS_SAMPLED ? frame->rows : ROWS_SAMPLED;

    if (column->type != COLUMN_NUMBER || column->is_answer || frame->is_direct[idx])
        return 0;
    if (!column->may_have_codes)
        return has_few_fractions(frame, idx, sampled) ? sampled : 0;
    const struct number_counts numbers = scan_numbers(frame, idx, INTEGERS_COUNTED);
    const bool are_counted = numbers.are_whole || numbers.distinct < HINTS_FRACTIONS_COUNTED;
    return are_counted && 2 * numbers.distinct < numbers.count ? frame->rows : 0;
}

/* Of all columns.  The ordinary spellings of a number, such as 1, +1 and 1.0, count as one. */
struct spelled_numbers {
    struct key_set spellings; /* hashes: a collision can only hide a spelling */
    struct names numbers;
};

static int add_spelling(struct spelled_numbers *seen, const struct frame_walk *walk, size_t idx)
{
    const struct frame *frame = walk->frame;
    const struct cell cell = nn_frame_cell(frame, &walk->record, idx);
    const double value = nn_frame_number(frame, &walk->record, idx) + 0.0; /* -0 becomes 0 */
    const uint64_t hash = nn_cell_has_code_spelling(cell, frame->decimal)
                              ? nn_hash64(cell.at, cell.len)
                              : nn_hash64(&value, sizeof value);
    const size_t spellings = seen->spellings.count, numbers = seen->numbers.count;
    char text[CELL_TEXT_MAX];

    add_key(&seen->spellings, (uint32_t)(hash + idx));
    if (seen->spellings.count == spellings)
        return NN_OK;
    snprintf(text, sizeof text, "%zu:%a", idx, value);
    if (nn_names_add(&seen->numbers, text) == NAMES_NONE)
        return load_no_memory(frame->load);
    return seen->numbers.count > numbers
               ? NN_OK
               : nn_spellings_refuse_number(frame, idx, nn_cell_text(cell, text));
}

int nn_profile_check_spellings(const struct frame *frame)
{
    if (!load_refuses_doubts(frame->load))
        return NN_OK;
    struct spelled_numbers seen = {.numbers = {.count = 0}};
    struct frame_walk walk = nn_frame_walk(frame);
    size_t *rows = calloc(frame->width, sizeof *rows), most = 0;
    int err = NN_OK;

    if (!rows)
        return load_no_memory(frame->load);
    for (size_t i = 0; i < frame->width; i++) {
        rows[i] = rows_to_compare(frame, i);
        most = rows[i] > most ? rows[i] : most;
    }
    while (!err && walk.done < most && seen.numbers.count < INTEGERS_COUNTED &&
           nn_frame_step(&walk)) {
        for (size_t i = 0; !err && i < frame->width; i++) {
            if (walk.row < rows[i] && !isnan(frame->cells[walk.row * frame->width + i]))
                err = add_spelling(&seen, &walk, i);
        }
    }
    nn_record_close(&walk.record);
    nn_names_close(&seen.numbers);
    free(seen.spellings.slots);
    free(rows);
    return err;
}

/* ---------- the profile ---------- */

/* Parses with every type detected, with units removed, and with the values of mixed columns
 * counted. */
static int parse(struct frame *frame)
{
    uint64_t *lettered = calloc(frame->width + 1, sizeof *lettered);
    bool mixed = false;

    if (!lettered)
        return load_no_memory(frame->load);
    for (size_t i = 0; i < frame->width; i++)
        frame->columns[i].type = COLUMN_AUTO;
    const int err = nn_frame_parse(frame);
    if (!err)
        count_lettered(frame, 0, frame->width, lettered);
    for (size_t i = 0; !err && i < frame->width; i++) {
        struct frame_column *column = &frame->columns[i];

        if (column->type == COLUMN_NUMBER && column->texts > column->malformed &&
            (!nn_frame_has_typos(column) || are_codes(column, lettered[i]))) {
            column->type = COLUMN_TEXT;
            mixed = true;
        } else {
            mixed |= nn_frame_take_unit(frame, i);
        }
    }
    free(lettered);
    return mixed ? nn_frame_parse(frame) : err;
}

static int describe_all(struct nn_profile *out, struct frame *frame)
{
    const size_t likely = frame->load->source->answers == NN_UNLABELLED
                              ? nn_profile_likely_answer(frame)
                              : NAMES_NONE;
    struct nn_profile profile = {.rows = frame->rows,
                                 .columns = calloc(frame->width + 1, sizeof *profile.columns)};
    bool has_memory = profile.columns != NULL;

    for (size_t i = 0; has_memory && i < frame->width; i++) {
        struct nn_column *column = &profile.columns[profile.count++];

        *column = describe(frame, i);
        column->is_answer |= i == likely;
        column->is_uncalculated = nn_origin_lists(frame->origin.uncalculated, i);
        column->has_categories = numbers_is_category(&frame->origin.numbers, i);
        column->name = strdup(nn_frame_name(frame, i));
        has_memory = column->name != NULL;
    }
    profile.has_error_cells = frame->has_error_cells;
    profile.is_workbook = frame->origin.format == ORIGIN_WORKBOOK;
    profile.is_json = frame->origin.format == ORIGIN_JSON;
    const int err = has_memory ? nn_hints_add(&profile, frame) : load_no_memory(frame->load);
    if (err)
        nn_profile_close(&profile);
    else
        *out = profile;
    return err;
}

int nn_profile_table(struct nn_profile *out, const struct load *load)
{
    struct selection selection = {.features = NULL};
    struct frame frame;
    int err = nn_frame_open(&frame, load);

    if (!err)
        err = nn_selection_open(&selection, &frame);
    if (!err)
        err = parse(&frame);
    if (!err)
        err = describe_all(out, &frame);
    if (err)
        err = nn_origin_explain(&frame.origin, err);
    nn_selection_close(&selection);
    nn_frame_close(&frame);
    return err;
}

void nn_profile_close(struct nn_profile *profile)
{
    for (size_t i = 0; i < profile->count; i++)
        free(profile->columns[i].name);
    free(profile->columns);
    *profile = (struct nn_profile){.count = 0};
}
