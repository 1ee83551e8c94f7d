/* SPDX-License-Identifier: MIT */
#include <cluster/config/config_fields.h>
#include <cluster/schedule/schedule.h>
#include <cluster/util/json_text.h>
#include <cluster/util/text.h>

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define FIELD(name, kind, member)                                                                  \
    .key = (name), .type = (kind), .offset = offsetof(struct config, member)
#define BY(key, choices)            .by = (key), .with = (choices)
#define BY_STRATEGY(takes, choices) BY("train.strategy", choices), .option = STRATEGY_TAKES_##takes
#define ROBUST                      BY("data.columns.encoding", "robust")
#define SEED_MAX                    9223372036854775807.0 /* JSON's whole numbers are signed */

const struct config_field config_fields[CONFIG_FIELDS] = {
    {FIELD("data.train.images", FIELD_PATH, data.train.images)},
    {FIELD("data.train.labels", FIELD_PATH, data.train.labels)},
    {FIELD("data.train.targets", FIELD_PATH, data.train.targets)},
    {FIELD("data.train.table", FIELD_PATH, data.train.table)},
    {FIELD("data.train.label", FIELD_TEXT, data.train.label)},
    {FIELD("data.train.target", FIELD_TEXT, data.train.target)},
    {FIELD("data.train.folder", FIELD_PATH, data.train.folder), .is_directory = true},
    {FIELD("data.train.arrays", FIELD_LIST, data.train.arrays)},
    {FIELD("data.train.image_column", FIELD_TEXT, data.train.image_column)},
    {FIELD("data.train.image_root", FIELD_PATH, data.train.image_root), .is_directory = true},
    {FIELD("data.test.images", FIELD_PATH, data.test.images)},
    {FIELD("data.test.labels", FIELD_PATH, data.test.labels)},
    {FIELD("data.test.targets", FIELD_PATH, data.test.targets)},
    {FIELD("data.test.table", FIELD_PATH, data.test.table)},
    {FIELD("data.test.label", FIELD_TEXT, data.test.label)},
    {FIELD("data.test.target", FIELD_TEXT, data.test.target)},
    {FIELD("data.test.sheet", FIELD_TEXT, data.csv.test_sheet), .may_be_integer = true},
    {FIELD("data.test.folder", FIELD_PATH, data.test.folder), .is_directory = true},
    {FIELD("data.test.arrays", FIELD_LIST, data.test.arrays)},
    {FIELD("data.test.image_column", FIELD_TEXT, data.test.image_column)},
    {FIELD("data.test.image_root", FIELD_PATH, data.test.image_root), .is_directory = true},
    {FIELD("data.train_limit", FIELD_U64, data.train_limit), .high = 1e15},
    {FIELD("data.test_limit", FIELD_U64, data.test_limit), .high = 1e15},
    {FIELD("data.normalize.scale", FIELD_REAL, data.scale), .high = 1e9},
    {FIELD("data.normalize.mean", FIELD_REAL, data.mean), .low = -1e9, .high = 1e9},
    {FIELD("data.normalize.deviation", FIELD_REAL, data.deviation), .high = 1e9, .low_open = true},
    {FIELD("data.augment.shift", FIELD_U32, data.augment.shift), .high = 1000},
    {FIELD("data.augment.flip", FIELD_REAL, data.augment.flip), .high = 1},
    {FIELD("data.validation", FIELD_REAL, data.validation), .high = 1, .high_open = true},
    {FIELD("data.standardize", FIELD_BOOL, data.standardize)},
    {FIELD("data.impute", FIELD_BOOL, data.impute)},
    {FIELD("data.check_values", FIELD_BOOL, data.check_values)},
    {FIELD("data.columns.keep", FIELD_LIST, data.keep)},
    {FIELD("data.columns.drop", FIELD_LIST, data.drop)},
    {FIELD("data.columns.categorical", FIELD_LIST, data.categorical)},
    {FIELD("data.columns.encoding", FIELD_ONE, data.encoding.kind), .choices = "basic robust"},
    {FIELD("data.columns.dates", FIELD_LIST, data.encoding.dates), ROBUST},
    {FIELD("data.columns.date_order", FIELD_ONE, data.encoding.date_order),
     .choices = CONFIG_DATE_ORDERS, ROBUST},
    {FIELD("data.columns.elapsed", FIELD_LIST, data.encoding.elapsed), ROBUST},
    {FIELD("data.columns.text", FIELD_LIST, data.encoding.text), ROBUST},
    {FIELD("data.columns.words", FIELD_ONE, data.encoding.words), .choices = "basic weighted",
     ROBUST},
    {FIELD("data.columns.vocabulary", FIELD_U32, data.encoding.vocabulary), .low = 1, .high = 65536,
     ROBUST},
    {FIELD("data.columns.log", FIELD_LIST, data.encoding.log), ROBUST},
    {FIELD("data.columns.binned", FIELD_LIST, data.encoding.binned), ROBUST},
    {FIELD("data.columns.bins", FIELD_U32, data.encoding.bins), .low = 2, .high = 64, ROBUST},
    {FIELD("data.columns.mark_missing", FIELD_LIST, data.encoding.mark_missing), ROBUST},
    {FIELD("data.columns.sentinels", FIELD_LIST, data.encoding.sentinels), ROBUST},
    {FIELD("data.csv.header", FIELD_ONE, data.csv.header), .choices = CONFIG_HEADERS},
    {FIELD("data.csv.separator", FIELD_ONE, data.csv.separator), .choices = CONFIG_SEPARATORS},
    {FIELD("data.csv.decimal", FIELD_ONE, data.csv.decimal), .choices = CONFIG_DECIMALS},
    {FIELD("data.csv.encoding", FIELD_TEXT, data.csv.encoding)},
    {FIELD("data.csv.skip_lines", FIELD_U32, data.csv.skip_lines), .high = 1e6},
    {FIELD("data.csv.missing", FIELD_LIST, data.csv.missing)},
    {FIELD("data.csv.errors_missing", FIELD_BOOL, data.csv.errors_missing)},
    {FIELD("data.csv.sheet", FIELD_TEXT, data.csv.sheet), .may_be_integer = true},
    {FIELD("data.csv.check", FIELD_BOOL, data.csv.check)},
    {FIELD("data.csv.layout", FIELD_ONE, data.csv.layout), .choices = CONFIG_LAYOUTS},
    {FIELD("data.image.suffixes", FIELD_LIST, data.image.suffixes)},
    {FIELD("data.image.skip_bad", FIELD_BOOL, data.image.skip_bad)},
    {FIELD("data.image.check", FIELD_BOOL, data.image.check)},
    {FIELD("data.image.scale_jpeg", FIELD_BOOL, data.image.scale_jpeg)},
    {FIELD("data.image.black", FIELD_REAL, data.image.black), .low = -1e39, .high = 1e39},
    {FIELD("data.image.white", FIELD_REAL, data.image.white), .low = -1e39, .high = 1e39},
    {FIELD("data.image.background", FIELD_ONE, data.image.background),
     .choices = CONFIG_BACKGROUNDS},
    {FIELD("train.strategy", FIELD_ONE, train.strategy), .choices = CONFIG_STRATEGIES},
    {FIELD("train.codec", FIELD_ONE, train.codec), .choices = CONFIG_CODECS},
    {FIELD("train.topk", FIELD_REAL, train.topk), .high = 1, .low_open = true,
     BY("train.codec", "auto"), .is_sparse = true},
    {FIELD("train.reduce", FIELD_ONE, train.reduce), .choices = CONFIG_REDUCTIONS},
    {FIELD("train.epochs", FIELD_U32, train.epochs), .low = 1, .high = 1e6},
    {FIELD("train.batch", FIELD_U32, train.batch), .low = 1, .high = 1048576},
    {FIELD("train.leaf", FIELD_U32, train.leaf), .high = SCHEDULE_LEAF_MAX},
    {FIELD("train.seed", FIELD_U64, train.seed), .high = SEED_MAX},
    {FIELD("train.init", FIELD_PATH, train.init)},
    {FIELD("train.new_head", FIELD_BOOL, train.new_head)},
    {FIELD("train.freeze", FIELD_LIST, train.freeze)},
    {FIELD("train.class_weights", FIELD_WEIGHTS, train.class_weights), .high = 1e6},
    {FIELD("train.drop_last", FIELD_BOOL, train.drop_last)},
    {FIELD("train.checkpoint_every", FIELD_U32, train.checkpoint_every), .high = 1e9},
    {FIELD("train.checkpoint_every_s", FIELD_REAL, train.checkpoint_every_s), .high = 1e9},
    {FIELD("train.checkpoint_keep", FIELD_U32, train.checkpoint_keep), .low = 1, .high = 1000},
    {FIELD("train.optimizer.name", FIELD_ONE, train.optimizer), .choices = CONFIG_OPTIMIZERS},
    {FIELD("train.optimizer.lr", FIELD_REAL, train.lr), .high = 1000, .low_open = true},
    {FIELD("train.optimizer.momentum", FIELD_REAL, train.momentum), .high = 1, .high_open = true,
     BY("train.optimizer.name", "momentum nesterov")},
    {FIELD("train.optimizer.beta1", FIELD_REAL, train.beta1), .high = 1, .high_open = true,
     BY("train.optimizer.name", "adam adamw")},
    {FIELD("train.optimizer.beta2", FIELD_REAL, train.beta2), .high = 1, .low_open = true,
     .high_open = true, BY("train.optimizer.name", "adam adamw rmsprop")},
    {FIELD("train.optimizer.epsilon", FIELD_REAL, train.epsilon), .high = 1, .low_open = true,
     BY("train.optimizer.name", "adam adamw rmsprop")},
    {FIELD("train.optimizer.weight_decay", FIELD_REAL, train.weight_decay), .high = 1},
    {FIELD("train.optimizer.clip", FIELD_REAL, train.clip), .high = 1e9},
    {FIELD("train.optimizer.schedule", FIELD_ONE, train.schedule), .choices = CONFIG_SCHEDULES},
    {FIELD("train.optimizer.warmup", FIELD_U32, train.warmup), .high = 1e9},
    {FIELD("train.optimizer.step_epochs", FIELD_U32, train.step_epochs), .low = 1, .high = 1e6,
     BY("train.optimizer.schedule", "step")},
    {FIELD("train.optimizer.step_factor", FIELD_REAL, train.step_factor), .high = 1,
     .low_open = true, BY("train.optimizer.schedule", "step")},
    {FIELD("train.stop.metric", FIELD_ONE, train.stop_metric), .choices = CONFIG_METRICS},
    {FIELD("train.stop.patience", FIELD_U32, train.stop_patience), .low = 1, .high = 1e6,
     BY("train.stop.metric", "test_loss test_accuracy")},
    {FIELD("train.stop.min_delta", FIELD_REAL, train.stop_min_delta), .high = 1000,
     BY("train.stop.metric", "test_loss test_accuracy")},
    {FIELD("train.sync_every", FIELD_U32, train.sync_every), .low = 1, .high = 1e6,
     .may_be_auto = true, BY_STRATEGY(ROUNDS, "")},
    {FIELD("train.workers", FIELD_U32, train.workers), .low = 1, .high = 4096, .may_be_auto = true,
     BY_STRATEGY(WORKERS, "")},
    {FIELD("train.inner_state", FIELD_ONE, train.inner_state), .choices = "reset keep",
     BY_STRATEGY(ROUNDS, "")},
    {FIELD("train.overlap", FIELD_BOOL, train.overlap), BY_STRATEGY(ROUNDS, "")},
    {FIELD("train.servers", FIELD_U32, train.servers), .low = 1, .high = STRATEGY_SERVED_MAX,
     BY_STRATEGY(SERVERS, "")},
    {FIELD("train.staleness", FIELD_U32, train.staleness), .high = 1000,
     BY_STRATEGY(STALENESS, "")},
    {FIELD("train.switch.window", FIELD_U32, train.switch_window), .low = 1, .high = 1e6,
     BY("train.strategy", "switch")},
    {FIELD("train.switch.threshold", FIELD_REAL, train.switch_threshold), .high = 1,
     BY("train.strategy", "switch")},
    {FIELD("train.outer.lr", FIELD_REAL, train.outer_lr), .high = 10, .low_open = true,
     BY_STRATEGY(ROUNDS, "federated")},
    {FIELD("train.outer.nesterov", FIELD_BOOL, train.outer_nesterov),
     BY_STRATEGY(ROUNDS, "federated")},
    {FIELD("train.outer.momentum", FIELD_REAL, train.outer_momentum), .high = 1, .high_open = true,
     BY_STRATEGY(ROUNDS, "federated")},
    {FIELD("train.federated.dataset", FIELD_NAME, train.federated.dataset),
     BY("train.strategy", "federated")},
    {FIELD("train.federated.classes", FIELD_LIST, train.federated.classes),
     BY("train.strategy", "federated")},
    {FIELD("train.federated.local_epochs", FIELD_U32, train.federated.local_epochs), .low = 1,
     .high = 1000, BY("train.strategy", "federated")},
    {FIELD("train.federated.proximal", FIELD_REAL, train.federated.proximal), .high = 1000,
     BY("train.strategy", "federated")},
    {FIELD("train.federated.fraction", FIELD_REAL, train.federated.fraction), .high = 1,
     .low_open = true, BY("train.strategy", "federated")},
    {FIELD("train.federated.deadline_s", FIELD_U32, train.federated.deadline_s), .low = 1,
     .high = 604800, BY("train.strategy", "federated")},
    {FIELD("train.federated.eval_every", FIELD_U32, train.federated.eval_every), .low = 1,
     .high = 1e6, BY("train.strategy", "federated")},
    {FIELD("train.federated.aggregation", FIELD_ONE, train.federated.aggregation),
     .choices = "plain secure", BY("train.strategy", "federated")},
    {FIELD("train.federated.clip", FIELD_REAL, train.federated.delta_clip), .low = 0.001,
     .high = 1000, BY("train.federated.aggregation", "secure")},
    {FIELD("cluster.nodes", FIELD_U32, cluster.nodes), .low = 1, .high = 1024},
    {FIELD("cluster.min_nodes", FIELD_U32, cluster.min_nodes), .low = 1, .high = 1024},
    {FIELD("cluster.use_all_nodes", FIELD_BOOL, cluster.use_all_nodes)},
    {FIELD("cluster.wait_s", FIELD_U32, cluster.wait_s), .low = 1, .high = 86400},
    {FIELD("cluster.dead_ms", FIELD_U32, cluster.dead_ms), .low = 100, .high = 600000},
    {FIELD("cluster.stuck_s", FIELD_U32, cluster.stuck_s), .high = 86400},
};

