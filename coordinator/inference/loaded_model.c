/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/loaded_model.h>

#include <cluster/util/text.h>
#include <coordinator/setup/datasets.h>
#include <coordinator/setup/messages.h>

#include <stdlib.h>

int loaded_model_read_config(struct loaded_model *model, const char *path, struct nn_error *error)
{
    text_format(model->config_path, sizeof model->config_path, "%s", path);
    if (setup_model(&model->setup, model->config_path, NULL, 0, NULL) != 0)
        return datasets_fail(error, "", model->setup.why);
    return 0;
}

int loaded_model_read_weights(struct loaded_model *model, const char *path,
                              struct model_memory *memory, struct nn_error *error)
{
    struct setup *setup = &model->setup;
    char warning[sizeof error->text];
    size_t len;

    model->packed = packed_model_new(nn_model_parameters(setup->model), setup->config.model,
                                     setup->config.model_len, &len);
    if (!model->packed)
        return datasets_fail(error, "", "not enough memory");
    if (datasets_open_schema(setup, path, error) < 0)
        return -1;
    error->text[0] = '\0';
    if (nn_safetensors_read(path, setup->model, model->packed->weights, error) < 0)
        return -1;
    text_format(warning, sizeof warning, "warning: %s", error->text);
    if (error->text[0])
        setup_note(setup, warning);
    model->block = inference_block(setup->model, len);
    if (inference_open(&model->inference, setup->model, model->packed->weights, memory) < 0)
        return datasets_fail(error, "", "not enough memory");
    return 0;
}

void loaded_model_close(struct loaded_model *model)
{
    inference_free(model->inference);
    setup_close(&model->setup);
    free(model->packed);
}

struct nn_data_options loaded_model_options(const struct setup *setup)
{
    struct nn_data_options options = datasets_options(&setup->config);

    options.input = nn_model_shape(setup->model);
    options.split.fraction = 0;
    options.csv = (struct nn_csv){.encoding = options.csv.encoding,
                                  .missing = options.csv.missing,
                                  .is_unchecked = options.csv.is_unchecked};
    return options;
}
