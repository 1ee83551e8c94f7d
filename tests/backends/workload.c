/* SPDX-License-Identifier: MIT */
#include "workload.h"

#include "graphs.h"
#include "must.h"
#include "networks.h"
#include "nn/src/dataset/packed.h"
#include "nn/src/model/model.h"

#include <nn/tuning.h>

#include <inttypes.h>
#include <math.h>
#include <string.h>

/* The most arithmetic that a gradient of a random graph, or its training, is meant to take. */
static const double flops_max[LISTS] = {[LIST_SMALL] = 6e6, [LIST_LARGE] = 2e9};

enum { MANY_STEPS = 43 };

static_assert((int)MANY_STEPS <= (int)WORKLOAD_STEPS_MAX, "a workload holds them");

/* ---------- the model ---------- */

static void tune(struct workload *w, struct random *random, uint64_t seed)
{
    const uint32_t head = nn_model_head(w->model);
    struct nn_tuning tuning = {.weighs_classes = random_one_in(random, 3)};
    const bool freezes = random_one_in(random, 4);
    const bool trains_only_head = !freezes && seed % 16 == 5;
    const uint32_t trained = random_one_in(random, 2) ? head : model_layer_of(w->model, 0);
    struct nn_error error;

    for (uint32_t i = 0; freezes && i <= head; i++) {
        if (i != trained && random_one_in(random, 2))
            tuning.frozen[i / 8] |= (uint8_t)(1u << i % 8);
    }
    for (uint32_t i = 0; trains_only_head && i < head; i++)
        tuning.frozen[i / 8] |= (uint8_t)(1u << i % 8);
    must(nn_model_tune(&w->model, &tuning, &error));
}

static void draw_model(struct workload *w, struct random *random,
                       const struct workload_options *options)
{
    const struct graph_options graph_options = {
        .family = (enum graph_family)(options->seed % GRAPH_FAMILIES),
        .is_large = options->list == LIST_LARGE,
        .kinds = options->kinds,
        .may_round = options->may_round};
    struct drawn_graph graph;
    struct nn_error error;

    graph_draw(&graph, random, &graph_options);
    if (nn_model_build(&w->model, &graph.description, &error) < 0) {
        fprintf(stderr, "seed %" PRIu64 ": %s: %s\n", options->seed, error.key, error.text);
        abort();
    }
    tune(w, random, options->seed);
}

/* The usual start, but biases, norms and running statistics are not all alike. */
static void draw_weights(struct workload *w, struct random *random)
{
    const struct nn_model *whole = nn_model_whole(w->model);
    float *vector = must_floats(nn_model_parameters(whole));

    nn_model_init(whole, random_word(random), vector);
    for (uint32_t t = 0; t < nn_model_tensors(whole); t++) {
        const struct nn_tensor tensor = nn_model_tensor(whole, t);

        for (size_t i = 0; tensor.rank % 2 == 1 && i < tensor.count; i++)
            vector[tensor.offset + i] += 0.3f * random_float(random);
    }
    w->weights = must_floats(nn_model_parameters(w->model));
    w->constants = must_floats(nn_model_constants(w->model));
    nn_model_split(w->model, vector, w->weights, w->constants);
    for (size_t i = nn_model_frozen(w->model); i < nn_model_constants(w->model); i++)
        w->constants[i] = 1.0f + 0.7f * random_float(random);
    nn_model_use_constants(w->model, w->constants);
    nn_floats_free(vector);
}

/* ---------- sizes ---------- */

static uint32_t at_most(uint32_t wanted, double limit)
{
    return wanted <= limit ? wanted : limit < 1.0 ? 1 : (uint32_t)limit;
}

/* Layers without products cost something too. */
static double sample_cost(const struct nn_model *model)
{
    enum { FLOPS_PER_VALUE = 60 };
    double cost = nn_model_flops(model);

    for (uint32_t i = 0; i < nn_model_layers(model); i++)
        cost += FLOPS_PER_VALUE * (double)shape_size(nn_model_layer(model, i).out);
    return cost;
}

