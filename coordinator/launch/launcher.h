/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_LAUNCHER_H
#define COORDINATOR_LAUNCH_LAUNCHER_H

/* This process's place in a job of torchrun, mpirun, srun or Kubernetes, from the environment. */

#include <cluster/runtime/lookup.h>

#include <stdbool.h>
#include <stdint.h>

enum { LAUNCHER_HOST_MAX = 256, LAUNCHER_JOB_MAX = 64, LAUNCHER_WHY_MAX = 512 };

struct launcher {
    uint32_t rank;
    uint32_t size;
    uint32_t local_ranks; /* on this machine */
    bool restarts_alone;  /* a rank that fails is started again, but not one that exits with 0 */
    uint32_t cpus;        /* this rank's share of the machine; at least 1 */
    /* A name or the addresses of rank 0, best first.  An IPv6 address is in brackets. */
    char hosts[LOOKUP_ADDRS_MAX][LAUNCHER_HOST_MAX];
    size_t hosts_count; /* at least 1 */
    uint32_t port;
    char job[LAUNCHER_JOB_MAX]; /* unchanged by a restart and safe in a file name; may be "" */
};

bool launcher_is_present(void);

/* Negative: `why` is one line. */
int launcher_read(struct launcher *launcher, char why[LAUNCHER_WHY_MAX]);

/* If rank 0's name also stands for a bridge of this machine, where a different job might answer,
 * replaces it with its other addresses.  It may wait for a name server. */
void launcher_avoid_own_bridges(struct launcher *launcher);

/* "HOST:PORT" for each of the hosts, with commas, as a node takes them. */
void launcher_format_addresses(const struct launcher *launcher, char out[LOOKUP_TEXT_MAX]);

#endif
