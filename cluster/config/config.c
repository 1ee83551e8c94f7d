/* SPDX-License-Identifier: MIT */
#include <cluster/collective/tree.h>
#include <cluster/config/config.h>
#include <cluster/config/config_migration.h>
#include <cluster/config/config_reading.h>
#include <cluster/proto/body.h>
#include <cluster/util/json_text.h>

#include <assert.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---------- sections ---------- */

static int take_model(const struct config_reading *r, const json_t *model)
{
    if (!json_is_object(model))
        return config_fail(r, "model", "is %s (allowed: an object with input, layers and loss)",
                           config_kind_of(model));
    r->config->model = json_dumps(model, JSON_COMPACT);
    if (!r->config->model)
        return config_fail(r, "model", "out of memory");
    r->config->model_len = strlen(r->config->model);
    if (r->config->model_len > BODY_MODEL_MAX)
        return config_fail(r, "model", "takes %zu bytes (allowed: at most %d)",
                           r->config->model_len, BODY_MODEL_MAX);
    return 0;
}

/* An object of sections and fields; nested at most as deep as the table. */
static int take_section(const struct config_reading *r, const char *prefix, json_t *object)
{
    for (void *it = json_object_iter(object); it; it = json_object_iter_next(object, it)) {
        const char *name = json_object_iter_key(it);
        json_t *value = json_object_iter_value(it);
        char path[CONFIG_KEY_MAX];
        char below[CONFIG_KEY_MAX + 1];
        char problem[CONFIG_PROBLEM_MAX];
        const struct config_field *field;
        bool section;
        int err;

        snprintf(path, sizeof path, "%s%s", prefix, name);
        field = config_field_find(path, &section);
        if (strcmp(path, "model") == 0) {
            err = take_model(r, value);
        } else if ((!field && !section) || strchr(name, '.') || *name == '\0') {
            config_field_unknown(prefix, name, problem);
            err = config_fail(r, path, "%s", problem);
        } else if (field) {
            err = config_take(r, field, value);
        } else if (!json_is_object(value)) {
            err = config_fail(r, path, "is %s (allowed: an object)", config_kind_of(value));
        } else {
            snprintf(below, sizeof below, "%s.", path);
            err = take_section(r, below, value);
        }
        if (err)
            return err;
    }
    return 0;
}

/* ---------- the whole ---------- */

static void set_defaults(struct config *config)
{
    *config = (struct config){
        .data = {.deviation = 1,
                 .impute = true,
                 .check_values = true,
                 .image = {.check = true, .scale_jpeg = true, .background = "white"},
                 .encoding = {.kind = "basic",
                              .bins = 16,
                              .vocabulary = 2000,
                              .date_order = "auto",
                              .words = "weighted"},
                 .csv = {.header = "auto",
                         .separator = "auto",
                         .decimal = "auto",
                         .errors_missing = true,
                         .check = true,
                         .layout = "detect"}},
        .train = {.strategy = "sync",
                  .reduce = "auto",
                  .codec = "f32",
                  .topk = 0.01,
                  .inner_state = "reset",
                  .outer_lr = 1,
                  .servers = 1,
                  .staleness = 3,
                  .switch_window = 200,
                  .switch_threshold = 0.01,
                  .sync_every = 10,
                  .workers = 4,
                  .optimizer = "sgd",
                  .schedule = "constant",
                  .step_epochs = 10,
                  .step_factor = 0.1,
                  .stop_metric = "none",
                  .stop_patience = 5,
                  .epochs = 1,
                  .batch = 64,
                  .seed = 1,
                  .checkpoint_every_s = 30,
                  .checkpoint_keep = 2,
                  .momentum = 0.9,
                  .beta1 = 0.9,
                  .beta2 = 0.999,
                  .epsilon = 1e-8,
                  .federated = {.dataset = "default",
                                .local_epochs = 1,
                                .fraction = 1,
                                .deadline_s = 600,
                                .eval_every = 1,
                                .aggregation = "secure",
                                .delta_clip = 8}},
        .cluster = {.nodes = 1, .min_nodes = 1, .wait_s = 60, .dead_ms = 2500, .stuck_s = 60},
    };
}

