/* SPDX-License-Identifier: MIT */
/* The inputs of the robust encoding, against values from docs/reference/input-formats.md. */
#include "disk.h"
#include "nn/data.h"
#include "nn/src/base/sort.h"
#include "nn/src/dataset/packed.h"
#include "nn/src/readers/text/words.h"
#include "suite.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { INPUTS_MAX = 1024 };

static const struct nn_normalize unchanged = {1, 0, 1};
static struct nn_notes notes;
static struct nn_error error;

static int try_fit(struct nn_data *data, const char *text, struct nn_robust robust)
{
    struct nn_data_options options = {.robust = robust, .standardize_targets = true};

    options.robust.enabled = true;
    disk_open();
    const struct nn_source source = {NN_TABLE, disk_put("t.csv", text, strlen(text)), NN_TARGETS,
                                     .columns = "y"};
    const int err = nn_data_fit(data, &source, &options, &notes, &error);
    disk_close();
    return err;
}

/* Returns the schema as it is after being saved. */
static struct nn_schema *fit(const char *text, struct nn_robust robust)
{
    struct nn_schema *schema = NULL;
    struct nn_data data;

    ck_assert_msg(try_fit(&data, text, robust) == NN_OK, "%s", error.text);
    char *json = nn_schema_json(data.schema);
    ck_assert_int_eq(nn_schema_parse(&schema, json, strlen(json)), NN_OK);
    free(json);
    nn_data_free(&data);
    return schema;
}

/* Predictions encode by rows, which must give the bits of the packed samples. */
static void expect_same_by_rows(const struct nn_dataset *packed, const struct nn_schema *schema,
                                struct nn_contents contents, const struct nn_data_options *options)
{
    const size_t count = (size_t)nn_dataset_count(packed), inputs = nn_dataset_inputs(packed);
    float *rows = nn_floats(count * inputs), x[INPUTS_MAX];
    struct nn_data data;

    contents.is_read_by_rows = true;
    ck_assert_int_eq(nn_data_parse(&data, schema, &contents, options, NULL, &error), NN_OK);
    ck_assert_ptr_eq(nn_dataset_rows(data.samples, &unchanged, 0, count, rows), rows);
    for (uint64_t id = 0; id < count; id++) {
        ck_assert_int_eq(nn_dataset_gather(packed, &unchanged, &id, 1, x, NULL), NN_OK);
        ck_assert_mem_eq(rows + id * inputs, x, inputs * sizeof *x);
    }
    nn_data_free(&data);
    nn_floats_free(rows);
}

/* The inputs of the first row. */
static void encode(const struct nn_schema *schema, const char *text, float *x, size_t count)
{
    const struct nn_contents contents = {NN_TABLE, "new", text, .len = strlen(text)};
    const struct nn_data_options options = {.input = {(uint32_t)count, 1, 1},
                                            .csv = {.header = NN_HEADER_YES, .separator = ','}};
    const uint64_t id = 0;
    struct nn_data data;

    notes.count = 0;
    ck_assert_msg(nn_data_parse(&data, schema, &contents, &options, &notes, &error) == NN_OK, "%s",
                  error.text);
    ck_assert_int_eq(nn_dataset_gather(data.samples, &unchanged, &id, 1, x, NULL), NN_OK);
    expect_same_by_rows(data.samples, schema, contents, &options);
    nn_data_free(&data);
}

static void expect(const struct nn_schema *schema, const char *text, const double *want,
                   size_t count)
{
    float x[INPUTS_MAX];

    encode(schema, text, x, count);
    for (size_t i = 0; i < count; i++)
        ck_assert_msg(fabs(x[i] - want[i]) < 1e-5, "%s: input %zu is %g", text, i, x[i]);
}

#define EXPECT(schema, text, ...)                                                                  \
    expect(schema, text, (double[]){__VA_ARGS__}, sizeof(double[]){__VA_ARGS__} / sizeof(double))

static bool has_note(const char *part)
{
    for (size_t i = 0; i < notes.count; i++) {
        if (strstr(notes.lines[i].text, part))
            return true;
    }
    return false;
}

