/* SPDX-License-Identifier: MIT */
#ifndef LIB_SRC_SERVICE_ARRAYS_H
#define LIB_SRC_SERVICE_ARRAYS_H

/* Checks the application's descriptions of arrays, and translates them for the service.  Functions
 * with a status fail with GRADWIRE_EINVAL. */

#include <cluster/proto/service.h>
#include <gradwire/cluster.h>

#include <stdbool.h>

#define ARRAY_ELEMENTS_MAX 0x1p48

enum { HANDLE_MIN = 512 }; /* the regions below it are shared buffers */

bool array_is_handle(uint64_t number);

/* Accepts the types in which the service computes. */
int array_check_arithmetic(enum gradwire_dtype dtype);
int array_check_operands(const struct gradwire_operand *operands, size_t count, bool is_matmul);

/* For an array of `count` elements.  `len` gets the bytes from its first element to its end. */
int array_describe(struct service_layout *out, const struct gradwire_layout *layout, size_t count,
                   size_t *len);
int array_describe_file(struct service_file *out, const struct gradwire_file_array *array);

#endif