/* Images and what they have, or a table and perhaps which of its columns that is. */
static int check_files(const struct config_reading *r, const json_t *root, const char *section)
{
#define COLUMN  "requires a table (allowed: with table)"
#define ALLOWED "(allowed: images and labels, a table, or a folder)"
    static const struct {
        const char *name, *other;
        bool together; /* it wants the other one, or cannot stand beside it */
        const char *says;
    } rules[] = {
        {"label", "table", true, COLUMN},
        {"target", "table", true, COLUMN},
        {"image_column", "table", true, COLUMN},
        {"image_root", "table", true, COLUMN},
        {"sheet", "table", true, COLUMN},
        {"images", "table", false, "cannot be combined with table " ALLOWED},
        {"labels", "table", false, "cannot be combined with table " ALLOWED},
        {"targets", "table", false, "cannot be combined with table " ALLOWED},
        {"images", "folder", false, "cannot be combined with folder " ALLOWED},
        {"labels", "folder", false, "cannot be combined with folder " ALLOWED},
        {"targets", "folder", false, "cannot be combined with folder " ALLOWED},
        {"table", "folder", false, "cannot be combined with folder " ALLOWED},
        {"arrays", "images", true, "requires a .npz file (allowed: with images)"},
        {"targets", "labels", false, "cannot be combined with labels (allowed: one of the two)"},
        {"target", "label", false, "cannot be combined with label (allowed: one of the two)"},
    };
    const json_t *files = config_lookup(root, section);
    const char *missing = NULL;
    char key[CONFIG_KEY_MAX];

    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++) {
        snprintf(key, sizeof key, "%s.%s", section, rules[i].name);
        if (config_lookup(files, rules[i].name) &&
            (config_lookup(files, rules[i].other) != NULL) != rules[i].together)
            return config_fail(r, key, "%s", rules[i].says);
    }
    if (config_lookup(files, "table") || config_lookup(files, "folder"))
        return 0;
    if (!config_lookup(files, "images"))
        missing = "images";
    else if (!config_lookup(files, "labels") && !config_lookup(files, "targets"))
        missing = "labels";
    snprintf(key, sizeof key, "%s.%s", section, missing ? missing : "");
    return missing ? config_fail(r, key, "is missing " ALLOWED) : 0;
}

/* The columns of a table that says nothing of them; like: the training set, for the test set. */
static void fill_columns(struct config_files *files, const struct config_files *like)
{
    const char *columns = config_columns(like);

    if (files->table[0] && !files->image_column[0] && like->image_column[0])
        memcpy(files->image_column, like->image_column, CONFIG_TEXT_MAX);
    if (files->table[0] && !config_columns(files)[0])
        snprintf(config_has_targets(like) ? files->target : files->label, CONFIG_TEXT_MAX, "%s",
                 columns[0] ? columns : "last");
}

static int check_missing(const struct config_reading *r, const json_t *root)
{
    static const char *const required[] = {"model", "data", "data.train"};
    struct config_files *train = &r->config->data.train, *test = &r->config->data.test;
    int err;

    for (size_t i = 0; i < sizeof required / sizeof *required; i++) {
        if (!config_lookup(root, required[i]) &&
            (i == 0 || !config_is_federated(&r->config->train)))
            return config_fail(r, required[i], "is missing (allowed: an object)");
    }
    err = config_lookup(root, "data.train") ? check_files(r, root, "data.train") : 0;
    if (!err && config_lookup(root, "data.test"))
        err = check_files(r, root, "data.test");
    if (err)
        return err;
    fill_columns(train, train);
    fill_columns(test, train);
    if (config_samples(train)[0] && config_samples(test)[0] &&
        config_has_targets(test) != config_has_targets(train))
        return config_fail(r, "data.test", "has %s and data.train %s (allowed: the same in both)",
                           config_has_targets(test) ? "targets" : "labels",
                           config_has_targets(train) ? "targets" : "labels");
    return 0;
}

static bool has_robust_key(const json_t *root)
{
    for (size_t i = 0; i < CONFIG_FIELDS; i++) {
        const struct config_field *field = &config_fields[i];

        if (field->by && strcmp(field->by, "data.columns.encoding") == 0 &&
            config_lookup(root, field->key))
            return true;
    }
    return false;
}

