/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_REMOTE_H
#define COORDINATOR_REMOTE_H

/* Training over nodes: the step function of coord.h on the host loop. */

#include <cluster/runtime/host.h>
#include <coordinator/run/session.h>
#include <coordinator/run/standalone.h>
#include <rdt/link.h>

/* What is known before anything heavy: where to listen, what to impair. */
struct remote_config {
    struct rdt_addr bind;
    char bind_text[128]; /* as the user wrote it */
    bool impaired;
    struct rdt_link_config impair;
    struct recorder *recorder; /* NULL: nothing is recorded */
    bool has_token;
    struct token token;
};

/* Reads --listen, --impair, --trace, --pcap and --token-file.  0 or an exit code with one line in
 * `why`. */
int remote_config(struct remote_config *config, const struct args *args, char *why, size_t cap);

/* Listens where the configuration says, for training and products alike; dead_ns 0: rdt's default.
 * A negative code with one line in `why` otherwise. */
int remote_listen(struct host **out, const struct remote_config *config,
                  const struct host_client *client, uint64_t dead_ns, char *why, size_t cap);

/* Bytes of messages that have moved on this connection, either way. */
uint64_t remote_payload(const struct rdt_endpoint *ep, struct rdt_conn conn);

/* Overwrites the token and ends the recording: an exit code with one line in `why` if that is not
 * whole, `code` otherwise. */
int remote_config_fini(struct remote_config *config, int code, char *why, size_t cap);

/* Trains; `nodes` are the local ones, forked but not started (count 0: none).  Returns the exit
 * code. */
int remote_train(struct session *session, struct remote_config *config, struct standalone *nodes);

#endif
