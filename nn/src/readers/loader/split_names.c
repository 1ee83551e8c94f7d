/* SPDX-License-Identifier: MIT */
#include "split_names.h"

#include "../text/cell.h"

#include <string.h>

static const char *const role_words[] = {
    [SPLIT_TRAIN] = "train\ntraining",
    [SPLIT_VALIDATION] = "val\nvalid\nvalidate\nvalidation\ndev\neval\nevaluation",
    [SPLIT_TEST] = "test\ntests\ntesting\nholdout"};
static const char fillers[] =
    "set\nsets\ndata\ndataset\nimage\nimages\nimg\nimgs\nphotos\nsplit\ndir\nfolder";

static bool is_upper(char c)
{
    return c >= 'A' && c <= 'Z';
}

static bool is_letter(char c)
{
    return is_upper(c) || (c >= 'a' && c <= 'z') || (unsigned char)c >= 0x80;
}

/* Words end at anything but a letter, and before a capital that follows a small letter. */
static size_t word_len(const char *at)
{
    size_t len = 0;

    while (is_letter(at[len]) && !(len > 0 && is_upper(at[len]) && !is_upper(at[len - 1])))
        len++;
    return len;
}

/* A filler may be attached, as in "trainset". */
static enum split_role role_of(struct cell word)
{
    for (size_t len = 1; len <= word.len; len++) {
        const struct cell head = {.at = word.at, .len = len};
        const struct cell tail = {.at = word.at + len, .len = word.len - len};

        for (enum split_role role = SPLIT_TRAIN; role <= SPLIT_TEST; role++) {
            if (nn_cell_is_in(head, role_words[role]) &&
                (tail.len == 0 || nn_cell_is_in(tail, fillers)))
                return role;
        }
    }
    return SPLIT_NONE;
}

struct split_name nn_split_name(const char *name)
{
    struct split_name out = {.role = SPLIT_NONE};
    size_t len = 0;

    while (*name) {
        const struct cell word = {.at = name, .len = word_len(name)};

        name += word.len > 0 ? word.len : 1;
        if (out.role == SPLIT_NONE && role_of(word) != SPLIT_NONE) {
            out.role = role_of(word);
        } else if (!nn_cell_is_in(word, fillers)) {
            for (size_t i = 0; i < word.len && len + 1 < sizeof out.stem; i++)
                out.stem[len++] =
                    is_upper(word.at[i]) ? (char)(word.at[i] - 'A' + 'a') : word.at[i];
        }
    }
    return out;
}

bool nn_split_names_pair(const struct split_name *a, const struct split_name *b)
{
    return a->role != SPLIT_NONE && b->role != SPLIT_NONE && a->role != b->role &&
           strcmp(a->stem, b->stem) == 0;
}
