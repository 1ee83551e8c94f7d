/* SPDX-License-Identifier: MIT */
#include <coordinator/store/checkpoint_state.h>

#include <cluster/config/config.h>
#include <cluster/proto/release.h>
#include <cluster/util/json_writer.h>
#include <cluster/util/text.h>
#include <coordinator/store/json_reader.h>

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A MANIFEST: this line, one for each file, and one for all lines before it. */
static const char manifest_head[] = "gradwire checkpoint 1\n";
static const char manifest_name[] = "MANIFEST";

static void write_digest(struct json_writer *json, const char *key, const struct nn_digest *digest)
{
    char text[2 * sizeof digest->bytes + 1] = "";

    for (size_t i = 0; i < sizeof digest->bytes; i++)
        text_append(text, sizeof text, "%02x", digest->bytes[i]);
    json_write_text(json, key, text);
}

void checkpoint_state_print(const struct checkpoint_state *state, char out[CHECKPOINT_TEXT_MAX])
{
    const struct checkpoint_figures *figures = &state->figures;
    struct json_writer json;

    json_write_begin(&json, NULL, JSON_LAYOUT_LINES);
    json_write_uint(&json, CONFIG_FORMAT_KEY, CONFIG_FORMAT);
    json_write_text(&json, "release", release_name_here());
    json_write_uint(&json, "step", state->step);
    json_write_uint(&json, "epoch", state->epoch);
    json_write_uint(&json, "cursor", state->cursor);
    json_write_uint(&json, "evaluated", state->evaluated);
    json_write_uint(&json, "seed", state->seed);
    json_write_hash(&json, "config_xxh3", state->config_hash);
    json_write_hash(&json, "fingerprint", state->fingerprint);
    write_digest(&json, "train_data", &state->train);
    write_digest(&json, "test_data", &state->test);
    json_write_text(&json, "weights_xxh3", state->weights_hash);
    json_write_hash(&json, "optimizer_xxh3", state->optimizer_hash);
    json_write_uint(&json, "best_step", state->best.step);
    json_write_uint(&json, "best_correct", state->best.correct);
    json_write_real(&json, "best_loss", state->best.loss, 17);
    json_write_uint(&json, "best_stale", state->best.stale);
    if (state->best.samples > 0)
        json_write_uint(&json, "best_samples", state->best.samples);
    json_write_text(&json, "best_xxh3", state->best.step > 0 ? state->best_hash : "none");
    json_write_uint(&json, "samples", figures->samples);
    json_write_uint(&json, "taken_ns", figures->taken_ns);
    json_write_uint(&json, "bytes_sent", figures->bytes_sent);
    json_write_uint(&json, "bytes_retransmitted", figures->bytes_retransmitted);
    json_write_uint(&json, "exchange_bytes", figures->exchange_bytes);
    json_write_real(&json, "loss", figures->loss, 17);
    json_write_uint(&json, "evaluations", figures->has_eval);
    json_write_uint(&json, "eval_step", figures->eval.step);
    json_write_uint(&json, "eval_correct", figures->eval.correct);
    json_write_uint(&json, "eval_samples", figures->eval_samples);
    json_write_real(&json, "eval_loss", figures->eval.loss, 17);
    json_write_end(&json);
    assert(json.len < CHECKPOINT_TEXT_MAX);
    memcpy(out, json.text, json.len + 1);
}

static void read_digest(struct json_reader *json, const char *key, struct nn_digest *out)
{
    char text[2 * sizeof out->bytes + 1];

    json_read_hex(json, key, text, sizeof text);
    for (size_t i = 0; i < sizeof out->bytes && !json->failed; i++) {
        const char pair[3] = {text[2 * i], text[2 * i + 1], '\0'};

        out->bytes[i] = (uint8_t)strtoul(pair, NULL, 16);
    }
}