static void expect_same(const struct nn_schema *schema, const char *text, const char *other,
                        size_t count)
{
    float x[INPUTS_MAX], y[INPUTS_MAX];

    encode(schema, text, x, count);
    encode(schema, other, y, count);
    ck_assert_msg(memcmp(x, y, count * sizeof *x) == 0, "%s differs from %s", other, text);
}

static void expect_refusal(const struct nn_schema *schema, const char *text, const char *part)
{
    const struct nn_contents contents = {NN_TABLE, "new", text, .len = strlen(text)};
    const struct nn_data_options options = {.csv = {.header = NN_HEADER_YES, .separator = ','}};
    struct nn_data data;

    ck_assert_int_eq(nn_data_parse(&data, schema, &contents, &options, &notes, &error), NN_EFORMAT);
    ck_assert_msg(strstr(error.text, part), "%s", error.text);
}

START_TEST(robust__numbers_are_scaled_binned_and_limited)
{
    struct nn_schema *schema = fit(
        "a,y\n0,1\n1,2\n2,3\n3,4\n10,5\n-99,6\n",
        (struct nn_robust){.binned = "a", .bins = 2, .mark_missing = "a", .sentinels = "a=-99"});
    const double scale = 2 / 1.349; /* the median is 2, and the knots are 0, 2 and 10 */

    EXPECT(schema, "a\n1\n", -1 / scale, 0.5, 0, 0);
    EXPECT(schema, "a\n4\n", 2 / scale, 1, 0.25, 0);
    EXPECT(schema, "a\n-99\n", 0, 1, 0, 1);
    EXPECT(schema, "a\n15\n", 3 + log(13 / scale - 2), 1, 1, 0);
    ck_assert_uint_eq(notes.count, 0);
    EXPECT(schema, "a\n100\n", 3 + log(13 / scale - 2), 1, 1, 0);
    ck_assert(has_note("'a' has 1 value far outside its training range (0 to 10), such as 100"));
    expect_refusal(schema, "a\n1e30\n", "write it in the unit of the training data");
    EXPECT(schema, "a\n1e30\n1\n2\n", 3 + log(13 / scale - 2), 1, 1, 0);
    nn_schema_free(schema);
}
END_TEST

/* 70 columns of numbers with gaps and long tails, and a category.  Some have only a few values,
 * which then lie on their knots.  free() it. */
static char *wide_table(uint64_t seed)
{
    enum { COLUMNS = 70, ROWS = 100, LEVELS = 1000, CELL_BYTES = 16 };
    char *text = malloc((size_t)(ROWS + 1) * (COLUMNS + 2) * CELL_BYTES), *at = text;

    ck_assert_ptr_nonnull(text);
    for (int i = 0; i < COLUMNS; i++)
        at += sprintf(at, "c%d,", i);
    at += sprintf(at, "kind,y\n");
    for (uint64_t row = 0; row < ROWS; row++) {
        for (uint64_t i = 0; i < COLUMNS; i++) {
            const int level = (int)nn_order(seed, i, LEVELS, row) - LEVELS / 2;
            const double value = i % 4 == 0 ? level % 3 : level * abs(level) / 7000.0;

            at += level % 50 == 0 ? sprintf(at, ",") : sprintf(at, "%g,", value);
        }
        at += sprintf(at, "%c,%d\n", (char)('p' + row % 3), (int)row);
    }
    return text;
}

START_TEST(robust__a_wide_table_has_the_same_inputs_by_rows)
{
    char *training = wide_table(1), *later = wide_table(2);
    float x[INPUTS_MAX];

    for (uint32_t bins = 4; bins <= NN_BINS_MAX; bins *= 4) {
        struct nn_schema *schema =
            fit(training, (struct nn_robust){.binned = "c0\nc1\nc2\nc63\nc64\nc69",
                                             .bins = bins,
                                             .mark_missing = "c1\nc5"});

        encode(schema, later, x, 70 + 6 * bins + 2 + 3);
        nn_schema_free(schema);
    }
    free(training);
    free(later);
}
END_TEST

