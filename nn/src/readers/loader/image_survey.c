/* SPDX-License-Identifier: MIT */
#include "image_survey.h"

#include <math.h>
#include <stdlib.h>

enum {
    PROBED_IMAGES = 32,
    CHOSEN_SIDE_MAX = 64,
    FAINT_GRAYS = 32, /* a cut-out this close to its background is hard to see */
    BLANK_GRAYS = 8,  /* an image with no more contrast shows nothing */
    ALIKE_GRAYS = 2,
    NARROW_ONE_IN = 8 /* of the levels from black to white */
};

static void add_traits(struct image_survey *survey, const struct image_traits *traits)
{
    const bool is_first = survey->full_scale <= 0;

    survey->count++;
    survey->light += traits->is_cut_out && traits->visible_gray > 255 - FAINT_GRAYS;
    survey->dark += traits->is_cut_out && traits->visible_gray < FAINT_GRAYS;
    if (traits->full_scale <= 0)
        return;
    survey->full_scale = fmax(survey->full_scale, (double)traits->full_scale);
    survey->low = is_first ? (double)traits->low : fmin(survey->low, (double)traits->low);
    survey->high = is_first ? (double)traits->high : fmax(survey->high, (double)traits->high);
}

/* Decodes the first image that can be read in part `idx` of `parts` of the list.  With
 * `only_traits`, the image may be all 0. */
static bool open_part(struct image *image, const struct image_list *list, size_t idx, size_t parts,
                      bool only_traits)
{
    const size_t total = list->files.count;
    char path[IMAGE_PATH_MAX];
    struct file_bytes file;

    for (size_t i = idx * total / parts; i < (idx + 1) * total / parts; i++) {
        nn_image_list_path(list, i, path);
        if (file_load_path(&file, path, NULL))
            continue;
        const struct image_request request = {path,
                                              file.at,
                                              file.len,
                                              .pixels = {.scales_jpeg = true},
                                              .wanted = {3, CHOSEN_SIDE_MAX, CHOSEN_SIDE_MAX},
                                              .pixels_max = NN_PIXELS_MAX};
        const bool is_known = only_traits && nn_image_lacks_traits(file.at, file.len);

        *image = (struct image){.pixels = NULL};
        const int err = is_known ? NN_OK : nn_image_decode(image, &request);
        file_unload(&file);
        if (!err)
            return true;
    }
    return false;
}

static size_t probed_count(const struct image_list *list)
{
    return list->files.count < PROBED_IMAGES ? list->files.count : PROBED_IMAGES;
}

/* The mean size, scaled down to what trains quickly. */
struct nn_shape nn_image_survey_shape(const struct image_list *list)
{
    const size_t count = probed_count(list);
    struct nn_shape shape = {1, 1, 1};
    double height = 0, width = 0;
    size_t decoded = 0;
    struct image image;

    for (size_t i = 0; i < count; i++) {
        if (!open_part(&image, list, i, count, false))
            continue;
        decoded++;
        height += image.file_height / (double)count;
        width += image.file_width / (double)count;
        if (nn_image_has_color(&image))
            shape.channels = 3;
        nn_image_close(&image);
    }
    if (decoded == 0)
        return shape;
    const double scale =
        fmin((double)count / (double)decoded, CHOSEN_SIDE_MAX / fmax(height, width));
    shape.height = (uint32_t)fmax(1, round(height * scale));
    shape.width = (uint32_t)fmax(1, round(width * scale));
    return shape;
}

static struct image_survey survey_parts(const struct image_list *list, size_t parts)
{
    const struct nn_image_options *options = &list->load->options->images;
    struct image_survey survey = {.count = 0};
    struct image image;

    for (size_t i = 0; i <= parts; i++) {
        if (options->on_progress && parts > PROBED_IMAGES)
            options->on_progress(i, parts, options->arg);
        if (i < parts && open_part(&image, list, i, parts, true)) {
            add_traits(&survey, &image.traits);
            nn_image_close(&image);
        }
    }
    return survey;
}