const struct config_field *config_field_find(const char *key, bool *section)
{
    size_t len = strlen(key);

    *section = false;
    for (size_t i = 0; i < CONFIG_FIELDS; i++) {
        if (strcmp(config_fields[i].key, key) == 0)
            return &config_fields[i];
        if (strncmp(config_fields[i].key, key, len) == 0 && config_fields[i].key[len] == '.')
            *section = true;
    }
    return NULL;
}

static void add_word(char out[CONFIG_KEY_MAX], const char *word)
{
    text_append(out, CONFIG_KEY_MAX, "%s%s", *out && *word ? " " : "", word);
}

static void list_readers(const struct config_field *field, char out[CONFIG_KEY_MAX])
{
    out[0] = '\0';
    for (enum strategy_kind kind = 0; kind < STRATEGY_KINDS; kind++)
        if (strategy_traits(kind)->options & field->option)
            add_word(out, strategy_name(kind));
    for (unsigned kind = 0; field->is_sparse && kind < CODEC_KINDS; kind++)
        if (codec_is_sparse(kind))
            add_word(out, codec_name(kind));
    add_word(out, field->with);
}

bool config_field_is_read(const struct config_field *field, const struct config *config)
{
    const struct strategy_settings settings = config_strategy(&config->train);
    const struct config_field *by;
    char readers[CONFIG_KEY_MAX];
    bool section;

    if (!field->by)
        return true;
    /* Gradients are divided among workers only to be encoded. */
    if (field->option == STRATEGY_TAKES_WORKERS &&
        strategy_traits(settings.kind)->exchange == EXCHANGE_GRADIENTS)
        return settings.codec != CODEC_F32;
    by = config_field_find(field->by, &section);
    assert(by);
    list_readers(field, readers);
    return config_choice(readers, (const char *)config + by->offset) >= 0;
}