static void draw_sizes(struct workload *w, struct random *random, enum workload_list list)
{
    static const uint32_t small_leaves[] = {1, 1, 2, 3, 4, 5, 7, 8, 8, 12, 16, 17, 32, 32, 33, 70};
    static const uint32_t large_leaves[] = {1, 3, 8, 8, 16, 32, 32, 33, 64, 100, 128, 256, 300};
    static const uint32_t counts[] = {1, 2, 3, 3, 4, 5, 6, 7, 8, 11, 19, 37};
    static const uint32_t step_counts[] = {1, 2, 3, 5, 9};
    const double samples_max = flops_max[list] / sample_cost(w->model);
    uint32_t leaf =
        list == LIST_LARGE ? RANDOM_PICK(random, large_leaves) : RANDOM_PICK(random, small_leaves);

    if (leaf > samples_max && !random_one_in(random, 4))
        leaf = at_most(leaf, samples_max + 2.0);
    const uint32_t leaves = at_most(RANDOM_PICK(random, counts), samples_max / leaf + 1.0);

    w->config.leaf = leaf;
    w->config.batch_max = leaves * leaf;
    if (leaves > 1 && random_one_in(random, 2))
        w->config.batch_max -= random_between(random, 0, leaf - 1);
    w->step_count =
        at_most(RANDOM_PICK(random, step_counts), samples_max / w->config.batch_max + 1);
    if (samples_max / w->config.batch_max >= MANY_STEPS / 2.0 && random_one_in(random, 3))
        w->step_count = MANY_STEPS;
}

static void draw_test_sizes(struct workload *w, struct random *random)
{
    const uint32_t most = w->config.batch_max + 2;

    w->config.test_leaf = random_one_in(random, 2) ? w->config.leaf : random_between(random, 1, 70);
    w->test_first = random_between(random, 0, 3);
    w->test_count = random_between(random, 1, most);
    w->sample_count = random_one_in(random, 4) ? 1 : random_between(random, 1, most);
}

/* ---------- samples ---------- */

struct sample_format {
    enum nn_element element;
    size_t items;     /* bytes, floats or packed words */
    uint32_t targets; /* 0: a label */
    uint32_t zeros;   /* of every four values */
};

static uint32_t draw_packed_word(struct random *random)
{
    const float value = random_float(random);
    uint32_t word;

    memcpy(&word, &value, sizeof word);
    if (random_one_in(random, 2))
        return word;
    word = PACKED_RUN_MARK | random_between(random, 0, 4) << PACKED_ONES_BITS;
    return word | random_between(random, 0, 2);
}

/* Zeros are frequent, as in images.  They make ties in max pools, and the CPU skips them. */
static uint8_t *draw_values(uint8_t *to, struct random *random, const struct sample_format *format)
{
    for (size_t i = 0; i < format->items; i++) {
        const bool is_zero = random_between(random, 0, 3) < format->zeros;

        if (format->element == NN_U8) {
            *to++ = is_zero ? 0 : (uint8_t)random_word(random);
        } else if (format->element == NN_F32) {
            memcpy(to, &(float){is_zero ? 0.0f : 2.0f * random_float(random)}, sizeof(float));
            to += sizeof(float);
        } else {
            memcpy(to, &(uint32_t){draw_packed_word(random)}, sizeof(uint32_t));
            to += sizeof(uint32_t);
        }
    }
    return to;
}

static void draw_answer(uint8_t *to, struct random *random, const struct nn_model *model,
                        uint32_t targets)
{
    const uint32_t label = random_between(random, 0, (uint32_t)nn_model_outputs(model) - 1);

    memcpy(to, &label, sizeof label);
    for (uint32_t i = 0; i < targets; i++) {
        float target = 1.5f * random_float(random);

        if (nn_model_loss(model) == NN_BCE)
            target = fminf(fmaxf(target + 0.5f, 0.0f), 1.0f);
        memcpy(to + i * sizeof target, &target, sizeof target);
    }
}

static struct nn_dataset *draw_dataset(struct random *random, const struct nn_model *model,
                                       const struct sample_format *format, uint64_t count)
{
    const size_t len = nn_sample_bytes(format->items, format->element, format->targets);
    uint8_t *sample = must_calloc(len, 1);
    struct nn_dataset *data = NULL;

    if (format->element == NN_PACKED)
        must(nn_dataset_open_packed(&data, count, len, nn_model_inputs(model), format->targets));
    else
        must(nn_dataset_open(&data, count, len, format->element, format->targets));
    for (uint64_t id = 0; id < count; id++) {
        draw_answer(draw_values(sample, random, format), random, model, format->targets);
        nn_dataset_put(data, id, sample);
    }
    free(sample);
    return data;
}

static void draw_preprocessing(struct workload *w, struct random *random, enum nn_element element)
{
    const struct nn_shape input = nn_model_shape(w->model);
    struct nn_executor_config *config = &w->config;

    config->seed = (uint64_t)random_word(random) * 0x100000001;
    config->normalize = (struct nn_normalize){element == NN_U8 ? 1.0 / 255.0 : 1.0, 0.0, 1.0};
    if (random_one_in(random, 2)) {
        config->normalize.mean = 0.1307;
        config->normalize.deviation = 0.7081;
    }
    if (input.height * input.width == 1 || !random_one_in(random, 3))
        return;
    config->augment = (struct nn_augment){.seed = config->seed,
                                          .channels = input.channels,
                                          .height = input.height,
                                          .width = input.width,
                                          .shift = random_between(random, 0, 3)};
    config->augment.flip = 0.5 * random_between(random, 0, 2);
}

