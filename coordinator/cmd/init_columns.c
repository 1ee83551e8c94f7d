/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/init_columns.h>

#include <cluster/util/text.h>
#include <coordinator/cmd/init_list.h>
#include <coordinator/cmd/init_remedies.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum {
    COLUMNS_SHOWN = 40,
    MIXED_CATEGORIES_MAX = 12,
    GAPS_MIN = 5,     /* a flag for missing values needs so many rows with it and without it ... */
    GAPS_ONE_IN = 20, /* ... or this share of the rows */
    BINNED_ROWS_MIN = 300,
    FINE_BINS_ROWS_MIN = 1000,
    COARSE_BINS = 8,
    BINNED_COLUMNS_MAX = 100,
    CLASSIFICATION_BINS_MAX = 64, /* of all columns together */
    REGRESSION_BINS_MAX = 256,
    BINS_MIN = 2, /* one bin would only repeat its column */
    USE_MAX = 160
};

struct choice {
    const struct args *args;
    struct config_data *data;
    const struct nn_profile *profile;
    bool drops_identifiers;
    bool follows_full_date; /* the last date column so far has few gaps */

    const struct nn_column *column; /* the one in hand */
    size_t idx;
    char use[USE_MAX]; /* "": an ordinary feature */
    struct column_verdict *verdict;
};

static bool is_given(const struct choice *choice, const char *key)
{
    char full[CONFIG_NAME_MAX];

    text_format(full, sizeof full, "data.columns.%s", key);
    return config_set_of(choice->args->sets, choice->args->sets_count, full) != NULL;
}

static bool is_listed(const struct choice *choice, const char *list)
{
    const char *name = choice->column->name;
    const bool has_values = list == choice->data->encoding.sentinels; /* COLUMN=NUMBER */
    char position[24];

    text_format(position, sizeof position, "#%zu", choice->idx + 1);
    for (const char *end; (end = strchr(list, '\n')); list = end + 1) {
        const size_t len = (size_t)(end - list);
        const char *mark = has_values ? memrchr(list, '=', len) : NULL;
        const size_t used = mark ? (size_t)(mark - list) : len;

        if ((strlen(position) == used && strncmp(list, position, used) == 0) ||
            (strlen(name) == used && strncasecmp(list, name, used) == 0))
            return true;
    }
    return false;
}

/* Adds the column to a list of the robust encoding if that is advised and the user has left the
 * list to us.  Returns whether the column is in it. */
static bool settle(const struct choice *choice, const char *key, char list[CONFIG_LIST_MAX],
                   bool advised)
{
    if (!config_is_robust(&choice->data->encoding))
        return false;
    if (is_given(choice, key))
        return is_listed(choice, list);
    return advised && init_list_add(list, choice->column->name);
}

/* Returns true. */
static bool say(struct choice *choice, const char *text)
{
    text_append(choice->use, sizeof choice->use, "%s%s", choice->use[0] ? ", " : "", text);
    return true;
}

static bool drop_identifier(struct choice *choice)
{
    if (!choice->drops_identifiers || !init_list_add(choice->data->drop, choice->column->name))
        return false;
    choice->verdict->is_dropped_identifier = true;
    return say(choice, "left out: looks like an identifier");
}

/* Returns whether the value that the hints suspect counts as missing. */
static bool choose_sentinel(struct choice *choice)
{
    struct config_encoding *encoding = &choice->data->encoding;
    const struct nn_hints *hints = &choice->column->hints;
    char value[SENTINEL_TEXT_MAX], item[CONFIG_LIST_MAX];

    if (!(hints->has_sentinel || hints->may_have_sentinel) || !config_is_robust(encoding))
        return false;
    init_remedies_sentinel_text(hints->sentinel, value);
    text_format(item, sizeof item, "%s=%s", choice->column->name, value);
    if (is_given(choice, "sentinels")) {
        if (!init_list_find(encoding->sentinels, item))
            return false;
    } else if (hints->has_sentinel && init_list_add(encoding->sentinels, item)) {
        choice->verdict->sentinel = SENTINEL_TAKEN;
    } else {
        choice->verdict->sentinel = SENTINEL_SUSPECTED;
        return false;
    }
    text_format(item, sizeof item, "%s means missing", value);
    return say(choice, item);
}

