/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/prediction_array.h>

#include <cluster/util/text.h>
#include <coordinator/inference/prediction.h>
#include <nn/matrix_files.h>
#include <nn/shares.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int fail(const char *path, const char *reason, struct nn_error *error)
{
    text_format(error->text, sizeof error->text, "%s: cannot be written: %s", path, reason);
    return -1;
}

static void write_at(struct prediction_array *array, const void *bytes, size_t len, uint64_t offset)
{
    for (size_t done = 0; done < len && array->err == 0;) {
        const ssize_t written =
            pwrite(array->fd, (const char *)bytes + done, len - done, (off_t)(offset + done));

        if (written >= 0)
            done += (size_t)written;
        else if (errno != EINTR)
            array->err = errno;
    }
}

int prediction_array_open(struct prediction_array *array, const struct setup *setup,
                          const char *path, struct nn_error *error)
{
    const struct nn_npy_layout layout = {.rows = nn_dataset_count(setup->test),
                                         .cols = prediction_columns(setup),
                                         .rank = 2,
                                         .kind = 'f',
                                         .item = sizeof(float)};
    char header[NN_NPY_HEADER_LEN];
    struct stat status;

    if (prediction_has_classes(setup) && prediction_width(setup) > PREDICTION_CLASSES_MAX)
        return fail(path, "float32 cannot number so many classes; write CSV", error);
    if (stat(path, &status) == 0 && !S_ISREG(status.st_mode))
        return fail(path, "it exists and is not a regular file", error);
    *array = (struct prediction_array){.setup = setup, .path = path};
    text_format(array->temporary, sizeof array->temporary, "%s.%d.tmp", path, getpid());
    unlink(array->temporary); /* of a process that was killed */
    array->fd = open(array->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);
    if (array->fd < 0)
        return fail(path, strerror(errno), error);
    nn_npy_format_header(&layout, header);
    write_at(array, header, sizeof header, 0);
    return 0;
}

bool prediction_array_write(void *context, uint64_t first, size_t count, const float *outputs)
{
    struct prediction_array *array = context;
    const size_t width = nn_model_outputs(array->setup->model);
    const size_t columns = prediction_columns(array->setup), row_len = columns * sizeof(float);
    float *rows = malloc(count * row_len); /* (count, columns) */

    if (!rows)
        return false;
    for (size_t i = 0; i < count; i++)
        prediction_numbers(array->setup, outputs + i * width, rows + i * columns);
    write_at(array, rows, count * row_len, NN_NPY_HEADER_LEN + first * row_len);
    free(rows);
    return array->err == 0;
}

int prediction_array_close(struct prediction_array *array, bool is_complete, struct nn_error *error)
{
    if (close(array->fd) < 0 && array->err == 0)
        array->err = errno;
    if (is_complete && array->err == 0 && nn_file_move(array->temporary, array->path) < 0)
        array->err = errno;
    if (!is_complete || array->err != 0)
        unlink(array->temporary);
    return array->err == 0 ? 0 : fail(array->path, strerror(array->err), error);
}
