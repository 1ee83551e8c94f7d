/* SPDX-License-Identifier: MIT */
#include "spellings.h"

#include "../text/spelling.h"
#include "../text/words.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    LETTERS_MAX = 12,      /* such as y and n, or grades; more in both cases are an alphabet */
    SYMBOL_LETTERS_MAX = 3 /* in a label such as Cm or mM, whose case may have a meaning */
};

static const double z_score_min = 4.5;

/* The values of a set, grouped by their keys. */
struct groups {
    struct names keys;
    size_t *of_value; /* (values): the index of its key */
    size_t *leaders;  /* (keys): the value that stands for the group */
};

/* The leader is the value with the most rows, or without `rows` the first.  Close the groups even
 * after a failure. */
static bool open_groups(struct groups *groups, const struct names *values, const size_t *rows)
{
    char key[CELL_TEXT_MAX];

    *groups = (struct groups){.of_value = calloc(values->count + 1, sizeof *groups->of_value),
                              .leaders = calloc(values->count + 1, sizeof *groups->leaders)};
    if (!groups->of_value || !groups->leaders)
        return false;
    for (size_t i = 0; i < values->count; i++) {
        const size_t known = groups->keys.count;
        const size_t group =
            nn_names_add(&groups->keys, nn_spelling_key(nn_names_at(values, i), key));

        if (group == NAMES_NONE)
            return false;
        groups->of_value[i] = group;
        if (group == known || (rows && rows[i] > rows[groups->leaders[group]]))
            groups->leaders[group] = i;
    }
    return true;
}

static void close_groups(struct groups *groups)
{
    nn_names_close(&groups->keys);
    free(groups->of_value);
    free(groups->leaders);
}

/* Gives value i of the column the name names[i]. */
static bool rename_values(struct frame *frame, size_t idx, const char *const *names)
{
    struct names *values = &frame->columns[idx].values, renamed = {.count = 0};
    size_t *codes = calloc(values->count + 1, sizeof *codes);
    bool ok = codes != NULL;

    for (size_t i = 0; ok && i < values->count; i++) {
        codes[i] = nn_names_add(&renamed, names[i]);
        ok = codes[i] != NAMES_NONE;
    }
    for (size_t row = 0; ok && row < frame->rows; row++) {
        float *cell = &frame->cells[row * frame->width + idx];

        if (!isnan(*cell))
            *cell = (float)codes[(size_t)*cell];
    }
    free(codes);
    nn_names_close(values);
    *values = renamed;
    return ok;
}

/* As in the genotypes AA, Aa and aa, or where the classes are the letters themselves. */
static bool does_case_matter(const struct groups *groups, const struct names *values)
{
    size_t letters = 0;

    for (size_t i = 0; i < values->count; i++)
        letters += groups->leaders[groups->of_value[i]] != i && strlen(nn_names_at(values, i)) == 1;
    return groups->keys.count == 1 || letters > LETTERS_MAX;
}

struct tally {
    double rows, sum; /* of the other column */
    double high;      /* rows in which that is above the mean of their key */
};

/* Do the spellings of one key have different values in the other column?  It is Pearson's test,
 * with 1 added to each variance so that a rare spelling cannot decide.  `tallies` is scratch space
 * of (2 * values). */
static bool tells_apart(const struct frame *frame, size_t idx, size_t other,
                        const struct groups *groups, struct tally *tallies)
{
    const size_t count = frame->columns[idx].values.count;
    const double freedom = (double)(count - groups->keys.count);
    struct tally *of_keys = tallies + count;
    double statistic = 0;

    memset(tallies, 0, 2 * count * sizeof *tallies);
    for (size_t pass = 0; pass < 2; pass++) {
        for (size_t row = 0; row < frame->rows; row++) {
            const float *cells = &frame->cells[row * frame->width];

            if (isnan(cells[idx]) || isnan(cells[other]))
                continue;
            struct tally *own = &tallies[(size_t)cells[idx]];
            struct tally *key = &of_keys[groups->of_value[(size_t)cells[idx]]];
            if (pass == 0) {
                own->rows++;
                key->rows++;
                key->sum += (double)cells[other];
            } else if ((double)cells[other] * key->rows > key->sum) {
                own->high++;
                key->high++;
            }
        }
    }
    for (size_t i = 0; i < count; i++) {
        const struct tally *key = &of_keys[groups->of_value[i]];
        const double share = key->high / fmax(key->rows, 1), expected = share * tallies[i].rows;
        const double excess = tallies[i].high - expected;

        statistic += excess * excess / (expected * (1 - share) + 1);
    }
    return statistic > freedom + z_score_min * (sqrt(2 * freedom) + z_score_min / 2);
}

