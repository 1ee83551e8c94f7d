/* SPDX-License-Identifier: MIT */
#include <node/federated/learner.h>

#include <cluster/util/text.h>
#include <nn/internal/log_factor.h>
#include <nn/internal/schema_settings.h>
#include <nn/tuning.h>
#include <node/federated/norm_shift.h>
#include <train/input_scale.h>
#include <train/loading.h>
#include <train/reachability.h>
#include <train/table_converter.h>

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

/* For a reason that the coordinator may read in full. */
__attribute__((format(printf, 2, 3))) static int refuse(struct learner *learner, const char *format,
                                                        ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(learner->refusal.text, sizeof learner->refusal.text, format, args);
    va_end(args);
    learner->error = learner->refusal;
    return NN_EINVAL;
}

static bool has_start_weights(const struct learner *learner)
{
    uint8_t digest[FEDERATED_DIGEST_LEN];

    federated_digest(learner->weights, nn_model_parameters(learner->engine.model) * sizeof(float),
                     digest);
    return memcmp(digest, learner->settings.weights_digest, sizeof digest) == 0;
}

static int read_run(struct learner *learner, const uint8_t *body, size_t len,
                    const struct pieces *setup_body)
{
    struct body_welcome *welcome = &learner->engine.welcome;
    struct federated_setup setup;
    uint8_t hash[FEDERATED_DIGEST_LEN];

    if (!body_welcome_decode(welcome, body, len) ||
        !federated_setup_decode(&setup, setup_body->bytes, setup_body->len) ||
        (uint64_t)welcome->epochs * setup.settings.local_epochs > INT32_MAX ||
        welcome->batch > FEDERATED_SAMPLES_MAX || welcome->optim.rate_every > 1 << 20 ||
        engine_open_model(&learner->engine, &learner->error) < 0 ||
        nn_schema_parse(&learner->schema, setup.schema, setup.schema_len) < 0)
        return refuse(learner, "the coordinator's description of the run is malformed");
    const size_t parameters = nn_model_parameters(learner->engine.model);

    learner->settings = setup.settings;
    learner->config = setup.config;
    learner->config_len = setup.config_len;
    learner->weights = nn_floats(parameters);
    if (!learner->weights)
        return refuse(learner, "not enough memory for %zu parameters", parameters);
    nn_model_init(learner->engine.model, welcome->seed, learner->weights);
    learner->starts_from_seed =
        nn_model_frozen(learner->engine.model) == 0 && has_start_weights(learner);
    federated_run_hash(body, len, &setup, hash);
    federated_hex(hash, learner->hash);
    return 0;
}

static int check_rules(struct learner *learner, struct offers *offers)
{
    const struct federated_settings *settings = &learner->settings;
    const uint32_t secure_min = offers->secure_min;

    if (settings->threshold < secure_min) {
        return refuse(learner,
                      "the site enters only secure sums of at least %u sites: the run needs "
                      "train.federated.aggregation secure and a cluster.min_nodes of at least %u, "
                      "unless the site chooses --require-secure %u",
                      secure_min, secure_min, settings->threshold > 0 ? settings->threshold : 1);
    }
    learner->offer = offers_find(offers, settings->dataset);
    if (!learner->offer)
        return refuse(learner, "the node does not offer the data set '%s' (--offer %s=PATH)",
                      settings->dataset, settings->dataset);
    return 0;
}

/* This goes by the text that the owner sees, and that the run's hash covers. */
static bool has_setting(const struct learner *learner, const char *text)
{
    return memmem(learner->config, learner->config_len, text, strlen(text)) != NULL;
}

/* A run with data.csv.check=false also turns off the sites' corrections, unless their own --set
 * decides. */
static void choose_table_reading(struct learner *learner, const struct config *own)
{
    struct config_csv *csv = &learner->csv;

    *csv = own->data.csv;
    if (!has_setting(learner, " data.csv.check=false"))
        return;
    if (own->open.csv_check)
        csv->check = false;
    if (own->open.layout)
        text_format(csv->layout, sizeof csv->layout, "basic");
    if (own->open.errors_missing)
        csv->errors_missing = false;
}

