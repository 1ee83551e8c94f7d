/* SPDX-License-Identifier: MIT */
#include <coordinator/store/checkpoint_state.h>

#include <cluster/util/text.h>

#include <errno.h>
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A MANIFEST: this line, one for each file, and one for all lines before it. */
static const char manifest_head[] = "gradwire checkpoint 1\n";
static const char manifest_name[] = "MANIFEST";

/* text_append keeps a line one line; these texts have several. */
__attribute__((format(printf, 2, 3))) static void put(char out[CHECKPOINT_TEXT_MAX],
                                                      const char *format, ...)
{
    size_t len = strlen(out);
    va_list args;

    va_start(args, format);
    vsnprintf(out + len, CHECKPOINT_TEXT_MAX - len, format, args);
    va_end(args);
}

static void put_digest(char out[CHECKPOINT_TEXT_MAX], const char *key,
                       const struct nn_digest *digest)
{
    put(out, "  \"%s\": \"", key);
    for (size_t i = 0; i < sizeof digest->bytes; i++)
        put(out, "%02x", digest->bytes[i]);
    put(out, "\",\n");
}

void checkpoint_state_print(const struct checkpoint_state *state, char out[CHECKPOINT_TEXT_MAX])
{
    const struct checkpoint_figures *figures = &state->figures;
    char number[TEXT_NUMBER_MAX];

    out[0] = '\0';
    put(out, "{\n  \"step\": %" PRIu64 ",\n  \"epoch\": %" PRIu64 ",\n  \"cursor\": %" PRIu64 ",\n",
        state->step, state->epoch, state->cursor);
    put(out, "  \"evaluated\": %d,\n  \"seed\": %" PRIu64 ",\n", state->evaluated, state->seed);
    put(out, "  \"config_xxh3\": \"%016" PRIx64 "\",\n  \"kernel\": \"%s\",\n", state->config_hash,
        state->kernel);
    put(out, "  \"fingerprint\": \"%016" PRIx64 "\",\n", state->fingerprint);
    put_digest(out, "train_data", &state->train);
    put_digest(out, "test_data", &state->test);
    put(out, "  \"weights_xxh3\": \"%s\",\n  \"optimizer_xxh3\": \"%016" PRIx64 "\",\n",
        state->weights_hash, state->optimizer_hash);
    put(out, "  \"best_step\": %" PRIu64 ",\n  \"best_correct\": %" PRIu64 ",\n", state->best.step,
        state->best.correct);
    put(out, "  \"best_loss\": %s,\n  \"best_stale\": %" PRIu32 ",\n",
        text_number(state->best.loss, 17, number), state->best.stale);
    if (state->best.samples > 0)
        put(out, "  \"best_samples\": %" PRIu64 ",\n", state->best.samples);
    put(out, "  \"best_xxh3\": \"%s\",\n", state->best.step > 0 ? state->best_hash : "none");
    put(out, "  \"samples\": %" PRIu64 ",\n  \"taken_ns\": %" PRIu64 ",\n", figures->samples,
        figures->taken_ns);
    put(out, "  \"bytes_sent\": %" PRIu64 ",\n  \"bytes_retransmitted\": %" PRIu64 ",\n",
        figures->bytes_sent, figures->bytes_retransmitted);
    put(out, "  \"exchange_bytes\": %" PRIu64 ",\n", figures->exchange_bytes);
    put(out, "  \"loss\": %s,\n  \"evaluations\": %d,\n", text_number(figures->loss, 17, number),
        figures->has_eval);
    put(out, "  \"eval_step\": %" PRIu64 ",\n  \"eval_correct\": %" PRIu64 ",\n",
        figures->eval_step, figures->eval_correct);
    put(out, "  \"eval_samples\": %" PRIu64 ",\n  \"eval_loss\": %s\n}\n", figures->eval_samples,
        text_number(figures->eval_loss, 17, number));
}

/* ---------- reading ---------- */

/* What stands after `"key": `, or NULL. */
static const char *value_of(const char *text, const char *key)
{
    char pattern[40];
    const char *at;

    text_format(pattern, sizeof pattern, "\"%s\": ", key);
    at = strstr(text, pattern);
    return at ? at + strlen(pattern) : NULL;
}

static bool ends_well(const char *end)
{
    return *end == ',' || *end == '\n' || *end == '"';
}

static bool take_count(const char *text, const char *key, uint64_t *out)
{
    const char *at = value_of(text, key);
    char *end;

    if (!at || *at < '0' || *at > '9')
        return false;
    errno = 0;
    *out = strtoull(at, &end, 10);
    return errno == 0 && ends_well(end);
}

static bool take_flag(const char *text, const char *key, bool *out)
{
    uint64_t value;

    if (!take_count(text, key, &value) || value > 1)
        return false;
    *out = value == 1;
    return true;
}

/* `null` is what a number that is not finite was written as. */
static bool take_number(const char *text, const char *key, double *out)
{
    const char *at = value_of(text, key);
    char *end;

    if (at && strncmp(at, "null", 4) == 0) {
        *out = (double)NAN;
        return true;
    }
    if (!at)
        return false;
    *out = strtod(at, &end);
    return end != at && ends_well(end);
}

