/* SPDX-License-Identifier: MIT */
/* The recursion in this file follows the table of fields, so the input cannot deepen it. */
#include <coordinator/store/decision_json.h>

#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/store/decision_fields.h>

#include <errno.h>
#include <float.h>
#include <inttypes.h>
#include <jansson.h>
#include <math.h>
#include <stdlib.h>

static const uint64_t exact_integer_max = UINT64_C(1) << DBL_MANT_DIG;

static_assert(sizeof(enum role) == sizeof(uint32_t), "an enum is read as 32 bits");

/* ---------- writing ---------- */

static bool is_zero(const struct decision_field *field, const char *value);

/* Returns the number of elements up to the last one that is not zero. */
static size_t used_count(const struct decision_field *element, const char *array)
{
    size_t count = ELASTIC_MEMBERS_MAX;

    while (count > 0 && is_zero(element, array + (count - 1) * element->size))
        count--;
    return count;
}

static bool is_zero(const struct decision_field *field, const char *value)
{
    static const char zeros[sizeof(uint64_t)];

    if (field->kind == DECISION_ARRAY)
        return used_count(field->parts, value) == 0;
    if (field->kind == DECISION_TEXT)
        return value[0] == '\0';
    if (field->kind != DECISION_OBJECT)
        return memcmp(value, zeros, field->size) == 0;
    for (const struct decision_field *part = field->parts; part->key; part++)
        if (!is_zero(part, value + part->offset))
            return false;
    return true;
}

static void write_uint(struct json_writer *json, const struct decision_field *field,
                       const void *value)
{
    const uint64_t number =
        field->size == sizeof(uint32_t) ? *(const uint32_t *)value : *(const uint64_t *)value;
    char text[TEXT_NUMBER_MAX];

    text_format(text, sizeof text, "%" PRIu64, number);
    if (number > exact_integer_max)
        json_write_text(json, field->key, text);
    else
        json_write_encoded(json, field->key, text);
}

/* Fewer digits are tried first, so that 0.05 does not become 0.050000000000000003. */
static void write_real(struct json_writer *json, const char *key, double value)
{
    char text[TEXT_NUMBER_MAX];

    text_format(text, sizeof text, "%.*g", DBL_DIG, value);
    if (islessgreater(strtod(text, NULL), value))
        text_format(text, sizeof text, "%.*g", DBL_DECIMAL_DIG, value);
    if (isfinite(value))
        json_write_encoded(json, key, strcmp(text, "-0") == 0 ? "-0.0" : text);
    else
        json_write_text(json, key, text);
}

static void write_value(struct json_writer *json, const struct decision_field *field,
                        const void *value);

static void write_fields(struct json_writer *json, const struct decision_field *table,
                         const char *object)
{
    for (const struct decision_field *field = table; field->key; field++)
        if (field->kind == DECISION_ENUM || !is_zero(field, object + field->offset))
            write_value(json, field, object + field->offset);
}

static void write_value(struct json_writer *json, const struct decision_field *field,
                        const void *value)
{
    switch (field->kind) {
    case DECISION_BOOL:
        json_write_bool(json, field->key, *(const bool *)value);
        break;
    case DECISION_UINT:
        write_uint(json, field, value);
        break;
    case DECISION_ENUM:
        json_write_text(json, field->key, field->name(*(const uint32_t *)value));
        break;
    case DECISION_REAL:
        write_real(json, field->key, *(const double *)value);
        break;
    case DECISION_TEXT:
        json_write_text(json, field->key, value);
        break;
    case DECISION_OBJECT:
        json_write_open(json, field->key, JSON_AS_OBJECT);
        if (!is_zero(field, value))
            write_fields(json, field->parts, value);
        json_write_close(json, JSON_AS_OBJECT);
        break;
    case DECISION_ARRAY:
        json_write_open(json, field->key, JSON_AS_ARRAY);
        for (size_t i = 0, count = used_count(field->parts, value); i < count; i++)
            write_value(json, field->parts, (const char *)value + i * field->parts->size);
        json_write_close(json, JSON_AS_ARRAY);
        break;
    }
}

char *decision_json_format(const struct logged_decision *entry)
{
    char *line = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&line, &len);
    struct json_writer json;

    if (!file)
        return NULL;
    json_write_begin(&json, file, JSON_LAYOUT_COMPACT);
    write_fields(&json, decision_fields, (const char *)entry);
    json_write_end(&json);
    const bool is_whole = !ferror(file);

    if (fclose(file) == 0 && is_whole)
        return line;
    free(line);
    return NULL;
}

/* ---------- reading ---------- */

/* Each enclosing object and array then puts its part of the path before this message. */
static bool expected(const char *what, char why[DECISION_WHY_MAX])
{
    text_format(why, DECISION_WHY_MAX, ": expected %s", what);
    return false;
}

static bool prepend_path(const char *part, char why[DECISION_WHY_MAX])
{
    char rest[DECISION_WHY_MAX];

    text_format(rest, sizeof rest, "%s", why);
    text_format(why, DECISION_WHY_MAX, "%s%s%s", part, rest[0] == ':' || rest[0] == '[' ? "" : ".",
                rest);
    return false;
}

