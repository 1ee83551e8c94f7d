/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/tensors.h>

#include <cluster/util/bytes.h>

#include <inttypes.h>
#include <math.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdlib.h>

enum { SMALL_JSON = 128 << 10, ALLOWED_MAX = 96 };

static const struct datatype datatypes[] = {
    {"FP32", 'f', 4},   {"FP64", 'f', 8},  {"FP16", 'f', 2},   {"BOOL", 'b', 1},
    {"BYTES", 'S', 4},  {"UINT8", 'u', 1}, {"UINT16", 'u', 2}, {"UINT32", 'u', 4},
    {"UINT64", 'u', 8}, {"INT8", 'i', 1},  {"INT16", 'i', 2},  {"INT32", 'i', 4},
    {"INT64", 'i', 8}};

/* A parsed tree takes many times the memory of its text, so large ones exist one at a time. */
static pthread_mutex_t large_json = PTHREAD_MUTEX_INITIALIZER;

bool infer_fail(struct infer_request *request, enum http_status status, const char *format, ...)
{
    va_list args;

    request->status = status;
    va_start(args, format);
    vsnprintf(request->error, sizeof request->error, format, args);
    va_end(args);
    return false;
}

bool infer_no_memory(struct infer_request *request)
{
    return infer_fail(request, HTTP_UNAVAILABLE, "not enough memory for the request");
}

static bool is_too_deep(const char *text, size_t len)
{
    bool quoted = false;
    int depth = 0;

    for (size_t i = 0; i < len && depth <= TENSORS_DEPTH_MAX; i++) {
        if (text[i] == '\\')
            i++;
        else if (text[i] == '"')
            quoted = !quoted;
        else if (!quoted)
            depth += (text[i] == '[' || text[i] == '{') - (text[i] == ']' || text[i] == '}');
    }
    return depth > TENSORS_DEPTH_MAX;
}

static int value_bits(const struct datatype *type)
{
    return type->kind == 'b' ? 1 : 8 * (int)type->item - (type->kind == 'i');
}

static bool write_integer(FILE *out, const struct datatype *type, const json_t *value)
{
    const int bits = value_bits(type);
    const double real = json_real_value(value);

    if (!(json_is_number(value) || json_is_boolean(value)) || real != floor(real) ||
        fabs(real) >= 0x1p63)
        return false;
    const int64_t number = json_integer_value(value) + (int64_t)real + json_is_true(value);
    const bool fits =
        number < 0 ? type->kind == 'i' && ~number >> bits == 0 : bits == 64 || number >> bits == 0;
    if (fits)
        fwrite_unlocked(&number, type->item, 1, out);
    return fits;
}

/* null is a missing value.  A number that is out of range is not written. */
static bool write_value(FILE *out, const struct datatype *type, const json_t *value)
{
    const double wide = json_is_null(value) ? (double)NAN : json_number_value(value);
    const uint32_t len = (uint32_t)json_string_length(value);
    const float narrow = (float)wide;

    if (type->kind == 'f') {
        if (isinf(narrow))
            return false;
        fwrite_unlocked(type->item == sizeof wide ? (const void *)&wide : &narrow, type->item, 1,
                        out);
        return json_is_number(value) || json_is_null(value);
    }
    if (type->kind != 'S')
        return write_integer(out, type, value);
    fwrite_unlocked(&len, sizeof len, 1, out);
    if (len > 0)
        fwrite_unlocked(json_string_value(value), 1, len, out);
    return json_is_string(value) || json_is_null(value);
}

/* The data is flat, or nested as the shape says.  `bad` gets a value that its type cannot hold. */
static bool write_values(FILE *out, const struct tensor *tensor, const json_t *data, size_t depth,
                         size_t count, const json_t **bad)
{
    const bool is_nested = json_is_array(json_array_get(data, 0));
    const size_t size = json_array_size(data);
    bool ok = depth < tensor->rank && size == (is_nested ? tensor->shape[depth] : count);

    for (size_t i = 0; ok && i < size; i++) {
        const json_t *item = json_array_get(data, i);

        ok = is_nested ? write_values(out, tensor, item, depth + 1, count / size, bad)
                       : write_value(out, tensor->type, item);
        if (!ok && !is_nested)
            *bad = item;
    }
    return ok;
}

