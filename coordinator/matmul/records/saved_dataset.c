/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/records/saved_dataset.h>

#include <cluster/util/text.h>
#include <coordinator/store/text_file.h>

#include <fnmatch.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

enum { MANIFEST_LEN_MAX = 1 << 27 }; /* enough for the largest number of shards */

/* NULL: it is missing, or no JSON. */
static json_t *load(const char *folder, const char *name)
{
    char path[PATH_MAX + NAME_MAX];
    struct stat info;

    text_format(path, sizeof path, "%s%s", folder, name);
    FILE *file = text_file_open(AT_FDCWD, path);
    if (!file)
        return NULL;
    const bool fits = fstat(fileno(file), &info) == 0 && info.st_size <= MANIFEST_LEN_MAX;
    json_t *document = fits ? json_loadf(file, 0, NULL) : NULL;
    fclose(file);
    return document;
}

static json_t *read_shards(const char *folder)
{
    json_t *state = load(folder, "state.json");
    const json_t *files = json_object_get(state, "_data_files");
    /* Version 1 of the library selected rows through further files.  Without them, the listed
     * shards would bring back the other rows. */
    const bool has_indices = json_array_size(json_object_get(state, "_indices_data_files")) > 0;
    json_t *shards = json_is_array(files) && !has_indices ? json_object() : NULL;

    for (size_t i = 0; shards && i < json_array_size(files); i++) {
        const char *name = json_string_value(json_object_get(json_array_get(files, i), "filename"));

        if (!name || json_object_set_new(shards, name, json_true()) < 0) {
            json_decref(shards);
            shards = NULL;
        }
    }
    json_decref(state);
    return shards;
}

static bool is_removed_split(const char *folder)
{
    json_t *dict = load(folder, "../dataset_dict.json");
    const json_t *splits = json_object_get(dict, "splits");
    char *resolved = realpath(folder, NULL);
    bool is_removed = resolved && json_is_array(splits);

    for (size_t i = 0; is_removed && i < json_array_size(splits); i++) {
        const char *split = json_string_value(json_array_get(splits, i));

        is_removed = split && strcmp(split, basename(resolved)) != 0;
    }
    free(resolved);
    json_decref(dict);
    return is_removed;
}

/* Returns whether the file is an .arrow file in a folder with a manifest. */
static bool enter_folder(struct saved_dataset *dataset, const char *path)
{
    const char *name = basename(path);
    char folder[PATH_MAX] = "./";

    if (fnmatch("*.arrow", name, 0) != 0)
        return false;
    if (name > path)
        text_format(folder, sizeof folder, "%.*s", (int)(name - path), path);
    if (strcmp(folder, dataset->folder) != 0) {
        saved_dataset_close(dataset);
        memcpy(dataset->folder, folder, sizeof folder);
        dataset->shards = read_shards(folder);
        dataset->is_removed_split = dataset->shards && is_removed_split(folder);
    }
    return dataset->shards != NULL;
}

void saved_dataset_close(struct saved_dataset *dataset)
{
    json_decref(dataset->shards);
    *dataset = (struct saved_dataset){.shards = NULL};
}

bool saved_dataset_omits(struct saved_dataset *dataset, const char *path)
{
    return enter_folder(dataset, path) && !json_object_get(dataset->shards, basename(path));
}

bool saved_dataset_left_behind(struct saved_dataset *dataset, const char *path)
{
    static const char *const own_names[] = {"data-[0-9]*-of-[0-9]*.arrow", "dataset.arrow",
                                            "cache-*.arrow"};

    for (size_t i = 0; i < sizeof own_names / sizeof *own_names; i++)
        if (fnmatch(own_names[i], basename(path), 0) == 0 && enter_folder(dataset, path))
            return dataset->is_removed_split || saved_dataset_omits(dataset, path);
    return false;
}
