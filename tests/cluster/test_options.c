/* SPDX-License-Identifier: MIT */
#include <cluster/util/options.h>

#include <cluster/util/text.h>

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { WORDS_MAX = 16, LIST_MAX = 2 };

/* A command line, and what it stores or the error.  '' stands for an empty word. */
static const char *const cases[][2] = {
    {"", "0 - 0 [] () <>"},
    {"a --flag - --text t", "1 t 0 [] (a-) <>"},
    {"--text a --text --flag", "0 --flag 0 [] () <>"},
    {"--text '' ''", "0  0 [] () <>"},
    {"--number 2 --number +09", "0 - 9 [] () <>"},
    {"--list a --take x --list b --take y", "0 - 0 [ab] () <xy>"},
    {"a --final --wat b c", "0 - 0 [] (a) <>"},
    {"--wat --final", "--wat: unknown option (see p --help)"},
    {"--fla", "--fla: unknown option (see p --help)"},
    {"--text=a=b c=d", "0 a=b 0 [] (c=d) <>"},
    {"--text= a", "0  0 [] (a) <>"},
    {"--text --number=3", "0 --number=3 0 [] () <>"},
    {"--number=3 --list=--flag --take=x --list b", "0 - 3 [--flagb] () <x>"},
    {"--flag=1", "--flag: takes no value (see p --help)"},
    {"--final=", "--final: takes no value (see p --help)"},
    {"--tex=a", "--tex=a: unknown option (see p --help)"},
    {"--=a", "--=a: unknown option (see p --help)"},
    {"--number=", "--number : expected an integer from 2 to 9"},
    {"-- a", "--: unknown option (see p --help)"},
    {"a b c", "c: unexpected argument (see p --help)"},
    {"--text", "--text: missing value (see p --help)"},
    {"--take", "--take: missing value (see p --help)"},
    {"--take bad", "--take refused"},
    {"--list a --list b --list c", "--list: too many; the maximum is 2"},
    {"--number 1", "--number 1: expected an integer from 2 to 9"},
    {"--number 10", "--number 10: expected an integer from 2 to 9"},
    {"--number 2x", "--number 2x: expected an integer from 2 to 9"},
    {"--number ''", "--number : expected an integer from 2 to 9"},
    {"--number 4294967298", "--number 4294967298: expected an integer from 2 to 9"},
    {"--number -18446744073709551614",
     "--number -18446744073709551614: expected an integer from 2 to 9"},
    {"a b c\nd", "c?d: unexpected argument (see p --help)"},
};

static int take(void *taken, const char *name, const char *value, char why[OPTIONS_WHY_MAX])
{
    text_append(taken, OPTIONS_WHY_MAX, "%s", value);
    text_format(why, OPTIONS_WHY_MAX, "%s refused", name);
    return strcmp(value, "bad") == 0 ? -1 : 0;
}

START_TEST(options__stores_values_or_names_the_mistake)
{
    const char *text = "-", *list[LIST_MAX] = {"", ""}, *operands[LIST_MAX] = {"", ""};
    char line[128], *words[WORDS_MAX] = {NULL}, taken[OPTIONS_WHY_MAX] = "",
                    result[OPTIONS_WHY_MAX];
    size_t list_count = 0, count = 0;
    uint32_t number = 0;
    bool flag = false;
    const struct option first[] = {{"--flag", .given = &flag},
                                   {"--text", .text = &text},
                                   {"--final", .is_final = true},
                                   {.name = NULL}};
    const struct option second[] = {{"--number", .number = &number, .min = 2, .max = 9},
                                    {"--list", .text = list, .count = &list_count, .max = LIST_MAX},
                                    {"--take", .take = take},
                                    {.name = NULL}};
    struct options options = {"p", {first, second}, taken, operands, .operands_max = LIST_MAX};

    memcpy(line, cases[_i][0], strlen(cases[_i][0]) + 1);
    for (char *word = strtok(line, " "); word; word = strtok(NULL, " "))
        words[count++] = strcmp(word, "''") == 0 ? word + 2 : word;
    if (options_read(&options, words, result) == 0)
        text_format(result, sizeof result, "%d %s %u [%s%s] (%s%s) <%s>", flag, text, number,
                    list[0], list[1], operands[0], operands[1], taken);
    ck_assert_str_eq(result, cases[_i][1]);
    ck_assert((options.unknown != NULL) == (strstr(result, "unknown option") != NULL));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("options");
    TCase *tcase = tcase_create("options");

    tcase_add_loop_test(tcase, options__stores_values_or_names_the_mistake, 0,
                        sizeof cases / sizeof *cases);
    suite_add_tcase(suite, tcase);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
