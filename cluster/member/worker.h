/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_MEMBER_WORKER_H
#define CLUSTER_MEMBER_WORKER_H

/*
 * A node as a step function: inputs in, actions out (cluster/runtime/step.h).  It keeps the
 * connections to the coordinator and to peers, and passes everything else to its job (job.h).  No
 * clock, socket, file or thread; reading data and computing happen on the compute thread.
 *
 *     idle -> joining -> (setup) -> preparing -> ready -> exit
 *       ^--------------- connection lost ----------'
 *
 * A silent coordinator keeps its connection for minutes, and the job continues.  Meanwhile the
 * dialer (dialer.h) looks for it: if only a new connection gets answers, that replaces the old one.
 */

#include <cluster/member/config.h>
#include <cluster/member/peering.h>

enum worker_exit { WORKER_DONE = 0, WORKER_FAILED = 1, WORKER_NOT_STARTED = 3, WORKER_STOPPED = 4 };

struct worker; /* opaque */

/* What differs between the programs that join runs: gradwire-node and libgradwire. */
struct worker_program {
    size_t config_len; /* of the struct that begins with the struct worker_config */
    /* The job for `purpose` of WELCOME.  NULL: it must not take part, and `objection` says why. */
    const struct node_job_type *(*select)(const struct worker_config *config, uint64_t purpose,
                                          const char **objection);
    void (*before_job)(void); /* optional; on the compute thread */
};

/* Copies the program's configuration, and borrows `program`.  Negative: there is no memory. */
int worker_open(struct worker **out, const struct worker_config *config,
                const struct worker_program *program);
void worker_free(struct worker *worker);

/* The host's view (struct host_client): state is a struct worker.  Its endpoint must listen and
 * have at most PEERS_LINKS_MAX connections. */
void worker_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out);
uint64_t worker_deadline(const void *state);
void worker_run(void *state, void *job);

/* NULL unless it is time to send metrics. */
struct reporter *worker_due_reporter(struct worker *worker, uint64_t now_ns);

struct peering *worker_peering(struct worker *worker);

/* Whether it keeps a connection on which the coordinator has fallen silent. */
bool worker_is_cut_off(const struct worker *worker);

/* After WORKER_NOT_STARTED: whether the cause was that the coordinator does not admit it. */
bool worker_is_refused(const struct worker *worker);

/* Whether that refusal was REFUSAL_BAD_LAUNCH. */
bool worker_has_bad_launch(const struct worker *worker);

#endif
