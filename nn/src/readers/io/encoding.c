/* SPDX-License-Identifier: MIT */
#include "encoding.h"

#include "../text/notes.h"

#include <iconv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CHUNK = 1 << 22,
    BLOCK = 64,
    REMEDY_MAX = 128,
    EXCERPT_MAX = 4096,
    ESCAPE = 0x1b,
    GROWTH = 3 /* bytes of UTF-8 for one of the source */
};

static bool starts_with(const struct file_bytes *text, const char *magic, size_t len)
{
    return text->len >= len && memcmp(text->at, magic, len) == 0;
}

/* Length of the multi-byte sequence at `at` (RFC 3629, section 4); 0: it is invalid. */
static size_t sequence_len(const uint8_t *at, size_t left)
{
    const size_t len = at[0] >= 0xf0 ? 4 : at[0] >= 0xe0 ? 3 : 2;
    const uint8_t low = at[0] == 0xe0 ? 0xa0 : at[0] == 0xf0 ? 0x90 : 0x80;
    const uint8_t high = at[0] == 0xed ? 0x9f : at[0] == 0xf4 ? 0x8f : 0xbf;

    if (at[0] < 0xc2 || at[0] > 0xf4 || len > left || at[1] < low || at[1] > high)
        return 0;
    for (size_t i = 2; i < len; i++) {
        if ((at[i] & 0xc0) != 0x80)
            return 0;
    }
    return len;
}

/* Are the bytes of a block all from 1 to 127? */
static bool is_ascii(const uint8_t *at)
{
    const uint64_t ones = UINT64_MAX / 255;
    uint64_t word, marks = 0;

    for (size_t i = 0; i < BLOCK; i += sizeof word) {
        memcpy(&word, at + i, sizeof word);
        marks |= word | (word - ones);
    }
    return (marks & ones << 7) == 0;
}

/* How many bytes at the start are UTF-8 without a NUL. */
static size_t valid_len(const struct file_bytes *text)
{
    for (size_t i = 0, released = 0; i < text->len;) {
        const size_t block_end = text->len - i < BLOCK ? text->len : i + BLOCK;

        if (block_end - i == BLOCK && is_ascii(text->at + i))
            i = block_end;
        while (i < block_end) {
            const uint8_t *at = text->at + i;
            const size_t len = *at < 0x80 ? *at != 0 : sequence_len(at, text->len - i);

            if (len == 0)
                return i;
            i += len;
        }
        if (i - released > CHUNK)
            file_release(text, &released, i);
    }
    return text->len;
}

/* NULL: there is no byte order mark. */
static const char *marked_encoding(const struct file_bytes *text)
{
    if (starts_with(text, "\xff\xfe\0\0", 4) || starts_with(text, "\0\0\xfe\xff", 4))
        return "UTF-32";
    if (starts_with(text, "\xff\xfe", 2) || starts_with(text, "\xfe\xff", 2))
        return "UTF-16";
    return starts_with(text, "\xef\xbb\xbf", 3) ? "UTF-8" : NULL;
}

/* ISO 2022 uses only seven bits, so it passes for UTF-8, but its escapes give it away. */
static bool is_iso_2022(const struct file_bytes *text, const char *named)
{
    return strstr(named, "2022") && text->len > 0 && memchr(text->at, ESCAPE, text->len);
}

static size_t line_at(const uint8_t *text, size_t at)
{
    size_t line = 1;

    for (size_t i = 0; i < at; i++)
        line += text[i] == '\n' || (text[i] == '\r' && (i + 1 == at || text[i + 1] != '\n'));
    return line;
}

static bool is_known(const char *encoding)
{
    iconv_t converter = iconv_open("UTF-8", encoding);

    return (intptr_t)converter != -1 && iconv_close(converter) == 0;
}

/* NN_EFORMAT: *line is not in that encoding. */
static int replace(struct file_bytes *text, const char *encoding, size_t *line)
{
    struct file_bytes utf8 = {.at = calloc(GROWTH, text->len), .len = GROWTH * text->len};

    if (!utf8.at)
        return NN_ENOMEM;
    const bool is_whole =
        nn_encoding_convert(encoding, text->at, text->len, (char *)utf8.at, &utf8.len);
    const size_t valid = valid_len(&utf8);

    if (!is_whole || valid < utf8.len || valid == 0) {
        *line = line_at(utf8.at, valid);
        free(utf8.at);
        return NN_EFORMAT;
    }
    file_unload(text);
    *text = utf8;
    return NN_OK;
}

static int refuse(const struct file_bytes *text, const struct decoding *how, size_t line,
                  struct nn_error *error)
{
    const char *marked = marked_encoding(text);
    const bool is_named = how->named && *how->named;
    const bool has_nul = memchr(text->at, 0, text->len) != NULL;
    char remedy[REMEDY_MAX] = "";

