/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_RUNNER_H
#define LIB_ELASTIC_RUNNER_H

/* Runs the network side of a group's member on a node's event loop, in a background thread. */

#include "silence_watch.h"

#include <cluster/member/worker.h>
#include <cluster/runtime/host.h>
#include <gradwire/elastic.h>

#include <pthread.h>
#include <sys/types.h>

enum { RUNNER_LINES_MAX = 16 };

/* Both functions are called on the background thread, with the lock. */
struct runner_client {
    void *state;
    /* As worker_step.  true: a caller that waits should look again. */
    bool (*step)(void *state, const struct input *input, uint64_t now_ns, struct actions *out);
    uint64_t (*deadline)(const void *state);
};

struct runner {
    struct runner *self; /* for the one callback that gets a const pointer */
    struct runner_client client;
    void (*log)(void *context, const char *line);
    void *context;
    pid_t pid;             /* a child of a fork has no such thread */
    struct worker *worker; /* NULL, as is the next: it has not been started */
    struct host *host;
    pthread_t thread;
    bool has_thread;
    struct silence_watch watch; /* of that thread */

    pthread_mutex_t mutex; /* for the rest, and for the client's state */
    pthread_cond_t changed;
    bool must_leave, is_leaving, has_ended;
    int exit_code; /* this and the next: once it has ended */
    char exit_text[ACTION_TEXT_MAX];
    struct event lines[RUNNER_LINES_MAX]; /* for `log`; further ones are dropped */
    uint32_t lines_count;
};

/* On zeroed memory, which must not move.  Takes `log` and its context from the options. */
void runner_open(struct runner *runner, const struct gradwire_elastic_options *options);

/* After the caller has opened `worker`, which the runner then owns. */
int runner_start(struct runner *runner, struct runner_client client, struct host_config *host);

/* With the lock, which both release meanwhile.  The first takes a time of clock_now_ns, and may
 * return early. */
void runner_wait(struct runner *runner, uint64_t until_ns);
void runner_deliver_lines(struct runner *runner);

/* Whether it has ended because the coordinator does not admit this member. */
bool runner_is_refused(const struct runner *runner);

/* Leaves the group and waits for the thread. */
void runner_close(struct runner *runner);

#endif
