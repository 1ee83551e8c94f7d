/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/inference_api.h>

#include <coordinator/inference/model_inputs.h>
#include <coordinator/inference/model_outputs.h>
#include <coordinator/inference/models.h>
#include <coordinator/inference/request_body.h>

#include <stdlib.h>

enum { NOTE_HEADERS_MAX = 4096 }; /* bytes; servers and proxies limit the size of headers */

static const char too_large_value[] = "a value is outside the float32 range after preprocessing";

/* One inference request on its way. */
struct exchange {
    struct http_request *http;
    const char *name;
    struct model_version *version;
    struct infer_request request;
    struct batch_request batch;
    struct nn_notes *notes;
};

static void reply_json(struct http_request *http, json_t *value)
{
    char *text = json_dumps(value, 0);

    json_decref(value);
    if (text)
        http_reply(http, HTTP_OK, "application/json", text, strlen(text));
    else
        http_fail(http, HTTP_UNAVAILABLE, "not enough memory for the response");
}

static struct served_model *find_model(struct models *models, struct http_request *http)
{
    struct served_model *model = models_find(models, http_wildcard(http));

    if (!model)
        http_fail(http, HTTP_NOT_FOUND, "unknown model '%s'", http_wildcard(http));
    return model;
}

static void on_server(void *models, struct http_request *http)
{
    (void)models;
    reply_json(http, json_pack("{sssss[s]}", "name", "gradwire", "version", GRADWIRE_VERSION,
                               "extensions", "binary_tensor_data"));
}

static void on_live(void *models, struct http_request *http)
{
    (void)models;
    reply_json(http, json_pack("{sb}", "live", true));
}

static void on_ready(void *context, struct http_request *http)
{
    const struct models *models = context;

    if (models->is_ready)
        reply_json(http, json_pack("{sb}", "ready", true));
    else
        http_fail(http, HTTP_UNAVAILABLE, "waiting for the nodes to join");
}

static void on_model_ready(void *models, struct http_request *http)
{
    if (find_model(models, http))
        reply_json(http, json_pack("{sssb}", "name", http_wildcard(http), "ready", true));
}

static void on_metadata(void *models, struct http_request *http)
{
    const struct served_model *model = find_model(models, http);

    if (!model)
        return;
    struct model_version *version = models_acquire(models, model);
    reply_json(http,
               json_pack("{sss[s]sssosos{ss}}", "name", model->name, "versions", "1", "platform",
                         "gradwire", "inputs", model_inputs_describe(&version->loaded.setup),
                         "outputs", model_outputs_describe(&version->loaded.setup), "parameters",
                         "weights_xxh3", version->hash));
    models_release(version);
}

static void on_index(void *context, struct http_request *http)
{
    const struct models *models = context;
    json_t *list = json_array();

    for (size_t i = 0; i < models->count; i++)
        json_array_append_new(list, json_pack("{ssssss}", "name", models->all[i].name, "version",
                                              "1", "state", "READY"));
    reply_json(http, list);
}

static void on_load(void *models, struct http_request *http)
{
    struct served_model *model = find_model(models, http);
    char why[SETUP_WHY_MAX];

    if (!model)
        return;
    const int code = models_load(models, model, why);

    if (code != 0)
        http_fail(http, code == EXIT_USAGE ? HTTP_BAD_REQUEST : HTTP_UNAVAILABLE, "%s", why);
    else
        on_metadata(models, http);
}

/* ---------- inference ---------- */

/* Text from a request keeps jansson's escapes.  false: no memory. */
static bool write_string(struct json_writer *json, const char *key, const json_t *string)
{
    if (!json_is_string(string))
        return true;
    char *encoded = json_dumps(string, JSON_ENCODE_ANY);
    if (!encoded)
        return false;
    json_write_encoded(json, key, encoded);
    free(encoded);
    return true;
}

