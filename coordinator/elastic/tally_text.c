/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/tally_text.h>

#include <cluster/util/text.h>

#include <inttypes.h>
#include <math.h>

/* A difference below either of these is within the error of the estimate. */
static const double noticeable_part = 0.05, noticeable_ns = 5e8;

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
    if (entry->state != TALLY_PRESENT && entry->last_step < tally->last_step)
        text_append(out, BODY_TEXT_MAX, "; it %s at step %" PRIu64,
                    entry->state == TALLY_LEFT ? "left" : "was lost", entry->last_step);
}

void tally_text_saving(const struct tally *tally, char out[BODY_TEXT_MAX])
{
    const double least_ns = fmax(noticeable_part * tally->taken_ns, noticeable_ns);
    const double saved_ns = tally->alone_ns - tally->taken_ns;

    text_format(out, BODY_TEXT_MAX, "training");
    if (tally->first_step > 0)
        text_append(out, BODY_TEXT_MAX, " resumed at step %" PRIu64 " and", tally->first_step);
    append_duration(out, " took ", tally->taken_ns);
    if (tally->gathering_ns >= least_ns) {
        append_duration(out, ", with ", tally->gathering_ns);
        text_append(out, BODY_TEXT_MAX, " of waiting to start");
    }
    if (isnan(saved_ns))
        return;
    text_append(out, BODY_TEXT_MAX, "; %s alone", tally->entries[tally->baseline].name);
    append_duration(out, " would need about ", tally->alone_ns);
    if (saved_ns >= least_ns)
        append_duration(out, ", so the group saved about ", saved_ns);
    else if (saved_ns <= -least_ns)
        append_duration(out, ", so the group lost about ", -saved_ns);
    else
        text_append(out, BODY_TEXT_MAX, ", so the group saved little or no time");
}
