/* SPDX-License-Identifier: MIT */
/*
 * The header of .npy, numpy's file of one array (versions 1 to 3): magic, version, the length of
 * the text, and the text {'descr': '<f4', 'fortran_order': False, 'shape': (2, 3), }, a Python
 * dictionary of three keys in any order.
 */
#include "array.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    START_BYTES = 8,      /* magic and version */
    STRING_MAX = 255,     /* characters of a string element */
    HEADER_MAX = 64 << 10 /* of two dimensions numpy writes 118 bytes */
};

static_assert(ARRAY_NPY_HEAD_MAX == START_BYTES + sizeof(uint32_t) + HEADER_MAX, "the longest");

struct cursor {
    const char *at; /* ends with NUL */
    const char *path;
    struct nn_error *error;
    bool is_lenient; /* as array_parse_npy_head is */
};

static int refuse(const struct cursor *c, const char *what)
{
    return file_fail(c->error, NN_EFORMAT, c->path, "header: %s", what);
}

/* Takes the word and the spaces before it, when it stands next. */
static bool take(struct cursor *c, const char *word)
{
    const char *at = c->at + strspn(c->at, " \n");

    if (strncmp(at, word, strlen(word)) != 0)
        return false;
    c->at = at + strlen(word);
    return true;
}

static bool is_supported(const struct cursor *c, char type, size_t size)
{
    const bool usual = size == 2 || size == 4 || size == 8;

    if (type == 'S' || type == 'U')
        return size >= 1 && (size <= STRING_MAX || c->is_lenient);
    if (type == 'f')
        return usual || size == sizeof(long double);
    return type == 'b' ? size == 1 : (type == 'u' || type == 'i') && (usual || size == 1);
}

static int take_dtype(struct cursor *c, struct array *array)
{
    char order = '\0', digits[5] = "";
    int used = 0;

    c->at += strspn(c->at, " \n");
    const int fields =
        sscanf(c->at, "%*1['\"]%c%c%4[0-9]%*1['\"]%n", &order, &array->type, digits, &used);
    const size_t size = strtoul(digits, NULL, 10);
    array->item = array->type == 'U' ? 4 * size : size;
    array->swapped = order == '>';
    if (fields >= 2 && array->type == 'O') {
        return file_fail(
            c->error, NN_EFORMAT, c->path,
            "dtype '|O' is not supported; convert the array to a real, integer or bool "
            "dtype, with np.stack(array) if it holds lists or arrays");
    }
    if (fields != 3 || used == 0 || !is_supported(c, array->type, size) ||
        !strchr(array->item == 1 || array->type == 'S' ? "<>|" : "<>", order)) {
        return file_fail(
            c->error, NN_EFORMAT, c->path,
            "dtype %.*s is not supported; convert the array to a real, integer or bool dtype",
            (int)strcspn(c->at, ",}"), c->at);
    }
    c->at += used;
    return NN_OK;
}

static int take_extent(struct cursor *c, size_t *out)
{
    char *end;

    c->at += strspn(c->at, " \n");
    if (*c->at < '0' || *c->at > '9')
        return refuse(c, "shape: expected integers");
    errno = 0;
    *out = strtoull(c->at, &end, 10);
    c->at = end;
    if (errno != 0)
        return refuse(c, "shape: number too large");
    return *out > 0 || c->is_lenient ? NN_OK : refuse(c, "shape: empty arrays are not supported");
}

/* (6,) or (2, 3), a comma at the end or not. */
static int take_shape(struct cursor *c, struct array *array)
{
    bool comma = true;

    if (!take(c, "("))
        return refuse(c, "shape: expected a tuple");
    while (comma && array->rank < ARRAY_RANK_MAX) {
        int err = take_extent(c, &array->shape[array->rank++]);

        if (err)
            return err;
        comma = take(c, ",");
        if (take(c, ")"))
            return comma || array->rank > 1 ? NN_OK : refuse(c, "shape: expected a tuple");
    }
    return refuse(c, comma ? "shape: more than 8 dimensions" : "shape: expected a tuple");
}

enum { HAS_DTYPE = 1, HAS_ORDER = 2, HAS_SHAPE = 4, HAS_ALL = 7 };