static int fail_ledger(struct learner *learner)
{
    learner->error = learner->ledger.error;
    text_format(learner->refusal.text, sizeof learner->refusal.text, "%s", learner->ledger.refusal);
    return NN_EINVAL;
}

static int fail_comparing(struct learner *learner, int err)
{
    return refuse(learner, "%s",
                  err == NN_ENOMEM ? "not enough memory to compare the rows"
                                   : "the node's files changed while they were read");
}

static bool has_ledger(const struct learner *learner)
{
    const struct offers *offers = learner->engine.config->offers;

    return offers->secure_min > 0 && offers->has_state_dir;
}

/* A row that moves to or from the test file changes the sums, so the two files count apart. */
static void hash_rows(const struct learner *learner, uint64_t held_out, char out[SITE_HASH_MAX])
{
    const uint64_t *train = learner->identities[BODY_TRAIN].rows;
    const uint64_t *test = learner->identities[BODY_TEST].rows;
    const uint64_t parts[] = {train[0], train[1], test[0], test[1], held_out};

    site_record_hash(parts, sizeof parts, out);
}

static int open_ledger(struct learner *learner, const struct node_config *config)
{
    struct ledger *ledger = &learner->ledger;

    hash_rows(learner, 0, ledger->all_rows);
    hash_rows(learner, learner->identities[BODY_TRAIN].held_out, ledger->summed_rows);
    if (ledger_open(ledger, config->offers, learner->offer, config->worker.name) < 0)
        return fail_ledger(learner);
    return 0;
}

static int read_group(struct learner *learner, const struct node_config *config)
{
    struct offer *offer = learner->offer;

    if (config->offers->secure_min == 0)
        return 0;
    if (has_ledger(learner) && open_ledger(learner, config) < 0)
        return NN_EINVAL;
    if (!offer->group[0])
        memcpy(offer->site, config->worker.name, sizeof offer->site);
    learner->ready.secure_min = (uint8_t)config->offers->secure_min;
    memcpy(learner->ready.site, offer->site, sizeof learner->ready.site);
    learner->ready.group = offer->group;
    learner->ready.group_len = (uint32_t)strlen(offer->group);
    return 0;
}

/* Pooled images would choose their own black, white and background, but sites must agree on them.
 */
static int check_pixels(struct learner *learner, const struct config *own)
{
    const struct nn_pixels run = nn_schema_settings(learner->schema).pixels;
    const bool lacks_levels = own->open.levels && run.white <= run.black;
    const bool lacks_background = own->open.background && run.background == NN_BACKGROUND_WHITE;
    struct nn_pixels best;

    if (learner->sources[BODY_TRAIN].format != NN_FOLDER || !(lacks_levels || lacks_background))
        return 0;
    if (nn_images_choose_pixels(&best, &learner->sources[BODY_TRAIN], &learner->options,
                                &learner->error) < 0)
        return NN_EFORMAT;
    if (lacks_levels && best.white > best.black) {
        refuse(learner, "the node's images have more than 8 bits, so the run must set "
                        "data.image.black and data.image.white");
        text_append(learner->error.text, sizeof learner->error.text, "; %g and %g suit them",
                    best.black, best.white);
        return NN_EINVAL;
    }
    if (lacks_background && best.background != NN_BACKGROUND_WHITE)
        return refuse(learner, "some of the node's transparent images would vanish on white, so "
                               "the run must set data.image.background");
    return 0;
}

