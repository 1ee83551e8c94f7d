/* SPDX-License-Identifier: MIT */
#include "hints.h"

#include "../../base/elementary.h"
#include "../../base/sort.h"
#include "../text/date.h"
#include "../text/words.h"
#include "centering.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum {
    SAMPLE_ROWS = 4096,
    TEXTS_READ = 1024,       /* distinct values of a text column, from all parts of the file */
    SENTENCE_WORDS = 3,      /* twice as many in texts that recur, which may be categories */
    BAD_DATES_ONE_IN = 1000, /* so few are typing errors */
    ROWS_MIN = 20,           /* fewer show no pattern */
    CLASSES_LIKELY = 20,     /* an integer column with more values is a measurement */
    CODE_ROWS = 4,           /* for each code, on average */
    MEASUREMENT_MIN = 20,    /* distinct values */
    SENTINEL_SPANS = 5,
    SENTINEL_ROWS = 5, /* with an extreme that is no usual marker */
    YEAR_MIN = 1900,
    YEAR_MAX = 2100,
    NOTATIONS_MAX = 8 /* of one column's numbers, such as 950, 1.2K and 3.4M */
};

static const double skewness_min = 1.75;
static const double trend_min = 0.8;   /* the share of a target's variance that a line explains */
static const double z_score_min = 4.5; /* Chance reaches it in one of 150,000 columns. */
static const double weak_ratio_min = 0.75; /* von Neumann's, for codes with a weak effect */

struct pair {
    float value, answer;
};

struct range {
    float low, high;
};

/* Of all the numbers of each column: (width) each. */
struct ranges {
    float *lows, *highs;
    float *next_lows, *next_highs; /* the nearest different numbers */
};

struct survey {
    struct frame *frame;
    const struct nn_column *columns; /* (width) */
    struct ranges ranges;
    size_t answer; /* the first column of labels or targets, or NAMES_NONE */
    bool has_classes;
    size_t classes;
    size_t rows[SAMPLE_ROWS], row_count; /* in random order */

    /* Of the column in hand, without missing values and its sentinel. */
    struct pair pairs[SAMPLE_ROWS]; /* in random order until sort_pairs */
    size_t count;
    size_t distinct; /* 0 until they are sorted */
    size_t changes;  /* of the answer between neighbours, before the pairs were sorted */
    float low, high;

    uint64_t keys[SAMPLE_ROWS], scratch[SAMPLE_ROWS]; /* for sorting the pairs */
};

static float cell_at(const struct frame *frame, size_t row, size_t column)
{
    return frame->cells[row * frame->width + column];
}

/* Puts spaces into camel case, so that "storeId" and "store_id" both have the word "id". */
static struct cell words_of(const char *name, char spaced[2 * CELL_TEXT_MAX])
{
    struct cell words = {.at = spaced};

    for (size_t i = 0; name[i] && i < CELL_TEXT_MAX; i++) {
        if (i > 0 && name[i] >= 'A' && name[i] <= 'Z' && name[i - 1] >= 'a' && name[i - 1] <= 'z')
            spaced[words.len++] = ' ';
        spaced[words.len++] = name[i];
    }
    return words;
}

/* Is a word of the name in the list? */
static bool has_word(const char *name, const char *list)
{
    char spaced[2 * CELL_TEXT_MAX], word[WORD_BYTES_MAX];

    for (struct cell rest = words_of(name, spaced); nn_words_next(&rest, word);) {
        if (nn_cell_is_in(nn_cell_of(word), list))
            return true;
    }
    return false;
}

enum naming {
    NAMING_PLAIN,    /* also "lines_of_code" and "orders_per_id" */
    NAMING_DOUBTFUL, /* "id_store", but also "code_size" */
    NAMING_CODE      /* "store_id" */
};

static enum naming naming_of(const char *name)
{
    char spaced[2 * CELL_TEXT_MAX], word[WORD_BYTES_MAX];
    enum naming naming = NAMING_PLAIN;
    bool follows_preposition = false;

    for (struct cell rest = words_of(name, spaced); nn_words_next(&rest, word);) {
        if (!follows_preposition &&
            nn_cell_is_in(nn_cell_of(word), "id\ncode\nzip\nzipcode\npostcode\npostal"))
            naming = NAMING_CODE;
        else if (naming == NAMING_CODE)
            naming = NAMING_DOUBTFUL;
        follows_preposition = nn_cell_is_in(nn_cell_of(word), "of\nper");
    }
    return naming;
}

bool nn_hints_is_code_name(const char *name)
{
    return naming_of(name) != NAMING_PLAIN;
}

/* Such are "unit_price", "price_usd" and "cost_per_day", but not "cost_center". */
static bool is_money_name(const char *name)
{
    char spaced[2 * CELL_TEXT_MAX], word[WORD_BYTES_MAX];
    bool is_money = false;

    for (struct cell rest = words_of(name, spaced); nn_words_next(&rest, word);) {
        if (nn_cell_is_in(nn_cell_of(word), "of\nper\nin"))
            break;
        is_money = nn_cell_is_in(nn_cell_of(word), "price\ncost\namount\nfee\nfare\nrent\nsalary\n"
                                                   "wage\nincome\nusd\neur\ngbp");
    }
    return is_money;
}

