/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RECORDER_H
#define CLUSTER_RECORDER_H

/*
 * --trace and --pcap: what the endpoint of this process does, as lines of JSON, and the datagrams
 * that enter and leave the machine for it, as a capture for Wireshark.  See rdt/trace.h.
 *
 * NULL is a recorder that keeps nothing; every call here takes it.
 */

#include <rdt/rdt.h>

struct recorder; /* opaque */

/* Begins the files that are asked for; a path may be NULL.  *out is NULL when neither is.  A
 * negative code with one line in `why`. */
int recorder_open(struct recorder **out, const char *trace_path, const char *pcap_path, char *why,
                  size_t why_cap);

/* The endpoint that is opened with this is recorded.  The recorder outlives it. */
void recorder_attach(struct recorder *recorder, struct rdt_config *config);

/* A datagram from the driver, before the endpoint may change it; a train to the driver. */
void recorder_on_arrival(struct recorder *recorder, const struct rdt_arrival *arrival,
                         uint64_t now_ns);
void recorder_on_train(struct recorder *recorder, const struct rdt_train *train, void *bytes,
                       const struct rdt_addr *local, uint64_t now_ns);

/* Negative with one line in `why`: not everything was written. */
int recorder_close(struct recorder *recorder, char *why, size_t why_cap);

#endif
