/* SPDX-License-Identifier: MIT */
#include "workbook.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SHEETS_MAX = 4096, FORMATS_MAX = 1 << 16, ESCAPE_LEN = sizeof "_x000D_" - 1 };

/* The workbook's parts while they are being found. */
struct contents {
    struct workbook *book;
    char workbook[WORKBOOK_PART_MAX], strings[WORKBOOK_PART_MAX], styles[WORKBOOK_PART_MAX];
    struct names worksheets, parts; /* relationship IDs, and the part of each */
    size_t part_of[SHEETS_MAX];     /* of each sheet: an index into both */
    size_t first_visible;
    uint8_t formats[FORMATS_MAX]; /* the serial_style of each number format */
};

static size_t folder_len(const char *part)
{
    const char *slash = strrchr(part, '/');

    return slash ? (size_t)(slash + 1 - part) : 0;
}

/* A target is absolute, or relative to the folder of `base`. */
static void resolve(char out[WORKBOOK_PART_MAX], const char *base, const struct xml_tag *tag)
{
    const char *target = nn_xml_attribute(tag, "Target");
    const int len = *target == '/' ? 0 : (int)folder_len(base);

    snprintf(out, WORKBOOK_PART_MAX, "%.*s%s", len, base, target + (*target == '/'));
}

static bool is_relationship(const struct xml_tag *tag, const char *type)
{
    return nn_xml_starts(tag, "Relationships", "Relationship") &&
           file_has_suffix(nn_xml_attribute(tag, "Type"), type);
}

static bool is_true(const struct xml_tag *tag, const char *attribute)
{
    return nn_cell_is_in(nn_cell_of(nn_xml_attribute(tag, attribute)), "1\ntrue");
}

static int on_root(void *context, const struct xml_tag *tag)
{
    struct contents *contents = context;

    if (is_relationship(tag, "/officeDocument"))
        resolve(contents->workbook, "", tag);
    return NN_OK;
}

static int on_relationship(void *context, const struct xml_tag *tag)
{
    struct contents *contents = context;
    const struct load *load = contents->book->load;
    const size_t idx = contents->parts.count;
    char part[WORKBOOK_PART_MAX];

    if (is_relationship(tag, "/sharedStrings"))
        resolve(contents->strings, contents->workbook, tag);
    if (is_relationship(tag, "/styles"))
        resolve(contents->styles, contents->workbook, tag);
    if (!is_relationship(tag, "/worksheet"))
        return NN_OK;
    if (idx == SHEETS_MAX)
        return nn_load_fail(load, "has more than %d sheets, which is the limit", SHEETS_MAX);
    resolve(part, contents->workbook, tag);
    if (nn_names_add(&contents->worksheets, nn_xml_attribute(tag, "Id")) != idx ||
        nn_names_add(&contents->parts, part) != idx)
        return nn_load_fail(load, "corrupt workbook: the sheet %.100s is listed twice", part);
    return NN_OK;
}

/* Sheets that hold only a chart are passed over. */
static int on_workbook(void *context, const struct xml_tag *tag)
{
    struct contents *contents = context;
    struct workbook *book = contents->book;
    const size_t idx = book->sheets.count;

    book->from_1904 |= nn_xml_starts(tag, "workbook", "workbookPr") && is_true(tag, "date1904");
    book->is_stale |= nn_xml_starts(tag, "workbook", "calcPr") && is_true(tag, "fullCalcOnLoad");
    if (!nn_xml_starts(tag, "sheets", "sheet"))
        return NN_OK;
    const size_t part = nn_names_find_exact(&contents->worksheets, nn_xml_attribute(tag, "id"));
    if (part == NAMES_NONE)
        return NN_OK;
    if (idx == contents->parts.count ||
        nn_names_add(&book->sheets, nn_xml_attribute(tag, "name")) != idx)
        return nn_load_fail(book->load, "corrupt workbook: sheet %zu is listed twice", idx + 1);
    contents->part_of[idx] = part;
    if (contents->first_visible == NAMES_NONE &&
        !nn_cell_is_in(nn_cell_of(nn_xml_attribute(tag, "state")), "hidden\nveryHidden"))
        contents->first_visible = idx;
    return NN_OK;
}

