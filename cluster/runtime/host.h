/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_HOST_H
#define CLUSTER_HOST_H

/*
 * The loop of every process: one thread owns rdt and all state, a compute thread owns a job while
 * it has it and hands it back through a mailbox, waking the ring.  Compute never runs on the loop's
 * thread: a node that multiplies still acks.
 *
 * One turn: arrivals -> (--impair) -> rdt_input; timeout if due; rdt events through wire into the
 * step function; its actions; trains -> (--impair) -> the driver; submit once and sleep until the
 * deadline.
 */

#include <cluster/runtime/caution.h>
#include <cluster/runtime/key_search.h>
#include <cluster/runtime/recorder.h>
#include <cluster/runtime/step.h>
#include <cluster/util/machine.h>
#include <rdt/link.h>

/* The step function with its state, and how to run one of its jobs.  */
struct host_client {
    void *state;
    void (*step)(void *state, const struct input *input, uint64_t now_ns, struct actions *out);
    uint64_t (*deadline)(const void *state); /* when IN_TIME is wanted; UINT64_MAX: never */
    void (*run)(void *state, void *job);     /* on the compute thread; touches only the job */
    void (*on_event)(void *state, const struct event *event, uint64_t now_ns);
    void (*on_record)(void *state, const void *record, uint64_t now_ns);
    void (*on_turn)(void *state, uint64_t now_ns); /* progress; at most a few times a second */
};

enum host_tcp {
    HOST_TCP_OFF,
    HOST_TCP_DIAL,   /* reach the coordinator by TCP while UDP does not pass */
    HOST_TCP_PREFER, /* reach it by TCP even if UDP passes */
    HOST_TCP_LISTEN, /* also accept streams at `bind` */
};

struct host_config {
    struct rdt_addr bind;
    enum host_tcp tcp;
    int port_fd; /* unless 0, it leads to the process that owns `bind`: see rdt/sharing.h */
    bool listen;
    bool may_share_memory; /* see host_equip_neighbours */
    bool is_embedded;      /* in another program, whose signals it leaves alone */
    /* NULL, or the settings of a simulated link for each peer and direction, whose seeds differ.
     * Borrowed until host_open returns. */
    const char *impair;
    /* Unless NULL: impair only what is sent, and only to addresses other than this.  Borrowed. */
    const struct rdt_addr *impair_except;
    uint64_t dead_ns;      /* 0: rdt's default, as for the next three */
    uint64_t handshake_ns; /* how long a peer has for its first answer */
    uint32_t connections_max;
    uint64_t rate_limit_bits_per_s; /* 0: none */
    uint32_t cpu_percent; /* jobs are followed by a pause that keeps them to this share; 0: none */
    struct recorder
        *recorder;            /* of the socket's datagrams; NULL: none.  Borrowed until host_free */
    const uint8_t *key;       /* encrypts every connection; read by host_open; NULL: none */
    const uint8_t *reset_key; /* 32 bytes, as in rdt.h; read by host_open; NULL: none */
    /* Unless NULL, the key may change to that of the dialled coordinator. */
    const struct key_finder *key_finder;
    uint32_t datagram_max; /* bytes of UDP payload, at most; 0: what the path carries, but 1452 when
                              impaired: larger ones would be lost more at once */
    char *why; /* NULL, or where host_open says why it failed: a line of up to HOST_WHY_MAX bytes */
    size_t why_cap;
};

struct host; /* opaque */

/* The transport's limits for a process with this many connections; 0: rdt's default. */
struct rdt_config host_transport_config(uint32_t connections_max);

/* How much of this machine's address_space the transport takes when it opens; 0 without a limit. */
size_t host_limited_len(uint32_t connections_max);

/* What it commits for the first `count` connections, as they are made. */
double host_connections_len(const struct machine_limits *machine, uint32_t count);

/* After host_open: can the transport commit the memory for this many connections?  If not, `why`
 * names the limit. */
bool host_connections_fit(uint32_t count, char *why, size_t cap);

enum { HOST_EXIT_FAILED = 1, HOST_WHY_MAX = 256, HOST_TURN_NS = 250000000 /* of on_turn */ };

/* Opens ring, socket, endpoint and compute thread.  Negative rdt_err, errno for RDT_ESYS. on_event,
 * on_record and on_turn may be NULL. */
int host_open(struct host **out, const struct host_config *config,
              const struct host_client *client);

/* Runs until ACT_EXIT; returns its code when connections are flushed and closed (2 s at most).
 * A stop request (process.h) becomes IN_STOP.  `text` gets the reason (ACTION_TEXT_MAX
 * bytes).  One host runs at a time: signals belong to the process. */
int host_run(struct host *host, char *text);

/* From any thread: makes the loop ask for the deadline again. */
void host_wake(struct host *host);

/* Lets them share memory, unless the traffic is to be impaired, limited or recorded.  Call it
 * before host_run. */
struct neighbours;
void host_equip_neighbours(const struct host *host, struct neighbours *neighbours);

void host_free(struct host *host);
struct rdt_addr host_local(const struct host *host);
struct caution_facts host_facts(const struct host *host);
struct rdt_endpoint *host_endpoint(struct host *host); /* for statistics */
uint64_t host_garbage(const struct host *host);        /* messages dropped because they were none */

/* "HOST:PORT" with a name or a numeric address, "[v6]:PORT", or ":PORT" for any address, resolved.
 * A name may have several addresses, and nobody may listen at the first: returns how many of them
 * are in `out` (1 to cap), or negative with one line in `why`. */
int host_resolve(struct rdt_addr *out, size_t cap, const char *text, char *why, size_t why_cap);

#endif
