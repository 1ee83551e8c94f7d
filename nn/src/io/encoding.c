/* SPDX-License-Identifier: MIT */
#include "encoding.h"

#include "../text/notes.h"

#include <iconv.h>
#include <stdlib.h>
#include <string.h>

enum { CHUNK = 1 << 22, PROBE = 4096, GROWTH = 3 /* bytes of UTF-8 for one of the source */ };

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

/* Are these eight bytes all from 1 to 127? */
static bool is_ascii(const uint8_t *at)
{
    const uint64_t ones = UINT64_MAX / 255;
    uint64_t word;

    memcpy(&word, at, sizeof word);
    return ((word | (word - ones)) & ones << 7) == 0;
}

static bool is_utf8(const struct file_bytes *text)
{
    for (size_t i = 0, released = 0, len; i < text->len; i += len) {
        if (text->len - i >= sizeof(uint64_t) && is_ascii(text->at + i))
            len = sizeof(uint64_t);
        else
            len = text->at[i] < 0x80 ? text->at[i] != 0 : sequence_len(text->at + i, text->len - i);
        if (len == 0)
            return false;
        if (i - released > CHUNK)
            file_release(text, &released, i);
    }
    return true;
}

/* UTF-16 or UTF-32 by the byte order mark, or by the zero bytes of ASCII characters; or NULL. */
static const char *wide_encoding(const struct file_bytes *text)
{
    const size_t len = text->len < PROBE ? text->len : PROBE;
    size_t zeros[2] = {0, 0};

    if (starts_with(text, "\xff\xfe\0\0", 4) || starts_with(text, "\0\0\xfe\xff", 4))
        return "UTF-32";
    if (starts_with(text, "\xff\xfe", 2) || starts_with(text, "\xfe\xff", 2))
        return "UTF-16";
    for (size_t i = 0; i < len; i++)
        zeros[i % 2] += text->at[i] == 0;
    return zeros[1] > len / 4 ? "UTF-16LE" : zeros[0] > len / 4 ? "UTF-16BE" : NULL;
}

static int replace(struct file_bytes *text, const char *encoding)
{
    struct file_bytes utf8 = {.at = malloc(GROWTH * text->len), .len = GROWTH * text->len};

    if (!utf8.at)
        return NN_ENOMEM;
    if (!nn_encoding_convert(encoding, text->at, text->len, (char *)utf8.at, &utf8.len) ||
        !is_utf8(&utf8)) {
        free(utf8.at);
        return NN_EFORMAT;
    }
    file_unload(text);
    *text = utf8;
    return NN_OK;
}

int nn_encoding_decode(struct file_bytes *text, const char *encoding, const char *path,
                       struct nn_notes *notes, struct nn_error *error)
{
    const char *wide = wide_encoding(text);

    if (!wide && is_utf8(text))
        return NN_OK;
    if (!wide && memchr(text->at, 0, text->len))
        return file_fail(error, NN_EFORMAT, path, "contains NUL bytes; expected a text table");
    const bool guessed = !wide && (!encoding || !*encoding);
    encoding = wide ? wide : guessed ? "Windows-1252" : encoding;
    int err = replace(text, encoding);
    if (guessed && err == NN_EFORMAT) {
        encoding = "ISO-8859-1"; /* has every byte, so the numbers load whatever the names are */
        err = replace(text, encoding);
    }
    if (guessed)
        nn_note(notes, path, "not UTF-8; read as %s (see data.csv.encoding)", encoding);
    if (err == NN_ENOMEM)
        return file_no_memory(error, path);
    if (err) {
        return file_fail(
            error, err, path,
            "cannot be decoded as UTF-8 or %s; set data.csv.encoding to a name from 'iconv -l'",
            encoding);
    }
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
