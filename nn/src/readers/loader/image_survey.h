/* SPDX-License-Identifier: MIT */
#ifndef NN_IMAGE_SURVEY_H
#define NN_IMAGE_SURVEY_H

/* What a set of images is like: the size and conversion that suit it, and whether the conversion
 * leaves anything to learn from. */

#include "../io/image.h"
#include "image_list.h"

/* Zero it first. */
struct image_survey {
    size_t count;
    double full_scale, low, high; /* of the samples of more than 8 bits; 0: there are none */
    size_t light, dark;           /* cut-outs that would vanish on white, and on black */
    size_t blank, first_blank;    /* cut-outs that did vanish, and the first one's place */
};

/* Both decode some of the list's images, and pass over those that cannot be read. */
struct nn_shape nn_image_survey_shape(const struct image_list *list);
struct nn_pixels nn_image_survey_pixels(const struct image_list *list);

/* Takes each resized sample in turn. */
void nn_image_survey_add(struct image_survey *survey, const struct image_traits *traits,
                         const uint8_t *sample, size_t len);

/* Reports if the samples, which were all added, lost their contrast or are all alike. */
int nn_image_survey_report(const struct image_survey *survey, const struct load *load,
                           const struct nn_pixels *pixels, const struct nn_dataset *data);

#endif
