/* SPDX-License-Identifier: MIT */
#ifndef TESTS_MATMUL_DISK_H
#define TESTS_MATMUL_DISK_H

/* A node's copies of one request's operands, in virtual time.  They outlive its processes. */

#include "request.h"

#include <node/disk/disk_task.h>

struct sim_disk {
    struct operand_disk disk; /* first */
    const struct disk_plan *plan;
    const struct request *request;
    const uint64_t *now_ns;
    struct panel_set cached[2];
    TAILQ_HEAD(, disk_task) tasks[DISK_PLACES];
    uint64_t begun_ns[DISK_PLACES]; /* of the first of those */
    uint32_t calls;                 /* that have ended */
};

/* On zeroed memory.  The arguments are borrowed. */
void sim_disk_open(struct sim_disk *disk, const struct disk_plan *plan,
                   const struct request *request, const uint64_t *now_ns);
void sim_disk_close(struct sim_disk *disk);

/* When the next task ends, if that is after `after_ns`.  Otherwise UINT64_MAX. */
uint64_t sim_disk_deadline(const struct sim_disk *disk, uint64_t after_ns);

#endif
