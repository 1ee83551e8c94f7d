/* SPDX-License-Identifier: MIT */
#include "disk.h"
#include "nn/data.h"

#include <check.h>
#include <locale.h>
#include <stdlib.h>
#include <string.h>

static struct nn_dataset *data;
static struct nn_error error;

static void set_up(void)
{
    disk_open();
    data = NULL;
    memset(&error, 0, sizeof error);
}

static void tear_down(void)
{
    nn_dataset_free(data);
    disk_close();
}

static const char *put(const char *text)
{
    return disk_put("t.csv", text, strlen(text));
}

/* Without a schema, a table is read as plain numbers. */
static int read_table(struct nn_dataset **out, const struct nn_source *source, uint32_t outputs,
                      struct nn_error *why)
{
    struct nn_data loaded;
    const int err = nn_data_load(&loaded, NULL, source,
                                 &(struct nn_data_options){.outputs = outputs}, NULL, why);

    if (err == NN_OK)
        *out = loaded.samples;
    return err;
}

static int read_labels(struct nn_dataset **out, const char *path, const char *columns,
                       uint64_t limit, uint32_t outputs, struct nn_error *why)
{
    return read_table(
        out, &(struct nn_source){NN_TABLE, path, NN_LABELS, .columns = columns, .limit = limit},
        outputs, why);
}

static int read_targets(struct nn_dataset **out, const char *path, const char *columns,
                        uint64_t limit, uint32_t outputs, struct nn_error *why)
{
    return read_table(
        out, &(struct nn_source){NN_TABLE, path, NN_TARGETS, .columns = columns, .limit = limit},
        outputs, why);
}

static const float expected[6] = {1.5f, -2, 0.25f, 1e3f, 0, 7};

/* Three samples of two values, the labels 2, 0, 1. */
static void expect_table(void)
{
    static const struct nn_normalize as_is = {.scale = 1, .deviation = 1};
    static const uint64_t ids[3] = {0, 1, 2};
    uint32_t labels[3];
    float x[6];

    ck_assert_uint_eq(nn_dataset_count(data), 3);
    ck_assert_uint_eq(nn_dataset_inputs(data), 2);
    ck_assert_int_eq(nn_dataset_element(data), NN_F32);
    ck_assert_int_eq(nn_dataset_gather(data, &as_is, ids, 3, x, labels), NN_OK);
    for (size_t i = 0; i < 6; i++)
        ck_assert(x[i % 2 * 3 + i / 2] == expected[i]);
    ck_assert_uint_eq(labels[0], 2);
    ck_assert_uint_eq(labels[1], 0);
    ck_assert_uint_eq(labels[2], 1);
}

static const struct good {
    const char *text;
    const char *column;
} good[] = {
    {"1.5,-2,2\n0.25,1e3,0\n0,7,1\n", "last"},
    {"2,1.5,-2\n0,0.25,1000\n1,0.0,007", "first"},
    {"a,b,class\n1.5,-2,2\n0.25,1e3,0\n0,7,1\n", "last"},
    {"a,b,class\n1.5,-2,2\n0.25,1e3,0\n0,7,1\n", "class"},
    {"a\tclass\tb\r\n1.5\t2\t-2\r\n0.25\t0\t1e3\r\n0\t1\t7\r\n", "class"},
    {"\"a;b\";\"the \"\"class\"\"\";c\n\"1.5\";2;\"-2\"\n.25;0.0;+1e3\n0;1;7\n", "the \"class\""},
    {"0,1,2\n1.5,-2,2\n0.25,1e3,0\n0,7,1\n", "2"}, /* names are numbers: pandas */
    {"\xef\xbb\xbf"
     "1.5 , -2,2\n\n0.25,1e3, 0\r\n  \n0,7,1\n\n",
     "last"},
    {"\"two\nlines\",b,class\n1.5,-2,2\n0.25,1e3,0\n0,7,1\n", "class"},
    {",b,class\n1.5,-2,2\n0.25,1e3,0\n0,7,1\n", "last"},
};