bool checkpoint_state_parse(struct checkpoint_state *out, const char *text)
{
    struct checkpoint_figures *figures = &out->figures;
    struct json_reader json = json_read_begin(text);

    memset(out, 0, sizeof *out);
    out->step = json_read_uint(&json, "step", UINT64_MAX);
    out->epoch = json_read_uint(&json, "epoch", UINT64_MAX);
    out->cursor = json_read_uint(&json, "cursor", UINT64_MAX);
    out->evaluated = json_read_uint(&json, "evaluated", 1);
    out->seed = json_read_uint(&json, "seed", UINT64_MAX);
    out->config_hash = json_read_hash(&json, "config_xxh3");
    out->fingerprint = json_read_hash(&json, "fingerprint");
    read_digest(&json, "train_data", &out->train);
    read_digest(&json, "test_data", &out->test);
    json_read_hex(&json, "weights_xxh3", out->weights_hash, sizeof out->weights_hash);
    out->optimizer_hash = json_read_hash(&json, "optimizer_xxh3");
    out->best.step = json_read_uint(&json, "best_step", UINT64_MAX);
    out->best.correct = json_read_uint(&json, "best_correct", UINT64_MAX);
    out->best.loss = json_read_real(&json, "best_loss");
    out->best.stale = (uint32_t)json_read_uint(&json, "best_stale", UINT32_MAX);
    if (json_read_has(&json, "best_samples"))
        out->best.samples = json_read_uint(&json, "best_samples", UINT64_MAX);
    if (out->best.step > 0)
        json_read_hex(&json, "best_xxh3", out->best_hash, sizeof out->best_hash);
    figures->samples = json_read_uint(&json, "samples", UINT64_MAX);
    figures->taken_ns = json_read_uint(&json, "taken_ns", UINT64_MAX);
    figures->bytes_sent = json_read_uint(&json, "bytes_sent", UINT64_MAX);
    figures->bytes_retransmitted = json_read_uint(&json, "bytes_retransmitted", UINT64_MAX);
    figures->exchange_bytes = json_read_uint(&json, "exchange_bytes", UINT64_MAX);
    figures->loss = json_read_real(&json, "loss");
    figures->has_eval = json_read_uint(&json, "evaluations", 1);
    figures->eval.step = json_read_uint(&json, "eval_step", UINT64_MAX);
    figures->eval.correct = json_read_uint(&json, "eval_correct", UINT64_MAX);
    figures->eval_samples = json_read_uint(&json, "eval_samples", UINT64_MAX);
    figures->eval.loss = json_read_real(&json, "eval_loss");
    return !json.failed;
}

/* ---------- MANIFEST ---------- */

static void put_line(char out[CHECKPOINT_TEXT_MAX], uint64_t hash, uint64_t len, const char *name)
{
    const size_t at = strlen(out);

    snprintf(out + at, CHECKPOINT_TEXT_MAX - at, "%016" PRIx64 " %" PRIu64 " %s\n", hash, len,
             name);
}

void checkpoint_manifest_print(const struct checkpoint_manifest *manifest,
                               char out[CHECKPOINT_TEXT_MAX])
{
    memcpy(out, manifest_head, sizeof manifest_head);
    for (size_t i = 0; i < manifest->count; i++)
        put_line(out, manifest->files[i].hash, manifest->files[i].len, manifest->files[i].name);
    put_line(out, nn_hash64(out, strlen(out)), strlen(out), manifest_name);
}

/* One line, "HASH LENGTH NAME"; what follows it, or NULL. */
static const char *take_line(struct checkpoint_file *out, const char *text)
{
    size_t len;
    char *end;

    if (strspn(text, "0123456789abcdef") != 16 || text[16] != ' ' || text[17] < '0' ||
        text[17] > '9')
        return NULL;
    out->hash = strtoull(text, NULL, 16);
    errno = 0;
    out->len = strtoull(text + 17, &end, 10);
    len = strcspn(end, "\n");
    /* A name of ours: nothing that could lead out of the directory. */
    if (errno != 0 || *end != ' ' || end[len] != '\n' || len < 2 || len > sizeof out->name ||
        memchr(end, '/', len))
        return NULL;
    memcpy(out->name, end + 1, len - 1);
    out->name[len - 1] = '\0';
    return end + len + 1;
}

bool checkpoint_manifest_parse(struct checkpoint_manifest *out, const char *text)
{
    const char *at = text + sizeof manifest_head - 1;

    memset(out, 0, sizeof *out);
    if (strncmp(text, manifest_head, sizeof manifest_head - 1) != 0)
        return false;
    for (;;) {
        struct checkpoint_file file = {.len = 0};
        const char *next = take_line(&file, at);

        if (!next)
            return false;
        if (strcmp(file.name, manifest_name) == 0)
            return *next == '\0' && file.len == (uint64_t)(at - text) &&
                   file.hash == nn_hash64(text, file.len) && out->count > 0;
        if (out->count == CHECKPOINT_FILES_MAX)
            return false;
        out->files[out->count++] = file;
        at = next;
    }
}
