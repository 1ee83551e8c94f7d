/* SPDX-License-Identifier: MIT */
#include "reference.h"

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

/* ---------- shapes ---------- */

static size_t size_of(struct nn_shape shape)
{
    return (size_t)shape.channels * shape.height * shape.width;
}

static int find(const struct nn_description *description, size_t before, const char *name)
{
    for (size_t i = before; i-- > 0;) {
        if (description->layers[i].name != NULL && strcmp(description->layers[i].name, name) == 0)
            return (int)i;
    }
    abort();
}

static void fill_defaults(struct nn_layer *layer)
{
    bool is_pool = layer->kind == NN_MAX_POOL || layer->kind == NN_AVG_POOL;

    for (int axis = 0; axis < 2; axis++) {
        if (layer->stride[axis] == 0)
            layer->stride[axis] = is_pool ? layer->kernel[axis] : 1;
    }
    if (layer->groups == 0)
        layer->groups = 1;
    if (layer->value == 0.0 && layer->kind == NN_LEAKY_RELU)
        layer->value = 0.01;
    if (layer->value == 0.0 && (layer->kind == NN_SIGMOID || layer->kind == NN_TANH))
        layer->value = 1.0;
}

static uint32_t windows(const struct nn_layer *layer, int axis, uint32_t in)
{
    return (in + 2 * layer->pad[axis] - layer->kernel[axis]) / layer->stride[axis] + 1;
}

static struct nn_shape shape_after(const struct ref_net *net, const struct ref_node *node)
{
    const struct nn_layer *l = &node->layer;
    struct nn_shape out = node->in;

    if (l->kind == NN_DENSE || l->kind == NN_GLOBAL_POOL || l->kind == NN_FLATTEN)
        out.height = out.width = 1;
    if (l->kind == NN_DENSE || l->kind == NN_CONV)
        out.channels = l->units;
    if (l->kind == NN_FLATTEN)
        out.channels = (uint32_t)size_of(node->in);
    if (l->kind == NN_CONCAT)
        out.channels += net->nodes[node->with].out.channels;
    if (l->kind == NN_CONV || l->kind == NN_MAX_POOL || l->kind == NN_AVG_POOL) {
        out.height = windows(l, 0, node->in.height);
        out.width = windows(l, 1, node->in.width);
    }
    return out;
}

static size_t parameters_of(const struct ref_node *node)
{
    const struct nn_layer *l = &node->layer;
    const size_t biases = l->no_bias ? 0 : 1;

    if (l->kind == NN_DENSE)
        return l->units * (size_of(node->in) + biases);
    if (l->kind == NN_CONV)
        return l->units *
               ((size_t)node->in.channels / l->groups * l->kernel[0] * l->kernel[1] + biases);
    if (l->kind == NN_BATCH_NORM)
        return node->in.channels * (3 + biases);
    return l->kind == NN_LAYER_NORM ? size_of(node->in) * (1 + biases) : 0;
}

void ref_open(struct ref_net *net, const struct nn_description *description)
{
    assert(description->count <= REF_NODES_MAX);

    *net = (struct ref_net){
        .input = description->input, .loss = description->loss, .count = description->count};
    for (size_t i = 0; i < net->count; i++) {
        struct ref_node *node = &net->nodes[i];

        *node = (struct ref_node){
            .layer = description->layers[i], .from = (int)i - 1, .weights = net->parameters};
        if (node->layer.from != NULL)
            node->from = find(description, i, node->layer.from);
        if (node->layer.with != NULL)
            node->with = find(description, i, node->layer.with);
        fill_defaults(&node->layer);
        node->in = node->from < 0 ? net->input : net->nodes[node->from].out;
        node->out = shape_after(net, node);
        net->parameters += parameters_of(node);
    }
}

/* ---------- layers ---------- */

/* Values of all samples, one sample after the other. */
struct images {
    struct nn_shape shape;
    size_t count;
    double *at;
};

static struct images images_new(struct nn_shape shape, size_t count)
{
    return (struct images){shape, count, calloc(size_of(shape) * count, sizeof(double))};
}

/* A pixel; NULL: outside. */
static double *pixel(const struct images *images, size_t sample, size_t channel, long y, long x)
{
    const struct nn_shape s = images->shape;

    if (y < 0 || x < 0 || y >= (long)s.height || x >= (long)s.width)
        return NULL;
    return images->at + ((sample * s.channels + channel) * s.height + (size_t)y) * s.width +
           (size_t)x;
}

