/* SPDX-License-Identifier: MIT */
#include "../table/profile.h"

int nn_profile_open(struct nn_profile *out, const struct nn_source *source,
                    const struct nn_csv *csv, struct nn_error *error)
{
    const struct nn_data_options options = {.csv = *csv, .errors_missing = true};
    struct load load = nn_load_plain(source, &options, error);

    load.is_inspection = true;
    return nn_profile_table(out, &load);
}
