/* SPDX-License-Identifier: MIT */
#include <train/reachability.h>

#include <cluster/util/text.h>
#include <nn/internal/target_rows.h>
#include <train/loading.h>
#include <train/output_range.h>

#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { TARGETS_READ_MAX = 1 << 22, LAYERS_TEXT_MAX = 120, PROBLEM_TEXT_MAX = 240 };

/* Noise may take targets beyond a range by this share of their deviation, or of its width. */
static const double slack = 0.05;
/* The share of the samples, or of a target's variance, that may be out of reach. */
static const double lost_share_max = 0.01;
/* A classifier should be able to give a class this probability. */
static const double probability_min = 0.95;
/* Standardized targets reach this far on at least one side, and mostly on both. */
static const double standardized_reach = 1.5;

/* What is wrong, for the message. */
struct finding {
    bool is_cause[NN_LAYERS_MAX];
    char problem[PROBLEM_TEXT_MAX]; /* follows "because of the layers, "; "": nothing is wrong */
};

/* What the loss compares with a target. */
static struct range prediction_range(const struct output_ranges *ranges, size_t output)
{
    const struct range range = output_range_of(ranges, output);

    if (nn_model_loss(ranges->model) != NN_BCE)
        return range;
    return (struct range){1 / (1 + exp(-range.low)), 1 / (1 + exp(-range.high))};
}

static double distance_to(struct range range, double value)
{
    return fmax(fmax(range.low - value, value - range.high), 0);
}

static const char *show(struct range range, char out[CONFIG_TEXT_MAX])
{
    if (!isfinite(range.high))
        text_format(out, CONFIG_TEXT_MAX, "%.3g or more", range.low);
    else if (range.low == range.high)
        text_format(out, CONFIG_TEXT_MAX, "%.3g", range.low);
    else
        text_format(out, CONFIG_TEXT_MAX, "%.3g to %.3g", range.low, range.high);
    return out;
}

/* ---------- without looking at targets ---------- */

/* Adding a number to all logits changes nothing, so only the width of their range matters. */
static void check_logits(struct finding *out, const struct output_ranges *ranges)
{
    const struct range range = ranges->layers[nn_model_layers(ranges->model) - 1];
    const size_t classes = nn_model_outputs(ranges->model);
    const double best = 1 / (1 + (double)(classes - 1) * exp(range.low - range.high));

    if (best >= probability_min)
        return;
    for (size_t k = 0; k < classes; k++)
        output_range_causes(ranges, k, out->is_cause);
    text_format(out->problem, sizeof out->problem,
                "no class can get a probability above %.2f: the loss cross_entropy applies the "
                "softmax itself",
                best);
}

/* For targets that are known to cover `needed`.  `reason` ends the message. */
static void check_span(struct finding *out, const struct output_ranges *ranges, struct range needed,
                       const char *reason)
{
    const double tolerance = slack * (needed.high - needed.low);
    char text[CONFIG_TEXT_MAX];

    for (size_t k = 0; k < nn_model_outputs(ranges->model); k++) {
        const struct range range = prediction_range(ranges, k);

        if (fmax(distance_to(range, needed.low), distance_to(range, needed.high)) <= tolerance)
            continue;
        output_range_causes(ranges, k, out->is_cause);
        text_format(out->problem, sizeof out->problem, "predictions can only be %s%s",
                    show(range, text), reason);
    }
}

/* ---------- against the training targets ---------- */

/* One target over the samples that are read, in the units of the loss. */
struct tally {
    struct range reachable, seen;
    double mean, variance;
    double missed; /* the share of the samples that are out of reach */
    double lost;   /* the mean squared distance to what is reachable */
};

struct survey {
    const struct reachability_case *run;
    size_t outputs;
    uint64_t samples;      /* that are read */
    struct tally *tallies; /* (outputs) */
    float *row;            /* (outputs) */
    double unnormalized;   /* the share of the samples whose targets do not add up to 1 */
};