START_TEST(robust__plain_numbers_have_the_same_inputs_by_rows)
{
    struct nn_schema *schema =
        fit("a,b,y\n1,10,0\n2,20,1\n3,30,2\n4,40,3\n5,50,4\n", (struct nn_robust){.bins = 0});

    /* Only the first and the last row are ordinary throughout. */
    EXPECT(schema, "a,b\n5,20\n,20\n2,1000\n3,30\n", 1.349, -1.349 / 2);
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__constant_columns_have_no_effect)
{
    char text[1024] = "same,nearly,kind,y\n";

    for (int i = 0; i < 50; i++)
        snprintf(text + strlen(text), 32, "5,%s,k,%d\n", i == 7 ? "0.001" : "0", i);
    struct nn_schema *schema = fit(text, (struct nn_robust){.bins = 0});
    ck_assert(has_note("without effect: same, nearly"));
    EXPECT(schema, "same,nearly,kind\n5,0.001,k\n", 0, 0, 0);
    EXPECT(schema, "same,nearly,kind\n2000,1,other\n", 0, 0, 0);
    ck_assert(has_note("the column has no effect"));
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__logarithms_are_undone_and_never_negative)
{
    struct nn_schema *schema = fit("a,y\n0,0\n1,1\n3,3\n", (struct nn_robust){.log = "a\ny"});
    float outputs[] = {0, sqrtf(1.5f), -100}; /* in deviations of ln 1, ln 2 and ln 4 */
    const float want[] = {1, 3, 0};

    EXPECT(schema, "a\n3\n", 1.349);
    ck_assert(nn_schema_has_log_targets(schema));
    for (size_t i = 0; i < 3; i++) {
        nn_schema_restore(schema, &outputs[i], 1);
        ck_assert_float_eq_tol(outputs[i], want[i], 1e-4f);
    }
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__frequent_categories_and_words_get_inputs)
{
    struct nn_schema *schema =
        fit("c,t,y\np,Red fox,1\np,red hen,2\nq,\"fox, fox\",3\nq,,4\nr,,5\n,,6\n",
            (struct nn_robust){.text = "t", .vocabulary = 2, .mark_missing = "c\nt"});

    EXPECT(schema, "t,c\n\"RED, red hen!\",q\n", 0, 1, 0, 0, 1, 0);
    EXPECT(schema, "t,c\nred fox,new\n", 0, 0, 0, 1, 1, 0);
    ck_assert(!has_note("warning"));
    EXPECT(schema, "t,c\n,\n", 0, 0, 1, 0, 0, 1);
    ck_assert_uint_eq(nn_words_count(nn_cell_of("Gr\u00fc\u00dfe\u2014\u4f60\u597d\u3002a1")), 4);
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__dates_give_trend_calendar_and_clock)
{
    enum { WEEKDAY = 1, MONTH = 8, DAY = 20, HOUR = 21, SINE = 45, INPUTS = 47 };
    struct nn_schema *schema = fit("d,y\n1/3/2021 06:00,1\n2/3/2021 06:00,2\n13/3/2021 06:00,3\n",
                                   (struct nn_robust){.dates = "d"});
    const double want[INPUTS] = {1.349 / 11,         [WEEKDAY + 2] = 1, [MONTH + 2] = 1,
                                 [DAY] = -13 / 15.0, [HOUR + 6] = 1,    [SINE] = 1};

    expect(schema, "d\n03/03/2021 6:00\n", want, INPUTS);
    expect(schema, "d\n2021-03-03T06:00:00\n", want, INPUTS);
    expect(schema, "d\n0000-00-00\n2021-03-03\n", (double[INPUTS]){0}, INPUTS);
    ck_assert(has_note("imputed 1 missing value"));
    nn_schema_free(schema);
    nn_schema_free(fit("d,y\n01/01/2021,1\n01/02/2021,2\n", (struct nn_robust){.dates = "d"}));
    ck_assert(has_note("its dates were read with the day first"));
}
END_TEST

