/* SPDX-License-Identifier: MIT */
#include <coordinator/run/setup.h>

#include <cluster/collective/tree.h>
#include <cluster/util/text.h>
#include <coordinator/train/coord.h>
#include <train/optimizers.h>

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static const char samples_option[] = "--samples"; /* in the place of a key */

int setup_fail(struct setup *setup, const char *key, const char *text)
{
    const char *set = config_set_of(setup->sets, setup->sets_count, key);

    if (strcmp(key, samples_option) == 0)
        text_format(setup->why, sizeof setup->why, "%s %s", key, text);
    else if (set)
        text_format(setup->why, sizeof setup->why, "--set %.200s: %s: %s", set, key, text);
    else
        text_format(setup->why, sizeof setup->why, "%s:%u: %s: %s", setup->path,
                    config_line(setup->path, key), key, text);
    return EXIT_USAGE;
}

/* What nn found wrong in a model. */
static int fail_model(struct setup *setup, const struct nn_error *error)
{
    char key[128];

    text_format(key, sizeof key, "model%s%s", error->key[0] ? "." : "", error->key);
    return setup_fail(setup, key, error->text);
}

/* Of numbers that are no probabilities the binary cross entropy has no least. */
static int check_binary(struct setup *setup, const char *key, const struct nn_dataset *data)
{
    const uint32_t count = nn_dataset_targets(data);
    float *targets = nn_floats(count);
    char text[256];
    int code = 0;

    if (!targets)
        return setup_fail(setup, key, "not enough memory for the targets");
    for (uint64_t id = 0; code == 0 && id < nn_dataset_count(data); id++) {
        nn_dataset_gather_targets(data, &id, 1, targets);
        for (uint32_t i = 0; code == 0 && i < count; i++) {
            if (targets[i] >= 0.0f && targets[i] <= 1.0f)
                continue;
            text_format(text, sizeof text,
                        "target %" PRIu32 " of sample %" PRIu64
                        " is %g (allowed: from 0, no, to 1, yes, with the loss bce)",
                        i, id, (double)targets[i]);
            code = setup_fail(setup, key, text);
        }
    }
    nn_floats_free(targets);
    return code;
}

/* Do the first of these sizes multiply to so many values? */
static bool ends_at(const size_t *sizes, uint32_t rank, size_t values)
{
    size_t product = 1;

    for (uint32_t i = 0; i < rank && product < values; i++)
        product *= sizes[i];
    return product == values;
}

/* Does one shape only part what the other one has in one piece?  [3, 32, 32] and [3072] are the
 * same values in the same order, and so are [28, 28] and [1, 28, 28]. */
static bool parts(const size_t *fine, uint32_t fine_rank, const size_t *coarse, uint32_t rank)
{
    size_t product = 1;

    for (uint32_t i = 0; i < rank; i++) {
        product *= coarse[i];
        if (!ends_at(fine, fine_rank, product))
            return false;
    }
    return true;
}

/* Images whose colours come last have the right number of values, all at wrong places. */
static int check_shape(struct setup *setup, const char *key, const struct config_files *files,
                       const struct nn_dataset *data)
{
    const char *path = config_samples(files);
    const struct nn_shape input = nn_model_shape(setup->model);
    const size_t wanted[] = {input.channels, input.height, input.width};
    const size_t *sizes;
    const uint32_t rank = nn_dataset_shape(data, &sizes);
    char text[512];

    if (nn_dataset_inputs(data) != nn_model_inputs(setup->model)) {
        text_format(text, sizeof text, "%s: a sample has %zu values, model.input %zu", path,
                    nn_dataset_inputs(data), nn_model_inputs(setup->model));
        if (config_columns(files)[0])
            text_append(text, sizeof text, "; they are all columns but '%s'",
                        config_columns(files));
        return setup_fail(setup, key, text);
    }
    if (parts(wanted, 3, sizes, rank) || parts(sizes, rank, wanted, 3))
        return 0;
    text_format(text, sizeof text, "%s: a sample is [", path);
    for (uint32_t i = 0; i < rank; i++)
        text_append(text, sizeof text, "%s%zu", i > 0 ? ", " : "", sizes[i]);
    text_append(text, sizeof text, "], model.input [%zu, %zu, %zu]: channels, height, width",
                wanted[0], wanted[1], wanted[2]);
    if (rank == 3 && sizes[2] == wanted[0])
        text_append(text, sizeof text, "; numpy's transpose(0, 3, 1, 2) puts the channels first");
    return setup_fail(setup, key, text);
}