static void read_row(const struct survey *survey, uint64_t idx)
{
    const struct nn_dataset *train = survey->run->train;
    const uint64_t id = nn_order(0, 0, nn_dataset_count(train), idx);

    nn_dataset_gather_targets(train, &id, 1, survey->row);
}

static void measure_targets(struct survey *survey)
{
    for (uint64_t i = 0; i < survey->samples; i++) {
        double sum = 0;

        read_row(survey, i);
        for (size_t k = 0; k < survey->outputs; k++) {
            struct tally *tally = &survey->tallies[k];
            const double value = (double)survey->row[k], offset = value - tally->mean;

            /* Welford's update. */
            tally->mean += offset / (double)(i + 1);
            tally->variance += offset * (value - tally->mean) / (double)survey->samples;
            tally->seen.low = fmin(tally->seen.low, value);
            tally->seen.high = fmax(tally->seen.high, value);
            sum += value;
        }
        survey->unnormalized += fabs(sum - 1) > slack ? 1 / (double)survey->samples : 0;
    }
}

static void count_misses(const struct survey *survey)
{
    for (uint64_t i = 0; i < survey->samples; i++) {
        read_row(survey, i);
        for (size_t k = 0; k < survey->outputs; k++) {
            struct tally *tally = &survey->tallies[k];
            const double width = tally->reachable.high - tally->reachable.low;
            const double distance = distance_to(tally->reachable, (double)survey->row[k]);

            if (distance <= slack * (isfinite(width) ? width : sqrt(tally->variance)))
                continue;
            tally->missed += 1 / (double)survey->samples;
            tally->lost += distance * distance / (double)survey->samples;
        }
    }
}

static bool is_out_of_reach(const struct tally *tally)
{
    return tally->missed > lost_share_max || tally->lost > lost_share_max * tally->variance;
}

/* Into the units of the training file. */
static struct range restore(const struct survey *survey, size_t output, struct range range)
{
    double *const ends[] = {&range.low, &range.high};

    for (size_t i = 0; i < 2; i++) {
        survey->row[output] = (float)*ends[i];
        nn_schema_restore_truth(survey->run->schema, survey->row, output + 1);
        *ends[i] = (double)survey->row[output];
    }
    return range;
}

static void describe_target(struct finding *out, const struct survey *survey, size_t output)
{
    const struct reachability_case *run = survey->run;
    const struct tally *tally = &survey->tallies[output];
    const struct range seen = restore(survey, output, tally->seen);
    char name[CONFIG_TEXT_MAX], reachable[CONFIG_TEXT_MAX];
    const char *reason = "";

    if (nn_model_loss(run->model) == NN_BCE)
        reason = ": the loss bce applies the sigmoid itself";
    else if (nn_schema_scales_targets(run->schema))
        reason = ": data.standardize centers the targets on 0";
    else if (nn_schema_has_log_targets(run->schema))
        reason = ": data.columns.log rescales the targets";
    loading_target_name(run->schema, run->model, run->arrays, output, name);
    text_format(out->problem, sizeof out->problem,
                "predictions of target %.40s can only be %s, but its values are %.3g to %.3g%s",
                name, show(restore(survey, output, tally->reachable), reachable), seen.low,
                seen.high, reason);
}

static void judge(struct finding *out, const struct survey *survey,
                  const struct output_ranges *ranges)
{
    for (size_t k = 0; k < survey->outputs; k++) {
        if (!is_out_of_reach(&survey->tallies[k]))
            continue;
        output_range_causes(ranges, k, out->is_cause);
        if (!out->problem[0])
            describe_target(out, survey, k);
    }
    if (out->problem[0] || !output_ranges_sum_to_one(ranges) ||
        survey->unnormalized <= lost_share_max)
        return;
    output_range_causes(ranges, 0, out->is_cause);
    text_format(out->problem, sizeof out->problem,
                "the outputs always add up to 1, but the targets of %.0f %% of the samples do not",
                100 * survey->unnormalized);
}