bool nn_hints_is_unit_name(const char *name)
{
    return has_word(name, "unit\nunits\nuom\ncurrency");
}

/* ---------- text ---------- */

static void describe_text(struct nn_column *out, const struct frame *frame, size_t idx)
{
    const struct frame_column *column = &frame->columns[idx];
    const size_t count = column->values.count < TEXTS_READ ? column->values.count : TEXTS_READ;
    const bool recurs = !column->overflowed && 2 * out->distinct <= frame->rows - out->missing;
    size_t dates = 0, days = 0, words = 0, names = 0;

    for (size_t i = 0; i < count; i++) {
        const size_t position = i * column->values.count / count;
        const struct cell text = nn_cell_of(nn_names_at(&column->values, position));
        struct date date;

        /* Long numbers among the text are more often keys than times. */
        if (!nn_cell_is_number(text) &&
            (nn_date_parse(text, false, &date) || nn_date_parse(text, true, &date))) {
            dates++;
            days += date.has_day;
        }
        words += nn_words_count(text);
        /* "Order 1001" is a key. */
        names += memchr(text.at, ' ', text.len) && !strchr("0123456789", text.at[text.len - 1]);
    }
    out->hints.is_date = 10 * (days > 0 ? days : dates) >= 9 * count;
    const bool has_sentences = out->is_identifier && words >= SENTENCE_WORDS * count * (1 + recurs);
    const bool has_names = out->is_identifier && !recurs && 2 * names > count;
    out->hints.is_free_text = (has_sentences || has_names) && !out->hints.is_date &&
                              !has_word(out->name, "id\nuuid\nguid\nkey\nhash\nphone\nip\nemail");
    out->hints.is_code |= !out->hints.is_date && out->is_identifier && recurs;
}

/* ---------- numbers ---------- */

/* 99, -999, 999.9 and the like, or the limit of a 16-bit integer. */
static bool looks_like_sentinel(float value)
{
    const double size = fabs((double)value), fraction = size - floor(size);
    double nines = 99;

    if (value == -32768 || size == 32767 || value == 65535)
        return true;
    while (nines < floor(size))
        nines = 10 * nines + 9;
    return (float)nines == (float)floor(size) && (fraction == 0 || fraction > 0.89);
}

/* Finds each column's lowest and highest number, apart from one that is left out for each.  All
 * are (width).  Going by rows reads the table once, and lets the compiler vectorize. */
static void find_extremes(const struct frame *frame, const float *not_low, const float *not_high,
                          float *restrict low, float *restrict high)
{
    const size_t width = frame->width;

    for (size_t i = 0; i < width; i++) {
        low[i] = INFINITY;
        high[i] = -INFINITY;
    }
    for (size_t row = 0; row < frame->rows; row++) {
        const float *cells = frame->cells + row * width;

        for (size_t i = 0; i < width; i++) {
            const float for_low = cells[i] != not_low[i] ? cells[i] : INFINITY;
            const float for_high = cells[i] != not_high[i] ? cells[i] : -INFINITY;

            low[i] = for_low < low[i] ? for_low : low[i];
            high[i] = for_high > high[i] ? for_high : high[i];
        }
    }
}

/* Free `lows`, which holds all four arrays. */
static struct ranges measure_ranges(const struct frame *frame)
{
    const size_t width = frame->width;
    float *all = malloc(4 * width * sizeof *all);

    if (!all)
        return (struct ranges){.lows = NULL};
    const struct ranges ranges = {all, all + width, all + 2 * width, all + 3 * width};
    for (size_t i = 0; i < width; i++)
        ranges.next_lows[i] = ranges.next_highs[i] = NAN;
    find_extremes(frame, ranges.next_lows, ranges.next_highs, ranges.lows, ranges.highs);
    find_extremes(frame, ranges.lows, ranges.highs, ranges.next_lows, ranges.next_highs);
    return ranges;
}

static size_t count_value(const struct frame *frame, size_t idx, float value)
{
    size_t count = 0;

    for (size_t row = 0; row < frame->rows; row++)
        count += cell_at(frame, row, idx) == value;
    return count;
}

/* Judges an extreme of a column, whose other values have this range. */
static void judge_extreme(const struct frame *frame, struct nn_hints *hints, size_t idx,
                          struct range others)
{
    const float value = hints->sentinel;
    const float gap = value < others.low ? others.low - value : value - others.high;
    const bool is_only_negative = value < 0 && others.low >= 0;
    const bool is_apart =
        gap > SENTINEL_SPANS * (others.high - others.low) && (value < 0 || value > others.high);

    if (others.low >= others.high || !(is_only_negative || is_apart))
        return;
    const size_t count = count_value(frame, idx, value);
    const bool is_usual = looks_like_sentinel(value);

    hints->has_sentinel = is_usual && (count > 1 || (is_apart && value < 0));
    hints->may_have_sentinel =
        !hints->has_sentinel && (is_usual || (is_apart && count >= SENTINEL_ROWS));
}

/* An extreme that stands apart from all other values.  It is certain only if it is a usual marker.
 * Returns the column's range without a certain one. */
static struct range find_sentinel(const struct frame *frame, const struct ranges *ranges,
                                  struct nn_hints *hints, size_t idx)
{
    const float extremes[] = {ranges->lows[idx], ranges->highs[idx]};

