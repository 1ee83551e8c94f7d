/* SPDX-License-Identifier: MIT */
#include "record_format.h"

#include "../io/array_file.h"
#include "../io/foreign.h"
#include "record_request.h"

#include <stdlib.h>
#include <string.h>

enum {
    HEAD_LEN = 128 << 10, /* a line of 4,096 numbers fits */
    MANY_NUMBERS = 8,     /* fewer in a cell may be a label, a date or a position */
    NAMED_LIST_MIN = 3    /* two numbers may be one with a decimal comma */
};

/* How many numbers the list at the start of the text has, as in "[1, 2]"; 0: there is none. */
static size_t list_len(struct cell text)
{
    size_t count = 0;
    bool in_number = false;

    if (text.len == 0 || (text.at[0] != '[' && text.at[0] != '{'))
        return 0;
    for (size_t i = 1; i < text.len && text.at[i] != ']' && text.at[i] != '}'; i++) {
        const bool has_digit = text.at[i] >= '0' && text.at[i] <= '9';

        if (strchr(", \t\r\n", text.at[i]))
            in_number = false;
        else if (!has_digit && !strchr("+-.eEnNaif", text.at[i]))
            return 0;
        count += has_digit && !in_number;
        in_number |= has_digit;
    }
    return count;
}

/* Likewise if the text is only numbers between spaces, commas, semicolons or bars, as in "1 2". */
static size_t bare_list_len(struct cell text)
{
    size_t count = 0, start = 0;
    double value;

    for (size_t i = 0; i <= text.len; i++) {
        if (i < text.len && !strchr(",;| \r\n", text.at[i]))
            continue;
        const struct cell word = {.at = text.at + start, .len = i - start};
        if (word.len > 0 && !nn_cell_number(word, '.', &value))
            return 0;
        count += word.len > 0;
        start = i + 1;
    }
    return count;
}

/* A table's comments may hold anything, and so may its first line. */
static bool has_list(const char *text, size_t len, bool is_json)
{
    const size_t shortest = is_json ? 2 : MANY_NUMBERS;
    bool is_skipped = !is_json;

    for (size_t i = 0; i < len; i++) {
        if (i > 0 && text[i - 1] == '\n')
            is_skipped = text[i] == '#';
        if (is_skipped || (!is_json && !strchr("\",;|\t\n", text[i - 1])))
            continue;
        if (list_len((struct cell){.at = text + i, .len = len - i}) >= shortest)
            return true;
    }
    return false;
}

struct split_line {
    size_t cells;
    bool names_vectors;
    char list_separator; /* within a cell that is a list without brackets; 0: there is none */
    size_t list_len;
    bool begins_with_fraction; /* that list does */
};

static struct split_line split_line(const char *at, char separator, size_t shortest_list)
{
    const char ends[] = {separator, '\r', '\n', '\0'};
    struct split_line line = {.cells = 0};

    do {
        const struct cell cell = {.at = at, .len = strcspn(at, ends)};

        line.cells++;
        line.names_vectors |= nn_record_ends_in_vector_name(cell);
        const size_t numbers = bare_list_len(cell);
        if (numbers >= shortest_list && numbers >= line.list_len) {
            const char *first = at + strspn(at, " ");
            const size_t first_len = strcspn(first, ",;| ");

            line.list_separator = first[first_len];
            line.list_len = numbers;
            line.begins_with_fraction = memchr(first, '.', first_len) != NULL;
        }
        at += cell.len;
    } while (*at++ == separator);
    return line;
}

/* The table reader would split a list without brackets or quotes at the list's own separator, if
 * that gives more cells. */
static bool has_bare_list(const char *text)
{
    const size_t first_len = strcspn(text, "\r\n");
    const char *second = text + first_len + strspn(text + first_len, "\r\n");

    for (const char *separator = ",\t;|"; *separator; separator++) {
        const struct split_line header = split_line(text, *separator, MANY_NUMBERS);
        const size_t shortest_list = header.names_vectors ? NAMED_LIST_MIN : MANY_NUMBERS;
        const struct split_line row = split_line(second, *separator, shortest_list);

        if (row.list_separator == 0 || row.cells < 2 || header.cells != row.cells)
            continue;
        if (row.list_len < row.cells)
            continue;
        /* Splitting at spaces does no harm if only an id stands beside the list. */
        if (row.list_separator == ' ' && header.names_vectors && row.cells > 2)
            return true;
        const bool splits_header = memchr(text, row.list_separator, first_len) != NULL;
        /* Without a header, "gi|123,0.5,1" has an id with a bar, but "a|0.1,0.5,1" has a list. */
        const bool is_headless_list = header.list_len == row.list_len && row.begins_with_fraction;
        if (row.list_separator != ' ' && (!splits_header || is_headless_list || *separator == '\t'))
            return true;
    }
    return false;
}

/* A line of words between spaces. */
struct line {
    struct cell first;
    size_t others, numbers, fractions; /* of the words after the first */
    const char *next;
};

static struct line read_line(const char *at)
{
    struct line line = {.first = {.at = at, .len = strcspn(at, " \r\n")}};
    double value;

