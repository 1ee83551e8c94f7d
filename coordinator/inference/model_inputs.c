/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/model_inputs.h>

#include <cluster/util/bytes.h>
#include <cluster/util/text.h>
#include <coordinator/inference/loaded_model.h>

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

enum { NPY_HEADER = 256, NPY_PREFIX = 10, NUMBER_MAX = 32, NAMES_SHOWN = 5, NAMES_TEXT_MAX = 256 };

json_t *model_inputs_describe(const struct setup *setup)
{
    const struct nn_shape shape = nn_model_shape(setup->model);
    json_t *inputs = json_array();
    struct nn_feature feature;

    for (size_t at = 0; nn_schema_next_feature(setup->schema, &at, &feature);) {
        json_array_append_new(inputs,
                              json_pack("{sssss[i]}", "name", feature.name, "datatype",
                                        feature.is_category ? "BYTES" : "FP64", "shape", -1));
    }
    if (json_array_size(inputs) > 0)
        return inputs;
    json_array_append_new(
        inputs,
        json_pack(shape.height * shape.width > 1 ? "{sssss[iiii]}" : "{sssss[ii]}", "name", "input",
                  "datatype", nn_schema_has_bytes(setup->schema) ? "UINT8" : "FP32", "shape", -1,
                  shape.channels, shape.height, shape.width));
    return inputs;
}

static void write_npy(FILE *out, const struct tensor *tensor)
{
    static const uint8_t prefix[NPY_PREFIX] = {
        0x93, 'N', 'U', 'M', 'P', 'Y', 1, 0, NPY_HEADER - NPY_PREFIX};

    fwrite(prefix, 1, sizeof prefix, out);
    int len = fprintf(out, "{'descr': '%c%c%zu', 'fortran_order': False, 'shape': (",
                      tensor->type->item == 1 ? '|' : '<', tensor->type->kind, tensor->type->item);
    for (size_t i = 0; i < tensor->rank; i++)
        len += fprintf(out, "%zu, ", tensor->shape[i]);
    fprintf(out, "%-*s\n", NPY_HEADER - NPY_PREFIX - len - 1, ")}");
    fwrite(tensor->bytes, 1, tensor->len, out);
}

/* With the fewest digits that keep the value, because a number may name a category. */
static void write_real(FILE *out, double value, bool is_float)
{
    char text[NUMBER_MAX];

    if (isnan(value))
        return;
    snprintf(text, sizeof text, "%.*g", is_float ? 7 : 15, value);
    if (is_float ? strtof(text, NULL) == (float)value : strtod(text, NULL) == value)
        fputs(text, out);
    else
        fprintf(out, "%.17g", value);
}

static void write_quoted(FILE *out, const char *text, size_t len)
{
    fputc('"', out);
    for (size_t i = 0; text && i < len; i++)
        if (fputc(text[i], out) == '"')
            fputc('"', out);
    fputc('"', out);
}

static bool has_header(const struct setup *setup)
{
    return nn_schema_target(setup->schema, 0) != NULL;
}

struct column {
    const char *name;
    const struct datatype *type;
    struct wire_cursor values;
};

static void write_cell(FILE *out, struct column *column)
{
    const struct datatype *type = column->type;
    const unsigned unused_bits = 64 - 8 * (unsigned)type->item;
    union {
        uint64_t bits;
        float narrow;
        double wide;
    } value = {.bits = 0};

    read_into(&column->values, &value, type->item);
    if (type->kind == 'S') {
        write_quoted(out, (const char *)read_bytes(&column->values, value.bits), value.bits);
        return;
    }
    fputc('"', out); /* or a lone missing value would be a blank line */
    if (type->kind == 'f')
        write_real(out, unused_bits ? (double)value.narrow : value.wide, unused_bits > 0);
    else if (type->kind == 'i')
        fprintf(out, "%" PRId64, (int64_t)(value.bits << unused_bits) >> unused_bits);
    else
        fprintf(out, "%" PRIu64, value.bits);
    fputc('"', out);
}

/* The search starts at `hint`, since clients usually keep the order of the metadata. */
static const struct tensor *find_input(const struct infer_request *request, const char *name,
                                       size_t hint)
{
    for (size_t i = 0; i < request->count; i++) {
        const struct tensor *tensor = &request->inputs[(hint + i) % request->count];

        if (strcmp(tensor->name, name) == 0)
            return tensor;
    }
    return NULL;
}

/* Call when the inputs do not fit.  If one has an unknown name, that becomes the error. */
static void blame_unknown_name(const struct setup *setup, struct infer_request *request)
{
    json_t *inputs = model_inputs_describe(setup), *known = json_object();
    const size_t count = json_array_size(inputs);
    char names[NAMES_TEXT_MAX] = "";
    size_t missing = 0;

    for (size_t i = 0; i < count; i++) {
        const char *name = json_string_value(json_object_get(json_array_get(inputs, i), "name"));

        json_object_set(known, name, json_true());
        if (name && missing <= NAMES_SHOWN && !find_input(request, name, i))
            text_append(names, sizeof names, ++missing > NAMES_SHOWN ? "%s..." : "%s'%.40s'",
                        names[0] ? ", " : "; missing: ", name);
    }
    for (size_t i = 0; i < request->count; i++) {
        if (json_object_get(known, request->inputs[i].name))
            continue;
        infer_fail(request, HTTP_BAD_REQUEST,
                   "unknown input '%.64s'%s (GET /v2/models/NAME lists the inputs)",
                   request->inputs[i].name, names);
        break;
    }
    json_decref(known);
    json_decref(inputs);
}