    for (size_t i = 0; i < 2 && extremes[0] < extremes[1] && !hints->may_have_sentinel; i++) {
        const struct range others = {i == 0 ? ranges->next_lows[idx] : extremes[0],
                                     i == 0 ? extremes[1] : ranges->next_highs[idx]};

        if (extremes[i] >= 0 && !looks_like_sentinel(extremes[i]))
            continue;
        hints->sentinel = extremes[i];
        judge_extreme(frame, hints, idx, others);
        if (hints->has_sentinel)
            return others;
    }
    return (struct range){extremes[0], extremes[1]};
}

static size_t count_changes(const struct survey *survey)
{
    size_t changes = 0;

    for (size_t i = 1; i < survey->count; i++)
        changes += survey->pairs[i].answer != survey->pairs[i - 1].answer;
    return changes;
}

/* A feature's text is read as a number, or else as days.  NaN: it is neither. */
static float value_at(const struct survey *survey, size_t row, size_t idx)
{
    const struct frame *frame = survey->frame;
    const float cell = cell_at(frame, row, idx);
    struct date date;
    double number;

    if (frame->columns[idx].type != COLUMN_TEXT || idx == survey->answer || isnan(cell))
        return cell;
    const struct cell text = nn_cell_of(nn_names_at(&frame->columns[idx].values, (size_t)cell));
    if (nn_cell_number(text, '.', &number))
        return (float)number;
    return nn_date_parse(text, true, &date)
               ? (float)date.day + (float)date.second / (float)DATE_DAY_SECONDS
               : NAN;
}

static void add_pair(struct survey *survey, const struct nn_hints *hints, size_t row, size_t idx)
{
    const struct pair pair = {
        value_at(survey, row, idx),
        survey->answer == NAMES_NONE ? 0 : cell_at(survey->frame, row, survey->answer)};

    if (!isnan(pair.value) && !isnan(pair.answer) &&
        !(hints->has_sentinel && pair.value == hints->sentinel))
        survey->pairs[survey->count++] = pair;
}

/* By value, and then by answer. */
static void sort_pairs(struct survey *survey)
{
    if (survey->distinct > 0)
        return;
    for (size_t i = 0; i < survey->count; i++) {
        const struct pair pair = survey->pairs[i];

        survey->keys[i] = (uint64_t)sort_key_of(pair.value) << 32 | sort_key_of(pair.answer);
    }
    nn_sort_keys(survey->keys, survey->scratch, survey->count);
    for (size_t i = 0; i < survey->count; i++) {
        const uint64_t key = survey->keys[i];

        survey->pairs[i] =
            (struct pair){sort_value_of((uint32_t)(key >> 32)), sort_value_of((uint32_t)key)};
    }
    for (size_t i = 0; i < survey->count; i++)
        survey->distinct += i == 0 || survey->pairs[i].value > survey->pairs[i - 1].value;
}

static void draw_pairs(struct survey *survey, const struct nn_hints *hints, size_t idx)
{
    survey->count = survey->distinct = 0;
    for (size_t i = 0; i < survey->row_count; i++)
        add_pair(survey, hints, survey->rows[i], idx);
}

/* Takes all the rows of some of the values, so that each recurs as often as it does in the file. */
static void draw_groups(struct survey *survey, const struct nn_column *column, size_t idx)
{
    const uint64_t present = survey->frame->rows - column->missing;
    const uint64_t one_in = present / SAMPLE_ROWS + 1;

    survey->count = survey->distinct = 0;
    for (size_t row = 0; row < survey->frame->rows && survey->count < SAMPLE_ROWS; row++) {
        const float value = cell_at(survey->frame, row, idx);

        if (nn_hash64(&value, sizeof value) % one_in == 0)
            add_pair(survey, &column->hints, row, idx);
    }
    sort_pairs(survey);
}

/* unit 0: of the values; else of their logarithms. */
static double skewness(const struct survey *survey, double unit)
{
    const double count = (double)survey->count;
    double values[SAMPLE_ROWS], sum = 0, squares = 0, cubes = 0;

    for (size_t i = 0; i < survey->count; i++) {
        const double raw = (double)survey->pairs[i].value;

        values[i] = unit > 0 ? elementary_log(1 + raw / unit) : raw;
        sum += values[i];
    }
    const double mean = sum / count;
    for (size_t i = 0; i < survey->count; i++) {
        const double distance = values[i] - mean;

        squares += distance * distance;
        cubes += distance * distance * distance;
    }
    const double variance = squares / count;
    return cubes / count / (variance * sqrt(variance));
}

/* A target that is often 0 keeps its scale: the mean of its logarithm would be far too low. */
static bool is_skewed(struct survey *survey, bool is_answer)
{
    const double plain = survey->low < 0 ? 0 : skewness(survey, 0);
    size_t zeros = 0;

    if (!(plain > skewness_min)) /* NaN for a constant */
        return false;
    sort_pairs(survey);
    if (survey->distinct < MEASUREMENT_MIN)
        return false;
    while (survey->pairs[zeros].value == 0)
        zeros++;
    if (is_answer && 10 * zeros > survey->count)
        return false;
    const float unit = survey->pairs[zeros + (survey->count - zeros) / 100].value;
    return 2 * fabs(skewness(survey, (double)unit)) < plain;
}

