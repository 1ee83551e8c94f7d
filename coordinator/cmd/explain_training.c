/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/explain_training.h>

#include <cluster/runtime/event.h>
#include <cluster/util/text.h>
#include <coordinator/status/document.h>

#include <jansson.h>
#include <stdlib.h>
#include <string.h>

struct reader {
    uint64_t last_step;
    bool is_beyond; /* that step, until the run returns to an earlier one */
    json_t *timeline, *plan, *layout;
    json_t *standby;  /* reasons by the node's name */
    json_t *recalled; /* names of those that the next plan takes back */
};

/* Cuts the reason off the text.  It is the only quoted value, and may have been truncated. */
static const char *take_reason(char *text)
{
    static const char key[] = " reason=\"";
    char *start = strstr(text, key);

    if (!start)
        return "";
    char *reason = start + strlen(key), *end = strrchr(reason, '"');

    *start = '\0';
    if (end)
        *end = '\0';
    return reason;
}

static void on_node_event(struct reader *reader, struct event *event, const char *reason)
{
    char *name = strstr(event->text, " node=");

    if (!name || reader->is_beyond)
        return;
    name += strlen(" node=");
    name[strcspn(name, " ")] = '\0';
    if (event->kind == EVENT_STANDBY)
        json_object_set_new(reader->standby, name, json_string(reason));
    else if (event->kind == EVENT_ACTIVE)
        json_array_append_new(reader->recalled, json_string(name));
    else
        json_object_del(reader->standby, name);
}

static void on_step_event(struct reader *reader, const struct event *event, const char *reason)
{
    const char *key = strstr(event->text, " step=");
    char *rest;

    if (!key)
        return;
    const char *digits = key + strlen(" step=");
    const json_int_t step = strtoll(digits, &rest, 10);

    if (rest == digits || step < 0)
        return;
    reader->is_beyond = (uint64_t)step > reader->last_step;
    if (reader->is_beyond)
        return;
    json_t *entry = json_pack("{sI ss ss ss}", "step", step, "event", event_types[event->kind].name,
                              "details", rest + strspn(rest, " "), "reason", reason);

    /* A new coordinator has new nodes.  Without a checkpoint, this event only ends a pause. */
    if (event->kind == EVENT_RESUMED && strstr(rest, " checkpoint=")) {
        json_object_clear(reader->standby);
        json_decref(reader->plan);
        json_decref(reader->layout);
        reader->plan = reader->layout = NULL;
    }
    if (event->kind == EVENT_LAYOUT) {
        json_decref(reader->layout);
        reader->layout = entry;
    } else if (event->kind == EVENT_PLAN) {
        json_decref(reader->plan);
        reader->plan = entry;
        for (size_t i = 0; i < json_array_size(reader->recalled); i++)
            json_object_del(reader->standby,
                            json_string_value(json_array_get(reader->recalled, i)));
        json_array_clear(reader->recalled);
    } else {
        json_array_append_new(reader->timeline, entry);
    }
}

static void on_event(struct reader *reader, struct event *event)
{
    const enum event_kind kind = event->kind;

    status_clean_text(event->text);
    const char *reason = take_reason(event->text);

    if (kind == EVENT_DECISION || kind == EVENT_LAYOUT || kind == EVENT_PLAN ||
        kind == EVENT_REWOUND || kind == EVENT_RESUMED)
        on_step_event(reader, event, reason);
    if (kind == EVENT_STANDBY || kind == EVENT_ACTIVE || kind == EVENT_LEFT || kind == EVENT_LOST)
        on_node_event(reader, event, reason);
}

json_t *explain_training_read(FILE *events, const char *strategy, uint64_t last_step)
{
    struct reader reader = {.last_step = last_step,
                            .timeline = json_array(),
                            .standby = json_object(),
                            .recalled = json_array()};
    char line[2 * EVENT_LINE_MAX];

    while (fgets(line, sizeof line, events)) {
        char *text = strchr(line, ' '), *end = strchr(line, '\n');
        struct event event;

        if (!text || !end)
            continue;
        *end = '\0';
        event_parse(&event, text + 1);
        on_event(&reader, &event);
    }
    json_decref(reader.recalled);
    text_format(line, sizeof line, "%s", strategy);
    status_clean_text(line);
    return json_pack("{ss ss so so? so so*}", "job", "train", "strategy", line, "timeline",
                     reader.timeline, "plan", reader.plan, "standby", reader.standby, "layout",
                     reader.layout);
}

static void print_entry(const json_t *entry)
{
    const char *reason = status_text(entry, "reason");

    printf("  step %.0f: %s %s\n", status_number(entry, "step"), status_text(entry, "event"),
           status_text(entry, "details"));
    if (reason[0])
        printf("    %s\n", reason);
}

void explain_training_print(const json_t *document)
{
    const json_t *timeline = json_object_get(document, "timeline");
    const json_t *plan = json_object_get(document, "plan");
    const json_t *layout = json_object_get(document, "layout");
    json_t *standby = json_object_get(document, "standby");

    printf("This is a run of train with the strategy %s.\n\n", status_text(document, "strategy"));
    puts(json_array_size(timeline) > 0
             ? "Decisions:"
             : "It has recorded no decision on its strategy; only an adaptive run makes those.");
    for (size_t i = 0; i < json_array_size(timeline); i++)
        print_entry(json_array_get(timeline, i));
    if (json_is_object(layout)) {
        puts("\nLatest layout (+ joins the nodes of a host, and / separates zones):");
        print_entry(layout);
    }
    if (json_is_object(plan)) {
        puts("\nLatest plan:");
        print_entry(plan);
    } else {
        puts("\nIt has recorded no plan for nodes; a run in one process needs none.");
    }
    puts(json_object_size(standby) > 0 ? "\nOn standby:" : "\nNo node is on standby.");
    for (void *at = json_object_iter(standby); at; at = json_object_iter_next(standby, at))
        printf("  %s: %s\n", json_object_iter_key(at),
               json_string_value(json_object_iter_value(at)));
}
