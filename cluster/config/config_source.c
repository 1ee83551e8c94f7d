/* SPDX-License-Identifier: MIT */
#include <cluster/config/config_reading.h>
#include <cluster/util/json_text.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FILE_MAX = 1 << 20 };

int config_load_text(struct config_reading *r)
{
    FILE *file = fopen(r->path, "rb");
    unsigned line;
    bool failed;

    if (!file)
        return config_fail(r, "", "cannot read it: %s (allowed: a JSON file)", strerror(errno));
    r->text = malloc(FILE_MAX + 1);
    if (!r->text) {
        fclose(file);
        return config_fail(r, "", "out of memory");
    }
    r->len = fread(r->text, 1, FILE_MAX + 1, file);
    failed = ferror(file) != 0;
    if (failed)
        config_fail(r, "", "cannot read it: %s (allowed: a JSON file)", strerror(errno));
    fclose(file);
    if (failed)
        return -1;
    if (r->len > FILE_MAX)
        return config_fail(r, "", "is too large (allowed: at most %d bytes)", FILE_MAX);
    line = json_text_strip(r->text, r->len);
    if (line > 0) {
        snprintf(r->why, CONFIG_WHY_MAX, "%s:%u: unterminated comment (allowed: */)", r->path,
                 line);
        return -1;
    }
    if (strspn(r->text, " \t\r\n") >= r->len && memchr(r->text, '\0', r->len) == NULL)
        return config_fail(r, "", "is empty (allowed: an object with model, data, train, cluster)");
    return 0;
}

json_t *config_parse(const struct config_reading *r)
{
    json_error_t error;
    json_t *root = json_loadb(r->text, r->len, JSON_REJECT_DUPLICATES, &error);

    if (!root) {
        snprintf(r->why, CONFIG_WHY_MAX, "%s:%d: invalid JSON at column %d: %s (allowed: RFC 8259)",
                 r->path, error.line > 0 ? error.line : 1, error.column, error.text);
        return NULL;
    }
    if (!json_is_object(root)) {
        config_fail(r, "", "is %s (allowed: an object with model, data, train, cluster)",
                    config_kind_of(root));
        json_decref(root);
        return NULL;
    }
    return root;
}

int config_apply_set(const struct config_reading *r, json_t *root, const char *set)
{
    size_t key_len = strcspn(set, "=");
    const char *key = set;
    json_t *value;

    if (set[key_len] != '=' || key_len == 0 || key_len >= CONFIG_KEY_MAX) {
        snprintf(r->why, CONFIG_WHY_MAX, "--set %.100s: not a setting (allowed: section.key=value)",
                 set);
        return -1;
    }
    value = json_loads(set + key_len + 1, JSON_DECODE_ANY | JSON_REJECT_DUPLICATES, NULL);
    if (!value)
        value = json_string(set + key_len + 1);
    if (!value) {
        snprintf(r->why, CONFIG_WHY_MAX, "--set %.200s: %.*s: not UTF-8 (allowed: UTF-8 text)", set,
                 (int)key_len, key);
        return -1;
    }
    while (value) {
        char part[CONFIG_KEY_MAX];
        size_t len = strcspn(key, ".=");
        json_t *next;

        snprintf(part, sizeof part, "%.*s", (int)len, key);
        key += len + 1;
        if (key[-1] == '=')
            return json_object_set_new(root, part, value) ? config_fail(r, part, "out of memory")
                                                          : 0;
        next = json_object_get(root, part);
        if (!json_is_object(next)) {
            next = json_object();
            if (json_object_set_new(root, part, next))
                break;
        }
        root = next;
    }
    json_decref(value);
    snprintf(r->why, CONFIG_WHY_MAX, "--set %.100s: not a setting (allowed: section.key=value)",
             set);
    return -1;
}