START_TEST(csv__reads_every_good_table)
{
    const struct good *g = &good[_i];

    ck_assert_msg(read_labels(&data, put(g->text), g->column, 0, 3, &error) == NN_OK, "%s",
                  error.text);
    expect_table();
}
END_TEST

START_TEST(csv__reads_gzip)
{
    const char *path = disk_put_gzip("t.csv.gz", good[0].text, strlen(good[0].text));

    ck_assert_int_eq(read_labels(&data, path, "last", 0, 3, &error), NN_OK);
    expect_table();
}
END_TEST

START_TEST(csv__limit_takes_the_first_samples)
{
    const char *path = put("1,0\n2,1\nwhat?\n");

    ck_assert_int_eq(read_labels(&data, path, "last", 2, 3, &error), NN_OK);
    ck_assert_uint_eq(nn_dataset_count(data), 2);
}
END_TEST

/* Numbers become the floats that are nearest to what is written. */
START_TEST(csv__numbers_are_exact)
{
    static const float nearest[4] = {16777216, 0.1f, 123456789012345.0f, 3.4028235e38f};
    uint8_t sample[20];

    ck_assert_int_eq(read_labels(&data, put("16777217,0.1,123456789012345,3.40282346e38,0\n"),
                                 "last", 0, 1, &error),
                     NN_OK);
    ck_assert(nn_dataset_get(data, 0, sample));
    ck_assert_mem_eq(sample, nearest, sizeof nearest);
}
END_TEST

/* As glibc stores a language's numbers: magic, places of six texts, the texts.  This one writes
 * 1,5. */
static const uint32_t comma[] = {0x20031114, 6,    0x20, 0x22, 0x23, 0x24,
                                 0x28,       0x2c, ',',  ',',  0,    'C'};

START_TEST(csv__numbers_have_a_point_in_every_language)
{
    ck_assert(disk_shell("mkdir xx"));
    disk_put("xx/LC_NUMERIC", comma, sizeof comma);
    setenv("LOCPATH", disk_path("."), 1);
    ck_assert_ptr_nonnull(setlocale(LC_NUMERIC, "xx"));
    ck_assert(disk_shell("rm -r xx"));
    ck_assert_msg(read_labels(&data, put(good[0].text), "last", 0, 3, &error) == NN_OK, "%s",
                  error.text);
    expect_table();
    ck_assert_str_eq(localeconv()->decimal_point, ","); /* the program's own is as it was */
}
END_TEST

static const struct bad {
    const char *text;
    const char *column;
    const char *reason;
} bad[] = {
    {"1,2,0\n1,x,0\n", "last", "t.csv:2:3: 'x' in column '#2' is not a number"},
    {"a,b,y\n1,2,0\n3,4,1\na,b,y\n5,6,0\n", "last",
     "t.csv:4:1: 'a' in column 'a' repeats the header"},
    {"1,2,0\n\n1,,0\n", "last", "t.csv:3:3: '' in column '#2' is a missing value"},
    {"1,2,0\n1,0x10,0\n", "last", "'0x10' in column '#2' is not a number"},
    {"1,2,0\n1,nan,0\n", "last", "'nan' in column '#2' is a missing value"},
    {"1,2,0\n1,1.2.3,0\n", "last", "'1.2.3' in column '#2' is not a number"},
    {"1,2,0\n1,-,0\n", "last", "'-' in column '#2' is a missing value"},
    {"1,2,0\n1,1e39,0\n", "last", "t.csv:2:3: '1e39' in column '#2' is outside"},
    {"1,2,0\n1,0\n", "last", "t.csv:2:1: the row has 2 fields; expected 3"},
    {"1,2,0\n1,2,3,0\n", "last", "t.csv:2:1: the row has 4 fields; expected 3"},
    {"1,2,0\n1,2,0,,1\n", "last", "t.csv:2:1: the row has 5 fields"},
    {"1,2,0\n1,2,3\n", "last", "t.csv:2:5: '3' in column '#3' is not a label from 0 to 2"},
    {"1,2,0\n1,2,-1\n", "last", "'-1' in column '#3' is not a label"},
    {"1,2,0\n1,2,0.5\n", "last", "'0.5' in column '#3' is not a label"},
    {"1,2,0\n1,2,0.5\n", "last", "to predict a number, use target"},
    {"a,b,c\n1,2,red\n", "last", "t.csv:2:5: 'red' in column 'c' is not a label"},
    {"a,b,c\n", "last", "t.csv: has a header but no rows"},
    {"a,b,c\n1,2,0\n", "d", "t.csv: no column is named 'd'"},
    {"a,c,c\n1,2,0\n", "c", "t.csv: 'c' names more than one column"},
    {"1\n2\n", "last", "t.csv: has 1 column; expected at least 2"},
    {"\n \r\n", "last", "t.csv: has no rows"},
    {"", "last", "t.csv: truncated: the file is empty"},
    {"1,2,0\n1,\"2,0\n", "last", "t.csv:2:1: a quoted field has no closing quote"},
    {"1,2,0\n1,\"2\"3,0\n", "last", "t.csv:2:1: unexpected text after a closing quote"},
    {"\"a\nb\",c\n1,2\nx,2\n", "last", "t.csv:4:1: 'x' in column 'a b' is not a number"},
};

