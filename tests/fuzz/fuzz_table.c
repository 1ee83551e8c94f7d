/* SPDX-License-Identifier: MIT */
/*
 * A table with every kind of preprocessing.  The first byte selects options; the rest is the file.
 * It is also tried as one date.  Accepted data is finite, and its schema survives being saved and
 * read back.
 */
#include "fuzz.h"

#include <nn/data.h>
#include <nn/src/dataset/dataset.h>
#include <nn/src/readers/text/date.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static void expect_finite(const struct nn_dataset *data)
{
    const size_t inputs = nn_dataset_inputs(data);
    float *x = nn_floats(inputs);

    assert(data->count > 0);
    for (uint64_t id = 0; x && id < data->count; id++) {
        assert(nn_dataset_gather(data, &(struct nn_normalize){1, 0, 1}, &id, 1, x, NULL) == NN_OK);
        assert(nn_all_finite(x, inputs));
    }
    nn_floats_free(x);
    assert(nn_all_finite(dataset_targets(data), data->count * data->targets));
}

static void try_date(struct cell cell, bool day_first)
{
    struct date date;

    if (!(day_first && nn_date_parse_ms(cell, &date)) && !nn_date_parse(cell, day_first, &date))
        return;
    const struct calendar calendar = nn_date_calendar(date.day);
    assert(date.second >= 0 && date.second < DATE_DAY_SECONDS);
    assert(calendar.year >= DATE_YEAR_MIN && calendar.year <= DATE_YEAR_MAX);
    assert(calendar.day >= 1 && calendar.day <= 31);
}

static struct nn_robust robust_of(uint8_t flags)
{
    return (struct nn_robust){.enabled = flags & 128,
                              .dates = "#1",
                              .text = "#2",
                              .log = flags & 1 ? "#3" : NULL,
                              .binned = "#1\n#3",
                              .mark_missing = "#2\n#3",
                              .sentinels = "#3=-9",
                              .bins = 3,
                              .vocabulary = 3,
                              .weighs_words = flags & 2};
}

static struct nn_schema *round_trip(const struct nn_schema *schema)
{
    char *text = nn_schema_json(schema);
    struct nn_schema *copy = NULL;

    assert(text);
    nn_schema_read(&copy, fuzz_file(1, (const uint8_t *)text, strlen(text)), NULL);
    assert(copy);
    char *again = nn_schema_json(copy);
    assert(strcmp(text, again) == 0);
    free(again);
    free(text);
    return copy;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {.at = bytes, .left = len};
    const uint8_t flags = fuzz_u8(&input);
    struct nn_data_options options = {.standardize_features = flags & 1,
                                      .standardize_targets = flags & 1,
                                      .split = {flags & 2 ? 0.3 : 0, 1},
                                      .drop = flags & 16 ? "#2" : NULL,
                                      .robust = robust_of(flags)};
    struct nn_source source = {
        NN_TABLE, fuzz_file(0, input.at, input.left), flags & 4 ? NN_TARGETS : NN_LABELS,
        .columns = flags & 8 ? "first" : "last", .layout = (enum nn_table_layout)(len % 3)};
    struct nn_error error = {.key = ""};
    struct nn_notes notes = {.count = 0};
    struct nn_profile profile;
    struct nn_data data;

    try_date((struct cell){.at = (const char *)input.at, .len = input.left}, flags & 1);
    if (nn_data_fit(&data, &source, &options, &notes, &error) != NN_OK) {
        assert(error.text[0] != '\0');
        return 0;
    }
    expect_finite(data.samples);
    options.input.channels = (uint32_t)nn_dataset_inputs(data.samples);
    struct nn_schema *schema = round_trip(data.schema);
    nn_data_free(&data);
    source.answers = flags & 32 ? source.answers : NN_UNLABELLED;
    if (nn_profile_open(&profile, &source, &options.csv, NULL) == NN_OK)
        nn_profile_close(&profile);
    /* The second half of the file stands in for new data with different columns. */
    if (flags & 64)
        source.path = fuzz_file(0, input.at + input.left / 2, input.left - input.left / 2);
    if (nn_data_load(&data, schema, &source, &options, &notes, NULL) == NN_OK)
        expect_finite(data.samples);
    nn_data_free(&data);
    nn_schema_free(schema);
    return 0;
}
