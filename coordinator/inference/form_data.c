/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/form_data.h>

#include <stdbool.h>
#include <stdio.h>
#include <string.h>

enum {
    BOUNDARY_MAX = 70, /* RFC 2046, 5.1.1 */
    LINE_END_LEN = 2,
    DELIMITER_BYTES = BOUNDARY_MAX + sizeof "\r\n--"
};

/* The line end before a boundary belongs to the delimiter, and not to the part that it follows. */
static bool find_delimiter(char delimiter[DELIMITER_BYTES], const char *type)
{
    static const char key[] = "boundary=";
    const char *boundary = strcasestr(type, key);

    if (!boundary)
        return false;
    boundary += strlen(key);
    const bool is_quoted = *boundary == '"';

    boundary += is_quoted;
    const size_t len = strcspn(boundary, is_quoted ? "\"" : "; \t");

    if (len == 0 || len > BOUNDARY_MAX)
        return false;
    snprintf(delimiter, DELIMITER_BYTES, "\r\n--%.*s", (int)len, boundary);
    return true;
}

static const char *find(struct form_span span, const char *text)
{
    return memmem(span.bytes, span.len, text, strlen(text));
}

/* Moves what precedes `separator` from `rest` to `before`, and drops the separator. */
static bool split(struct form_span *before, struct form_span *rest, const char *separator)
{
    const char *found = find(*rest, separator);

    if (!found)
        return false;
    *before = (struct form_span){rest->bytes, (size_t)(found - rest->bytes)};
    rest->bytes = found + strlen(separator);
    rest->len -= before->len + strlen(separator);
    return true;
}

static bool is_last_delimiter(struct form_span rest)
{
    return rest.len >= strlen("--") && memcmp(rest.bytes, "--", strlen("--")) == 0;
}

const char *form_data_file(struct form_span *file, const char *type, struct form_span body)
{
    char delimiter[DELIMITER_BYTES];
    struct form_span preamble, found = {.bytes = NULL};

    if (!find_delimiter(delimiter, type))
        return "has no valid boundary in its Content-Type";
    if (!split(&preamble, &body, delimiter + LINE_END_LEN))
        return "lacks the boundary that its Content-Type names";
    while (!is_last_delimiter(body)) {
        struct form_span part, headers;

        if (!split(&part, &body, delimiter))
            return "is incomplete";
        const bool is_file = split(&headers, &part, "\r\n\r\n") &&
                             (find(headers, "filename=") || find(headers, "filename*="));

        /* A browser sends an empty file for a field that was left blank. */
        if (!is_file || part.len == 0)
            continue;
        if (found.bytes)
            return "has several files";
        found = part;
    }
    if (!found.bytes)
        return "has no file, or an empty one";
    *file = found;
    return NULL;
}
