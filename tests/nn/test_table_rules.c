/* SPDX-License-Identifier: MIT */
/* The rules by which rows are accepted, on generated tables. */
#include "disk.h"
#include "nn/data.h"
#include "nn/internal/schema_settings.h"
#include "suite.h"

#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { ROWS = 120, COLUMNS = 11, CELL_MAX = 40, TEXT_MAX = 1 << 16, INPUTS_MAX = 256, SEEDS = 12 };

static const struct nn_normalize unchanged = {1, 0, 1};
static struct nn_notes notes;
static struct nn_error error;
static char text[TEXT_MAX];
static uint64_t state;

__attribute__((format(printf, 1, 2))) static void add(const char *format, ...)
{
    const size_t len = strlen(text);
    va_list args;

    va_start(args, format);
    vsnprintf(text + len, sizeof text - len, format, args);
    va_end(args);
}

static unsigned draw(unsigned below)
{
    state = state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (unsigned)(state >> 33) % below;
}

/* These two consume `text`. */
static int fit(struct nn_data *data, enum nn_answers answers, struct nn_data_options options)
{
    disk_open();
    const struct nn_source source = {NN_TABLE, disk_put("t.csv", text, strlen(text)), answers,
                                     .columns = "y"};
    notes.count = 0;
    const int err = nn_data_fit(data, &source, &options, &notes, &error);
    disk_close();
    text[0] = '\0';
    return err;
}

static int parse(struct nn_data *data, const struct nn_schema *schema, size_t inputs)
{
    const struct nn_contents contents = {NN_TABLE, "new", text, .len = strlen(text)};
    const struct nn_data_options options = {.input = {(uint32_t)inputs, 1, 1}};

    notes.count = 0;
    const int err = nn_data_parse(data, schema, &contents, &options, &notes, &error);
    text[0] = '\0';
    return err;
}

struct model {
    struct nn_schema *schema; /* as it is after being saved */
    size_t inputs;
};

static struct model train(struct nn_data_options options)
{
    struct nn_data data;

    ck_assert_msg(fit(&data, NN_TARGETS, options) == NN_OK, "%s", error.text);
    struct model model = {.inputs = nn_dataset_inputs(data.samples)};
    char *json = nn_schema_json(data.schema);
    ck_assert_int_eq(nn_schema_parse(&model.schema, json, strlen(json)), NN_OK);
    ck_assert_uint_le(model.inputs, INPUTS_MAX);
    free(json);
    nn_data_free(&data);
    return model;
}

/* The number of rows, or 0 if they are refused. */
static uint64_t count_rows(struct model model)
{
    struct nn_data data;

    if (parse(&data, model.schema, model.inputs))
        return 0;
    const uint64_t count = nn_dataset_count(data.samples);
    nn_data_free(&data);
    return count;
}

static void expect_same_row(const struct nn_data *a, uint64_t a_id, const struct nn_data *b,
                            uint64_t b_id)
{
    float x[INPUTS_MAX], y[INPUTS_MAX];

    if (nn_dataset_gather(a->samples, &unchanged, &a_id, 1, x, NULL) ||
        nn_dataset_gather(b->samples, &unchanged, &b_id, 1, y, NULL) ||
        memcmp(x, y, nn_dataset_inputs(a->samples) * sizeof *x) != 0)
        ck_abort_msg("row %u differs from row %u", (unsigned)a_id, (unsigned)b_id);
}

/* ---------- subsets of the training rows ---------- */

struct table {
    char cells[ROWS][COLUMNS][CELL_MAX];
    char separator;
};

