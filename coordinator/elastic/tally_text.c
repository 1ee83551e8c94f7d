/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/tally_text.h>

#include <cluster/util/text.h>

#include <inttypes.h>
#include <math.h>

static const double slower_below = 0.95; /* a speed-up that is not rounded to 1.0 */

static void append_duration(char out[BODY_TEXT_MAX], const char *before, double duration_ns)
{
    const double seconds = duration_ns / 1e9;

    if (seconds < 10 * 60)
        text_append(out, BODY_TEXT_MAX, "%s%.*f s", before, seconds < 10, seconds);
    else if (seconds < 3 * 3600)
        text_append(out, BODY_TEXT_MAX, "%s%.0f min", before, seconds / 60);
    else
        text_append(out, BODY_TEXT_MAX, "%s%.1f h", before, seconds / 3600);
}

void tally_text_part(const struct tally *tally, const struct tally_entry *entry,
                     char out[BODY_TEXT_MAX])
{
    const uint64_t samples = entry->work.samples;

    if (samples == 0) {
        text_format(out, BODY_TEXT_MAX, "computed no samples");
    } else {
        text_format(out, BODY_TEXT_MAX, "computed %" PRIu64 " of %" PRIu64 " samples (%.0f%%)",
                    samples, tally->samples, 100 * (double)samples / (double)tally->samples);
        append_duration(out, " in ", (double)entry->work.compute_ns);
    }
    if (entry->first_step > tally->first_step)
        text_append(out, BODY_TEXT_MAX, "; it joined at step %" PRIu64, entry->first_step);
    if (entry->absences == 1)
        text_append(out, BODY_TEXT_MAX, "; it dropped out once and returned");
    else if (entry->absences > 1)
        text_append(out, BODY_TEXT_MAX, "; it dropped out %" PRIu32 " times and returned",
                    entry->absences);
    if (entry->state != TALLY_PRESENT && entry->last_step < tally->last_step)
        text_append(out, BODY_TEXT_MAX, "; it %s at step %" PRIu64,
                    entry->state == TALLY_LEFT ? "left" : "was lost", entry->last_step);
}

static void append_figure(const struct tally *tally, char out[BODY_TEXT_MAX])
{
    const double noticeable_ns = tally_alone_noticeable_ns(tally->taken_ns);
    const double saved_ns = tally->alone.likely_ns - tally->taken_ns;

    append_duration(out, " alone would need about ", tally->alone.likely_ns);
    if (saved_ns >= noticeable_ns)
        append_duration(out, ", so the group saved about ", saved_ns);
    else if (saved_ns <= -noticeable_ns)
        append_duration(out, ", so the group lost about ", -saved_ns);
    else
        text_append(out, BODY_TEXT_MAX, ", so the group saved little or no time");
}

static void append_range(const struct tally *tally, char out[BODY_TEXT_MAX])
{
    const double noticeable_ns = tally_alone_noticeable_ns(tally->taken_ns);
    const double least_saved_ns = tally->alone.least_ns - tally->taken_ns;
    const double most_saved_ns = tally->alone.most_ns - tally->taken_ns;

    append_duration(out, " alone would need ", tally->alone.least_ns);
    append_duration(out, " to ", tally->alone.most_ns);
    if (least_saved_ns >= noticeable_ns)
        append_duration(out, ", so the group saved at least ", least_saved_ns);
    else if (most_saved_ns <= -noticeable_ns)
        append_duration(out, ", so the group lost at least ", -most_saved_ns);
    else if (most_saved_ns < noticeable_ns)
        text_append(out, BODY_TEXT_MAX, ", so the group saved little or no time%s",
                    least_saved_ns <= -noticeable_ns ? ", or lost some" : "");
    else
        text_append(out, BODY_TEXT_MAX, ", so a saving is not certain");
}

static void append_if_it_fits(char out[BODY_TEXT_MAX], const char *text)
{
    if (strlen(out) + strlen(text) < BODY_TEXT_MAX)
        text_append(out, BODY_TEXT_MAX, "%s", text);
}

void tally_text_saving(const struct tally *tally, char out[BODY_TEXT_MAX])
{
    const enum tally_doubt doubt = tally->alone.doubt;

    text_format(out, BODY_TEXT_MAX, "training");
    if (tally->first_step > 0)
        text_append(out, BODY_TEXT_MAX, " resumed at step %" PRIu64 " and", tally->first_step);
    append_duration(out, " took ", tally->taken_ns);
    if (tally->gathering_ns >= tally_alone_noticeable_ns(tally->taken_ns)) {
        append_duration(out, ", with ", tally->gathering_ns);
        text_append(out, BODY_TEXT_MAX, " of waiting to start");
    }
    if (doubt == DOUBT_OWN_DATA)
        return;
    text_append(out, BODY_TEXT_MAX, "; %s", tally->entries[tally->baseline].name);
    if (doubt == DOUBT_LITTLE_WORK) {
        text_append(out, BODY_TEXT_MAX, " computed too little to estimate its time alone");
        return;
    }
    if (doubt == DOUBT_NONE)
        append_figure(tally, out);
    else
        append_range(tally, out);
    if (doubt == DOUBT_SHARED_MACHINE)
        append_if_it_fits(out, " (members shared its machine)");
    if (doubt == DOUBT_FIXED_COST)
        append_if_it_fits(out, " (a step's fixed cost is unclear)");
    if (tally->has_rounds)
        append_if_it_fits(out, "; with rounds, the loss may differ");
}

bool tally_text_speed(const struct tally *tally, char out[BODY_TEXT_MAX])
{
    const struct tally_alone *alone = &tally->alone;
    const bool is_figure = alone->doubt == DOUBT_NONE;

    if (isnan(alone->most_ns) || tally->taken_ns <= 0)
        return false;
    const double speedup = (is_figure ? alone->likely_ns : alone->most_ns) / tally->taken_ns;
    const bool is_slower = speedup < slower_below;
    const int decimals = is_slower ? 2 : 1;

    text_format(out, BODY_TEXT_MAX, "the group was %s", is_slower ? "slower than one node: " : "");
    if (is_figure)
        text_append(out, BODY_TEXT_MAX, "about");
    else
        text_append(out, BODY_TEXT_MAX, "%.*fx to", decimals, alone->least_ns / tally->taken_ns);
    text_append(out, BODY_TEXT_MAX, " %.*fx as fast as %s alone", decimals, speedup,
                tally->entries[tally->baseline].name);
    return true;
}

void tally_text_lines(const struct tally *tally, void (*emit)(void *context, const char *line),
                      void *context)
{
    char text[BODY_TEXT_MAX], line[ACTION_TEXT_MAX];

    for (const struct tally_entry *at = tally->entries; at < tally->entries + tally->count; at++) {
        tally_text_part(tally, at, text);
        text_format(line, sizeof line, "%s %s", at->name, text);
        emit(context, line);
        if (!at->standby[0])
            continue;
        text_format(line, sizeof line, "%s stood by: %s", at->name, at->standby);
        emit(context, line);
    }
    tally_text_saving(tally, text);
    emit(context, text);
}