static bool read_uint(const json_t *json, const struct decision_field *field, void *out,
                      char why[DECISION_WHY_MAX])
{
    const bool is_narrow = field->size == sizeof(uint32_t);
    const uint64_t type_max = is_narrow ? UINT32_MAX : UINT64_MAX;
    const uint64_t max = field->max > 0 ? field->max : type_max;
    const char *text = json_string_value(json);
    bool is_number = json_is_integer(json) && json_integer_value(json) >= 0;
    uint64_t number = (uint64_t)json_integer_value(json);

    if (text && text[0] && strspn(text, "0123456789") == strlen(text)) {
        errno = 0;
        number = strtoull(text, NULL, 10);
        is_number = errno == 0;
    }
    if (!is_number || number > max) {
        expected("an integer from 0 to ", why);
        text_append(why, DECISION_WHY_MAX, "%" PRIu64, max);
        return false;
    }
    if (is_narrow)
        *(uint32_t *)out = (uint32_t)number;
    else
        *(uint64_t *)out = number;
    return true;
}

static bool read_enum(const json_t *json, decision_name_fn *name, uint32_t *out,
                      char why[DECISION_WHY_MAX])
{
    if (json_is_string(json) && decision_parse_name(name, json_string_value(json), out))
        return true;
    expected("one of ", why);
    decision_list_names(name, why, DECISION_WHY_MAX);
    return false;
}

static bool read_real(const json_t *json, double *out, char why[DECISION_WHY_MAX])
{
    char *end;

    if (json_is_number(json)) {
        *out = json_number_value(json);
        return true;
    }
    *out = strtod(json_is_string(json) ? json_string_value(json) : "", &end);
    return (*end == '\0' && !isfinite(*out)) || expected("a number", why);
}

/* Texts reach the terminal, so they may hold no escape sequence. */
static bool read_text(const json_t *json, char *out, size_t cap, char why[DECISION_WHY_MAX])
{
    const char *text = json_string_value(json);
    size_t len = 0;

    while (text && elastic_is_quotable(text[len]))
        len++;
    if (!text || text[len] != '\0' || len >= cap) {
        expected("printable ASCII", why);
        text_append(why, DECISION_WHY_MAX, " of up to %zu characters", cap - 1);
        return false;
    }
    memcpy(out, text, len + 1);
    return true;
}

static bool read_value(const json_t *json, const struct decision_field *field, void *out,
                       char why[DECISION_WHY_MAX]);

static bool read_fields(const json_t *json, const struct decision_field *table, char *object,
                        char why[DECISION_WHY_MAX])
{
    for (const struct decision_field *field = table; field->key; field++) {
        const json_t *value = json_object_get(json, field->key);

        if (value && !read_value(value, field, object + field->offset, why))
            return prepend_path(field->key, why);
    }
    return true;
}

static bool read_array(const json_t *json, const struct decision_field *element, char *array,
                       char why[DECISION_WHY_MAX])
{
    char index[TEXT_NUMBER_MAX];

    if (!json_is_array(json) || json_array_size(json) > ELASTIC_MEMBERS_MAX) {
        expected("an array", why);
        text_append(why, DECISION_WHY_MAX, " of up to %d elements", ELASTIC_MEMBERS_MAX);
        return false;
    }
    for (size_t i = 0; i < json_array_size(json); i++) {
        if (read_value(json_array_get(json, i), element, array + i * element->size, why))
            continue;
        text_format(index, sizeof index, "[%zu]", i);
        return prepend_path(index, why);
    }
    return true;
}

static bool read_value(const json_t *json, const struct decision_field *field, void *out,
                       char why[DECISION_WHY_MAX])
{
    switch (field->kind) {
    case DECISION_BOOL:
        *(bool *)out = json_is_true(json);
        return json_is_boolean(json) || expected("true or false", why);
    case DECISION_UINT:
        return read_uint(json, field, out, why);
    case DECISION_ENUM:
        return read_enum(json, field->name, out, why);
    case DECISION_REAL:
        return read_real(json, out, why);
    case DECISION_TEXT:
        return read_text(json, out, field->size, why);
    case DECISION_OBJECT:
        return json_is_object(json) ? read_fields(json, field->parts, out, why)
                                    : expected("an object", why);
    case DECISION_ARRAY:
        return read_array(json, field->parts, out, why);
    }
    abort();
}

bool decision_json_parse(const char *line, size_t len, struct logged_decision *out,
                         char why[DECISION_WHY_MAX])
{
    json_t *json = json_loadb(line, len, JSON_REJECT_DUPLICATES, NULL);

    *out = (struct logged_decision){.policy = policy_default};
    text_format(why, DECISION_WHY_MAX, "not a JSON object");
    const bool is_read =
        json_is_object(json) && read_fields(json, decision_fields, (char *)out, why);

    json_decref(json);
    for (uint32_t i = 0; i < ELASTIC_MEMBERS_MAX; i++)
        if (!out->input.members[i].is_present)
            out->input.members[i] = (struct plan_member){.is_present = false};
    return is_read && decision_check(out, why);
}
