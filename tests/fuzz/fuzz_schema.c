/* SPDX-License-Identifier: MIT */
/* Saved preprocessing.  An accepted schema either refuses a table or encodes it as finite values.
 */
#include "fuzz.h"

#include <nn/data.h>
#include <nn/src/dataset/dataset.h>

#include <assert.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static const uint8_t table[] = "a,b,d,y\n1.5,p,2021-03-15 08:00,1\n,q,,2\n3,r p,1/2/03,1\n";
    struct nn_source source = {NN_TABLE, fuzz_file(1, table, sizeof table - 1), .columns = "last"};
    struct nn_schema *schema;

    if (nn_schema_read(&schema, fuzz_file(0, bytes, len), NULL) != NN_OK)
        return 0;
    for (int answers = NN_UNLABELLED; answers <= NN_TARGETS; answers++) {
        const struct nn_data_options options = {.outputs = answers == NN_LABELS ? 2 : 1,
                                                .split = nn_schema_split(schema)};
        struct nn_data data;

        source.answers = (enum nn_answers)answers;
        if (nn_data_load(&data, schema, &source, &options, NULL, NULL) != NN_OK)
            continue;
        const size_t inputs = nn_dataset_inputs(data.samples);
        float *x = nn_floats(inputs);

        for (uint64_t id = 0; x && id < data.samples->count; id++) {
            nn_dataset_gather(data.samples, &(struct nn_normalize){1, 0, 1}, &id, 1, x, NULL);
            assert(nn_all_finite(x, inputs));
        }
        nn_floats_free(x);
        assert(answers != NN_LABELS || dataset_labels(data.samples)[0] < options.outputs);
        nn_data_free(&data);
    }
    nn_schema_free(schema);
    return 0;
}