START_TEST(robust__the_order_of_day_and_month_is_not_guessed_after_training)
{
    enum { INPUTS = 21, APRIL = 11 };
    struct nn_schema *schema =
        fit("d,y\n2021-03-01,1\n2021-04-20,2\n2021-05-09,3\n", (struct nn_robust){.dates = "d"});
    const char text[] = "d\n03.04.2021\n";
    const struct nn_contents contents = {NN_TABLE, "new", text, .len = strlen(text)};
    struct nn_data_options options = {.input = {INPUTS, 1, 1},
                                      .csv = {.header = NN_HEADER_YES, .separator = ','}};
    const uint64_t id = 0;
    struct nn_data data;
    float x[INPUTS_MAX];

    encode(schema, "d\n13.04.2021\n", x, INPUTS);
    ck_assert_float_eq(x[APRIL], 1);
    ck_assert_int_ne(nn_data_parse(&data, schema, &contents, &options, &notes, &error), NN_OK);
    ck_assert_ptr_nonnull(strstr(error.text, "data.columns.date_order"));
    options.robust.date_order = NN_DATES_DAY_FIRST;
    ck_assert_int_eq(nn_data_parse(&data, schema, &contents, &options, &notes, &error), NN_OK);
    ck_assert_int_eq(nn_dataset_gather(data.samples, &unchanged, &id, 1, x, NULL), NN_OK);
    ck_assert_float_eq(x[APRIL], 1);
    nn_data_free(&data);
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__times_are_read_in_the_zone_of_training)
{
    enum { INPUTS = 47 };
    const char *local = "d\n2021-03-03 06:00+09:00\n";
    struct nn_schema *schema = fit("d,y\n2021-03-01 06:00+09:00,1\n2021-03-09 07:00+0900,2\n",
                                   (struct nn_robust){.dates = "d"});

    expect_same(schema, local, "d\n2021-03-02T21:00:00Z\n", INPUTS);
    ck_assert(has_note("different time zone than in training (+09:00); converted"));
    expect_same(schema, local, "d\n2021-03-02 17:30 GMT-0330\n", INPUTS);
    expect_same(schema, local, "{\"d\": 1614718800000}\n", INPUTS);
    expect_same(schema, local, "d\n2021-03-03 06:00\n", INPUTS);
    ck_assert(has_note("without a time zone"));
    nn_schema_free(schema);

    schema = fit("d,y\n2021-01-01 06:00+01:00,1\n2021-07-01 07:00+02:00,2\n",
                 (struct nn_robust){.dates = "d"});
    expect_same(schema, "d\n2021-05-03 06:00\n", "d\n2021-05-03 06:00+02:00\n", INPUTS);
    ck_assert_uint_eq(notes.count, 0);
    nn_schema_free(schema);

    schema = fit("d,y\n2021-03-01 06:00,1\n2021-03-09 07:00,2\n", (struct nn_robust){.dates = "d"});
    expect_refusal(schema, local, "has a time zone, but none is known from training");
    nn_schema_free(schema);

    schema = fit("d,y\n2020-01-01 6:00 EST,1\n2021-01-01 6:00 EST,2\n",
                 (struct nn_robust){.dates = "d"});
    expect_refusal(schema, "d\n2020-05-05 6:00 PST\n", "in PST, but training had EST");
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__converted_times_follow_daylight_saving_time)
{
    enum { INPUTS = 47 };
    struct nn_schema *schema = fit("d,y\n2021-01-05 06:00Z,1\n2021-06-05 07:00+01:00,2\n"
                                   "2021-07-05 07:00+01:00,2\n2021-08-05 07:00+01:00,2\n",
                                   (struct nn_robust){.dates = "d"});

    expect_same(schema, "d\n2021-01-09 06:00\n", "d\n2021-01-09 15:00+09:00\n", INPUTS);
    expect_same(schema, "d\n2021-07-09 06:00\n", "d\n2021-07-09 05:00Z\n", INPUTS);
    ck_assert(has_note("converted, but some may be an hour off"));
    expect_same(schema, "d\n2021-01-31 06:00\n", "d\n2021-01-31 06:00+01:00\n", INPUTS);
    ck_assert_uint_eq(notes.count, 0);
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__dates_that_may_be_misread_are_named)
{
    static const struct {
        const char *first, *last, *later, *said; /* said NULL: there is no warning */
    } cases[] = {{"2020-01-01 6:00 EST", "2021-01-01 6:00 EST", "2020-05-05 6:00 EDT", NULL},
                 {"2020-01-01 6:00 CET", "2021-01-01 6:00 CET", "2020-05-05 6:00 CEST", NULL},
                 {"2020-01-01 6:00 EST", "2021-01-01 6:00 PST", "2020-05-05 6:00 PST", NULL},
                 {"01/13/2020", "01/13/2021", "03-04-2020\n03-14-2020", NULL},
                 {"01/13/2020", "01/13/2021", "3/4/2020", NULL},
                 {"01/13/2020", "01/13/2021", "2020-03-04", NULL},
                 {"01/13/20", "01/13/21", "03/04/20", NULL},
                 {"2000-01-01", "2021-01-01", "3/24/20", "shorter years than in training"}};
    float x[INPUTS_MAX];
    char text[128];

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        snprintf(text, sizeof text, "d,y\n%s,1\n%s,2\n", cases[i].first, cases[i].last);
        struct nn_schema *schema = fit(text, (struct nn_robust){.dates = "d"});

        snprintf(text, sizeof text, "d\n%s\n", cases[i].later);
        encode(schema, text, x, strchr(text, ':') ? 47 : 21);
        ck_assert_msg(cases[i].said ? has_note(cases[i].said) : notes.count == 0, "%s", text);
        nn_schema_free(schema);
    }
    nn_schema_free(fit("d,y\n15-03-21,1\n28-04-22,2\n", (struct nn_robust){.dates = "d"}));
    nn_schema_free(fit("d,y\n01-03-05,1\n01-04-22,2\n", (struct nn_robust){.dates = "d"}));
    nn_schema_free(fit("d,y\n01/01/01,1\n12/01/25,2\n", (struct nn_robust){.dates = "d"}));
    nn_schema_free(fit("d,y\n31/01/05,1\n30/04/22,2\n", (struct nn_robust){.dates = "d"}));
    ck_assert(!has_note("year last"));
    nn_schema_free(fit("d,y\n21-03-15,1\n22-04-28,2\n",
                       (struct nn_robust){.dates = "d", .date_order = NN_DATES_DAY_FIRST}));
    ck_assert(has_note("year last"));
    struct nn_schema *schema =
        fit("d,y\n01/13/2020,1\n01/13/2021,2\n", (struct nn_robust){.dates = "d"});
    expect_refusal(schema, "d\n03.04.2020\n", "data.columns.date_order");
    expect_refusal(schema, "d\n03/04/20\n", "data.columns.date_order");
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__milliseconds_in_json_are_dates_in_any_year)
{
    enum { INPUTS = 21 };
    struct nn_schema *schema =
        fit("{\"d\": -315619200000, \"y\": 1}\n{\"d\": 1309996800000, \"y\": 2}\n",
            (struct nn_robust){.dates = "d"});

    expect_same(schema, "d\n1995-06-11\n", "{\"d\": 802828800000}\n", INPUTS);
    expect_same(schema, "d\n1960-01-01\n", "{\"d\": -315619200000}\n", INPUTS);
    expect_same(schema, "d\n1970-01-21\n", "{\"d\": 1728000000}\n{\"d\": 802828800000}\n", INPUTS);
    expect_same(schema, "d\n2024-10-04\n", "{\"d\": 1728000000}\n", INPUTS);
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__a_file_with_the_other_order_of_day_and_month_is_named)
{
    struct nn_schema *schema =
        fit("d,y\n13/03/2021,1\n20/04/2021,2\n", (struct nn_robust){.dates = "d"});
    float x[INPUTS_MAX];

    expect_refusal(schema, "d\n03/04/2021\n04/05/2021\n03/25/2021\n",
                   "'03/25/2021' in column 'd' has the month first");
    encode(schema, "d\n25/03/2021\n03/25/2021\n", x, 21);
    ck_assert(has_note("the date in row 2 of column 'd' has the month first"));
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__units_are_removed_and_must_match)
{
    char text[512] = "v,cost,share,y\n";

    for (int i = 1; i <= 21; i++)
        snprintf(text + strlen(text), sizeof text - strlen(text), "%d ml,$%d,%d,%d\n", i, i, i, i);
    struct nn_schema *schema = fit(text, (struct nn_robust){.bins = 0});
    EXPECT(schema, "v,cost,share\n21 ml,$11,1\n", 1.349, 0, -1.349);
    EXPECT(schema, "v,cost,share\n21,11,1\n", 1.349, 0, -1.349);
    ck_assert_uint_eq(notes.count, 0);
    expect_refusal(schema, "v,cost,share\n21,\u20ac11,1\n",
                   "'cost' has the unit \u20ac, but training had $");
    expect_refusal(schema, "v,cost,share\n21,11,100%\n",
                   "'share' has the unit %, but training had none");
    expect_refusal(schema, "v,cost,share\n2 l,1,1\n",
                   "'2 l' in column 'v' is not a number in 'ml'");
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__text_that_cannot_be_learned_is_named)
{
    static const struct {
        const char *even, *odd, *said; /* each follows a number; said NULL: there is no warning */
    } cases[] = {{" Main", " Oak", NULL},
                 {"A", "B", NULL},
                 {" อาหารอร่อยมากและบริการดี", " ส่งช้ามากและกล่องเสียหาย", "'v' has text without"},
                 {" อาหาร อร่อย มาก", " ส่ง ช้า มาก", NULL}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        char text[2048] = "v,y\n";

        for (int k = 0; k < 16; k++)
            snprintf(text + strlen(text), sizeof text - strlen(text), "%d%s,%d\n", k,
                     k % 2 ? cases[i].odd : cases[i].even, k);
        notes.count = 0;
        nn_schema_free(fit(text, (struct nn_robust){.text = "v"}));
        ck_assert_msg(cases[i].said ? has_note(cases[i].said) : !has_note("'v' has"), "%s", text);
    }
}
END_TEST