/* Every feature has a group of rows that is unlike the others. */
static void make_row(char cells[COLUMNS][CELL_MAX], unsigned row, bool has_commas)
{
    static const char *const words[] = {"Unknown", "refused", "no"};
    static const char *const remarks[] = {"fine", "late again", "\"see a,1\nand b\"", ""};
    const bool is_odd = row % 10 == 0;

    snprintf(cells[0], CELL_MAX, "%.4f", exp(draw(1400) / 100.0 - 6));
    snprintf(cells[1], CELL_MAX, "%u", row == 7 ? 900000 : draw(50));
    snprintf(cells[2], CELL_MAX, "%s", is_odd ? "" : draw(2) ? "aisle" : "window");
    if (row % 24 == 1)
        snprintf(cells[3], CELL_MAX, "%s", words[draw(3)]);
    else
        snprintf(cells[3], CELL_MAX, "%u", 18 + draw(60));
    snprintf(cells[4], CELL_MAX, "k%u", draw(5) ? draw(3) : 3 + draw(20));
    snprintf(cells[5], CELL_MAX, "%s%u", is_odd ? "\u20ac" : "$", 5 + draw(90));
    snprintf(cells[6], CELL_MAX, is_odd ? "\"%u,500\"" : "%u.5", 1 + draw(9));
    snprintf(cells[7], CELL_MAX, is_odd ? "%u/13/2021" : "13/%u/2021", 1 + draw(12));
    snprintf(cells[8], CELL_MAX, "%s", remarks[draw(4)]);
    snprintf(cells[9], CELL_MAX, "%u", (ROWS - row) * (ROWS - row));
    snprintf(cells[10], CELL_MAX, "%u", draw(100));
    if (row % 16 == 7)
        cells[10][0] = '\0';
    for (size_t i = 0; has_commas && i < COLUMNS; i++) {
        for (char *c = cells[i]; i != 8 && *c; c++)
            *c = *c == '.' ? ',' : *c == ',' ? '.' : *c;
    }
}

static void add_rows(const struct table *table, const uint64_t *rows, size_t count, size_t columns)
{
    static const char *const names[COLUMNS] = {"tail", "peak", "seat", "age",  "kind", "fee",
                                               "sum",  "day",  "note", "rank", "y"};

    for (size_t row = 0; row <= count; row++) {
        for (size_t i = 0; i < columns; i++)
            add("%s%c", row == 0 ? names[i] : table->cells[rows[row - 1]][i],
                i + 1 < columns ? table->separator : '\n');
    }
}

static void expect_subset(const struct table *table, struct model model, const struct nn_data *all,
                          const uint64_t *rows, size_t count)
{
    struct nn_data some;

    add_rows(table, rows, count, COLUMNS - draw(2));
    ck_assert_msg(parse(&some, model.schema, model.inputs) == NN_OK, "%zu rows from row %u: %s",
                  count, (unsigned)rows[0], error.text);
    ck_assert_uint_eq(nn_dataset_count(some.samples), count);
    for (size_t i = 0; i < count; i++)
        expect_same_row(all, rows[i], &some, i);
    nn_data_free(&some);
}

/* Shorter cells come first, which also sorts numbers of one form. */
static void sort_rows(const struct table *table, size_t column, uint64_t *rows)
{
    for (size_t i = 1; i < ROWS; i++) {
        for (size_t k = i; k > 0; k--) {
            const uint64_t row = rows[k];
            const char *a = table->cells[rows[k - 1]][column], *b = table->cells[row][column];

            if (strlen(a) < strlen(b) || (strlen(a) == strlen(b) && strcmp(a, b) <= 0))
                break;
            rows[k] = rows[k - 1];
            rows[k - 1] = row;
        }
    }
}

static void check_subsets(unsigned seed)
{
    static struct table table;
    const struct nn_robust robust = {seed % 4 > 0,  .dates = "day",         .text = "note",
                                     .log = "tail", .mark_missing = "seat", .vocabulary = 3};
    uint64_t rows[ROWS];
    struct nn_data all;

    state = seed;
    table.separator = ",;\t"[seed % 3];
    for (unsigned row = 0; row < ROWS; row++) {
        make_row(table.cells[row], row, table.separator == ';');
        rows[row] = row;
    }
    add_rows(&table, rows, ROWS, COLUMNS);
    const struct model model = train((struct nn_data_options){
        .split = {0.4, seed}, .robust = robust, .standardize_features = true});
    add_rows(&table, rows, ROWS, COLUMNS);
    ck_assert_msg(parse(&all, model.schema, model.inputs) == NN_OK, "%s", error.text);
    for (size_t row = 0; row < ROWS; row++)
        expect_subset(&table, model, &all, rows + row, 1);
    for (size_t column = 0; column < COLUMNS; column++) {
        const size_t count = 10 + draw(3);

        sort_rows(&table, column, rows);
        expect_subset(&table, model, &all, rows, count);
        expect_subset(&table, model, &all, rows + ROWS - count, count);
        expect_subset(&table, model, &all, rows + draw(ROWS / 2), 2 + draw(ROWS / 2 - 2));
    }
    nn_data_free(&all);
    nn_schema_free(model.schema);
}