/* A file that has data.normalize, or turns data.standardize off, scales its samples itself.  The
 * robust encoding would overrule that, and does not suit the pixels of an image. */
static void fill_preprocessing(struct config *config, const json_t *root)
{
    struct config_data *data = &config->data;
    const json_t *standardize = config_lookup(root, "data.standardize");
    const bool has_normalize = config_lookup(root, "data.normalize") != NULL;
    const bool has_columns = data->train.table[0] && !data->train.image_column[0] &&
                             json_array_size(config_lookup(root, "model.input")) == 1;

    config->open.standardize = !standardize && !has_normalize;
    if (has_columns && !config_lookup(root, "data.columns.encoding")) {
        const bool needs_robust = has_robust_key(root);

        config->open.encoding = !needs_robust && !has_normalize && !json_is_false(standardize);
        if (needs_robust || config->open.encoding)
            snprintf(data->encoding.kind, sizeof data->encoding.kind, "robust");
    }
    if (config->open.standardize)
        data->standardize = config_is_robust(&data->encoding);
    config->open.drop_last =
        !config_lookup(root, "train.drop_last") && strstr(config->model, "\"batch_norm\"");
}

/* Keys that the run would not read, since another one has another value.  To be synchronous after
 * every batch is what sync does anyway. */
static int check_meaning(const struct config_reading *r, const json_t *root)
{
    const struct config_train *train = &r->config->train;

    for (size_t i = 0; i < CONFIG_FIELDS; i++) {
        const struct config_field *field = &config_fields[i];
        const bool every = field->offset == offsetof(struct config, train.sync_every);
        const struct config_field *by;
        char readers[CONFIG_KEY_MAX];
        bool section;

        if (config_field_is_read(field, r->config) || !config_lookup(root, field->key) ||
            (every && train->sync_every == 1 && strcmp(train->strategy, "sync") == 0))
            continue;
        by = config_field_find(field->by, &section);
        assert(by);
        config_field_readers(field, readers);
        if (every && train->sync_every > 0 && strcmp(train->strategy, "sync") == 0) {
            return config_fail(r, field->key,
                               "is %" PRIu32
                               ", but %s synchronizes after every batch (allowed: 1, or with "
                               "train.strategy %s)",
                               train->sync_every, train->strategy, readers);
        }
        return config_fail(r, field->key, "does not apply to %s %s (allowed: with %s)", by->key,
                           (const char *)r->config + by->offset, readers);
    }
    return 0;
}

/* Defaults that go by the optimizer. */
static void fill_optimizer(struct config_train *train, const json_t *root)
{
    const bool scaled = config_has_normalized_optimizer(train);

    if (!config_lookup(root, "train.optimizer.lr"))
        train->lr = scaled ? 0.001 : 0.1;
    if (!config_lookup(root, "train.optimizer.beta2") && strcmp(train->optimizer, "rmsprop") == 0)
        train->beta2 = 0.99;
    if (!config_lookup(root, "train.optimizer.weight_decay") &&
        strcmp(train->optimizer, "adamw") == 0)
        train->weight_decay = 0.01;
}

/* The other strategies keep the optimizer of `sync`, or adapt it themselves. */
static bool needs_warmup(const struct config_train *train)
{
    const double rmsprop_rate_max = 0.004; /* up to this, a warm-up only slows a short run */
    const bool is_fast_rmsprop =
        strcmp(train->optimizer, "rmsprop") == 0 && train->lr > rmsprop_rate_max;

    return train->workers != 1 && strcmp(train->strategy, "local") == 0 &&
           (config_choice("adam adamw", train->optimizer) >= 0 || is_fast_rmsprop);
}

