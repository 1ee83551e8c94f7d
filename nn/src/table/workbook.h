/* SPDX-License-Identifier: MIT */
#ifndef NN_WORKBOOK_H
#define NN_WORKBOOK_H

/* What the cells of an .xlsx file refer to: the chosen sheet, shared strings and styles. */

#include "../base/buffer.h"
#include "../data/load.h"
#include "../io/package.h"
#include "../text/serial_date.h"

enum { WORKBOOK_PART_MAX = 512 };

struct workbook {
    const struct load *load;
    struct package package;
    struct names sheets;
    size_t sheet; /* the chosen one */
    char sheet_part[WORKBOOK_PART_MAX];
    bool from_1904;
    bool is_stale;                  /* its writer asks for the formulas to be calculated */
    struct buffer strings, offsets; /* shared strings with their NULs; a size_t for each */
    struct buffer styles;           /* an enum serial_style in each byte */
};

/* Borrows the file.  Close the workbook even after a failure. */
int nn_workbook_open(struct workbook *book, const struct load *load, const struct file_bytes *file);
void nn_workbook_close(struct workbook *book);

/* NULL beyond the last. */
const char *nn_workbook_string(const struct workbook *book, size_t idx);
enum serial_style nn_workbook_style(const struct workbook *book, size_t idx);

/* The key of the configuration that chooses the sheet. */
const char *nn_workbook_sheet_key(const struct workbook *book);

/* Does the tag end a piece of a plain or rich string?  Phonetic guides are not part of it. */
bool nn_workbook_ends_text(const struct xml_tag *tag);

/* Appends text, and decodes escapes such as _x000D_. */
void nn_workbook_add_text(struct buffer *out, const char *text);

#endif
