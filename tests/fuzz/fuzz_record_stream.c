/* SPDX-License-Identifier: MIT */
/* What the Python readers send.  An accepted stream has given every element and every id. */
#include "fuzz.h"

#include <coordinator/matmul/records/folder_child.h>
#include <coordinator/matmul/records/record_stream.h>

#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static bool copy_rows(struct record_stream *stream, const struct nn_records_info *info)
{
    static uint64_t buffer[RECORD_COPY_BUFFER_LEN / sizeof(uint64_t)];
    const struct nn_npy_layout *layout = &info->layout;
    struct record_copy copy = {stream->request->failure, "copy",
                               memfd_create("vectors", MFD_CLOEXEC), .buffer = buffer};

    if (info->ids != NN_IDS_NONE)
        copy.ids = row_ids_open(memfd_create("ids", MFD_CLOEXEC), layout->rows);
    const bool ok = record_stream_copy(stream, info, &copy);
    assert(!ok || copy.at == layout->rows * layout->cols * layout->item);
    for (size_t row = 0; ok && copy.ids && row < layout->rows; row++) {
        struct npz_array arrays[ID_ARRAYS_MAX];

        row_ids_arrays(copy.ids, BLOCK_A, IDS_FOR_NUMPY, arrays);
        void *element = malloc(arrays[0].layout.item);
        const int err = arrays[0].read(arrays[0].context, row, 1, element);

        assert(err == 0);
        free(element);
    }
    row_ids_close(copy.ids);
    close(copy.fd);
    return ok;
}

/* The same bytes as the answer of the chooser, as that for pickled ids, and as a verdict. */
static void read_choices(const uint8_t *bytes, size_t len, struct progress *progress)
{
    enum { ROLES, IDS, VERDICT, ANSWERS };

    for (int answer = 0; answer < ANSWERS; answer++) {
        struct failure failure = {.code = 0};
        const struct input_request request = {"input", .progress = progress, .failure = &failure};
        struct record_stream stream = {&request,
                                       .fd = open(fuzz_file(0, bytes, len), O_RDONLY | O_CLOEXEC)};
        char roles[] = "----";
        enum nn_id_type id_type;
        enum shard_verdict verdict;
        bool has_lists;

        assert(stream.fd >= 0);
        const bool ok = answer == IDS       ? record_stream_read_id_type(&stream, &id_type)
                        : answer == VERDICT ? record_stream_read_verdict(&stream, &verdict)
                                            : record_stream_read_roles(&stream, roles, &has_lists);
        assert(ok == (failure_text(&failure) == NULL));
        assert(strspn(roles, "vi-") == sizeof roles - 1);
        close(stream.fd);
    }
}

/* Each line is the name of a shard.  The suffix keeps the file system out of it. */
static void scan_names(const uint8_t *bytes, size_t len)
{
    enum { SHARDS_MAX = 8 };
    struct shard shards[SHARDS_MAX] = {{.path = NULL}};
    char *text = len > 0 ? strndup((const char *)bytes, len) : NULL, *rest = text;
    size_t count = 0;

    while (rest && count < SHARDS_MAX) {
        const int written = asprintf(&shards[count++].path, "%s.csv", strsep(&rest, "\n"));

        assert(written > 0);
    }
    const char *reason = folder_child_reason(shards, count);
    assert(!reason || count > 1);
    while (count > 0)
        free(shards[--count].path);
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct failure failure = {.code = 0};
    struct progress progress;
    const struct input_request request = {"input", .progress = &progress, .failure = &failure};
    struct record_stream stream = {&request,
                                   .fd = open(fuzz_file(0, bytes, len), O_RDONLY | O_CLOEXEC)};
    struct nn_records_info info = {.format = NN_RECORDS_PARQUET};

    assert(stream.fd >= 0);
    progress_init(&progress, false, 0, 0);
    const bool ok = record_stream_read_shape(&stream, &info) && copy_rows(&stream, &info);
    assert(ok == (failure_text(&failure) == NULL));
    close(stream.fd);
    read_choices(bytes, len, &progress);
    scan_names(bytes, len);
    return 0;
}