static void fill_local(struct config_train *train, const json_t *root)
{
    enum { WORKER_STEPS_MAX = 40 }; /* of all workers together in a round */

    if (strcmp(train->strategy, "local") != 0)
        return;
    /* Without its state, Adam begins every round with a step of full size for each weight, and
     * momentum with a tenth of its speed. */
    if (strcmp(train->optimizer, "sgd") != 0 && !config_lookup(root, "train.inner_state"))
        snprintf(train->inner_state, sizeof train->inner_state, "keep");
    if (config_lookup(root, "train.sync_every"))
        return;
    /* More workers have smaller batches, so they drift apart sooner. */
    if (train->workers * train->sync_every > WORKER_STEPS_MAX)
        train->sync_every = (WORKER_STEPS_MAX + train->workers - 1) / train->workers;
    if (train->workers != 1)
        train->sync_every = (uint32_t)fmin(config_round_steps_max(train), train->sync_every);
}

/* The sides of a sample, which has to be an image when it is to be moved. */
static int check_augment(const struct config_reading *r, const json_t *root)
{
    struct body_augment *augment = &r->config->data.augment;
    const json_t *input = config_lookup(root, "model.input");
    size_t rank = json_array_size(input);
    json_int_t sides[3] = {1, 0, 0};

    if (augment->shift == 0 && augment->flip <= 0)
        return 0;
    for (size_t i = 0; i < rank && (rank == 2 || rank == 3); i++)
        sides[3 - rank + i] = json_integer_value(json_array_get(input, i));
    for (size_t i = 0; i < 3; i++) {
        if (sides[i] < 1 || sides[i] > UINT32_MAX || (i > 0 && sides[i] <= augment->shift))
            return config_fail(r, "data.augment",
                               "requires images (allowed: with model.input [height, width] or "
                               "[channels, height, width], and a shift smaller than the image)");
    }
    augment->channels = (uint32_t)sides[0];
    augment->height = (uint32_t)sides[1];
    augment->width = (uint32_t)sides[2];
    return 0;
}

static int check_preprocessing(const struct config_reading *r, const json_t *root)
{
    const struct config_data *data = &r->config->data;
    const bool has_columns =
        data->keep[0] || data->drop[0] || data->categorical[0] || config_is_robust(&data->encoding);

    /* To evaluate a model on another file, data.test may override the split. */
    if (data->validation > 0 && config_lookup(root, "data.test") &&
        !config_is_federated(&r->config->train) &&
        !(r->needed && strcmp(r->needed, "data.test.") == 0))
        return config_fail(r, "data.validation",
                           "cannot be combined with data.test (allowed: one of the two)");
    if (!data->train.table[0] && has_columns)
        return config_fail(r, "data.columns", "requires a table (allowed: with data.train.table)");
    if (data->train.image_column[0] && has_columns)
        return config_fail(
            r, "data.columns",
            "cannot be combined with data.train.image_column (allowed: one of the two)");
    return 0;
}

/* A configuration that chooses an interval gets no other.  Federated runs save every round, since
 * their nodes keep no state that a killed coordinator could resume from. */
static void fill_checkpoints(struct config *config, const json_t *root)
{
    struct config_train *train = &config->train;
    const bool has_steps = config_lookup(root, "train.checkpoint_every") != NULL;

    config->has_checkpoint_every_s = config_lookup(root, "train.checkpoint_every_s") != NULL;
    if (config->has_checkpoint_every_s || (!has_steps && !config_is_federated(train)))
        return;
    train->checkpoint_every_s = 0;
    if (!has_steps)
        train->checkpoint_every = 1;
}

/* Without a template, no file says whether the sites' arrays have labels or targets.  Whatever
 * reads the model later must know that, as it does for pooled data. */
static void fill_site_answers(struct config *config, const json_t *root)
{
    struct config_data *data = &config->data;
    const char *loss = json_string_value(config_lookup(root, "model.loss"));
    const bool needs_labels = loss ? strcmp(loss, "cross_entropy") == 0
                                   : config_lookup(root, "model.loss.cross_entropy") != NULL;
    const bool may_have_targets = !config->train.federated.classes[0] && !needs_labels;

    if (config_samples(&data->train)[0])
        return;
    if (config_samples(&data->test)[0] ? config_has_targets(&data->test) : may_have_targets)
        snprintf(data->train.target, sizeof data->train.target, "last");
}

/* The defaults suit sites that have no option, and whose owners must first get the ticket and
 * approve the run. */