/* 20210315, or seconds or milliseconds since 1970.  A float holds the day only to within 1. */
static bool is_numeric_date(const struct survey *survey, const struct nn_column *column, size_t idx)
{
    const char *name = column->name;
    const bool is_json = survey->frame->origin.format == ORIGIN_JSON;

    if ((survey->low >= 1e9f && survey->high < 4e9f) ||
        ((survey->low >= 1e12f || (is_json && survey->high >= 1e11f)) && survey->high < 4e12f))
        return has_word(name, "time\ntimestamp\ndate\ndatetime\nepoch\nts\nat\ncreated\nupdated");
    if (survey->low < YEAR_MIN * 1e4f || survey->high > YEAR_MAX * 1e4f ||
        survey->low >= survey->high)
        return false;
    const uint64_t bad_max = (survey->frame->rows - column->missing) / BAD_DATES_ONE_IN;
    uint64_t bad = 0;
    for (size_t row = 0; row < survey->frame->rows && bad <= bad_max; row++) {
        const float cell = cell_at(survey->frame, row, idx);

        /* It is missing, or the sentinel. */
        if (!(cell >= survey->low && cell <= survey->high))
            continue;
        const int value = (int)cell, month = value / 100 % 100;

        bad += month < 1 || month > 12 || value % 100 > 32;
    }
    return bad <= bad_max;
}

/* How much the mean answer differs between neighbouring numbers. */
struct steps {
    double to_chance; /* about 1 if the answer is a smooth function of the number, or of nothing */
    double to_any;    /* von Neumann's ratio: about 1 if neighbours differ as much as any two */
};

/*
 * The answer is reduced to yes or no around `pivot`, so that its outliers do not count.
 * Both sides of the ratio weigh a pair of neighbours alike, so frequent values do not distort it.
 * One large step is no evidence, because a threshold explains it.
 */
static struct steps measure_steps(const struct survey *survey, float pivot)
{
    double within = 0, steps = 0, largest = 0, last_mean = 0, last_rows = 0;
    double weights = 0, total = 0, squares = 0; /* of the means at both ends of each step */
    const double count = (double)survey->count, groups = (double)survey->distinct;

    for (size_t i = 0; i < survey->count;) {
        const float value = survey->pairs[i].value;
        double rows = 0, yes = 0;

        for (; i < survey->count && survey->pairs[i].value == value; i++) {
            const float answer = survey->pairs[i].answer;

            rows++;
            yes += survey->has_classes ? answer == pivot : answer > pivot;
        }
        const double mean = yes / rows;

        within += yes * (1 - mean);
        if (last_rows > 0) {
            const double weight = 1 / (1 / rows + 1 / last_rows);
            const double step = weight * (mean - last_mean) * (mean - last_mean);

            steps += step;
            largest = fmax(largest, step);
            weights += 2 * weight;
            total += weight * (mean + last_mean);
            squares += weight * (mean * mean + last_mean * last_mean);
        }
        last_mean = mean;
        last_rows = rows;
    }
    const double between = squares - total * total / weights;
    const double chance = within / (count - groups);

    return (struct steps){(steps - largest) / (groups - 2) / chance, steps / between};
}

/* Are the numbers labels without an order? */
static bool has_no_order(const struct survey *survey, float pivot)
{
    const struct steps steps = measure_steps(survey, pivot);

    return steps.to_chance > 3 && steps.to_any > 0.5;
}

/* The rank-sum test of the sorted pairs, whose answers are reduced to yes or no around `pivot`. */
static bool follows_order(const struct survey *survey, float pivot)
{
    const double count = (double)survey->count;
    double yes = 0, ranks = 0;

    for (size_t first = 0, end = 0; first < survey->count; first = end) {
        double tied_yes = 0;

        for (; end < survey->count && survey->pairs[end].value == survey->pairs[first].value;
             end++) {
            const float answer = survey->pairs[end].answer;

            tied_yes += survey->has_classes ? answer == pivot : answer > pivot;
        }
        yes += tied_yes;
        ranks += tied_yes * (double)(first + end + 1) / 2;
    }
    const double deviation = sqrt(yes * (count - yes) * (count + 1) / 12);
    return fabs(ranks - yes * (count + 1) / 2) > z_score_min * deviation;
}

/* Neighbouring values of a measurement are about equally frequent, as under a bell curve.  It is
 * von Neumann's ratio of the sorted pairs' counts. */
static bool has_smooth_counts(const struct survey *survey)
{
    const double mean = (double)survey->count / (double)survey->distinct;
    double steps = 0, squares = 0, last_rows = 0;

    for (size_t first = 0, end = 0; first < survey->count; first = end) {
        while (end < survey->count && survey->pairs[end].value == survey->pairs[first].value)
            end++;
        const double rows = (double)(end - first);

        steps += first > 0 ? (rows - last_rows) * (rows - last_rows) : 0;
        squares += (rows - mean) * (rows - mean);
        last_rows = rows;
    }
    return steps / 2 < weak_ratio_min * squares;
}