static bool write_response(FILE *file, FILE *binary, struct exchange *exchange)
{
    struct infer_request *request = &exchange->request;
    struct json_writer json;

    json_write_begin(&json, file, JSON_LAYOUT_COMPACT);
    json_write_text(&json, "model_name", exchange->name);
    json_write_text(&json, "model_version", "1");
    bool ok = write_string(&json, "id", json_object_get(request->options, "id"));
    json_write_open(&json, "parameters", JSON_AS_OBJECT);
    json_write_text(&json, "weights_xxh3", exchange->version->hash);
    json_write_uint(&json, "batch_size", exchange->batch.batch_size);
    json_write_bool(&json, "on_nodes", exchange->batch.on_nodes);
    for (size_t i = 0; ok && i < exchange->notes->count; i++) {
        json_t *note = http_json_text(exchange->notes->lines[i].text);
        char key[32];

        snprintf(key, sizeof key, "note_%zu", i + 1);
        ok = write_string(&json, key, note);
        json_decref(note);
    }
    json_write_close(&json, JSON_AS_OBJECT);
    ok = ok ? model_outputs_write(&exchange->version->loaded.setup, request,
                                  exchange->batch.outputs, &json, binary)
            : infer_no_memory(request);
    json_write_close(&json, JSON_AS_OBJECT);
    json_write_flush(&json);
    return ok;
}

static bool respond_with_tensors(struct exchange *exchange)
{
    char *body = NULL, *tensors = NULL, number[24];
    size_t len = 0, tensors_len = 0;
    FILE *json = open_memstream(&body, &len), *binary = open_memstream(&tensors, &tensors_len);
    bool ok = json && binary;

    if (ok) {
        ok = write_response(json, binary, exchange);
        fflush(binary);
        fwrite(tensors, 1, tensors_len, json);
    }
    if (!json || !binary || ferror(json) || ferror(binary))
        ok = infer_no_memory(&exchange->request);
    if (binary)
        fclose(binary);
    if (json)
        fclose(json);
    free(tensors);
    if (!ok) {
        free(body);
        return false;
    }
    http_reply(exchange->http, HTTP_OK,
               tensors_len > 0 ? "application/octet-stream" : "application/json", body, len);
    snprintf(number, sizeof number, "%zu", len - tensors_len);
    if (tensors_len > 0)
        http_reply_header(exchange->http, REQUEST_JSON_LEN_HEADER, number);
    return true;
}

/* A note quotes the request, so it becomes a JSON string in ASCII. */
static void add_note_headers(struct exchange *exchange)
{
    size_t total = 0;

    for (size_t i = 0; i < exchange->notes->count && total < NOTE_HEADERS_MAX; i++) {
        json_t *note = http_json_text(exchange->notes->lines[i].text);
        char *value = json_dumps(note, JSON_ENCODE_ANY | JSON_ENSURE_ASCII);
        char name[40];

        snprintf(name, sizeof name, "Gradwire-Note-%zu", i + 1);
        if (value) {
            http_reply_header(exchange->http, name, value);
            total += strlen(value);
        }
        free(value);
        json_decref(note);
    }
}

static bool respond(struct exchange *exchange)
{
    const struct setup *setup = &exchange->version->loaded.setup;
    const char *accept = http_header(exchange->http, "Accept");
    size_t len = 0;

    if (!model_outputs_restore(setup, &exchange->request, exchange->batch.outputs))
        return false;
    if (!exchange->request.is_file || !accept || !strcasestr(accept, "text/csv"))
        return respond_with_tensors(exchange);
    char *text = model_outputs_csv(setup, exchange->batch.outputs, exchange->batch.count, &len);
    if (!text)
        return infer_no_memory(&exchange->request);
    http_reply(exchange->http, HTTP_OK, "text/csv; charset=utf-8", text, len);
    http_reply_header(exchange->http, "Gradwire-Weights-Xxh3", exchange->version->hash);
    add_note_headers(exchange);
    return true;
}

/* Reserves the inputs of as many samples at a time as fit.  0: not even one does. */
static size_t reserve_slice(struct exchange *exchange)
{
    const struct block *block = &exchange->version->batcher.block;
    const size_t sample_len = (block->k + block->n) * sizeof(float);
    size_t count = exchange->batch.count;

    for (; count > 1; count = (count + 1) / 2) {
        const size_t copies =
            count <= INFERENCE_BATCH ? 2 : 1; /* a batch may join it with others */

        if (http_reserve(exchange->http, copies * count * sample_len) == HTTP_OK)
            return count;
    }
    return infer_reserve(&exchange->request, 2 * sample_len) ? 1 : 0;
}

