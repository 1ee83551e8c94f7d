/* SPDX-License-Identifier: MIT */
#ifndef NN_SAFETENSORS_H
#define NN_SAFETENSORS_H

#include "nn/nn.h"

/* nn_safetensors_metadata for a value of any length; free() it. */
int safetensors_metadata(char **out, const char *path, const char *key, struct nn_error *error);

#endif
