/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MESSAGE_H
#define CLUSTER_MESSAGE_H

/*
 * What members say to each other: one message is a 64-byte header, then a body.  The header is the
 * `head` of an rdt message and the first 64 bytes where it lands, so floats in the body stay
 * aligned. Layout and bodies: docs/protocol.md, "Cluster".  Little-endian throughout.
 */

#include <cluster/proto/message_fields.h>

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { MESSAGE_HEADER = 64, MESSAGE_VERSION = 1 };

/* The version of everything after JOIN; `protocol` of JOIN and WELCOME. */
enum { MESSAGE_PROTOCOL = 22 };

/* Silence after which a member is absent, by default; and for how long it may then return. */
enum { MESSAGE_SILENCE_MS = 2500, MESSAGE_ABSENCE_MS = 300000 };

enum message_kind {
    MSG_JOIN = 1,         /* node: who I am (body: instance, name, threads) */
    MSG_WELCOME = 2,      /* coordinator: the run (body: model, data, seed ...) */
    MSG_REFUSE = 3,       /* coordinator: why not (body: text) */
    MSG_READY = 4,        /* node: fingerprint, which data it holds */
    MSG_SAMPLES = 5,      /* coordinator: raw samples */
    MSG_WANT = 6,         /* node: ids of samples that it lacks */
    MSG_RUN = 7,          /* coordinator: take steps */
    MSG_CHUNK = 8,        /* node to node: a message of a collective */
    MSG_EVAL = 9,         /* coordinator: evaluate test leaves */
    MSG_EVALUATED = 10,   /* node: per-leaf losses and counts */
    MSG_OPERAND = 11,     /* coordinator: a part of a panel, for a slot */
    MSG_BLOCK = 12,       /* coordinator: compute a slice of a tile from the panels in two slots */
    MSG_RESULT = 13,      /* node: a part of that tile's C; empty if it was cancelled */
    MSG_STATUS = 14,      /* node: the request is done */
    MSG_LEAVE = 15,       /* node: I am going (a signal) */
    MSG_BYE = 16,         /* coordinator: the run is over */
    MSG_HALT = 19,        /* coordinator: abandon the work in progress */
    MSG_VIEW = 20,        /* coordinator: the node's rank, the shares, its peers */
    MSG_REPORT = 21,      /* node: the loss and hash of each of some steps */
    MSG_HISTORY = 22,     /* coordinator: report earlier steps */
    MSG_FETCH = 23,       /* coordinator: send a range of the state */
    MSG_STATE = 24,       /* either: floats of the state */
    MSG_LOADED = 25,      /* coordinator: adopt the state just sent */
    MSG_FAULT = 26,       /* node: the step cannot finish */
    MSG_POLL = 27,        /* coordinator: asks for ACTIVITY */
    MSG_ACTIVITY = 28,    /* node: whether it computes or waits */
    MSG_PEER_HELLO = 29,  /* node to node: introduces itself */
    MSG_PEER_READY = 31,  /* node to node: it accepts chunks */
    MSG_CAPACITY = 32,    /* node: its threads, memory and speed for blocks */
    MSG_PEER_MOVED = 33,  /* coordinator: the new addresses of a member */
    MSG_ADDRESSES = 34,   /* node: those of its interfaces */
    MSG_PEER_PROBE = 35,  /* node to node: padding, to measure the path */
    MSG_PEER_PROBED = 36, /* node to node: the answer */
    MSG_PEER_RETIRE = 37, /* node to node: nothing more follows on this connection */
    MSG_FEED = 38,        /* coordinator: send records for newcomers */
    MSG_PIECE = 39,       /* either: part of such a record */
    MSG_TAKEN = 40,       /* node: it has taken more pieces */
    MSG_RECEIPT = 41,     /* node to node: a relayed chunk has arrived */
    MSG_INTRODUCE = 42,   /* coordinator: connect to this node, whatever the view */
    MSG_SENT = 43,        /* node: it has sent pieces straight to the newcomers */
    MSG_LOAD = 44,        /* coordinator: fetch the state from a different node */

