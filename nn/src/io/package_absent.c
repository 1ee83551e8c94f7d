/* SPDX-License-Identifier: MIT */
/* Replaces package.c in the core build.  No package opens, so no part is ever read. */
#include "package.h"

#include <stdlib.h>

int nn_package_open(struct package *package, const struct file_bytes *file, const char *path,
                    struct nn_error *error)
{
    *package = (struct package){.packed = file->len, .path = path, .error = error};
    return file_fail(error, NN_EFORMAT, path,
                     "this core build cannot read workbooks or other ZIP archives; export the "
                     "table as CSV, or install libzip-dev and libexpat1-dev and make the default "
                     "build");
}

void nn_package_close(struct package *package)
{
    (void)package;
}

bool nn_package_has(const struct package *package, const char *part)
{
    (void)package;
    (void)part;
    abort();
}

int nn_package_parse(struct package *package, const char *part, xml_visitor *visit, void *context)
{
    (void)package;
    (void)part;
    (void)visit;
    (void)context;
    abort();
}