START_TEST(robust__weighted_words_put_key_words_first_and_fold_capitals)
{
    enum { WORDS = 300 };
    static char text[1 << 16] = "t,y\n", filler[WORDS * 8];
    float x[INPUTS_MAX];

    for (int i = 0; i < WORDS; i++)
        snprintf(filler + strlen(filler), sizeof filler - strlen(filler), "w%d ", i);
    for (int i = 0; i < 20; i++)
        snprintf(text + strlen(text), sizeof text - strlen(text), "%s%s,%d\n", filler,
                 i % 2 ? "\u00e9t\u00e9" : "", i % 2);
    struct nn_schema *schema = fit(text, (struct nn_robust){.text = "t", .weighs_words = true});
    snprintf(text, sizeof text, "t\n%s\u00c9T\u00c9\n", filler);
    encode(schema, text, x, WORDS + 1);
    ck_assert_float_eq(x[0], 1); /* although it follows more than NN_TEXT_WORDS_MAX others */
    ck_assert_float_eq_tol(x[1], 1 / sqrtf(WORDS), 1e-6f);
    nn_schema_free(schema);

    char word[] = "\u0401\u0416\u042f\u03a3\u0386\u0141\u017d\u1ec6\u00d7\u0142\u4f60";
    nn_words_fold(word);
    ck_assert_str_eq(word, "\u0451\u0436\u044f\u03c3\u03ac\u0142\u017e\u1ec7\u00d7\u0142\u4f60");
}
END_TEST

