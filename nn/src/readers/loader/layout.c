/* SPDX-License-Identifier: MIT */
/* Finds the folders of classes in a data set as it is usually published: split into training and
 * held-out images, and wrapped in further folders by its archive. */
#include "folder.h"
#include "split_names.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { WRAPPERS_MAX = 8 };

struct place {
    char path[NN_PATH_MAX];
    struct names subfolders;
};

/* name NULL: `parent` itself.  A path that is too long has no subfolders. */
static struct place open_place(const char *parent, const char *name)
{
    struct place place = {.path = ""};

    if (snprintf(place.path, NN_PATH_MAX, "%s%s%s", parent, name ? "/" : "", name ? name : "") <
        NN_PATH_MAX)
        nn_folder_subfolders(&place.subfolders, place.path);
    return place;
}

static size_t count_below(const struct place *place, size_t idx)
{
    struct place below = open_place(place->path, nn_names_at(&place->subfolders, idx));
    const size_t count = below.subfolders.count;

    nn_names_close(&below.subfolders);
    return count;
}

/* Descends through folders that hold just one folder of folders, unless that is a known class. */
static void unwrap(struct place *place, const struct names *classes)
{
    for (unsigned depth = 0; depth < WRAPPERS_MAX && place->subfolders.count == 1; depth++) {
        const char *name = nn_names_at(&place->subfolders, 0);

        if ((classes && nn_names_find(classes, name) != NAMES_NONE) || count_below(place, 0) == 0)
            return;
        const struct place below = open_place(place->path, name);
        nn_names_close(&place->subfolders);
        *place = below;
    }
}

/* Without a held-out split beside it, "Training" may be one of several classes that all have
 * subfolders, and "bullet_train" is a class. */
static bool is_training_split(const struct place *top, size_t idx)
{
    const struct split_name name = nn_split_name(nn_names_at(&top->subfolders, idx));
    const size_t below = name.role == SPLIT_TRAIN ? count_below(top, idx) : 0;
    bool stands_alone = below > 1 && !name.stem[0];

    for (size_t i = 0; below > 0 && i < top->subfolders.count; i++) {
        const struct split_name other = nn_split_name(nn_names_at(&top->subfolders, i));

        if (nn_split_names_pair(&name, &other))
            return true;
        stands_alone = stands_alone && (other.role != SPLIT_NONE || count_below(top, i) == 0);
    }
    return stands_alone;
}

static size_t find_training(const struct place *top)
{
    const size_t plain = nn_names_find_exact(&top->subfolders, "train");

    if (plain != NAMES_NONE && count_below(top, plain) > 0)
        return plain;
    for (size_t i = 0; i < top->subfolders.count; i++) {
        if (is_training_split(top, i))
            return i;
    }
    return NAMES_NONE;
}

/* Unlabelled images often lie in one subfolder, such as test/unknown. */
static bool take_if_labelled(char out[NN_PATH_MAX], const struct place *top, size_t idx,
                             const struct names *classes)
{
    struct place place = open_place(top->path, nn_names_at(&top->subfolders, idx));
    bool is_labelled = false;

    unwrap(&place, classes);
    for (size_t i = 0; i < place.subfolders.count; i++)
        is_labelled |= nn_names_find(classes, nn_names_at(&place.subfolders, i)) != NAMES_NONE;
    if (is_labelled)
        memcpy(out, place.path, NN_PATH_MAX);
    nn_names_close(&place.subfolders);
    return is_labelled;
}

/* Early stopping selects by these images, so a test split is the second choice. */
static size_t find_held_out(char out[NN_PATH_MAX], const struct place *top, size_t training,
                            const struct names *classes)
{
    const struct split_name train = nn_split_name(nn_names_at(&top->subfolders, training));

    for (enum split_role role = SPLIT_VALIDATION; role <= SPLIT_TEST; role++) {
        for (size_t i = 0; i < top->subfolders.count; i++) {
            const struct split_name name = nn_split_name(nn_names_at(&top->subfolders, i));

            if (name.role == role && (!train.stem[0] || nn_split_names_pair(&train, &name)) &&
                take_if_labelled(out, top, i, classes))
                return i;
        }
    }
    return NAMES_NONE;
}

static void find_splits(struct nn_layout *out, const struct place *top, size_t training,
                        bool wants_test, struct names *unused)
{
    struct place train = open_place(top->path, nn_names_at(&top->subfolders, training));

    unwrap(&train, NULL);
    memcpy(out->train, train.path, NN_PATH_MAX);
    const size_t test =
        wants_test ? find_held_out(out->test, top, training, &train.subfolders) : NAMES_NONE;
    for (size_t i = 0; i < top->subfolders.count; i++) {
        if (i != training && i != test)
            nn_names_add(unused, nn_names_at(&top->subfolders, i));
    }
    nn_names_close(&train.subfolders);
}

int nn_folder_layout(struct nn_layout *out, const char *path, bool wants_test,
                     struct nn_notes *notes, struct nn_error *error)
{
    const size_t len = strlen(path);
    struct names unused = {.count = 0};

    if (len >= NN_PATH_MAX)
        return file_fail(error, NN_EIO, path, "%s", strerror(ENAMETOOLONG));
    struct place top = open_place(path, NULL);
    unwrap(&top, NULL);
    const size_t training = find_training(&top);
    memcpy(out->train, top.path, NN_PATH_MAX);
    out->test[0] = '\0';
    if (training != NAMES_NONE)
        find_splits(out, &top, training, wants_test, &unused);
    if (strlen(out->train) > len)
        nn_note(notes, path, "the training images are in '%s'", out->train + len + 1);
    if (out->test[0])
        nn_note(notes, path, "the held-out images are in '%s'", out->test + len + 1);
    nn_note_names(notes, path, false, "these folders are not used", &unused);
    nn_names_close(&unused);
    nn_names_close(&top.subfolders);
    return NN_OK;
}
