/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_TEXT_H
#define RDT_CORE_TEXT_H

/* A borrowed piece of a link's settings or of a trace.  It has no terminating NUL. */

#include <stdbool.h>
#include <string.h>

struct text {
    const char *at;
    size_t len;
};

static inline bool equals(struct text text, const char *name)
{
    return strlen(name) == text.len && memcmp(text.at, name, text.len) == 0;
}

static inline bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static inline struct text text_before(struct text text, char separator)
{
    const char *stop = memchr(text.at, separator, text.len);

    return (struct text){text.at, stop ? (size_t)(stop - text.at) : text.len};
}

static inline bool text_has(struct text text, char c)
{
    return text_before(text, c).len < text.len;
}

/* Empty if the text is shorter than `len`. */
static inline struct text text_skip(struct text text, size_t len)
{
    const size_t skipped = len < text.len ? len : text.len;

    return (struct text){text.at + skipped, text.len - skipped};
}

static inline struct text text_after(struct text text, char separator)
{
    return text_skip(text, text_before(text, separator).len + 1);
}

/* Removes `prefix` if the text starts with it. */
static inline bool text_take(struct text *text, const char *prefix)
{
    const size_t len = strlen(prefix);

    if (len > text->len || memcmp(text->at, prefix, len) != 0)
        return false;
    *text = text_skip(*text, len);
    return true;
}

static inline struct text text_trimmed(struct text text)
{
    while (text.len > 0 && (text.at[0] == ' ' || text.at[0] == '\t'))
        text = text_skip(text, 1);
    while (text.len > 0 && (text.at[text.len - 1] == ' ' || text.at[text.len - 1] == '\t'))
        text.len--;
    return text;
}

#endif
