/* SPDX-License-Identifier: MIT */
#ifndef NN_SAFETENSORS_H
#define NN_SAFETENSORS_H

#include "file.h"
#include "table.h"

/* Reads the header.  The file then stands at the data. */
int safetensors_read_index(struct table *out, struct file_in *file, struct nn_error *error);

/* nn_safetensors_metadata for a value of any length; free() it. */
int safetensors_metadata(char **out, const char *path, const char *key, struct nn_error *error);

#endif
