rdt_interrupt_open(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_interrupt_open - end the waits of other threads

# SYNOPSIS

```
#include <rdt/socket.h>

int rdt_interrupt_open(struct rdt_interrupt **out);
int rdt_interrupt_attach(struct rdt_interrupt *i);
void rdt_interrupt_raise(struct rdt_interrupt *i);
void rdt_interrupt_free(struct rdt_interrupt *i);
```

# DESCRIPTION

*rdt_interrupt_open*() creates an interrupt. *rdt_interrupt_attach*() makes it
that of the calling thread, and NULL detaches it. Threads may share one.

After *rdt_interrupt_raise*(), the calls of *rdt_dial*(3) in those threads return
*RDT_EINTR* instead of waiting, also for a host name. An accept, a send or a
receive does so even if it need not wait, so a busy thread stops too. Connections
stay open and keep their messages. A close aborts its connection and frees
its object, and neither it nor *rdt_thread_stop*(3) lingers. An interrupt stays
raised. Do not raise it in a signal handler; use *sigwait*(3).

Do not use *pthread_cancel*(3) instead. It does not end a wait, and a thread that
is cancelled elsewhere in a call may leave a lock held.

Call *rdt_interrupt_free*() once all other threads have detached it or ended.

An interrupted name lookup finishes on a thread of its own, so *dlclose*(3) leaves
librdt.so loaded. Link a plugin that contains librdt.a with *-z nodelete*.

# RETURN VALUE

*rdt_interrupt_open*() returns 0 or *RDT_ENOMEM*. *rdt_interrupt_attach*() returns
0, or *RDT_EFORKED* for an interrupt of the parent process, which has no effect
in a child.

# SEE ALSO

*rdt*(7), *rdt_dial*(3)
