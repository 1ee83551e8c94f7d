/* SPDX-License-Identifier: MIT */
#include <coordinator/setup/calibration.h>

#include <coordinator/setup/predictor.h>
#include <nn/internal/log_factor.h>

#include <stdlib.h>

enum { SAMPLES_MAX = 1 << 18 };

/* false: out of memory. */
static bool add_up(double *sums, const struct setup *setup, bool is_held_out, const float *weights)
{
    const struct nn_dataset *data = is_held_out ? setup->test : setup->train;
    struct predictor p;
    const bool is_open = predictor_open(&p, setup, data, weights);

    while (is_open && p.done < p.limit && p.done < SAMPLES_MAX) {
        const uint64_t id = predictor_next(&p);

        nn_dataset_gather_targets(data, &id, 1, p.targets);
        nn_log_factor_add(sums, setup->schema, is_held_out, p.targets, p.row, p.outputs);
    }
    predictor_close(&p);
    return is_open;
}

char *calibration_fit(const struct setup *setup, const float *weights)
{
    const size_t outputs = nn_model_outputs(setup->model);
    const bool has_held_out = setup->config.data.validation > 0; /* data.test stays a test */
    double *sums = calloc(nn_log_factor_sum_count(outputs), sizeof *sums);

    nn_thread_init();
    const bool ok = sums && add_up(sums, setup, false, weights) &&
                    (!has_held_out || add_up(sums, setup, true, weights));

    if (ok)
        nn_log_factor_fit(setup->schema, sums, outputs);
    free(sums);
    return ok ? nn_schema_json(setup->schema) : NULL;
}
