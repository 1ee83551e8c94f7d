/* SPDX-License-Identifier: MIT */
#include "names.h"

#include "nn/internal/formula_guard.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <jansson.h>

void nn_names_close(struct names *names)
{
    json_decref(names->list);
    json_decref(names->exact);
    json_decref(names->folded);
    *names = (struct names){.count = 0};
}

/* Infinity for text, including codes such as 1E5 and those too long to compare as doubles. */
static double value_of(const char *name)
{
    double value;

    if (strpbrk(name, "eE") && !strpbrk(name, ".+-"))
        return HUGE_VAL;
    return nn_cell_number(nn_cell_of(name), '.', &value) && fabs(value) < 1e15 ? value + 0.0
                                                                               : HUGE_VAL;
}

/* A data frame holds these as 1 and 0. */
static bool is_true_or_false(const char *name)
{
    return nn_cell_is_in(nn_cell_of(name), "true\nfalse");
}

/* Formats differ in the T before a time, and in whether they write midnight.  `text` is folded. */
static void fold_time(char *text)
{
    static const char date[] = "0000-00-00";
    char *time = text;

    for (const char *form = date; *form; form++, time++) {
        if (*form == '0' ? *time < '0' || *time > '9' : *time != *form)
            return;
    }
    if (*time == 't')
        memmove(time, time + 1, strlen(time));
    if (strcmp(time, "00:00:00") == 0)
        *time = '\0';
}

static const char *fold(const char *name, char out[CELL_TEXT_MAX])
{
    const double value =
        is_true_or_false(name) ? nn_cell_boolean(nn_cell_of(name)) : value_of(name);
    size_t len = 0;

    if (isfinite(value)) {
        snprintf(out, CELL_TEXT_MAX, " %a", value);
        return out;
    }
    name += nn_formula_has_guard(name);
    for (name += strncmp(name, "# ", 2) == 0; *name && len < CELL_TEXT_MAX - 1; name++) {
        if (strncmp(name, "\u00a0", 2) == 0)
            name++;
        else if (*name >= 'A' && *name <= 'Z')
            out[len++] = (char)(*name - 'A' + 'a');
        else if (!strchr(" _\t\r\n", *name))
            out[len++] = *name;
    }
    out[len] = '\0';
    fold_time(out);
    return out;
}

size_t nn_names_add(struct names *names, const char *name)
{
    const size_t known = nn_names_find_exact(names, name);
    const json_int_t idx = (json_int_t)names->count;
    char key[CELL_TEXT_MAX];

    if (known != NAMES_NONE)
        return known;
    if (!names->list) {
        nn_names_close(names);
        *names = (struct names){0, json_array(), json_object(), json_object()};
    }
    const bool collides = json_object_get(names->folded, fold(name, key)) != NULL;
    if (json_array_append_new(names->list, json_string(name)) ||
        json_object_set_new_nocheck(names->exact, name, json_integer(idx)) ||
        json_object_set_new_nocheck(names->folded, key, collides ? json_null() : json_integer(idx)))
        return NAMES_NONE;
    return names->count++;
}

bool nn_names_append(struct names *names, const char *name)
{
    if (!names->list)
        names->list = json_array();
    if (json_array_append_new(names->list, json_string(name)))
        return false;
    names->count++;
    return true;
}

const char *nn_names_at(const struct names *names, size_t idx)
{
    return json_string_value(json_array_get(names->list, idx));
}

static size_t lookup(const json_t *index, const char *key)
{
    const json_t *idx = json_object_get(index, key);

    return json_is_integer(idx) ? (size_t)json_integer_value(idx) : NAMES_NONE;
}

size_t nn_names_find_exact(const struct names *names, const char *name)
{
    return lookup(names->exact, name);
}

size_t nn_names_find(const struct names *names, const char *name)
{
    const size_t idx = nn_names_find_exact(names, name);
    char key[CELL_TEXT_MAX];

    return idx != NAMES_NONE ? idx : lookup(names->folded, fold(name, key));
}

const char *nn_names_lookalike(const struct names *names)
{
    char key[CELL_TEXT_MAX];

    for (size_t i = 0; i < names->count; i++) {
        if (lookup(names->folded, fold(nn_names_at(names, i), key)) == NAMES_NONE)
            return nn_names_at(names, i);
    }
    return NULL;
}

const char *nn_names_padded_twin(const struct names *names)
{
    char key[CELL_TEXT_MAX];

    for (size_t i = 0; i < names->count; i++) {
        const char *name = nn_names_at(names, i);

        if (isfinite(value_of(name)) && nn_cell_has_code_spelling(nn_cell_of(name), '.') &&
            lookup(names->folded, fold(name, key)) == NAMES_NONE)
            return name;
    }
    return NULL;
}

struct sort_key {
    double value;
    const char *name;
};

static int compare(const void *left, const void *right)
{
    const struct sort_key *a = left, *b = right;

    return a->value < b->value ? -1 : a->value > b->value ? 1 : strcmp(a->name, b->name);
}

bool nn_names_sort(struct names *out, const struct names *names, bool keeps_codes)
{
    const bool keeps_all = keeps_codes && nn_names_padded_twin(names);
    const size_t count = names->count;
    struct sort_key *keys = calloc(count + 1, sizeof *keys);
    bool ok = true;

    if (!keys)
        return false;
    for (size_t i = 0; i < count; i++)
        keys[i] = (struct sort_key){value_of(nn_names_at(names, i)), nn_names_at(names, i)};
    qsort(keys, count, sizeof *keys, compare);
    for (size_t i = 0; ok && i < count; i++) {
        if (i == 0 || keeps_all || !isfinite(keys[i].value) || keys[i].value > keys[i - 1].value)
            ok = nn_names_add(out, keys[i].name) != NAMES_NONE;
    }
    free(keys);
    return ok;
}

const char *nn_names_show(const struct names *names, char out[NAMES_SHOWN_MAX])
{
    size_t len = 0;

    out[0] = '\0';
    for (size_t i = 0; i < names->count; i++) {
        const char *name = nn_names_at(names, i);
        const bool fits = len + strlen(name) + sizeof ", , ..." < NAMES_SHOWN_MAX;

        len += (size_t)snprintf(out + len, NAMES_SHOWN_MAX - len, "%s%s", i ? ", " : "",
                                fits ? name : "...");
        if (!fits)
            break;
    }
    return out;
}
