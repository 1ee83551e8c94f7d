/* SPDX-License-Identifier: MIT */
#include "folder.h"

#include "split_names.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { DEPTH_MAX = 8, IMAGE_MAGIC_MAX = 32 };

struct walk {
    struct image_list *list;
    bool is_labelled;
    const char *suffixes;      /* of the images to take; NULL: all */
    char path[IMAGE_PATH_MAX]; /* the entry being visited */
    size_t skipped;
    size_t withheld;      /* of those, images with other suffixes */
    struct names classes; /* the top-level subfolders */
    struct names nested;  /* those with images in folders of their own */
};

static bool is_directory(const char *path)
{
    struct stat info;

    return stat(path, &info) == 0 && S_ISDIR(info.st_mode);
}

bool nn_folder_accepts(const char *path)
{
    uint8_t start[IMAGE_MAGIC_MAX];

    return is_directory(path) || nn_image_has_suffix(path) ||
           nn_data_is_image(start, file_peek_up_to(path, start, sizeof start));
}

static int is_visible(const struct dirent *entry)
{
    return entry->d_name[0] != '.' && strcmp(entry->d_name, "__MACOSX") != 0;
}

static int compare(const struct dirent **a, const struct dirent **b)
{
    return strcmp((*a)->d_name, (*b)->d_name);
}

static bool is_wanted(const struct walk *walk, const char *name)
{
    char suffix[CELL_TEXT_MAX];

    for (const char *at = walk->suffixes; at && *at;) {
        const size_t len = strcspn(at, "\n");

        snprintf(suffix, sizeof suffix, "%.*s", (int)len, at);
        if (file_has_suffix(name, suffix))
            return true;
        at += len + (at[len] == '\n');
    }
    return !walk->suffixes;
}

/* A file that the user has named needs no suffix, as an upload often has none. */
static int add_file(struct walk *walk, bool is_named)
{
    const char *name = walk->path + strlen(walk->list->root), *slash = strchr(name, '/');
    const bool is_placed = slash || !walk->is_labelled;
    const bool is_image =
        is_placed && (is_named ? nn_folder_accepts(walk->path) : nn_image_has_suffix(name));
    char label[CELL_TEXT_MAX];

    if (!is_image || !is_wanted(walk, name)) {
        walk->skipped++;
        walk->withheld += is_image;
        return NN_OK;
    }
    if (!walk->is_labelled)
        return nn_image_list_add(walk->list, name, NULL, NULL);
    nn_cell_text((struct cell){.at = name, .len = strcspn(name, "/")}, label);
    if (slash != strrchr(name, '/'))
        nn_names_add(&walk->nested, label);
    return nn_image_list_add(walk->list, name, label, NULL);
}

static int visit(struct walk *walk, unsigned depth)
{
    struct nn_error *error = walk->list->load->error;
    char *path = walk->path;
    const size_t len = strlen(path);
    struct dirent **entries;
    int err = NN_OK;

    if (!is_directory(path))
        return add_file(walk, depth == 0);
    if (depth > DEPTH_MAX)
        return file_fail(error, NN_EFORMAT, path,
                         "folders are nested more than %d deep, or a link forms a loop", DEPTH_MAX);
    if (depth == 1 && walk->is_labelled)
        nn_names_add(&walk->classes, path + strlen(walk->list->root));
    const int count = scandir(path, &entries, is_visible, compare);
    if (count < 0)
        return file_fail(error, NN_EIO, path, "%s", strerror(errno));
    for (int i = 0; i < count; i++) {
        if (!err && (size_t)snprintf(path + len, IMAGE_PATH_MAX - len, "/%s", entries[i]->d_name) >=
                        IMAGE_PATH_MAX - len)
            err = file_fail(error, NN_EIO, path, "%s", strerror(ENAMETOOLONG));
        if (!err)
            err = visit(walk, depth + 1);
        free(entries[i]);
    }
    free(entries);
    path[len] = '\0';
    return err;
}

/* Two names such as Training and Testing could be classes, if there are further ones and neither
 * holds folders. */