    for (at += line.first.len;;) {
        at += strspn(at, " ");
        const struct cell word = {.at = at, .len = strcspn(at, " \r\n")};
        if (word.len == 0)
            break;
        const enum number_form form = nn_cell_number(word, '.', &value);
        line.others++;
        line.numbers += form != NUMBER_NONE;
        line.fractions += form == NUMBER_DECIMAL || form == NUMBER_AMBIGUOUS;
        at += word.len;
    }
    line.next = at + strspn(at, "\r\n");
    return line;
}

static bool is_binary(const char *at, const char *end)
{
    while (at < end && (unsigned char)*at >= '\t')
        at++;
    return at < end;
}

/* word2vec begins with the numbers of rows and columns, and GloVe with a word and its vector. */
static bool has_word_vectors(const char *text, size_t len)
{
    const struct line first = read_line(text), second = read_line(first.next);
    const struct cell word = first.first;

    if (word.len == 0 || first.numbers != first.others)
        return false;
    if (first.others == 1 && first.fractions == 0 && strspn(text, "0123456789") == word.len) {
        const size_t cols = strtoul(text + word.len, NULL, 10);

        return cols > 1 && (second.numbers == cols || is_binary(first.next, text + len));
    }
    const bool is_of_table = cell_is_value(word) || nn_cell_is_missing(word, NULL, true) ||
                             nn_cell_is_error(word, true) || text[0] == '#' ||
                             (word.len > 1 && strcspn(text, "\",;\t") < word.len);
    return !is_of_table && first.fractions > 1 && second.numbers == first.numbers;
}

static bool starts_with(const char *text, const char *start)
{
    return strncmp(text, start, strlen(start)) == 0;
}

static enum nn_record_format text_format_of(const char *head, size_t len, enum nn_header header)
{
    const char *text = head + (starts_with(head, "\xef\xbb\xbf") ? 3 : 0);
    const char *start = text + strspn(text, " \t\r\n");
    /* A table's first cell may be a list, or a name such as [0,1]. */
    const char *closing = start + strcspn(start, "]}\n");
    const bool is_cell = list_len(nn_cell_of(start)) > 0 && strspn(closing, "]}") == 1 &&
                         strspn(closing + 1, ",;|\t") > 0;
    const bool is_json = (*start == '{' || *start == '[') && !is_cell;

    len -= (size_t)(text - head);
    if (header != NN_HEADER_YES && has_word_vectors(text, len))
        return NN_RECORDS_WORDS;
    /* With tabs, such a file is a table, unless one of its words is a quotation mark. */
    const char *quote = strstr(text, "\n\"\t");
    if (quote && strchr(text, '"') == quote + 1)
        return NN_RECORDS_WORDS;
    /* The reply of an embedding service may have base64 in place of lists. */
    if (is_json &&
        (strstr(text, "\"object\": \"embedding\"") || strstr(text, "\"object\":\"embedding\"")))
        return NN_RECORDS_JSON;
    if (!has_list(text, strlen(text), is_json) && (is_json || !has_bare_list(text)))
        return NN_RECORDS_TABLE;
    return is_json ? NN_RECORDS_JSON : NN_RECORDS_LISTS;
}

/* The name of an archive's first member follows a header of fixed length. */
static bool is_npz(const char *head, size_t len, const char *path)
{
    enum { NAME_LEN_AT = 26, NAME_AT = 30 };
    const size_t name_end = NAME_AT + (size_t)(uint8_t)head[NAME_LEN_AT];

    if (nn_foreign_is_zip(head, len) && starts_with(head + name_end - strlen(".npy"), ".npy"))
        return true;
    return starts_with(head, "PK") && file_has_suffix(path, ".npz");
}

enum nn_record_format nn_record_format_of(const char *path, enum nn_header header)
{
    const struct vector_format *vectors = nn_vector_format_of(path);

    if (vectors)
        return vectors->has_row_lengths ? NN_RECORDS_VECS : NN_RECORDS_BIN;
    if (file_has_suffix(path, ".npy"))
        return NN_RECORDS_NPY;
    char head[HEAD_LEN + 1] = "";
    const size_t len = file_peek_up_to(path, head, HEAD_LEN);

    if (len == 0)
        return nn_matrix_is_table(path) ? NN_RECORDS_TABLE : NN_RECORDS_NPY;
    if (starts_with(head, "\x93NUMPY"))
        return NN_RECORDS_NPY;
    if (is_npz(head, len, path))
        return NN_RECORDS_NPZ;
    if (nn_foreign_is_pytorch(head, len, path))
        return NN_RECORDS_TORCH;
    if (memcmp(head + 4, "\0\0\0\0{\"", 6) == 0 || file_has_suffix(path, ".safetensors"))
        return NN_RECORDS_SAFETENSORS;
    if (starts_with(head, "PAR1\x15"))
        return NN_RECORDS_PARQUET;
    /* A stream has only a marker, and then the length of its schema, which is a multiple of 8. */
    if (strcmp(head, "ARROW1") == 0 ||
        (starts_with(head, "\xff\xff\xff\xff") && head[4] % 8 == 0 && head[7] == 0))
        return NN_RECORDS_ARROW;
    return starts_with(head, "\x89HDF\r\n") ? NN_RECORDS_HDF5 : text_format_of(head, len, header);
}
