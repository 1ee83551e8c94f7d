/* SPDX-License-Identifier: MIT */
#include <coordinator/store/step_notes.h>

#include <cluster/util/text.h>
#include <coordinator/store/rundir.h>

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

enum { LINE_BYTES = 1024, KEY_BYTES = 48 };

void step_note_print(const struct step_note *note, char out[STEP_NOTE_TEXT_MAX])
{
    const struct mode *mode = &note->mode;

    out[0] = '\0';
    if (mode->exchange == EXCHANGE_ALL_REDUCE)
        return;
    text_format(out, STEP_NOTE_TEXT_MAX, ",\"exchange\":\"%s\",\"codec\":\"%s\",\"workers\":%u",
                exchange_name(mode->exchange), codec_name(mode->codec), mode->workers);
    if (mode->exchange == EXCHANGE_DELTAS)
        text_append(out, STEP_NOTE_TEXT_MAX, ",\"sync_every\":%u,\"batch_scale\":%u", mode->period,
                    mode->batch_scale);
    if (mode->exchange == EXCHANGE_DELTAS && note->worker > 0)
        text_append(out, STEP_NOTE_TEXT_MAX, ",\"worker\":%u", note->worker);
    if (mode->exchange == EXCHANGE_SERVERS)
        text_append(out, STEP_NOTE_TEXT_MAX, ",\"servers\":%u,\"worker\":%u,\"staleness\":%u",
                    mode->servers, note->worker, note->staleness);
    if (!note->continues)
        text_append(out, STEP_NOTE_TEXT_MAX, ",\"segment\":\"%s\"", mode->reset ? "reset" : "keep");
}

static const char *value_of(const char *line, const char *key)
{
    char pattern[KEY_BYTES];
    const char *at;

    text_format(pattern, sizeof pattern, "\"%s\":", key);
    at = strstr(line, pattern);
    return at ? at + strlen(pattern) : NULL;
}

static uint64_t number_of(const char *line, const char *key, uint64_t absent)
{
    const char *at = value_of(line, key);

    return at ? strtoull(at, NULL, 10) : absent;
}

static bool has_word(const char *line, const char *key, const char *word)
{
    char pattern[KEY_BYTES];

    text_format(pattern, sizeof pattern, "\"%s\":\"%s\"", key, word);
    return strstr(line, pattern) != NULL;
}

struct step_note step_note_parse(const char *line)
{
    if (!value_of(line, "exchange"))
        return (struct step_note){.continues = false};
    struct mode mode = {.workers = (uint16_t)number_of(line, "workers", 0),
                        .servers = (uint16_t)number_of(line, "servers", 0),
                        .batch_scale = (uint8_t)number_of(line, "batch_scale", 1),
                        .reset = has_word(line, "segment", "reset"),
                        .period = (uint16_t)number_of(line, "sync_every", 1)};

    while (mode.exchange < EXCHANGE_KINDS &&
           !has_word(line, "exchange", exchange_name(mode.exchange)))
        mode.exchange++;
    while (mode.codec < CODEC_KINDS && !has_word(line, "codec", codec_name(mode.codec)))
        mode.codec++;
    return (struct step_note){mode, !value_of(line, "segment"),
                              (uint16_t)number_of(line, "worker", 0),
                              (uint16_t)number_of(line, "staleness", 0)};
}

/* Returns NULL, or what is wrong with the line. */
static const char *add_step(struct replay *replay, const char *line,
                            const struct strategy_settings *settings,
                            const struct schedule *schedule)
{
    const struct step_note note = step_note_parse(line);
    const char *hash = value_of(line, "weights_xxh3");
    const uint64_t step = replay->count;

    if (number_of(line, "step", UINT64_MAX) != step || !hash || *hash != '"' ||
        (note.worker > 0 && note.worker >= note.mode.workers))
        return "invalid or out-of-order step record";
    if (step >= schedule_steps(schedule) ||
        (note.continues && step % schedule_epoch_steps(schedule) == 0) ||
        (strategy_is_adaptive(settings) ? !mode_fits(&note.mode, settings) : note.mode.workers > 0))
        return "the step does not fit this configuration; use that run's config.json";
    if ((step & (step - 1)) == 0) {
        struct step_report *steps = realloc(replay->steps, (2 * step + 1) * sizeof *steps);

        if (!steps)
            return "not enough memory";
        replay->steps = steps;
    }
    replay->steps[replay->count++] =
        (struct step_report){.hash = strtoull(hash + 1, NULL, 16), .note = note};
    return NULL;
}

bool replay_read(struct replay *out, const char *dir, const struct strategy_settings *settings,
                 const struct schedule *schedule, char *why, size_t cap)
{
    char path[RUNDIR_PATH_MAX + KEY_BYTES], line[LINE_BYTES];
    const char *problem = NULL;
    FILE *file;

    *out = (struct replay){.steps = NULL};
    text_format(path, sizeof path, "%s/run.jsonl", dir);
    file = fopen(path, "re");
    if (!file) {
        text_format(why, cap, "--replay: %s: %s (expected a run directory)", path, strerror(errno));
        return false;
    }
    while (!problem && fgets(line, sizeof line, file))
        problem = add_step(out, line, settings, schedule);
    fclose(file);
    if (!problem && out->count == 0)
        problem = "the run has no steps";
    if (problem)
        text_format(why, cap, "--replay: %s:%" PRIu64 ": %s", path, out->count + 1, problem);
    return !problem;
}
