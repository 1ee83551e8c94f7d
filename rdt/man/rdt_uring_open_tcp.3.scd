rdt_uring_open_tcp(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_uring_open_tcp - carry datagrams in a TCP stream where UDP does not pass

# SYNOPSIS

```
#include <rdt/tcp.h>

int rdt_uring_open_tcp(struct rdt_uring **out,
        const struct rdt_uring_config *config, bool listen);
int rdt_uring_allow_tcp(struct rdt_uring *u,
        const struct rdt_addr *peer);
int rdt_uring_prefer_tcp(struct rdt_uring *u,
        const struct rdt_addr *peer);
void rdt_uring_path(const struct rdt_uring *u,
        const struct rdt_addr *peer, struct rdt_path *out);
bool rdt_addr_is_stream(const struct rdt_addr *addr);
int rdt_listen_tcp(struct rdt_listener **out, const char *address,
        const struct rdt_socket_config *config);
int rdt_dial_tcp(struct rdt_socket **out, const char *address,
        const struct rdt_socket_config *config,
        uint64_t timeout_ns, struct rdt_path *path);
int rdt_socket_prefer_tcp(struct rdt_socket *s);
bool rdt_socket_is_tcp(struct rdt_socket *s);
int rdt_socket_remote(struct rdt_socket *s, struct rdt_addr *out);
```

# DESCRIPTION

*rdt_uring_open_tcp*() opens a driver that can also use TCP. With _listen_, it
accepts streams on the TCP port that has the number of its UDP port. The
endpoint sees each of them as a new address, for which *rdt_addr_is_stream*() is
true and which means nothing outside this driver.

After *rdt_uring_allow_tcp*(), the driver dials _peer_ by TCP whenever UDP goes
unanswered. It replaces a broken or stalled stream, and returns to UDP once that
works. Connections survive these changes if their _dead_ns_ is long enough.

After *rdt_uring_prefer_tcp*() or *rdt_socket_prefer_tcp*(), it dials such a peer
even while UDP answers, and uses UDP only while no stream is open. They return 0,
or *RDT_EINVAL* if that peer may not be dialled by TCP.

*rdt_uring_path*() reports whether a peer is on TCP, the source of an accepted
stream, and why UDP and TCP have failed.

*rdt_listen_tcp*() and *rdt_dial_tcp*() do the same for the blocking interface,
where by default a closed stream has 15 s to be replaced while *rdt_socket_is_tcp*() is true. Unless
_path_ is NULL, it describes the attempt, also after a timeout.

*rdt_socket_remote*() gives the peer's present address, or the source of its
stream. It returns *RDT_EAGAIN* while that stream is broken, and *RDT_ECONN*
once the connection has ended.

# RETURN VALUE

The calls that open, listen and dial return what their UDP counterparts do.
*rdt_uring_allow_tcp*() returns 0, *RDT_EINVAL* for a driver without TCP, or
*RDT_ELIMIT* if 32 other peers have a dialled stream.

# SEE ALSO

*rdt*(7), *rdt_uring_open*(3), *rdt_dial*(3)
