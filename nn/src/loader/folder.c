/* SPDX-License-Identifier: MIT */
#include "folder.h"

#include "../data/classes.h"
#include "../io/image.h"

#include <dirent.h>
#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { DEPTH_MAX = 8, PATH_BYTES = 4096, PROBED_IMAGES = 32, CHOSEN_SIDE_MAX = 64 };

struct listing {
    const struct load *load;
    char path[PATH_BYTES]; /* the entry being visited */
    size_t root_len;       /* of the folder's path with its slash */
    struct names files;    /* relative to the folder */
    size_t skipped;
};

static bool is_directory(const char *path)
{
    struct stat info;

    return stat(path, &info) == 0 && S_ISDIR(info.st_mode);
}

static bool is_image(const char *path)
{
    return file_has_suffix(path, ".png") || file_has_suffix(path, ".jpg") ||
           file_has_suffix(path, ".jpeg");
}

bool nn_folder_accepts(const char *path)
{
    return is_directory(path) || is_image(path);
}

static int is_visible(const struct dirent *entry)
{
    return entry->d_name[0] != '.' && strcmp(entry->d_name, "__MACOSX") != 0;
}

static int compare(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static int add_file(struct listing *listing)
{
    const char *name = listing->path + listing->root_len;

    if (!is_image(name) || (listing->load->source->answers != NN_UNLABELLED && !strchr(name, '/')))
        listing->skipped++;
    else if (nn_names_add(&listing->files, name) == NAMES_NONE)
        return file_fail(listing->load->error, NN_EFORMAT, listing->path, "the name is not UTF-8");
    return NN_OK;
}

static int visit(struct listing *listing, unsigned depth)
{
    struct nn_error *error = listing->load->error;
    char *path = listing->path;
    const size_t len = strlen(path);
    struct dirent **entries;
    int err = NN_OK;

    if (!is_directory(path))
        return add_file(listing);
    if (depth > DEPTH_MAX)
        return file_fail(error, NN_EFORMAT, path,
                         "folders are nested more than %d deep, or a link forms a loop", DEPTH_MAX);
    const int count = scandir(path, &entries, is_visible, compare);
    if (count < 0)
        return file_fail(error, NN_EIO, path, "%s", strerror(errno));
    for (int i = 0; i < count; i++) {
        if (!err && (size_t)snprintf(path + len, PATH_BYTES - len, "/%s", entries[i]->d_name) >=
                        PATH_BYTES - len)
            err = file_fail(error, NN_EIO, path, "%s", strerror(ENAMETOOLONG));
        if (!err)
            err = visit(listing, depth + 1);
        free(entries[i]);
    }
    free(entries);
    return err;
}

static int open_image(struct image *image, struct listing *listing, const char *name)
{
    snprintf(listing->path + listing->root_len, PATH_BYTES - listing->root_len, "%s", name);
    return nn_image_open(image, listing->path, listing->load->error);
}

/* The mean size of some of the images, scaled down to what trains quickly. */
static int choose_shape(struct nn_shape *shape, struct listing *listing)
{
    const size_t total = listing->files.count,
                 count = total < PROBED_IMAGES ? total : PROBED_IMAGES;
    double height = 0, width = 0;

    shape->channels = 1;
    for (size_t i = 0; i < count; i++) {
        struct image image;
        const int err =
            open_image(&image, listing, nn_names_at(&listing->files, i * total / count));

        if (err)
            return err;
        height += image.height / (double)count;
        width += image.width / (double)count;
        if (nn_image_has_color(&image))
            shape->channels = 3;
        nn_image_close(&image);
    }
    const double scale = fmin(1, CHOSEN_SIDE_MAX / fmax(height, width));
    shape->height = (uint32_t)fmax(1, round(height * scale));
    shape->width = (uint32_t)fmax(1, round(width * scale));
    return NN_OK;
}

static size_t add_class(struct names *classes, const char *file)
{
    char name[CELL_TEXT_MAX];

    return nn_names_add(classes,
                        nn_cell_text((struct cell){.at = file, .len = strcspn(file, "/")}, name));
}

static int take_labels(struct nn_dataset *data, const struct listing *listing)
{
    const struct load *load = listing->load;
    struct class_map map = {.bad = NAMES_NONE};
    struct names found = {.count = 0};
    int err = NN_OK;

    for (size_t i = 0; !err && i < listing->files.count; i++)
        err = add_class(&found, nn_names_at(&listing->files, i)) == NAMES_NONE
                  ? load_no_memory(load)
                  : NN_OK;
    if (!err && load->fit && found.count < 2)
        err = nn_load_fail(
            load, "has images in only one subfolder, '%s'; expected one subfolder per class",
            nn_names_at(&found, 0));
    if (!err && load->fit && nn_names_find(&found, "train") != NAMES_NONE &&
        (nn_names_find(&found, "test") != NAMES_NONE || nn_names_find(&found, "val") != NAMES_NONE))
        err = nn_load_fail(load, "its subfolders are splits, not classes; use the train subfolder");
    if (!err)
        err = nn_classes_map(&map, load, &found);
    if (map.bad != NAMES_NONE)
        nn_load_fail(load, "the subfolder '%.60s' %s", nn_names_at(&found, map.bad), map.problem);
    for (size_t id = 0; !err && id < data->count; id++)
        dataset_labels(data)[id] =
            (uint32_t)map.classes[add_class(&found, nn_names_at(&data->files, id))];
    free(map.classes);
    nn_names_close(&found);
    return err;
}

/* A limit takes evenly spaced images, because the first ones are all of one class. */
static int allocate(struct nn_dataset *data, const struct listing *listing, struct nn_shape shape)
{
    const struct load *load = listing->load;
    const uint64_t total = listing->files.count, limit = load->source->limit;

    data->count = limit > 0 && limit < total ? limit : total;
    data->element = NN_U8;
    data->inputs = (size_t)shape.channels * shape.height * shape.width;
    data->rank = 3;
    memcpy(data->shape, (size_t[]){shape.channels, shape.height, shape.width}, 3 * sizeof(size_t));
    const int err = nn_load_check_size(load, data);
    if (err)
        return err;
    for (size_t id = 0; id < data->count; id++) {
        if (nn_names_add(&data->files, nn_names_at(&listing->files, id * total / data->count)) !=
            id)
            return load_no_memory(load);
    }
    return dataset_take_memory(data) ? load_no_memory(load) : NN_OK;
}

static int read_images(struct nn_dataset *data, struct listing *listing)
{
    const struct load *load = listing->load;
    const bool labelled = load->source->answers != NN_UNLABELLED;
    struct nn_shape shape = load->options->input;
    int err = NN_OK;

    if (listing->files.count == 0)
        return nn_load_fail(load, "has no PNG or JPEG files%s",
                            labelled ? " in subfolders; expected one subfolder per class" : "");
    if (listing->skipped > 0)
        nn_note(load->notes, load->path, "skipped %zu file%s; only PNG and JPEG files%s are read",
                listing->skipped, plural(listing->skipped), labelled ? " in class subfolders" : "");
    if (shape.channels == 0)
        err = choose_shape(&shape, listing);
    else if (shape.channels != 1 && shape.channels != 3) {
        return nn_load_fail(
            load,
            "images need a model.input of [1, height, width] or [3, height, width], "
            "not [%u, %u, %u]",
            shape.channels, shape.height, shape.width);
    }
    if (!err)
        err = allocate(data, listing, shape);
    if (!err && labelled)
        err = take_labels(data, listing);
    for (size_t id = 0; !err && id < data->count; id++) {
        struct image image;

        err = open_image(&image, listing, nn_names_at(&data->files, id));
        if (err)
            break;
        if (nn_image_resize(&image, shape, data->values + id * data->inputs))
            err = load_no_memory(load);
        nn_image_close(&image);
    }
    return err;
}

int nn_folder_read(struct nn_dataset *data, const struct load *load)
{
    struct listing listing = {.load = load};
    const char *slash = strrchr(load->path, '/');

    if (load->source->answers == NN_TARGETS)
        return nn_load_fail(load, "an image folder has labels, not targets");
    if (snprintf(listing.path, NN_PATH_MAX, "%s", load->path) >= NN_PATH_MAX)
        return nn_load_fail(load, "%s", strerror(ENAMETOOLONG));
    if (is_directory(load->path))
        listing.root_len = strlen(load->path) + 1;
    else if (slash)
        listing.root_len = (size_t)(slash + 1 - load->path);
    int err = visit(&listing, 0);
    if (!err)
        err = read_images(data, &listing);
    nn_names_close(&listing.files);
    return err;
}
