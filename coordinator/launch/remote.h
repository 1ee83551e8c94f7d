/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_REMOTE_H
#define COORDINATOR_LAUNCH_REMOTE_H

/* The coordinator's network settings, from the command line. */

#include <cluster/access/job_key.h>
#include <cluster/proto/token.h>
#include <cluster/runtime/host.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/launch/args.h>
#include <rdt/rdt.h>

/* What is known before anything heavy: where to listen, what to impair. */
struct remote_config {
    uint64_t run_id;     /* random, not 0 */
    bool in_process;     /* --standalone 0: the rest is unused */
    uint32_t card_nodes; /* that --standalone auto has chosen; 0: the configuration counts */
    struct rdt_addr bind;
    const char *program;   /* as in struct args, for the join command */
    const char *dataset;   /* that federated nodes must offer; NULL: none */
    uint64_t config_hash;  /* of a federated run */
    uint64_t key_number;   /* set by run_key_settle */
    bool is_group;         /* its members are the user's own programs */
    struct launch *launch; /* as in struct args */
    bool tcp;
    int port_fd;  /* as in struct host_config */
    int ready_fd; /* unless 0, it gets the job's directory and a zero byte once nodes can join */
    const char *impair;
    struct recorder *recorder; /* NULL: nothing is recorded */
    struct job_key
        key; /* a derived one lasts for this process, unless run_key_settle replaces it */
    bool has_plain_option;
    bool is_by_hand; /* the user starts the nodes, and no pool or launcher does */
};

/* 0 if the coordinator can accept so many nodes.  Otherwise an exit code, with one line in `why`.
 */
int remote_check_nodes(uint32_t nodes, char *why, size_t cap);

/* Reads --listen, --impair, --trace, and --pcap, and decides the key.  0 or an exit code with one
 * line in `why`. */
int remote_config(struct remote_config *config, const struct args *args, char *why, size_t cap);

/* Listens where the configuration says, for training and products alike; dead_ns 0: rdt's default.
 * A negative code with one line in `why` otherwise. */
int remote_listen(struct host **out, const struct remote_config *config,
                  const struct host_client *client, uint64_t dead_ns, char *why, size_t cap);

/* Overwrites the key and ends the recording: an exit code with one line in `why` if that is not
 * whole, `code` otherwise. */
int remote_config_fini(struct remote_config *config, int code, char *why, size_t cap);

/* How much of a limited address space remote_listen will take. */
double remote_mapped_len(void);

#endif
