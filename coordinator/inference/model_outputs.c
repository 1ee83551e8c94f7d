/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/model_outputs.h>

#include <coordinator/inference/prediction.h>
#include <coordinator/store/float_text.h>

#include <stdlib.h>
#include <string.h>

enum {
    OUTPUTS_MAX = 2,
    NUMBER_BYTES = 16, /* of a float as text */
    REPLY_COPIES = 3   /* while a buffer doubles */
};

struct output {
    const char *name, *datatype;
    enum { OUTPUT_SCORES, OUTPUT_CLASS_NAME, OUTPUT_CLASS, OUTPUT_FLAGS } kind;
    size_t width; /* 0: one value per sample */
};

struct writer {
    struct json_writer *json;
    FILE *binary; /* NULL: the data goes into the JSON */
};

static size_t list_outputs(const struct setup *setup, struct output out[OUTPUTS_MAX])
{
    const size_t width = prediction_width(setup);

    out[0] = (struct output){"prediction", "FP32", OUTPUT_SCORES, width};
    if (prediction_task(setup) == PREDICT_REGRESSION)
        return 1;
    out[1] = out[0];
    out[1].name = prediction_has_probabilities(setup) ? "probabilities" : "scores";
    if (!prediction_has_classes(setup))
        out[0] = (struct output){"prediction", "INT64", OUTPUT_FLAGS, width};
    else if (nn_schema_classes(setup->schema) > 0)
        out[0] = (struct output){"prediction", "BYTES", OUTPUT_CLASS_NAME, 0};
    else
        out[0] = (struct output){"prediction", "INT64", OUTPUT_CLASS, 0};
    return OUTPUTS_MAX;
}

json_t *model_outputs_describe(const struct setup *setup)
{
    const char *(*name_of)(const struct nn_schema *, size_t) =
        prediction_has_classes(setup) ? nn_schema_class : nn_schema_target;
    struct output outputs[OUTPUTS_MAX];
    const size_t count = list_outputs(setup, outputs);
    json_t *list = json_array();

    for (const struct output *at = outputs; at < outputs + count; at++) {
        json_t *item = json_pack(at->width ? "{sssss[ii]}" : "{sssss[i]}", "name", at->name,
                                 "datatype", at->datatype, "shape", -1, (int)at->width);
        json_t *columns = json_array();

        for (size_t i = 0; i < at->width && name_of(setup->schema, i); i++)
            json_array_append_new(columns, json_string(name_of(setup->schema, i)));
        if (json_array_size(columns) > 0)
            json_object_set(item, "columns", columns);
        json_decref(columns);
        json_array_append_new(list, item);
    }
    return list;
}

size_t model_outputs_sample_len(const struct setup *setup)
{
    size_t longest_name = 0;

    for (size_t i = 0; nn_schema_class(setup->schema, i); i++) {
        const size_t len = strlen(nn_schema_class(setup->schema, i));

        longest_name = len > longest_name ? len : longest_name;
    }
    const size_t text_len = NUMBER_BYTES * prediction_columns(setup) + 2 * longest_name;

    return nn_model_outputs(setup->model) * sizeof(float) + REPLY_COPIES * text_len;
}

static void write_integer(const struct writer *writer, uint64_t value)
{
    if (writer->binary)
        fwrite(&value, sizeof value, 1, writer->binary);
    else
        json_write_uint(writer->json, NULL, value);
}

static void write_float(struct json_writer *json, float value)
{
    char text[FLOAT_TEXT_MAX + 1];

    text[float_text(value, text)] = '\0';
    json_write_encoded(json, NULL, text);
}

static void write_class(const struct writer *writer, const char *name, size_t idx)
{
    char number[24];

    snprintf(number, sizeof number, "%zu", idx);
    name = name ? name : number;
    const uint32_t len = (uint32_t)strlen(name);
    if (writer->binary) {
        fwrite(&len, sizeof len, 1, writer->binary);
        fputs(name, writer->binary);
    } else {
        json_write_text(writer->json, NULL, name);
    }
}

static void write_sample(const struct writer *writer, const struct setup *setup,
                         const struct output *output, const float *values, float *scores)
{
    const size_t best = prediction_scores(setup, values, scores);

    switch (output->kind) {
    case OUTPUT_SCORES:
        if (writer->binary)
            fwrite(scores, sizeof *scores, output->width, writer->binary);
        for (size_t i = 0; !writer->binary && i < output->width; i++)
            write_float(writer->json, scores[i]);
        break;
    case OUTPUT_CLASS_NAME:
        write_class(writer, nn_schema_class(setup->schema, best), best);
        break;
    case OUTPUT_CLASS:
        write_integer(writer, best);
        break;
    case OUTPUT_FLAGS:
        for (size_t i = 0; i < output->width; i++)
            write_integer(writer, values[i] > 0);
        break;
    }
}