/* Of a numeric feature or a target.  Returns whether it has a sentinel. */
static bool choose_transform(struct choice *choice)
{
    const struct nn_hints *hints = &choice->column->hints;
    const bool has_sentinel = choose_sentinel(choice);

    if (settle(choice, "log", choice->data->encoding.log,
               hints->is_skewed && (has_sentinel || !hints->has_sentinel)))
        say(choice, "on a log scale");
    return has_sentinel;
}

static bool wants_bins(const struct choice *choice)
{
    return choice->profile->rows >= BINNED_ROWS_MIN &&
           choice->profile->count <= BINNED_COLUMNS_MAX && choice->column->distinct > 2;
}

static bool is_regression(const struct choice *choice)
{
    return choice->data->train.target[0] && !init_columns_are_labels(choice->profile);
}

/* Many bins make a model slow and let it overfit, so the columns share a budget.  A regression
 * more often gains from them than a classification.  docs/benchmarks/training.md has the
 * comparison. */
static void share_bins(const struct choice *choice)
{
    struct config_encoding *encoding = &choice->data->encoding;
    const uint32_t budget = is_regression(choice) ? REGRESSION_BINS_MAX : CLASSIFICATION_BINS_MAX;
    uint32_t columns = 0;

    if (is_given(choice, "binned") || is_given(choice, "bins"))
        return;
    for (const char *at = encoding->binned; *at; at++)
        columns += *at == '\n';
    if (columns * BINS_MIN > budget)
        encoding->binned[0] = '\0';
    else if (columns * encoding->bins > budget)
        encoding->bins = budget / columns;
}

static bool has_gaps(const struct choice *choice)
{
    const uint64_t rows = choice->profile->rows, missing = choice->column->missing;
    const uint64_t fewer = missing < rows - missing ? missing : rows - missing;

    return fewer >= GAPS_MIN || GAPS_ONE_IN * fewer >= rows;
}

static bool is_left_out(struct choice *choice)
{
    const struct nn_column *column = choice->column;
    const struct nn_hints *hints = &column->hints;
    const bool many_categories = hints->is_code && config_is_robust(&choice->data->encoding);

    if (column->is_identifier && !many_categories && !hints->counts_time)
        return drop_identifier(choice);
    return !choice->data->keep[0] && column->kind == NN_COLUMN_EMPTY && !column->is_uncalculated &&
           init_list_add(choice->data->drop, column->name) && say(choice, "left out: empty");
}

/* Text with very many categories is a code too, but the loader needs no list to see that. */
static bool is_misread_code(const struct nn_column *column)
{
    return column->hints.is_code && !column->is_identifier;
}

static bool has_mixed_categories(const struct nn_column *column)
{
    return column->kind == NN_COLUMN_MIXED &&
           (column->distinct <= MIXED_CATEGORIES_MAX || is_misread_code(column));
}

static bool is_categorical(struct choice *choice)
{
    const struct nn_column *column = choice->column;
    const bool is_code = is_misread_code(column), is_mixed = has_mixed_categories(column);
    const bool is_chosen = is_given(choice, "categorical");

    if (is_mixed && is_chosen && !choice->data->categorical[0]) {
        fprintf(stderr,
                "warning: data.columns.categorical cannot stay empty, because column '%s' mixes "
                "numbers and text; if the text means missing, list it and the file's other markers "
                "in data.csv.missing\n",
                column->name);
    }
    /* A mixed column cannot be a number, so it also joins a given list. */
    return (is_mixed || (is_code && !is_chosen)) &&
           init_list_add(choice->data->categorical, column->name);
}