START_TEST(table_rules__every_subset_of_the_training_rows_gets_the_inputs_of_the_whole)
{
    for (unsigned seed = 0; seed < SEEDS; seed++)
        check_subsets(seed);
}
END_TEST

/* ---------- new rows ---------- */

static struct model train_on_towns(bool is_sorted)
{
    add("age,town,y\n");
    for (unsigned row = 0; row < ROWS; row++)
        add("%u,t%u,%u\n", is_sorted ? 20 + row / 4 : 20 + row * 7 % 30,
            is_sorted ? row / 10 : row % 12, row);
    return train((struct nn_data_options){.robust = {true, .mark_missing = "age\ntown"}});
}

START_TEST(table_rules__unknown_values_are_gaps_and_one_line_counts_them)
{
    const struct model model = train_on_towns(false);
    struct nn_data data;

    add("age,town\n,\nUnknown,Bern\nno,\n30,t1\n");
    ck_assert_msg(parse(&data, model.schema, model.inputs) == NN_OK, "%s", error.text);
    expect_same_row(&data, 0, &data, 1);
    expect_same_row(&data, 0, &data, 2);
    ck_assert_uint_eq(notes.count, 1);
    ck_assert_ptr_nonnull(strstr(notes.lines[0].text, "6 missing values: age (3), town (3)"));
    nn_data_free(&data);
    nn_schema_free(model.schema);
}
END_TEST

START_TEST(table_rules__only_a_recoding_or_a_different_unit_is_refused)
{
    static const struct {
        const char *age_prefix, *town_prefix;
        unsigned age, towns;
        bool is_sorted;
        const char *refusal;
    } cases[] = {{"", "t", 20, 12, false, NULL},
                 {"", "new", 20, 1, false, NULL},
                 {"", "new", 20, 3, false, "all 24 values of column 'town'"},
                 {"", "new", 20, 3, true, NULL},
                 {"", "new", 20, 12, true, "all 24 values of column 'town'"},
                 {"about ", "t", 20, 12, false, "all 24 values of column 'age'"},
                 {"", "t", 90, 12, false, "unit of the training data"},
                 {"", "t", 90, 12, true, NULL},
                 {"", "t", 9000, 12, true, "unit of the training data"},
                 {"0.", "t", 20, 12, true, "unit of the training data"}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct model model = train_on_towns(cases[i].is_sorted);

        add("age,town\n");
        for (unsigned row = 0; row < 24; row++)
            add("%s%u,%s%u\n", cases[i].age_prefix, cases[i].age + row, cases[i].town_prefix,
                row % cases[i].towns);
        ck_assert_msg(count_rows(model) == (cases[i].refusal ? 0 : 24), "%zu: %s", i, error.text);
        ck_assert_msg(!cases[i].refusal || strstr(error.text, cases[i].refusal), "%s", error.text);
        nn_schema_free(model.schema);
    }
}
END_TEST

START_TEST(table_rules__the_training_table_decides_on_quotes_in_a_single_column)
{
    for (int has_breaks = 0; has_breaks < 2; has_breaks++) {
        add("review,y\ngood one,1\nbad one,2\n%s,3\n", has_breaks ? "\"good\nbad\"" : "good");
        const struct model model =
            train((struct nn_data_options){.robust = {true, .text = "review"}});

        add("review\ngood\n\"bad\none\"\ngood\n");
        ck_assert_uint_eq(count_rows(model), has_breaks ? 3 : 0);
        add("review\n\"good\"\n\"bad\none\"\n\"good\"\n");
        ck_assert_uint_eq(count_rows(model), 3);
        add("review\ngood\n\"bad\none\ngood\nbad 27\"\ngood\n");
        ck_assert_uint_eq(count_rows(model), 0);
        ck_assert_ptr_nonnull(strstr(error.text, "lines 3 to 6 look like rows"));
        nn_schema_free(model.schema);
    }
}
END_TEST

/* ---------- training ---------- */

