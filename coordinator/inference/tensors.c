/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/tensors.h>

#include <cluster/util/bytes.h>
#include <coordinator/inference/json_data.h>

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdlib.h>

enum {
    TREE_BYTES_EACH = 80, /* for a byte of JSON, which is reached by a list of empty objects */
    ALLOWED_MAX = 96
};

static_assert(TENSORS_JSON_MAX < 10000000, "as json_data_cut requires");

static const struct datatype datatypes[] = {
    {"FP32", 'f', 4},   {"FP64", 'f', 8},  {"FP16", 'f', 2},   {"BOOL", 'b', 1},
    {"BYTES", 'S', 4},  {"UINT8", 'u', 1}, {"UINT16", 'u', 2}, {"UINT32", 'u', 4},
    {"UINT64", 'u', 8}, {"INT8", 'i', 1},  {"INT16", 'i', 2},  {"INT32", 'i', 4},
    {"INT64", 'i', 8}};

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

bool infer_reserve(struct infer_request *request, size_t len)
{
    const enum http_status status = http_reserve(request->http, len);

    return status == HTTP_OK || infer_fail(request, status, "%s", http_refusal(status));
}

static int value_bits(const struct datatype *type)
{
    return type->kind == 'b' ? 1 : 8 * (int)type->item - (type->kind == 'i');
}

/* Converts a "data" list to the binary form. */
struct conversion {
    struct json_cursor text;
    struct tensor *tensor;    /* its `owned` has space for any valid list */
    struct json_scalar value; /* the latest */
    bool is_out_of_range;
};

static bool append(struct tensor *tensor, const void *bytes, size_t len)
{
    memcpy(tensor->owned + tensor->len, bytes, len);
    tensor->len += len;
    return true;
}

static bool write_integer(struct tensor *tensor, const struct json_scalar *value)
{
    const struct datatype *type = tensor->type;
    const int bits = value_bits(type);
    const bool is_real = value->kind == SCALAR_REAL;

    if (is_real && (value->real != floor(value->real) || fabs(value->real) >= 0x1p63))
        return false;
    const int64_t number = is_real ? (int64_t)value->real : value->integer;
    const bool fits =
        number < 0 ? type->kind == 'i' && ~number >> bits == 0 : bits == 64 || number >> bits == 0;

    return fits && append(tensor, &number, type->item);
}

static bool write_real(struct tensor *tensor, double wide)
{
    const float narrow = (float)wide;

    if (isinf(narrow))
        return false;
    return tensor->type->item == sizeof wide ? append(tensor, &wide, sizeof wide)
                                             : append(tensor, &narrow, sizeof narrow);
}

static bool write_text(struct tensor *tensor, const char *text, size_t len)
{
    return append(tensor, &(uint32_t){(uint32_t)len}, sizeof(uint32_t)) &&
           append(tensor, text, len);
}

static bool write_string(struct tensor *tensor, const struct json_scalar *value)
{
    json_t *string = json_loadb(value->text, value->len, JSON_DECODE_ANY, NULL);
    const bool ok =
        string && write_text(tensor, json_string_value(string), json_string_length(string));

    json_decref(string);
    return ok;
}

/* null is a missing value. */
static bool convert_value(struct conversion *c)
{
    struct tensor *tensor = c->tensor;
    const char kind = tensor->type->kind;

    if (!json_data_scalar(&c->text, kind == 'f' && tensor->type->item == sizeof(float), &c->value))
        return false;
    switch (c->value.kind) {
    case SCALAR_STRING:
        return kind == 'S' && write_string(tensor, &c->value);
    case SCALAR_NULL:
        return kind == 'S' ? write_text(tensor, "", 0)
                           : kind == 'f' && write_real(tensor, (double)NAN);
    case SCALAR_BOOLEAN:
        return kind != 'S' && kind != 'f' && write_integer(tensor, &c->value);
    case SCALAR_INTEGER:
    case SCALAR_REAL:
        break;
    }
    if (kind == 'S')
        return false;
    c->is_out_of_range =
        !(kind == 'f' ? write_real(tensor, c->value.real) : write_integer(tensor, &c->value));
    return !c->is_out_of_range;
}

