/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_LAUNCHER_H
#define COORDINATOR_LAUNCH_LAUNCHER_H

/* This process's place in a job of torchrun, mpirun, srun or Kubernetes, from the environment. */

#include <stdbool.h>
#include <stdint.h>

enum { LAUNCHER_HOST_MAX = 256, LAUNCHER_JOB_MAX = 64, LAUNCHER_WHY_MAX = 512 };

struct launcher {
    uint32_t rank;
    uint32_t size;
    uint32_t local_ranks; /* on this machine */
    bool restarts_alone;  /* a rank that fails is started again, but not one that exits with 0 */
    uint32_t cpus;        /* this rank's share of the machine; at least 1 */
    char host[LAUNCHER_HOST_MAX]; /* of rank 0; an IPv6 address is in brackets */
    uint32_t port;
    char job[LAUNCHER_JOB_MAX]; /* unchanged by a restart and safe in a file name; may be "" */
};

bool launcher_is_present(void);

/* Negative: `why` is one line. */
int launcher_read(struct launcher *launcher, char why[LAUNCHER_WHY_MAX]);

#endif