static int read_set(struct learner *learner, struct offers *offers, enum body_which which)
{
    const struct offer_files *files = &learner->offer->files[which];
    const struct config_data *local = &offers->config.data;
    const char *columns = learner->engine.welcome.train.column;
    struct nn_data *data = which == BODY_TEST ? &learner->test : &learner->train;
    struct nn_source *source = &learner->sources[which];
    const struct nn_report report = {&learner->notes, &learner->error, &learner->refusal};
    struct nn_feature feature;
    size_t at = 0;

    if (!files->samples[0])
        return 0;
    *source =
        (struct nn_source){.format = nn_data_format(files->samples),
                           .path = files->samples,
                           .sheet = learner->csv.sheet,
                           .layout = loading_layout(&learner->csv),
                           .convert = table_converter_run,
                           .answers = learner->settings.has_targets ? NN_TARGETS : NN_LABELS,
                           .columns = columns[0] ? columns : "last",
                           .answers_path = files->answers,
                           .arrays = which == BODY_TEST ? local->test.arrays : local->train.arrays,
                           .is_test = which == BODY_TEST};
    if (nn_schema_next_feature(learner->schema, &at, &feature) != (source->format == NN_TABLE)) {
        return refuse(learner, "%s",
                      source->format == NN_TABLE
                          ? "the node offers a table, but the run names no columns: it needs a "
                            "template as data.train.table"
                          : "the run trains on a table, but the node offers arrays or images");
    }
    if (files->answers[0] && source->format != NN_ARRAYS)
        return refuse(learner,
                      "the node offers a separate file of labels, which only arrays can have");
    struct nn_data_options options = learner->options;

    /* As in a pooled run, these settle doubts about the training data.  The schema has the listed
     * sentinels. */
    options.robust.sentinels = has_setting(learner, " data.columns.sentinels=") ? "" : NULL;
    options.accepts_unusable = has_setting(learner, " data.check_values=false");
    struct nn_site_identity *identity = &learner->identities[which];

    identity->holds_out_blocks = !learner->settings.has_old_rules;
    const int err = has_ledger(learner)
                        ? nn_site_read(data, learner->schema, source, &options, &report, identity)
                        : nn_data_read(data, learner->schema, source, &options, &report);

    table_converter_release();
    if (err < 0 || loading_check_targets(learner->engine.model, data->samples, &learner->error) < 0)
        return NN_EFORMAT;
    return loading_check_targets(learner->engine.model, data->held_out, &learner->error);
}

/* 1, 0 or an error.  Copies of a row count once, unless the site enters any sum. */
static int has_enough_rows(const struct offers *offers, const struct nn_dataset *data)
{
    if (offers->secure_min == 0)
        return nn_dataset_count(data) >= FEDERATED_SAMPLES_MIN;
    const size_t width = nn_site_row_width(data);
    uint64_t hashes[FEDERATED_SAMPLES_MIN];
    size_t count = 0;
    float *row = calloc(width, sizeof *row);
    int err = row ? 0 : NN_ENOMEM;

    for (uint64_t id = 0; err == 0 && count < FEDERATED_SAMPLES_MIN && id < nn_dataset_count(data);
         id++) {
        size_t first = 0;

        err = nn_site_row(data, id, row) ? 0 : NN_EIO;
        for (size_t i = 0; i < width; i++) /* there is one NaN, and no -0 */
            row[i] = isnan(row[i]) ? NAN : row[i] + 0.0f;
        hashes[count] = nn_hash64(row, width * sizeof *row);
        while (hashes[first] != hashes[count])
            first++;
        count += first == count;
    }
    free(row);
    return err < 0 ? err : count == FEDERATED_SAMPLES_MIN;
}

static int read_files(struct learner *learner, struct offers *offers)
{
    struct engine *engine = &learner->engine;
    const uint32_t outputs = (uint32_t)nn_model_outputs(engine->model);

    learner->options =
        (struct nn_data_options){.input = nn_model_shape(engine->model),
                                 .outputs = outputs,
                                 .binary = nn_model_loss(engine->model) == NN_BCE && outputs == 1,
                                 .csv = loading_csv(&learner->csv),
                                 .images = loading_images(&offers->config.data.image),
                                 .image_suffixes = offers->config.data.image.suffixes,
                                 .errors_missing = learner->csv.errors_missing,
                                 .refuse_missing = !learner->settings.impute};
    if (read_set(learner, offers, BODY_TEST) < 0)
        return NN_EFORMAT;
    if (!learner->test.samples)
        learner->options.split =
            (struct nn_split){learner->settings.validation, engine->welcome.seed};
    if (read_set(learner, offers, BODY_TRAIN) < 0 || check_pixels(learner, &offers->config) < 0)
        return NN_EFORMAT;
    engine->train = learner->train.samples;
    engine->test = learner->test.samples ? learner->test.samples : learner->train.held_out;
    const int has_enough = engine->test ? has_enough_rows(offers, engine->test) : 0;

    if (has_enough < 0)
        return fail_comparing(learner, has_enough);
    if (!has_enough)
        engine->test = NULL;
    return 0;
}

