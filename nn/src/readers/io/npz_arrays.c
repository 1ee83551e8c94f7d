/* SPDX-License-Identifier: MIT */
/* Chooses and loads the arrays of a data set.  npz.c reads the archive. */
#include "npz.h"

#include "../text/names.h"
#include "../text/notes.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const char *const sample_names = "x\nimages\nimage\ndata\nfeatures\ninputs\nsamples\narr_0";
static const char *const answer_names = "y\nlabels\nlabel\ntargets\ntarget\narr_1";
static const char *const test_names = "test\nval\nvalid";

bool nn_npz_is_archive(const char *path)
{
    uint8_t magic[2];

    return file_peek(path, magic, sizeof magic) && memcmp(magic, "PK", 2) == 0;
}

static size_t find_joined(const struct npz *npz, struct cell a, struct cell b)
{
    char name[64];

    snprintf(name, sizeof name, "%.*s_%.*s", (int)a.len, a.at, (int)b.len, b.at);
    return nn_names_find(&npz->members, name);
}

/* The first member named STEM_SPLIT or SPLIT_STEM.  Lookup ignores underscores, so the split "_"
 * matches a bare stem. */
static size_t find_usual(const struct npz *npz, const char *stems, const char *splits)
{
    size_t idx = NAMES_NONE;

    for (struct cell split, stem; nn_cell_next(&splits, &split);) {
        for (const char *rest = stems; idx == NAMES_NONE && nn_cell_next(&rest, &stem);) {
            idx = find_joined(npz, stem, split);
            idx = idx == NAMES_NONE ? find_joined(npz, split, stem) : idx;
        }
    }
    return idx;
}

static size_t find(const struct npz *npz, const struct npz_request *request)
{
    const char *stems = request->answers ? answer_names : sample_names;
    const size_t named = request->name ? nn_names_find(&npz->members, request->name) : NAMES_NONE;
    const size_t other = request->other ? nn_names_find(&npz->members, request->other) : NAMES_NONE;

    if (named != NAMES_NONE || (request->name && !request->optional))
        return named;
    if (npz->members.count == 2 && other != NAMES_NONE)
        return 1 - other;
    if (npz->members.count == 1)
        return 0;
    if (!request->test)
        return find_usual(npz, stems, "train\n_");
    /* Test samples must never be paired with the training labels. */
    const size_t idx = find_usual(npz, stems, test_names);
    return idx != NAMES_NONE || find_usual(npz, sample_names, test_names) != NAMES_NONE
               ? idx
               : find_usual(npz, stems, "_\ntrain");
}

bool nn_npz_has_test(const char *path)
{
    struct npz npz;
    const bool found = nn_npz_open(&npz, path, NULL) == NN_OK &&
                       find_usual(&npz, sample_names, test_names) != NAMES_NONE &&
                       find_usual(&npz, answer_names, test_names) != NAMES_NONE;

    nn_npz_close(&npz);
    return found;
}

static int read_whole(struct file_bytes *out, struct npz_member *member, struct nn_error *error)
{
    const struct npz *npz = member->npz;

    if (member->len == 0)
        return file_fail(error, NN_EFORMAT, npz->path, "array '%.60s' is empty",
                         nn_names_at(&npz->members, member->idx));
    int err = file_check_expansion(npz->len, member->len, npz->path, error);
    if (err)
        return err;
    uint8_t *bytes = malloc(member->len);
    if (!bytes)
        return file_no_memory(error, npz->path);
    err = nn_npz_member_read(member, bytes, member->len, error);
    if (err) {
        free(bytes);
        return err;
    }
    *out = (struct file_bytes){.at = bytes, .len = member->len};
    return NN_OK;
}

static int extract(struct file_bytes *out, const struct npz *npz, size_t idx,
                   struct nn_error *error)
{
    struct npz_member member;
    int err = nn_npz_member_open(&member, npz, idx, error);

    if (!err)
        err = read_whole(out, &member, error);
    nn_npz_member_close(&member);
    return err;
}

int nn_npz_load(struct file_bytes *out, const char *path, const struct npz_request *request,
                struct nn_notes *notes, struct nn_error *error)
{
    const char *what = request->answers ? "labels or targets" : "samples";
    char shown[NAMES_SHOWN_MAX];
    struct npz npz;
    int err = nn_npz_open(&npz, path, error);
    const size_t idx = err ? NAMES_NONE : find(&npz, request);

    if (idx != NAMES_NONE) {
        if (request->test && !request->name && idx == find_usual(&npz, sample_names, "train"))
            nn_note_warning(notes, path, "has no test arrays; using '%s'",
                            nn_names_at(&npz.members, idx));
        else if (!request->name || request->optional)
            nn_note(notes, path, "%s from array '%s'", what, nn_names_at(&npz.members, idx));
        err = extract(out, &npz, idx, error);
    } else if (!err) {
        err = file_fail(error, NN_EFORMAT, path,
                        "cannot find the %s among its arrays (%s); name them in data.%s.arrays",
                        what, nn_names_show(&npz.members, shown),
                        request->test ? "train.arrays or data.test" : "train");
    }
    nn_npz_close(&npz);
    return err;
}
