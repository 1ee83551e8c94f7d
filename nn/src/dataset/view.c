/* SPDX-License-Identifier: MIT */
#include "view.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

int view_transpose(struct view *view, size_t inputs, size_t channels)
{
    const size_t pixels = inputs / channels;

    assert(!view->means);
    view->places = calloc(inputs, sizeof *view->places);
    if (!view->places)
        return NN_ENOMEM;
    view->channels = channels;
    for (size_t i = 0; i < inputs; i++)
        view->places[i] = i % channels * pixels + i / channels;
    return NN_OK;
}

void view_close(struct view *view)
{
    free(view->rows);
    free(view->places);
    free(view->means);
    *view = (struct view){.rows = NULL};
}

void view_floats(const struct view *view, struct view_part part, float *restrict out)
{
    if (!view->means) {
        memcpy(out, part.stored, part.count * sizeof *out);
        return;
    }
    const double *means = view->means + part.first, *deviations = view->deviations + part.first;

    for (size_t i = 0; view->widens && i < part.count; i++)
        out[i] = (float)((part.stored[i] - means[i]) / deviations[i]);
    for (size_t i = 0; !view->widens && i < part.count; i++) {
        float value;

        memcpy(&value, part.stored + i * sizeof value, sizeof value);
        out[i] = (float)(((double)value - means[i]) / deviations[i]);
    }
}

void view_apply(const struct view *view, struct view_part part, size_t item, uint8_t *sample)
{
    float floats[VIEW_VALUES_MAX];
    const size_t *places = view->places ? view->places + part.first : NULL;

    assert(part.count <= VIEW_VALUES_MAX);
    if (item == sizeof(float)) {
        view_floats(view, part, floats);
        for (size_t i = 0; places && i < part.count; i++)
            memcpy(sample + places[i] * sizeof(float), &floats[i], sizeof(float));
        if (!places)
            memcpy(sample + part.first * sizeof(float), floats, part.count * sizeof(float));
    } else if (places) {
        for (size_t i = 0; i < part.count; i++)
            sample[places[i]] = part.stored[i];
    } else {
        memcpy(sample + part.first, part.stored, part.count);
    }
}