START_TEST(csv__errors_say_file_line_and_column)
{
    const struct bad *b = &bad[_i];

    ck_assert_int_eq(read_labels(&data, put(b->text), b->column, 0, 3, &error), NN_EFORMAT);
    ck_assert_ptr_null(data);
    ck_assert_msg(strstr(error.text, b->reason) != NULL, "'%s' is not in: %s", b->reason,
                  error.text);
}
END_TEST

/* Every column but `n` and `y` is text. */
static const struct quoting {
    const char *text;
    const char *refusal; /* NULL: it has `rows` rows */
    uint64_t rows;
} quotings[] = {
    {"t,n,y\na,1,0\n\"b,2,1\nc,3,0\n5\",4,1\ne,5,0\n",
     "t.csv: lines 3 to 5 look like rows, but two quotes in column 1 join", 0},
    {"n,t,y\r\n1,a,0\r\n2,\"b,1\r\n\r\n# note\r\n3,c\",0", "lines 3 to 6 look like rows", 0},
    {"n,y,t\r1,0,a\r2,1,\"b\r3,0,c\"\r", "lines 3 to 4 look like rows", 0},
    {"n\tt\ty\n1\ta\t0\n2\t\"\t1\n3\t\"\t0\n4\tb\t1\n", "lines 3 to 4", 0}, /* ditto marks */
    {"t;y\na;0\n\"b, c;1\nd\";0\ne;1\n", "lines 3 to 4", 0},
    {"n, t, y\n1, a, 0\n2, \"b, 1\n3, c\", 0\n4, d, 1\n", "lines 3 to 4", 0},
    {"n t y\n1 a 0\n2 \"b 1\n3 c\" 0\n4 d 1\n", "lines 3 to 4", 0},
    {"n,\"t,y\n1,a,0\n2,b\",y\n3,c,0\n4,d,1\n", "lines 1 to 3", 0},
    {"n,y,\"t\n1,0,a\n2,1,b\"\n3,0,c\n4,1,d\n", "lines 1 to 3", 0},
    {"t,u,y\n\"two\nlines\",a,0\nb,\"c,1\nd,e\",0\nf,g,1\n", "lines 4 to 5", 0},
    {"t,y\nz,1\n\"a,0\nb,1\nc,0\nd,1\nshort\ne,0\nf,1\ng,0\nh,1\ni\",0\n", "lines 3 to 12", 0},
    {"t,y\n\"two\nlines\",0\n\"a,0\nb,1\nc\",1\nd,0\n", "lines 4 to 6", 0},
    {"t,y\n\"two\nlines\",p\n\"a,p\nb\",q\nc,p\nd,q\n", "lines 4 to 5", 0},
    {"t, y\na, p\n\"b, p\nc\", q\nd, p\ne, q\n", "lines 3 to 4", 0},

    {"t,y\n\"two\nlines\",0\nb,1\n", NULL, 2},
    {"t,y\n\"a line\n\",0\nb,1\n", NULL, 2},
    {"t,y\n\"Room 3, 12\nupstairs\",0\nb,1\n", NULL, 2},
    {"t,y\n\"red,green\nblue\",0\nb,1\nc,0\n", NULL, 3},
    {"t,y\n\"paid 1,000\nin cash\",0\n\"two\nlines\",1\n", NULL, 2},
    {"t,y\n\"\"\"a\"\",1\nb\",0\nc,1\n", NULL, 2},
    {"t,y\n\"Main St,Rome\nItaly\",p\nb,q\nc,p\nd,q\n", NULL, 4},
    {"t,y\n\"paid 1,000\nin cash\",0\nb,1\nc,0\nd,1\n", NULL, 4},
    {"t,y\n\"a,0\nb\",1\n\"c\",0\n", NULL, 2},
    {"\"t,u\nv\",y\na,0\nb,1\n", NULL, 2},
};