static struct body_set describe(const struct nn_dataset *data)
{
    if (!data)
        return (struct body_set){.count = 0};
    return (struct body_set){.count = nn_dataset_count(data),
                             .sample_bytes = (uint32_t)nn_dataset_sample_bytes(data),
                             .element = (uint8_t)nn_dataset_element(data),
                             .inputs = (uint32_t)nn_dataset_inputs(data),
                             .targets = nn_dataset_targets(data)};
}

static void note(struct learner *learner, const char *text)
{
    struct nn_notes *notes = &learner->notes;

    if (notes->count < NN_NOTES_MAX)
        text_format(notes->lines[notes->count++].text, sizeof notes->lines[0].text, "warning: %s",
                    text);
}

/* An epoch is cut into batches that differ by at most one sample. */
static bool has_leaf_of_one(const struct schedule *schedule)
{
    const uint64_t batches = schedule_epoch_batches(schedule);
    const uint64_t used = schedule->drop_last ? batches * schedule->batch : schedule->samples;
    const uint64_t shortest = used / batches, longest = shortest + (used % batches > 0);

    return shortest % schedule->leaf == 1 || longest % schedule->leaf == 1;
}

/* batch_norm erases a leaf of one sample.  A pooled run then drops the last batch, but a site takes
 * smaller leaves: sums with and without a few dropped rows would reveal them.  Old rules drop
 * it too, unless the run lists train.drop_last. */
static void suit_batch_norm(struct learner *learner)
{
    struct schedule *schedule = &learner->engine.schedule, smaller = *schedule;

    if (!loading_normalizes_vectors(learner->engine.model) || !has_leaf_of_one(schedule))
        return;
    const bool has_old_rules = learner->settings.has_old_rules;

    if (has_old_rules && !has_setting(learner, " train.drop_last="))
        smaller.drop_last = schedule->samples >= schedule->batch;
    while (!has_old_rules && smaller.leaf > 2 && has_leaf_of_one(&smaller))
        smaller.leaf--;
    if (!has_leaf_of_one(&smaller))
        *schedule = smaller;
    else
        note(learner, "some batches end in a leaf of one sample, which batch_norm erases; the run "
                      "should adjust train.batch or train.leaf");
}

static bool drops_last(const struct learner *learner, uint64_t samples)
{
    const struct body_welcome *welcome = &learner->engine.welcome;

    return learner->settings.has_old_rules && welcome->drop_last && samples >= welcome->batch;
}

/* The weights of the classes follow the frozen tensors. */
static bool weighs_classes(const struct nn_model *model)
{
    return nn_model_constants(model) > nn_model_frozen(model);
}

/* The node is the only worker of a `local` run that averages once per epoch. */
static int plan_rounds(struct learner *learner)
{
    struct engine *engine = &learner->engine;
    struct body_welcome *welcome = &engine->welcome;
    struct schedule *schedule = &engine->schedule;
    const uint64_t samples = nn_dataset_count(engine->train);
    struct nn_error error;

    if (samples < FEDERATED_SAMPLES_MIN || samples > FEDERATED_SAMPLES_MAX)
        return refuse(learner, "the node has %" PRIu64 " training samples (allowed: %d to %d)",
                      samples, FEDERATED_SAMPLES_MIN, FEDERATED_SAMPLES_MAX);
    const int has_enough = has_enough_rows(engine->config->offers, engine->train);

    if (has_enough < 0)
        return fail_comparing(learner, has_enough);
    if (!has_enough)
        return refuse(learner, "the node has fewer than %d distinct training samples",
                      FEDERATED_SAMPLES_MIN);
    if (has_ledger(learner) && welcome->batch < FEDERATED_SAMPLES_MIN &&
        !learner->settings.has_old_rules) {
        return refuse(learner,
                      "train.batch is %u, and so small a batch could be singled out "
                      "(allowed: at least %d, unless the site chooses --require-secure 1)",
                      welcome->batch, FEDERATED_SAMPLES_MIN);
    }
    if (has_ledger(learner) && weighs_classes(engine->model) && !learner->settings.has_old_rules) {
        return refuse(learner, "train.class_weights could single out the rows of a rare class "
                               "(allowed: none, unless the site chooses --require-secure 1)");
    }
    welcome->train = describe(engine->train);
    welcome->test = describe(engine->test);
    *schedule =
        (struct schedule){.samples = samples,
                          .batch = welcome->batch,
                          .leaf = welcome->leaf < samples ? welcome->leaf : (uint32_t)samples,
                          .epochs = welcome->epochs * learner->settings.local_epochs,
                          .drop_last = drops_last(learner, samples),
                          .workers = 1};
    suit_batch_norm(learner);
    schedule->sync_every = (uint32_t)schedule_epoch_batches(schedule);
    if (engine_check(engine, &error) < 0)
        return refuse(learner, "%s", error.text);
    learner->ready = (struct body_ready){.fingerprint = engine->fingerprint,
                                         .has_train = true,
                                         .has_test = engine->test != NULL,
                                         .samples = (uint32_t)samples,
                                         .has_bytes = welcome->train.element == NN_U8};
    return 0;
}

