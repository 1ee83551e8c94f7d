/* SPDX-License-Identifier: MIT */
#include "vocabulary.h"

#include "../text/words.h"

#include <math.h>
#include <stdlib.h>

enum {
    CANDIDATES_MAX = 1 << 17, /* a word that first occurs after so many others is not common */
    WORD_ROWS_MIN = 2
};

struct tally {
    size_t idx, rows;
    size_t next_row; /* rows before this one have been counted */
};

static int by_frequency(const void *left, const void *right)
{
    const struct tally *a = left, *b = right;

    if (a->rows != b->rows)
        return a->rows > b->rows ? -1 : 1;
    return (a->idx > b->idx) - (a->idx < b->idx);
}

/* Keeps the most frequent values.  Sorts the tallies, one for each value, by frequency. */
static int keep(struct schema_column *fitted, const struct load *load, const struct names *values,
                struct tally *tallies, size_t rows_min)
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
    ok = ok && nn_names_sort(&fitted->categories, &kept);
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
    const int err = keep(fitted, load, values, tallies, 0);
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

static void count_words(struct names *words, struct tally *tallies, struct cell text, size_t row)
{
    char word[WORD_BYTES_MAX];

    while (nn_words_next(&text, word)) {
        const size_t idx = words->count < CANDIDATES_MAX ? nn_names_add(words, word)
                                                         : nn_names_find_exact(words, word);

        if (idx != NAMES_NONE && tallies[idx].next_row <= row) {
            tallies[idx].rows++;
            tallies[idx].next_row = row + 1;
        }
    }
}

int nn_vocabulary_of_words(struct schema_column *fitted, const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    struct tally *tallies = calloc(CANDIDATES_MAX, sizeof *tallies);
    struct names words = {.count = 0};
    struct frame_walk walk = nn_frame_walk(frame);

    if (!tallies)
        return load_no_memory(load);
    while (nn_frame_step(&walk)) {
        if (!nn_cell_is_missing(walk.record.cells[idx], load->options->csv.missing, false))
            count_words(&words, tallies, walk.record.cells[idx], walk.row);
    }
    int err = nn_frame_end(&walk);
    if (!err)
        err = keep(fitted, load, &words, tallies, WORD_ROWS_MIN);
    if (!err) {
        nn_note(load->notes, load->path, "column '%s' is free text; %zu of its %zu words are used",
                nn_frame_name(frame, idx), fitted->categories.count, words.count);
    }
    nn_names_close(&words);
    free(tallies);
    return err;
}
