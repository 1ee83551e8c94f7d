/* SPDX-License-Identifier: MIT */
#include <coordinator/store/group_work.h>

#include <cluster/util/json_writer.h>
#include <coordinator/elastic/tally_text.h>
#include <coordinator/store/text_file.h>

#include <stdlib.h>

static void write_seconds(struct json_writer *json, const char *key, double duration_ns)
{
    json_write_fixed(json, key, duration_ns / 1e9, 2);
}

static void write_member(struct json_writer *json, const struct tally *tally,
                         const struct tally_entry *entry)
{
    static const char *const states[] = {
        [TALLY_PRESENT] = "present", [TALLY_LEFT] = "left", [TALLY_LOST] = "lost"};
    char text[BODY_TEXT_MAX];

    tally_text_part(tally, entry, text);
    json_write_open(json, NULL, JSON_AS_OBJECT);
    json_write_text(json, "name", entry->name);
    json_write_bool(json, "home", entry->is_home);
    json_write_text(json, "state", states[entry->state]);
    json_write_uint(json, "first_step", entry->first_step);
    json_write_uint(json, "last_step", entry->last_step);
    json_write_uint(json, "samples", entry->work.samples);
    json_write_uint(json, "exchanges", entry->work.exchanges);
    write_seconds(json, "compute_seconds", (double)entry->work.compute_ns);
    json_write_text(json, "standby_reason", entry->standby);
    json_write_text(json, "text", text);
    json_write_close(json, JSON_AS_OBJECT);
}

static void write_tally(FILE *file, const struct tally *tally)
{
    static const char *const doubts[TALLY_DOUBTS] = {[DOUBT_NONE] = "",
                                                     [DOUBT_FIXED_COST] = "fixed_cost",
                                                     [DOUBT_SHARED_MACHINE] = "shared_machine",
                                                     [DOUBT_LITTLE_WORK] = "little_work",
                                                     [DOUBT_OWN_DATA] = "own_data"};
    struct json_writer json;
    char text[BODY_TEXT_MAX];

    tally_text_saving(tally, text);
    json_write_begin(&json, file, JSON_LAYOUT_SPACED);
    json_write_uint(&json, "first_step", tally->first_step);
    json_write_uint(&json, "last_step", tally->last_step);
    json_write_uint(&json, "samples", tally->samples);
    write_seconds(&json, "seconds", tally->taken_ns);
    write_seconds(&json, "gathering_seconds", tally->gathering_ns);
    json_write_text(&json, "baseline", tally->entries[tally->baseline].name);
    write_seconds(&json, "alone_seconds", tally->alone.likely_ns);
    write_seconds(&json, "saved_seconds", tally->alone.likely_ns - tally->taken_ns);
    write_seconds(&json, "alone_seconds_min", tally->alone.least_ns);
    write_seconds(&json, "alone_seconds_max", tally->alone.most_ns);
    json_write_text(&json, "doubt", doubts[tally->alone.doubt]);
    json_write_bool(&json, "rounds", tally->has_rounds);
    json_write_text(&json, "text", text);
    json_write_open(&json, "members", JSON_AS_ARRAY);
    for (uint32_t i = 0; i < tally->count; i++)
        write_member(&json, tally, &tally->entries[i]);
    json_write_close(&json, JSON_AS_ARRAY);
    json_write_end(&json);
}

bool group_work_write(int dir, const struct tally *tally)
{
    char *text = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&text, &len);

    if (!file)
        return false;
    write_tally(file, tally);
    const bool is_written =
        fclose(file) == 0 && text_file_replace(dir, GROUP_WORK_NAME, text, false);

    free(text);
    return is_written;
}