/* A list of `count` values in all, which is flat, or nested as the shape says. */
static bool convert_list(struct conversion *c, size_t depth, size_t count)
{
    if (depth == c->tensor->rank || !json_data_take(&c->text, '['))
        return false;
    struct json_cursor ahead = c->text;
    const bool is_nested = json_data_take(&ahead, '[');
    const size_t size = is_nested ? c->tensor->shape[depth] : count;

    for (size_t i = 0; i < size; i++) {
        if (i > 0 && !json_data_take(&c->text, ','))
            return false;
        if (!(is_nested ? convert_list(c, depth + 1, count / size) : convert_value(c)))
            return false;
    }
    return json_data_take(&c->text, ']');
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

/* `data` is from the outline of `json`. */
static bool read_json_data(struct infer_request *request, struct tensor *tensor, const json_t *data,
                           struct json_cursor json)
{
    const json_t *offset = json_array_get(data, 0);
    const bool is_list = json_is_integer(offset) && json_integer_value(offset) > 0 &&
                         json_integer_value(offset) < json.end - json.at;
    struct conversion c = {{is_list ? json.at + json_integer_value(offset) : json.end, json.end},
                           tensor,
                           .is_out_of_range = false};
    const size_t text_len = json_data_list_len(c.text);

    if (tensor->type->kind == 'f' && tensor->type->item < sizeof(float))
        tensor->type = &datatypes[0]; /* text needs no rounding to FP16 */
    if (tensor->count <= text_len) {
        const size_t len =
            tensor->count * tensor->type->item + (tensor->type->kind == 'S' ? text_len : 0);

        if (!infer_reserve(request, len))
            return false;
        tensor->bytes = tensor->owned = malloc(len + 1);
        if (!tensor->owned)
            return infer_no_memory(request);
        if (convert_list(&c, 0, tensor->count))
            return true;
    }
    if (c.is_out_of_range)
        return fail_range(request, tensor, tensor->len / tensor->type->item, c.value.real);
    return infer_fail(request, HTTP_BAD_REQUEST,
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
                        struct json_cursor json, struct wire_cursor *binary)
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
    } else if (!read_json_data(request, tensor, json_object_get(input, "data"), json)) {
        return false;
    }
    if (tensor->bytes && has_right_len(tensor))
        return fits_fp32(request, tensor);
    return infer_fail(request, HTTP_BAD_REQUEST,
                      "input '%.64s': the binary data does not hold %zu %s values", name,
                      tensor->count, type);
}

static bool read_inputs(struct infer_request *request, const json_t *inputs,
                        struct json_cursor json, struct wire_cursor binary)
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
                         json, &binary))
            return false;
    request->samples = request->inputs[0].shape[0];
    return binary.left == 0 ||
           infer_fail(request, HTTP_BAD_REQUEST, "%zu bytes follow the last input", binary.left);
}

/* Returns the tree of the outline, or NULL with the request's failure. */
static json_t *parse_outline(struct infer_request *request, struct json_outline *outline,
                             const char *text, size_t len)
{
    json_error_t error;

    json_data_cut(outline, text, len);
    if (outline->depth > TENSORS_DEPTH_MAX) {
        infer_fail(request, HTTP_BAD_REQUEST, "the JSON is nested deeper than %d levels",
                   TENSORS_DEPTH_MAX);
        return NULL;
    }
    if (!infer_reserve(request, TREE_BYTES_EACH * outline->len))
        return NULL;
    json_t *root = json_loadb(outline->text, outline->len, JSON_REJECT_DUPLICATES, &error);

    if (root)
        return root;
    outline->len_max = (size_t)error.position;
    json_data_cut(outline, text, len);
    infer_fail(request, HTTP_BAD_REQUEST, "invalid JSON at byte %zu: %s", outline->taken,
               error.text);
    return NULL;
}

static json_t *parse_json(struct infer_request *request, const char *text, size_t len)
{
    const size_t capacity = 2 * len + JSON_OUTLINE_SPARE;

    if (!infer_reserve(request, capacity))
        return NULL;
    struct json_outline outline = {.text = malloc(capacity), .len_max = SIZE_MAX};
    json_t *root = outline.text ? parse_outline(request, &outline, text, len) : NULL;

    if (!outline.text)
        infer_no_memory(request);
    free(outline.text);
    http_release(request->http, capacity);
    return root;
}

static bool parse(struct infer_request *request, const char *body, size_t len, size_t json_len)
{
    json_t *root = parse_json(request, body, json_len);

    if (!root)
        return false;
    bool ok = read_inputs(request, json_object_get(root, "inputs"),
                          (struct json_cursor){body, body + json_len},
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
    return parse(request, body, len, json_len);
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
