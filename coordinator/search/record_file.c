/* SPDX-License-Identifier: MIT */
#include <coordinator/search/record_file.h>

#include <blocks/matrix_file.h>

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static uint8_t *in_memory(const struct record_file *file, uint64_t first, size_t count)
{
    assert((first + count) * RECORD_LEN <= file->memory_len);
    return file->memory + first * RECORD_LEN;
}

int record_file_count(const struct record_file *file, uint64_t *out)
{
    struct stat status;

    assert(!file->memory);
    if (fstat(file->fd, &status) != 0)
        return errno;
    *out = (uint64_t)status.st_size / RECORD_LEN;
    return 0;
}

int record_file_resize(const struct record_file *file, uint64_t count)
{
    if (file->memory)
        return count * RECORD_LEN == file->memory_len ? 0 : EINVAL;
    return ftruncate(file->fd, (off_t)(count * RECORD_LEN)) == 0 ? 0 : errno;
}

int record_file_read(const struct record_file *file, uint64_t first, size_t count, void *out)
{
    if (file->is_cancelled && file->is_cancelled(file->context))
        return ECANCELED;
    if (file->memory) {
        memcpy(out, in_memory(file, first, count), count * RECORD_LEN);
        return 0;
    }
    const int err =
        matrix_file_read_bytes(file->fd, out, count * RECORD_LEN, (int64_t)(first * RECORD_LEN));
    return err == ENODATA ? EIO : err;
}

int record_file_write(const struct record_file *file, uint64_t first, size_t count,
                      const void *records)
{
    if (file->memory) {
        memcpy(in_memory(file, first, count), records, count * RECORD_LEN);
        return 0;
    }
    return matrix_file_write_bytes(file->fd, records, count * RECORD_LEN,
                                   (int64_t)(first * RECORD_LEN));
}