int learner_open(struct learner *learner, const struct node_config *config,
                 const struct message *welcome, const uint8_t *body, const struct pieces *setup)
{
    learner->engine.config = config;
    learner->ledger.run_id = welcome->run_id;
    if (read_run(learner, body, welcome->body_len, setup) < 0)
        return NN_EINVAL;
    choose_table_reading(learner, &config->offers->config);
    return check_rules(learner, config->offers);
}

/* Two runs that shuffled alike could end a round a few rows apart.  The order therefore depends on
 * the whole run, and on the rows, which the coordinator does not know. */
static uint64_t private_seed(const struct learner *learner)
{
    const uint64_t parts[] = {nn_hash64(learner->hash, strlen(learner->hash)),
                              learner->identities[BODY_TRAIN].order};

    return nn_hash64(parts, sizeof parts);
}

static struct replica_config replica_config_of(const struct learner *learner)
{
    const struct engine *engine = &learner->engine;
    struct replica_config config = {.purpose = REPLICA_ONLY_TRAINS_ROUNDS,
                                    .leaves = engine_leaves_config(engine),
                                    .device = engine->config->device_choice,
                                    .is_stopping = engine->config->is_stopping};

    /* local_round takes the steps, so the replica only computes the gradients of batches. */
    config.leaves.schedule.batch = schedule_gradient_max(&engine->schedule);
    config.leaves.schedule.workers = 0;
    if (has_ledger(learner) && !learner->settings.has_old_rules)
        config.leaves.seed = private_seed(learner);
    config.leaves.normalize.scale =
        loading_scale(engine->welcome.scale, nn_dataset_element(engine->train));
    return config;
}

/* For settings that a pooled run refuses at its start.  The error may quote the node's values, so
 * the coordinator gets only `refusal`. */
static int refuse_settings(struct learner *learner, const struct nn_error *error,
                           const char *refusal)
{
    refuse(learner, "%s; see the node's log", refusal);
    learner->error = *error;
    return NN_EINVAL;
}

/* The coordinator checks samples that are standardized. */
static int check_inputs(struct learner *learner)
{
    const struct nn_schema_settings settings = nn_schema_settings(learner->schema);
    const struct nn_normalize normalize = replica_config_of(learner).leaves.normalize;
    struct nn_error error;

    if (settings.standardizes || settings.is_robust ||
        input_check_scale(learner->engine.model, &normalize, learner->engine.train, &error) == 0)
        return 0;
    return refuse_settings(
        learner, &error,
        "data.normalize, or a first normalize layer, makes the node's inputs almost constant");
}

/* Such targets can be checked only after the statistics of all sites. */
static bool rescales_targets(const struct learner *learner)
{
    return nn_schema_scales_targets(learner->schema) || nn_schema_has_log_targets(learner->schema);
}

static int check_targets(struct learner *learner)
{
    const struct reachability_case run = {learner->engine.model, learner->schema,
                                          learner->engine.train, learner->settings.has_targets,
                                          learner->sources[BODY_TRAIN].arrays};
    struct nn_error error;

    if (!run.has_targets || reachability_check(&run, &error) == 0)
        return 0;
    return refuse_settings(learner, &error,
                           "the last layers of model.layers cannot reach the node's targets");
}

