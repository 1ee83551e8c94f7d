/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/records/archive_names.h>

#include <stdint.h>
#include <stdio.h>
#include <string.h>

enum { ZIP_NAME_LEN_AT = 26, ZIP_NAME_AT = 30 };
enum { TAR_NAME_LEN = 100, TAR_TYPE_AT = 156, TAR_MARK_AT = 257, TAR_BLOCK = 512 };

static void copy_name(char out[PATH_MAX], const char *name, size_t len)
{
    snprintf(out, PATH_MAX, "%.*s", (int)strnlen(name, len < PATH_MAX ? len : PATH_MAX), name);
}

static bool read_zip_name(const char *header, size_t len, char out[PATH_MAX])
{
    if (len < ZIP_NAME_AT || memcmp(header, "PK\3\4", 4) != 0)
        return false;
    const uint8_t *field = (const uint8_t *)header + ZIP_NAME_LEN_AT;
    const size_t name_len = field[0] | (size_t)field[1] << 8;

    copy_name(out, header + ZIP_NAME_AT,
              name_len < len - ZIP_NAME_AT ? name_len : len - ZIP_NAME_AT);
    return true;
}

/* A long name is the content of an extra member: plain in GNU's format, and a line in pax. */
static bool read_tar_name(const char *header, size_t len, char out[PATH_MAX])
{
    static const char key[] = " path=";

    if (len < TAR_BLOCK || memcmp(header + TAR_MARK_AT, "ustar", strlen("ustar")) != 0)
        return false;
    const char type = header[TAR_TYPE_AT];
    if (type != 'L' && type != 'x') {
        copy_name(out, header, TAR_NAME_LEN);
        return true;
    }
    copy_name(out, header + TAR_BLOCK, len - TAR_BLOCK);
    if (type == 'x') {
        const char *line = strstr(out, key), *name = line ? line + strlen(key) : "";
        const size_t name_len = strcspn(name, "\n");

        memmove(out, name, name_len);
        out[name_len] = '\0';
    }
    return true;
}

bool archive_names_next(struct archive_names *names, char out[PATH_MAX])
{
    const bool is_zip = names->len >= 2 && memcmp(names->head, "PK", 2) == 0;

    while (names->at < names->len) {
        const char *header = names->head + names->at;
        const size_t len = names->len - names->at;

        names->at += is_zip ? 1 : TAR_BLOCK;
        if (is_zip ? read_zip_name(header, len, out) : read_tar_name(header, len, out))
            return true;
    }
    return false;
}
