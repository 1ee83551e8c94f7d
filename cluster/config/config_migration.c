/* SPDX-License-Identifier: MIT */
/*
 * Format 1 is that of the releases up to 0.8.0, which wrote no number.
 *
 * To change a default, raise CONFIG_FORMAT, and add the old default to `old_defaults` with the last
 * format that had it.  To remove or rename a key, add a step to config_migration_upgrade.
 */
#include <cluster/config/config_migration.h>

#include <cluster/config/encoding_migration.h>

#include <math.h>
#include <stdio.h>
#include <string.h>

#define WITH(key, choices) .by = (key), .with = (choices)
#define ROBUST             WITH("data.columns.encoding", "robust")
#define LOCAL              WITH("train.strategy", "local")

/* The first row that applies to a missing key gives its value. */
static const struct old_default {
    uint32_t last_format;
    const char *key, *value; /* the value is JSON */
    const char *by;          /* NULL, or a key that must be present ... */
    const char *with;        /* ... and, unless this is NULL, have one of these values */
} old_defaults[] = {
    {1, "data.normalize.mean", .value = "0"},
    {1, "data.normalize.deviation", .value = "1"},
    {1, "data.validation", .value = "0"},
    {1, "data.standardize", .value = "false"},
    {1, "data.impute", .value = "true"},
    {1, "data.columns.encoding", .value = "\"basic\""},
    {1, "data.columns.date_order", "\"auto\"", ROBUST},
    {1, "data.columns.words", "\"basic\"", ROBUST},
    {1, "data.columns.vocabulary", "2000", ROBUST},
    {1, "data.columns.bins", "16", ROBUST},
    {1, "data.csv.header", .value = "\"auto\""},
    {1, "data.csv.separator", .value = "\"auto\""},
    {1, "data.csv.decimal", .value = "\"auto\""},
    {1, "data.csv.skip_lines", .value = "0"},
    {1, "data.csv.errors_missing", .value = "false"},
    {1, "data.csv.check", .value = "false"},
    {1, "data.csv.layout", .value = "\"basic\""},
    {1, "data.image.skip_bad", .value = "false"},
    {1, "data.image.check", .value = "false"},
    {1, "data.image.black", .value = "0"},
    {1, "data.image.white", .value = "0"},
    {1, "data.image.background", .value = "\"white\""},
    {1, "train.codec", "\"auto\"", WITH("train.strategy", "auto")},
    {1, "train.codec", .value = "\"f32\""},
    {1, "train.topk", "0.01", WITH("train.codec", "auto")},
    {1, "train.new_head", .value = "false"},
    {1, "train.checkpoint_every_s", "0", WITH("train.checkpoint_every", NULL)},
    {1, "train.inner_state", "\"reset\"", LOCAL},
    {1, "train.optimizer.warmup", "0", WITH("train.strategy", "local ssp async")},
    {1, "train.sync_every", "10", LOCAL},
    {1, "train.overlap", "false", LOCAL},
    {1, "train.outer.lr", "1", LOCAL},
    {1, "train.outer.nesterov", "false", LOCAL},
    {1, "cluster.use_all_nodes", .value = "false"},
    {2, "data.image.scale_jpeg", .value = "false"},
    {2, "model.math", "\"standard\"", WITH("model", NULL)},
};

uint32_t config_migration_format(const json_t *root, uint32_t unstated)
{
    const json_t *number = json_object_get(root, CONFIG_FORMAT_KEY);
    const json_int_t value = json_integer_value(number);

    if (number)
        return value > 0 && value <= UINT32_MAX ? (uint32_t)value : 0;
    /* Only format 1 has these keys.  All its run directories have the first, and the files that
     * `init` wrote for images have the second. */
    if (config_lookup(root, "cluster.kernel") || config_lookup(root, "data.image.all_formats"))
        return 1;
    return unstated;
}

/* Keeps a value that is there.  Also keeps a section that is no object, which is refused later. */
static int state_if_missing(const struct config_reading *r, json_t *root, const char *key,
                            const char *value)
{
    char text[2 * CONFIG_KEY_MAX];

    for (const char *dot = strchr(key, '.'); dot; dot = strchr(dot + 1, '.')) {
        snprintf(text, sizeof text, "%.*s", (int)(dot - key), key);
        const json_t *section = config_lookup(root, text);

        if (section && !json_is_object(section))
            return 0;
    }
    snprintf(text, sizeof text, "%s=%s", key, value);
    return config_lookup(root, key) ? 0 : config_apply_set(r, root, text);
}

static bool applies(const struct old_default *row, const json_t *root, uint32_t format)
{
    if (format > row->last_format)
        return false;
    if (!row->by)
        return true;
    const json_t *by = config_lookup(root, row->by);

    if (!row->with)
        return by != NULL;
    return json_is_string(by) && config_choice(row->with, json_string_value(by)) >= 0;
}

