/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_TENSORS_H
#define COORDINATOR_INFERENCE_TENSORS_H

/* Decodes a request of the Open Inference Protocol, with JSON or binary tensors. */

#include <coordinator/listen/http.h>

#include <nn/nn.h>

#include <jansson.h>
#include <stdint.h>

enum {
    TENSORS_BODY_MAX = 64 << 20,
    TENSORS_JSON_MAX = 8 << 20,
    TENSORS_OPTIONS_MAX = 64 << 10, /* JSON other than the inputs */
    TENSORS_DEPTH_MAX = 16,
    TENSORS_RANK_MAX = 5,
    TENSORS_ERROR_MAX = 512
};

struct datatype {
    const char *name;
    char kind;   /* NumPy's: 'b', 'u', 'i', 'f', or 'S' for strings */
    size_t item; /* bytes; of a string, those of the length before it */
};

struct tensor {
    char *name;
    const struct datatype *type;
    size_t rank, shape[TENSORS_RANK_MAX], count;
    const char *bytes; /* in the binary form, whichever was sent */
    size_t len;
    char *owned;
};

/* It starts zeroed, except for `http`. */
struct infer_request {
    struct http_request *http;
    json_t *options; /* the request without its inputs */
    struct tensor *inputs;
    size_t count;
    size_t samples;
    bool is_file;            /* rows or an image came in place of tensors */
    struct nn_dataset *data; /* the samples, once they are loaded */
    enum http_status status; /* of a failure */
    char error[TENSORS_ERROR_MAX];
};

/* Borrows the body, whose first json_len bytes are JSON.  Close the request either way. */
bool infer_request_decode(struct infer_request *request, const char *body, size_t len,
                          size_t json_len);
void infer_request_close(struct infer_request *request);

/* Records a failure and returns false. */
__attribute__((format(printf, 3, 4))) bool
infer_fail(struct infer_request *request, enum http_status status, const char *format, ...);
bool infer_no_memory(struct infer_request *request);

/* http_reserve, which records a refusal as the failure. */
bool infer_reserve(struct infer_request *request, size_t len);

#endif