static size_t sum_count(const struct learner *learner, enum federated_task task)
{
    if (task == TASK_STATISTICS)
        return nn_schema_sum_count(learner->schema);
    if (task == TASK_HISTOGRAMS)
        return nn_schema_bucket_count(learner->schema);
    return task == TASK_CALIBRATE ? nn_log_factor_sum_count(nn_model_outputs(learner->engine.model))
                                  : 0;
}

int learner_read(struct learner *learner)
{
    const struct engine *engine = &learner->engine;

    learner->refusal =
        (struct nn_error){.text = "the node's files do not fit the run; see the node's log"};
    if (read_files(learner, engine->config->offers) < 0 || plan_rounds(learner) < 0 ||
        check_inputs(learner) < 0 || (!rescales_targets(learner) && check_targets(learner) < 0) ||
        read_group(learner, engine->config) < 0)
        return NN_EINVAL;
    size_t values_max = 0, sums_max = 0;

    for (enum federated_task task = TASK_STATISTICS; task <= TASK_CALIBRATE; task++) {
        const size_t values = learner_value_count(learner, task), sums = sum_count(learner, task);

        values_max = values > values_max ? values : values_max;
        sums_max = sums > sums_max ? sums : sums_max;
    }
    learner->result = calloc(1, federated_result_len(values_max));
    learner->sums = calloc(sums_max + 1, sizeof *learner->sums);
    learner->leaf_results =
        calloc(schedule_eval_leaves(engine->welcome.test.count) + 1, sizeof *learner->leaf_results);
    if (!learner->result || !learner->sums || !learner->leaf_results)
        return refuse(learner, "not enough memory for %zu parameters", engine->parameters);
    return 0;
}

static int fail_training_memory(struct learner *learner)
{
    return refuse(learner, "not enough memory to train %zu parameters", learner->engine.parameters);
}

static int open_replica(struct learner *learner, const struct replica_config *config)
{
    struct engine *engine = &learner->engine;

    if (replica_open(&engine->replica, config, &learner->error) < 0)
        return fail_training_memory(learner);
    learner->refusal = (struct nn_error){.text = "the node cannot use its device; see its log"};
    return replica_open_device(engine->replica, &learner->error);
}

/* The samples are not final before learner_preprocess, so this replica has none, and is not kept.
 */
int learner_check_device(struct learner *learner)
{
    struct replica_config config = replica_config_of(learner);

    if (!device_choice_is_named(config.device))
        return 0;
    config.leaves.train = config.leaves.test = NULL;
    const int err = open_replica(learner, &config);

    replica_free(learner->engine.replica);
    learner->engine.replica = NULL;
    return err;
}

void learner_close(struct learner *learner)
{
    local_round_close(&learner->local);
    engine_close(&learner->engine);
    nn_data_free(&learner->train);
    nn_data_free(&learner->test);
    nn_schema_free(learner->schema);
    nn_floats_free(learner->weights);
    free(learner->leaf_results);
    free(learner->sums);
    free(learner->result);
    memset(learner, 0, sizeof *learner);
}

size_t learner_value_count(const struct learner *learner, enum federated_task task)
{
    return task == TASK_TRAIN ? 2 * learner->engine.parameters
                              : sum_count(learner, task) * federated_digits_each(task);
}

int learner_check_constants(struct learner *learner, const struct pieces *constants)
{
    uint8_t digest[FEDERATED_DIGEST_LEN];

    federated_digest(constants->bytes, constants->received, digest);
    if (memcmp(digest, learner->settings.constants_digest, sizeof digest) == 0)
        return 0;
    return refuse(learner, "the coordinator sent other frozen tensors than it had announced");
}

int learner_check_weights(struct learner *learner, uint64_t rounds)
{
    if (rounds > learner->settings.start_round || has_start_weights(learner))
        return 0;
    return refuse(learner, "the coordinator sent other initial weights than it had announced");
}

