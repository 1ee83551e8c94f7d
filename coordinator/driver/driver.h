/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DRIVER_DRIVER_H
#define COORDINATOR_DRIVER_DRIVER_H

/* Runs a job's lifecycle: on the network with remote or local nodes, or within this process. */

#include <cluster/access/ticket_file.h>
#include <cluster/config/config.h>
#include <coordinator/driver/in_process.h>
#include <coordinator/driver/monitor.h>
#include <coordinator/driver/progress.h>
#include <coordinator/launch/remote.h>
#include <coordinator/launch/standalone.h>

/* The caller fills in everything before `host`; all pointers are borrowed. */
struct driver {
    struct lifecycle *life;
    const struct remote_config *config;
    struct standalone *nodes; /* forked, not yet started */
    const char *logs;         /* directory for their output */
    struct in_process_config in_process;
    struct progress *progress;
    struct monitor *monitor; /* NULL: none */

    void *context;
    void (*on_event)(void *context, const struct event *event);
    void (*on_record)(void *context, const struct record *record, uint64_t now_ns);
    void (*on_turn)(void *context, uint64_t now_ns);
    /* For a job that wraps the lifecycle's step, deadline or compute tasks; otherwise NULL. */
    void (*step)(void *context, const struct input *input, uint64_t now_ns, struct actions *out);
    uint64_t (*deadline)(const void *context);
    void (*run)(void *context, void *task);

    struct host *host; /* NULL: in process */
    struct ticket_file ticket;
    bool has_lost_rank; /* a node of a launcher has left before the run began */
};

struct lifecycle_config driver_lifecycle(struct remote_config *config,
                                         const struct config_cluster *cluster);

/* Listens and starts the local nodes.  0, or an exit code with one line in `why`. */
int driver_open(struct driver *driver, char *why, size_t cap);

/* Returns the job's exit code, with its reason in `text` (ACTION_TEXT_MAX bytes). */
int driver_run(struct driver *driver, char *text);

/* Of the coordinator's endpoint; all zero in process. */
struct rdt_stats driver_stats(const struct driver *driver);

void driver_close(struct driver *driver);

#endif
