/* SPDX-License-Identifier: MIT */
#include "notes.h"

#include "../../base/fail.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* Ends a line that was cut short with "...", at a character boundary. */
static void mark_cut(struct nn_error *line)
{
    size_t end = sizeof line->text - sizeof "...";

    if (strlen(line->text) + 1 < sizeof line->text)
        return;
    while (end > 0 && (line->text[end] & 0xc0) == 0x80)
        end--;
    memcpy(line->text + end, "...", sizeof "...");
}

__attribute__((format(printf, 4, 0))) static void
add(struct nn_notes *notes, const char *prefix, const char *path, const char *format, va_list args)
{
    const char *slash = strrchr(path, '/');
    struct nn_error line;
    char text[sizeof line.text];

    if (!notes || notes->count == NN_NOTES_MAX)
        return;
    vsnprintf(text, sizeof text, format, args);
    nn_fail(&line, NN_OK, NULL, "%s%s: %s", prefix, slash && slash[1] ? slash + 1 : path, text);
    mark_cut(&line);
    for (size_t i = 0; i < notes->count; i++) {
        if (strcmp(notes->lines[i].text, line.text) == 0)
            return;
    }
    if (notes->count == NN_NOTES_MAX - 1)
        nn_fail(&line, NN_OK, NULL, "warning: further notes on the data are not shown");
    notes->lines[notes->count++] = line;
}

void nn_note(struct nn_notes *notes, const char *path, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    add(notes, "", path, format, args);
    va_end(args);
}

void nn_note_warning(struct nn_notes *notes, const char *path, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    add(notes, "warning: ", path, format, args);
    va_end(args);
}

void nn_note_names(struct nn_notes *notes, const char *path, bool is_warning, const char *text,
                   const struct names *names)
{
    enum { LINES_MAX = 6, LINE_FULL = 200 };
    char list[LINE_FULL + 128];

    for (size_t line = 1, i = 0; line <= LINES_MAX && i < names->count; line++) {
        int len = 0;

        while (i < names->count && len < LINE_FULL)
            len += snprintf(list + len, sizeof list - (size_t)len, "%s%.80s", len > 0 ? ", " : "",
                            nn_names_at(names, i++));
        if (line == LINES_MAX && i < names->count)
            snprintf(list + len, sizeof list - (size_t)len, " and %zu more", names->count - i);
        (is_warning ? nn_note_warning : nn_note)(notes, path, "%s: %s", text, list);
    }
}