int learner_check_group(struct learner *learner, const char *group)
{
    const struct federated_group names = {group, strlen(group)};
    const struct offer *offer = learner->offer;
    const uint32_t secure_min = learner->ready.secure_min;

    if (secure_min == 0)
        return 0;
    if (federated_group_size(names) < secure_min || !federated_group_has(names, offer->site))
        return refuse(learner, "the sum does not hold the node in a group of at least %u sites",
                      secure_min);
    if (offer->group[0] && strcmp(offer->group, group) != 0)
        return refuse(learner, "the node's data has been summed in a different group; the "
                               "difference of the two sums could reveal single sites");
    return 0;
}

int learner_keep_group(struct learner *learner, const char *group)
{
    struct offer *offer = learner->offer;

    if (learner->ready.secure_min == 0)
        return 0;
    if (has_ledger(learner) && ledger_record(&learner->ledger, offer, group) < 0)
        return fail_ledger(learner);
    text_format(offer->group, sizeof offer->group, "%s", group);
    return 0;
}

static void set_counters(struct learner *learner, const struct leaves_sum *sum)
{
    learner->result->counters[COUNTER_SAMPLES] = sum->samples;
    learner->result->counters[COUNTER_CORRECT] = sum->correct;
    federated_put_loss(learner->result, sum->loss);
}

static int put_sums(struct learner *learner, enum federated_task task)
{
    federated_put_sums(task, learner->sums, sum_count(learner, task), learner->result->values);
    set_counters(learner, &(struct leaves_sum){.samples = nn_site_count(&learner->train)});
    return 0;
}

int learner_measure(struct learner *learner)
{
    if (nn_data_sums(&learner->train, learner->schema, learner->sums) < 0)
        return refuse(learner, "not enough memory to standardize the samples");
    return put_sums(learner, TASK_STATISTICS);
}

int learner_count(struct learner *learner, const char *schema, size_t len)
{
    struct nn_schema *located = NULL;
    const bool is_counted =
        nn_schema_parse(&located, schema, len) == 0 &&
        nn_schema_bucket_count(located) == sum_count(learner, TASK_HISTOGRAMS) &&
        nn_data_histograms(&learner->train, located, learner->sums) == 0;

    nn_schema_free(located);
    if (!is_counted)
        return refuse(learner, "the coordinator's preprocessing is malformed");
    return put_sums(learner, TASK_HISTOGRAMS);
}

static int open_rounds(struct learner *learner)
{
    struct replica_config config = replica_config_of(learner);

    config.was_device_proved = true; /* by learner_check_device */
    if (!nn_normalize_ok(&config.leaves.normalize))
        return refuse(learner, "data.normalize gives values that are not finite");
    const int err = open_replica(learner, &config);

    if (err == 0 && local_round_open(&learner->local, learner->engine.replica) < 0)
        return fail_training_memory(learner);
    return err;
}

int learner_preprocess(struct learner *learner, const char *schema, size_t len)
{
    struct nn_data *sets[] = {[BODY_TRAIN] = &learner->train, [BODY_TEST] = &learner->test};
    struct nn_schema *fitted;
    int err = 0;

    if (nn_schema_parse(&fitted, schema, len) < 0)
        return refuse(learner, "the coordinator's preprocessing is malformed");
    for (size_t i = 0; err == 0 && i <= BODY_TEST && sets[i]->samples; i++)
        err = nn_data_finish(sets[i], fitted, &learner->sources[i], &learner->options,
                             &learner->error);
    nn_schema_free(learner->schema);
    learner->schema = fitted;
    if (err == 0 && rescales_targets(learner))
        err = check_targets(learner);
    return err < 0 ? err : open_rounds(learner);
}

static uint64_t round_steps(const struct learner *learner, const struct federated_plan *plan)
{
    const struct schedule largest = {.samples = plan->samples_max,
                                     .batch = learner->engine.welcome.batch,
                                     .drop_last = drops_last(learner, plan->samples_max)};

    return schedule_epoch_batches(&largest) * learner->settings.local_epochs;
}

