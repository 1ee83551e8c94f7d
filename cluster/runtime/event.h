/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_EVENT_H
#define CLUSTER_EVENT_H

/* One line of events.log or of a node's output.  Programs act on the kind; the text is for people.
 */

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>

enum event_kind {
    EVENT_NOTE,         /* a sentence, without a name before it */
    EVENT_WARNING,      /* "warning key=value ..." */
    EVENT_WARNING_TEXT, /* "warning: sentence" */
    /* The coordinator's process */
    EVENT_RUN,
    EVENT_LISTENING,
    EVENT_NETWORK,
    EVENT_PROCESS,
    EVENT_END,
    /* Membership */
    EVENT_JOINING,
    EVENT_JOINED,
    EVENT_LEFT,
    EVENT_LOST,
    EVENT_RETURNED,
    EVENT_MOVED,
    EVENT_REFUSED,
    EVENT_DROPPED,
    EVENT_DRAINING,
    EVENT_DOCTOR,
    EVENT_WAITING,
    EVENT_PAUSED,
    EVENT_RESUMED,
    /* Training */
    EVENT_VIEW,
    EVENT_LAYOUT,
    EVENT_PLAN,
    EVENT_STANDBY,
    EVENT_ACTIVE,
    EVENT_STRAGGLER,
    EVENT_RELAY,
    EVENT_LINK_LOST,
    EVENT_SERVER,
    EVENT_DECISION,
    EVENT_HINT,
    EVENT_EVALUATED,
    EVENT_AGGREGATED,
    EVENT_CHECKPOINT,
    EVENT_FETCHING,
    EVENT_STATE_MISSING,
    EVENT_REWOUND,
    EVENT_REPLAYED,
    EVENT_STOPPING,
    EVENT_STOPPED_EARLY,
    EVENT_SUMMARY, /* "summary sentence" */
    /* Matrix multiplication */
    EVENT_BEGIN,
    EVENT_MEASURED,
    EVENT_WRONG,
    /* Nodes only */
    EVENT_CONNECTING,
    EVENT_DISCONNECT,
    EVENT_CANCELLED,
    EVENT_KINDS
};

/* Whether the coordinator also prints it.  A node prints every event. */
enum event_printed {
    PRINTED_BY_MATMUL,    /* but not by training */
    PRINTED_ONCE_STARTED, /* by matmul, and by training after its first EVENT_VIEW */
    PRINTED_ALWAYS,
    PRINTED_NEVER
};

struct event_type {
    const char *name; /* the first word of the line */
    enum event_printed printed;
    bool is_routine; /* the status forgets it before other events */
};

extern const struct event_type event_types[EVENT_KINDS];

enum { EVENT_TEXT_MAX = 320, EVENT_LINE_MAX = 1344 /* of one that is logged at once */ };

struct event {
    char text[EVENT_TEXT_MAX]; /* "name key=value ...", without control characters */
    enum event_kind kind;
};

/* The format gives what follows the name. */
__attribute__((format(printf, 3, 4))) void event_format(struct event *event, enum event_kind kind,
                                                        const char *format, ...);
__attribute__((format(printf, 4, 0))) void event_vprint(char *out, size_t cap, enum event_kind kind,
                                                        const char *format, va_list args);

/* For reading events.log back.  A line with an unknown name is a note. */
void event_parse(struct event *event, const char *text);

#endif
