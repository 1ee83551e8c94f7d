/* SPDX-License-Identifier: MIT */
#include <node/train/engine.h>

#include <cluster/util/budget.h>
#include <cluster/util/text.h>
#include <nn/tuning.h>
#include <node/train/mapped_sets.h>
#include <train/optimizers.h>

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Values of the leaves that all threads learn from at once: a coordinator's wish is not to take the
 * memory of this machine. */
enum { LEAVES_FLOATS_MAX = 1 << 28 };

void engine_close(struct engine *engine)
{
    supply_close(&engine->supplies[BODY_TRAIN]);
    supply_close(&engine->supplies[BODY_TEST]);
    replica_free(engine->replica);
    engine_drop_workers(engine);
    if (engine->model && engine->model != engine->config->loan.model)
        nn_model_free(engine->model);
    if (engine->train && engine->config->store)
        data_store_drop_mapped(engine->config->store);
    engine->train = engine->test = NULL;
    engine->replica = NULL;
    engine->model = NULL;
    engine->has_state = false;
}

struct leaves_config engine_leaves_config(const struct engine *engine)
{
    const struct body_welcome *welcome = &engine->welcome;

    return (struct leaves_config){.model = engine->model,
                                  .train = engine->train,
                                  .test = engine->test,
                                  .schedule = engine->schedule,
                                  .normalize = {welcome->scale, welcome->mean, welcome->deviation},
                                  .augment = welcome->augment,
                                  .optim = optimizer_of(&welcome->optim, &engine->schedule),
                                  .seed = welcome->seed,
                                  .threads = engine->budget.threads,
                                  .tunes_threads = engine->config->tunes_threads};
}

static int open_replica(struct engine *engine, struct nn_error *error)
{
    const struct body_welcome *welcome = &engine->welcome;
    const struct leaves_config leaves = engine_leaves_config(engine);
    const struct replica_config config = {
        .leaves = leaves,
        .update = welcome->rounds.workers > 0 || strategy_only_averages(&welcome->strategy)
                      ? optimizer_outer(&welcome->strategy, welcome->rounds.outer_momentum)
                      : leaves.optim,
        .keeps_best = welcome->keeps_best,
        .device = engine->config->device_choice,
        .is_stopping = engine->config->is_stopping,
    };
    const int err = replica_open(&engine->replica, &config, error);

    if (err < 0)
        return err;
    engine->state_floats =
        engine->parameters * (1 + nn_optim_vectors(&config.update) + config.keeps_best);
    /* Most runs start from these weights, which then need not be sent. */
    replica_init_weights(engine->replica);
    engine_set_state(engine, 0, replica_hash(engine->replica), &(struct scores){.stale = 0});
    return 0;
}

static int find_data(struct engine *engine, struct nn_error *error)
{
    const struct node_config *config = engine->config;
    const uint32_t classes = (uint32_t)nn_model_outputs(engine->model);
    const struct body_welcome *welcome = &engine->welcome;

    mapped_sets_load(config->store, welcome, engine->model, config->data_dir);
    int err = data_find(config->store, &welcome->train, config->data_dir, classes, &engine->train);

    if (err == 0 && welcome->test.count > 0)
        err = data_find(config->store, &welcome->test, config->data_dir, classes, &engine->test);
    if (err < 0) {
        const char *advice = "; with a copy of the data files in --data DIR, they are mapped";

        text_format(error->text, sizeof error->text, "not enough memory for the samples%s",
                    welcome->mapping.is_mapped ? advice : "");
    }
    return err;
}

static bool augment_fits(const struct body_augment *augment, size_t inputs)
{
    uint64_t pixels = (uint64_t)augment->height * augment->width;

    return augment->channels == 0 ||
           (pixels > 0 && pixels <= inputs && augment->channels * pixels == inputs);
}

static bool answers_fit(const struct nn_model *model, const struct body_set *set)
{
    return set->targets == 0 ||
           (set->targets == nn_model_outputs(model) && nn_model_loss(model) != NN_CROSS_ENTROPY);
}

__attribute__((format(printf, 2, 3))) static int invalid(struct nn_error *error, const char *format,
                                                         ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(error->text, sizeof error->text, format, args);
    va_end(args);
    return NN_EINVAL;
}

/* Packed samples are never larger than their values as floats. */
static bool size_fits(const struct body_set *set, size_t inputs)
{
    const size_t bytes = nn_sample_bytes(inputs, set->element, set->targets);

    return set->element == NN_PACKED ? set->inputs == inputs && set->sample_bytes <= bytes
                                     : set->sample_bytes == bytes;
}