/* Among many values, smaller steps than those of has_no_order are beyond chance too: their mean
 * square has the relative variance 3 / values.  But repeated rows also cause such steps in a
 * measurement, so neither the answers nor the counts may show any order. */
static bool has_weak_codes(const struct survey *survey, float pivot)
{
    const struct steps steps = measure_steps(survey, pivot);
    const double deviation = sqrt(3 / (double)survey->distinct);

    return steps.to_chance > 1 + z_score_min * deviation && steps.to_any > weak_ratio_min &&
           !follows_order(survey, pivot) && !has_smooth_counts(survey);
}

/* Do the answers show that a column is an amount, although its name may be that of a code? */
static bool belies_name(struct survey *survey, const char *name, float pivot)
{
    if (naming_of(name) != NAMING_DOUBTFUL)
        return false;
    sort_pairs(survey);
    return survey->distinct >= MEASUREMENT_MIN && follows_order(survey, pivot) &&
           !has_no_order(survey, pivot);
}

/* Draws enough rows of each value to compare their answers.  false: the values hardly recur. */
static bool draw_codes(struct survey *survey, const struct nn_column *column, size_t idx,
                       bool are_stale)
{
    sort_pairs(survey);
    /* A sample of rows meets most of a large table's codes only once. */
    if (are_stale || CODE_ROWS * survey->distinct > survey->count)
        draw_groups(survey, column, idx);
    return survey->distinct >= HINTS_CODES_MIN && CODE_ROWS * survey->distinct <= survey->count;
}

/* A measurement of a group, such as the air quality of a town, also recurs and may show no order.
 * But a second feature, such as the town's name or size, then changes together with it. */
static bool describes_groups(struct survey *survey, size_t idx)
{
    const struct frame *frame = survey->frame;
    uint64_t *keys = survey->keys; /* a value, and below it the position in the sample */
    size_t count = 0;

    for (size_t i = 0; i < survey->row_count; i++) {
        const float value = cell_at(frame, survey->rows[i], idx);

        if (!isnan(value))
            keys[count++] = (uint64_t)sort_key_of(value) << 32 | i;
    }
    nn_sort_keys(keys, survey->scratch, count);
    for (size_t other = 0; other < frame->width; other++) {
        size_t groups = 0, shared = 0;

        if (other == idx || survey->columns[other].is_answer ||
            CODE_ROWS * survey->columns[other].distinct < survey->columns[idx].distinct)
            continue;
        for (size_t i = 1; i + 1 < count; i++) {
            if (keys[i - 1] >> 32 == keys[i] >> 32 || keys[i] >> 32 != keys[i + 1] >> 32)
                continue;
            const float before = cell_at(frame, survey->rows[(uint32_t)keys[i - 1]], other);
            const float first = cell_at(frame, survey->rows[(uint32_t)keys[i]], other);
            const float second = cell_at(frame, survey->rows[(uint32_t)keys[i + 1]], other);

            groups++;
            shared += first == second && first != before;
        }
        if (2 * shared > groups)
            return true;
    }
    return false;
}

/* Do most of the sorted values end like 4.49, 4.95 or 4.99? */
static bool has_price_endings(const struct survey *survey)
{
    size_t prices = 0;

    for (size_t i = 0; i < survey->count; i++) {
        const float value = survey->pairs[i].value, cents = roundf(100 * (value - floorf(value)));

        if (i == 0 || value > survey->pairs[i - 1].value)
            prices += cents == 49 || cents == 95 || cents == 99;
    }
    return 2 * prices > survey->distinct;
}

/* It may replace the survey's pairs, and the column's cells. */
static bool is_code(struct survey *survey, const struct nn_column *column, size_t idx, float pivot)
{
    const uint64_t present = survey->frame->rows - column->missing;
    const uint64_t distinct = column->distinct - column->hints.has_sentinel;
    const bool are_years = survey->low >= YEAR_MIN && survey->high <= YEAR_MAX;
    const bool has_fractions = column->kind == NN_COLUMN_REAL;

    if (distinct <= 2 || column->distinct > NN_CLASSES_MAX || are_years ||
        (has_fractions && column->distinct >= HINTS_FRACTIONS_COUNTED))
        return false;
    if (!has_fractions && nn_hints_is_code_name(column->name))
        return 2 * distinct <= present && !belies_name(survey, column->name, pivot);
    if (CODE_ROWS * distinct > present)
        return false;
    /* Codes that share their first digits differ only after those are subtracted. */
    const bool is_rounded = fmaxf(survey->high, -survey->low) >= HINTS_ROUNDED_MIN;
    const struct schema_column centered = {.offset = (double)survey->low};
    if (is_rounded && nn_centering_apply(&centered, survey->frame, idx))
        return false;
    if (!draw_codes(survey, column, idx, is_rounded))
        return false;
    const bool has_code_name = nn_hints_is_code_name(column->name);
    if (!has_code_name && (is_money_name(column->name) || has_price_endings(survey)))
        return false;
    if (has_no_order(survey, pivot))
        return !has_fractions || has_code_name || !describes_groups(survey, idx);
    /* Days have weak effects too, but later rows have new ones. */
    const bool may_be_time = column->hints.counts_time || nn_frame_is_sorted(survey->frame, idx);

    return !has_fractions && !may_be_time && has_weak_codes(survey, pivot) &&
           !describes_groups(survey, idx);
}