static int on_style(void *context, const struct xml_tag *tag)
{
    struct contents *contents = context;
    const unsigned long id = strtoul(nn_xml_attribute(tag, "numFmtId"), NULL, 10);

    if (nn_xml_starts(tag, "numFmts", "numFmt") && id < FORMATS_MAX)
        contents->formats[id] = (uint8_t)nn_serial_style(nn_xml_attribute(tag, "formatCode"));
    if (nn_xml_starts(tag, "cellXfs", "xf"))
        nn_buffer_repeat(&contents->book->styles,
                         (char)(id < FORMATS_MAX ? contents->formats[id] : SERIAL_NUMBER), 1);
    return NN_OK;
}

static int on_string(void *context, const struct xml_tag *tag)
{
    struct workbook *book = context;

    if (nn_xml_starts(tag, "sst", "si"))
        nn_buffer_add(&book->offsets, &book->strings.len, sizeof book->strings.len);
    else if (nn_workbook_ends_text(tag))
        nn_workbook_add_text(&book->strings, tag->text);
    else if (nn_xml_ends(tag, "sst", "si"))
        nn_buffer_repeat(&book->strings, '\0', 1);
    return NN_OK;
}

static int list_sheets(struct contents *contents)
{
    struct workbook *book = contents->book;
    const char *name = contents->workbook;
    char part[WORKBOOK_PART_MAX + sizeof "_rels/.rels"];
    int err = nn_package_has(&book->package, "_rels/.rels")
                  ? nn_package_parse(&book->package, "_rels/.rels", on_root, contents)
                  : NN_OK;

    if (err)
        return err;
    if (!name[0])
        return nn_load_fail(book->load, "is a ZIP archive, not an .xlsx workbook; unpack it first");
    if (file_has_suffix(name, ".bin"))
        return nn_load_fail(book->load,
                            "is an .xlsb workbook; save it as .xlsx, or export the table as CSV");
    snprintf(part, sizeof part, "%.*s_rels/%s.rels", (int)folder_len(name), name,
             name + folder_len(name));
    err = nn_package_parse(&book->package, part, on_relationship, contents);
    if (!err)
        err = nn_package_parse(&book->package, name, on_workbook, contents);
    if (!err && book->sheets.count == 0)
        err = nn_load_fail(book->load, "is an Office document without a worksheet");
    return err;
}

/* By name, or by position as "#2". */
static size_t find_sheet(const struct workbook *book, const struct nn_source *source)
{
    const size_t idx = nn_names_find(&book->sheets, source->sheet);
    char *end;

    if (idx != NAMES_NONE || source->sheet[0] != '#')
        return idx;
    const size_t position = strtoul(source->sheet + 1, &end, 10);
    return *end == '\0' && position >= 1 && position <= book->sheets.count ? position - 1
                                                                           : NAMES_NONE;
}

static int choose_sheet(struct workbook *book, const struct contents *contents)
{
    const struct load *load = book->load;
    const struct nn_source *source = load->source;
    const bool given = source->sheet && source->sheet[0];
    char shown[NAMES_SHOWN_MAX];

    nn_names_show(&book->sheets, shown);
    book->sheet = given ? find_sheet(book, source) : NAMES_NONE;
    if (given && book->sheet == NAMES_NONE && !source->sheet_optional)
        return nn_load_fail(load, "has no sheet '%.60s'; set %s to one of: %s", source->sheet,
                            nn_workbook_sheet_key(book), shown);
    if (book->sheet == NAMES_NONE)
        book->sheet = contents->first_visible == NAMES_NONE ? 0 : contents->first_visible;
    if (book->sheets.count > 1 && (!given || source->sheet_optional))
        nn_note(load->notes, load->path, "read the sheet '%.60s'; %s chooses among: %s",
                nn_names_at(&book->sheets, book->sheet), nn_workbook_sheet_key(book), shown);
    snprintf(book->sheet_part, sizeof book->sheet_part, "%s",
             nn_names_at(&contents->parts, contents->part_of[book->sheet]));
    return NN_OK;
}