int learner_train(struct learner *learner, const struct message *task,
                  const struct federated_plan *plan, const atomic_bool *cancelled)
{
    const struct local_round_work work = {
        .weights = learner->weights,
        .pass = schedule_work(&learner->engine.schedule, 0, 0),
        .passes = learner->settings.local_epochs,
        .steps = round_steps(learner, plan),
        .round = (uint64_t)task->fed_task.round * plan->parts + plan->part,
        .rounds = (uint64_t)learner->engine.welcome.epochs * plan->parts,
        .reshuffles = task->fed_task.reshuffles,
        .proximal = learner->settings.proximal,
        .restarts_optimizer = learner->settings.has_old_rules,
        .plan = *plan,
        .cancelled = cancelled};
    float *values = learner->result->values;
    struct leaves_sum sum;

    if (learner->has_norm_shift)
        return refuse(learner, FEDERATED_NORM_REFUSAL);
    const int err = plan->only_measures ? norm_shift_measure(&learner->local, &work, values, &sum)
                                        : local_round_train(&learner->local, &work, values, &sum);

    if (err < 0)
        return fail_training_memory(learner);
    if (!sum.finite)
        memset(values, 0, learner_value_count(learner, TASK_TRAIN) * sizeof *values);
    set_counters(learner, &(struct leaves_sum){.loss = sum.finite ? sum.loss : (double)NAN,
                                               .samples = sum.samples});
    return 0;
}

void learner_take_mean(struct learner *learner, const struct message *task,
                       const struct federated_plan *plan, const float *mean)
{
    if (plan->only_measures)
        learner->has_norm_shift |= norm_shift_is_large(
            &learner->local, plan, mean, task->fed_task.round == 0 && plan->part == 0);
    else
        local_round_correct(&learner->local, mean);
}

void learner_evaluate(struct learner *learner)
{
    struct leaves_sum sum = {.samples = learner->engine.welcome.test.count};
    const struct span all = {0, (uint32_t)schedule_eval_leaves(sum.samples)};

    replica_test(learner->engine.replica, &(struct test_work){.weights = learner->weights,
                                                              .span = all,
                                                              .results = learner->leaf_results});
    for (uint32_t i = 0; i < all.count; i++) {
        sum.loss += learner->leaf_results[i].loss;
        sum.correct += learner->leaf_results[i].correct;
    }
    set_counters(learner, &sum);
}

/* false: out of memory, or the samples cannot be read. */
static bool add_predictions(struct learner *learner, const struct nn_dataset *data,
                            bool is_held_out)
{
    const struct nn_model *model = learner->engine.model;
    const struct nn_normalize normalize = replica_config_of(learner).leaves.normalize;
    const size_t outputs = nn_model_outputs(model);
    const uint64_t count = nn_dataset_count(data);
    float *x = nn_floats(nn_model_inputs(model)), *targets = nn_floats(2 * outputs);
    struct nn_scratch *scratch = NULL;
    bool ok = x && targets && nn_scratch_open_inference(&scratch, model, 1) == 0;

    for (uint64_t id = 0; ok && id < count; id++) {
        ok = nn_dataset_gather(data, &normalize, &id, 1, x, NULL) == 0;
        nn_infer(scratch, learner->weights, &(struct nn_batch){.x = x, .count = 1});
        nn_dataset_gather_targets(data, &id, 1, targets);
        memcpy(targets + outputs, nn_outputs(scratch), outputs * sizeof *targets);
        nn_log_factor_add(learner->sums, learner->schema, is_held_out, targets, targets + outputs,
                          outputs);
    }
    nn_scratch_free(scratch);
    nn_floats_free(targets);
    nn_floats_free(x);
    return ok;
}

int learner_calibrate(struct learner *learner)
{
    const struct nn_dataset *held_out = learner->train.held_out;   /* --offer-test stays a test */
    const bool counts_held_out = held_out && learner->engine.test; /* they are not too few */
    const size_t count = sum_count(learner, TASK_CALIBRATE);

    memset(learner->sums, 0, count * sizeof *learner->sums);
    if (!add_predictions(learner, learner->engine.train, false) ||
        (counts_held_out && !add_predictions(learner, held_out, true)))
        return refuse(learner, "not enough memory to predict the node's samples");
    for (size_t i = 0; i < count; i++) {
        if (!isfinite(learner->sums[i]))
            return refuse(learner, "the model's predictions are not finite");
    }
    return put_sums(learner, TASK_CALIBRATE);
}