static int check_samples(const struct body_welcome *welcome, const struct nn_model *model,
                         struct nn_error *error)
{
    const struct nn_normalize normalize = {welcome->scale, welcome->mean, welcome->deviation};
    const struct body_set *train = &welcome->train, *test = &welcome->test;
    const struct body_augment *augment = &welcome->augment;
    const size_t inputs = nn_model_inputs(model);

    if (!nn_normalize_ok(&normalize)) {
        return invalid(
            error,
            "data.normalize (scale %g, mean %g, deviation %g) gives values that are not finite",
            welcome->scale, welcome->mean, welcome->deviation);
    }
    if (!answers_fit(model, train)) {
        return invalid(error,
                       "samples have %u targets; expected labels, or %zu targets with a loss other "
                       "than cross_entropy",
                       train->targets, nn_model_outputs(model));
    }
    const size_t bytes = nn_sample_bytes(inputs, train->element, train->targets);
    if (!size_fits(train, inputs))
        return invalid(error, "a sample has %u bytes; the model expects %zu", train->sample_bytes,
                       bytes);
    if (test->count > 0 && (!size_fits(test, inputs) || test->element != train->element ||
                            test->targets != train->targets)) {
        return invalid(error,
                       "test samples (%u bytes, %u targets) must have the size and element type of "
                       "training samples (%zu bytes, %u targets)",
                       test->sample_bytes, test->targets, bytes, train->targets);
    }
    if (!augment_fits(augment, inputs))
        return invalid(error, "data.augment expects %u x %u x %u images; a sample has %zu values",
                       augment->channels, augment->height, augment->width, inputs);
    return 0;
}

/* What the coordinator says must fit together before anything relies on it. */
static int check(const struct engine *engine, struct nn_error *error)
{
    const struct body_welcome *welcome = &engine->welcome;
    const uint64_t floats = (uint64_t)welcome->leaf * nn_model_inputs(engine->model);

    if (welcome->parameters != engine->parameters)
        return invalid(
            error, "the model has %zu parameters on this node but %" PRIu64 " on the coordinator",
            engine->parameters, welcome->parameters);
    if (welcome->train.count == 0)
        return invalid(error, "the training set has no samples");
    if (welcome->eval_leaf != SCHEDULE_EVAL_LEAF)
        return invalid(error, "the evaluation leaf size is %u; expected %d", welcome->eval_leaf,
                       SCHEDULE_EVAL_LEAF);
    const uint64_t leaves[] = {schedule_leaves_max(&engine->schedule),
                               schedule_pieces_max(&engine->schedule),
                               schedule_eval_leaves(welcome->test.count)};
    for (size_t i = 0; i < sizeof leaves / sizeof *leaves; i++)
        if (leaves[i] > TREE_LEAVES_MAX)
            return invalid(error, "a step has %" PRIu64 " leaves; the maximum is %d", leaves[i],
                           TREE_LEAVES_MAX);
    if (welcome->leaf > SCHEDULE_LEAF_MAX)
        return invalid(error, "train.leaf is %u; the maximum is %d", welcome->leaf,
                       SCHEDULE_LEAF_MAX);
    if (floats > LEAVES_FLOATS_MAX) {
        return invalid(
            error, "input buffers need %" PRIu64 " bytes; the maximum is 1 GiB (reduce train.leaf)",
            floats * sizeof(float));
    }
    return check_samples(welcome, engine->model, error);
}

static uint32_t leaf_max(const struct engine *engine)
{
    return schedule_leaf_max(&engine->schedule, engine->welcome.test.count);
}

/* The lower bound counts the weights, the gradient, the optimizer's state and one leaf. */
static struct demand demand_of(const struct engine *engine)
{
    const struct body_welcome *welcome = &engine->welcome;
    const struct leaves_config leaves = engine_leaves_config(engine);
    const double vectors = 2.0 + nn_optim_vectors(&leaves.optim) + welcome->keeps_best;
    const double leaf_len =
        (double)nn_model_cost(engine->model, leaf_max(engine), false).arena_bytes;
    struct demand demand = replica_demand(&leaves, welcome->test.count);

    demand.threads = engine->config->worker.threads;
    demand.fixed_len = vectors * sizeof(float) * (double)engine->parameters;
    if (!engine->config->loan.model)
        demand.fixed_len += (double)welcome->tuning.constants_len;
    demand.least_len += demand.fixed_len;
    /* A whole test leaf must fit the memory, although it is mapped only in slices. */
    demand.more_memory_len = demand.fixed_len + leaf_len - demand.least_len;
    return demand;
}

static int no_memory(const struct engine *engine, double needed_len, struct nn_error *error)
{
    const struct machine_limits machine = machine_here();

    text_format(
        error->text, sizeof error->text,
        "not enough memory: %zu parameters and leaves of %u samples need at least %.0f bytes%s",
        engine->parameters, leaf_max(engine), needed_len,
        engine->budget.limit == BUDGET_MEMORY ? "" : budget_hint(&machine));
    return NN_ENOMEM;
}

