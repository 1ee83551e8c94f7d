/* SPDX-License-Identifier: MIT */
#include "text_column.h"

#include "../text/words.h"

#include <stdio.h>
#include <string.h>

enum {
    ROWS_READ = 1024,
    CATEGORIES_FEW = 12, /* such as 512 GB and 1 TB, which are learned one by one */
    LETTER_BYTES = 3     /* in the scripts without spaces */
};

/* Only known units count, since "12 Main" and "14B" are no measurements. */
static const char units[] =
    "mg\ng\nkg\nt\noz\nlb\nlbs\nmm\ncm\nm\nkm\nin\nft\nyd\nmi\nml\ncl\nl\n"
    "gal\nms\ns\nsec\nmin\nh\nhr\nhrs\nhour\nhours\nday\ndays\nweek\nweeks\n"
    "month\nmonths\nyear\nyears\nkb\nmb\ngb\ntb\nw\nkw\nwh\nkwh\nmph\nkm/h";

struct findings {
    size_t cells, measurements, unspaced;
    struct names units;
};

static bool add_measurement(struct findings *found, const char *text)
{
    const struct cell number = {.at = text, .len = strspn(text, "+-0123456789.,")};
    const char *unit = text + number.len + strspn(text + number.len, " ");

    if (!nn_cell_is_number(number) || (*unit && !nn_cell_is_in(nn_cell_of(unit), units)))
        return false;
    /* "1 day" and "2 days" have one unit. */
    const size_t len = strlen(unit);
    char singular[UNIT_BYTES_MAX];
    snprintf(singular, sizeof singular, "%.*s", (int)(len - (len > 2 && unit[len - 1] == 's')),
             unit);
    if (*unit && nn_names_find(&found->units, singular) == NAMES_NONE)
        nn_names_add(&found->units, singular);
    return true;
}

/* Has it a run of Thai, Lao, Burmese or Khmer letters that is too long for a word? */
static bool is_unspaced(struct cell text)
{
    char word[WORD_BYTES_MAX];

    while (nn_words_next(&text, word)) {
        const bool is_long = strlen(word) + LETTER_BYTES >= WORD_BYTES_MAX;

        if (is_long && ((word[0] == '\xe0' && strchr("\xb8\xb9\xba\xbb", word[1])) ||
                        (word[0] == '\xe1' && strchr("\x80\x81\x9e", word[1]))))
            return true;
    }
    return false;
}

int nn_text_column_check(const struct frame *frame, size_t idx)
{
    const struct load *load = frame->load;
    const struct frame_column *column = &frame->columns[idx];
    const bool has_categories = column->type == COLUMN_TEXT;
    const bool recurs = has_categories && 2 * column->values.count <= frame->rows - column->missing;
    struct frame_walk walk = nn_frame_walk(frame);
    struct findings found = {.cells = 0};
    char text[CELL_TEXT_MAX];
    int err = NN_OK;

    if (has_categories && (!column->detected || column->values.count <= CATEGORIES_FEW))
        return NN_OK;
    while (walk.done < ROWS_READ && nn_frame_step(&walk)) {
        const struct cell cell = nn_frame_cell(frame, &walk.record, idx);

        if (nn_cell_is_missing(cell, load->options->csv.missing, true))
            continue;
        found.cells++;
        found.measurements += add_measurement(&found, nn_cell_text(cell, text));
        found.unspaced += !recurs && is_unspaced(cell);
    }
    nn_record_close(&walk.record);
    const bool mixes_units = found.units.count > 1 && 10 * found.measurements >= 9 * found.cells;
    if (mixes_units && !recurs && !load->options->csv.is_unchecked) {
        err = nn_load_fail(load,
                           "column '%.60s' has numbers in several units (%s); convert them to one "
                           "unit, or add it to data.columns.drop or data.columns.categorical",
                           nn_frame_name(frame, idx), nn_names_show(&found.units, text));
    } else if (mixes_units) {
        nn_note_warning(load->notes, load->path,
                        "column '%s' has numbers in several units (%s), so it is read as text; "
                        "convert them to one unit",
                        nn_frame_name(frame, idx), nn_names_show(&found.units, text));
    }
    if (3 * found.unspaced > found.cells) {
        nn_note_warning(load->notes, load->path,
                        "column '%s' has text without spaces, whose words cannot be learned; "
                        "put spaces between them",
                        nn_frame_name(frame, idx));
    }
    nn_names_close(&found.units);
    return err;
}
