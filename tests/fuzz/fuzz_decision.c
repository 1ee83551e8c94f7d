/* SPDX-License-Identifier: MIT */
/* A line of decisions.jsonl, followed by one value of `explain --set` on each further line.  What
 * is accepted is written back unchanged, and can be replayed, changed and explained.  The details
 * of a document run explain_standby and remedy_append for each member that waits. */
#include "fuzz.h"

#include <coordinator/cmd/explain_document.h>
#include <coordinator/store/decision_json.h>

#include <jansson.h>
#include <stdlib.h>

enum { SETTINGS_MAX = 8 };

static void expect_printable(const char *text)
{
    for (; *text; text++)
        assert(*text >= ' ' && *text <= '~');
}

static void check_document(json_t *document)
{
    char *text = json_dumps(document, JSON_COMPACT);

    assert(text && !strchr(text, '\\')); /* a control character would be escaped */
    expect_printable(text);
    free(text);
    json_decref(document);
}

static void write_and_read(const struct logged_decision *entry)
{
    struct logged_decision read;
    char why[DECISION_WHY_MAX];
    char *line = decision_json_format(entry);
    const bool is_valid = decision_json_parse(line, strlen(line), &read, why);

    assert(is_valid);
    char *again = decision_json_format(&read);

    assert(strcmp(line, again) == 0);
    free(again);
    free(line);
}

static void plan_with_settings(const struct logged_decision *entry, char *lines)
{
    const char *settings[SETTINGS_MAX];
    char why[EXPLAIN_WHY_MAX];
    struct what_if what_if;
    size_t count = 0;

    while (lines && *lines && count < SETTINGS_MAX)
        settings[count++] = strsep(&lines, "\n");
    if (explain_settings_apply(entry, settings, count, &what_if, why))
        check_document(explain_document_what_if(entry, &what_if));
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    char *rest = strndup(len > 0 ? (const char *)bytes : "", len);
    char *line = strsep(&rest, "\n");
    struct logged_decision entry;
    struct plan_decision replayed;
    char why[DECISION_WHY_MAX];

    if (decision_json_parse(line, strlen(line), &entry, why)) {
        write_and_read(&entry);
        plan_choose(&entry.policy, &entry.input, &replayed);
        assert(replayed.winner.size > 0);
        expect_printable(entry.time);
        expect_printable(entry.version);
        entry.time[0] = '\0'; /* it may hold a backslash, which would look like an escape */
        check_document(explain_document_details(&entry));
        plan_with_settings(&entry, rest);
    } else {
        expect_printable(why);
    }
    free(line);
    return 0;
}