static void draw_data(struct workload *w, struct random *random)
{
    static const enum nn_element elements[] = {NN_U8, NN_U8, NN_F32, NN_F32, NN_PACKED};
    const size_t inputs = nn_model_inputs(w->model);
    struct sample_format format = {.element = RANDOM_PICK(random, elements), .items = inputs};

    if (format.element == NN_PACKED)
        format.items = inputs / 2 + 1;
    if (nn_model_loss(w->model) != NN_CROSS_ENTROPY && !random_one_in(random, 3))
        format.targets = (uint32_t)nn_model_outputs(w->model);
    format.zeros = random_between(random, 0, 3);
    /* An epoch has a few steps, and its last one may be short. */
    w->config.epoch_samples = (uint64_t)w->config.batch_max * random_between(random, 1, 3);
    if (random_one_in(random, 2))
        w->config.epoch_samples += random_between(random, 1, w->config.batch_max);
    w->train = draw_dataset(random, w->model, &format, w->config.epoch_samples);
    w->test = draw_dataset(random, w->model, &format, w->test_first + w->test_count);
    w->samples = must_floats(w->sample_count * inputs);
    for (size_t i = 0; i < w->sample_count * inputs; i++)
        w->samples[i] = random_float(random);
    draw_preprocessing(w, random, format.element);
}

/* ---------- steps ---------- */

static struct nn_optim draw_optim(struct random *random, uint64_t first_step)
{
    static const double clips[] = {0.0, 0.0, 0.01, 0.5, 1e6};
    struct nn_optim optim = {.lr = 0.003, .momentum = 0.9, .rate_every = 2, .rate_factor = 0.7};

    optim.kind = (enum nn_optim_kind)random_between(random, NN_SGD, NN_RMSPROP);
    optim.weight_decay = random_one_in(random, 2) ? 0.01 : 0.0;
    optim.clip = RANDOM_PICK(random, clips);
    optim.rate = (enum nn_rate)random_between(random, NN_RATE_CONSTANT, NN_RATE_STEP);
    optim.steps = first_step + WORKLOAD_STEPS_MAX;
    optim.warmup = random_one_in(random, 3) ? first_step + 1 : 0;
    optim.reset = random_one_in(random, 4) ? first_step - 1 : 0;
    if (random_one_in(random, 3)) {
        optim.beta1 = 0.8;
        optim.beta2 = 0.95;
        optim.epsilon = 1e-5;
        optim.moving_rate = 0.03;
    }
    return optim;
}

/* The state starts as zero in the first step.  Later, its means of squares are not negative. */
static void draw_state(struct workload *w, struct random *random)
{
    const size_t parameters = nn_model_parameters(w->model);
    const struct nn_step *first = &w->steps[0];

    w->config.vectors = nn_optim_vectors(&first->optim);
    w->state = must_floats(w->config.vectors * parameters);
    for (size_t i = 0; first->number > 1 && i < w->config.vectors * parameters; i++) {
        const float value = 0.05f * random_float(random);
        const bool is_square = i >= parameters || first->optim.kind == NN_RMSPROP;

        w->state[i] = is_square ? value * value + 1e-4f : value;
    }
}

static void draw_steps(struct workload *w, struct random *random)
{
    const uint64_t samples = w->config.epoch_samples;
    const uint32_t batch = w->config.batch_max;
    const uint64_t first = random_one_in(random, 2) ? 1 : random_between(random, 2, 12);
    const struct nn_optim optim = draw_optim(random, first);
    struct nn_share share = {.step = first - 1, .epoch = random_between(random, 0, 3)};

    for (size_t i = 0; i < w->step_count; i++) {
        share.count = at_most(batch, (double)(samples - share.position));
        w->steps[i] = (struct nn_step){.share = share, .optim = optim, .number = first + i};
        share.step++;
        share.position = (share.position + share.count) % samples;
        share.epoch += share.position == 0;
    }
    w->first_call_steps = random_one_in(random, 3)
                              ? random_between(random, 1, (uint32_t)w->step_count)
                              : w->step_count;
    w->hashes = !random_one_in(random, 4);
    w->share = (struct nn_share){.step = random_word(random), .epoch = 5, .count = batch};
    w->share.position = random_between(random, 0, (uint32_t)(samples - batch));
    draw_state(w, random);
}

/* ---------- the whole ---------- */

