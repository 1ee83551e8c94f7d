rdt_socket_fd(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_socket_fd - wait for sockets and listeners with poll

# SYNOPSIS

```
#include <rdt/socket.h>

int rdt_socket_fd(struct rdt_socket *s);
int rdt_listener_fd(struct rdt_listener *l);
```

# DESCRIPTION

These calls return a descriptor for *poll*(2), *select*(2), *epoll*(7) or an
event library. When it is ready, make the call of *rdt_dial*(3) with a timeout
of 0. *RDT_ETIMEDOUT* then means that the call would have to wait.

A socket is readable while a whole message is queued, and writable while its
send queue has capacity. It is both once the connection has ended or failed, and
the next call says why. A listener is readable while a connection waits for
*rdt_accept*(), and once it is aborted or has failed.

Readiness is level-triggered. With *EPOLLET*, repeat the call until it returns
*RDT_ETIMEDOUT*. A ready descriptor is no guarantee: a different thread may be
faster, and a send may reach the endpoint's limit on the number of queued
messages. The descriptor is then not ready until the call can succeed.

The first call opens two descriptors with *FD_CLOEXEC*, and later calls return
the same number. An object that is never asked for one has none. Do not read,
write or close the descriptor. *rdt_socket_close*() and *rdt_listener_close*()
close it, so remove it from an event loop first. To wake a thread that polls,
call *rdt_socket_abort*() or *rdt_listener_abort*().

*rdt_dial_start*(3) connects without waiting. To close without waiting and
without losing messages, call *rdt_socket_shutdown*() with a timeout of 0. While
that returns *RDT_ETIMEDOUT*, poll for *POLLOUT* and call it again. The socket is
not writable until the shutdown is complete, and until then readable only while
a message is queued. After that, *rdt_socket_close*() does not wait.

Do the same with a connection that has ended or that you have aborted, because
the last close on a port otherwise lingers for up to 2 s. A shutdown lasts as
long as a live peer does not read; to give up, abort the socket and continue.
*rdt_listener_close*() lingers too if none of its sockets is left. If you close
a listener between the end of a shutdown and that socket's close, the latter may
linger instead.

In the child of a fork, an inherited descriptor shows the state of the parent's
object. Closing the object there closes only the child's copy.

# RETURN VALUE

The descriptor, *RDT_EFORKED*, or *RDT_ESYS* with _errno_ set, for example to
*EMFILE*. The object stays usable after a failure.

# SEE ALSO

*rdt*(7), *rdt_dial*(3), *rdt_dial_start*(3)
