/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_ACCESS_JOINING_H
#define CLUSTER_ACCESS_JOINING_H

/* From what a node or a member was given to its coordinator's addresses and its key. */

#include <cluster/access/job_key.h>
#include <cluster/member/config.h>
#include <cluster/runtime/key_search.h>

struct joining {
    const char *coordinator; /* a ticket, or addresses as for worker_config_set_coordinator */
    const char *key_file;    /* NULL: none.  This and `is_plain` are as for job_key_choose */
    bool is_plain;
    bool is_launched; /* it is a rank of the launcher that has started the coordinator */
    bool stays;       /* it outlives the run, so it must not keep the run's key */

    /* Results: */
    struct job_key key;
    const struct key_finder *key_finder; /* for host_config; NULL if the key is certain */
    struct rdt_addr bind; /* loopback if the job's ticket shows that it is local; otherwise any */
};

/* Also sets the coordinator and the advice of `config`.  A ticket's key takes precedence over the
 * environment.  It resolves no name.  false: `why` has one line, without the ticket. */
bool joining_read(struct joining *joining, struct worker_config *config, char *why, size_t cap);

#endif