START_TEST(robust__elapsed_time_is_exact_to_the_second)
{
    enum { SECOND_DATE = 47 };
    struct nn_schema *schema = fit("a,b,y\n2021-03-01 23:59:59,2021-03-02,1\n"
                                   "2021-03-05 08:00,2021-03-05 08:00:02,2\n"
                                   "2021-03-09 08:00,2021-03-09 08:00:03,3\n",
                                   (struct nn_robust){.dates = "a\nb", .elapsed = "b"});
    float x[INPUTS_MAX];

    encode(schema, "b,a\n2021-03-07 10:00:03,2021-03-07 10:00\n", x, 2 * SECOND_DATE);
    ck_assert_float_eq_tol(x[SECOND_DATE], 1.349f, 1e-4f);
    encode(schema, "b,a\n2021-03-07 10:00:03,\n", x, 2 * SECOND_DATE);
    ck_assert_float_eq(x[SECOND_DATE], 0);
    nn_schema_free(schema);
}
END_TEST

START_TEST(robust__wrong_settings_are_named)
{
    static const struct {
        struct nn_robust robust;
        const char *part;
    } cases[] = {{{.log = "a"}, "'a' has 1 negative value"},
                 {{.elapsed = "a"}, "'a' cannot be in data.columns.elapsed"},
                 {{.log = "c"}, "'c' cannot be in data.columns.log"},
                 {{.binned = "y"}, "'y' cannot be in data.columns.binned"},
                 {{.bins = NN_BINS_MAX + 1}, "data.columns.bins is 65"},
                 {{.sentinels = "a"}, "allowed: COLUMN=NUMBER"},
                 {{.sentinels = "a=1\na=2"}, "several sentinels"},
                 {{.text = "b"}, "no column is named 'b'"},
                 {{.dates = "c"}, "t.csv:2:4: 'p' in column 'c' is not a date"}};
    struct nn_data data;

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        ck_assert_int_eq(try_fit(&data, "a,c,y\n-1,p,1\n2,q,2\n", cases[i].robust), NN_EFORMAT);
        ck_assert_msg(strstr(error.text, cases[i].part), "%s", error.text);
    }
}
END_TEST