static int take_entry(struct cursor *c, struct array *array, unsigned *seen)
{
    unsigned bit = 0;
    int err = NN_OK;

    if (take(c, "'descr':") || take(c, "\"descr\":")) {
        bit = HAS_DTYPE;
        err = take_dtype(c, array);
    } else if (take(c, "'fortran_order':") || take(c, "\"fortran_order\":")) {
        bit = HAS_ORDER;
        array->fortran = take(c, "True");
        if (!array->fortran && !take(c, "False"))
            err = refuse(c, "fortran_order: only True and False are allowed");
    } else if (take(c, "'shape':") || take(c, "\"shape\":")) {
        bit = HAS_SHAPE;
        err = take_shape(c, array);
    } else {
        return refuse(c, "only descr, fortran_order and shape are allowed");
    }
    if (!err && (*seen & bit))
        return refuse(c, "duplicate key");
    *seen |= bit;
    return err;
}

static int take_all(struct cursor *c, struct array *array)
{
    unsigned seen = 0;

    if (!take(c, "{"))
        return refuse(c, "expected a dictionary");
    while (!take(c, "}")) {
        int err = take_entry(c, array, &seen);

        if (err)
            return err;
        if (!take(c, ",") && c->at[strspn(c->at, " \n")] != '}')
            return refuse(c, "expected a comma");
    }
    if (c->at[strspn(c->at, " \n")] != '\0')
        return refuse(c, "unexpected text after the dictionary");
    return seen == HAS_ALL ? NN_OK : refuse(c, "descr, fortran_order and shape are all required");
}

static int parse_text(struct array *array, const uint8_t *bytes, size_t len, struct cursor c)
{
    char *text = strndup((const char *)bytes, len);

    c.at = text;
    const int err = text ? take_all(&c, array) : file_no_memory(c.error, c.path);
    free(text);
    return err;
}

/* start: the file of file_len bytes, or as much of it as the longest header takes. */
static int parse(struct array *out, const uint8_t *start, uint64_t file_len, bool is_lenient,
                 const char *path, struct nn_error *error)
{
    struct array array = {.rank = 0};
    uint32_t len = 0;

    if (file_len >= START_BYTES && memcmp(start, "\x93NUMPY", 6) != 0)
        return file_fail(error, NN_EFORMAT, path, "not a .npy file; write it with numpy.save");
    if (file_len < START_BYTES + sizeof len)
        return file_fail(error, NN_EFORMAT, path, "truncated: ends within the header");
    if (start[6] < 1 || start[6] > 3 || start[7] != 0)
        return file_fail(error, NN_EFORMAT, path,
                         "version %u.%u is not supported; expected 1.0 to 3.0", start[6], start[7]);
    const size_t text_at = START_BYTES + (start[6] == 1 ? 2 : 4);
    memcpy(&len, start + START_BYTES, text_at - START_BYTES);
    if (len > HEADER_MAX)
        return file_fail(error, NN_EFORMAT, path, "the header has %u bytes; the limit is %d", len,
                         HEADER_MAX);
    array.at = text_at + len;
    if (array.at > file_len)
        return file_fail(error, NN_EFORMAT, path, "truncated: ends within the header");
    const int err =
        parse_text(&array, start + text_at, len, (struct cursor){NULL, path, error, is_lenient});
    if (err)
        return err;
    *out = array;
    return array_check_len(&array, file_len, path, error);
}

int array_read_npy(struct array *out, struct file_in *file, struct nn_error *error)
{
    const size_t most = ARRAY_NPY_HEAD_MAX;
    uint8_t *start = malloc(most);

    if (!start)
        return file_no_memory(error, file->path);
    int err = file_read(file, start, file->len < most ? (size_t)file->len : most, "header", error);
    if (!err)
        err = parse(out, start, file->len, false, file->path, error);
    if (!err)
        file->at = out->at;
    free(start);
    return err;
}

int array_parse_npy(struct array *out, const struct file_bytes *contents, const char *path,
                    struct nn_error *error)
{
    return parse(out, contents->at, contents->len, false, path, error);
}

int array_parse_npy_head(struct array *out, const uint8_t *head, uint64_t len, const char *path,
                         struct nn_error *error)
{
    return parse(out, head, len, true, path, error);
}