static int merge(struct frame *frame, size_t idx, const struct groups *groups)
{
    const struct load *load = frame->load;
    const struct names *values = &frame->columns[idx].values;
    const char **names = calloc(values->count, sizeof *names);
    size_t example = 0;

    if (!names)
        return load_no_memory(load);
    for (size_t i = values->count; i-- > 0;) {
        const size_t leader = groups->leaders[groups->of_value[i]];

        names[i] = nn_names_at(values, leader);
        example = leader == i ? example : i;
    }
    nn_note(load->notes, load->path,
            "column '%s' has values in several spellings, so that '%s' counts as '%s'; to keep "
            "them apart, set data.csv.check to false",
            nn_frame_name(frame, idx), nn_names_at(values, example), names[example]);
    const bool ok = rename_values(frame, idx, names);
    free(names);
    return ok ? NN_OK : load_no_memory(load);
}

static bool applies(const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];

    return column->type == COLUMN_TEXT && !column->overflowed &&
           !frame->load->options->csv.is_unchecked;
}

int nn_spellings_refuse_number(const struct frame *frame, size_t idx, const char *number)
{
    return nn_load_fail(
        frame->load,
        "column '%.60s' has the number '%.40s' in several spellings; if those are "
        "different codes, add it to data.columns.categorical, and if they are the same, set "
        "data.csv.check to false",
        nn_frame_name(frame, idx), number);
}

/* A combining accent is no letter of its own, and neither is a no-break space. */
static size_t count_letters(const char *key)
{
    size_t count = 0;

    for (const unsigned char *at = (const unsigned char *)key; *at; at++)
        count += (*at >= 'a' && *at <= 'z') || (*at >= 0xc3 && *at != 0xcc);
    return count;
}

/* A bit for each of its first letters that is a capital. */
static unsigned find_capitals(const char *text)
{
    char small[CELL_TEXT_MAX];
    unsigned capitals = 0, letters = 0;

    snprintf(small, sizeof small, "%s", text);
    nn_words_fold(small);
    for (size_t i = 0; text[i] && small[i] && letters <= SYMBOL_LETTERS_MAX; i++) {
        const unsigned char byte = (unsigned char)text[i];
        const bool is_ascii_capital = byte >= 'A' && byte <= 'Z';

        letters +=
            is_ascii_capital || (byte >= 'a' && byte <= 'z') || (byte >= 0xc3 && byte != 0xcc);
        capitals |= (unsigned)(is_ascii_capital || text[i] != small[i]) << letters;
    }
    return capitals;
}

static int merge_labels(struct frame *frame, size_t idx, const struct groups *groups)
{
    const struct names *values = &frame->columns[idx].values;

    for (size_t i = 0; load_refuses_doubts(frame->load) && i < values->count; i++) {
        const char *key = nn_names_at(&groups->keys, groups->of_value[i]);
        const char *label = nn_names_at(values, i);
        const char *leader = nn_names_at(values, groups->leaders[groups->of_value[i]]);
        const bool is_symbol =
            count_letters(key) <= SYMBOL_LETTERS_MAX && !nn_cell_is_in(nn_cell_of(key), "yes\nno");

        if (groups->keys.count == 1 ? label != leader
                                    : is_symbol && find_capitals(label) != find_capitals(leader)) {
            return nn_load_fail(frame->load,
                                "column '%.30s' has the labels '%.30s' and '%.30s'; if they are "
                                "different classes, set data.csv.check to false, and if they are "
                                "one, spell them alike",
                                nn_frame_name(frame, idx), label, leader);
        }
    }
    return merge(frame, idx, groups);
}