static int read_parts(struct workbook *book, struct contents *contents)
{
    struct package *package = &book->package;
    int err = list_sheets(contents);

    if (!err)
        err = choose_sheet(book, contents);
    for (size_t id = 0; id < UINT8_MAX; id++)
        contents->formats[id] = (uint8_t)nn_serial_builtin_style(id);
    if (!err && contents->styles[0])
        err = nn_package_parse(package, contents->styles, on_style, contents);
    /* Some writers list this part even if they store every string in its cell. */
    if (!err && nn_package_has(package, contents->strings))
        err = nn_package_parse(package, contents->strings, on_string, book);
    if (!err && (book->styles.failed || book->strings.failed || book->offsets.failed))
        err = load_no_memory(book->load);
    return err;
}

int nn_workbook_open(struct workbook *book, const struct load *load, const struct file_bytes *file)
{
    *book = (struct workbook){.load = load};
    int err = nn_package_open(&book->package, file, load->path, load->error);
    if (err)
        return err;
    struct contents *contents = calloc(1, sizeof *contents);
    if (!contents)
        return load_no_memory(load);
    contents->book = book;
    contents->first_visible = NAMES_NONE;
    err = read_parts(book, contents);
    nn_names_close(&contents->worksheets);
    nn_names_close(&contents->parts);
    free(contents);
    return err;
}

void nn_workbook_close(struct workbook *book)
{
    nn_buffer_close(&book->styles);
    nn_buffer_close(&book->offsets);
    nn_buffer_close(&book->strings);
    nn_names_close(&book->sheets);
    nn_package_close(&book->package);
}

const char *nn_workbook_string(const struct workbook *book, size_t idx)
{
    const size_t *offsets = book->offsets.bytes;

    return idx < book->offsets.len / sizeof *offsets ? buffer_text(&book->strings) + offsets[idx]
                                                     : NULL;
}

enum serial_style nn_workbook_style(const struct workbook *book, size_t idx)
{
    const uint8_t *styles = book->styles.bytes;

    return idx < book->styles.len ? (enum serial_style)styles[idx] : SERIAL_NUMBER;
}

const char *nn_workbook_sheet_key(const struct workbook *book)
{
    const struct nn_source *source = book->load->source;

    return source->is_test && source->answers != NN_UNLABELLED ? "data.test.sheet"
                                                               : "data.csv.sheet";
}

bool nn_workbook_ends_text(const struct xml_tag *tag)
{
    return nn_xml_ends(tag, "si", "t") || nn_xml_ends(tag, "is", "t") || nn_xml_ends(tag, "r", "t");
}

/* The character of an escape at `at`, or -1.  Only ASCII ever needs one. */
static int escaped(const char *at)
{
    if (strncmp(at, "_x00", 4) != 0 || !at[4] || !strchr("01234567", at[4]) || !at[5] ||
        !strchr("0123456789abcdefABCDEF", at[5]) || at[6] != '_')
        return -1;
    return (int)strtol(at + 4, NULL, 16);
}

void nn_workbook_add_text(struct buffer *out, const char *text)
{
    for (const char *mark; (mark = strchr(text, '_'));) {
        const int c = escaped(mark);

        nn_buffer_add(out, text, (size_t)(mark - text));
        nn_buffer_repeat(out, (char)(c < 0 ? '_' : c), c != 0);
        text = mark + (c < 0 ? 1 : ESCAPE_LEN);
    }
    nn_buffer_add(out, text, strlen(text));
}
