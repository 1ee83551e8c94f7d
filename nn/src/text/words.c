/* SPDX-License-Identifier: MIT */
#include "words.h"

#include <stdint.h>
#include <string.h>

enum kind { KIND_SEPARATOR, KIND_LETTER, KIND_WORD };

/* Of the first character, whose length goes to *len. */
static enum kind kind_of(struct cell text, size_t *len)
{
    const uint8_t first = (uint8_t)text.at[0];
    uint32_t code = first;

    *len = first < 0xc0 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
    if (*len > text.len) {
        *len = text.len;
        return KIND_SEPARATOR;
    }
    if (*len == 1) {
        const bool is_letter = (first | 0x20) >= 'a' && (first | 0x20) <= 'z';

        return is_letter || (first >= '0' && first <= '9') ? KIND_LETTER : KIND_SEPARATOR;
    }
    code &= 0x7fu >> *len;
    for (size_t i = 1; i < *len; i++)
        code = code << 6 | ((uint8_t)text.at[i] & 0x3fu);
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

size_t nn_words_count(struct cell text)
{
    char word[WORD_BYTES_MAX];
    size_t count = 0;

    while (nn_words_next(&text, word))
        count++;
    return count;
}
