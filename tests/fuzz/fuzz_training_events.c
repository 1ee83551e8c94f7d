/* SPDX-License-Identifier: MIT */
/* The events.log of a run of `train`, as `explain` reads it.  Any bytes give a document. */
#include "fuzz.h"

#include <coordinator/cmd/explain_training.h>
#include <coordinator/status/document.h>

#include <jansson.h>
#include <stdlib.h>

enum { LAST_STEP = 1000 };

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    FILE *file = fmemopen(NULL, len + 1, "w+");

    assert(file);
    const size_t written = len > 0 ? fwrite(bytes, 1, len, file) : 0;
    const int err = fseek(file, 0, SEEK_SET);

    assert(written == len && err == 0);
    json_t *document = explain_training_read(file, "auto", LAST_STEP);
    const json_t *timeline = json_object_get(document, "timeline");
    char *text = status_dump(document);

    assert(text);
    for (size_t i = 0; i < json_array_size(timeline); i++) {
        const json_t *entry = json_array_get(timeline, i);

        assert(status_number(entry, "step") <= LAST_STEP);
        assert(!strpbrk(status_text(entry, "reason"), "\033\r\n"));
        assert(!strpbrk(status_text(entry, "details"), "\033\r\n"));
    }
    free(text);
    json_decref(document);
    fclose(file);
    return 0;
}
