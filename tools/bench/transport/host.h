/* SPDX-License-Identifier: MIT */
#ifndef BENCH_TRANSPORT_HOST_H
#define BENCH_TRANSPORT_HOST_H

/*
 * An rdt endpoint on its driver, with a simulated link between the two when --impair asks for one.
 * Failing to set up ends the program with one line on stderr.
 */

#include "args.h"

#include <rdt/link.h>
#include <rdt/rdt.h>
#include <rdt/trace.h>
#include <rdt/uring.h>

enum { GIVE_UP_S = 10 }; /* on somebody who does not come */

#define SECOND_NS UINT64_C(1000000000)

struct host {
    struct rdt_uring *u;
    struct rdt_endpoint *ep;
    struct rdt_addr address; /* of --ip and --port */
    struct rdt_link *out;    /* NULL: no simulated link */
    struct rdt_link *in;
    struct rdt_json *json;   /* NULL: no trace */
    struct rdt_pcap *pcap;   /* NULL: no capture */
    uint64_t wall_offset_ns; /* converts loop time to capture time */
    uint8_t *scratch;        /* trains on their way into the simulated link */
    uint64_t taken;          /* by the endpoint, of its allocator */
};

void host_open(struct host *h, const struct args *args, bool listen);

/* Bytes that the endpoint of host_open takes of its allocator. */
uint64_t host_taken(const struct args *args, bool listen);

void host_close(struct host *h);

/* The counters of the connection (of the endpoint when there is none) and of the driver. */
void host_print_stats(const struct host *h, struct rdt_conn conn);

uint64_t host_now(const struct host *h);

/* One turn of the driver; sleeps at most until then.  Drain the events after it. */
void host_turn(struct host *h, uint64_t until_ns);

/* Whether a turn would find anything that the program has not done itself. */
bool host_is_due(const struct host *h, uint64_t now_ns);

/* Gives the endpoint one more of the datagrams that the last turn found.  false: there is none. */
bool host_take_one(struct host *h);

/* Connects and waits for it: ends the program when nobody answers. */
struct rdt_conn host_connect(struct host *h);

/* Ends the connection and keeps turning until that is done, or for a moment. */
void host_say_goodbye(struct host *h, struct rdt_conn conn);

/* Posts a buffer, or ends the program: both sides were told different sizes. */
void host_post(struct host *h, struct rdt_conn conn, const struct rdt_landing *landing);

/* Zeroed memory, or the end of the program. */
void *host_memory(size_t size);

static inline uint64_t ns_of(double seconds)
{
    return (uint64_t)(seconds * 1e9);
}

#endif
