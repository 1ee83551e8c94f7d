/* SPDX-License-Identifier: MIT */
#include "spelling.h"

#include "words.h"

#include <stdio.h>
#include <string.h>

enum { MARK_BYTES = 2 };

/* From Unicode's UnicodeData.txt, for the alphabets of Europe and Vietnam: each combining mark, and
 * pairs of a small letter without and with it. */
static const struct {
    const char *mark, *pairs;
} accents[] = {
    {"\u0300", "aà eè iì oò uù âầ ăằ êề ôồ ơờ ưừ yỳ "},
    {"\u0301", "aá eé ií oó uú yý cć lĺ nń rŕ sś zź αά εέ "
               "ηή ιί οό υύ ωώ âấ ăắ êế ôố ơớ ưứ "},
    {"\u0302", "aâ eê iî oô uû cĉ gĝ hĥ jĵ sŝ wŵ yŷ ạậ ẹệ "
               "ọộ "},
    {"\u0303", "aã nñ oõ iĩ uũ âẫ ăẵ eẽ êễ ôỗ ơỡ ưữ yỹ "},
    {"\u0304", "aā eē iī oō uū "},
    {"\u0306", "aă eĕ gğ iĭ oŏ uŭ ий уў ạặ "},
    {"\u0307", "cċ eė gġ zż "},
    {"\u0308", "aä eë iï oö uü yÿ ιϊ υϋ её ії "},
    {"\u0309", "aả âẩ ăẳ eẻ êể iỉ oỏ ôổ ơở uủ ưử yỷ "},
    {"\u030a", "aå uů "},
    {"\u030b", "oő uű "},
    {"\u030c", "cč dď eě lľ nň rř sš tť zž "},
    {"\u031b", "oơ uư "},
    {"\u0323", "aạ eẹ iị oọ ơợ uụ ưự yỵ "},
    {"\u0326", "sș tț "},
    {"\u0327", "cç gģ kķ lļ nņ rŗ sş tţ "},
    {"\u0328", "aą eę iį uų "},
};

/* If `mark` begins with an accent for the last letter of `key`, replaces that letter and returns
 * the new length, which is at most MARK_BYTES more.  Otherwise it returns 0. */
static size_t compose(char *key, size_t len, const char *mark)
{
    size_t start = len - 1;

    while (start > 0 && (key[start] & 0xc0) == 0x80)
        start--;
    const size_t letter_len = len - start;
    for (size_t i = 0; i < sizeof accents / sizeof *accents; i++) {
        if (strncmp(mark, accents[i].mark, MARK_BYTES) != 0)
            continue;
        for (const char *pair = accents[i].pairs; *pair; pair = strchr(pair, ' ') + 1) {
            if (strncmp(pair, key + start, letter_len) != 0)
                continue;
            const size_t composed_len = strcspn(pair, " ") - letter_len;
            memcpy(key + start, pair + letter_len, composed_len);
            return start + composed_len;
        }
    }
    return 0;
}

/* The bytes of the space that the text begins with, or 0. */
static size_t space_len(const char *text)
{
    return strncmp(text, "\u00a0", 2) == 0 ? 2 : strchr(" \t\r\n", *text) != NULL;
}

const char *nn_spelling_key(const char *text, char out[CELL_TEXT_MAX])
{
    char small[CELL_TEXT_MAX];
    size_t len = 0;

    snprintf(small, sizeof small, "%s", text);
    nn_words_fold(small);
    for (const char *at = small; *at;) {
        const size_t composed = len > 0 && *at == '\xcc' ? compose(out, len, at) : 0;

        if (composed > 0) {
            len = composed;
            at += MARK_BYTES;
        } else if (space_len(at) > 0) {
            if (len > 0 && out[len - 1] != ' ')
                out[len++] = ' ';
            at += space_len(at);
        } else {
            out[len++] = *at >= 'A' && *at <= 'Z' ? (char)(*at - 'A' + 'a') : *at;
            at++;
        }
    }
    out[len - (len > 0 && out[len - 1] == ' ')] = '\0';
    return out;
}
