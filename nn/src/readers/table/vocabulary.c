/* SPDX-License-Identifier: MIT */
#include "vocabulary.h"

#include "../../base/elementary.h"
#include "../text/words.h"

#include <math.h>
#include <stdlib.h>

enum {
    CANDIDATES_MAX = 1 << 17, /* a word that first occurs after so many others is not common */
    WORD_ROWS_MIN = 2,
    GROUPS = 32 /* of rows with like answers; further classes share them */
};

struct tally {
    size_t idx, rows;
    size_t next_row; /* rows before this one have been counted */
    bool is_key;
};

/* Rows by their answer: in all, and of those that have each word. */
struct groups {
    size_t answer; /* the column */
    double mean;   /* of a target, which divides the rows in two */
    uint32_t all[GROUPS], words[CANDIDATES_MAX][GROUPS];
};

static int by_frequency(const void *left, const void *right)
{
    const struct tally *a = left, *b = right;

    if (a->is_key != b->is_key)
        return a->is_key ? -1 : 1;
    if (a->rows != b->rows)
        return a->rows > b->rows ? -1 : 1;
    return (a->idx > b->idx) - (a->idx < b->idx);
}

/* Keeps key words and the most frequent values.  Sorts the tallies, one for each value, in that
 * order. */
static int keep(struct schema_column *fitted, const struct load *load, const struct names *values,
                struct tally *tallies, size_t rows_min, bool keeps_codes)
{
    const uint32_t wanted = load->options->robust.vocabulary;
    const size_t limit = wanted > 0 ? wanted : NN_VOCABULARY_DEFAULT;
    struct names kept = {.count = 0};
    bool ok = true;

    for (size_t i = 0; i < values->count; i++)
        tallies[i].idx = i;
    qsort(tallies, values->count, sizeof *tallies, by_frequency);
    for (size_t i = 0; ok && i < values->count && i < limit && tallies[i].rows >= rows_min; i++)
        ok = nn_names_add(&kept, nn_names_at(values, tallies[i].idx)) != NAMES_NONE;
    fitted->is_open = kept.count < values->count;
    if (ok && fitted->word_scale > 0) {
        fitted->categories = kept;
        return NN_OK;
    }
    ok = ok && nn_names_sort(&fitted->categories, &kept, keeps_codes);
    nn_names_close(&kept);
    return ok ? NN_OK : load_no_memory(load);
}

int nn_vocabulary_of_categories(struct schema_column *fitted, const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const struct names *values = &frame->columns[idx].values;
    struct tally *tallies = calloc(values->count + 1, sizeof *tallies);

    if (!tallies)
        return load_no_memory(load);
    for (size_t row = 0; row < frame->rows; row++) {
        const float code = frame->cells[row * frame->width + idx];

        if (!isnan(code))
            tallies[(size_t)code].rows++;
    }
    const int err = keep(fitted, load, values, tallies, 0, frame->columns[idx].is_listed);
    /* An input that is nearly always 1 acts as a bias, which a new category would take away. */
    if (!err && 2 * tallies[0].rows > frame->rows) {
        fitted->common = nn_names_find(&fitted->categories, nn_names_at(values, tallies[0].idx));
        fitted->has_common = fitted->common != NAMES_NONE;
    }
    if (!err && fitted->is_open) {
        nn_note(load->notes, load->path,
                "column '%s' has %zu categories; the %zu most frequent are used (see "
                "data.columns.vocabulary)",
                nn_frame_name(frame, idx), values->count, fitted->categories.count);
    }
    free(tallies);
    return err;
}

/* ---------- key words ---------- */

static struct groups *open_groups(const struct frame *frame)
{
    struct groups *groups = calloc(1, sizeof *groups);
    size_t count = 0;

    while (groups && groups->answer + 1 < frame->width && !frame->columns[groups->answer].is_answer)
        groups->answer++;
    for (size_t row = 0; groups && row < frame->rows; row++) {
        const float value = frame->cells[row * frame->width + groups->answer];

        if (!isnan(value))
            groups->mean += ((double)value - groups->mean) / (double)++count;
    }
    return groups;
}

/* GROUPS: the row has no answer. */
static size_t group_of(const struct groups *groups, const struct frame *frame, size_t row)
{
    const struct frame_column *column = &frame->columns[groups->answer];
    const float value = frame->cells[row * frame->width + groups->answer];

    if (isnan(value) || !column->is_answer)
        return GROUPS;
    return column->type == COLUMN_TEXT ? (size_t)value % GROUPS : (double)value > groups->mean;
}

static double x_log_x(double x)
{
    return x > 0 ? x * elementary_log(x) : 0;
}