static int set_budget(struct engine *engine, struct nn_error *error)
{
    const struct machine_limits machine = machine_here();
    const struct demand demand = demand_of(engine);

    engine->budget = budget_for(&machine, &demand);
    return engine->budget.threads > 0 ? 0 : no_memory(engine, engine->budget.needed_len, error);
}

int engine_check(struct engine *engine, struct nn_error *error)
{
    const struct body_welcome *welcome = &engine->welcome;

    engine->parameters = nn_model_parameters(engine->model);
    int err = check(engine, error);
    if (err == 0)
        err = set_budget(engine, error);
    if (err < 0)
        return err;
    if (nn_fingerprint(engine->model, welcome->seed, welcome->leaf, &engine->fingerprint) < 0)
        return no_memory(engine, demand_of(engine).least_len, error);
    return 0;
}

int engine_open_model(struct engine *engine, struct nn_error *error)
{
    const struct body_welcome *welcome = &engine->welcome;
    struct nn_tuning tuning = {.weighs_classes = welcome->tuning.weighs_classes};
    int err = nn_model_open(&engine->model, welcome->model, welcome->model_len, error);

    static_assert(sizeof tuning.frozen == sizeof welcome->tuning.frozen, "a bit for each layer");
    memcpy(tuning.frozen, welcome->tuning.frozen, sizeof tuning.frozen);
    if (err == 0)
        err = nn_model_tune(&engine->model, &tuning, error);
    if (err < 0)
        return err;
    const size_t len = nn_model_constants(engine->model) * sizeof(float);

    if (len != welcome->tuning.constants_len) {
        return invalid(error,
                       "the model's constants have %zu bytes on this node but %" PRIu64
                       " on the coordinator",
                       len, welcome->tuning.constants_len);
    }
    return 0;
}

static int load(struct engine *engine, struct nn_error *error)
{
    int err = engine_open_model(engine, error);

    if (err == 0)
        err = engine_check(engine, error);
    return err < 0 ? err : find_data(engine, error);
}

static int build(struct engine *engine, const uint8_t *body, size_t len, struct nn_error *error)
{
    const struct body_welcome *welcome = &engine->welcome;

    engine_close(engine);
    if (!body_welcome_decode(&engine->welcome, body, len))
        return invalid(error, "the coordinator's description of the run is malformed");
    engine->schedule = (struct schedule){.samples = welcome->train.count,
                                         .batch = welcome->batch,
                                         .leaf = welcome->leaf,
                                         .epochs = welcome->epochs,
                                         .drop_last = welcome->drop_last,
                                         .workers = welcome->rounds.workers,
                                         .sync_every = welcome->rounds.sync_every};
    engine->model = engine->config->loan.model;
    engine->train = engine->config->loan.train;
    engine->test = engine->config->loan.test;
    engine->parameters = welcome->parameters;
    const int err = engine->model ? set_budget(engine, error) : load(engine, error);
    return err < 0 ? err : open_replica(engine, error);
}

/* The hash of WELCOME without the files' paths, which `resume` may change; 0: it is malformed. */
static uint64_t identity_of(const uint8_t *body, size_t len)
{
    struct body_welcome welcome;
    uint8_t bytes[BODY_MAX];

    if (!body_welcome_decode(&welcome, body, len))
        return 0;
    welcome.train.images[0] = welcome.train.labels[0] = '\0';
    welcome.test.images[0] = welcome.test.labels[0] = '\0';
    welcome.mapping = (struct body_mapping){.is_mapped = false}; /* the digests cover it */
    return nn_hash64(bytes, body_welcome_encode(&welcome, bytes));
}

int engine_prepare(struct engine *engine, const struct message *head, const uint8_t *body,
                   struct nn_error *error)
{
    const uint64_t hash = identity_of(body, head->body_len);
    const bool continues =
        hash == engine->welcome_hash &&
        (head->run_id == engine->run_id || head->welcome.purpose == PURPOSE_RESUMED);
    int err = 0;

    if (!continues || !engine->replica || engine->diverged)
        err = build(engine, body, head->body_len, error);
    for (uint32_t set = BODY_TRAIN; err == 0 && set <= BODY_TEST; set++)
        err = supply_open(&engine->supplies[set], set == BODY_TEST ? engine->test : engine->train,
                          set, nn_model_outputs(engine->model));
    engine->welcome_hash = hash;
    engine->run_id = head->run_id;
    if (err < 0)
        engine_close(engine);
    return err;
}

