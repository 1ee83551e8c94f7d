/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_INFERENCE_API_H
#define COORDINATOR_INFERENCE_INFERENCE_API_H

/* The routes of the Open Inference Protocol (KServe v2).  Their context is a struct models. */

#include <coordinator/listen/http.h>

enum { INFER_VALUES_MAX = 1 << 24 }; /* inputs and outputs of one request, after encoding */

extern const struct http_route inference_routes[];

#endif
