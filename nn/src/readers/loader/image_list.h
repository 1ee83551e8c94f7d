/* SPDX-License-Identifier: MIT */
#ifndef NN_IMAGE_LIST_H
#define NN_IMAGE_LIST_H

/* The image files that a folder or a table names, with their answers, and the report on those that
 * cannot be read. */

#include "../data/load.h"

enum { IMAGE_PATH_MAX = 4096 };

/* Zero it and set `load`. */
struct image_list {
    const struct load *load;
    char root[IMAGE_PATH_MAX]; /* what the files are relative to, with its slash; or "" */
    struct names files;        /* a table may repeat one */
    struct names labels;       /* distinct */
    uint32_t targets;          /* of each file; 0: it has a label, or no answer */
    float *answers;            /* (files, targets), or (files) indices into `labels` */
    size_t capacity;           /* of `answers`, in files */
    size_t rejected;
    struct nn_error first_rejected;
};

/* label and targets may be NULL.  Rejects a name that is not UTF-8. */
int nn_image_list_add(struct image_list *list, const char *name, const char *label,
                      const float *targets);
void nn_image_list_close(struct image_list *list);

/* Is it named like an image? */
bool nn_image_has_suffix(const char *name);

/* Does the file that a table names exist?  The name may have backslashes, or lack its suffix. */
bool nn_image_locate(char path[IMAGE_PATH_MAX], const char *root, const char *name);

void nn_image_list_path(const struct image_list *list, size_t idx, char path[IMAGE_PATH_MAX]);

/* Records an image that cannot be read. */
void nn_image_list_reject(struct image_list *list, const struct nn_error *why);

/* After the last rejection: fails unless the options allow them. */
int nn_image_list_settle(const struct image_list *list, size_t accepted);

#endif
