/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MEMBERSHIP_MEMBERS_H
#define COORDINATOR_MEMBERSHIP_MEMBERS_H

/*
 * Who takes part in a run, from the first packet to the goodbye.  Admission is decided here, by
 * version, identity and capacity; what a member does is up to the job.
 *
 *     free -> connected -> joining -> ready -> free
 *                 '-----------'---> leaving -----^
 *
 * A ready member may be absent: it is silent, so it gets no work, but it keeps its connection.
 */

#include <cluster/group/zones.h>
#include <cluster/proto/body.h>
#include <cluster/proto/metrics.h>
#include <cluster/proto/training.h>
#include <cluster/runtime/step.h>
#include <coordinator/membership/patience.h>

enum {
    COORD_NODES_MAX = 1024,
    MEMBERS_MAX = COORD_NODES_MAX + 16 /* connections, including those about to be refused */
};

enum member_state {
    MEMBER_FREE,
    MEMBER_CONNECTED, /* has not sent JOIN */
    MEMBER_JOINING,   /* was sent WELCOME and is preparing */
    MEMBER_READY,
    MEMBER_INSPECTING, /* sent INSPECT instead of JOIN (inspection.h) */
    MEMBER_LEAVING     /* its connection is being closed */
};

/* Why a connection ended; member_end_name gives the word for events.log. */
enum member_end {
    MEMBER_CLOSED,
    MEMBER_SILENT,
    MEMBER_LEFT,
    MEMBER_PROTOCOL,  /* violated the protocol; refused if it returns */
    MEMBER_WRONG,     /* returned a wrong result; likewise */
    MEMBER_ENDED,     /* its process has exited */
    MEMBER_RESTARTED, /* has forgotten the connection */
    MEMBER_REPLACED,  /* by itself, on a new connection */
    MEMBER_STUCK,     /* exceeded the progress timeout */
    MEMBER_NO_MEMORY  /* reported that it ran out of memory */
};

/* Why one more member would gain an elastic group little. */
enum growth_limit { GROWTH_OPEN, GROWTH_BATCH, GROWTH_LEAVES, GROWTH_LINK };

/* How a member of an elastic group delays it, or lags behind it. */
enum member_lag {
    LAG_NONE,
    LAG_CATCHING_UP,
    LAG_BACKING_OFF,   /* for `lag_s` more */
    LAG_BUSY,          /* in its script, for `lag_s`, while the others go on */
    LAG_AWAITED_STATE, /* from here on, the group waits for it */
    LAG_AWAITED_LINK,  /* for `lag_s`, as is the next */
    LAG_AWAITED_SCRIPT
};

/* What the scheduler has concluded about a member, for the status model. */
struct member_plan {
    enum standby_reason {
        STANDBY_NO,
        STANDBY_SURPLUS,
        STANDBY_SLOW,
        STANDBY_NETWORK,
        STANDBY_LATE,
        STANDBY_DONE,
        STANDBY_NO_STAGE,
        STANDBY_CARD /* a card is faster alone than with any peer */
    } standby;
    uint64_t rate_bps;        /* bytes a second while it sends; 0: unknown */
    enum growth_limit growth; /* of the view in which it is active */
    bool is_joining;          /* it is ready, but has no share before it has caught up */
    bool has_own_data;        /* so its work cannot go to a different member */
    enum member_lag lag;
    double lag_s;
    uint32_t host, zone;        /* as layout_index counts them, plus 1; 0: not in a layout */
    struct zone_name zone_name; /* that the user has given it */
    uint32_t stage;             /* this and the rest: as in struct split_report */
    uint64_t missing_bytes;
    char stage_text[BODY_TEXT_MAX];
};

struct member {
    enum member_state state;
    uint32_t idx; /* in the table */
    uint32_t id;  /* names this connection to other nodes; never 0 */
    struct rdt_conn conn;
    struct rdt_addr peer;
    bool has_peers;           /* it has sent ADDRESSES */
    struct addresses local;   /* from there */
    struct zone_name zone;    /* likewise */
    uint32_t notices;         /* that have been logged */
    struct contact announced; /* as the other members know it */
    uint64_t instance;
    uint32_t threads;
    char name[BODY_NAME_MAX]; /* "" before JOIN */
    bool was_ready;
    bool wanted_constants;
    bool absent;
    bool has_returned; /* from an absence */
    uint64_t heard_ns; /* absent: when it was last heard */
    bool dropped;      /* its connection is being aborted, for this reason: */
    enum member_end end;
    char leave_text[BODY_TEXT_MAX]; /* why it has declined the job; "": it has not */
    uint64_t in_flight_bytes;       /* to it, at the last tick */
    uint64_t lost_packets;          /* to it, until the last tick */
    uint64_t acks;                  /* changes only with an acknowledgement from it */
    uint64_t unacked_ns;            /* for how long packets to it have been in flight without one */
    uint64_t asked_ns;              /* of its last result or request */
    uint64_t moved_ns;              /* of its last sign of progress */
    uint64_t payload;               /* message bytes in both directions at that time */
    bool ended;                     /* its process is known to have exited */
    uint64_t until_ns;              /* CONNECTED, JOINING, INSPECTING: it is dropped then */
    uint32_t probes_left;           /* INSPECTING */
    bool must_drain, draining;      /* members_tick is to ask it to leave; has asked */
    double metrics[METRICS];        /* its latest; 0 before the first */
    struct member_plan plan;
};

