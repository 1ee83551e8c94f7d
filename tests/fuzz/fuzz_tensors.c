/* SPDX-License-Identifier: MIT */
/* An inference request in JSON.  jansson is the oracle for every value. */
#include "fuzz.h"

#include <coordinator/inference/tensors.h>

#include <assert.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum http_status http_reserve(struct http_request *request, size_t len)
{
    (void)request;
    return len < 1 << 26 ? HTTP_OK : HTTP_TOO_LARGE;
}

void http_release(struct http_request *request, size_t len)
{
    (void)request;
    (void)len;
}

/* Returns the bytes after those of these values. */
static const char *compare(const json_t *value, const struct datatype *type, const char *bytes)
{
    const double wide = json_is_null(value) ? (double)NAN : json_number_value(value);
    const float narrow = (float)wide;
    const uint32_t len = (uint32_t)json_string_length(value);

    if (json_is_array(value)) {
        for (size_t i = 0; i < json_array_size(value); i++)
            bytes = compare(json_array_get(value, i), type, bytes);
        return bytes;
    }
    if (type->kind == 'f') {
        assert(memcmp(bytes, type->item == 8 ? (const void *)&wide : &narrow, type->item) == 0);
    } else if (type->kind == 'S') {
        assert(memcmp(bytes, &len, sizeof len) == 0);
        assert(len == 0 || memcmp(bytes + sizeof len, json_string_value(value), len) == 0);
    } else {
        const int64_t whole =
            json_is_real(value) ? (int64_t)wide : json_integer_value(value) + json_is_true(value);

        assert(memcmp(bytes, &whole, type->item) == 0);
    }
    return bytes + type->item + len;
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    char *text = (char *)fuzz_copy(bytes, len);
    struct infer_request request = {.options = NULL};
    const bool is_accepted = len > 0 && infer_request_decode(&request, text, len, len);
    json_t *root = is_accepted ? json_loadb(text, len, 0, NULL) : NULL;

    for (size_t i = 0; root && i < request.count; i++) {
        const struct tensor *tensor = &request.inputs[i];
        const json_t *input = json_array_get(json_object_get(root, "inputs"), i);

        assert(!tensor->owned || compare(json_object_get(input, "data"), tensor->type,
                                         tensor->bytes) == tensor->bytes + tensor->len);
    }
    json_decref(root);
    infer_request_close(&request);
    free(text);
    return 0;
}