START_TEST(table_rules__a_few_words_among_numbers_train_as_gaps_do)
{
    static const char *const gaps[] = {"?", "Unknown", "no", "Unknown"};
    struct nn_data data[4];

    for (size_t i = 0; i < 4; i++) {
        const char *unit = i == 3 ? " years" : "";

        add("age,y\n");
        for (unsigned row = 0; row < ROWS; row++) {
            if (row % 50 == 0)
                add("%s,%u\n", gaps[i], row);
            else if (row == 9)
                add("33%s,%s\n", unit, gaps[i]);
            else
                add("%u%s,%u\n", 20 + row % 30, unit, row);
        }
        ck_assert_msg(fit(&data[i], NN_TARGETS, (struct nn_data_options){.robust.enabled = true}) ==
                          NN_OK,
                      "%s", error.text);
        ck_assert_uint_eq(nn_dataset_count(data[i].samples), ROWS - 1);
        for (uint64_t row = 0; row < ROWS - 1; row++)
            expect_same_row(&data[0], row, &data[i], row);
    }
    for (size_t i = 0; i < 4; i++)
        nn_data_free(&data[i]);
}
END_TEST

START_TEST(table_rules__labels_merge_by_their_spelling_alone)
{
    static const struct {
        const char *first, *second, *categorical;
        bool is_unchecked;
        uint32_t classes; /* 0: refused */
    } cases[] = {
        {"CM", "Cm", NULL, false, 0},          {"CM", "Cm", NULL, true, 3},
        {"C#M7", "C#m7", NULL, false, 0},      {"\u0414\u043e", "\u0434\u043e", NULL, false, 0},
        {"Yes", "YES", NULL, false, 2},        {"no", "No", NULL, false, 2},
        {"Spam", "spam", NULL, false, 2},      {"A b", "A  b", NULL, false, 2},
        {"\u00c9", "E\u0301", NULL, false, 2}, {"3.1", "3.10", NULL, false, 0},
        {"3.1", "3.10", "y", false, 3}};

    for (size_t i = 0; i < 2 * sizeof cases / sizeof *cases; i++) {
        const struct nn_data_options options = {.csv.is_unchecked = cases[i / 2].is_unchecked,
                                                .categorical = cases[i / 2].categorical};
        const char *const labels[] = {cases[i / 2].first, cases[i / 2].second, "7"};
        struct nn_data data = {.schema = NULL};

        add("x,y\n");
        for (unsigned row = 0; row < ROWS; row++)
            add("%u,%s\n", i % 2 ? row % 3 : row % 7, labels[row % 3]);
        const int err = fit(&data, NN_LABELS, options);
        ck_assert_msg(nn_schema_classes(data.schema) == cases[i / 2].classes, "%zu: %s", i,
                      error.text);
        ck_assert(!err || strstr(error.text, "data.csv.check"));
        nn_data_free(&data);
    }
}
END_TEST

START_TEST(table_rules__a_listed_column_keeps_codes_apart_unless_its_run_began_otherwise)
{
    static const char table[] = "v,y\n3.1,1\n3.10,2\n3.2,3\n3.3,4\n";

    for (unsigned i = 0; i < 4; i++) {
        struct nn_data_options options = {
            .categorical = "v", .robust.enabled = i % 2, .csv.is_unchecked = i / 2};

        add("%s", table);
        struct model model = train(options);
        ck_assert_uint_eq(model.inputs, 4);
        nn_schema_free(model.schema);
        options.accepts_unusable = true;
        options.input = (struct nn_shape){3, 1, 1};
        add("%s", table);
        ck_assert_int_eq(fit(&(struct nn_data){.schema = NULL}, NN_TARGETS, options), NN_EFORMAT);
        options.accepts_renamed = true;
        add("%s", table);
        model = train(options);
        nn_schema_free(model.schema);
    }
}
END_TEST

START_TEST(table_rules__a_guess_from_the_first_rows_is_checked_against_all)
{
    add("a,y,\n");
    for (unsigned row = 0; row < ROWS; row++)
        add("%u,%u,%s\n", row % 9, row, row == ROWS - 2 ? "checked" : "");
    struct model model = train((struct nn_data_options){.robust.enabled = true});
    add("a,y,\n1,2,\n");
    ck_assert_msg(count_rows(model) == 1, "%s", error.text);
    nn_schema_free(model.schema);

    add("a;b,y\n");
    for (unsigned row = 0; row < ROWS; row++)
        add("%s,k%u\n", row == ROWS - 2 ? "p" : "p;q", row % 2);
    struct nn_data data;
    ck_assert_msg(fit(&data, NN_LABELS, (struct nn_data_options){.outputs = 0}) == NN_OK, "%s",
                  error.text);
    nn_data_free(&data);
}
END_TEST