/* A serial number in a file that is sorted by its answers predicts them, but only in that file. */
static void find_leak(const struct survey *survey, struct nn_column *out, size_t idx)
{
    const size_t changes = count_changes(survey);

    if (survey->count < ROWS_MIN || 10 * survey->distinct < 9 * survey->count ||
        survey->frame->width <= 2 || survey->answer == NAMES_NONE)
        return;
    if (survey->has_classes) {
        out->hints.is_leak =
            4 * changes < survey->changes && nn_frame_is_sorted(survey->frame, idx);
        out->hints.separates_classes = changes < survey->classes && 4 * changes < survey->changes;
    } else {
        out->hints.is_leak = !out->hints.counts_time && nn_frame_is_sorted(survey->frame, idx) &&
                             nn_frame_is_sorted(survey->frame, survey->answer);
    }
}

static bool has_trend(const struct survey *survey)
{
    double mean_value = 0, mean_answer = 0, values = 0, answers = 0, products = 0;

    for (size_t i = 0; i < survey->count; i++) {
        mean_value += (double)survey->pairs[i].value / (double)survey->count;
        mean_answer += (double)survey->pairs[i].answer / (double)survey->count;
    }
    for (size_t i = 0; i < survey->count; i++) {
        const double value = (double)survey->pairs[i].value - mean_value;
        const double answer = (double)survey->pairs[i].answer - mean_answer;

        values += value * value;
        answers += answer * answer;
        products += value * answer;
    }
    return products * products > trend_min * values * answers;
}

/* Doses of 1 to 100 look like row numbers.  If the target follows them, leaving them out would
 * spoil the model, and so would keeping the row numbers of a sorted file.  The user must decide. */
static void doubt_identifier(const struct survey *survey, struct nn_column *out)
{
    if (!out->hints.may_be_quantity || out->hints.counts_time || survey->has_classes ||
        survey->count < ROWS_MIN || survey->frame->load->options->csv.is_unchecked)
        return;
    if (out->hints.is_leak || has_trend(survey)) {
        out->is_identifier = false;
        out->hints.is_leak = true;
    }
}

static void describe_numbers(struct survey *survey, struct nn_column *out, size_t idx, float pivot)
{
    const bool is_integer_feature = out->kind == NN_COLUMN_INTEGER && !out->is_answer;
    struct nn_hints *hints = &out->hints;
    const struct range range = find_sentinel(survey->frame, &survey->ranges, hints, idx);

    survey->low = range.low;
    survey->high = range.high;
    draw_pairs(survey, hints, idx);
    hints->is_binary = out->kind != NN_COLUMN_REAL && survey->low >= 0 && survey->high <= 1;
    if (is_integer_feature) {
        hints->is_date = is_numeric_date(survey, out, idx);
        hints->counts_time =
            has_word(out->name, "second\nminute\nhour\nday\nweek\nmonth\nquarter\nyear\ntime\nt\n"
                                "period\nstep\nage\nseconds\nminutes\nhours\ndays\nweeks\nmonths\n"
                                "years") &&
            !has_word(out->name, "id");
        if (hints->is_date)
            return;
        survey->changes = count_changes(survey);
        sort_pairs(survey);
        find_leak(survey, out, idx);
        doubt_identifier(survey, out);
    }
    hints->is_skewed = is_skewed(survey, out->is_answer);
    hints->is_code = !out->is_answer && !out->is_identifier &&
                     (hints->is_code || is_code(survey, out, idx, pivot));
    /* A price may really be 999, or a debt -999.  A feature keeps such a value in its flag. */
    if (out->is_answer && hints->has_sentinel && (hints->sentinel > 0 || survey->high <= 0)) {
        hints->has_sentinel = false;
        hints->may_have_sentinel = true;
    }
}

/* ---------- numbers within text ---------- */

enum date_form { FORM_CERTAIN, FORM_TIMES, FORM_DOUBTFUL };

/* Dates such as 01-02-03 are doubtful if no day is above 12, although days, months and years vary.
 */
static enum date_form date_form_of(const struct names *values)
{
    struct calendar first = {.year = 0};
    bool years_vary = false, months_vary = false, days_vary = false;

    for (size_t i = 0; i < values->count; i++) {
        const struct cell text = nn_cell_of(nn_names_at(values, i));
        struct date date, swapped;
        const bool has_day_first = nn_date_parse(text, true, &date);

        if (has_day_first != nn_date_parse(text, false, &swapped))
            return FORM_CERTAIN;
        if (!has_day_first || !date.has_day)
            continue;
        if (!(date.spelling & DATE_SHORT_YEAR))
            return FORM_CERTAIN;
        const struct calendar day = nn_date_calendar(date.day);
        first = first.year == 0 ? day : first;
        years_vary |= day.year != first.year;
        months_vary |= day.month != first.month;
        days_vary |= day.day != first.day;
    }
    if (first.year == 0)
        return FORM_TIMES;
    return years_vary && months_vary && days_vary ? FORM_DOUBTFUL : FORM_CERTAIN;
}

/* For text that would be read as times or dates, or that is mostly numbers.  Certain dates are no
 * codes however their answers differ, because later rows have new ones. */
