/* SPDX-License-Identifier: MIT */
#ifndef NN_NOTES_H
#define NN_NOTES_H

#include "names.h"
#include "nn/data.h"

/* Adds "FILE: text", or "warning: FILE: text", unless notes is NULL or has that line already. */
void nn_note(struct nn_notes *notes, const char *path, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void nn_note_warning(struct nn_notes *notes, const char *path, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Adds "FILE: text: a, b, c" if there are any names.  Many take several lines, and of very many the
 * rest are counted. */
void nn_note_names(struct nn_notes *notes, const char *path, bool is_warning, const char *text,
                   const struct names *names);

/* "" or "s". */
static inline const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

#endif
