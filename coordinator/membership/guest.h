/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_GUEST_H
#define COORDINATOR_GUEST_H

/*
 * Who comes to a run, from the first packet to the goodbye, the same for every kind of run.  Here
 * is decided who may become a member - token, identity, room, arithmetic, in time - and it is said
 * to him and in events.log.  What a member does is the run's.
 *
 *     free -> connected -> joining -> ready -> free
 *                 '-----------'---> leaving -----^
 */

#include <cluster/proto/body.h>
#include <cluster/proto/token.h>
#include <cluster/runtime/step.h>
#include <coordinator/membership/patience.h>
#include <coordinator/train/coord.h>

enum {
    /* Connections that may be open: members, and strangers that are about to be refused. */
    GUESTS_MAX = COORD_NODES_MAX + 16
};

enum guest_state {
    GUEST_FREE,
    GUEST_CONNECTED, /* has not said who it is */
    GUEST_JOINING,   /* welcomed: prepares itself */
    GUEST_READY,     /* a member */
    GUEST_LEAVING    /* its connection is being closed */
};

/* Why a connection ended; guest_end_name has the words of events.log. */
enum guest_end {
    GUEST_CLOSED,
    GUEST_SILENT,
    GUEST_LEFT,
    GUEST_PROTOCOL,  /* it broke the protocol; as the next, it is refused when it comes again */
    GUEST_WRONG,     /* it computed wrong */
    GUEST_ENDED,     /* its process has */
    GUEST_RESTARTED, /* it has forgotten the connection */
    GUEST_REPLACED,  /* by itself, on a new connection */
    GUEST_STUCK      /* it does not do what it owes */
};

struct guest {
    enum guest_state state;
    uint32_t idx; /* in the table */
    struct rdt_conn conn;
    struct rdt_addr peer;
    uint64_t instance;
    uint32_t threads;
    char name[BODY_NAME_MAX]; /* "": it has not said it */
    bool was_ready;
    bool dropped; /* we abort its connection, for this reason: */
    enum guest_end end;
    uint64_t asked_ns; /* READY: when it last delivered, or was asked: since then it computes */
    uint64_t moved_ns; /* ... or when something of a message moved last */
    uint64_t payload;  /* bytes of messages that had moved, either way, when they counted last */
    bool ended;        /* its process is known to have ended: to be dropped */
    uint64_t until_ns; /* CONNECTED, JOINING: it is dropped then */
    bool challenged;
    struct token_nonces nonces;
    uint8_t challenge[BODY_CHALLENGE]; /* lent until the connection ends, as the next */
    uint8_t refusal[BODY_REFUSE_MAX];
};

struct guests_config {
    uint64_t run_id;
    uint64_t fingerprint;
    bool any_fingerprint; /* admit nodes whose fingerprint differs */
    struct token *token;  /* borrowed; NULL: none */
    uint64_t stuck_ns;    /* who delivers nothing of what it owes for so long, or longer when the
                             run is slow (patience.h), is lost; 0: nobody */
};

struct guests {
    struct guests_config config;
    struct guest *all[GUESTS_MAX]; /* borrowed: each is part of what the run keeps of it */
    uint64_t view;
    bool closed; /* the run is over: nobody is let in */
    struct conduct {
        uint64_t instance;
        uint32_t strikes; /* times that it was stuck */
        bool banned;
        enum guest_end why;
    } conduct[GUESTS_MAX]; /* of who misbehaved */
    size_t conduct_count;
    struct patience patience;
    uint64_t check_at; /* for who is stuck */

    /* of the call at hand */
    struct actions *out;
    uint64_t now;
};

/* all[] is the caller's to fill, with zeroed guests, before guests_init. */
void guests_init(struct guests *guests, const struct guests_config *config);

struct guest *guests_find(const struct guests *guests, struct rdt_conn conn); /* NULL: none */
uint32_t guests_in(const struct guests *guests, enum guest_state state);
bool guest_is_able(const struct guest *guest); /* ready, and not on its way out */

void guest_send(struct guests *guests, const struct guest *guest, struct message head,
                const void *body, size_t body_len, void *user);

/* A place for a new connection, zeroed; NULL: there is none, the connection is aborted. */
struct guest *guest_connected(struct guests *guests, const struct input *input);

/* A message of a guest: what is left for the run to do. */
enum guest_news {
    GUEST_NEWS_NONE,
    GUEST_NEWS_JOINED, /* it is JOINING: send it WELCOME */
    GUEST_NEWS_READY,  /* its arithmetic is ours, *ready is what it said: guest_accept, or refuse */
    GUEST_NEWS_MESSAGE /* of this run, and not one of the above */
};

enum guest_news guest_heard(struct guests *guests, struct guest *guest, const struct input *input,
                            struct body_ready *ready);

void guest_accept(struct guest *guest);
void guest_refuse(struct guests *guests, struct guest *guest, const char *reason, bool for_good);

/* Its connection ends now; the rest happens when it is closed and our buffers are ours again. */
void guest_drop(struct guests *guests, struct guest *guest, enum guest_end end);

/* Its connection has ended, and why.  Set its state to GUEST_FREE when all is put in order. */
enum guest_end guest_closed(struct guests *guests, const struct guest *guest,
                            enum rdt_closed reason);
const char *guest_end_name(enum guest_end end);

/* ---------- who is stuck ---------- */

/* It was asked for something, or something went on. */
void guest_moved(const struct guests *guests, struct guest *guest);

/* It delivered so many units of what it owed. */
void guest_delivered(struct guests *guests, struct guest *guest, enum patience_kind kind,
                     uint64_t units);

/* Bytes count as well, of large messages over slow links, some thousands at a time:
 * payload(context, conn) is how many moved so far. */
typedef uint64_t guests_payload(void *context, struct rdt_conn conn);
void guests_watch(struct guests *guests, guests_payload *payload, void *context);

/* Once a second: then guest_judge each with what it owes (0: nothing), who is stuck is dropped. */
bool guests_is_check_due(struct guests *guests);
void guest_judge(struct guests *guests, struct guest *guest, enum patience_kind kind,
                 uint64_t units);

/* Everybody hears that the run is over. */
void guests_goodbye(struct guests *guests, int code, uint64_t flush_ns);

/* The processes of this name are known to have ended: guests_time drops them. */
void guests_ended(struct guests *guests, const char *name);

/* Drops who has not said JOIN or READY in time; when the next one is due, UINT64_MAX: never. */
void guests_time(struct guests *guests);
uint64_t guests_deadline(const struct guests *guests);

#endif