void config_field_readers(const struct config_field *field, char out[CONFIG_KEY_MAX])
{
    list_readers(field, out);
    if (field->option == STRATEGY_TAKES_WORKERS)
        text_append(out, CONFIG_KEY_MAX, ", or sync and a train.codec");
}

void config_field_allowed(const struct config_field *field, char out[CONFIG_KEY_MAX])
{
    switch (field->type) {
    case FIELD_U32:
    case FIELD_U64:
        /* SEED_MAX as a real is one more than it says. */
        snprintf(out, CONFIG_KEY_MAX, "an integer from %.0f to %" PRId64 "%s", field->low,
                 field->high >= SEED_MAX ? INT64_MAX : (int64_t)field->high,
                 field->may_be_auto ? ", or auto" : "");
        return;
    case FIELD_REAL:
        snprintf(out, CONFIG_KEY_MAX, "a number %s %g and %s %g",
                 field->low_open ? "above" : "from", field->low,
                 field->high_open ? "below" : "at most", field->high);
        return;
    case FIELD_BOOL:
        snprintf(out, CONFIG_KEY_MAX, "true or false");
        return;
    case FIELD_NAME:
        snprintf(out, CONFIG_KEY_MAX, "a string of up to %d letters, digits, dots and dashes",
                 CONFIG_NAME_MAX - 1);
        return;
    case FIELD_TEXT:
        snprintf(out, CONFIG_KEY_MAX, "a string of up to %d bytes on one line",
                 CONFIG_TEXT_MAX - 1);
        return;
    case FIELD_LIST:
        snprintf(out, CONFIG_KEY_MAX, "a list of strings, at most %d bytes in total",
                 CONFIG_LIST_MAX - 1);
        return;
    case FIELD_PATH:
        snprintf(out, CONFIG_KEY_MAX, "the path of a %s, at most %d bytes",
                 field->is_directory ? "directory" : "file", CONFIG_PATH_MAX - 1);
        return;
    case FIELD_WEIGHTS:
        snprintf(
            out, CONFIG_KEY_MAX,
            "\"balanced\", or numbers from 0 to %.0f in a list or by class name, in at most %d "
            "bytes",
            field->high, CONFIG_LIST_MAX - 1);
        return;
    case FIELD_ONE:
        snprintf(out, CONFIG_KEY_MAX, "%s%s", strchr(field->choices, ' ') ? "one of " : "",
                 field->choices);
        return;
    }
}