START_TEST(table_rules__stray_quotes_are_refused_unless_their_column_had_such_texts)
{
    static const struct {
        const char *rows;
        uint64_t count; /* 0: refused */
    } cases[] = {{"1,red,\"ok, fine\",a\n2,red,\",a\n3,red,,a\n4,red,\",a\n5,red,,a\n", 0},
                 {"1,red,\"big,a\n900,pink,small\",a\n2,red,ok,a\n", 0},
                 {"1,red,ok,\"a\n2,red,ok,b\"\n3,red,ok,a\n", 2},
                 {"1,red,ok,\"a\n2,red,ok,b\n3,red,ok,c\n4,red,ok,d\"\n", 0},
                 {"1,red,\"big,a\nUnknown,red,small\",a\n2,red,ok,a\n3,red,ok,a\n", 3},
                 {"1,red,ok,\"High St\n2,b,c,d\n3,e,f,g\"\n", 1}};

    add("x,color,note,address,y\n1,red,ok,\"High St\n2,b,c,d\n3,e,f,g\",1\n");
    for (unsigned row = 0; row < ROWS; row++)
        add("%u,%s,ok,\"a\",%u\n", row % 9, row % 2 ? "red" : "blue", row);
    const struct model model = train((struct nn_data_options){.robust.enabled = true});
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        add("x,color,note,address\n%s", cases[i].rows);
        ck_assert_msg(count_rows(model) == cases[i].count, "%zu: %s", i, error.text);
        ck_assert_msg(strstr(cases[i].count ? notes.lines[0].text : error.text, "quotes"), "%zu",
                      i);
    }
    nn_schema_free(model.schema);
}
END_TEST

START_TEST(table_rules__a_tab_separates_nothing_in_a_single_column)
{
    add("review,y\ngood one,1\nbad one,2\ngood,3\n");
    const struct model model = train((struct nn_data_options){.robust = {true, .text = "review"}});
    struct nn_data data;

    add("review\ngood one\ngood\tone\nbad\tone\nbad\tone\n");
    ck_assert_msg(parse(&data, model.schema, model.inputs) == NN_OK, "%s", error.text);
    ck_assert_uint_eq(nn_dataset_count(data.samples), 4);
    expect_same_row(&data, 0, &data, 1);
    nn_data_free(&data);
    nn_schema_free(model.schema);
}
END_TEST

START_TEST(table_rules__the_schema_decides_whether_an_unseen_category_is_marked)
{
    static const char rows[] = "age,town,y\n30,,1\n30,Bern,1\n";
    const struct model model = train_on_towns(false);

    for (int is_old = 0; is_old < 2; is_old++) {
        for (int is_labelled = 0; is_labelled < 2; is_labelled++) {
            const struct nn_data_options options = {.input = {(uint32_t)model.inputs, 1, 1}};
            const uint64_t id = 1;
            float inputs[INPUTS_MAX];
            struct nn_data data;

            disk_open();
            const struct nn_source source = {NN_TABLE, disk_put("t.csv", rows, strlen(rows)),
                                             is_labelled ? NN_TARGETS : NN_UNLABELLED,
                                             .columns = "y", .is_test = true};
            ck_assert_msg(nn_data_load(&data, model.schema, &source, &options, NULL, &error) ==
                              NN_OK,
                          "%s", error.text);
            disk_close();
            ck_assert_int_eq(nn_dataset_gather(data.samples, &unchanged, &id, 1, inputs, NULL),
                             NN_OK);
            ck_assert_float_eq(inputs[model.inputs - 1], is_old ? 0.0f : 1.0f);
            nn_data_free(&data);
        }
        nn_schema_unmark_unseen(model.schema);
    }
    nn_schema_free(model.schema);
}
END_TEST