static int fill_federated(const struct config_reading *r, const json_t *root)
{
    enum { WAIT_S = 3600 };
    struct config_cluster *cluster = &r->config->cluster;
    const bool trains = r->needed && strcmp(r->needed, "data.") == 0;

    fill_site_answers(r->config, root);
    if (!cluster->has_wait)
        cluster->wait_s = WAIT_S;
    if (config_secure_threshold(r->config) == 0)
        return 0;
    if (!config_lookup(root, "cluster.nodes"))
        cluster->nodes = CONFIG_GROUP_SITES;
    if (!config_lookup(root, "cluster.min_nodes") && cluster->nodes >= CONFIG_GROUP_SITES)
        cluster->min_nodes = CONFIG_GROUP_SITES;
    const bool has_chosen_pair = cluster->nodes == 2 && config_lookup(root, "cluster.min_nodes");

    if (!trains || cluster->nodes >= CONFIG_GROUP_SITES || has_chosen_pair)
        return 0;
    return config_fail(r, "cluster.nodes",
                       "is %" PRIu32 ", but a secure sum needs %d sites (allowed: at least %d, or "
                       "with %s if each site chooses --require-secure %" PRIu32 ")",
                       cluster->nodes, CONFIG_GROUP_SITES, CONFIG_GROUP_SITES,
                       cluster->nodes == 2 ? "cluster.min_nodes=2"
                                           : "train.federated.aggregation=plain",
                       cluster->nodes);
}

/* What one key says of another. */
static int check_together(const struct config_reading *r, const json_t *root)
{
    struct config_train *train = &r->config->train;
    uint32_t batch; /* what one gradient is of */
    uint64_t leaves;

    if (strategy_traits(config_strategy(train).kind)->tunes_rounds &&
        !config_lookup(root, "train.codec"))
        snprintf(train->codec, sizeof train->codec, "auto");
    fill_preprocessing(r->config, root);
    fill_optimizer(train, root);
    fill_local(train, root);
    r->config->cluster.has_wait = config_lookup(root, "cluster.wait_s") != NULL;
    r->config->open.warmup = needs_warmup(train) && !config_lookup(root, "train.optimizer.warmup");
    r->config->open.topk = strcmp(train->codec, "topk") == 0 && !config_lookup(root, "train.topk");
    if (check_meaning(r, root) || check_augment(r, root) ||
        config_check_strategy(r, config_lookup(root, "train.workers") != NULL) ||
        check_preprocessing(r, root) || (config_is_federated(train) && fill_federated(r, root)))
        return -1;
    if (strcmp(train->stop_metric, "none") != 0 && !config_lookup(root, "data.test") &&
        r->config->data.validation <= 0 && !config_is_federated(train))
        return config_fail(r, "train.stop.metric",
                           "%s requires data.test or data.validation (allowed: none)",
                           train->stop_metric);
    batch = train->workers > 0 && config_strategy(train).servers == 0
                ? (train->batch + train->workers - 1) / train->workers
                : train->batch;
    fill_checkpoints(r->config, root);
    if (train->leaf == 0)
        train->leaf = batch < 256 ? 32 : 64;
    leaves = ((uint64_t)batch + train->leaf - 1) / train->leaf;
    if (leaves > TREE_LEAVES_MAX) {
        return config_fail(r, config_lookup(root, "train.leaf") ? "train.leaf" : "train.batch",
                           "a batch of %" PRIu32 " in leaves of %" PRIu32 " makes %" PRIu64
                           " leaves (allowed: at most %d)",
                           batch, train->leaf, leaves, TREE_LEAVES_MAX);
    }
    if (r->config->cluster.min_nodes > r->config->cluster.nodes)
        return config_fail(r, "cluster.min_nodes",
                           "is more than cluster.nodes (allowed: at most %" PRIu32 ")",
                           r->config->cluster.nodes);
    return 0;
}

/* Fills r->config from the defaults, `root` and the sets, and checks each key on its own.
 * unstated_format: as for config_migration_format. */
