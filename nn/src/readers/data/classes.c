/* SPDX-License-Identifier: MIT */
#include "classes.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { CODE_SAMPLES_MIN = 4 }; /* for each class, on average */

static uint32_t class_count(const struct load *load)
{
    return load->options->binary ? 2 : load->options->outputs;
}

bool nn_classes_is_index(const struct load *load, double label)
{
    return label >= 0 && label < class_count(load) && label == floor(label);
}

/* NaN for text. */
static double number_of(const char *label)
{
    double value;

    return nn_cell_number(nn_cell_of(label), '.', &value) ? value : (double)NAN;
}

static int fit(struct class_map *map, const struct load *load, const struct names *labels,
               uint64_t samples, bool keeps_codes)
{
    const uint32_t outputs = load->options->outputs;
    struct names *classes = &load->fit->classes;
    size_t outside = NAMES_NONE, fraction = NAMES_NONE;
    char shown[NAMES_SHOWN_MAX];
    bool numeric = true;

    for (size_t i = labels->count; i-- > 0;) {
        const double value = number_of(nn_names_at(labels, i));

        numeric = numeric && !isnan(value);
        outside = nn_classes_is_index(load, value) ? outside : i;
        fraction = value > floor(value) ? i : fraction;
    }
    if (outside == NAMES_NONE && !(keeps_codes && nn_names_padded_twin(labels)))
        return NN_OK;
    if (!nn_names_sort(classes, labels, keeps_codes))
        return load_no_memory(load);
    nn_names_show(classes, shown);
    /* Codes such as the diagnosis 401.9 recur, and measurements hardly do. */
    const bool recur = CODE_SAMPLES_MIN * classes->count <= samples;
    if (numeric && fraction != NAMES_NONE && !recur && load->source->format != NN_FOLDER) {
        map->bad = fraction;
        snprintf(map->problem, sizeof map->problem,
                 "is not an integer label; to predict a number, use target or targets, and if "
                 "the labels are codes, put a letter before each");
        return NN_EFORMAT;
    }
    if (outputs == 0 || classes->count == class_count(load)) {
        nn_note(load->notes, load->path, "%zu classes: %s", classes->count, shown);
        if (nn_names_lookalike(classes)) {
            nn_note_warning(
                load->notes, load->path,
                "the label '%s' occurs in several spellings, which count as different classes",
                nn_names_lookalike(classes));
        }
        return NN_OK;
    }
    if (!numeric) {
        return nn_load_fail(load,
                            "has %zu classes (%s), but the model has %u output%s; give the last "
                            "layer %zu outputs, or run init again with the same data settings",
                            classes->count, shown, outputs, plural(outputs), classes->count);
    }
    map->bad = outside;
    snprintf(map->problem, sizeof map->problem,
             "is not a label from 0 to %u: the data has %zu classes, but the model has %u output%s",
             class_count(load) - 1, classes->count, outputs,
             outputs == 1 ? "; to predict a number, use target or targets" : "s");
    return NN_EFORMAT;
}

static int map_label(struct class_map *map, const struct load *load, const char *label, size_t idx)
{
    const struct names *classes = &load->schema->classes;
    const struct cell cell = nn_cell_of(label);
    const double value =
        nn_cell_is_in(cell, "true\nfalse") ? nn_cell_boolean(cell) : number_of(label);
    char shown[NAMES_SHOWN_MAX];

    if (classes->count > 0)
        map->classes[idx] = nn_names_find(classes, label);
    else
        map->classes[idx] = nn_classes_is_index(load, value) ? (size_t)value : NAMES_NONE;
    if (map->classes[idx] != NAMES_NONE)
        return NN_OK;
    map->bad = idx;
    if (classes->count > 0)
        file_fail(load->mismatch, NN_EFORMAT, "unknown class", "a label is none of: %s",
                  nn_names_show(classes, shown));
    else
        file_fail(load->mismatch, NN_EFORMAT, "unknown class",
                  "a label is not a number from 0 to %u, and the run names no classes",
                  class_count(load) - 1);
    if (classes->count > 0)
        snprintf(map->problem, sizeof map->problem, "is not a class of the training data (%s)",
                 nn_names_show(classes, shown));
    else
        snprintf(map->problem, sizeof map->problem, "is not a label from 0 to %u%s",
                 class_count(load) - 1,
                 value > floor(value) ? "; to predict a number, use target or targets" : "");
    return NN_EFORMAT;
}

int nn_classes_map(struct class_map *map, const struct load *load, const struct names *labels,
                   uint64_t samples, bool keeps_codes)
{
    *map = (struct class_map){.classes = calloc(labels->count + 1, sizeof *map->classes),
                              .bad = NAMES_NONE};
    if (!map->classes)
        return load_no_memory(load);
    if (labels->count > NN_CLASSES_MAX)
        return nn_load_fail(load, "has more than %d classes, which is the limit", NN_CLASSES_MAX);
    int err = load->fit ? fit(map, load, labels, samples, keeps_codes) : NN_OK;
    if (!err && class_count(load) > 0 && load->schema->classes.count > class_count(load))
        return nn_load_fail(load, "the saved preprocessing has %zu classes, but the model has %u",
                            load->schema->classes.count, class_count(load));
    for (size_t i = 0; !err && i < labels->count; i++)
        err = map_label(map, load, nn_names_at(labels, i), i);
    return err;
}
