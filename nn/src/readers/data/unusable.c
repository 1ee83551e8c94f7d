/* SPDX-License-Identifier: MIT */
#include "unusable.h"

#include <stdarg.h>
#include <stdio.h>

void nn_unusable_add(struct unknowns *unknowns, struct names *seen, const struct load *load,
                     const struct schema_column *trained, struct cell cell)
{
    char text[CELL_TEXT_MAX];

    nn_cell_text(cell, text);
    if (unknowns->cells++ == 0)
        snprintf(unknowns->example, sizeof unknowns->example, "%.40s", text);
    if (seen->count <= (load->fit || !trained ? NN_CLASSES_MAX : trained->unknown + 1))
        nn_names_add(seen, text);
    unknowns->distinct = seen->count;
}

/* One new value, such as a new town, is no recoding.  Neither are the next few groups of a table
 * that is sorted by them. */
int nn_unusable_check_unknowns(const struct load *load, const char *name,
                               const struct schema_column *trained, const struct unknowns *unknowns)
{
    const bool has_no_effect = trained->role == ROLE_CATEGORY && trained->categories.count < 2;
    const bool is_uncounted = trained->is_open && trained->unknown == 0; /* up to 0.10.0 */
    const uint64_t expected =
        trained->unknown + (trained->drifts ? trained->categories.count / 3 : 0);

    if (unknowns->known > 0 || unknowns->distinct < 2 || unknowns->distinct <= expected ||
        has_no_effect || is_uncounted ||
        !unusable_is_refused(load, unknowns->cells, unknowns->cells))
        return NN_OK;
    return nn_load_fail(load,
                        "all %" PRIu64 " values of column '%.60s' are %s, such as '%s'; write them "
                        "as the training data does" UNUSABLE_REMEDY,
                        unknowns->cells, name,
                        trained->role == ROLE_CATEGORY ? "categories not seen in training"
                        : trained->role == ROLE_DATE   ? "invalid dates"
                                                       : "text instead of numbers",
                        unknowns->example);
}

int nn_unusable_report(const struct load *load, bool spoils, const char *format, ...)
{
    char text[sizeof load->error->text];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    if (spoils && unusable_is_checked(load))
        return nn_load_fail(load, "%s" UNUSABLE_REMEDY, text);
    nn_note_warning(load->notes, load->path, "%s", text);
    return NN_OK;
}