START_TEST(robust__a_category_takes_one_word_however_many_there_are)
{
    static char text[16 * INPUTS_MAX] = "c,y\n";
    struct nn_data data;

    for (int i = 0; i < 800; i++)
        snprintf(text + strlen(text), sizeof text - strlen(text), "c%d,%d\n", i, i);
    ck_assert_int_eq(try_fit(&data, text, (struct nn_robust){.bins = 0}), NN_OK);
    ck_assert_uint_eq(nn_dataset_inputs(data.samples), 800);
    ck_assert_uint_eq(nn_dataset_sample_bytes(data.samples), 8);
    nn_data_free(&data);
}
END_TEST

START_TEST(packed__long_runs_survive_and_values_beyond_the_end_are_dropped)
{
    enum { ZEROS = 70000, ONES = 300, INPUTS = ZEROS + ONES + 1, WORDS = 8 };
    static float x[INPUTS + 1];
    uint32_t sample[WORDS + 1] = {[WORDS] = 5}, label;
    struct packer packer = {.words = sample};
    struct nn_dataset *data;
    const uint64_t id = 0;
    size_t wrong = 0;

    nn_packer_zeros(&packer, ZEROS);
    nn_packer_ones(&packer, ONES);
    nn_packer_value(&packer, -2.5f);
    nn_packer_value(&packer, 9);
    nn_packer_end(&packer, WORDS);
    ck_assert_int_eq(nn_dataset_open_packed(&data, 1, sizeof sample, INPUTS, 0), NN_OK);
    nn_dataset_put(data, 0, (const uint8_t *)sample);
    ck_assert_int_eq(nn_dataset_gather(data, &(struct nn_normalize){2, 1, 1}, &id, 1, x, &label),
                     0);
    for (size_t i = 0; i < ZEROS + ONES; i++)
        wrong += x[i] != (i < ZEROS ? -1.0f : 1.0f);
    ck_assert_uint_eq(wrong, 0);
    ck_assert(x[INPUTS - 1] == -6 && x[INPUTS] == 0 && label == 5);
    nn_dataset_free(data);
}
END_TEST

