/* SPDX-License-Identifier: MIT */
#include <cluster/runtime/event.h>

#include <cluster/util/text.h>

#include <stdio.h>
#include <string.h>

const struct event_type event_types[EVENT_KINDS] = {
    [EVENT_NOTE] = {.name = "", .printed = PRINTED_ALWAYS},
    [EVENT_WARNING] = {.name = "warning", .printed = PRINTED_ALWAYS},
    [EVENT_WARNING_TEXT] = {.name = "warning:", .printed = PRINTED_ALWAYS},
    [EVENT_RUN] = {.name = "run", .printed = PRINTED_NEVER},
    [EVENT_LISTENING] = {.name = "listening", .printed = PRINTED_NEVER},
    [EVENT_NETWORK] = {.name = "network"},
    [EVENT_PROCESS] = {.name = "process", .printed = PRINTED_ALWAYS},
    [EVENT_END] = {.name = "end", .printed = PRINTED_NEVER},
    [EVENT_JOINING] = {.name = "joining", .printed = PRINTED_NEVER},
    [EVENT_JOINED] = {.name = "joined", .printed = PRINTED_ONCE_STARTED},
    [EVENT_LEFT] = {.name = "left", .printed = PRINTED_ALWAYS},
    [EVENT_LOST] = {.name = "lost", .printed = PRINTED_ALWAYS},
    [EVENT_RETURNED] = {.name = "returned", .printed = PRINTED_ALWAYS},
    [EVENT_MOVED] = {.name = "moved"},
    [EVENT_REFUSED] = {.name = "refused", .printed = PRINTED_ALWAYS},
    [EVENT_DROPPED] = {.name = "dropped"},
    [EVENT_DRAINING] = {.name = "draining"},
    [EVENT_DOCTOR] = {.name = "doctor"},
    [EVENT_WAITING] = {.name = "waiting", .printed = PRINTED_ALWAYS},
    [EVENT_PAUSED] = {.name = "paused", .printed = PRINTED_ALWAYS},
    [EVENT_RESUMED] = {.name = "resumed", .printed = PRINTED_ALWAYS},
    [EVENT_VIEW] = {.name = "view"},
    [EVENT_LAYOUT] = {.name = "layout"},
    [EVENT_PLAN] = {.name = "plan", .is_routine = true},
    [EVENT_STANDBY] = {.name = "standby", .printed = PRINTED_ALWAYS},
    [EVENT_ACTIVE] = {.name = "active", .printed = PRINTED_ALWAYS},
    [EVENT_STRAGGLER] = {.name = "straggler", .printed = PRINTED_ALWAYS},
    [EVENT_RELAY] = {.name = "relay", .printed = PRINTED_ALWAYS},
    [EVENT_LINK_LOST] = {.name = "link-lost"},
    [EVENT_SERVER] = {.name = "server"},
    [EVENT_DECISION] = {.name = "decision", .printed = PRINTED_ALWAYS},
    [EVENT_HINT] = {.name = "hint", .printed = PRINTED_ALWAYS},
    [EVENT_EVALUATED] = {.name = "evaluated", .is_routine = true},
    [EVENT_AGGREGATED] = {.name = "aggregated", .is_routine = true},
    [EVENT_CHECKPOINT] = {.name = "checkpoint", .is_routine = true},
    [EVENT_FETCHING] = {.name = "fetching", .printed = PRINTED_ALWAYS},
    [EVENT_STATE_MISSING] = {.name = "state-missing", .printed = PRINTED_ALWAYS},
    [EVENT_REWOUND] = {.name = "rewound", .printed = PRINTED_ALWAYS},
    [EVENT_REPLAYED] = {.name = "replayed", .printed = PRINTED_ALWAYS},
    [EVENT_STOPPING] = {.name = "stopping"},
    [EVENT_STOPPED_EARLY] = {.name = "stopped-early"},
    [EVENT_SUMMARY] = {.name = "summary", .printed = PRINTED_ALWAYS},
    [EVENT_BEGIN] = {.name = "begin"},
    [EVENT_MEASURED] = {.name = "measured"},
    [EVENT_WRONG] = {.name = "wrong"},
    [EVENT_CONNECTING] = {.name = "connecting"},
    [EVENT_DISCONNECT] = {.name = "disconnect"},
    [EVENT_CANCELLED] = {.name = "cancelled"},
};

void event_format(struct event *event, enum event_kind kind, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    event_vprint(event->text, sizeof event->text, kind, format, args);
    va_end(args);
    event->kind = kind;
}

void event_vprint(char *out, size_t cap, enum event_kind kind, const char *format, va_list args)
{
    const char *name = event_types[kind].name;
    char details[EVENT_LINE_MAX];

    vsnprintf(details, sizeof details, format, args);
    text_format(out, cap, "%s%s%s", name, name[0] ? " " : "", details);
}

void event_parse(struct event *event, const char *text)
{
    const size_t len = strcspn(text, " ");

    event_format(event, EVENT_NOTE, "%s", text);
    for (int kind = 0; kind < EVENT_KINDS; kind++)
        if (strncmp(text, event_types[kind].name, len) == 0 && event_types[kind].name[len] == '\0')
            event->kind = (enum event_kind)kind;
}
