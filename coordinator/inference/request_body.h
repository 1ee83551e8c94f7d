/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_REQUEST_BODY_H
#define COORDINATOR_INFERENCE_REQUEST_BODY_H

/*
 * Tells tensors from the files that `predict` takes: JSON rows, CSV or an image.  The contents
 * decide, because curl labels every body as a URL-encoded form.  A multipart form stands for the
 * one file in it.
 */

#include <coordinator/inference/models.h>
#include <coordinator/inference/tensors.h>

#define REQUEST_JSON_LEN_HEADER "Inference-Header-Content-Length"

struct request_body {
    struct models *models;
    const struct setup *setup;
    const struct http_request *http;
    size_t samples_max; /* a file is read up to one sample beyond it */
    struct nn_notes *notes;
};

/* Fills the request with tensors, or with the samples of a file.  false: see the request. */
bool request_body_decode(const struct request_body *body, struct infer_request *request);

#endif