static int fit_quoting(struct nn_data *out, const struct quoting *quoting,
                       struct nn_data_options options, struct nn_notes *notes)
{
    const struct nn_source source = {NN_TABLE, put(quoting->text), NN_LABELS, .columns = "y"};

    options.csv.header = NN_HEADER_YES;
    return nn_data_fit(out, &source, &options, notes, &error);
}

START_TEST(csv__refuses_only_quotes_that_enclose_rows)
{
    const struct quoting *quoting = &quotings[_i];
    struct nn_data fitted;
    const int err = fit_quoting(&fitted, quoting, (struct nn_data_options){.outputs = 0}, NULL);

    ck_assert_msg(err == (quoting->refusal ? NN_EFORMAT : NN_OK), "%d: %s", err, error.text);
    if (quoting->refusal) {
        ck_assert_msg(strstr(error.text, quoting->refusal) != NULL, "%s", error.text);
        return;
    }
    ck_assert_uint_eq(nn_dataset_count(fitted.samples), quoting->rows);
    nn_data_free(&fitted);
}
END_TEST

START_TEST(csv__unchecked_tables_and_begun_runs_keep_enclosed_rows_as_one)
{
    const struct nn_data_options options = {.csv.is_unchecked = _i == 0,
                                            .accepts_unusable = _i == 1};
    struct nn_notes notes = {.count = 0};
    struct nn_data fitted;

    ck_assert_msg(fit_quoting(&fitted, &quotings[0], options, &notes) == NN_OK, "%s", error.text);
    ck_assert_uint_eq(nn_dataset_count(fitted.samples), 3);
    ck_assert_ptr_nonnull(strstr(notes.lines[0].text, "lines 3 to 5 look like rows"));
    nn_data_free(&fitted);
}
END_TEST

START_TEST(csv__new_samples_are_checked_for_stray_quotes_unless_the_caller_wrote_them)
{
    static const char text[] = "t,n\n\"a,1\nb\",2\na,1\n";
    const struct nn_data_options options = {.outputs = 0};
    struct nn_contents contents = {NN_TABLE, "inputs", text, .len = sizeof text - 1};
    const struct quoting training = {.text = "t,n,y\nb,2,0\na,1,1\n"};
    struct nn_data fitted, parsed;

    ck_assert_int_eq(fit_quoting(&fitted, &training, options, NULL), NN_OK);
    ck_assert_int_eq(nn_data_parse(&parsed, fitted.schema, &contents, &options, NULL, &error),
                     NN_EFORMAT);
    ck_assert_ptr_nonnull(strstr(error.text, "lines 2 to 3 look like rows"));
    contents.has_exact_quotes = true;
    ck_assert_int_eq(nn_data_parse(&parsed, fitted.schema, &contents, &options, NULL, &error),
                     NN_OK);
    ck_assert_uint_eq(nn_dataset_count(parsed.samples), 2);
    nn_data_free(&parsed);
    nn_data_free(&fitted);
}
END_TEST

