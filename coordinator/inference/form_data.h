/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_FORM_DATA_H
#define COORDINATOR_INFERENCE_FORM_DATA_H

/*
 * Finds the file in a body of the type multipart/form-data (RFC 7578).  It copies nothing.
 *
 * libmicrohttpd's own parser refuses a boundary of one character, and finds no file whose name
 * lacks quotes, as .NET sends it.
 */

#include <stddef.h>

#define FORM_DATA_TYPE "multipart/form-data"

struct form_span {
    const char *bytes;
    size_t len;
};

/* Sets `file` to the contents of the only part that has a file name, and ignores other fields.
 * `type` is the whole Content-Type.  Returns NULL, or words that continue "the form ...". */
const char *form_data_file(struct form_span *file, const char *type, struct form_span body);

#endif