/* Writes the feature columns in the schema's order. */
static bool write_csv(FILE *out, const struct setup *setup, struct infer_request *request)
{
    struct column *columns = calloc(request->count, sizeof *columns);
    const size_t rows = request->inputs[0].shape[0];
    struct nn_feature feature;
    size_t count = 0;

    if (!columns)
        return infer_no_memory(request);
    for (size_t at = 0; nn_schema_next_feature(setup->schema, &at, &feature);) {
        const struct tensor *tensor = find_input(request, feature.name, count);

        if (!tensor || count == request->count || tensor->count != rows ||
            strcmp(tensor->type->name, "FP16") == 0) {
            free(columns);
            infer_fail(request, HTTP_BAD_REQUEST,
                       "expected the input '%.200s' with the shape [%zu]%s", feature.name, rows,
                       tensor && tensor->count == rows ? ", not as FP16" : "");
            if (!tensor)
                blame_unknown_name(setup, request);
            return false;
        }
        columns[count++] =
            (struct column){feature.name, tensor->type, wire_reader(tensor->bytes, tensor->len)};
    }
    for (size_t i = 0; has_header(setup) && i < count; i++) {
        write_quoted(out, columns[i].name, strlen(columns[i].name));
        fputc(i + 1 == count ? '\n' : ',', out);
    }
    for (size_t i = 0; count > 0 && i < rows * count; i++) {
        write_cell(out, &columns[i % count]);
        fputc((i + 1) % count == 0 ? '\n' : ',', out);
    }
    free(columns);
    if (count == 0) {
        infer_fail(request, HTTP_BAD_REQUEST, "expected one input, of numbers");
        blame_unknown_name(setup, request);
    }
    return count > 0;
}

static bool is_array(const struct setup *setup, const struct infer_request *request)
{
    struct nn_feature feature;

    if (request->count > 1 || request->inputs[0].type->kind == 'S')
        return false;
    for (size_t at = 0; nn_schema_next_feature(setup->schema, &at, &feature);)
        if (strcmp(feature.name, request->inputs[0].name) == 0)
            return false;
    return true;
}

bool model_inputs_has_columns(const struct setup *setup)
{
    struct nn_feature feature;
    size_t at = 0;

    return nn_schema_next_feature(setup->schema, &at, &feature);
}

/* The loader takes no empty array, so the size of a sample is checked here. */
static bool check_empty_array(const struct setup *setup, struct infer_request *request)
{
    const struct tensor *tensor = &request->inputs[0];
    struct nn_feature feature;
    size_t values = 1, columns = 0;

    for (size_t i = 1; i < tensor->rank; i++)
        values *= tensor->shape[i];
    for (size_t at = 0; nn_schema_next_feature(setup->schema, &at, &feature);)
        columns++;
    /* With the robust encoding, an array has a value for each column, not each input. */
    return values == nn_model_inputs(setup->model) || (columns > 0 && values == columns) ||
           infer_fail(request, HTTP_BAD_REQUEST,
                      "inputs: a sample has %zu values, but model.input has %zu", values,
                      nn_model_inputs(setup->model));
}

static bool load(const struct setup *setup, struct infer_request *request, struct nn_notes *notes)
{
    struct nn_contents contents = {.format = is_array(setup, request) ? NN_ARRAYS : NN_TABLE,
                                   .name = "inputs"};
    struct nn_data_options options = loaded_model_options(setup);
    struct nn_data data = {.samples = NULL};
    struct nn_error error;
    char *bytes = NULL;

    if (request->samples == 0 && contents.format == NN_ARRAYS)
        return check_empty_array(setup, request);
    FILE *out = open_memstream(&bytes, &contents.len);
    if (out && contents.format == NN_ARRAYS)
        write_npy(out, &request->inputs[0]);
    bool ok = out && (contents.format == NN_ARRAYS || write_csv(out, setup, request));
    if (!out || fclose(out) != 0)
        ok = infer_no_memory(request);
    contents.bytes = bytes;
    options.csv = (struct nn_csv){
        has_header(setup) ? NN_HEADER_YES : NN_HEADER_NO, ',', '.', "UTF-8", 0, options.csv.missing,
        .is_unchecked = options.csv.is_unchecked};
    if (ok && request->samples > 0 &&
        nn_data_parse(&data, setup->schema, &contents, &options, notes, &error) < 0) {
        ok = infer_fail(request, HTTP_BAD_REQUEST, "%s", error.text);
        if (contents.format == NN_ARRAYS && model_inputs_has_columns(setup))
            blame_unknown_name(setup, request);
    }
    free(bytes);
    request->data = data.samples;
    return ok;
}

static bool gather(const struct setup *setup, struct infer_request *request, float *samples)
{
    const struct nn_dataset *data = request->data;
    const struct nn_normalize normalize = setup_normalize(setup, nn_dataset_element(data));
    const size_t width = nn_model_inputs(setup->model);

    if (nn_dataset_count(data) != request->samples)
        return infer_fail(request, HTTP_BAD_REQUEST, "a sample has no values at all");
    for (uint64_t id = 0; id < request->samples; id++) {
        if (nn_dataset_gather(data, &normalize, &id, 1, samples + id * width, NULL) < 0)
            return infer_fail(request, HTTP_INTERNAL, "the model's data.normalize is not finite");
    }
    return true;
}

float *model_inputs_read(const struct setup *setup, struct infer_request *request,
                         struct nn_notes *notes)
{
    if (!request->is_file && !load(setup, request, notes))
        return NULL;
    float *samples =
        malloc((request->samples * nn_model_inputs(setup->model) + 1) * sizeof *samples);
    const bool ok =
        samples ? !request->data || gather(setup, request, samples) : infer_no_memory(request);
    nn_dataset_free(request->data);
    request->data = NULL;
    if (!ok)
        free(samples);
    return ok ? samples : NULL;
}