static bool is_text_code(struct survey *survey, const struct nn_column *column, size_t idx,
                         float pivot)
{
    const struct frame_column *cells = &survey->frame->columns[idx];
    const enum date_form form = column->hints.is_date ? date_form_of(&cells->values) : FORM_CERTAIN;

    if (column->is_answer || cells->overflowed ||
        (form == FORM_CERTAIN && column->kind != NN_COLUMN_MIXED) ||
        CODE_ROWS * column->distinct > survey->frame->rows - column->missing)
        return false;
    draw_pairs(survey, &column->hints, idx);
    return draw_codes(survey, column, idx, false) &&
           (has_no_order(survey, pivot) ||
            (form == FORM_DOUBTFUL && !follows_order(survey, pivot)));
}

static struct cell longest_number(const char *text)
{
    struct cell longest = {.at = text};

    for (const char *at = text; *(at += strcspn(at, "0123456789"));) {
        const size_t len = strspn(at, "0123456789.,:");

        if (len > longest.len)
            longest = (struct cell){.at = at, .len = len};
        at += len;
    }
    return longest;
}

/* Its size is good enough to order the cells by.  NaN: there is none with a fraction or a thousands
 * separator, as in most keys. */
static float number_within(const char *text, char decimal)
{
    struct cell number = longest_number(text);
    const size_t digits = strspn(number.at, "0123456789");
    double value;

    if (digits + 1 >= number.len)
        return NAN;
    if (number.at[digits] == ':')
        number.len = digits;
    if (!nn_cell_number(number, decimal, &value) &&
        !nn_cell_number(number, decimal == ',' ? '.' : ',', &value))
        return NAN;
    return (float)(strchr(text, '-') ? -value : value);
}

/* A hash of what surrounds the digits. */
static uint64_t notation_of(const char *text)
{
    char rest[CELL_TEXT_MAX];
    size_t len = 0;

    for (const char *at = text; *at && len < sizeof rest; at++) {
        if (!strchr("0123456789.,:-", *at))
            rest[len++] = *at;
    }
    return nn_hash64(rest, len);
}

/* Returns how many there are.  It stops above NOTATIONS_MAX. */
static size_t list_notations(const struct names *values, uint64_t out[NOTATIONS_MAX + 1])
{
    size_t count = 0;

    for (size_t i = 0; i < values->count && i < TEXTS_READ && count <= NOTATIONS_MAX; i++) {
        size_t known = 0;

        out[count] = notation_of(nn_names_at(values, i));
        while (out[known] != out[count])
            known++;
        count += known == count;
    }
    return count;
}

/* Draws the numbers within the cells of one notation, or for NULL of all.  Returns whether most of
 * those cells have one. */
static bool draw_hidden_numbers(struct survey *survey, size_t idx, const uint64_t *notation)
{
    const struct frame *frame = survey->frame;
    const struct names *values = &frame->columns[idx].values;
    /* After too many different values, the cells have no codes. */
    const size_t rows = frame->columns[idx].overflowed ? values->count : frame->rows;
    size_t present = 0;

    survey->count = survey->distinct = 0;
    for (size_t row = 0; row < rows; row += rows / SAMPLE_ROWS + 1) {
        const float code = cell_at(frame, row, idx), answer = cell_at(frame, row, survey->answer);

        if (isnan(code) || isnan(answer))
            continue;
        const char *text = nn_names_at(values, (size_t)code);
        if (notation && notation_of(text) != *notation)
            continue;
        const float value = number_within(text, frame->decimal);
        present++;
        if (!isnan(value))
            survey->pairs[survey->count++] = (struct pair){value, answer};
    }
    sort_pairs(survey);
    return 2 * survey->count > present;
}

/* Such a column would be left out as an identifier, or be taken for words. */
static bool hides_numbers(struct survey *survey, const struct nn_column *column, size_t idx,
                          float pivot)
{
    uint64_t notations[NOTATIONS_MAX + 1];

    if (!column->is_identifier || column->is_answer || column->hints.is_date ||
        column->hints.is_code || survey->answer == NAMES_NONE ||
        nn_hints_is_code_name(column->name))
        return false;
    const size_t count = list_notations(&survey->frame->columns[idx].values, notations);
    if (count > NOTATIONS_MAX || !draw_hidden_numbers(survey, idx, NULL))
        return false;
    bool has_order = follows_order(survey, pivot);

    /* In different units, as with 950.5 g and 1.2 kg, only the numbers of each unit are in order.
     */
    for (size_t i = 0; !has_order && count > 1 && i < count; i++)
        has_order = draw_hidden_numbers(survey, idx, &notations[i]) && follows_order(survey, pivot);
    return has_order;
}

/* ---------- answers ---------- */

static bool is_same_cell(const struct frame *frame, size_t row, size_t idx, size_t answer)
{
    const float own = cell_at(frame, row, idx), other = cell_at(frame, row, answer);

    if (frame->columns[idx].type != COLUMN_TEXT || isnan(own))
        return own == other;
    return strcmp(nn_names_at(&frame->columns[idx].values, (size_t)own),
                  nn_names_at(&frame->columns[answer].values, (size_t)other)) == 0;
}

