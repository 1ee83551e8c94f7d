/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_LOCAL_SHARE_H
#define COORDINATOR_DISPATCH_LOCAL_SHARE_H

/*
 * How operations share the coordinator's threads for one kind of task.
 *
 * A free thread goes to the operation that has the fewest.  A task cannot be suspended, so an
 * operation that is much shorter than all that are running does not wait for a free thread: it
 * overtakes them on a further one, and the kernel divides the cores.
 */

#include <coordinator/dispatch/local_task.h>

enum { LOCAL_OVERTAKERS_MAX = 2 }; /* further threads, for each kind of task */

/* The task that should get the next free thread.  `waiting` is not empty, and `operations` is the
 * list of all that are unfinished. */
struct local_task *local_share_next(const struct local_queue *waiting,
                                    const struct operation *operations);

/* The first task that may overtake those that are running, or NULL. */
struct local_task *local_share_overtaker(const struct local_queue *waiting,
                                         const struct operation *operations);

#endif
