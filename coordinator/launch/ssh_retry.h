/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LAUNCH_SSH_RETRY_H
#define COORDINATOR_LAUNCH_SSH_RETRY_H

/*
 * Whether and when to log in to a host again.  It does no I/O.
 *
 * Only a host whose node has joined is tried again, and only if that node did not exit by its own
 * decision.  A refusal is final too, since repeating it could get the account locked.
 */

#include <coordinator/launch/ssh_dialogue.h>

enum { SSH_RETRIES_MAX = 10 };

/* It starts zeroed. */
struct ssh_retry {
    uint32_t count;     /* of logins since the host last worked for a long time */
    uint32_t pause_s;   /* before the latest of them */
    bool avoids_master; /* the latest must not use the user's master connection, which may hang */
};

/* How one ssh has ended. */
struct ssh_ending {
    const struct ssh_dialogue *dialogue;
    int status;       /* of waitpid */
    bool was_stalled; /* so we have killed it */
    int64_t lasted_ms;
};

/* Returns whether to log in again, after retry->pause_s. */
bool ssh_retry_on_ended(struct ssh_retry *retry, const struct ssh_ending *ending);

#endif