static void check_targets(struct finding *out, const struct output_ranges *ranges,
                          const struct reachability_case *run)
{
    const size_t outputs = nn_model_outputs(run->model);
    const uint64_t count = nn_dataset_count(run->train), most = TARGETS_READ_MAX / outputs + 1;
    struct survey survey = {.run = run,
                            .outputs = outputs,
                            .samples = count < most ? count : most,
                            .tallies = calloc(outputs, sizeof *survey.tallies),
                            .row = calloc(outputs, sizeof *survey.row)};

    if (survey.tallies && survey.row) {
        for (size_t k = 0; k < outputs; k++) {
            survey.tallies[k] = (struct tally){.reachable = prediction_range(ranges, k),
                                               .seen = {HUGE_VAL, -HUGE_VAL}};
        }
        measure_targets(&survey);
        count_misses(&survey);
        judge(out, &survey, ranges);
    }
    free(survey.tallies);
    free(survey.row);
}

/* ---------- the refusal ---------- */

static void find_problem(struct finding *out, const struct output_ranges *ranges,
                         const struct reachability_case *run)
{
    const enum nn_loss_kind loss = nn_model_loss(run->model);
    const struct range zero_to_one = {0, 1};

    if (loss == NN_CROSS_ENTROPY) {
        check_logits(out, ranges);
    } else if (run->has_targets && run->train) {
        check_targets(out, ranges, run);
    } else if (loss == NN_BCE) {
        check_span(out, ranges, zero_to_one, ": the loss bce applies the sigmoid itself");
    } else if (!run->has_targets) {
        check_span(out, ranges, zero_to_one, ", but labels count as targets of 0 and 1");
    } else if (nn_schema_scales_targets(run->schema)) {
        check_span(out, ranges, (struct range){-standardized_reach, standardized_reach},
                   ", but data.standardize gives the targets the mean 0 and the deviation 1");
    }
}

static int refuse(const struct nn_model *model, const struct finding *finding,
                  struct nn_error *error)
{
    char layers[LAYERS_TEXT_MAX] = "";
    uint32_t count = 0;

    for (uint32_t i = 0; i < nn_model_layers(model); i++) {
        if (finding->is_cause[i])
            text_append(layers, sizeof layers, "%s%s (layer %u)", count++ > 0 ? " and " : "",
                        nn_model_layer(model, i).kind, i);
    }
    text_format(error->key, sizeof error->key, "model.layers");
    text_format(error->text, sizeof error->text, "because of %s, %s; remove %s from model.layers",
                layers, finding->problem, count > 1 ? "these layers" : "that layer");
    return -1;
}

/* Normalizing a single value leaves only the layer's bias. */
static void check_erased_output(struct finding *out, const struct nn_model *model)
{
    for (uint32_t i = nn_model_layers(model); i-- > 0 && nn_model_outputs(model) == 1;) {
        const struct nn_layer_report layer = nn_model_layer(model, i);

        if (layer.out.channels * layer.out.height * layer.out.width > 1 ||
            strcmp(layer.kind, "add") == 0)
            return;
        if (strcmp(layer.kind, "layer_norm") == 0) {
            out->is_cause[i] = true;
            text_format(out->problem, sizeof out->problem,
                        "every sample gets the same prediction: normalizing one value erases it");
        }
    }
}

int reachability_check(const struct reachability_case *run, struct nn_error *error)
{
    struct output_ranges ranges;
    struct finding finding = {.problem = ""};

    output_ranges_init(&ranges, run->model);
    if (output_ranges_are_bounded(&ranges))
        find_problem(&finding, &ranges, run);
    if (!finding.problem[0])
        check_erased_output(&finding, run->model);
    return finding.problem[0] ? refuse(run->model, &finding, error) : 0;
}
