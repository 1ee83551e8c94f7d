/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INIT_PHOTOS_H
#define COORDINATOR_INIT_PHOTOS_H

/* `init` for a folder of images, or a table of their paths. */

#include <coordinator/launch/args.h>

#include <cluster/config/config.h>
#include <nn/data.h>

struct init_photos {
    const struct args *args;
    const char *path;           /* of the data, absolute */
    const char *label, *target; /* the options, or NULL */
    struct config *config;
    struct nn_notes *notes;
    struct nn_error *error;
};

/* Is the data images?  Settings of data.columns ask for a table's other columns instead. */
bool init_photos_accepts(const struct init_photos *photos);

/* Fills config->data.train, test and image. */
int init_photos_describe(const struct init_photos *photos);

#endif
