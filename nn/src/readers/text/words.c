/* SPDX-License-Identifier: MIT */
#include "words.h"

#include <stdint.h>
#include <string.h>

enum kind { KIND_SEPARATOR, KIND_LETTER, KIND_WORD };

/* The first character, whose length goes to *len.  0 if it is cut off or a stray byte. */
static uint32_t code_of(struct cell text, size_t *len)
{
    uint32_t code = (uint8_t)text.at[0];

    *len = code < 0xc0 ? 1 : code < 0xe0 ? 2 : code < 0xf0 ? 3 : 4;
    if (*len > text.len) {
        *len = text.len;
        return 0;
    }
    if (*len == 1)
        return code < 0x80 ? code : 0;
    code &= 0x7fu >> *len;
    for (size_t i = 1; i < *len; i++)
        code = code << 6 | ((uint8_t)text.at[i] & 0x3fu);
    return code;
}

/* Likewise. */
static enum kind kind_of(struct cell text, size_t *len)
{
    const uint32_t code = code_of(text, len);

    if (*len == 1) {
        const bool is_letter = (code | 0x20) >= 'a' && (code | 0x20) <= 'z';

        return is_letter || (code >= '0' && code <= '9') ? KIND_LETTER : KIND_SEPARATOR;
    }
    const bool is_punctuation = code < 0xc0 || (code >= 0x2000 && code < 0x2070) ||
                                (code >= 0x3000 && code < 0x3040) ||
                                (code >= 0xfe00 && code < 0xff10);
    if (is_punctuation)
        return KIND_SEPARATOR;
    /* Symbols, kana, ideographs and emoji. */
    return (code >= 0x2070 && code < 0xa000) || code >= 0x1f000 ? KIND_WORD : KIND_LETTER;
}

bool nn_words_next(struct cell *rest, char out[WORD_BYTES_MAX])
{
    size_t used = 0, len = 0;

    while (rest->len > 0) {
        const enum kind kind = kind_of(*rest, &len);

        if (kind != KIND_LETTER && used > 0)
            break;
        if (kind != KIND_SEPARATOR && used + len < WORD_BYTES_MAX) {
            memcpy(out + used, rest->at, len);
            if (out[used] >= 'A' && out[used] <= 'Z')
                out[used] = (char)(out[used] - 'A' + 'a');
            used += len;
        }
        rest->at += len;
        rest->len -= len;
        if (kind == KIND_WORD)
            break;
    }
    out[used] = '\0';
    return used > 0;
}

/* From Unicode's CaseFolding.txt: the runs of capitals whose small letters take as many bytes. */
static uint32_t folded(uint32_t code)
{
    static const struct {
        uint16_t first, last, step;
        int16_t shift;
    } runs[] = {{0xc0, 0xd6, 1, 32},     {0xd8, 0xde, 1, 32},    {0x100, 0x12e, 2, 1},
                {0x132, 0x136, 2, 1},    {0x139, 0x147, 2, 1},   {0x14a, 0x176, 2, 1},
                {0x178, 0x178, 1, -121}, {0x179, 0x17d, 2, 1},   {0x1a0, 0x1a4, 2, 1},
                {0x1af, 0x1af, 1, 1},    {0x1cd, 0x1db, 2, 1},   {0x1f8, 0x21e, 2, 1},
                {0x386, 0x386, 1, 38},   {0x388, 0x38a, 1, 37},  {0x38c, 0x38c, 1, 64},
                {0x38e, 0x38f, 1, 63},   {0x391, 0x3ab, 1, 32},  {0x3c2, 0x3c2, 1, 1},
                {0x400, 0x40f, 1, 80},   {0x410, 0x42f, 1, 32},  {0x460, 0x480, 2, 1},
                {0x48a, 0x4be, 2, 1},    {0x4c1, 0x4cd, 2, 1},   {0x4d0, 0x52e, 2, 1},
                {0x531, 0x556, 1, 48},   {0x1e00, 0x1e94, 2, 1}, {0x1ea0, 0x1efe, 2, 1}};

    for (size_t i = 0; i < sizeof runs / sizeof *runs && code >= runs[i].first; i++) {
        if (code <= runs[i].last && (code - runs[i].first) % runs[i].step == 0)
            return (uint32_t)((int32_t)code + runs[i].shift);
    }
    return code;
}

void nn_words_fold(char *word)
{
    size_t len;

    for (struct cell rest = nn_cell_of(word); rest.len > 0;
         rest.at += len, rest.len -= len, word += len) {
        const uint32_t code = code_of(rest, &len);
        uint32_t small = folded(code);

        if (small == code)
            continue;
        for (size_t i = len - 1; i > 0; i--, small >>= 6)
            word[i] = (char)(0x80 | (small & 0x3f));
        word[0] = (char)((0xff00u >> len | small) & 0xff);
    }
}

size_t nn_words_count(struct cell text)
{
    char word[WORD_BYTES_MAX];
    size_t count = 0;

    while (nn_words_next(&text, word))
        count++;
    return count;
}