static int open_set(struct setup *setup, const char *key, const struct config_files *files,
                    uint64_t limit, struct nn_dataset **out)
{
    uint32_t outputs = (uint32_t)nn_model_outputs(setup->model);
    struct nn_error error = {.key = ""};
    int err;

    if (files->target[0])
        err =
            nn_dataset_read_table_targets(out, files->table, files->target, limit, outputs, &error);
    else if (files->table[0])
        err = nn_dataset_read_table(out, files->table, files->label[0] ? files->label : NULL, limit,
                                    outputs, &error);
    else if (files->targets[0])
        err = nn_dataset_read_targets(out, files->images, files->targets, limit, outputs, &error);
    else
        err = nn_dataset_read(out, files->images, files->labels[0] ? files->labels : NULL, limit,
                              outputs, &error);
    if (err == NN_ENOMEM)
        return setup_fail(setup, key, "not enough memory for the samples");
    if (err < 0)
        return setup_fail(setup, key, error.text);
    err = check_shape(setup, key, files, *out);
    if (err != 0)
        return err;
    if (nn_dataset_targets(*out) > 0 && nn_model_loss(setup->model) == NN_BCE)
        return check_binary(setup, key, *out);
    return 0;
}

/* Leaves setup->test NULL when there is none, or nothing in it. */
static int open_test(struct setup *setup, const char *key)
{
    const struct config_data *data = &setup->config.data;
    int code;

    if (!config_samples(&data->test)[0])
        return 0;
    code = open_set(setup, key, &data->test, data->test_limit, &setup->test);
    if (code != 0)
        return code;
    if (schedule_eval_leaves(nn_dataset_count(setup->test)) > TREE_LEAVES_MAX)
        return setup_fail(setup, "data.test", "more than a million samples: set data.test_limit");
    if (nn_dataset_count(setup->test) > 0)
        return 0;
    nn_dataset_free(setup->test);
    setup->test = NULL;
    if (strcmp(setup->config.train.stop_metric, "none") != 0)
        return setup_fail(setup, "data.test", "no samples, and train.stop goes by them");
    return 0;
}

static int take_normalize(struct setup *setup, enum nn_element element)
{
    struct config_data *data = &setup->config.data;

    if (data->scale <= 0)
        data->scale = element == NN_U8 ? 1.0 / 255 : 1;
    setup->normalize = (struct nn_normalize){data->scale, data->mean, data->deviation};
    if (!nn_normalize_ok(&setup->normalize))
        return setup_fail(setup, "data.normalize", "the samples would not be finite (f32)");
    return 0;
}

static int open_data(struct setup *setup)
{
    const struct config_data *data = &setup->config.data;
    int code = open_set(setup, "data.train", &data->train, data->train_limit, &setup->train);

    if (code == 0)
        code = open_test(setup, "data.test");
    if (code != 0)
        return code;
    if (nn_dataset_count(setup->train) == 0)
        return setup_fail(setup, "data.train", "no samples");
    if (setup->test && nn_dataset_element(setup->test) != nn_dataset_element(setup->train))
        return setup_fail(setup, "data.test",
                          "its samples are bytes and those of data.train floats, or "
                          "the other way round");
    return take_normalize(setup, nn_dataset_element(setup->train));
}