/* Codes such as aX and Ax stay apart if the first answer tells them apart. */
static int merge_unless_codes(struct frame *frame, size_t idx, const struct groups *groups,
                              struct tally *tallies)
{
    size_t answer = 0;

    while (answer < frame->width && !frame->columns[answer].is_answer)
        answer++;
    if (answer == frame->width)
        return merge(frame, idx, groups);
    /* A row in capitals would otherwise seem to have a class of its own. */
    const int err = nn_spellings_merge(frame, answer);
    if (err || tells_apart(frame, idx, answer, groups, tallies))
        return err;
    return merge(frame, idx, groups);
}

static int settle(struct frame *frame, size_t idx, const struct groups *groups)
{
    struct tally *tallies = calloc(2 * frame->columns[idx].values.count, sizeof *tallies);

    if (!tallies)
        return load_no_memory(frame->load);
    const int err = frame->columns[idx].is_answer ? merge_labels(frame, idx, groups)
                                                  : merge_unless_codes(frame, idx, groups, tallies);
    free(tallies);
    return err;
}

int nn_spellings_merge(struct frame *frame, size_t idx)
{
    const struct names *values = &frame->columns[idx].values;
    struct groups groups;

    if (!applies(frame, idx))
        return NN_OK;
    const bool is_doubtful = load_refuses_doubts(frame->load) && !frame->columns[idx].is_listed;
    const char *padded = is_doubtful ? nn_names_padded_twin(values) : NULL;
    if (padded)
        return nn_spellings_refuse_number(frame, idx, padded);
    size_t *rows = calloc(values->count + 1, sizeof *rows);
    if (!rows)
        return load_no_memory(frame->load);
    for (size_t row = 0; row < frame->rows; row++) {
        const float code = frame->cells[row * frame->width + idx];

        if (!isnan(code))
            rows[(size_t)code]++;
    }
    int err = open_groups(&groups, values, rows) ? NN_OK : load_no_memory(frame->load);
    const bool leaves_one_class =
        frame->columns[idx].is_answer && groups.keys.count == 1 && load_refuses_doubts(frame->load);
    if (!err && groups.keys.count < values->count &&
        (leaves_one_class || !does_case_matter(&groups, values)))
        err = settle(frame, idx, &groups);
    close_groups(&groups);
    free(rows);
    return err;
}

static bool has_all(const struct names *trained, const struct names *values)
{
    for (size_t i = 0; i < values->count; i++) {
        if (nn_names_find_exact(trained, nn_names_at(values, i)) == NAMES_NONE)
            return false;
    }
    return true;
}

int nn_spellings_match(struct frame *frame, size_t idx, const struct names *trained)
{
    const struct names *values = &frame->columns[idx].values;
    char key[CELL_TEXT_MAX];
    struct groups groups;

    if (!applies(frame, idx) || has_all(trained, values))
        return NN_OK;
    const char **names = calloc(values->count, sizeof *names);
    bool ok = open_groups(&groups, trained, NULL) && names;
    /* If training kept spellings apart, the key does not identify a value. */
    const bool has_unique_keys = groups.keys.count == trained->count;

    for (size_t i = 0; ok && has_unique_keys && i < values->count; i++) {
        const char *name = nn_names_at(values, i);
        const size_t group = nn_names_find_exact(&groups.keys, nn_spelling_key(name, key));

        names[i] = group == NAMES_NONE ? name : nn_names_at(trained, groups.leaders[group]);
    }
    if (ok && has_unique_keys)
        ok = rename_values(frame, idx, names);
    close_groups(&groups);
    free(names);
    return ok ? NN_OK : load_no_memory(frame->load);
}