void engine_set_state(struct engine *engine, uint64_t step, uint64_t hash,
                      const struct scores *scores)
{
    engine->has_state = true;
    engine->diverged = false;
    engine->step = engine->loaded = step;
    engine->scores = *scores;
    engine_report(engine, step)->hash = hash;
}

struct worker_layout engine_worker_layout(const struct engine *engine, uint32_t workers)
{
    const struct nn_optim *inner = &replica_settings(engine->replica)->optim;

    return strategy_worker_layout(&engine->welcome.strategy, workers, engine->parameters,
                                  nn_optim_vectors(inner));
}

bool engine_open_workers(struct engine *engine, struct span span, uint64_t workers)
{
    engine_drop_workers(engine);
    if (span.count == 0)
        return true;
    if (workers > STRATEGY_WORKERS_MAX || (uint64_t)span.first + span.count > workers)
        return false;
    const struct worker_layout layout = engine_worker_layout(engine, (uint32_t)workers);
    float *floats = layout.floats > 0 ? calloc(span.count * layout.floats, sizeof *floats) : NULL;

    if (floats)
        engine->workers = (struct worker_set){span, (uint32_t)workers, layout.floats, floats};
    return floats != NULL;
}

void engine_drop_workers(struct engine *engine)
{
    free(engine->workers.floats);
    engine->workers = (struct worker_set){.floats = NULL};
}

bool engine_holds(const struct engine *engine, uint64_t step)
{
    return engine->has_state && engine->step == step;
}

void engine_keep_best(const struct engine *engine)
{
    if (engine->welcome.keeps_best && engine->scores.best.step == engine->step)
        replica_keep_best(engine->replica);
}

static void tell(struct uplink *uplink, bool is_warning, const char *text)
{
    uint8_t body[BODY_REFUSE_MAX];

    actions_event(uplink->out, is_warning ? EVENT_WARNING_TEXT : EVENT_NOTE, "%s", text);
    uplink_send_copy(uplink, (struct message){.kind = MSG_NOTICE, .notice.is_warning = is_warning},
                     body, body_refuse_encode(text, body));
}

void engine_note_opening(const struct engine *engine, struct uplink *uplink)
{
    char text[DEVICE_OPENING_TEXT_MAX];

    if (!engine->replica && device_choice_is_named(engine->config->device_choice))
        tell(uplink, false, device_choice_opening_text(engine->config->device_choice, text));
}

void engine_note_device(const struct engine *engine, struct uplink *uplink)
{
    const struct device_report report =
        engine->replica ? replica_report(engine->replica) : (struct device_report){.name = ""};
    struct card_usage *card = &uplink->meter.card;
    const struct device_notice *notice;

    /* Between two connections the notices wait, so that the coordinator gets each. */
    while (engine->replica && uplink->id != 0 && (notice = replica_next_notice(engine->replica)))
        tell(uplink, notice->is_warning, notice->text);
    *card = (struct card_usage){
        .used_len = report.used_len, .memory_len = report.memory_len, .busy_ns = report.busy_ns};
    text_format(card->name, sizeof card->name, "%s", report.name);
}

/* Each virtual worker is a series of its own, so rounds have no fixed cost. */
struct card_costs engine_card_costs(const struct engine *engine)
{
    const struct device_report report = replica_report(engine->replica);
    const struct device_costs *costs = &report.costs;

    if (!report.name[0])
        return (struct card_costs){.leaf_ns = 0};
    if (engine->schedule.workers == 0)
        return (struct card_costs){costs->fixed_ns, costs->leaf_ns + 1, costs->step_ns};
    const uint64_t steps = schedule_work(&engine->schedule, 0, 0).steps;

    return (struct card_costs){.leaf_ns = costs->series_ns + steps * costs->step_ns + 1};
}

void engine_send_reports(struct engine *engine, struct uplink *uplink, uint64_t first)
{
    const struct message head = {
        .kind = MSG_REPORT,
        .report = {.first_step = first, .step_count = (uint32_t)(engine->step - first)}};
    const size_t len = (size_t)head.report.step_count * STEP_REPORT_BYTES;

    assert(engine_remembers(engine, first));
    struct wire_cursor w =
        wire_writer(actions_new_body(uplink->out, uplink_send(uplink, head), len), len);

    for (uint32_t i = 0; w.start && i < head.report.step_count; i++)
        wire_step_report(&w, engine_report(engine, first + i + 1));
}

struct step_report *engine_report(struct engine *engine, uint64_t steps)
{
    return &engine->history[steps % (TRAINING_RUN_MAX + 1)];
}

bool engine_remembers(const struct engine *engine, uint64_t steps)
{
    return engine->has_state && steps >= engine->loaded && steps <= engine->step &&
           engine->step - steps <= TRAINING_RUN_MAX;
}
