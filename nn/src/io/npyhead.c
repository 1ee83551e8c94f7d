/* SPDX-License-Identifier: MIT */
/*
 * The header of .npy, numpy's file of one array (versions 1 to 3): magic, version, the length of
 * the text, and the text {'descr': '<f4', 'fortran_order': False, 'shape': (2, 3), }, a Python
 * dictionary of three keys in any order.
 */
#include "array.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    START_BYTES = 8,      /* magic and version */
    HEADER_MAX = 64 << 10 /* of two dimensions numpy writes 118 bytes */
};

struct cursor {
    const char *at; /* ends with NUL */
    const char *path;
    const char *types; /* that are allowed */
    struct nn_error *error;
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

static int take_dtype(struct cursor *c, struct array *array)
{
    char order, item;
    int used = 0;

    c->at += strspn(c->at, " \n");
    if (sscanf(c->at, "%*1['\"]%c%c%c%*1['\"]%n", &order, &array->type, &item, &used) != 3 ||
        used == 0 || !strchr(item == '1' ? "<|" : "<", order) || !strchr(c->types, array->type) ||
        !strchr(array->type == 'f' ? "48" : "1248", item)) {
        return file_fail(c->error, NN_EFORMAT, c->path, "dtype %.*s: only %s are allowed",
                         (int)strcspn(c->at, ",}"), c->at,
                         c->types[1] == '\0' ? "'<f4' and '<f8'"
                                             : "numbers as '<f4', '<f8', '|u1' and '<i8'");
    }
    array->item = (size_t)(item - '0');
    c->at += used;
    return NN_OK;
}

static int take_extent(struct cursor *c, size_t *out)
{
    char *end;

    c->at += strspn(c->at, " \n");
    if (*c->at < '0' || *c->at > '9')
        return refuse(c, "shape: only whole numbers are allowed");
    errno = 0;
    *out = strtoull(c->at, &end, 10);
    c->at = end;
    if (errno != 0)
        return refuse(c, "shape: number too large");
    return *out > 0 ? NN_OK : refuse(c, "shape: an array without elements is not allowed");
}

/* (6,) or (2, 3), a comma at the end or not. */
static int take_shape(struct cursor *c, struct array *array)
{
    bool comma = true;

    if (!take(c, "("))
        return refuse(c, "shape: a tuple expected");
    while (comma && array->rank < ARRAY_RANK_MAX) {
        int err = take_extent(c, &array->shape[array->rank++]);

        if (err)
            return err;
        comma = take(c, ",");
        if (take(c, ")"))
            return comma || array->rank > 1 ? NN_OK : refuse(c, "shape: a tuple expected");
    }
    return refuse(c, comma ? "shape: more than 8 dimensions" : "shape: a tuple expected");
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
        return refuse(c, "a key stands here twice");
    *seen |= bit;
    return err;
}

static int take_all(struct cursor *c, struct array *array)
{
    unsigned seen = 0;

    if (!take(c, "{"))
        return refuse(c, "a dictionary expected");
    while (!take(c, "}")) {
        int err = take_entry(c, array, &seen);

        if (err)
            return err;
        if (!take(c, ",") && c->at[strspn(c->at, " \n")] != '}')
            return refuse(c, "a comma expected");
    }
    if (c->at[strspn(c->at, " \n")] != '\0')
        return refuse(c, "bytes after its end");
    return seen == HAS_ALL ? NN_OK : refuse(c, "descr, fortran_order and shape are all needed");
}

static int read_text(struct array *array, struct file_in *file, const char *types, size_t len,
                     struct nn_error *error)
{
    char *text = malloc(len + 1);
    struct cursor c = {.at = text, .path = file->path, .types = types, .error = error};
    int err;

    if (!text)
        return file_fail(error, NN_ENOMEM, file->path, "no memory for the header");
    err = file_read(file, text, len, "header", error);
    text[len] = '\0';
    if (!err)
        err = take_all(&c, array);
    free(text);
    return err;
}

int array_read_npy(struct array *out, struct file_in *file, const char *types,
                   struct nn_error *error)
{
    struct array array = {.rank = 0};
    uint8_t start[START_BYTES];
    uint8_t digits[4] = {0};
    uint32_t len;
    int err = file_read(file, start, sizeof start, "magic", error);

    if (err)
        return err;
    if (memcmp(start, "\x93NUMPY", 6) != 0)
        return file_fail(error, NN_EFORMAT, file->path, "not a .npy file");
    if (start[6] < 1 || start[6] > 3 || start[7] != 0)
        return file_fail(error, NN_EFORMAT, file->path,
                         "version %u.%u: only 1.0 to 3.0 are allowed", start[6], start[7]);
    err = file_read(file, digits, start[6] == 1 ? 2 : 4, "header's length", error);
    if (err)
        return err;
    memcpy(&len, digits, sizeof len);
    if (len > HEADER_MAX)
        return file_fail(error, NN_EFORMAT, file->path, "a header of %u bytes: %d are allowed", len,
                         HEADER_MAX);
    err = read_text(&array, file, types, len, error);
    if (err)
        return err;
    array.at = file->at;
    *out = array;
    return array_check_len(&array, file->len, file->path, error);
}
