/* SPDX-License-Identifier: MIT */
#include <coordinator/setup/class_weights.h>

#include <cluster/util/text.h>
#include <coordinator/setup/datasets.h>

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

enum { CLASSES_SHOWN = 8 };

/* Every class that occurs gets the same total weight, and the samples a mean weight of 1. */
static int balance(const struct setup *setup, float *out, struct nn_error *error)
{
    const size_t classes = nn_model_classes(setup->model);
    size_t occurring = 0;

    if (setup->is_federated) {
        return datasets_fail(error, "",
                             "a federated run does not count the nodes' classes (allowed: a list, "
                             "or weights by class name)");
    }
    const uint64_t samples = nn_dataset_count(setup->train);
    uint64_t *counts = calloc(classes, sizeof *counts);

    if (!counts)
        return datasets_fail(error, "", "not enough memory to count the classes");
    for (uint64_t id = 0; id < samples; id++)
        occurring += counts[datasets_class(setup->train, id)]++ == 0;
    for (size_t i = 0; i < classes; i++) {
        if (counts[i] > 0)
            out[i] = (float)((double)samples / ((double)occurring * (double)counts[i]));
    }
    free(counts);
    return 0;
}

/* Ends the error with the names of the classes. */
static int list_classes(const struct setup *setup, struct nn_error *error)
{
    const size_t classes = nn_model_classes(setup->model);
    char name[CONFIG_TEXT_MAX];

    text_append(error->text, sizeof error->text, "; the %zu classes are:", classes);
    for (size_t i = 0; i < classes && i < CLASSES_SHOWN; i++) {
        datasets_class_name(setup, i, name);
        text_append(error->text, sizeof error->text, "%s %.32s", i > 0 ? "," : "", name);
    }
    text_append(error->text, sizeof error->text, "%s", classes > CLASSES_SHOWN ? ", ..." : "");
    return -1;
}

static int take_list(const struct setup *setup, const json_t *list, float *out,
                     struct nn_error *error)
{
    if (json_array_size(list) != nn_model_classes(setup->model)) {
        text_format(error->text, sizeof error->text,
                    "has %zu weights, but needs one for each class", json_array_size(list));
        return list_classes(setup, error);
    }
    for (size_t i = 0; i < json_array_size(list); i++)
        out[i] = (float)json_number_value(json_array_get(list, i));
    return 0;
}

/* Removes the names that it finds from `names`. */
static int take_names(const struct setup *setup, json_t *names, float *out, struct nn_error *error)
{
    char name[CONFIG_TEXT_MAX];

    for (size_t i = 0; i < nn_model_classes(setup->model); i++) {
        datasets_class_name(setup, i, name);
        if (json_object_get(names, name))
            out[i] = (float)json_number_value(json_object_get(names, name));
        json_object_del(names, name);
    }
    if (json_object_size(names) == 0)
        return 0;
    text_format(error->text, sizeof error->text, "there is no class \"%.64s\"",
                json_object_iter_key(json_object_iter(names)));
    return list_classes(setup, error);
}

static bool has_classes(const struct setup *setup)
{
    const bool is_binary = nn_model_classes(setup->model) > nn_model_outputs(setup->model);

    return is_binary || !config_has_targets(&setup->config.data.train);
}

int class_weights_resolve(const struct setup *setup, float *out, struct nn_error *error)
{
    const size_t classes = nn_model_classes(setup->model);
    bool has_weight = false;
    int err;

    if (!has_classes(setup)) {
        return datasets_fail(error, "",
                             "the samples have targets, not classes (allowed: with labels, or one "
                             "target and the loss bce)");
    }
    for (size_t i = 0; i < classes; i++)
        out[i] = 1;
    json_t *given = json_loads(setup->config.train.class_weights, JSON_DECODE_ANY, NULL);

    if (!given)
        return datasets_fail(error, "", "not enough memory to read them");
    if (json_is_array(given))
        err = take_list(setup, given, out, error);
    else if (json_is_object(given))
        err = take_names(setup, given, out, error);
    else
        err = balance(setup, out, error);
    json_decref(given);
    for (size_t i = 0; i < classes; i++)
        has_weight |= out[i] > 0;
    if (err == 0 && !has_weight)
        return datasets_fail(error, "", "every weight is 0 (allowed: at least one above 0)");
    return err;
}

double class_weights_ratio(const struct setup *setup)
{
    float largest = 0, smallest = 0;

    if (!setup->tuning.weighs_classes || !setup->constants)
        return 0;
    for (size_t i = 0; i < nn_model_classes(setup->model); i++) {
        const float weight = setup->constants[nn_model_frozen(setup->model) + i];

        if (weight > largest)
            largest = weight;
        if (weight > 0 && (smallest == 0 || weight < smallest))
            smallest = weight;
    }
    return smallest > 0 ? (double)(largest / smallest) : 0;
}

double class_weights_of_sample(const struct setup *setup, uint64_t id)
{
    if (!setup->tuning.weighs_classes || !setup->constants)
        return 1;
    const float *weights = setup->constants + nn_model_frozen(setup->model);

    return (double)weights[datasets_class(setup->train, id)];
}
