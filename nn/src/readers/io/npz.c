/* SPDX-License-Identifier: MIT */
/* Reads the members of a .npz file with libzip. */
#include "npz.h"

#include <string.h>

#include <zip.h>

enum { MEMBERS_MAX = 4096 };

int nn_npz_open(struct npz *npz, const char *path, struct nn_error *error)
{
    char text[CELL_TEXT_MAX];
    struct file_in file;
    const int err = file_open(&file, path, error);

    *npz = (struct npz){.path = path};
    if (err)
        return err;
    npz->len = file.len;
    npz->zip = zip_fdopen(file.fd, 0, NULL);
    if (!npz->zip) {
        file_close(&file);
        return file_fail(error, NN_EFORMAT, path, "truncated or corrupt .npz archive");
    }
    const size_t count = (size_t)zip_get_num_entries(npz->zip, 0);
    if (count > MEMBERS_MAX)
        return file_fail(error, NN_EFORMAT, path, "has %zu arrays; the limit is %d", count,
                         MEMBERS_MAX);
    for (size_t i = 0; i < count; i++) {
        const char *name = zip_get_name(npz->zip, i, 0);
        struct cell stem = nn_cell_of(name ? name : "");

        stem.len -= file_has_suffix(stem.at, ".npy") ? strlen(".npy") : 0;
        if (nn_names_add(&npz->members, nn_cell_text(stem, text)) != i)
            return file_fail(error, NN_EFORMAT, path, "array %zu has an invalid or duplicate name",
                             i);
    }
    return NN_OK;
}

void nn_npz_close(struct npz *npz)
{
    if (npz->zip)
        zip_discard(npz->zip);
    nn_names_close(&npz->members);
}

static int refuse_member(const struct npz_member *member, struct nn_error *error)
{
    return file_fail(error, NN_EFORMAT, member->npz->path, "array '%.60s' is corrupt or encrypted",
                     nn_names_at(&member->npz->members, member->idx));
}

int nn_npz_member_open(struct npz_member *member, const struct npz *npz, size_t idx,
                       struct nn_error *error)
{
    zip_stat_t info;

    *member =
        (struct npz_member){.npz = npz, .idx = idx, .file = zip_fopen_index(npz->zip, idx, 0)};
    if (!member->file || zip_stat_index(npz->zip, idx, 0, &info) < 0)
        return refuse_member(member, error);
    member->len = info.size;
    return NN_OK;
}

void nn_npz_member_close(struct npz_member *member)
{
    if (member->file)
        zip_fclose(member->file);
    member->file = NULL;
}

int nn_npz_member_read(struct npz_member *member, void *out, size_t len, struct nn_error *error)
{
    uint8_t extra;

    member->done += len;
    /* Reading past the end makes libzip verify the checksum. */
    const bool ok = zip_fread(member->file, out, len) == (zip_int64_t)len &&
                    (member->done < member->len || zip_fread(member->file, &extra, 1) == 0);
    return ok ? NN_OK : refuse_member(member, error);
}
