rdt_dial_start(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_dial_start - connect without waiting

# SYNOPSIS

```
#include <rdt/socket.h>

int rdt_dial_start(struct rdt_socket **out, const char *address,
        const struct rdt_socket_config *config, uint64_t timeout_ns);

#include <rdt/tcp.h>

int rdt_dial_tcp_start(struct rdt_socket **out, const char *address,
        const struct rdt_socket_config *config, uint64_t timeout_ns);
```

# DESCRIPTION

These calls do what *rdt_dial*(3) and *rdt_dial_tcp*(3) do, but return a socket
at once. A thread looks up the host, and then tries to connect for _timeout_ns_.

Until the socket has connected, a send or a receive waits, the descriptor of
*rdt_socket_fd*(3) is not ready, and *rdt_socket_peer*() gives an address that is
all zero. The descriptor then becomes writable. An abort, a shutdown or a close
before that gives up the attempt.

If the dial fails, the descriptor becomes readable and writable, and
*rdt_socket_ended*() returns true. A send or a receive then returns the error of
*rdt_dial*(), and *rdt_last_error*() explains it. *RDT_ECONN* takes the place of
*RDT_ETIMEDOUT* and *RDT_ESYS*. The socket must still be closed.

# RETURN VALUE

0, *RDT_EINVAL*, *RDT_ENOMEM* or *RDT_ESYS*. Only a numeric address is checked
before the call returns.

# SEE ALSO

*rdt*(7), *rdt_dial*(3), *rdt_socket_fd*(3)