/* A text of letters, digits and dashes. */
static bool take_word(const char *text, const char *key, char *out, size_t cap)
{
    const char *at = value_of(text, key);
    size_t len;

    if (!at || *at != '"')
        return false;
    len = strcspn(++at, "\"\n");
    if (at[len] != '"' || len == 0 || len >= cap)
        return false;
    memcpy(out, at, len);
    out[len] = '\0';
    return true;
}

static bool to_hash(const char *word, uint64_t *out)
{
    char *end;

    if (strspn(word, "0123456789abcdef") != 16)
        return false;
    *out = strtoull(word, &end, 16);
    return end == word + 16;
}

static bool take_hash(const char *text, const char *key, uint64_t *out)
{
    char word[20];

    return take_word(text, key, word, sizeof word) && to_hash(word, out);
}

static bool take_digest(const char *text, const char *key, struct nn_digest *out)
{
    char word[2 * sizeof out->bytes + 2];

    if (!take_word(text, key, word, sizeof word) ||
        strspn(word, "0123456789abcdef") != 2 * sizeof out->bytes)
        return false;
    for (size_t i = 0; i < sizeof out->bytes; i++) {
        char pair[3] = {word[2 * i], word[2 * i + 1], '\0'};

        out->bytes[i] = (uint8_t)strtoul(pair, NULL, 16);
    }
    return true;
}

static bool parse_figures(struct checkpoint_figures *out, const char *text)
{
    return take_count(text, "samples", &out->samples) &&
           take_count(text, "taken_ns", &out->taken_ns) &&
           take_count(text, "bytes_sent", &out->bytes_sent) &&
           take_count(text, "bytes_retransmitted", &out->bytes_retransmitted) &&
           (!value_of(text, "exchange_bytes") ||
            take_count(text, "exchange_bytes", &out->exchange_bytes)) &&
           take_number(text, "loss", &out->loss) &&
           take_flag(text, "evaluations", &out->has_eval) &&
           take_count(text, "eval_step", &out->eval_step) &&
           take_count(text, "eval_correct", &out->eval_correct) &&
           take_count(text, "eval_samples", &out->eval_samples) &&
           take_number(text, "eval_loss", &out->eval_loss);
}

static bool parse_best(struct checkpoint_state *out, const char *text)
{
    uint64_t stale, hash;

    if (!take_count(text, "best_step", &out->best.step) ||
        !take_count(text, "best_correct", &out->best.correct) ||
        !take_number(text, "best_loss", &out->best.loss) ||
        !take_count(text, "best_stale", &stale) || stale > UINT32_MAX ||
        !take_word(text, "best_xxh3", out->best_hash, sizeof out->best_hash))
        return false;
    out->best.stale = (uint32_t)stale;
    out->best.samples = 0;
    if (value_of(text, "best_samples") && !take_count(text, "best_samples", &out->best.samples))
        return false;
    return out->best.step == 0 || to_hash(out->best_hash, &hash);
}

bool checkpoint_state_parse(struct checkpoint_state *out, const char *text)
{
    uint64_t hash;

    memset(out, 0, sizeof *out);
    return take_count(text, "step", &out->step) && take_count(text, "epoch", &out->epoch) &&
           take_count(text, "cursor", &out->cursor) &&
           take_flag(text, "evaluated", &out->evaluated) && take_count(text, "seed", &out->seed) &&
           take_hash(text, "config_xxh3", &out->config_hash) &&
           take_word(text, "kernel", out->kernel, sizeof out->kernel) &&
           take_hash(text, "fingerprint", &out->fingerprint) &&
           take_digest(text, "train_data", &out->train) &&
           take_digest(text, "test_data", &out->test) &&
           take_word(text, "weights_xxh3", out->weights_hash, sizeof out->weights_hash) &&
           to_hash(out->weights_hash, &hash) &&
           take_hash(text, "optimizer_xxh3", &out->optimizer_hash) && parse_best(out, text) &&
           parse_figures(&out->figures, text);
}

/* ---------- MANIFEST ---------- */

void checkpoint_manifest_print(const struct checkpoint_manifest *manifest,
                               char out[CHECKPOINT_TEXT_MAX])
{
    out[0] = '\0';
    put(out, "%s", manifest_head);
    for (size_t i = 0; i < manifest->count; i++)
        put(out, "%016" PRIx64 " %" PRIu64 " %s\n", manifest->files[i].hash, manifest->files[i].len,
            manifest->files[i].name);
    put(out, "%016" PRIx64 " %zu %s\n", nn_hash64(out, strlen(out)), strlen(out), manifest_name);
}

/* One line, "HASH LENGTH NAME"; what follows it, or NULL. */
static const char *take_line(struct checkpoint_file *out, const char *text)
{
    char hash[20];
    size_t len;
    char *end;

    if (strcspn(text, " ") != 16 || text[16] != ' ')
        return NULL;
    memcpy(hash, text, 16);
    hash[16] = '\0';
    if (!to_hash(hash, &out->hash) || text[17] < '0' || text[17] > '9')
        return NULL;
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