/* The log-likelihood of `part` among `whole`, at their own ratio. */
static double likelihood(double part, double whole)
{
    return x_log_x(part) + x_log_x(whole - part) - x_log_x(whole);
}

/*
 * Does the word go with one group of answers, by more than chance would give any of `words` words?
 * This is the G-test (Dunning 1993) with Bonferroni's correction.  It also sees the held-out rows,
 * and is strict so that chance cannot flatter their score.
 */
static bool is_key_word(const struct groups *groups, size_t idx, size_t words)
{
    double rows = 0, with_word = 0, used = 0, best = 0;

    for (size_t i = 0; i < GROUPS; i++) {
        rows += groups->all[i];
        with_word += groups->words[idx][i];
        used += groups->all[i] > 0;
    }
    for (size_t i = 0; i < GROUPS; i++) {
        const double both = groups->words[idx][i], group = groups->all[i];

        if (both > 0)
            best = fmax(best, likelihood(both, group) + likelihood(with_word - both, rows - group) -
                                  likelihood(with_word, rows));
    }
    return used > 1 && best > elementary_log((double)words * used);
}

/* The other words of a typical text get a vector of length 1, so that a network cannot learn the
 * training rows from them sooner than it learns the key words. */
static void weigh_words(struct schema_column *fitted, const struct tally *tallies, size_t rows)
{
    double others = 0;

    for (size_t i = 0; i < fitted->categories.count; i++) {
        fitted->key_words += tallies[i].is_key;
        others += tallies[i].is_key ? 0 : (double)tallies[i].rows / (double)rows;
    }
    fitted->word_scale = 1 / sqrt(fmax(others, 1));
}

/* ---------- words ---------- */

struct census {
    struct names words;
    struct tally *tallies; /* (CANDIDATES_MAX) */
    struct groups *groups; /* NULL: words are not weighted */
};

static void count_words(struct census *census, const struct frame_walk *walk, struct cell text)
{
    const size_t group = census->groups ? group_of(census->groups, walk->frame, walk->row) : GROUPS;
    struct names *words = &census->words;
    char word[WORD_BYTES_MAX];

    if (group < GROUPS)
        census->groups->all[group]++;
    while (nn_words_next(&text, word)) {
        if (census->groups)
            nn_words_fold(word);
        const size_t idx = words->count < CANDIDATES_MAX ? nn_names_add(words, word)
                                                         : nn_names_find_exact(words, word);

        if (idx == NAMES_NONE || census->tallies[idx].next_row > walk->row)
            continue;
        census->tallies[idx].rows++;
        census->tallies[idx].next_row = walk->row + 1;
        if (census->groups && group < GROUPS)
            census->groups->words[idx][group]++;
    }
}

static int choose_words(struct schema_column *fitted, const struct frame *frame,
                        struct census *census)
{
    size_t recurring = 0;

    for (size_t i = 0; i < census->words.count; i++)
        recurring += census->tallies[i].rows >= WORD_ROWS_MIN;
    for (size_t i = 0; census->groups && i < census->words.count; i++)
        census->tallies[i].is_key =
            census->tallies[i].rows >= WORD_ROWS_MIN && is_key_word(census->groups, i, recurring);
    fitted->word_scale = census->groups != NULL; /* until it is fitted */
    const int err =
        keep(fitted, frame->load, &census->words, census->tallies, WORD_ROWS_MIN, false);
    if (!err && census->groups)
        weigh_words(fitted, census->tallies, frame->rows);
    return err;
}

int nn_vocabulary_of_words(struct schema_column *fitted, const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const bool is_weighted = load->options->robust.weighs_words;
    struct census census = {.tallies = calloc(CANDIDATES_MAX, sizeof *census.tallies),
                            .groups = is_weighted ? open_groups(frame) : NULL};
    struct frame_walk walk = nn_frame_walk(frame);
    int err = census.tallies && (census.groups || !is_weighted) ? NN_OK : load_no_memory(load);

    while (!err && nn_frame_step(&walk)) {
        const struct cell cell = nn_frame_cell(frame, &walk.record, idx);

        if (!nn_cell_is_missing(cell, load->options->csv.missing, false))
            count_words(&census, &walk, cell);
    }
    if (!err)
        err = nn_frame_end(&walk);
    if (!err)
        err = choose_words(fitted, frame, &census);
    if (!err) {
        nn_note(load->notes, load->path, "column '%s' is free text; %zu of its %zu words are used",
                nn_frame_name(frame, idx), fitted->categories.count, census.words.count);
    }
    nn_names_close(&census.words);
    free(census.groups);
    free(census.tallies);
    return err;
}