static int check_not_splits(const struct walk *walk)
{
    const struct names *labels = &walk->list->labels;
    struct names named = {.count = 0};
    int err = NN_OK;

    for (size_t i = 0; i < labels->count; i++) {
        if (nn_split_name(nn_names_at(labels, i)).role != SPLIT_NONE)
            nn_names_add(&named, nn_names_at(labels, i));
    }
    for (size_t i = 0; !err && i < named.count; i++) {
        const char *first = nn_names_at(&named, i);
        const struct split_name a = nn_split_name(first);
        const bool is_suspect = named.count == labels->count ||
                                nn_names_find_exact(&walk->nested, first) != NAMES_NONE ||
                                nn_cell_is_in(nn_cell_of(first), "train");

        for (size_t k = 0; is_suspect && !err && k < named.count; k++) {
            const struct split_name b = nn_split_name(nn_names_at(&named, k));

            if (nn_split_names_pair(&a, &b)) {
                err = nn_load_fail(walk->list->load,
                                   "its subfolders are splits, not classes ('%.60s' and '%.60s'); "
                                   "use the training folder, which needs one subfolder per class, "
                                   "or a table of image paths",
                                   first, nn_names_at(&named, k));
            }
        }
    }
    nn_names_close(&named);
    return err;
}

static int check_classes(const struct walk *walk)
{
    const struct load *load = walk->list->load;
    const struct names *labels = &walk->list->labels;
    struct names empty = {.count = 0};
    char shown[NAMES_SHOWN_MAX];
    int err = load->fit ? check_not_splits(walk) : NN_OK;

    for (size_t i = 0; i < walk->classes.count; i++) {
        if (nn_names_find_exact(labels, nn_names_at(&walk->classes, i)) == NAMES_NONE)
            nn_names_add(&empty, nn_names_at(&walk->classes, i));
    }
    nn_note_names(load->notes, load->path, true, "left out subfolders without usable images",
                  &empty);
    if (!err && load->fit && labels->count == 1) {
        err = nn_load_fail(load,
                           "has images in only one subfolder, '%.60s'%s%s; expected one subfolder "
                           "per class%s",
                           nn_names_at(labels, 0), empty.count > 0 ? ", and none usable in " : "",
                           nn_names_show(&empty, shown),
                           walk->withheld > 0 ? " (see data.image.suffixes)" : "");
    }
    nn_names_close(&empty);
    return err;
}

static int report(const struct walk *walk)
{
    const struct load *load = walk->list->load;
    const size_t others = walk->skipped - walk->withheld;

    if (walk->list->files.count + walk->list->rejected == 0) {
        return nn_load_fail(load, "has no PNG, JPEG, WebP, BMP or TIFF files%s",
                            walk->is_labelled ? " in subfolders; expected one subfolder per class, "
                                                "or a table of image paths and labels"
                                              : "");
    }
    if (others > 0) {
        nn_note(load->notes, load->path,
                "skipped %zu file%s; only PNG, JPEG, WebP, BMP and TIFF files%s are read", others,
                plural(others), walk->is_labelled ? " in class subfolders" : "");
    }
    if (walk->withheld > 0) {
        nn_note(load->notes, load->path, "skipped %zu image%s that data.image.suffixes excludes",
                walk->withheld, plural(walk->withheld));
    }
    return walk->is_labelled ? check_classes(walk) : NN_OK;
}

int nn_folder_list(struct image_list *list)
{
    const struct load *load = list->load;
    const char *slash = strrchr(load->path, '/');
    struct walk walk = {.list = list, .is_labelled = load->source->answers != NN_UNLABELLED};

    if (load->source->answers == NN_TARGETS)
        return nn_load_fail(load, "an image folder has labels, not targets");
    if (snprintf(walk.path, NN_PATH_MAX, "%s", load->path) >= NN_PATH_MAX)
        return nn_load_fail(load, "%s", strerror(ENAMETOOLONG));
    if (is_directory(load->path))
        snprintf(list->root, sizeof list->root, "%s/", load->path);
    else if (slash)
        snprintf(list->root, sizeof list->root, "%.*s", (int)(slash + 1 - load->path), load->path);
    if (walk.is_labelled && load->options->image_suffixes && load->options->image_suffixes[0])
        walk.suffixes = load->options->image_suffixes;
    int err = visit(&walk, 0);
    if (!err && walk.withheld > 0 && list->files.count + list->rejected == 0) {
        walk.suffixes = NULL;
        walk.skipped = walk.withheld = 0;
        err = visit(&walk, 0);
    }
    if (!err)
        err = report(&walk);
    nn_names_close(&walk.classes);
    nn_names_close(&walk.nested);
    return err;
}

void nn_folder_subfolders(struct names *out, const char *path)
{
    char below[IMAGE_PATH_MAX];
    struct dirent **entries = NULL;
    const int count = scandir(path, &entries, is_visible, compare);

    for (int i = 0; i < count; i++) {
        if ((size_t)snprintf(below, sizeof below, "%s/%s", path, entries[i]->d_name) <
                sizeof below &&
            is_directory(below))
            nn_names_add(out, entries[i]->d_name);
        free(entries[i]);
    }
    free(entries);
}