/* The component of a table key that follows `prefix` ("train."), or NULL when it is elsewhere. */
static const char *component(const char *key, const char *prefix, char out[CONFIG_KEY_MAX])
{
    size_t len = strlen(prefix);

    if (strncmp(key, prefix, len) != 0)
        return NULL;
    snprintf(out, CONFIG_KEY_MAX, "%.*s", (int)strcspn(key + len, "."), key + len);
    return out;
}

void config_field_unknown(const char *prefix, const char *name, char out[CONFIG_PROBLEM_MAX])
{
    char allowed[512] = "";
    char nearest[CONFIG_KEY_MAX] = "";
    char last[CONFIG_KEY_MAX] = "";
    unsigned best = UINT32_MAX;

    if (*prefix == '\0')
        snprintf(allowed, sizeof allowed, "model");
    for (size_t i = 0; i < CONFIG_FIELDS; i++) {
        char part[CONFIG_KEY_MAX];
        const char *leaf = strrchr(config_fields[i].key, '.') + 1;
        bool here = component(config_fields[i].key, prefix, part) != NULL;
        unsigned distance = here ? json_text_distance(name, part) : UINT32_MAX;

        if (distance < best) {
            best = distance;
            snprintf(nearest, sizeof nearest, "%s%s", prefix, part);
        }
        /* The same name elsewhere is what was meant. */
        if (best > 0 && strcmp(name, leaf) == 0) {
            best = 0;
            snprintf(nearest, sizeof nearest, "%s", config_fields[i].key);
        }
        if (here && strcmp(part, last) != 0) {
            size_t at = strlen(allowed);

            snprintf(allowed + at, sizeof allowed - at, "%s%s", at ? ", " : "", part);
            snprintf(last, sizeof last, "%s", part);
        }
    }
    if (*prefix == '\0' && json_text_distance(name, "model") < best)
        snprintf(nearest, sizeof nearest, "model");
    snprintf(out, CONFIG_PROBLEM_MAX, "unknown key; the closest match is %s (allowed: %s)", nearest,
             allowed);
}
