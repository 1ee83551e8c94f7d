/* SPDX-License-Identifier: MIT */
#ifndef NN_PACKAGE_H
#define NN_PACKAGE_H

/* A ZIP archive of XML parts, such as .xlsx (ECMA-376 part 2).  Parts are parsed as they are
 * decompressed, within the limits of file_check_expansion. */

#include "file.h"
#include "xml_tag.h"

struct package {
    struct zip *zip;
    uint64_t packed, unpacked; /* bytes of the file, and of the parts read so far */
    const char *path;          /* borrowed, like the file's bytes and the error */
    struct nn_error *error;
};

/* Anything but NN_OK stops the parser. */
typedef int xml_visitor(void *context, const struct xml_tag *tag);

/* Close it even after a failure. */
int nn_package_open(struct package *package, const struct file_bytes *file, const char *path,
                    struct nn_error *error);
void nn_package_close(struct package *package);

bool nn_package_has(const struct package *package, const char *part);
int nn_package_parse(struct package *package, const char *part, xml_visitor *visit, void *context);

#endif
