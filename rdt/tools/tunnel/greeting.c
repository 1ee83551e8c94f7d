/* SPDX-License-Identifier: MIT */
#include "greeting.h"

#include <string.h>

static const char title_1[GREETING_TITLE_LEN + 1] = "rdt-cat tunnel 1\n";
static const char title_2[GREETING_TITLE_LEN + 1] = "rdt-cat tunnel 2\n";

bool greeting_is_name(const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        const char c = text[i];
        const bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');

        if (!is_letter && (c < '0' || c > '9') && c != '-' && c != '_')
            return false;
    }
    return len <= SERVICE_NAME_MAX;
}

bool greeting_decode(struct greeting *out, const uint8_t *bytes, size_t len)
{
    struct greeting greeting = {.count = 0};

    if (len == GREETING_TITLE_LEN && memcmp(bytes, title_1, len) == 0) {
        *out = (struct greeting){.is_version_1 = true, .count = 1};
        return true;
    }
    if (len < GREETING_TITLE_LEN || memcmp(bytes, title_2, GREETING_TITLE_LEN) != 0)
        return false;
    for (size_t at = GREETING_TITLE_LEN; at < len;) {
        const char *name = (const char *)bytes + at;
        const char *end = memchr(name, '\n', len - at);

        if (!end || greeting.count == SERVICES_MAX || !greeting_is_name(name, (size_t)(end - name)))
            return false;
        memcpy(greeting.names[greeting.count++], name, (size_t)(end - name));
        at += (size_t)(end - name) + 1;
    }
    *out = greeting;
    return true;
}

size_t greeting_encode(const struct greeting *greeting, uint8_t bytes[GREETING_MAX])
{
    size_t len = GREETING_TITLE_LEN;

    memcpy(bytes, greeting->is_version_1 ? title_1 : title_2, len);
    for (size_t i = 0; i < greeting->count && !greeting->is_version_1; i++) {
        const size_t name_len = strlen(greeting->names[i]);

        memcpy(bytes + len, greeting->names[i], name_len);
        len += name_len;
        bytes[len++] = '\n';
    }
    return len;
}

int greeting_find(const struct greeting *greeting, const char *name)
{
    for (size_t i = 0; i < greeting->count; i++) {
        if (strcmp(greeting->names[i], name) == 0)
            return (int)i;
    }
    return -1;
}
