/* SPDX-License-Identifier: MIT */
#include <python/native/evaluate.h>

#include <cluster/util/numbers.h>
#include <coordinator/inference/score.h>
#include <coordinator/job/lifecycle.h>
#include <nn/internal/inference.h>
#include <nn/internal/target_rows.h>
#include <python/native/model.h>

#include <stdlib.h>
#include <string.h>

struct evaluation {
    const struct loaded_model *model;
    const struct nn_dataset *data;
    float *outputs;            /* (samples, outputs) */
    struct nn_result *results; /* (test leaves) */
    float *scratch;            /* (3, outputs, samples of a leaf): targets, then for the loss */
    char *json;
};

/* A run adds up a leaf of one sample in a different order than a prediction does.  NN_EIO: the
 * sample has changed in its file. */
static int evaluate_alone(const struct evaluation *evaluation, struct nn_batch batch, uint64_t id,
                          struct nn_result *result)
{
    const struct setup *setup = &evaluation->model->setup;
    const struct nn_normalize normalize =
        setup_normalize(setup, nn_dataset_element(evaluation->data));
    const size_t width = nn_model_outputs(setup->model);
    float *buffer = nn_floats(nn_model_inputs(setup->model));
    struct nn_scratch *scratch = NULL;
    int err = buffer ? nn_scratch_open(&scratch, setup->model, 1) : NN_ENOMEM;

    if (err == 0) {
        batch.x = nn_dataset_rows(evaluation->data, &normalize, id, 1, buffer);
        err = batch.x ? nn_evaluate(scratch, evaluation->model->packed->weights, &batch, result)
                      : NN_EIO;
    }
    if (err == 0)
        memcpy(evaluation->outputs + id * width, nn_outputs(scratch), width * sizeof(float));
    nn_scratch_free(scratch);
    nn_floats_free(buffer);
    return err;
}

static int evaluate_leaf(const struct evaluation *evaluation, uint32_t idx)
{
    const struct nn_model *model = evaluation->model->setup.model;
    const struct nn_dataset *data = evaluation->data;
    const struct slice leaf = schedule_eval_leaf(nn_dataset_count(data), idx);
    const size_t width = nn_model_outputs(model);
    const bool has_targets = nn_dataset_targets(data) > 0;
    uint64_t ids[SCHEDULE_EVAL_LEAF];
    uint32_t labels[SCHEDULE_EVAL_LEAF];
    const struct nn_batch batch = {
        .labels = labels, .targets = has_targets ? evaluation->scratch : NULL, .count = leaf.count};

    for (uint32_t i = 0; i < leaf.count; i++) {
        ids[i] = leaf.position + i;
        labels[i] = has_targets ? 0 : nn_dataset_label(data, ids[i]);
    }
    if (has_targets)
        nn_dataset_gather_targets(data, ids, leaf.count, evaluation->scratch);
    if (leaf.count == 1)
        return evaluate_alone(evaluation, batch, leaf.position, &evaluation->results[idx]);
    evaluation->results[idx] =
        nn_inference_loss(model, &batch, evaluation->outputs + leaf.position * width,
                          evaluation->scratch + leaf.count * width);
    return 0;
}

static int write_json(struct evaluation *evaluation)
{
    const struct setup *setup = &evaluation->model->setup;
    const struct scored scored = {setup, evaluation->data, evaluation->outputs,
                                  evaluation->results};
    size_t len;
    FILE *file = open_memstream(&evaluation->json, &len);

    if (!file)
        return NN_ENOMEM;
    nn_schema_restore_rows(setup->schema, evaluation->outputs, nn_dataset_count(evaluation->data),
                           nn_model_outputs(setup->model));
    const bool is_written = score_print(&scored, file) == 0 && !ferror(file);

    return fclose(file) == 0 && is_written ? 0 : NN_ENOMEM;
}

static int evaluate(void *context, char report[COMPUTE_REPORT_MAX])
{
    struct evaluation *evaluation = context;
    const uint64_t samples = nn_dataset_count(evaluation->data);
    const uint32_t leaves = (uint32_t)schedule_eval_leaves(samples);
    const size_t width = nn_model_outputs(evaluation->model->setup.model);

    evaluation->results = calloc(leaves, sizeof *evaluation->results);
    evaluation->scratch = nn_floats(3 * width * min(samples, SCHEDULE_EVAL_LEAF));
    int err = evaluation->results && evaluation->scratch ? 0 : NN_ENOMEM;

    for (uint32_t i = 0; err == 0 && i < leaves; i++)
        err = evaluate_leaf(evaluation, i);
    if (err == 0)
        err = write_json(evaluation);
    free(evaluation->results);
    nn_floats_free(evaluation->scratch);
    if (err == NN_EIO)
        return compute_fail(EXIT_OTHER, "the file was modified while it was being read", report);
    return err < 0 ? compute_fail(EXIT_OTHER, "not enough memory to evaluate", report) : EXIT_DONE;
}

int gradwire_compute_evaluate(const struct compute_model *model,
                              const struct compute_samples *samples, float *outputs,
                              void (*receive)(const char *json), char report[COMPUTE_REPORT_MAX])
{
    struct evaluation evaluation = {.model = &model->loaded, .data = samples->data};

    evaluation.outputs = outputs;
    if (samples->renew_guard)
        samples->renew_guard();
    const int code = compute_as_command(model, evaluate, &evaluation, report);

    if (code == EXIT_DONE)
        receive(evaluation.json);
    free(evaluation.json);
    return code;
}