/* Returns whether its inputs are to be tiny. */
static bool open_network(struct workload *w, uint64_t seed)
{
    const struct network network = network_open(seed);

    w->model = network.model;
    w->config.leaf = network.leaf;
    w->config.batch_max = network.batch;
    w->step_count = 2;
    return network.has_tiny_inputs;
}

static void shrink_inputs(struct workload *w)
{
    const float factor = 0x1p-117f; /* still a normal number after a division by 255 */

    w->config.normalize =
        (struct nn_normalize){w->config.normalize.scale * (double)factor, 0.0, 1.0};
    for (size_t i = 0; i < w->sample_count * nn_model_inputs(w->model); i++)
        w->samples[i] *= factor;
}

void workload_open(struct workload *out, const struct workload_options *options)
{
    struct random random = {options->seed * LISTS + options->list};
    bool has_tiny_inputs = false;

    *out = (struct workload){.model = NULL};
    if (options->list == LIST_NETWORKS) {
        has_tiny_inputs = open_network(out, options->seed);
    } else {
        draw_model(out, &random, options);
        draw_sizes(out, &random, options->list);
    }
    draw_weights(out, &random);
    draw_test_sizes(out, &random);
    draw_data(out, &random);
    if (has_tiny_inputs)
        shrink_inputs(out);
    draw_steps(out, &random);
    out->fault = (enum fault)(options->seed % FAULTS);
    out->config.model = out->model;
    out->config.train = out->train;
    out->config.test = out->test;
}

void workload_close(struct workload *workload)
{
    nn_model_free(workload->model);
    nn_dataset_free(workload->train);
    nn_dataset_free(workload->test);
    nn_floats_free(workload->constants);
    nn_floats_free(workload->weights);
    nn_floats_free(workload->state);
    nn_floats_free(workload->samples);
}

static void print_layer(const struct nn_model *model, uint32_t idx, FILE *out)
{
    const struct node *node = &model->graph.nodes[idx];
    const struct nn_layer *l = &node->layer;

    fprintf(out, "  %2u %-11s step %2d, %u x %u x %u, from %d", idx, kind_name(l->kind),
            (int)nn_model_layer(model, idx).step, node->out.channels, node->out.height,
            node->out.width, node->input[0]);
    if (node->input[1] != NODE_NONE)
        fprintf(out, " and %d", node->input[1]);
    if (l->kernel[0] > 0)
        fprintf(out, ", kernel %u x %u, stride %u x %u, pad %u x %u", l->kernel[0], l->kernel[1],
                l->stride[0], l->stride[1], l->pad[0], l->pad[1]);
    if (l->groups > 1)
        fprintf(out, ", %u groups", l->groups);
    if (l->value != 0.0)
        fprintf(out, ", value %g", l->value);
    fprintf(out, "%s%s\n", l->no_bias ? ", no bias" : "", node->frozen ? ", frozen" : "");
}

void workload_print(const struct workload *workload, FILE *out)
{
    static const char *const losses[] = {"cross_entropy", "mse", "bce", "huber"};
    static const char *const elements[] = {"byte", "float", "packed"};
    static const char *const optimizers[] = {"sgd",      "momentum", "adam",
                                             "nesterov", "adamw",    "rmsprop"};
    const struct nn_executor_config *config = &workload->config;
    const struct nn_model *model = workload->model;
    const struct graph *graph = &model->graph;
    const struct nn_optim *optim = &workload->steps[0].optim;

    fprintf(out, "  input %u x %u x %u, %s math%s%s, loss %s %g%s\n", graph->input.channels,
            graph->input.height, graph->input.width,
            graph->nodes[0].fast_math ? "fast" : "standard",
            graph->nodes[0].bf16_math ? " with bf16" : "", model->unfused ? ", unfused" : "",
            losses[graph->loss.kind], graph->loss.value,
            model->weighted_classes > 0 ? ", class weights" : "");
    for (uint32_t i = 0; i < graph->count; i++)
        print_layer(model, i, out);
    fprintf(out, "  %" PRIu64 " %s samples with %s, mean %g, shift %u, flip %g\n",
            config->epoch_samples, elements[nn_dataset_element(workload->train)],
            nn_dataset_targets(workload->train) > 0 ? "targets" : "labels", config->normalize.mean,
            config->augment.shift, config->augment.flip);
    fprintf(out, "  batch %u, leaf %u; %" PRIu64 " test samples, leaf %u; %zu predictions\n",
            config->batch_max, config->leaf, workload->test_count, config->test_leaf,
            workload->sample_count);
    fprintf(out, "  %zu steps (%zu in the first call) of %s, decay %g, clip %g%s\n",
            workload->step_count, workload->first_call_steps, optimizers[optim->kind],
            optim->weight_decay, optim->clip, workload->hashes ? ", hashes" : "");
}