/* The time between two dates, such as a trip's duration, is too small a difference to learn. */
static void choose_date(struct choice *choice)
{
    struct config_encoding *encoding = &choice->data->encoding;

    say(choice, "date or time");
    if (settle(choice, "elapsed", encoding->elapsed, choice->follows_full_date))
        say(choice, "counted from the previous one");
    settle(choice, "binned", encoding->binned, wants_bins(choice));
    choice->follows_full_date = GAPS_ONE_IN * choice->column->missing < choice->profile->rows;
}

/* Has the user asked for something that only a number can have? */
static bool is_requested_number(const struct choice *choice)
{
    const struct config_encoding *encoding = &choice->data->encoding;
    const bool is_binned = is_listed(choice, encoding->binned) && !choice->column->hints.is_date;

    /* The basic encoding ignores these lists, so they are no reason to refuse a mixed column. */
    if (choice->column->kind == NN_COLUMN_MIXED && !config_is_robust(encoding))
        return false;
    return is_binned || is_listed(choice, encoding->log) || is_listed(choice, encoding->sentinels);
}

/* A list of the encoding keeps a column that would be left out, such as an identifier, unless the
 * loader would refuse the column in that list.  The column is not a date. */
static bool is_kept_by_encoding(const struct choice *choice)
{
    const struct config_encoding *encoding = &choice->data->encoding;
    const enum nn_column_kind kind = choice->column->kind;
    const bool has_text = kind == NN_COLUMN_TEXT || kind == NN_COLUMN_MIXED;
    const bool is_unreadable = kind == NN_COLUMN_MIXED && !has_mixed_categories(choice->column);

    if (is_unreadable || is_listed(choice, encoding->elapsed))
        return false;
    if (is_requested_number(choice))
        return !has_text;
    return is_listed(choice, encoding->mark_missing);
}

static void choose_feature(struct choice *choice)
{
    struct config_encoding *encoding = &choice->data->encoding;
    const struct nn_column *column = choice->column;
    const bool is_typed = column->has_categories && !is_given(choice, "categorical");
    const bool as_requested = is_listed(choice, choice->data->categorical) ||
                              (is_typed && init_list_add(choice->data->categorical, column->name));
    const bool as_text = is_listed(choice, encoding->text);
    const bool as_number = is_requested_number(choice);
    bool has_sentinel = false;

    choice->verdict->loses_numbers =
        column->hints.hides_numbers && choice->data->csv.check && !as_requested && !as_text;
    if (!as_requested &&
        settle(choice, "dates", encoding->dates, column->hints.is_date && !as_text && !as_number)) {
        choose_date(choice);
    } else if (!as_requested &&
               settle(choice, "text", encoding->text, column->hints.is_free_text)) {
        say(choice, "free text: its words are features");
    } else if (!as_requested && !is_kept_by_encoding(choice) && is_left_out(choice)) {
        return;
    } else if (as_requested || (!as_number && is_categorical(choice))) {
        say(choice, "categorical feature");
    } else if (column->kind == NN_COLUMN_INTEGER || column->kind == NN_COLUMN_REAL) {
        has_sentinel = choose_transform(choice);
        settle(choice, "binned", encoding->binned, wants_bins(choice));
    }
    if (settle(choice, "mark_missing", encoding->mark_missing, has_sentinel || has_gaps(choice)))
        say(choice, "with a flag for missing values");
    choice->verdict->is_feature = true;
    choice->verdict->is_named = as_requested || as_number || choice->data->keep[0];
}

static void choose_use(struct choice *choice)
{
    const struct config_data *data = choice->data;

    if (choice->column->is_answer) {
        const bool is_target = is_regression(choice);

        say(choice, is_target ? "target" : "label");
        if (is_target)
            choose_transform(choice);
    } else if (is_listed(choice, data->drop) || (data->keep[0] && !is_listed(choice, data->keep))) {
        say(choice, "left out as requested");
    } else {
        choose_feature(choice);
    }
}

