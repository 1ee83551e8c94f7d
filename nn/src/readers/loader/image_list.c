/* SPDX-License-Identifier: MIT */
#include "image_list.h"

#include "../../base/fail.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NOTED_MAX = 8 /* rejections that become notes, without a listener */ };

static const char *const suffixes[] = {".jpg",  ".png",  ".jpeg", ".webp", ".bmp", ".tif",
                                       ".tiff", ".jfif", ".JPG",  ".PNG",  ".JPEG"};
enum { SUFFIXES = sizeof suffixes / sizeof *suffixes };

int nn_image_list_add(struct image_list *list, const char *name, const char *label,
                      const float *targets)
{
    const size_t idx = list->files.count, width = list->targets > 0 ? list->targets : 1;

    if (idx == list->capacity) {
        float *grown = realloc(list->answers, (2 * idx + 1) * width * sizeof *grown);

        if (!grown)
            return load_no_memory(list->load);
        list->answers = grown;
        list->capacity = 2 * idx + 1;
    }
    if (!nn_names_append(&list->files, name)) {
        char path[2 * IMAGE_PATH_MAX];
        struct nn_error why;

        snprintf(path, sizeof path, "%s%s", list->root, name);
        file_fail(&why, NN_EFORMAT, path, "the name is not UTF-8");
        nn_image_list_reject(list, &why);
        return NN_OK;
    }
    const size_t code = label ? nn_names_add(&list->labels, label) : 0;
    list->answers[idx * width] = (float)code;
    if (targets)
        memcpy(list->answers + idx * width, targets, list->targets * sizeof *targets);
    return code == NAMES_NONE ? load_no_memory(list->load) : NN_OK;
}

void nn_image_list_close(struct image_list *list)
{
    nn_names_close(&list->files);
    nn_names_close(&list->labels);
    free(list->answers);
}

bool nn_image_has_suffix(const char *name)
{
    for (size_t i = 0; i < SUFFIXES; i++) {
        if (file_has_suffix(name, suffixes[i]))
            return true;
    }
    return false;
}

static bool is_file(const char *path)
{
    struct file_in file;

    if (file_open(&file, path, NULL))
        return false;
    file_close(&file);
    return true;
}

bool nn_image_locate(char path[IMAGE_PATH_MAX], const char *root, const char *name)
{
    const size_t start = name[0] == '/' ? 0 : strlen(root);

    snprintf(path, IMAGE_PATH_MAX, "%.*s%s", (int)start, root, name);
    if (is_file(path))
        return true;
    for (char *at = path + start; (at = strchr(at, '\\'));)
        *at = '/';
    if (nn_image_has_suffix(name))
        return is_file(path);
    const size_t len = strlen(path);
    for (size_t i = 0; i < SUFFIXES; i++) {
        snprintf(path + len, IMAGE_PATH_MAX - len, "%s", suffixes[i]);
        if (is_file(path))
            return true;
    }
    path[len] = '\0';
    return false;
}

void nn_image_list_path(const struct image_list *list, size_t idx, char path[IMAGE_PATH_MAX])
{
    const char *name = nn_names_at(&list->files, idx);

    if (list->load->source->image_column)
        nn_image_locate(path, list->root, name);
    else
        snprintf(path, IMAGE_PATH_MAX, "%.*s%s", (int)strlen(list->root), list->root, name);
}

/* A load without notes is a trial, which a second one follows. */
static void show(const struct image_list *list, const struct nn_error *why)
{
    const struct load *load = list->load;
    const struct nn_image_options *options = &load->options->images;

    if (load->notes && options->on_bad)
        options->on_bad(why->text, options->arg);
    else if (list->rejected <= NOTED_MAX)
        nn_note_warning(load->notes, load->path, "%s", why->text);
}

/* The first is held back, because the error message is enough for a single one. */
void nn_image_list_reject(struct image_list *list, const struct nn_error *why)
{
    if (++list->rejected == 1)
        list->first_rejected = *why;
    if (list->rejected == 2)
        show(list, &list->first_rejected);
    if (list->rejected > 1)
        show(list, why);
}

int nn_image_list_settle(const struct image_list *list, size_t accepted)
{
    const struct load *load = list->load;
    const char *first = list->first_rejected.text;

    if (list->rejected == 0)
        return NN_OK;
    if (accepted == 0 && list->rejected == 1)
        return nn_fail(load->error, NN_EFORMAT, NULL, "%s", first);
    if (accepted == 0)
        return nn_fail(load->error, NN_EFORMAT, NULL,
                       "none of %zu images can be read; the first is %s", list->rejected, first);
    if (!load->options->images.skip_bad) {
        return nn_fail(load->error, NN_EFORMAT, NULL,
                       "%.320s; to skip the %zu of %zu images that cannot be read, use --set "
                       "data.image.skip_bad=true",
                       first, list->rejected, list->rejected + accepted);
    }
    if (list->rejected == 1)
        show(list, &list->first_rejected);
    nn_note_warning(load->notes, load->path, "skipped %zu of %zu images that cannot be read",
                    list->rejected, list->rejected + accepted);
    return NN_OK;
}
