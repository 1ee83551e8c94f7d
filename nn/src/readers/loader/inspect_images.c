/* SPDX-License-Identifier: MIT */
/* The public functions that look at images without loading them. */
#include "image_table.h"
#include "images.h"

int nn_image_table_find(struct nn_image_table *out, const struct nn_source *source,
                        const struct nn_csv *csv, struct nn_error *error)
{
    const struct nn_data_options options = {.csv = *csv};
    const struct load load = nn_load_plain(source, &options, error);

    return nn_image_table_probe(out, &load);
}

int nn_images_choose_pixels(struct nn_pixels *out, const struct nn_source *source,
                            const struct nn_data_options *options, struct nn_error *error)
{
    const struct load load = nn_load_plain(source, options, error);

    return nn_images_survey(out, &load);
}