struct job {
    const struct ref_node *node;
    const struct ref_run *run;
    const struct images *in, *with;
    struct images *out;
    size_t idx; /* of the node */
};

static void dense(const struct job *job)
{
    const size_t inputs = size_of(job->in->shape), units = job->node->layer.units;
    const double *weight = job->run->weights + job->node->weights;

    for (size_t s = 0; s < job->out->count; s++) {
        for (size_t j = 0; j < units; j++) {
            double sum = job->node->layer.no_bias ? 0.0 : weight[units * inputs + j];

            for (size_t i = 0; i < inputs; i++)
                sum += weight[j * inputs + i] * job->in->at[s * inputs + i];
            job->out->at[s * units + j] = sum;
        }
    }
}

/* One output of a convolution, without its bias; `weight` is that of its channel. */
static double conv_pixel(const struct job *job, const double *weight, size_t s, size_t channel,
                         size_t y, size_t x)
{
    const struct nn_layer *l = &job->node->layer;
    const size_t channels = job->in->shape.channels / l->groups;
    const size_t first = channel / (l->units / l->groups) * channels;
    double sum = 0.0;

    for (size_t c = first; c < first + channels; c++) {
        for (size_t ky = 0; ky < l->kernel[0]; ky++) {
            for (size_t kx = 0; kx < l->kernel[1]; kx++, weight++) {
                const double *in =
                    pixel(job->in, s, c, (long)(y * l->stride[0] + ky) - (long)l->pad[0],
                          (long)(x * l->stride[1] + kx) - (long)l->pad[1]);
                sum += in == NULL ? 0.0 : *in * *weight;
            }
        }
    }
    return sum;
}

/* The largest value of a window, or the mean. */
static double pool_pixel(const struct job *job, size_t s, size_t channel, size_t y, size_t x)
{
    const struct nn_layer *l = &job->node->layer;
    double largest = -(double)INFINITY, sum = 0.0;

    for (size_t ky = 0; ky < l->kernel[0]; ky++) {
        for (size_t kx = 0; kx < l->kernel[1]; kx++) {
            const double *in =
                pixel(job->in, s, channel, (long)(y * l->stride[0] + ky) - (long)l->pad[0],
                      (long)(x * l->stride[1] + kx) - (long)l->pad[1]);
            sum += in == NULL ? 0.0 : *in;
            largest = in == NULL ? largest : fmax(largest, *in);
        }
    }
    return l->kind == NN_MAX_POOL ? largest : sum / ((double)l->kernel[0] * l->kernel[1]);
}

static void windowed(const struct job *job)
{
    const struct nn_layer *l = &job->node->layer;
    const struct nn_shape out = job->out->shape;
    const size_t pixels = (size_t)out.height * out.width;
    const size_t fan_in = (size_t)job->in->shape.channels / l->groups * l->kernel[0] * l->kernel[1];
    const double *weight = job->run->weights + job->node->weights;

    for (size_t i = 0; i < job->out->count * out.channels * pixels; i++) {
        const size_t s = i / pixels / out.channels, c = i / pixels % out.channels;
        const size_t y = i % pixels / out.width, x = i % out.width;

        if (l->kind != NN_CONV)
            job->out->at[i] = pool_pixel(job, s, c, y, x);
        else
            job->out->at[i] = conv_pixel(job, weight + c * fan_in, s, c, y, x) +
                              (l->no_bias ? 0.0 : weight[l->units * fan_in + c]);
    }
}

static void global_pool(const struct job *job)
{
    const size_t pixels = (size_t)job->in->shape.height * job->in->shape.width;

    for (size_t i = 0; i < size_of(job->in->shape) * job->in->count; i++)
        job->out->at[i / pixels] += job->in->at[i] / (double)pixels;
}

static double activation(const struct nn_layer *layer, double x)
{
    const double root = sqrt(2.0 / acos(-1.0));

    if (layer->kind == NN_RELU || layer->kind == NN_LEAKY_RELU)
        return x > 0.0 ? x : layer->value * x;
    if (layer->kind == NN_SIGMOID)
        return layer->value / (1.0 + exp(-x));
    if (layer->kind == NN_TANH)
        return layer->value * tanh(x);
    if (layer->kind == NN_GELU)
        return 0.5 * x * (1.0 + tanh(root * (x + 0.044715 * x * x * x)));
    return layer->kind == NN_SILU ? x / (1.0 + exp(-x)) : x;
}