void init_columns_warn_of_format(const struct nn_source *source, const struct nn_csv *csv,
                                 const struct nn_profile *profile)
{
    if (!profile->is_workbook && source->sheet && source->sheet[0])
        fputs("warning: the table is not a workbook, so data.csv.sheet does not apply\n", stderr);
    if (profile->is_json && csv->header == NN_HEADER_NO)
        fputs("warning: the table is JSON, so data.csv.header does not apply\n", stderr);
    if (profile->is_json && csv->skip_lines > 0)
        fputs("warning: the table is JSON, so data.csv.skip_lines does not apply\n", stderr);
}

void init_columns_warn_of_dropped_guess(struct config_data *data, const struct nn_profile *profile)
{
    for (struct choice choice = {.data = data}; choice.idx < profile->count; choice.idx++) {
        choice.column = &profile->columns[choice.idx];
        if (choice.column->is_answer && is_listed(&choice, data->drop)) {
            fprintf(stderr,
                    "warning: column '%s' is in data.columns.drop, but is taken as the one to "
                    "predict; use --label or --target to choose\n",
                    choice.column->name);
        }
    }
}

int init_columns_choose(const struct args *args, struct config_data *data,
                        const struct nn_profile *profile, struct nn_error *error)
{
    static const char *const kinds[] = {"empty", "integer", "number", "boolean", "text", "mixed"};
    struct choice choice = {.args = args, .data = data, .profile = profile};
    struct column_verdict *verdicts = calloc(profile->count, sizeof *verdicts);
    char given_drop[CONFIG_LIST_MAX];
    size_t hidden = 0;

    if (!verdicts) {
        text_format(error->text, sizeof error->text, "not enough memory for the columns");
        return -1;
    }
    memcpy(given_drop, data->drop, sizeof given_drop);
    choice.drops_identifiers = !data->keep[0] && (data->drop[0] || !is_given(&choice, "drop"));
    if (!is_given(&choice, "encoding"))
        text_format(data->encoding.kind, sizeof data->encoding.kind, "robust");
    if (!is_given(&choice, "bins") && profile->rows < FINE_BINS_ROWS_MIN)
        data->encoding.bins = COARSE_BINS;
    printf("  %-24s %-8s %8s  %s\n", "column", "type", "missing", "use");
    for (; choice.idx < profile->count; choice.idx++) {
        const struct nn_column *column = &profile->columns[choice.idx];

        choice.column = column;
        choice.use[0] = '\0';
        choice.verdict = &verdicts[choice.idx];
        choose_use(&choice);
        if (choice.use[0] || choice.idx < COLUMNS_SHOWN)
            printf("  %-24s %-8s %8" PRIu64 "  %s\n", column->name, kinds[column->kind],
                   column->missing, choice.use[0] ? choice.use : "feature");
        else
            hidden++;
    }
    share_bins(&choice);
    if (hidden > 0)
        printf("  ... and %zu more features\n", hidden);
    const struct init_choices choices = {.data = data,
                                         .profile = profile,
                                         .verdicts = verdicts,
                                         .given_drop = given_drop,
                                         .drops_identifiers = choice.drops_identifiers};
    fflush(stdout); /* in a log, warnings and errors then follow the columns */
    init_remedies_warn(&choices);
    int err = init_remedies_refuse_leak(&choices, error);
    if (!err)
        err = init_remedies_refuse_sentinel(&choices, error);
    if (!err)
        err = init_remedies_refuse_lost_numbers(&choices, error);
    free(verdicts);
    return err;
}

bool init_columns_are_labels(const struct nn_profile *profile)
{
    size_t count = 0;

    for (size_t i = 0; i < profile->count; i++) {
        const struct nn_column *column = &profile->columns[i];

        if (column->is_answer && !column->hints.is_binary)
            return false;
        count += column->is_answer;
    }
    return count > 1;
}
