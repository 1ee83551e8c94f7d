rdt_thread_start(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_thread_start - run an endpoint on a background thread

# SYNOPSIS

```
#include <rdt/thread.h>

int rdt_thread_start(struct rdt_thread **out,
        const struct rdt_thread_config *config);
void rdt_thread_stop(struct rdt_thread *t, uint64_t linger_ns);
uint64_t rdt_thread_now(const struct rdt_thread *t);
struct rdt_addr rdt_thread_local(const struct rdt_thread *t);
struct rdt_endpoint *rdt_thread_lock(struct rdt_thread *t);
void rdt_thread_unlock(struct rdt_thread *t);
void rdt_thread_wake(struct rdt_thread *t);
int rdt_thread_wake_fd(const struct rdt_thread *t);
void rdt_thread_notify(struct rdt_thread *t);
int rdt_thread_wait(struct rdt_thread *t, uint64_t until_ns);
```

# DESCRIPTION

*rdt_thread_start*() opens a driver and an endpoint and runs them on a new
thread. Before each iteration it calls _step_ with the lock held. That function
must take all events, and returns the time of its next timer or *RDT_FOREVER*.
With _spin_ns_, the thread polls that long before it sleeps. If the socket
fails, it calls _on_failure_ and stops.

Datagrams that leave segments (*rdt_input*(3)) end an iteration, unless
_on_segments_ is set. That function is called like _step_ and takes all events,
and the iteration then goes on.

Other threads use the endpoint between *rdt_thread_lock*() and
*rdt_thread_unlock*(). With the lock held, *rdt_thread_wake*() requests an
iteration, *rdt_thread_wait*() waits as on a condition variable, and
*rdt_thread_notify*() wakes all waiters. *rdt_thread_now*() and
*rdt_thread_local*() give the time and the bound address.
*rdt_thread_wake_fd*() gives the driver's *rdt_uring_wake_fd*(3), and _step_
runs after each write to it.

*rdt_thread_stop*() waits up to _linger_ns_ for connections to finish closing,
then frees everything. Call it without the lock. *rdt_interrupt_raise*(3) ends
that wait.

The thread does not exist in the child of a fork. There, the endpoint must not be
used, and *rdt_thread_stop*() only closes the child's descriptors.

# RETURN VALUE

*rdt_thread_start*() returns 0, *RDT_EINVAL*, *RDT_ENOMEM* or *RDT_ESYS*.
*rdt_thread_wait*() returns 0, possibly spuriously, *RDT_ETIMEDOUT*,
*RDT_EFORKED* in the child of a fork, or *RDT_ESYS* after a socket failure.

# SEE ALSO

*rdt*(7)