START_TEST(packed__a_group_of_dense_samples_has_the_values_that_were_packed)
{
    enum { SAMPLES = 11, INPUTS = 1700 };
    static float values[SAMPLES][INPUTS], x[INPUTS * SAMPLES];
    uint32_t sample[INPUTS + 1] = {0};
    uint64_t ids[SAMPLES];
    struct nn_dataset *data;
    size_t wrong = 0;

    ck_assert_int_eq(nn_dataset_open_packed(&data, SAMPLES, sizeof sample, INPUTS, 0), NN_OK);
    for (size_t id = 0; id < SAMPLES; id++) {
        struct packer packer = {.words = sample};

        /* Stretches of zeros, ones and other values, whose lengths differ between the samples. */
        for (size_t i = 0; i < INPUTS; i++) {
            const size_t kind = i / (1 + 3 * id * id) % 3;

            values[id][i] = kind == 2 ? (float)i + 2 : (float)kind;
            nn_packer_value(&packer, values[id][i]);
        }
        nn_packer_end(&packer, INPUTS);
        nn_dataset_put(data, id, (const uint8_t *)sample);
        ids[id] = id;
    }
    ck_assert_int_eq(nn_dataset_gather(data, &unchanged, ids, SAMPLES, x, NULL), NN_OK);
    for (size_t i = 0; i < sizeof x / sizeof *x; i++)
        wrong += x[i] != values[i % SAMPLES][i / SAMPLES];
    ck_assert_uint_eq(wrong, 0);
    nn_dataset_free(data);
}
END_TEST

static int compare_floats(const void *left, const void *right)
{
    const float a = *(const float *)left, b = *(const float *)right;

    return (a > b) - (a < b);
}

START_TEST(sort__keys_and_selected_ranks_agree_with_qsort)
{
    enum { COUNT_MAX = 3000 };
    static float values[COUNT_MAX];
    static uint64_t sorted[COUNT_MAX], keys[COUNT_MAX], scratch[COUNT_MAX];
    size_t wrong = 0;

    for (size_t count = 1; count <= COUNT_MAX; count += count / 2 + 1) {
        const size_t ranks[] = {count / 4, count / 2, count - 1};
        uint64_t selected[SORT_RANKS];

        for (size_t i = 0; i < count; i++) {
            const float centered = (float)nn_order(1, 0, count, i) - (float)count / 3;

            values[i] = i % 3 == 0 ? -0.0f : centered * (count % 2 == 0 ? 1e30f : 0.01f);
            sorted[i] = keys[i] = sort_key_of(values[i]);
        }
        qsort(values, count, sizeof *values, compare_floats);
        nn_sort_keys(sorted, scratch, count);
        nn_sort_select(keys, scratch, count, ranks, selected);
        for (size_t i = 0; i < count; i++)
            wrong += sort_value_of((uint32_t)sorted[i]) != values[i];
        for (size_t i = 0; i < SORT_RANKS; i++)
            wrong += sort_value_of((uint32_t)selected[i]) != values[ranks[i]];
    }
    ck_assert_uint_eq(wrong, 0);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {robust__numbers_are_scaled_binned_and_limited,
                                  robust__a_wide_table_has_the_same_inputs_by_rows,
                                  robust__plain_numbers_have_the_same_inputs_by_rows,
                                  robust__constant_columns_have_no_effect,
                                  robust__logarithms_are_undone_and_never_negative,
                                  robust__frequent_categories_and_words_get_inputs,
                                  robust__dates_give_trend_calendar_and_clock,
                                  robust__the_order_of_day_and_month_is_not_guessed_after_training,
                                  robust__times_are_read_in_the_zone_of_training,
                                  robust__converted_times_follow_daylight_saving_time,
                                  robust__dates_that_may_be_misread_are_named,
                                  robust__milliseconds_in_json_are_dates_in_any_year,
                                  robust__a_file_with_the_other_order_of_day_and_month_is_named,
                                  robust__units_are_removed_and_must_match,
                                  robust__text_that_cannot_be_learned_is_named,
                                  robust__weighted_words_put_key_words_first_and_fold_capitals,
                                  robust__elapsed_time_is_exact_to_the_second,
                                  robust__wrong_settings_are_named,
                                  robust__a_category_takes_one_word_however_many_there_are,
                                  packed__long_runs_survive_and_values_beyond_the_end_are_dropped,
                                  packed__a_group_of_dense_samples_has_the_values_that_were_packed,
                                  sort__keys_and_selected_ranks_agree_with_qsort};

    return RUN_SUITE("robust", tests);
}
