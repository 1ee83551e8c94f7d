/* SPDX-License-Identifier: MIT */
#include <train/input_scale.h>

#include <cluster/util/text.h>
#include <train/output_range.h>

#include <math.h>

enum { VALUES_READ_MAX = 1 << 24 };

/* Inputs that span less are too small.  With the default scale, those are bytes below 32. */
static const double span_min = 0.125;
/* Standardized values have the deviation 1, but a few outliers can give them any span. */
static const double standardized_span = 2;
/* A setting that multiplies the values by more than this is not what makes them small. */
static const double factor_max = 0.25;
/* Values that span this much need no scaling. */
static const struct range usual_span = {0.5, 10};

/* The range of the training values before data.normalize.  It stops once they span `enough`, and
 * is empty if they cannot be read. */
static struct range measure_values(const struct nn_dataset *data, double enough)
{
    const struct nn_normalize unchanged = {.scale = 1, .deviation = 1};
    const uint64_t count = nn_dataset_count(data);
    const size_t inputs = nn_dataset_inputs(data);
    /* gcc 12 for AArch64 crashes when it vectorizes a minimum of floats in a double. */
    float low = HUGE_VALF, high = -HUGE_VALF;
    float *values = nn_floats(inputs);

    for (uint64_t i = 0; values && i < count && i * inputs < VALUES_READ_MAX; i++) {
        const uint64_t id = nn_order(0, 0, count, i);

        if ((double)high - (double)low >= enough ||
            nn_dataset_gather(data, &unchanged, &id, 1, values, NULL) < 0)
            break;
        for (size_t j = 0; j < inputs; j++) {
            low = fminf(low, values[j]);
            high = fmaxf(high, values[j]);
        }
    }
    nn_floats_free(values);
    return (struct range){(double)low, (double)high};
}

bool input_span_is_small(double span)
{
    return span < span_min;
}

bool input_would_vanish(const struct nn_dataset *samples, double factor)
{
    const double enough = span_min / factor;
    const struct range values = measure_values(samples, enough);

    return values.high - values.low < enough;
}

/* What a first `normalize` layer multiplies its least reduced channel by; 1: there is none. */
static double layer_factor(const struct nn_model *model)
{
    struct nn_node first;
    float deviation = HUGE_VALF;

    nn_model_node(model, 0, &first);
    if (first.layer.kind != NN_NORMALIZE)
        return 1;
    for (uint32_t c = 0; c < first.layer.units; c++)
        deviation = fminf(deviation, first.layer.deviation[c]);
    return 1 / (double)deviation;
}

/* Appends the data.normalize that gives these values a span of about 1, near 0. */
static void append_remedy(struct nn_error *error, struct range values)
{
    const double span = values.high - values.low;
    const bool is_usual = span >= usual_span.low && span <= usual_span.high;
    const double scale = is_usual ? 1 : 1 / span;

    text_append(error->text, sizeof error->text, "; set data.normalize to {\"scale\": %.6g", scale);
    if (fabs(values.low) > span)
        text_append(error->text, sizeof error->text, ", \"mean\": %.6g", values.low * scale);
    text_append(error->text, sizeof error->text, "}");
}

static int refuse_scale(const struct nn_model *model, struct range values, double factor,
                        bool is_standardized, struct nn_error *error)
{
    const bool is_layer = layer_factor(model) <= factor_max;

    text_format(error->key, sizeof error->key, "%s", is_layer ? "model.layers" : "data.normalize");
    text_format(error->text, sizeof error->text,
                "the inputs are almost constant, which can prevent learning: ");
    if (is_standardized)
        text_append(error->text, sizeof error->text, "the values are already standardized");
    else
        text_append(error->text, sizeof error->text, "the values are %.4g to %.4g", values.low,
                    values.high);
    text_append(error->text, sizeof error->text, ", and %s by %.4g",
                is_layer ? "data.normalize and normalize (layer 0) together divide them"
                         : "data.normalize divides them",
                1 / factor);
    if (is_layer)
        text_append(error->text, sizeof error->text, "; remove that layer from model.layers");
    else
        append_remedy(error, values);
    return -1;
}

int input_check_scale(const struct nn_model *model, const struct nn_normalize *normalize,
                      const struct nn_dataset *samples, struct nn_error *error)
{
    /* A federated run leaves the default scale to its nodes, and standardized values take 1. */
    const double scale = normalize->scale > 0 ? normalize->scale : 1;
    const double factor = scale / normalize->deviation * layer_factor(model);
    struct range values = {-standardized_span / 2, standardized_span / 2};

    if (factor > factor_max)
        return 0;
    if (samples)
        values = measure_values(samples, span_min / factor);
    const double span = factor * (values.high - values.low);

    return span > 0 && span < span_min ? refuse_scale(model, values, factor, !samples, error) : 0;
}