/* Two samples of one value; (outputs, count). */
START_TEST(csv__targets_are_columns_by_place_or_name)
{
    static const struct {
        const char *columns;
        float value, targets[4];
    } cases[] = {
        {"first", 3, {1.5f, 4, -2, 5}},
        {"last", 1.5f, {-2, 5, 3, 6}},
        {"a,b", 3, {1.5f, 4, -2, 5}},
        {"c, a", -2, {3, 6, 1.5f, 4}},
    };
    static const struct nn_normalize as_is = {.scale = 1, .deviation = 1};
    static const uint64_t ids[2] = {0, 1};
    float x[2], targets[4];

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        ck_assert_msg(read_targets(&data, put("a,b,c\n1.5,-2,3\n4,5,6\n"), cases[i].columns, 0, 2,
                                   &error) == NN_OK,
                      "%s", error.text);
        ck_assert_int_eq(nn_dataset_gather(data, &as_is, ids, 2, x, NULL), NN_OK);
        nn_dataset_gather_targets(data, ids, 2, targets);
        ck_assert(x[0] == cases[i].value);
        for (size_t j = 0; j < 4; j++)
            ck_assert(targets[j] == cases[i].targets[j]);
        nn_dataset_free(data);
        data = NULL;
    }
}
END_TEST

START_TEST(csv__refuses_columns_that_do_not_fit)
{
    static const struct {
        const char *columns;
        uint32_t outputs;
        const char *reason;
    } cases[] = {
        {"a", 2, "t.csv: 'a' names 1 column, but the model has 2 outputs"},
        {"a,b,c", 2, "'a,b,c' names 3 columns"},
        {"a,d", 2, "t.csv: no column is named 'd'"},
        {"b,b", 2, "t.csv: column 'b' is listed twice"},
        {"a,b", 1, "no column is named 'a,b'"},
        {"last", 3, "t.csv: has 3 columns; expected at least 4"},
        {"last", 65, "expected at least 66"},
    };

    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        ck_assert_int_eq(read_targets(&data, put("a,b,c\n1.5,-2,3\n4,5,6\n"), cases[i].columns, 0,
                                      cases[i].outputs, &error),
                         NN_EFORMAT);
        ck_assert_msg(strstr(error.text, cases[i].reason) != NULL, "'%s' is not in: %s",
                      cases[i].reason, error.text);
    }
}
END_TEST

START_TEST(csv__a_number_ends_where_it_should)
{
    static const char bytes[] = "1,0\n1\0002,0\n";
    char text[400];

    memset(text, '1', sizeof text);
    memcpy(text + sizeof text - 4, ",0\n", 4);
    ck_assert_int_eq(
        read_labels(&data, disk_put("n", bytes, sizeof bytes - 1), "last", 0, 3, &error),
        NN_EFORMAT);
    ck_assert_int_eq(read_labels(&data, put(text), "first", 0, 3, &error), NN_EFORMAT);
    ck_assert_int_eq(read_labels(&data, disk_path("none"), "last", 0, 3, NULL), NN_EIO);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("csv");
    TCase *tests = tcase_create("csv");
    SRunner *runner = srunner_create(suite);
    int failed;

    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, set_up, tear_down);
    tcase_add_loop_test(tests, csv__reads_every_good_table, 0, (int)(sizeof good / sizeof good[0]));
    tcase_add_test(tests, csv__reads_gzip);
    tcase_add_test(tests, csv__limit_takes_the_first_samples);
    tcase_add_test(tests, csv__numbers_are_exact);
    tcase_add_test(tests, csv__numbers_have_a_point_in_every_language);
    tcase_add_loop_test(tests, csv__errors_say_file_line_and_column, 0,
                        (int)(sizeof bad / sizeof bad[0]));
    tcase_add_loop_test(tests, csv__refuses_only_quotes_that_enclose_rows, 0,
                        (int)(sizeof quotings / sizeof quotings[0]));
    tcase_add_loop_test(tests, csv__unchecked_tables_and_begun_runs_keep_enclosed_rows_as_one, 0,
                        2);
    tcase_add_test(tests,
                   csv__new_samples_are_checked_for_stray_quotes_unless_the_caller_wrote_them);
    tcase_add_test(tests, csv__a_number_ends_where_it_should);
    tcase_add_test(tests, csv__targets_are_columns_by_place_or_name);
    tcase_add_test(tests, csv__refuses_columns_that_do_not_fit);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed > 0;
}
