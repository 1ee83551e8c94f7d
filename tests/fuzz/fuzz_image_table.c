/* SPDX-License-Identifier: MIT */
/* A table of image paths.  It lists no more files than it has bytes, each with its answers. */
#include "fuzz.h"

#include <nn/src/readers/loader/image_table.h>

#include <assert.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    struct fuzz_input input = {bytes, len};
    const uint8_t flags = fuzz_u8(&input);
    const struct nn_contents contents = {NN_TABLE, "fuzz", .bytes = input.at, .len = input.left};
    const struct nn_source source = {.format = NN_FOLDER,
                                     .path = contents.name,
                                     .answers = (enum nn_answers)(flags % 3),
                                     .columns = flags & 4 ? "a,b" : "last",
                                     .image_column = flags & 8 ? "image" : "",
                                     .image_root = "/dev/null"};
    const struct nn_data_options options = {.refuse_missing = flags & 16};
    struct nn_error error = {.key = ""};
    struct load load = nn_load_plain(&source, &options, &error);
    struct image_list list = {.load = &load};

    /* The probe would look for the files of absolute paths. */
    if (input.left == 0 || memchr(input.at, '/', input.left) || memchr(input.at, '\\', input.left))
        return 0;
    load.contents = &contents;
    const int err = nn_image_table_list(&list);
    assert(!err || error.text[0] != '\0');
    assert(list.files.count <= len);
    for (size_t i = 0; source.answers == NN_LABELS && i < list.files.count; i++)
        assert(nn_names_at(&list.labels, (size_t)list.answers[i]));
    assert(list.files.count == 0 || nn_all_finite(list.answers, list.files.count * list.targets));
    nn_image_list_close(&list);
    return 0;
}