    MSG_WANT_CONSTANTS = 45, /* node, before READY: it lacks those that WELCOME names */
    MSG_CONSTANTS = 46,      /* coordinator: frozen tensors and class weights, in pieces */

    MSG_TIME_LINK = 47,  /* coordinator: rate the path to a different node */
    MSG_LINK_TIMED = 48, /* node: the rate and round trip of that path */

    MSG_BOUNDS = 49,   /* coordinator: a part of a search's bounds, for a slot */
    MSG_PEERS = 50,    /* coordinator: the nodes with which this one exchanges panels */
    MSG_LINKS = 51,    /* node: to which of them it is connected */
    MSG_PULL = 52,     /* coordinator: fill a slot from a slot of a different node */
    MSG_PULLED = 53,   /* node: the slot is full */
    MSG_PROGRESS = 54, /* node: it has computed a slice of a tile */
    MSG_CANCEL = 55,   /* coordinator: abandon a tile */

    MSG_PEER_MEMORY = 59, /* node to node: the handshake for shared memory */

    MSG_FIND = 60,  /* coordinator: look for an operand on the node's disks */
    MSG_FOUND = 61, /* node: what one place has of it */
    MSG_READ = 62,  /* coordinator: fill a slot from such a place */
    MSG_KEEP = 63,  /* coordinator: add the panel in a slot to the cache */

    MSG_FED_SETUP = 100,   /* coordinator: federated settings and the schema to match */
    MSG_FED_SCHEMA = 101,  /* coordinator: the schema with its statistics */
    MSG_FED_WEIGHTS = 102, /* coordinator: the weights for the next tasks */
    MSG_FED_TASK = 103,    /* coordinator: a task of a round */
    MSG_FED_RESULT = 104,  /* node: its answer to the task, in the clear */
    MSG_FED_SECURE = 105,  /* either: a message of secure aggregation for the task */
    MSG_FED_CANCEL = 106,  /* coordinator: abandon the task */
    MSG_FED_IDLE = 107,    /* node: the task has been abandoned */
    MSG_FED_SAVED = 108,   /* coordinator: the run's hash if it resumes from a new checkpoint */
    MSG_METRICS = 120,     /* node: what it has measured, about once a second */
    MSG_DRAIN = 121,       /* coordinator: leave as after a signal */
    MSG_TIMEOUT = 122,     /* coordinator: the limit of silence, and the rate of keepalives */
    MSG_NOTICE = 123,      /* node: a line about its device (body: text) */

    MSG_INSPECT = 130,   /* --doctor: asks for the job's description without joining */
    MSG_INSPECTED = 131, /* coordinator: its version, and how much may be probed */
    MSG_PROBE = 132,     /* --doctor, or a training run: padding; asks for bytes back */
    MSG_PROBED = 133,    /* those, with counters of the connection */

    MSG_GROUP_DESCRIBE = 150, /* member: its model and settings */
    MSG_GROUP_REPORT = 151,   /* member: its history, progress and speed */
    MSG_GROUP_HALT = 152,     /* coordinator: end the view */
    MSG_GROUP_VIEW = 153,     /* coordinator: the members, their shares and their donors */
    MSG_GROUP_START = 154,    /* coordinator: all active members have the view */
    MSG_GROUP_END = 155,      /* coordinator: the run is over */
    MSG_SPLIT_REPORT = 156,   /* rank of a split model: its stage */
    MSG_SPLIT_VIEW = 157,     /* coordinator: the ranks */
    MSG_GROUP_NOTE = 158,     /* coordinator: a line for the member's log */
    MSG_GROUP_BULLETIN = 159, /* member, through the coordinator: bytes for all other members */

    MSG_KIND_END
};

/* What a run is for: `purpose` of WELCOME, which says what its body is. */
enum message_purpose {
    PURPOSE_TRAINING = 0,
    PURPOSE_PRODUCT = 1,
    PURPOSE_RESUMED = 2,
    PURPOSE_FEDERATED = 3,
    PURPOSE_GROUP = 4
};

/* `reason` of REFUSE.  Any value but 0 is permanent. */
enum message_refusal {
    REFUSAL_TEMPORARY = 0,
    REFUSAL_PERMANENT = 1,
    REFUSAL_BAD_LAUNCH = 2 /* the ranks disagree on their launcher's variables */
};

