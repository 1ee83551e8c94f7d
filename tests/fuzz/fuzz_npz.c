/* SPDX-License-Identifier: MIT */
/* A .npz archive of samples and labels.  Every accepted label has a class name. */
#include "fuzz.h"

#include <nn/data.h>
#include <nn/src/dataset/dataset.h>

#include <assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    const struct nn_source source = {NN_ARRAYS, fuzz_file(0, bytes, len), .answers = NN_LABELS};
    const struct nn_data_options options = {.standardize_features = true};
    struct nn_error error = {.key = ""};
    struct nn_data data;

    if (nn_data_fit(&data, &source, &options, NULL, &error) != NN_OK) {
        assert(error.text[0] != '\0');
        return 0;
    }
    for (uint64_t id = 0; id < data.samples->count; id++)
        assert(nn_schema_class(data.schema, dataset_labels(data.samples)[id]));
    nn_data_free(&data);
    return 0;
}
