/* SPDX-License-Identifier: MIT */
/* libzip reads each member from one callback and writes the archive to another.  Given a path, it
 * would write a temporary file of a random name, which a killed process would leave behind. */
#include <coordinator/store/npz_writer.h>

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <zip.h>

enum { BUFFER_LEN = 64 << 10, FASTEST_LEVEL = 1 };

struct writer {
    FILE *stream;
    void *context;
    int err; /* the first one, which libzip does not always pass on */
};

struct member {
    struct writer *writer;
    const struct npz_array *array;
    uint64_t done;  /* elements that have been in the buffer */
    size_t at, len; /* in the buffer */
    _Alignas(double) char buffer[BUFFER_LEN];
};

static zip_int64_t fail(struct writer *writer, int err)
{
    if (writer->err == 0)
        writer->err = err;
    return -1;
}

static zip_int64_t report_error(const struct writer *writer, void *data, zip_uint64_t len)
{
    const zip_error_t error = {.zip_err = ZIP_ER_WRITE, .sys_err = writer->err};

    return zip_error_to_data(&error, data, len);
}

/* Zip stores local time.  Noon of a fixed day is stored alike in every time zone. */
static zip_int64_t report_len(zip_stat_t *info, uint64_t len)
{
    struct tm noon = {.tm_year = 80, .tm_mday = 1, .tm_hour = 12, .tm_isdst = -1};

    zip_stat_init(info);
    info->size = len;
    info->mtime = mktime(&noon);
    info->valid = ZIP_STAT_SIZE | ZIP_STAT_MTIME;
    return sizeof *info;
}

static int refill(struct member *member)
{
    const struct npz_array *array = member->array;
    const size_t item = array->layout.item;
    const uint64_t first = member->done, left = array->layout.rows * array->layout.cols - first;
    const size_t count = left < BUFFER_LEN / item ? left : BUFFER_LEN / item;

    member->done += count;
    member->at = 0;
    member->len = count * item;
    if (array->read)
        return array->read(array->context ? array->context : member->writer->context, first, count,
                           member->buffer);
    memcpy(member->buffer, (const char *)array->elements + first * item, member->len);
    return 0;
}

static zip_int64_t read_member(struct member *member, void *out, size_t capacity)
{
    const int err = member->at == member->len ? refill(member) : 0;
    const size_t left = member->len - member->at, len = left < capacity ? left : capacity;

    if (err)
        return fail(member->writer, err);
    memcpy(out, member->buffer + member->at, len);
    member->at += len;
    return (zip_int64_t)len;
}

static zip_int64_t on_member(void *context, void *data, zip_uint64_t len, zip_source_cmd_t command)
{
    struct member *member = context;
    const struct nn_npy_layout *layout = &member->array->layout;

    switch ((int)command) {
    case ZIP_SOURCE_SUPPORTS:
        return ZIP_SOURCE_SUPPORTS_READABLE;
    case ZIP_SOURCE_STAT:
        return report_len(data, NN_NPY_HEADER_LEN + layout->rows * layout->cols * layout->item);
    case ZIP_SOURCE_READ:
        return read_member(member, data, len);
    case ZIP_SOURCE_ERROR:
        return report_error(member->writer, data, len);
    default:
        return 0;
    }
}

/* There is no old archive to read, and the caller commits or discards the new one. */
static zip_int64_t on_archive(void *context, void *data, zip_uint64_t len, zip_source_cmd_t command)
{
    struct writer *writer = context;

    switch ((int)command) {
    case ZIP_SOURCE_SUPPORTS:
        return ZIP_SOURCE_SUPPORTS_WRITABLE;
    case ZIP_SOURCE_STAT:
        return report_len(data, 0);
    case ZIP_SOURCE_WRITE:
        return fwrite(data, 1, len, writer->stream) == len ? (zip_int64_t)len : fail(writer, errno);
    case ZIP_SOURCE_SEEK_WRITE: {
        const zip_source_args_seek_t *seek = data;

        return fseeko(writer->stream, seek->offset, seek->whence) == 0 ? 0 : fail(writer, errno);
    }
    case ZIP_SOURCE_TELL_WRITE:
        return ftello(writer->stream);
    case ZIP_SOURCE_ERROR:
        return report_error(writer, data, len);
    default:
        return 0;
    }
}

static bool add_member(zip_t *archive, struct member *member)
{
    nn_npy_format_header(&member->array->layout, member->buffer);
    member->len = NN_NPY_HEADER_LEN;

    zip_source_t *source = zip_source_function(archive, on_member, member);
    const zip_int64_t idx = source ? zip_file_add(archive, member->array->name, source, 0) : -1;
    if (idx < 0) {
        zip_source_free(source);
        return false;
    }
    const bool deflates = member->array->is_compressed;
    return zip_set_file_compression(archive, (zip_uint64_t)idx,
                                    deflates ? ZIP_CM_DEFLATE : ZIP_CM_STORE,
                                    deflates ? FASTEST_LEVEL : 0) == 0;
}

const char *npz_missing_package(void)
{
    return NULL;
}

int npz_write(FILE *stream, const struct npz_array *arrays, size_t count, void *context)
{
    struct writer writer = {.stream = stream, .context = context};
    zip_source_t *source = zip_source_function_create(on_archive, &writer, NULL);
    zip_t *archive = source ? zip_open_from_source(source, ZIP_TRUNCATE, NULL) : NULL;

    if (!archive) {
        zip_source_free(source);
        return ENOMEM;
    }
    struct member *members = calloc(count, sizeof *members);
    bool ok = members != NULL;
    for (size_t i = 0; ok && i < count; i++) {
        members[i].writer = &writer;
        members[i].array = &arrays[i];
        ok = add_member(archive, &members[i]);
    }
    if (!ok || zip_close(archive) < 0) {
        fail(&writer, ENOMEM); /* unless a callback has failed */
        zip_discard(archive);
    }
    free(members);
    return writer.err;
}