static bool fail_range(struct infer_request *request, const struct tensor *tensor, size_t idx,
                       double value)
{
    const struct datatype *type = tensor->type;
    const int bits = value_bits(type);
    char allowed[ALLOWED_MAX] = "-3.4e38 to 3.4e38, because the model computes in FP32";

    if (type->kind != 'f')
        snprintf(allowed, sizeof allowed, "integers from %.0f to %" PRIu64 " for %s",
                 type->kind == 'i' ? -ldexp(1, bits) : 0, (UINT64_MAX >> (64 - bits)) & INT64_MAX,
                 type->name);
    return infer_fail(request, HTTP_BAD_REQUEST,
                      "input '%.64s': sample %zu has the value %.15g (allowed: %s)", tensor->name,
                      idx * tensor->shape[0] / tensor->count, value, allowed);
}

static bool fits_fp32(struct infer_request *request, const struct tensor *tensor)
{
    struct wire_cursor r = wire_reader(tensor->bytes, tensor->len);

    if (tensor->type->kind != 'f' || tensor->type->item != sizeof(double))
        return true;
    for (size_t i = 0; i < tensor->count; i++) {
        double value = 0;

        wire_f64(&r, &value);
        if (isfinite(value) && !isfinite((float)value))
            return fail_range(request, tensor, i, value);
    }
    return true;
}

static bool read_json_data(struct infer_request *request, struct tensor *tensor, const json_t *data)
{
    FILE *out = open_memstream(&tensor->owned, &tensor->len);
    const json_t *bad = NULL;

    if (!out)
        return infer_no_memory(request);
    if (tensor->type->kind == 'f' && tensor->type->item < sizeof(float))
        tensor->type = &datatypes[0]; /* text needs no rounding to FP16 */
    const bool ok = write_values(out, tensor, data, 0, tensor->count, &bad);
    fclose(out);
    tensor->bytes = tensor->owned;
    if (json_is_number(bad) && tensor->type->kind != 'S')
        return fail_range(request, tensor, tensor->len / tensor->type->item,
                          json_number_value(bad));
    return ok ||
           infer_fail(request, HTTP_BAD_REQUEST,
                      "input '%.64s': expected \"data\" with %zu %s values, flat or nested by "
                      "its shape",
                      tensor->name, tensor->count, tensor->type->name);
}

static bool has_right_len(const struct tensor *tensor)
{
    struct wire_cursor r = wire_reader(tensor->bytes, tensor->len);

    if (tensor->type->kind != 'S')
        return tensor->len == tensor->count * tensor->type->item;
    for (size_t i = 0; i < tensor->count && !r.failed; i++) {
        uint32_t len = 0;

        wire_u32(&r, &len);
        read_bytes(&r, len);
    }
    return read_done(&r);
}

/* Only the first size may be 0: an empty batch. */
static bool read_shape(struct infer_request *request, struct tensor *tensor, const json_t *shape)
{
    const json_t *first = json_array_get(shape, 0);
    const bool is_empty = json_is_integer(first) && json_integer_value(first) == 0;

    tensor->rank = json_array_size(shape);
    tensor->count = tensor->rank >= 1 && tensor->rank <= TENSORS_RANK_MAX;
    for (size_t i = is_empty; i < tensor->rank && tensor->count > 0; i++) {
        const json_int_t size = json_integer_value(json_array_get(shape, i));

        tensor->shape[i] = size > 0 ? (size_t)size : 0;
        if (tensor->shape[i] > TENSORS_BODY_MAX / tensor->count)
            return infer_fail(request, HTTP_TOO_LARGE, "input '%.64s' has more than %d values",
                              tensor->name, TENSORS_BODY_MAX);
        tensor->count *= tensor->shape[i];
    }
    if (tensor->count == 0) {
        return infer_fail(request, HTTP_BAD_REQUEST,
                          "input '%.64s': expected a \"shape\" of 1 to %d positive integers, of "
                          "which the first may be 0",
                          tensor->name, TENSORS_RANK_MAX);
    }
    tensor->count *= !is_empty;
    return true;
}

static bool read_tensor(struct infer_request *request, struct tensor *tensor, const json_t *input,
                        struct wire_cursor *binary)
{
    const char *name = json_string_value(json_object_get(input, "name"));
    const char *type = json_string_value(json_object_get(input, "datatype"));
    const json_t *size = json_object_get(json_object_get(input, "parameters"), "binary_data_size");