static bool write_output(const struct writer *writer, const struct setup *setup,
                         const struct output *output, const float *values, size_t samples)
{
    struct json_writer *json = writer->json;
    float *scores = malloc(prediction_width(setup) * sizeof *scores);
    const long start = writer->binary ? ftell(writer->binary) : 0;
    const enum json_container last = writer->binary ? JSON_AS_OBJECT : JSON_AS_ARRAY;

    if (!scores)
        return false;
    json_write_open(json, NULL, JSON_AS_OBJECT);
    json_write_text(json, "name", output->name);
    json_write_text(json, "datatype", output->datatype);
    json_write_open(json, "shape", JSON_AS_ARRAY);
    json_write_uint(json, NULL, samples);
    if (output->width > 0)
        json_write_uint(json, NULL, output->width);
    json_write_close(json, JSON_AS_ARRAY);
    json_write_open(json, writer->binary ? "parameters" : "data", last);
    for (size_t i = 0; i < samples; i++)
        write_sample(writer, setup, output, values + i * nn_model_outputs(setup->model), scores);
    if (writer->binary)
        json_write_uint(json, "binary_data_size", (uint64_t)(ftell(writer->binary) - start));
    json_write_close(json, last);
    json_write_close(json, JSON_AS_OBJECT);
    free(scores);
    return true;
}

static const json_t *parameter(const json_t *object, const char *name)
{
    return json_object_get(json_object_get(object, "parameters"), name);
}

bool model_outputs_restore(const struct setup *setup, struct infer_request *request, float *outputs)
{
    const size_t width = nn_model_outputs(setup->model);

    for (size_t i = 0; i < request->samples; i++) {
        nn_schema_restore(setup->schema, outputs + i * width, width);
        if (!nn_all_finite(outputs + i * width, width))
            return infer_fail(request, HTTP_BAD_REQUEST, "the output for sample %zu is not finite",
                              i);
    }
    return true;
}

bool model_outputs_write(const struct setup *setup, struct infer_request *request,
                         const float *outputs, struct json_writer *json, FILE *binary)
{
    const json_t *wanted = json_object_get(request->options, "outputs");
    struct output all[OUTPUTS_MAX];
    const size_t count = list_outputs(setup, all), named = json_array_size(wanted);

    json_write_open(json, "outputs", JSON_AS_ARRAY);
    for (size_t i = 0; i < (named > 0 ? named : count); i++) {
        const json_t *item = json_array_get(wanted, i), *flag = parameter(item, "binary_data");
        const char *name = item ? json_string_value(json_object_get(item, "name")) : all[i].name;
        const struct output *output = &all[name && strcmp(name, all[0].name) != 0 ? count - 1 : 0];

        if (!name || named > count || strcmp(name, output->name) != 0 ||
            parameter(item, "classification")) {
            return infer_fail(
                request, HTTP_BAD_REQUEST,
                "invalid \"outputs\" (allowed: prediction%s%s; without classification)",
                count > 1 ? ", " : "", count > 1 ? all[1].name : "");
        }
        flag = flag ? flag : parameter(request->options, "binary_data_output");
        const struct writer writer = {json, json_is_true(flag) ? binary : NULL};
        if (!write_output(&writer, setup, output, outputs, request->samples))
            return infer_no_memory(request);
    }
    json_write_close(json, JSON_AS_ARRAY);
    return true;
}

char *model_outputs_csv(const struct setup *setup, const float *outputs, size_t samples,
                        size_t *len)
{
    float *scores = malloc(prediction_width(setup) * sizeof *scores);
    struct csv_writer csv;
    struct nn_error error;
    char *text = NULL;

    if (scores && csv_writer_open(&csv, &error) == 0) {
        prediction_write_header(&csv, setup, false);
        for (size_t i = 0; i < samples; i++)
            prediction_write_row(&csv, setup, outputs + i * nn_model_outputs(setup->model), scores,
                                 NULL);
        text = csv_writer_take(&csv);
        *len = csv.len;
    }
    free(scores);
    return text;
}