/* Without all_formats, a labelled folder gave only its PNG and JPEG files, if it had any. */
static int keep_image_formats(const struct config_reading *r, json_t *root)
{
    json_t *image = json_object_get(json_object_get(root, "data"), "image");
    const bool reads_all = json_is_true(json_object_get(image, "all_formats"));
    const bool has_folder =
        config_lookup(root, "data.train.folder") || config_lookup(root, "data.test.folder");

    json_object_del(image, "all_formats");
    if (reads_all || !has_folder)
        return 0;
    return state_if_missing(r, root, "data.image.suffixes", "[\".jpg\", \".jpeg\", \".png\"]");
}

static int keep_table_encoding(const struct config_reading *r, json_t *root)
{
    const char *table = json_string_value(config_lookup(root, "data.train.table"));
    char path[CONFIG_JOINED_MAX];

    if (!table)
        table = json_string_value(config_lookup(root, "data.test.table"));
    if (!table)
        return 0;
    config_join_path(r, table, path);
    return state_if_missing(r, root, "data.csv.encoding", encoding_migration_guess(path));
}

static int upgrade_from_1(const struct config_reading *r, json_t *root)
{
    json_object_del(json_object_get(root, "cluster"),
                    "kernel"); /* no training has depended on it */
    return keep_image_formats(r, root) || keep_table_encoding(r, root) ? -1 : 0;
}

/* Release 0.9.0 had this name for the earlier arithmetic of `fast`, which differed by less than
 * 1e-6.  It stored the name in format 3. */
static int rename_fast_math(const struct config_reading *r, json_t *root)
{
    const char *math = json_string_value(config_lookup(root, "model.math"));

    if (!math || strcmp(math, "fast-0.8") != 0)
        return 0;
    return config_apply_set(r, root, "model.math=\"fast\"");
}

static bool is_one_of(const json_t *root, const char *key, const char *choices)
{
    const char *value = json_string_value(config_lookup(root, key));

    return value && config_choice(choices, value) >= 0;
}

/* It does not raise a value above 1.  One that is no number stays, and is refused later. */
static int scale_number(const struct config_reading *r, json_t *root, const char *key,
                        double unstated, double factor)
{
    const json_t *value = config_lookup(root, key);
    char text[2 * CONFIG_KEY_MAX];

    if (value && !json_is_number(value))
        return 0;
    const double number = value ? json_number_value(value) : unstated;

    snprintf(text, sizeof text, "%s=%.17g", key, fmin(number * factor, fmax(number, 1)));
    return config_apply_set(r, root, text);
}

/* Up to format 3, the default length of a round depended only on the workers; 0: they are "auto".
 */
static int keep_round_length(const struct config_reading *r, json_t *root, double workers)
{
    const double steps_max = 10, worker_steps_max = 40;
    char steps[CONFIG_KEY_MAX];

    snprintf(steps, sizeof steps, "%.0f",
             fmin(ceil(worker_steps_max / fmax(workers, 1)), steps_max));
    return state_if_missing(r, root, "train.sync_every", steps);
}

/* Up to format 3, the workers of `local` restarted their momentum, and did not adapt their rate
 * with optimizer_share_batch.  The inverse of that function keeps the steps of such a run as they
 * were. */
static int keep_local_steps(const struct config_reading *r, json_t *root)
{
    const double usual_rate = 0.001, usual_decay = 0.01, usual_workers = 4;
    const json_t *workers = config_lookup(root, "train.workers");
    const bool has_usual_workers = !workers && !is_one_of(root, "train.codec", "auto");
    const double count = has_usual_workers ? usual_workers : json_number_value(workers);
    const double factor = sqrt(count);

    if (!is_one_of(root, "train.strategy", "local"))
        return 0;
    if (keep_round_length(r, root, count) < 0)
        return -1;
    if (!is_one_of(root, "train.optimizer.name", "adam adamw rmsprop"))
        return state_if_missing(r, root, "train.inner_state", "\"reset\"");
    if (!(factor > 1) || is_one_of(root, "train.inner_state", "reset"))
        return 0;
    if (is_one_of(root, "train.optimizer.name", "adamw") &&
        scale_number(r, root, "train.optimizer.weight_decay", usual_decay, factor) < 0)
        return -1;
    return scale_number(r, root, "train.optimizer.lr", usual_rate, 1 / factor);
}

int config_migration_upgrade(const struct config_reading *r, json_t *root, uint32_t format)
{
    /* Release 0.10.0 stored this key, which only allowed a run to start. */
    json_object_del(json_object_get(root, "train"), "check_topk");
    if (format <= 1 && upgrade_from_1(r, root) < 0)
        return -1;
    if (format <= 3 && rename_fast_math(r, root) < 0)
        return -1;
    for (size_t i = 0; i < sizeof old_defaults / sizeof *old_defaults; i++) {
        const struct old_default *row = &old_defaults[i];

        if (applies(row, root, format) && state_if_missing(r, root, row->key, row->value) < 0)
            return -1;
    }
    return format <= 3 ? keep_local_steps(r, root) : 0;
}