    if (!name || !type)
        return infer_fail(request, HTTP_BAD_REQUEST, "each input needs a name and a datatype");
    tensor->name = strdup(name);
    if (!tensor->name)
        return infer_no_memory(request);
    for (size_t i = 0; i < sizeof datatypes / sizeof *datatypes; i++)
        if (strcmp(type, datatypes[i].name) == 0)
            tensor->type = &datatypes[i];
    if (!tensor->type) {
        return infer_fail(request, HTTP_BAD_REQUEST,
                          "input '%.64s': unknown datatype %.16s (allowed: FP16 to FP64, INT8 to "
                          "INT64, UINT8 to UINT64, BOOL, BYTES)",
                          name, type);
    }
    if (!read_shape(request, tensor, json_object_get(input, "shape")))
        return false;
    if (size) {
        tensor->len = (size_t)json_integer_value(size);
        tensor->bytes = (const char *)read_bytes(binary, tensor->len);
    } else if (!read_json_data(request, tensor, json_object_get(input, "data"))) {
        return false;
    }
    if (tensor->bytes && has_right_len(tensor))
        return fits_fp32(request, tensor);
    return infer_fail(request, HTTP_BAD_REQUEST,
                      "input '%.64s': the binary data does not hold %zu %s values", name,
                      tensor->count, type);
}

static bool read_inputs(struct infer_request *request, const json_t *inputs,
                        struct wire_cursor binary)
{
    const size_t count = json_array_size(inputs);

    if (count == 0)
        return infer_fail(request, HTTP_BAD_REQUEST,
                          "expected an object with a list of \"inputs\"");
    request->inputs = calloc(count, sizeof *request->inputs);
    if (!request->inputs)
        return infer_no_memory(request);
    for (size_t i = 0; i < count; i++)
        if (!read_tensor(request, &request->inputs[request->count++], json_array_get(inputs, i),
                         &binary))
            return false;
    request->samples = request->inputs[0].shape[0];
    return binary.left == 0 ||
           infer_fail(request, HTTP_BAD_REQUEST, "%zu bytes follow the last input", binary.left);
}

static bool parse(struct infer_request *request, const char *body, size_t len, size_t json_len)
{
    json_error_t error;
    json_t *root = json_loadb(body, json_len, JSON_REJECT_DUPLICATES, &error);

    if (!root)
        return infer_fail(request, HTTP_BAD_REQUEST, "invalid JSON at line %d, column %d: %s",
                          error.line, error.column, error.text);
    bool ok = read_inputs(request, json_object_get(root, "inputs"),
                          wire_reader(body + json_len, len - json_len));
    json_object_del(root, "inputs");
    if (ok && json_len > TENSORS_OPTIONS_MAX &&
        json_dumpb(root, NULL, 0, JSON_COMPACT) > TENSORS_OPTIONS_MAX)
        ok = infer_fail(request, HTTP_TOO_LARGE, "the JSON beside the inputs exceeds %d bytes",
                        TENSORS_OPTIONS_MAX);
    if (ok)
        request->options = root;
    else
        json_decref(root);
    return ok;
}

bool infer_request_decode(struct infer_request *request, const char *body, size_t len,
                          size_t json_len)
{
    if (json_len > len)
        return infer_fail(request, HTTP_BAD_REQUEST,
                          "Inference-Header-Content-Length: expected a number up to %zu", len);
    if (json_len > TENSORS_JSON_MAX)
        return infer_fail(request, HTTP_TOO_LARGE, "the JSON exceeds %d bytes; use binary tensors",
                          TENSORS_JSON_MAX);
    if (is_too_deep(body, json_len))
        return infer_fail(request, HTTP_BAD_REQUEST, "the JSON is nested deeper than %d levels",
                          TENSORS_DEPTH_MAX);
    if (json_len <= SMALL_JSON)
        return parse(request, body, len, json_len);
    pthread_mutex_lock(&large_json);
    const bool ok = parse(request, body, len, json_len);
    pthread_mutex_unlock(&large_json);
    return ok;
}

void infer_request_close(struct infer_request *request)
{
    for (size_t i = 0; i < request->count; i++) {
        free(request->inputs[i].name);
        free(request->inputs[i].owned);
    }
    free(request->inputs);
    nn_dataset_free(request->data);
    json_decref(request->options);
}