static int take_all(struct config_reading *r, json_t *root, size_t sets_count,
                    uint32_t unstated_format)
{
    const uint32_t format = config_migration_format(root, unstated_format);

    set_defaults(r->config);
    if (format == 0)
        return config_fail(r, CONFIG_FORMAT_KEY, "is invalid (allowed: an integer from 1 to %d)",
                           CONFIG_FORMAT);
    if (format > CONFIG_FORMAT)
        return config_fail(r, "", CONFIG_NEWER_FORMAT, format, (unsigned)CONFIG_FORMAT);
    json_object_del(root, CONFIG_FORMAT_KEY);
    while (r->sets_count < sets_count)
        if (config_apply_set(r, root, r->sets[r->sets_count++]))
            return -1;
    if (config_migration_upgrade(r, root, format) < 0)
        return -1;
    r->config->open.levels =
        !config_lookup(root, "data.image.black") && !config_lookup(root, "data.image.white");
    r->config->open.background = !config_lookup(root, "data.image.background");
    r->config->open.workers = !config_lookup(root, "train.workers");
    r->config->open.words = !config_lookup(root, "data.columns.words");
    r->config->data.encoding.lists_sentinels = config_lookup(root, "data.columns.sentinels");
    r->config->open.csv_check = !config_lookup(root, "data.csv.check");
    r->config->open.layout = !config_lookup(root, "data.csv.layout");
    r->config->open.errors_missing = !config_lookup(root, "data.csv.errors_missing");
    return take_section(r, "", root);
}

/* Frees what reading needed, and after an error also its result. */
static int finish(const struct config_reading *r, json_t *root, bool failed, char *why)
{
    json_decref(root);
    free(r->text);
    if (!failed)
        return 0;
    /* The file's keys and values end up in the message, which must stay one line. */
    for (char *at = why; *at != '\0'; at++)
        if ((unsigned char)*at < ' ' || *at == 0x7f)
            *at = '?';
    config_free(r->config);
    return -1;
}

/* `r` has only the path, the sets and `needed`. */
static int read_file(struct config *out, struct config_reading r, size_t sets_count,
                     uint32_t unstated_format, char *why)
{
    struct config config = {.model = NULL};

    r.config = &config;
    r.why = why;
    json_t *root = config_load_text(&r) ? NULL : config_parse(&r);
    const bool failed = !root || take_all(&r, root, sets_count, unstated_format) ||
                        check_missing(&r, root) || check_together(&r, root);

    if (!failed)
        *out = config;
    return finish(&r, root, failed, why);
}

int config_read(struct config *out, const char *path, const char *const *sets, size_t sets_count,
                const char *needed, char why[CONFIG_WHY_MAX])
{
    const struct config_reading r = {.path = path, .sets = sets, .needed = needed};

    return read_file(out, r, sets_count, CONFIG_FORMAT, why);
}

int config_read_like_run(struct config *out, const char *path, const char *const *sets,
                         size_t sets_count, uint32_t format, char why[CONFIG_WHY_MAX])
{
    const struct config_reading r = {.path = path, .sets = sets, .needed = "data."};

    return read_file(out, r, sets_count,
                     format > 0 && format < CONFIG_FORMAT ? format : CONFIG_FORMAT, why);
}

uint32_t config_format_of(const char *path)
{
    char why[CONFIG_WHY_MAX];
    struct config_reading r = {.path = path, .why = why};

    if (config_unreadable(path, false))
        return 0;
    json_t *root = config_load_text(&r) ? NULL : config_parse(&r);
    const uint32_t format = root ? config_migration_format(root, CONFIG_FORMAT) : 0;

    json_decref(root);
    free(r.text);
    return format;
}

int config_read_sets(struct config *out, const char *const *sets, size_t sets_count,
                     char why[CONFIG_WHY_MAX])
{
    struct config_reading r = {.path = "--set", .sets = sets, .config = out, .why = why};
    json_t *root = json_object();

    return finish(&r, root, take_all(&r, root, sets_count, CONFIG_FORMAT) != 0, why);
}

void config_free(struct config *config)
{
    free(config->model);
    config->model = NULL;
}

unsigned config_line(const char *path, const char *key)
{
    char why[CONFIG_WHY_MAX];
    struct config_reading r = {.path = path, .why = why};
    unsigned line = config_load_text(&r) ? 0 : json_text_line(r.text, r.len, key);

    free(r.text);
    return line;
}