    if (marked) {
        return file_fail(error, NN_EFORMAT, how->path,
                         "line %zu is not valid in %s, the encoding of the byte order mark", line,
                         marked);
    }
    if (how->option) {
        snprintf(remedy, sizeof remedy, ", or name its encoding, as in %s%s", how->option,
                 is_named  ? "NAME"
                 : has_nul ? "UTF-16LE"
                           : "Windows-1252");
    }
    return file_fail(error, NN_EFORMAT, how->path, "line %zu is not %.60s text; save it as UTF-8%s",
                     line, is_named ? how->named : "UTF-8", remedy);
}

/* Begins shortly before the first byte that is not ASCII; without one, it is empty.  It ends with a
 * byte such as a comma or a line feed, which no encoding uses within a character. */
static struct file_bytes excerpt_of(const struct file_bytes *text)
{
    size_t from = 0;

    while (text->len - from >= BLOCK && is_ascii(text->at + from))
        from += BLOCK;
    while (from < text->len && text->at[from] < 0x80)
        from++;
    if (from == text->len)
        return (struct file_bytes){.len = 0};
    from -= from < BLOCK ? from : BLOCK;
    size_t len = text->len - from < EXCERPT_MAX ? text->len - from : EXCERPT_MAX;
    while (from + len < text->len && len > 0 && text->at[from + len - 1] > ',')
        len--;
    return (struct file_bytes){.at = text->at + from, .len = len};
}

static size_t count_characters(const char *utf8, size_t len)
{
    size_t count = 0;

    for (size_t i = 0; i < len; i++)
        count += (utf8[i] & 0xc0) != 0x80;
    return count;
}

/* A table in any other encoding, such as UTF-16, is never valid UTF-8. */
static bool extends_ascii(const char *encoding)
{
    char out[GROWTH];
    size_t len = sizeof out;

    return nn_encoding_convert(encoding, (uint8_t[]){','}, 1, out, &len) && out[0] == ',';
}

enum reading { READ_UTF8, READ_NAMED, READ_EITHER };

/* For valid UTF-8.  Text in an encoding such as GBK may be that by chance if it has few different
 * words.  With one byte for each character, it would be nonsense. */
static enum reading choose_reading(const struct file_bytes *text, const struct decoding *how)
{
    char other[GROWTH * EXCERPT_MAX];
    size_t len = sizeof other;

    if (!how->named || !*how->named || strcmp(how->named, "UTF-8") == 0 || marked_encoding(text))
        return READ_UTF8;
    if (is_iso_2022(text, how->named))
        return READ_NAMED;
    const struct file_bytes excerpt = excerpt_of(text);
    if (excerpt.len == 0 || !extends_ascii(how->named) ||
        !nn_encoding_convert(how->named, excerpt.at, excerpt.len, other, &len) ||
        (len == excerpt.len && memcmp(other, excerpt.at, len) == 0))
        return READ_UTF8;
    if (how->count_known && how->count_known(other, len, how->arg) >
                                how->count_known((const char *)excerpt.at, excerpt.len, how->arg))
        return READ_NAMED;
    const bool has_multibyte = count_characters(other, len) < excerpt.len;
    return how->refuses_doubt && has_multibyte ? READ_EITHER : READ_UTF8;
}

int nn_encoding_decode(struct file_bytes *text, const struct decoding *how, struct nn_notes *notes,
                       struct nn_error *error)
{
    const size_t valid = valid_len(text);
    const enum reading reading = valid == text->len ? choose_reading(text, how) : READ_NAMED;

    if (reading == READ_UTF8)
        return NN_OK;
    if (reading == READ_EITHER) {
        return file_fail(error, NN_EFORMAT, how->path,
                         "is valid both in UTF-8 and in the named encoding %.60s; if it is UTF-8, "
                         "name that encoding, and otherwise save it as UTF-8",
                         how->named);
    }
    const char *marked = marked_encoding(text), *encoding = marked ? marked : how->named;
    size_t line = line_at(text->at, valid);

    if (!encoding || !*encoding)
        return refuse(text, how, line, error);
    if (!is_known(encoding)) {
        return file_fail(error, NN_EFORMAT, how->path,
                         "the encoding %.60s is unknown; expected a name from 'iconv -l'",
                         encoding);
    }
    const int err = replace(text, encoding, &line);
    if (err)
        return err == NN_ENOMEM ? file_no_memory(error, how->path) : refuse(text, how, line, error);
    if (!marked) /* A model's encoding also applies to files that its user has not described. */
        nn_note(notes, how->path, "not UTF-8; read as %.60s", encoding);
    return NN_OK;
}

bool nn_encoding_convert(const char *encoding, uint8_t *bytes, size_t len, char *out,
                         size_t *out_len)
{
    iconv_t converter = iconv_open("UTF-8", encoding);
    char *from = (char *)bytes;
    size_t left = *out_len;

    if ((intptr_t)converter == -1)
        return false;
    const bool ok = iconv(converter, &from, &len, &out, &left) != (size_t)-1 &&
                    iconv(converter, NULL, NULL, &out, &left) != (size_t)-1;
    iconv_close(converter);
    *out_len -= left;
    return ok;
}