static int plan_steps(struct setup *setup)
{
    const struct config_train *train = &setup->config.train;
    uint32_t most;
    char text[256];

    setup->schedule = (struct schedule){.samples = nn_dataset_count(setup->train),
                                        .batch = train->batch,
                                        .leaf = train->leaf,
                                        .epochs = train->epochs,
                                        .drop_last = train->drop_last,
                                        .workers = train->workers,
                                        .sync_every = train->sync_every};
    most = schedule_gradient_max(&setup->schedule);
    if (setup->schedule.leaf > most)
        setup->schedule.leaf = most;
    if (schedule_pieces_max(&setup->schedule) > TREE_LEAVES_MAX) {
        text_format(text, sizeof text,
                    "%" PRIu32 " makes more than %d leaves of a batch of %" PRIu32 ": take at "
                    "least %" PRIu32,
                    setup->schedule.leaf, TREE_LEAVES_MAX, train->batch,
                    train->batch / TREE_LEAVES_MAX + 1);
        return setup_fail(setup, "train.leaf", text);
    }
    if (schedule_steps(&setup->schedule) == 0) {
        text_format(text, sizeof text,
                    "%" PRIu32 " is more than the %" PRIu64
                    " samples, and train.drop_last leaves nothing to do",
                    train->batch, setup->schedule.samples);
        return setup_fail(setup, "train.batch", text);
    }
    return 0;
}

static struct body_optim describe_optim(const struct setup *setup)
{
    const struct config_train *train = &setup->config.train;
    const int kind = config_choice(CONFIG_OPTIMIZERS, train->optimizer);
    const int rate = config_choice(CONFIG_SCHEDULES, train->schedule);

    assert(kind >= 0);
    assert(rate >= 0);
    return (struct body_optim){.optimizer = (uint8_t)kind,
                               .rate = (uint8_t)rate,
                               .lr = train->lr,
                               .momentum = train->momentum,
                               .beta1 = train->beta1,
                               .beta2 = train->beta2,
                               .epsilon = train->epsilon,
                               .weight_decay = train->weight_decay,
                               .clip = train->clip,
                               .warmup = train->warmup,
                               .rate_every =
                                   schedule_epoch_batches(&setup->schedule) * train->step_epochs,
                               .rate_factor = train->step_factor};
}

static struct best_config stop_of(const struct config_train *train)
{
    const int metric = config_choice(CONFIG_METRICS, train->stop_metric);

    assert(metric >= 0);
    return (struct best_config){.metric = (enum best_metric)metric,
                                .patience = train->stop_patience,
                                .min_delta = train->stop_min_delta};
}

/* Losses and metrics that want labels. */
static int check_answers(struct setup *setup)
{
    const struct config_files *train = &setup->config.data.train;
    const enum nn_loss_kind loss = nn_model_loss(setup->model);
    const bool has_targets = config_has_targets(train);

    setup->has_accuracy = !has_targets || loss == NN_BCE;
    if (has_targets && loss == NN_CROSS_ENTROPY)
        return setup_fail(
            setup, train->target[0] ? "data.train.target" : "data.train.targets",
            "the loss cross_entropy learns labels (allowed: with mse, huber and bce)");
    if (!setup->has_accuracy && strcmp(setup->config.train.stop_metric, "test_accuracy") == 0)
        return setup_fail(setup, "train.stop.metric",
                          "numbers are never right or wrong, only near (allowed: none, test_loss)");
    return 0;
}

int setup_model(struct setup *setup, const char *path, const char *const *sets, size_t sets_count,
                const char *needed)
{
    struct nn_error error = {.key = ""};

    memset(setup, 0, sizeof *setup);
    setup->path = path;
    setup->sets = sets;
    setup->sets_count = sets_count;
    if (config_read(&setup->config, path, sets, sets_count, needed, setup->why) < 0)
        return EXIT_USAGE;
    nn_thread_init();
    if (nn_model_open(&setup->model, setup->config.model, setup->config.model_len, &error) < 0)
        return fail_model(setup, &error);
    return check_answers(setup);
}

