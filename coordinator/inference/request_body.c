/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/request_body.h>

#include <coordinator/inference/form_data.h>
#include <coordinator/inference/model_inputs.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* For a byte of a table: its copies, also in names, and the cells of a record.  The reader asks for
 * the rest as it goes. */
enum { TABLE_BYTES_EACH = 20 };

static bool has_type(const struct http_request *http, const char *type)
{
    const char *given = http_header(http, "Content-Type");

    return given && strncasecmp(given, type, strlen(type)) == 0;
}

/* The first character that is neither a space nor `also`; EOF: there is none. */
static int first_char(const char *at, const char *end, char also)
{
    while (at < end && (*at == also || (*at && strchr(" \t\r\n", *at))))
        at++;
    return at < end ? (unsigned char)*at : EOF;
}

static bool is_json(const struct http_request *http, const char *bytes, size_t len)
{
    const size_t mark = len >= 3 && memcmp(bytes, "\xef\xbb\xbf", 3) == 0 ? 3 : 0;
    const int first = first_char(bytes + mark, bytes + len, ' ');

    return first == EOF || first == '{' || has_type(http, "application/json") ||
           (first == '[' && !has_type(http, "text/csv"));
}

/* Was it meant as tensors?  Rows need not be valid JSON, as with JSON Lines or NaN. */
static bool lists_inputs(const char *at, const char *end)
{
    static const char key[] = "\"inputs\"";

    while ((at = memmem(at, (size_t)(end - at), key, strlen(key)))) {
        at += strlen(key);
        if (first_char(at, end, ':') == '[')
            return true;
    }
    return false;
}

/* At least as many as a table has, except for the one beyond the limit. */
static size_t count_rows(const struct request_body *body, const struct nn_contents *contents)
{
    const char *text = contents->bytes;
    size_t rows = 1;

    for (size_t i = 0; i < contents->len; i++)
        rows += contents->is_json ? text[i] == '{' : text[i] == '\n' || text[i] == '\r';
    return rows < body->samples_max ? rows : body->samples_max;
}

struct decoding {
    struct infer_request *request;
    size_t len; /* that is reserved only while it lasts */
};

static bool reserve_for_decoding(size_t len, void *arg)
{
    struct decoding *decoding = arg;
    const bool fits = infer_reserve(decoding->request, len);

    decoding->len += fits ? len : 0;
    return fits;
}

static bool reserve_samples(const struct request_body *body, struct infer_request *request,
                            const struct nn_contents *contents)
{
    const size_t sample_len = nn_model_inputs(body->setup->model) * sizeof(float);

    if (contents->format != NN_TABLE)
        return infer_reserve(request, contents->len + 2 * sample_len);
    return infer_reserve(request, TABLE_BYTES_EACH * contents->len +
                                      count_rows(body, contents) * sample_len);
}

static bool load_file(const struct request_body *body, struct infer_request *request,
                      struct nn_contents contents)
{
    struct nn_data_options options = loaded_model_options(body->setup);
    struct nn_data data = {.samples = NULL};
    struct decoding decoding = {request, 0};
    struct nn_error error;

    if (contents.format == NN_TABLE && contents.len > TENSORS_JSON_MAX)
        return infer_fail(request, HTTP_TOO_LARGE, "the table exceeds %d bytes; send it in parts",
                          TENSORS_JSON_MAX);
    contents.name = "body";
    contents.limit = body->samples_max + 1;
    contents.may_be_empty = model_inputs_has_columns(body->setup); /* else any line is a header */
    contents.is_read_by_rows = true;
    options.images.may_allocate = reserve_for_decoding;
    options.images.arg = &decoding;
    if (!reserve_samples(body, request, &contents))
        return false;
    while (sem_wait(&body->models->decoders) < 0)
        continue;
    const int err =
        nn_data_parse(&data, body->setup->schema, &contents, &options, body->notes, &error);
    sem_post(&body->models->decoders);
    http_release(request->http, decoding.len);
    if (request->status != 0)
        return false;
    if (err == NN_ENOMEM)
        return infer_no_memory(request);
    if (err < 0 && err != NN_EMISSING)
        return infer_fail(request, HTTP_BAD_REQUEST, "%s", error.text);
    request->is_file = true;
    request->data = data.samples;
    request->samples = data.samples ? nn_dataset_count(data.samples) : 0;
    return true;
}

/* The body, or the file in it if it is a form. */
static bool find_payload(struct form_span *payload, const struct http_request *http,
                         struct infer_request *request)
{
    payload->bytes = http_body(http, &payload->len);
    if (!has_type(http, FORM_DATA_TYPE))
        return true;
    const char *problem = form_data_file(payload, http_header(http, "Content-Type"), *payload);

    return !problem || infer_fail(request, HTTP_BAD_REQUEST,
                                  "the form %s; send one file (curl -F file=@NAME), or its bytes "
                                  "alone (curl --data-binary @NAME)",
                                  problem);
}

bool request_body_decode(const struct request_body *body, struct infer_request *request)
{
    const char *json_len = http_header(body->http, REQUEST_JSON_LEN_HEADER);
    const bool has_columns = model_inputs_has_columns(body->setup);
    struct form_span payload;

    if (!find_payload(&payload, body->http, request))
        return false;
    const char *bytes = payload.bytes;
    const size_t len = payload.len;
    struct nn_contents contents = {.format = NN_TABLE, .bytes = bytes, .len = len};

    if (json_len) {
        char *end;
        const size_t given = strtoull(json_len, &end, 10);

        return infer_request_decode(request, bytes, len, *end ? SIZE_MAX : given);
    }
    /* A header such as "BMI,age" begins like a BMP file, but has no NUL. */
    if (nn_data_is_image(bytes, len) && memchr(bytes, 0, len)) {
        contents.format = NN_FOLDER;
        return has_columns ? infer_fail(request, HTTP_BAD_REQUEST,
                                        "the body is an image, but the model takes rows of a table")
                           : load_file(body, request, contents);
    }
    if (!is_json(body->http, bytes, len))
        return load_file(body, request, contents);
    contents.is_json = true;
    if (has_columns && len > 0 && !lists_inputs(bytes, bytes + len))
        return load_file(body, request, contents);
    return infer_request_decode(request, bytes, len, len);
}