static void one_by_one(const struct job *job)
{
    for (size_t i = 0; i < size_of(job->out->shape) * job->out->count; i++)
        job->out->at[i] = activation(&job->node->layer, job->in->at[i]);
}

static void softmax(const struct job *job)
{
    const size_t values = size_of(job->in->shape);

    for (size_t s = 0; s < job->in->count; s++) {
        double sum = 0.0;

        for (size_t j = 0; j < values; j++)
            sum += exp(job->in->at[s * values + j]);
        for (size_t j = 0; j < values; j++)
            job->out->at[s * values + j] = exp(job->in->at[s * values + j]) / sum;
    }
}

/* The rule of nn/src/cpu/ops/dropout.c, said again. */
static void dropout(const struct job *job)
{
    const struct nn_batch *batch = job->run->batch;
    const size_t values = size_of(job->in->shape);
    const double chance = job->node->layer.value;

    for (size_t i = 0; i < values * job->in->count; i++) {
        const uint64_t id = batch->ids == NULL ? i / values : batch->ids[i / values];
        uint32_t words[4];

        nn_philox(batch->seed, id, UINT64_C(0x6472000000000000) + batch->step, words);
        nn_philox((uint64_t)words[1] << 32 | words[0], i % values / 4, job->idx, words);
        job->out->at[i] = job->in->at[i];
        if (job->run->training)
            job->out->at[i] *=
                words[i % values % 4] < chance * 4294967296.0 ? 0.0 : 1.0 / (1.0 - chance);
    }
}

struct moments {
    double mean, variance;
};

static struct moments channel_moments(const struct images *in, size_t channel)
{
    const size_t pixels = (size_t)in->shape.height * in->shape.width, n = pixels * in->count;
    struct moments m = {0.0, 0.0};

    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < n; i++) {
            const double x =
                in->at[(i / pixels * in->shape.channels + channel) * pixels + i % pixels];

            if (pass == 0)
                m.mean += x / (double)n;
            else
                m.variance += (x - m.mean) * (x - m.mean) / (double)n;
        }
    }
    return m;
}

static void batch_norm(const struct job *job)
{
    const struct images *in = job->in;
    const size_t channels = in->shape.channels, pixels = size_of(in->shape) / channels;
    const double n = (double)(pixels * in->count), count = (double)in->count;
    const bool has_bias = !job->node->layer.no_bias;
    const double *weight = job->run->weights + job->node->weights;
    const double *running = weight + channels * (has_bias ? 2 : 1);

    for (size_t c = 0; c < channels; c++) {
        struct moments m = {running[c], running[channels + c]};

        if (job->run->training)
            m = channel_moments(in, c);
        for (size_t i = 0; i < pixels * in->count; i++) {
            const size_t at = (i / pixels * channels + c) * pixels + i % pixels;

            job->out->at[at] = (in->at[at] - m.mean) / sqrt(m.variance + 1e-5) * weight[c] +
                               (has_bias ? weight[channels + c] : 0.0);
        }
        if (job->run->moves == NULL)
            continue;
        double *moves = job->run->moves + (running - job->run->weights) + c;
        moves[0] = count * (running[c] - m.mean);
        moves[channels] =
            n == 1.0 ? 0.0 : count * (running[channels + c] - m.variance * n / (n - 1.0));
    }
}

static void layer_norm(const struct job *job)
{
    const size_t values = size_of(job->in->shape);
    const double *weight = job->run->weights + job->node->weights;

    for (size_t s = 0; s < job->in->count; s++) {
        const struct images one = {{1, 1, (uint32_t)values}, 1, job->in->at + s * values};
        const struct moments m = channel_moments(&one, 0);

        for (size_t j = 0; j < values; j++)
            job->out->at[s * values + j] =
                (one.at[j] - m.mean) / sqrt(m.variance + 1e-5) * weight[j] +
                (job->node->layer.no_bias ? 0.0 : weight[values + j]);
    }
}

