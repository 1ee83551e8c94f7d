/* SPDX-License-Identifier: MIT */
#include <coordinator/store/run_log.h>

#include <coordinator/store/json_reader.h>

#include <assert.h>
#include <string.h>

enum { LINE_BYTES = 1024, WORD_BYTES = 32 };

static void write_note(struct json_writer *json, const struct step_note *note)
{
    const struct mode *mode = &note->mode;

    json_write_text(json, "exchange", exchange_name(mode->exchange));
    json_write_text(json, "codec", codec_name(mode->codec));
    json_write_uint(json, "workers", mode->workers);
    if (mode->exchange == EXCHANGE_DELTAS) {
        json_write_uint(json, "sync_every", mode->period);
        json_write_uint(json, "batch_scale", mode->batch_scale);
        if (mode->rule != ROUND_RULE_MEAN)
            json_write_uint(json, "rule", mode->rule);
        if (note->worker > 0)
            json_write_uint(json, "worker", note->worker);
    } else if (mode->exchange == EXCHANGE_SERVERS) {
        json_write_uint(json, "servers", mode->servers);
        if (mode->rule > 0)
            json_write_uint(json, "rule", mode->rule);
        json_write_uint(json, "worker", note->worker);
        json_write_uint(json, "staleness", note->staleness);
    }
    if (!note->continues)
        json_write_text(json, "segment", mode->reset ? "reset" : "keep");
}

void run_log_format(struct json_writer *json, const struct record *record)
{
    json_write_begin(json, NULL, JSON_LAYOUT_COMPACT);
    json_write_uint(json, "step", record->step);
    json_write_uint(json, "epoch", record->epoch);
    json_write_real(json, "loss", record->loss, 17);
    json_write_uint(json, "samples", record->samples);
    json_write_text(json, "weights_xxh3", record->hash);
    json_write_uint(json, "nodes", record->nodes);
    if (record->note.mode.exchange != EXCHANGE_ALL_REDUCE)
        write_note(json, &record->note);
    json_write_fixed(json, "seconds", (double)record->taken_ns * 1e-9, 6);
    json_write_end(json);
}

static uint16_t read_optional(struct json_reader *json, const char *key, uint16_t max,
                              uint16_t absent)
{
    return json_read_has(json, key) ? (uint16_t)json_read_uint(json, key, max) : absent;
}

static void read_note(struct json_reader *json, struct step_note *note)
{
    struct mode *mode = &note->mode;
    char exchange[WORD_BYTES], codec[WORD_BYTES], segment[WORD_BYTES] = "";

    json_read_text(json, "exchange", exchange, sizeof exchange);
    while (mode->exchange < EXCHANGE_KINDS && strcmp(exchange, exchange_name(mode->exchange)) != 0)
        mode->exchange++;
    json_read_text(json, "codec", codec, sizeof codec);
    while (mode->codec < CODEC_KINDS && strcmp(codec, codec_name(mode->codec)) != 0)
        mode->codec++;
    mode->workers = read_optional(json, "workers", UINT16_MAX, 0);
    mode->servers = read_optional(json, "servers", UINT16_MAX, 0);
    static_assert((int)SERVER_RULES == (int)ROUND_RULES, "one limit serves for both");
    mode->rule = read_optional(json, "rule", ROUND_RULES - 1, 0);
    mode->period = read_optional(json, "sync_every", UINT16_MAX, 1);
    mode->batch_scale = (uint8_t)read_optional(json, "batch_scale", UINT8_MAX, 1);
    note->worker = read_optional(json, "worker", UINT16_MAX, 0);
    note->staleness = read_optional(json, "staleness", UINT16_MAX, 0);
    note->continues = !json_read_has(json, "segment");
    if (!note->continues)
        json_read_text(json, "segment", segment, sizeof segment);
    mode->reset = strcmp(segment, "reset") == 0;
}

enum run_log_line run_log_next(struct run_log *log)
{
    struct logged_step step = {.step = 0};
    char line[LINE_BYTES];

    if (!fgets(line, sizeof line, log->file))
        return RUN_LOG_END;
    log->lines++;
    if (!strchr(line, '\n'))
        return feof(log->file) ? RUN_LOG_TORN : RUN_LOG_INVALID;
    struct json_reader json = json_read_begin(line);
    step.step = json_read_uint(&json, "step", UINT64_MAX - 1);
    step.epoch = (uint32_t)json_read_uint(&json, "epoch", UINT32_MAX);
    step.loss = json_read_real(&json, "loss");
    step.samples = json_read_uint(&json, "samples", UINT64_MAX);
    step.hash = json_read_hash(&json, "weights_xxh3");
    step.seconds = json_read_real(&json, "seconds");
    if (json_read_has(&json, "exchange"))
        read_note(&json, &step.note);
    /* Callers convert the seconds to 64 bits of nanoseconds. */
    if (json.failed || !(step.seconds >= 0 && step.seconds < 1e9))
        return RUN_LOG_INVALID;
    log->last = step;
    return step.step == log->lines - 1 ? RUN_LOG_STEP : RUN_LOG_OUT_OF_ORDER;
}