/* Why a node leaves: `reason` of LEAVE. */
enum leave_reason {
    LEAVE_SIGNAL = 0,
    LEAVE_DECLINED = 2, /* body: text */
    LEAVE_NO_MEMORY = 3 /* body: text, or none */
};

/* Channels of a connection, most urgent first.  Control and stream are ordered; bulk is not. */
enum { CHANNEL_CONTROL = 0, CHANNEL_BULK = 1, CHANNEL_STREAM = 2, CHANNELS };

/*
 * A header.  Its kind selects the member of the union: `capacity` for MSG_CAPACITY, and so on.  A
 * kind without a member has no fields of its own.  An initializer must name only one member,
 * because naming a second one discards the values of the first.
 */
struct message {
    enum message_kind kind;
    uint64_t run_id;
    uint64_t view; /* number of the membership */
    union {
        /* The six numbers by position, for the codec and for code that treats all kinds alike. */
        struct {
            uint64_t step;
            uint32_t first;
            uint32_t count;
            uint64_t aux;
            uint64_t hash;
            union {
                uint64_t total_len;
                uint64_t busy_ns, pulled_len, slices; /* only for tests in tools/lint-exempt */
            };
        };

        struct message_join join;
        struct message_welcome welcome;
        struct message_refuse refuse;
        struct message_leave leave;
        struct message_bye bye;
        struct message_timeout timeout;
        struct message_notice notice;
        struct message_inspect inspect;
        struct message_inspected inspected;
        struct message_probe probe;
        struct message_probed probed;
        struct message_time_link time_link;
        struct message_link_timed link_timed;
        struct message_introduce introduce;
        struct message_chunk chunk;
        struct message_receipt receipt;
        struct message_samples samples;
        struct message_want want;
        struct message_halt halt;
        struct message_run run;
        struct message_report report;
        struct message_history history;
        struct message_status status;
        struct message_eval eval, evaluated;
        struct message_fault fault;
        struct message_activity activity;
        struct message_fetch fetch;
        struct message_state state;
        struct message_position loaded;
        struct message_load load;
        struct message_feed feed;
        struct message_piece piece;
        struct message_sent sent;
        struct message_taken taken;
        struct message_capacity capacity;
        struct message_block block;
        struct message_progress progress;
        struct message_result result;
        struct message_cancel cancel;
        struct message_bounds bounds;
        struct message_operand operand;
        struct message_peers peers;
        struct message_links links;
        struct message_pull pull;
        struct message_pulled pulled;
        struct message_find find;
        struct message_found found;
        struct message_read read;
        struct message_keep keep;
        struct message_in_pieces constants, fed_setup, fed_schema, fed_weights;
        struct message_fed_task fed_task;
        struct message_of_task fed_result, fed_secure, fed_idle;
        struct message_group_halt group_halt;
        struct message_group_start group_start;
        struct message_group_end group_end;

        /* For code that serves several kinds with fields in common. */
        struct message_position position;   /* RUN, LOAD, LOADED */
        struct message_panel panel;         /* OPERAND, PULL, READ, KEEP */
        struct message_in_pieces in_pieces; /* any body in pieces */
        struct message_of_task of_task;     /* FED_RESULT, FED_SECURE, FED_IDLE */
    };
    uint32_t body_len;
};

/* Writes the 64 header bytes. */
void message_encode(const struct message *message, uint8_t out[MESSAGE_HEADER]);

/* Reads and checks a header of a message of `len` bytes in all: version, kind, reserved bytes zero,
 * body_len == len - 64.  false: garbage. */
bool message_decode(struct message *out, const uint8_t *bytes, size_t len);

bool message_is_known(unsigned kind); /* the numbering has gaps */
const char *message_name(enum message_kind kind);
bool message_is_update(enum message_kind kind);

/* Whether nodes also send it to each other, to measure a link or to pass on the state. */
bool message_is_transfer(enum message_kind kind);

uint16_t message_channel(enum message_kind kind);

#endif