static void join(const struct job *job)
{
    const size_t first = size_of(job->in->shape), second = size_of(job->with->shape);
    const size_t values = size_of(job->out->shape);

    for (size_t i = 0; i < values * job->out->count; i++) {
        const size_t s = i / values, j = i % values;

        if (job->node->layer.kind == NN_ADD)
            job->out->at[i] = job->in->at[i] + job->with->at[i];
        else
            job->out->at[i] =
                j < first ? job->in->at[s * first + j] : job->with->at[s * second + j - first];
    }
}

static void compute(const struct job *job)
{
    static void (*const by_kind[NN_KINDS])(const struct job *) = {
        [NN_DENSE] = dense,
        [NN_CONV] = windowed,
        [NN_MAX_POOL] = windowed,
        [NN_AVG_POOL] = windowed,
        [NN_GLOBAL_POOL] = global_pool,
        [NN_SOFTMAX] = softmax,
        [NN_DROPOUT] = dropout,
        [NN_BATCH_NORM] = batch_norm,
        [NN_LAYER_NORM] = layer_norm,
        [NN_ADD] = join,
        [NN_CONCAT] = join,
    };

    if (by_kind[job->node->layer.kind] != NULL)
        by_kind[job->node->layer.kind](job);
    else
        one_by_one(job);
}

/* ---------- losses ---------- */

/* What the batch wants of an output. */
static double target(const struct nn_batch *batch, size_t sample, size_t output)
{
    if (batch->targets != NULL)
        return (double)batch->targets[output * batch->count + sample];
    return output == batch->labels[sample] ? 1.0 : 0.0;
}

/* Of one sample: y are its outputs. */
static double end(const struct nn_loss *loss, const double *y, size_t classes,
                  const struct nn_batch *batch, size_t sample)
{
    double sum = 0.0, exps = 0.0;

    for (size_t j = 0; j < classes; j++) {
        const double t = target(batch, sample, j), distance = fabs(y[j] - t);
        const double bend = loss->value == 0.0 ? 1.0 : loss->value;

        exps += exp(y[j]);
        if (loss->kind == NN_CROSS_ENTROPY)
            sum -= y[j] * (t * (1.0 - loss->value) + loss->value / (double)classes);
        else if (loss->kind == NN_MSE)
            sum += distance * distance / (double)classes;
        else if (loss->kind == NN_BCE)
            sum += (t * log(1.0 + exp(-y[j])) + (1.0 - t) * log(1.0 + exp(y[j]))) / (double)classes;
        else
            sum += (distance < bend ? distance * distance / 2.0
                                    : bend * distance - bend * bend / 2.0) /
                   (double)classes;
    }
    return loss->kind == NN_CROSS_ENTROPY ? sum + log(exps) : sum;
}

/* What the loss looks at: cross_entropy includes a final softmax, and bce a final sigmoid. */
static int end_of(const struct ref_net *net)
{
    const struct ref_node *last = &net->nodes[net->count - 1];

    if (last->layer.kind == NN_SIGMOID && net->loss.kind == NN_BCE &&
        (last->layer.value == 0 || last->layer.value == 1))
        return last->from;
    return last->layer.kind == NN_SOFTMAX && net->loss.kind == NN_CROSS_ENTROPY
               ? last->from
               : (int)net->count - 1;
}

double ref_loss(const struct ref_net *net, const struct ref_run *run)
{
    struct images images[REF_NODES_MAX + 1]; /* the sample, then what each node gives */
    const size_t count = run->batch->count, inputs = size_of(net->input);
    double loss = 0.0;

    assert(count >= 1);
    images[0] = images_new(net->input, count);
    for (size_t i = 0; i < inputs * count; i++)
        images[0].at[i % count * inputs + i / count] = (double)run->batch->x[i];
    for (size_t i = 0; i < net->count; i++) {
        const struct ref_node *node = &net->nodes[i];
        const struct job job = {.node = node,
                                .run = run,
                                .in = &images[node->from + 1],
                                .with = &images[node->with + 1],
                                .out = &images[i + 1],
                                .idx = i};

        images[i + 1] = images_new(node->out, count);
        compute(&job);
    }
    const size_t classes = size_of(images[net->count].shape);
    for (size_t s = 0; s < count; s++)
        loss += end(&net->loss, images[end_of(net) + 1].at + s * classes, classes, run->batch, s);
    for (size_t i = 0; run->outputs != NULL && i < classes * count; i++)
        run->outputs[i] = images[net->count].at[i % count * classes + i / count];
    for (size_t i = 0; i <= net->count; i++)
        free(images[i].at);
    return loss;
}