static bool is_copy(const struct frame *frame, size_t idx, size_t answer)
{
    const struct frame_column *own = &frame->columns[idx], *other = &frame->columns[answer];
    size_t equal = 0;

    if (own->type != other->type || own->overflowed || other->overflowed)
        return false;
    for (size_t row = 0; row < frame->rows; row++) {
        if (isnan(cell_at(frame, row, answer)))
            continue;
        if (!is_same_cell(frame, row, idx, answer))
            return false;
        equal++;
    }
    return equal >= ROWS_MIN;
}

static void find_copies(struct nn_profile *profile, const struct frame *frame, size_t answer)
{
    for (size_t i = 0; i < profile->count; i++) {
        struct nn_column *column = &profile->columns[i];

        if (!column->is_answer && column->distinct > 1 && is_copy(frame, i, answer))
            column->hints.copies_answer = true;
    }
}

bool nn_column_has_classes(const struct nn_column *column, uint64_t rows)
{
    if (column->kind != NN_COLUMN_INTEGER)
        return column->kind != NN_COLUMN_REAL;
    return (column->distinct <= CLASSES_LIKELY && 2 * column->distinct <= rows) ||
           (column->name && nn_cell_is_in(nn_cell_of(column->name), "label\nlabels\nclass"));
}

/* Returns the median answer. */
static float find_answer(struct survey *survey, const struct nn_profile *profile)
{
    const enum nn_answers answers = survey->frame->load->source->answers;
    size_t idx = 0;

    while (idx < profile->count && !profile->columns[idx].is_answer)
        idx++;
    if (idx == profile->count)
        return 0;
    survey->answer = idx;
    survey->has_classes = answers == NN_UNLABELLED
                              ? nn_column_has_classes(&profile->columns[idx], profile->rows)
                              : answers == NN_LABELS;
    draw_pairs(survey, &(struct nn_hints){.has_sentinel = false}, idx);
    sort_pairs(survey);
    survey->classes = survey->distinct;
    return survey->count > 0 ? survey->pairs[survey->count / 2].value : 0;
}

int nn_hints_add(struct nn_profile *profile, struct frame *frame)
{
    struct survey *survey = calloc(1, sizeof *survey);
    const struct ranges ranges = measure_ranges(frame);

    if (!survey || !ranges.lows) {
        free(survey);
        free(ranges.lows);
        return load_no_memory(frame->load);
    }
    survey->frame = frame;
    survey->columns = profile->columns;
    survey->ranges = ranges;
    survey->answer = NAMES_NONE;
    survey->row_count = frame->rows < SAMPLE_ROWS ? frame->rows : SAMPLE_ROWS;
    for (size_t i = 0; i < survey->row_count; i++)
        survey->rows[i] = (size_t)nn_order(0, 0, frame->rows, i);
    const float pivot = find_answer(survey, profile);
    for (size_t i = 0; i < profile->count; i++) {
        if (profile->columns[i].is_answer)
            find_copies(profile, frame, i);
    }
    for (size_t i = 0; i < profile->count; i++) {
        struct nn_column *column = &profile->columns[i];

        if (column->kind == NN_COLUMN_EMPTY)
            continue;
        if (frame->columns[i].type == COLUMN_TEXT) {
            describe_text(column, frame, i);
            if (is_text_code(survey, column, i, pivot)) {
                column->hints.is_code = true;
                column->is_identifier = column->hints.is_date = column->hints.is_free_text = false;
            }
            column->hints.hides_numbers = hides_numbers(survey, column, i, pivot);
        } else {
            describe_numbers(survey, column, i, pivot);
        }
    }
    free(ranges.lows);
    free(survey);
    return NN_OK;
}

static int refuse_sentinel(const struct frame *frame, size_t idx, float sentinel)
{
    const char *name = nn_frame_name(frame, idx);

    if (frame->load->fit->is_robust) {
        return nn_load_fail(frame->load,
                            "%g in column '%.60s' may be a real value or mean missing; to keep its "
                            "rows, set data.columns.sentinels to [], and to skip them, to "
                            "[\"%.60s=%.9g\"]",
                            (double)sentinel, name, name, (double)sentinel);
    }
    return nn_load_fail(frame->load,
                        "%g in column '%.60s' may be a real value or mean missing; to keep its "
                        "rows, set data.csv.check to false, and to skip them, add it to "
                        "data.csv.missing",
                        (double)sentinel, name);
}

int nn_hints_check_targets(const struct frame *frame)
{
    const struct load *load = frame->load;
    const bool are_listed = load->fit->is_robust && load->options->robust.sentinels;
    int err = NN_OK;

    if (!load_refuses_doubts(load) || load->source->answers != NN_TARGETS || are_listed)
        return NN_OK;
    const struct ranges ranges = measure_ranges(frame);
    if (!ranges.lows)
        return load_no_memory(load);
    for (size_t i = 0; !err && i < frame->width; i++) {
        struct nn_hints hints = {.has_sentinel = false};

        if (frame->columns[i].is_answer)
            find_sentinel(frame, &ranges, &hints, i);
        if (hints.has_sentinel || hints.may_have_sentinel)
            err = refuse_sentinel(frame, i, hints.sentinel);
    }
    free(ranges.lows);
    return err;
}