START_TEST(table_rules__a_table_that_is_sorted_by_its_label_keeps_its_checks)
{
    struct nn_data data;

    add("length,kind,y\n");
    for (unsigned row = 0; row < ROWS; row++)
        add("%u.%u,k%u,c%u\n", 1 + row / 30 * 2, row * 7 % 10, row / 30 * 4 + row % 4, row / 30);
    ck_assert_int_eq(fit(&data, NN_LABELS, (struct nn_data_options){.robust.enabled = true}),
                     NN_OK);
    const struct model model = {data.schema, nn_dataset_inputs(data.samples)};
    for (unsigned fault = 0; fault < 3; fault++) {
        add("length,kind\n");
        for (unsigned row = 0; row < 30; row++)
            add(fault == 1 ? "0.%u%u,%s%u\n" : "%u.%u,%s%u\n", fault ? 1 + row % 4 * 2 : 1,
                row % 10, fault == 2 ? "" : "k", row % 4);
        ck_assert_msg(count_rows(model) == (fault ? 0 : 30), "%u: %s", fault, error.text);
    }
    nn_data_free(&data);
}
END_TEST

START_TEST(table_rules__a_foreign_header_is_no_row)
{
    static const char *const headers[] = {"Gewicht,2020,Alter", "Gewicht,Alter,"};

    add("a,b,c,y\n1,2,3,4\n2,3,4,5\n");
    const struct model model = train((struct nn_data_options){.robust.enabled = true});
    for (size_t i = 0; i < 2; i++) {
        add("%s\n1,2,3\n2,3,4\n", headers[i]);
        ck_assert_uint_eq(count_rows(model), 0);
        ck_assert_msg(strstr(error.text, "lacks the column 'a'"), "%s", error.text);
    }
    nn_schema_free(model.schema);
}
END_TEST

START_TEST(table_rules__a_new_unit_is_refused_in_any_row)
{
    const struct model model = train_on_towns(false);

    add("age,town\n30,t1\n$31,t1\n12%%,t2\n");
    ck_assert_uint_eq(count_rows(model), 0);
    ck_assert_ptr_nonnull(strstr(error.text, "has the unit %"));
    nn_schema_free(model.schema);
}
END_TEST

START_TEST(table_rules__training_tells_a_word_from_a_row_of_units_and_keeps_two_classes)
{
    static const struct {
        const char *first, *unit, *labels[2];
        const char *refusal;
    } cases[] = {{"-none-,k1,p", " mm", {"p", "q"}, NULL},
                 {"Unknown,k1,p", "", {"p", "q"}, NULL},
                 {"kg,name,class", "", {"p", "q"}, "second header"},
                 {"1,k1,CM", "", {"CM", "Cm"}, "different classes"},
                 {"1,k1,Yes", "", {"Yes", "yes"}, "different classes"}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct nn_data data = {.schema = NULL};

        add("w,kind,y\n%s\n", cases[i].first);
        for (unsigned row = 0; row < ROWS; row++)
            add("%u.5%s,k%u,%s\n", row % 31, cases[i].unit, row % 3, cases[i].labels[row % 2]);
        const int err = fit(&data, NN_LABELS, (struct nn_data_options){.robust.enabled = true});
        ck_assert_msg(cases[i].refusal ? err && strstr(error.text, cases[i].refusal) : !err,
                      "%zu: %s", i, error.text);
        nn_data_free(&data);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        table_rules__every_subset_of_the_training_rows_gets_the_inputs_of_the_whole,
        table_rules__unknown_values_are_gaps_and_one_line_counts_them,
        table_rules__only_a_recoding_or_a_different_unit_is_refused,
        table_rules__the_training_table_decides_on_quotes_in_a_single_column,
        table_rules__a_few_words_among_numbers_train_as_gaps_do,
        table_rules__labels_merge_by_their_spelling_alone,
        table_rules__a_listed_column_keeps_codes_apart_unless_its_run_began_otherwise,
        table_rules__a_guess_from_the_first_rows_is_checked_against_all,
        table_rules__stray_quotes_are_refused_unless_their_column_had_such_texts,
        table_rules__a_tab_separates_nothing_in_a_single_column,
        table_rules__the_schema_decides_whether_an_unseen_category_is_marked,
        table_rules__a_table_that_is_sorted_by_its_label_keeps_its_checks,
        table_rules__a_foreign_header_is_no_row,
        table_rules__a_new_unit_is_refused_in_any_row,
        table_rules__training_tells_a_word_from_a_row_of_units_and_keeps_two_classes};

    return RUN_SUITE("table_rules", tests);
}
