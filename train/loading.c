/* SPDX-License-Identifier: MIT */
#include <train/loading.h>

#include <cluster/util/text.h>

#include <inttypes.h>
#include <string.h>

struct nn_csv loading_csv(const struct config_csv *csv)
{
    static const char separators[] = {'\0', ',', ';', '\t', '|', ' '},
                      decimals[] = {'\0', '.', ','};

    return (struct nn_csv){.header = (enum nn_header)config_choice(CONFIG_HEADERS, csv->header),
                           .separator =
                               separators[config_choice(CONFIG_SEPARATORS, csv->separator)],
                           .decimal = decimals[config_choice(CONFIG_DECIMALS, csv->decimal)],
                           .encoding = csv->encoding,
                           .skip_lines = csv->skip_lines,
                           .missing = csv->missing,
                           .is_unchecked = !csv->check};
}

enum nn_table_layout loading_layout(const struct config_csv *csv)
{
    return (enum nn_table_layout)config_choice(CONFIG_LAYOUTS, csv->layout);
}

struct nn_image_options loading_images(const struct config_image *image)
{
    const int background = config_choice(CONFIG_BACKGROUNDS, image->background);

    return (struct nn_image_options){
        .pixels = {image->black, image->white, (enum nn_background)background, image->scale_jpeg},
        .skip_bad = image->skip_bad};
}

double loading_scale(double scale, enum nn_element element)
{
    if (scale > 0)
        return scale;
    return element == NN_U8 ? 1.0 / 255 : 1;
}

int loading_check_targets(const struct nn_model *model, const struct nn_dataset *data,
                          struct nn_error *error)
{
    const uint32_t count = data && nn_model_loss(model) == NN_BCE ? nn_dataset_targets(data) : 0;
    float *targets = nn_floats(count);
    int err = targets ? 0 : -1;

    if (!targets)
        text_format(error->text, sizeof error->text, "not enough memory for the targets");
    for (uint64_t id = 0; err == 0 && count > 0 && id < nn_dataset_count(data); id++) {
        nn_dataset_gather_targets(data, &id, 1, targets);
        for (uint32_t i = 0; err == 0 && i < count; i++) {
            if (targets[i] >= 0.0f && targets[i] <= 1.0f)
                continue;
            text_format(error->text, sizeof error->text,
                        "target %" PRIu32 " of sample %" PRIu64
                        " is %g (allowed: 0 to 1 with the loss bce)",
                        i, id, (double)targets[i]);
            err = -1;
        }
    }
    nn_floats_free(targets);
    return err;
}

void loading_target_name(const struct nn_schema *schema, const struct nn_model *model,
                         const char *arrays, size_t idx, char out[CONFIG_TEXT_MAX])
{
    const char *column = nn_schema_target(schema, idx);
    const char *array = strchr(arrays, '\n');
    const int len = array ? (int)strcspn(array + 1, "\n") : 0;

    if (column)
        text_format(out, CONFIG_TEXT_MAX, "%s", column);
    else if (len > 0 && nn_model_outputs(model) == 1)
        text_format(out, CONFIG_TEXT_MAX, "%.*s", len, array + 1);
    else
        text_format(out, CONFIG_TEXT_MAX, "%zu", idx);
}

bool loading_normalizes_vectors(const struct nn_model *model)
{
    for (uint32_t i = 0; i < nn_model_layers(model); i++) {
        const struct nn_layer_report layer = nn_model_layer(model, i);

        if (strcmp(layer.kind, "batch_norm") == 0 && layer.parameters > 0 &&
            layer.out.height * layer.out.width == 1)
            return true;
    }
    return false;
}