static bool needs_levels(const struct image_survey *survey)
{
    const double span = survey->high - survey->low;

    return span > 0 &&
           (2 * span < survey->full_scale || survey->low < 0 || survey->high > survey->full_scale);
}

struct nn_pixels nn_image_survey_pixels(const struct image_list *list)
{
    struct image_survey survey = survey_parts(list, probed_count(list));
    struct nn_pixels pixels = {.background = NN_BACKGROUND_WHITE};

    if (needs_levels(&survey) && list->files.count > PROBED_IMAGES) /* so that none is clipped */
        survey = survey_parts(list, list->files.count);
    if (survey.light > 0)
        pixels.background = survey.dark > 0 ? NN_BACKGROUND_GRAY : NN_BACKGROUND_BLACK;
    if (!needs_levels(&survey))
        return pixels;
    /* Integers from near 0 are those of a sensor with fewer bits, whose full range may yet occur.
     */
    const bool has_fewer_bits =
        survey.full_scale > 1 && survey.low >= 0 && 4 * survey.low < survey.high;
    pixels.black = has_fewer_bits ? 0 : survey.low;
    pixels.white = has_fewer_bits ? exp2(ceil(log2(survey.high + 1))) - 1 : survey.high;
    return pixels;
}

void nn_image_survey_add(struct image_survey *survey, const struct image_traits *traits,
                         const uint8_t *sample, size_t len)
{
    bool is_blank = traits->is_cut_out;

    for (size_t i = 0; is_blank && i < len; i++)
        is_blank = abs(sample[i] - sample[0]) <= BLANK_GRAYS;
    if (is_blank && survey->blank++ == 0)
        survey->first_blank = survey->count;
    add_traits(survey, traits);
}

static bool warn_of_levels(const struct image_survey *survey, const struct load *load,
                           const struct nn_pixels *pixels)
{
    const double white = pixels->white > pixels->black ? pixels->white : survey->full_scale;
    const double span = survey->high - survey->low, range = white - pixels->black;
    const bool is_narrow = span > 0 && span * NARROW_ONE_IN < range;
    const bool is_clipped = survey->full_scale > 0 && (survey->low < pixels->black - range / 4 ||
                                                       survey->high > white + range / 4);

    if (is_narrow || is_clipped) {
        nn_note_warning(load->notes, load->path,
                        "its values of more than 8 bits run from %g to %g, but black is %g and "
                        "white %g, so the images are %s; see data.image.black and data.image.white",
                        survey->low, survey->high, pixels->black, white,
                        is_clipped ? "clipped" : "nearly uniform");
    }
    return is_narrow || is_clipped;
}

static bool are_alike(const struct nn_dataset *data)
{
    for (size_t i = data->inputs; i < data->count * data->inputs; i++) {
        if (abs(data->values[i] - data->values[i % data->inputs]) > ALIKE_GRAYS)
            return false;
    }
    return data->count > 1;
}

int nn_image_survey_report(const struct image_survey *survey, const struct load *load,
                           const struct nn_pixels *pixels, const struct nn_dataset *data)
{
#define BLANK                                                                                      \
    "%zu of %zu images are transparent and come out blank, such as '%.100s'; see "                 \
    "data.image.background"
    const char *file = nn_dataset_file(data, survey->first_blank),
               *first = file ? file : load->path;
    const bool has_wrong_levels = warn_of_levels(survey, load, pixels);

    if (2 * survey->blank > survey->count)
        return nn_load_report_spoiled(load, BLANK, survey->blank, survey->count, first);
    if (survey->blank > 0)
        nn_note_warning(load->notes, load->path, BLANK, survey->blank, survey->count, first);
    if (load->source->answers == NN_UNLABELLED || !are_alike(data))
        return NN_OK;
    return nn_load_report_spoiled(load, "all %zu images are alike after resizing%s", survey->count,
                                  has_wrong_levels ? "; see data.image.black and data.image.white"
                                                   : "");
}