struct members_config {
    uint64_t run_id;
    uint64_t stuck_ns;   /* the least progress timeout (patience.h); 0: none */
    uint64_t silence_ns; /* cluster.dead_ms; 0: MESSAGE_SILENCE_MS */
};

struct members {
    uint32_t keepalive_factor; /* at least 1; see lifecycle_config.scales_keepalives */
    struct members_config config;
    struct member all[MEMBERS_MAX]; /* by the connection's slot */
    uint32_t end;                   /* entries from here on have never been used */
    uint32_t able;                  /* members that member_is_able */
    uint64_t view;                  /* rises with every change of members or their roles */
    bool closed;                    /* the run is over */
    struct conduct {
        uint64_t instance;
        uint32_t strikes; /* times that it stalled */
        bool banned;
        enum member_end why;
    } conduct[MEMBERS_MAX];
    size_t conduct_count;
    struct patience patience;
    uint64_t ticked_ns;

    /* Of the call in progress. */
    struct actions *out;
    const struct rdt_endpoint *ep; /* NULL: there is no network */
    uint64_t now;
};

/* On zeroed memory. */
void members_init(struct members *members, const struct members_config *config);

/* NULL: none. */
struct member *members_find(struct members *members, struct rdt_conn conn);
struct member *members_by_id(struct members *members, uint32_t id);       /* if it is able */
struct member *members_ready_by_id(struct members *members, uint32_t id); /* or absent */

/* The entry that an id was given for, which may be free or reused by now. */
struct member *members_entry(struct members *members, uint32_t id);

uint32_t members_in(const struct members *members, enum member_state state);
bool member_is_ready(const struct member *member); /* and not being dropped; it may be absent */
bool member_is_able(const struct member *member);  /* ready and present */

/* For how long it has sent nothing or, if only that direction works, acknowledged nothing. */
uint64_t member_silence_ns(const struct members *members, const struct member *member);

/* What other members need to reach it. */
struct view_peer member_as_peer(const struct member *member, uint32_t rank);

/* The caller adds the body, if any. */
struct action *member_send(struct members *members, const struct member *member,
                           struct message head);

void member_connected(struct members *members, const struct input *input);

/* What a message leaves for the caller to do. */
enum member_news {
    MEMBER_NEWS_NONE,
    MEMBER_NEWS_JOINED, /* send WELCOME */
    MEMBER_NEWS_READY,  /* *ready is filled: accept or refuse the member */
    MEMBER_NEWS_MESSAGE /* a ready member's message for the job */
};

enum member_news member_heard(struct members *members, struct member *member,
                              const struct input *input, struct body_ready *ready);
void member_accept(struct members *members, struct member *member);
void member_refuse(struct members *members, struct member *member, const char *reason,
                   bool for_good);
void member_refuse_as(struct members *members, struct member *member, const char *reason,
                      enum message_refusal kind);

/* Of a ready member.  A change raises the view and restarts its progress timeout. */
void member_set_absent(struct members *members, struct member *member, bool absent);

/* Closes its connection after delivering what is queued. */
void member_dismiss(struct members *members, struct member *member);

/* Aborts its connection; member_closed follows once the transport has returned all buffers. */
void member_drop(struct members *members, struct member *member, enum member_end end);

/* Frees its entry, whose fields stay readable until the next connection.  Returns the cause. */
enum member_end member_closed(struct members *members, struct member *member,
                              enum rdt_closed reason);
const char *member_end_name(enum member_end end);

/* Restarts the time that a joining member has until READY. */
void member_allow_preparing(const struct members *members, struct member *member);

/* Restarts its progress timeout. */
void member_moved(const struct members *members, struct member *member);

/* The same, after it has delivered this many units of work. */
void member_delivered(struct members *members, struct member *member, enum patience_kind kind,
                      uint64_t units);

/* Drops it if it owes work (units > 0) and has exceeded its progress timeout. */
void member_judge(struct members *members, struct member *member, enum patience_kind kind,
                  uint64_t units);

/* Tells everyone that the run is over.  Returns the longest time that it allows for a delivery,
 * which is at least `flush_ns`. */
uint64_t members_goodbye(struct members *members, int code, uint64_t flush_ns);

/* The process of this name has exited: the next members_tick drops it. */
void members_ended(struct members *members, const char *name);

/* Drops peers that are late with JOIN or READY, and counts bulk transfers as progress. */
void members_tick(struct members *members);

#endif
