/* SPDX-License-Identifier: MIT */
/* A Content-Type up to the first line feed, and then a form.  The whole input is also sent as a
 * file, which must come out unchanged. */
#include "fuzz.h"

#include <coordinator/inference/form_data.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

static void parse(const char *bytes, size_t len)
{
    const char *line_end = memchr(bytes, '\n', len);

    if (!line_end)
        return;
    const size_t type_len = (size_t)(line_end - bytes);
    const struct form_span body = {line_end + 1, len - type_len - 1};
    char *type = strndup(bytes, type_len);
    struct form_span file;

    assert(type);
    if (!form_data_file(&file, type, body)) {
        assert(file.len > 0);
        assert(file.bytes > body.bytes);
        assert(file.bytes + file.len < body.bytes + body.len);
    }
    free(type);
}

static void send_as_file(const char *bytes, size_t len)
{
    static const char head[] = "--Z\r\nContent-Disposition: form-data; filename=a\r\n\r\n";
    static const char tail[] = "\r\n--Z--";
    const size_t head_len = sizeof head - 1, form_len = head_len + len + sizeof tail - 1;
    char *form = malloc(form_len + 1);
    struct form_span file;

    assert(form);
    memcpy(form, head, head_len);
    memcpy(form + head_len, bytes, len);
    memcpy(form + head_len + len, tail, sizeof tail);
    if (!memmem(bytes, len, "--Z", strlen("--Z"))) {
        const char *problem = form_data_file(&file, FORM_DATA_TYPE "; boundary=Z",
                                             (struct form_span){form, form_len});

        assert(!problem);
        assert(file.bytes == form + head_len);
        assert(file.len == len);
    }
    free(form);
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    if (len > 0) {
        parse((const char *)bytes, len);
        send_as_file((const char *)bytes, len);
    }
    return 0;
}
