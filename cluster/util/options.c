/* SPDX-License-Identifier: MIT */
#include <cluster/util/options.h>

#include <cluster/util/text.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int store(const struct options *options, const struct option *option, const char *value,
                 char why[OPTIONS_WHY_MAX])
{
    if (!value)
        return options_fail(options->program, option->name, ": missing value", why);
    if (option->take)
        return option->take(options->context, option->name, value, why);
    if (option->number)
        return options_number(option, value, why);
    if (option->count && *option->count == option->max) {
        text_format(why, OPTIONS_WHY_MAX, "%s: too many; the maximum is %u", option->name,
                    option->max);
        return -1;
    }
    option->text[option->count ? (*option->count)++ : 0] = value;
    return 0;
}

static int add_operand(struct options *options, const char *word, char why[OPTIONS_WHY_MAX])
{
    if (word[0] == '-' && word[1]) {
        options->unknown = word;
        return options_fail(options->program, word, ": unknown option", why);
    }
    if (options->operands_count < options->operands_max) {
        options->operands[options->operands_count++] = word;
        return 0;
    }
    if (options->operands_max <= 2) /* not a list */
        return options_fail(options->program, word, ": unexpected argument", why);
    text_format(why, OPTIONS_WHY_MAX, "too many arguments; the maximum is %zu",
                options->operands_max);
    return -1;
}

int options_read(struct options *options, char *const *words, char why[OPTIONS_WHY_MAX])
{
    for (; *words; words++) {
        char name[OPTIONS_NAME_MAX];
        const char *attached = options_split(*words, name);
        const struct option *option = options_find(options->tables[0], name);

        if (!option)
            option = options_find(options->tables[1], name);
        if (!option) {
            if (add_operand(options, *words, why) < 0)
                return -1;
            continue;
        }
        const bool has_value = option->text || option->number || option->take;
        if (attached && !has_value)
            return options_fail(options->program, name, ": takes no value", why);
        if (has_value && store(options, option, attached ? attached : *++words, why) < 0)
            return -1;
        if (option->given)
            *option->given = true;
        if (option->is_final)
            break;
    }
    return 0;
}

const char *options_split(const char *word, char name[OPTIONS_NAME_MAX])
{
    const char *equals = strncmp(word, "--", 2) == 0 ? strchr(word, '=') : NULL;
    const size_t len = equals ? (size_t)(equals - word) : strlen(word);

    snprintf(name, OPTIONS_NAME_MAX, "%.*s", (int)len, word);
    return equals ? equals + 1 : NULL;
}

const struct option *options_find(const struct option *table, const char *name)
{
    for (; table && table->name; table++)
        if (strcmp(table->name, name) == 0)
            return table;
    return NULL;
}

int options_number(const struct option *option, const char *value, char why[OPTIONS_WHY_MAX])
{
    char *end;

    if (!value)
        return 0;
    errno = 0;
    const unsigned long number = strtoul(value, &end, 10);
    const bool is_number = errno == 0 && end != value && !*end && value[0] != '-';
    if (!is_number || number < option->min || number > option->max) {
        text_format(why, OPTIONS_WHY_MAX, "%s %s: expected an integer from %u to %u", option->name,
                    value, option->min, option->max);
        return -1;
    }
    *option->number = (uint32_t)number;
    return 0;
}

int options_fail(const char *program, const char *start, const char *end, char why[OPTIONS_WHY_MAX])
{
    text_format(why, OPTIONS_WHY_MAX, "%s%s (see %s --help)", start, end, program);
    return -1;
}
