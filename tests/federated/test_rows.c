/* SPDX-License-Identifier: MIT */
/* What identifies the rows of a site, and which of them it holds out. */
#include <nn/internal/site_data.h>

#include <check.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { ROWS = 437, BLOCK_ROWS_MIN = 20 };

struct reading {
    const char *drop, *sentinels;
    struct nn_split split;
};

static struct nn_source table_of(const char *text, char path[32])
{
    const int fd = memfd_create("table", MFD_CLOEXEC);

    dprintf(fd, "%s", text);
    snprintf(path, 32, "/proc/self/fd/%d", fd);
    return (struct nn_source){.path = path, .answers = NN_TARGETS, .columns = "y"};
}

static struct nn_site_identity read_site(const char *text, struct reading how, struct nn_data *out)
{
    char paths[2][32];
    const struct nn_source template = table_of("a,b,y\n1,1.5,1\n2,2.5,2\n", paths[0]);
    const struct nn_source site = table_of(text, paths[1]);
    struct nn_data_options options = {
        .outputs = 1, .drop = how.drop, .robust = {.enabled = true, .sentinels = how.sentinels}};
    struct nn_site_identity identity = {.holds_out_blocks = true};
    struct nn_error error, mismatch;
    struct nn_data fitted, data;

    ck_assert_msg(nn_data_fit(&fitted, &template, &options, NULL, &error) == 0, "%s", error.text);
    options.split = how.split;
    ck_assert_msg(nn_site_read(&data, fitted.schema, &site, &options,
                               &(struct nn_report){NULL, &error, &mismatch}, &identity) == 0,
                  "%s", error.text);
    nn_data_free(&fitted);
    if (out)
        *out = data;
    else
        nn_data_free(&data);
    return identity;
}

#define HEADER "a,b,y,seen\n"
#define FIRST  "1,0.5,3,2020-01-02\n"
#define SECOND "2,,4,2021-03-04\n"
#define THIRD  "7,1.25,5,2022-05-06\n"

static const struct {
    const char *text;
    struct reading how;
    bool is_same;
} variants[] = {
    {HEADER THIRD FIRST SECOND, .is_same = true},
    {HEADER FIRST SECOND THIRD, {.drop = "b"}, true},
    {HEADER FIRST SECOND THIRD, {.sentinels = "a=9"}, true},
    {HEADER FIRST SECOND THIRD "8,1,,2023-01-01\n", .is_same = true}, /* it enters no sum */
    {"y;day;b;a\n3;2020-01-02 00:00:00;0,50;1\n4;2021-03-04 00:00:00;NA;2\n"
     "5;2022-05-06 00:00:00;1,25;7\n",
     {.drop = "b"},
     true},
    {"[{\"a\":1.0,\"b\":0.5,\"y\":3,\"seen\":\"2020-01-02\"},"
     "{\"a\":2,\"b\":null,\"y\":4,\"seen\":\"2021-03-04\"},"
     "{\"a\":7,\"b\":1.25,\"y\":5,\"seen\":\"2022-05-06\"}]",
     .is_same = true},
    {"," HEADER "0," THIRD "1," FIRST "2," SECOND, .is_same = true},
    {HEADER "1,0.5,3,02/01/2020\n2,,4,04/03/2021\n7,1.25,5,06/05/2022\n", .is_same = true},
    {HEADER "1,0.5,3,02.01.2020\n2,,4,04.03.2021\n7,1.25,5,06.05.2022\n", .is_same = true},
    {HEADER "1,0.5,3,01/02/2020\n2,,4,03/04/2021\n7,1.25,5,05/06/2022\n", .is_same = true},
    {HEADER FIRST SECOND "7,1.25,5,2022-04-07\n", .is_same = false},
    {HEADER FIRST SECOND "7,1.25,5,2023-05-06\n", .is_same = false},
    {HEADER FIRST SECOND, .is_same = false},
    {HEADER FIRST SECOND THIRD THIRD, .is_same = false},
    {HEADER FIRST SECOND "7,1.26,5,2022-05-06\n", {.drop = "b"}, false},
    {HEADER FIRST SECOND "5,1.25,7,2022-05-06\n", .is_same = false},
    {HEADER "2,0.5,3,2020-01-02\n1,,4,2021-03-04\n" THIRD, .is_same = false},
    {HEADER FIRST SECOND THIRD, {.sentinels = "a=7"}, false},
    {HEADER FIRST SECOND THIRD, {.sentinels = "y=5"}, false},
};

START_TEST(identity__is_that_of_the_rows_that_enter_sums)
{
    const struct nn_site_identity first =
        read_site(HEADER FIRST SECOND THIRD, (struct reading){.drop = NULL}, NULL);
    const struct nn_site_identity other = read_site(variants[_i].text, variants[_i].how, NULL);

    ck_assert_int_eq(memcmp(first.rows, other.rows, sizeof first.rows) == 0, variants[_i].is_same);
}
END_TEST

/* A row's target is its number. */
static void find_held_out(struct reading how, bool is_reversed, bool is_held[ROWS])
{
    static char text[32 * ROWS];
    struct nn_data data;
    int len = sprintf(text, "a,b,y\n");

    for (int i = 0; i < ROWS; i++) {
        const int row = is_reversed ? ROWS - 1 - i : i;

        len += sprintf(text + len, "%d,%d.5,%d\n", row % 7, row % 11, row);
    }
    read_site(text, how, &data);
    memset(is_held, 0, ROWS * sizeof *is_held);
    for (uint64_t id = 0; id < nn_dataset_count(data.held_out); id++) {
        float target;

        nn_dataset_gather_targets(data.held_out, &id, 1, &target);
        is_held[(int)target] = true;
    }
    const double share = (double)nn_dataset_count(data.held_out) / ROWS;

    ck_assert_double_eq_tol(share, how.split.fraction, 0.05);
    nn_data_free(&data);
}

START_TEST(splits__differ_by_whole_blocks)
{
    bool before[ROWS] = {false}, now[ROWS];

    for (uint32_t percent = 1; percent <= 50; percent++) {
        uint32_t added = 0;

        find_held_out(
            (struct reading){.drop = percent % 3 ? NULL : "b", .split = {percent / 100.0, percent}},
            percent % 2, now);
        for (size_t row = 0; row < ROWS; row++) {
            ck_assert(now[row] || !before[row]);
            added += now[row] && !before[row];
        }
        ck_assert(added == 0 || added >= BLOCK_ROWS_MIN);
        memcpy(before, now, sizeof now);
    }
}
END_TEST

START_TEST(split__holds_out_nothing_of_a_few_rows)
{
    struct nn_data data;

    read_site(HEADER FIRST SECOND THIRD, (struct reading){.split.fraction = 0.5}, &data);
    ck_assert_ptr_null(data.held_out);
    ck_assert_uint_eq(nn_site_count(&data), 3);
    nn_data_free(&data);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("rows");
    TCase *tests = tcase_create("rows");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tests, identity__is_that_of_the_rows_that_enter_sums, 0,
                        sizeof variants / sizeof *variants);
    tcase_add_test(tests, splits__differ_by_whole_blocks);
    tcase_add_test(tests, split__holds_out_nothing_of_a_few_rows);
    suite_add_tcase(suite, tests);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed > 0;
}