/* Fills the outputs, or the error of the batch.  `buffer` is (slice, inputs). */
static void run_slices(struct exchange *exchange, float *buffer, size_t slice)
{
    struct model_version *version = exchange->version;
    struct batch_request *whole = &exchange->batch;
    const struct nn_dataset *data = exchange->request.data;
    const struct nn_normalize normalize =
        setup_normalize(&version->loaded.setup, nn_dataset_element(data));

    for (size_t first = 0; first < whole->count && !whole->error; first += slice) {
        struct batch_request part = {.outputs = whole->outputs + first * version->batcher.block.n,
                                     .count = whole->count - first < slice ? whole->count - first
                                                                           : slice};

        part.samples = nn_dataset_rows(data, &normalize, first, part.count, buffer);
        assert(part.samples); /* only a file can change */
        if (!nn_all_finite(part.samples, part.count * version->batcher.block.k)) {
            whole->error = too_large_value;
            return;
        }
        batcher_run(&version->batcher, &part);
        whole->error = part.error;
        whole->on_nodes |= part.on_nodes;
        whole->batch_size =
            part.batch_size > whole->batch_size ? part.batch_size : whole->batch_size;
    }
}

static bool run_model(struct exchange *exchange)
{
    struct infer_request *request = &exchange->request;
    const size_t slice = reserve_slice(exchange);

    if (slice == 0)
        return false;
    float *buffer = malloc(slice * exchange->version->batcher.block.k * sizeof *buffer);

    if (!buffer)
        return infer_no_memory(request);
    run_slices(exchange, buffer, slice);
    free(buffer);
    const char *error = exchange->batch.error;

    return !error ||
           infer_fail(request, error == too_large_value ? HTTP_BAD_REQUEST : HTTP_UNAVAILABLE, "%s",
                      error);
}

static bool compute(struct exchange *exchange)
{
    struct model_version *version = exchange->version;
    struct infer_request *request = &exchange->request;
    struct batch_request *batch = &exchange->batch;

    if (!infer_reserve(request, batch->count * version->output_len) ||
        !model_inputs_load(&version->loaded.setup, request, exchange->notes))
        return false;
    batch->outputs = malloc((batch->count * version->batcher.block.n + 1) * sizeof(float));
    if (!batch->outputs)
        return infer_no_memory(request);
    const bool ok = (batch->count == 0 || run_model(exchange)) && respond(exchange);

    free(batch->outputs);
    return ok;
}

static bool infer(struct models *models, struct exchange *exchange)
{
    const size_t width = exchange->version->batcher.block.k + exchange->version->batcher.block.n;
    const struct request_body body = {models, &exchange->version->loaded.setup, exchange->http,
                                      INFER_VALUES_MAX / width, exchange->notes};
    struct infer_request *request = &exchange->request;

    if (!request_body_decode(&body, request))
        return false;
    exchange->batch.count = request->samples;
    const size_t values = exchange->batch.count * width;
    if (values > INFER_VALUES_MAX)
        return infer_fail(request, HTTP_TOO_LARGE,
                          "%s%zu samples; the maximum for this model is %zu",
                          request->is_file ? "at least " : "", request->samples, body.samples_max);
    return compute(exchange);
}

static void on_infer(void *context, struct http_request *http)
{
    struct models *models = context;
    struct served_model *model = find_model(models, http);
    struct nn_notes notes;

    if (!model)
        return;
    struct exchange exchange = {http, model->name, models_acquire(models, model),
                                .request.http = http, .notes = &notes};
    notes.count = 0;
    nn_thread_init();
    if (++model->queued > models->queue_max)
        http_fail(http, HTTP_TOO_MANY, "the queue is full (--queue %u)", models->queue_max);
    else if (!infer(models, &exchange))
        http_fail(http, exchange.request.status, "%s", exchange.request.error);
    model->queued--;
    infer_request_close(&exchange.request);
    models_release(exchange.version);
}

const struct http_route inference_routes[] = {
    {"POST", "/v2/models/*/infer", on_infer, false},
    {"POST", "/v2/models/*/versions/1/infer", on_infer, false},
    {"GET", "/v2", on_server, false},
    {"GET", "/v2/health/live", on_live, true},
    {"GET", "/v2/health/ready", on_ready, true},
    {"GET", "/v2/models/*", on_metadata, false},
    {"GET", "/v2/models/*/versions/1", on_metadata, false},
    {"GET", "/v2/models/*/ready", on_model_ready, false},
    {"GET", "/v2/models/*/versions/1/ready", on_model_ready, false},
    {"POST", "/v2/repository/index", on_index, false},
    {"POST", "/v2/repository/models/*/load", on_load, false},
    {NULL, NULL, NULL, false}};