int setup_test(struct setup *setup, const char *path, const char *const *sets, size_t sets_count,
               const char *samples)
{
    int code = setup_model(setup, path, sets, sets_count, samples ? NULL : "data.test.");

    if (code == 0 && samples) {
        struct config_files *files = &setup->config.data.test;
        const bool is_table = strstr(samples, ".csv") || strstr(samples, ".tsv");

        *files = (struct config_files){.images = ""};
        text_format(is_table ? files->table : files->images, CONFIG_PATH_MAX, "%s", samples);
    }
    if (code == 0)
        code = open_test(setup, samples ? samples_option : "data.test");
    if (code != 0)
        return code;
    if (!setup->test)
        return setup_fail(setup, "data.test", "eval needs test data");
    setup->schedule = (struct schedule){.samples = 1, .batch = 1, .leaf = 1, .epochs = 1};
    return take_normalize(setup, nn_dataset_element(setup->test));
}

int setup_open(struct setup *setup, const char *path, const char *const *sets, size_t sets_count)
{
    int code = setup_model(setup, path, sets, sets_count, "data.");

    if (code == 0)
        code = open_data(setup);
    if (code == 0)
        code = plan_steps(setup);
    if (code != 0)
        return code;
    const struct body_optim optim = describe_optim(setup);

    setup->optim = setup->schedule.workers > 0 ? optimizer_outer(setup->config.train.outer_momentum)
                                               : optimizer_of(&optim, &setup->schedule);
    setup->stop = stop_of(&setup->config.train);
    return 0;
}

void setup_close(struct setup *setup)
{
    nn_dataset_free(setup->train);
    nn_dataset_free(setup->test);
    nn_model_free(setup->model);
    config_free(&setup->config);
    free(setup->welcome);
    setup->train = setup->test = NULL;
    setup->model = NULL;
    setup->welcome = NULL;
}

static void describe_set(struct body_set *out, const struct nn_dataset *data,
                         const struct config_files *files)
{
    struct nn_digest digest = nn_dataset_digest(data);

    memcpy(out->digest, digest.bytes, sizeof out->digest);
    out->count = nn_dataset_count(data);
    out->sample_bytes = (uint32_t)nn_dataset_sample_bytes(data);
    out->element = (uint8_t)nn_dataset_element(data);
    out->targets = nn_dataset_targets(data);
    text_format(out->images, sizeof out->images, "%s", config_samples(files));
    text_format(out->labels, sizeof out->labels, "%s", config_answers(files));
    text_format(out->column, sizeof out->column, "%s", config_columns(files));
}

int setup_welcome(struct setup *setup, bool in_process)
{
    const struct config_train *train = &setup->config.train;
    struct body_welcome welcome = {
        .parameters = nn_model_parameters(setup->model),
        .seed = train->seed,
        .epochs = train->epochs,
        .batch = train->batch,
        .leaf = setup->schedule.leaf,
        .eval_leaf = SCHEDULE_EVAL_LEAF,
        .drop_last = train->drop_last,
        .scale = setup->normalize.scale,
        .mean = setup->normalize.mean,
        .deviation = setup->normalize.deviation,
        .augment = setup->config.data.augment,
        .model = setup->config.model,
        .model_len = in_process ? 0 : (uint32_t)setup->config.model_len,
        .optim = describe_optim(setup),
        .rounds = {train->workers, train->sync_every, train->outer_momentum},
        .keeps_best = setup->stop.metric != BEST_NONE,
    };

    if (!in_process && setup->config.model_len > BODY_MODEL_MAX)
        return setup_fail(setup, "model",
                          "a description longer than 48 KiB cannot be sent to nodes");
    describe_set(&welcome.train, setup->train, &setup->config.data.train);
    if (setup->test)
        describe_set(&welcome.test, setup->test, &setup->config.data.test);
    setup->welcome = malloc(BODY_MAX);
    if (!setup->welcome) {
        text_format(setup->why, sizeof setup->why, "not enough memory for messages");
        return EXIT_OTHER;
    }
    setup->welcome_len = body_welcome_encode(&welcome, setup->welcome);
    return 0;
}
