rdt_dial(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_dial - the blocking interface

# SYNOPSIS

```
#include <rdt/socket.h>

int rdt_listen(struct rdt_listener **out, const char *address,
        const struct rdt_socket_config *config);
int rdt_accept(struct rdt_listener *l, struct rdt_socket **out,
        uint64_t timeout_ns);
int rdt_dial(struct rdt_socket **out, const char *address,
        const struct rdt_socket_config *config, uint64_t timeout_ns);
void rdt_listener_address(const struct rdt_listener *l,
        struct rdt_addr *out);
bool rdt_listener_next_rejection(struct rdt_listener *l,
        struct rdt_rejection *out);
void rdt_listener_abort(struct rdt_listener *l);
void rdt_listener_close(struct rdt_listener *l);
int rdt_socket_send(struct rdt_socket *s, const void *bytes,
        size_t len, uint64_t timeout_ns);
int rdt_socket_receive(struct rdt_socket *s, void *buf, size_t cap,
        size_t *len, uint64_t timeout_ns);
int rdt_socket_unreceive(struct rdt_socket *s, const void *bytes,
        size_t len);
int rdt_socket_flush(struct rdt_socket *s, uint64_t timeout_ns);
void rdt_socket_abort(struct rdt_socket *s);
int rdt_socket_shutdown(struct rdt_socket *s, uint64_t timeout_ns);
int rdt_socket_close(struct rdt_socket *s, uint64_t timeout_ns);
void rdt_socket_peer(const struct rdt_socket *s,
        struct rdt_addr *out);
bool rdt_socket_ended(struct rdt_socket *s, enum rdt_closed *reason);
bool rdt_socket_peer_finished(struct rdt_socket *s);
int rdt_socket_stats(struct rdt_socket *s, struct rdt_stats *out);
int rdt_socket_last_stats(struct rdt_socket *s,
        struct rdt_stats *out);
bool rdt_socket_warning(struct rdt_socket *s, char *why,
        size_t why_cap);
const char *rdt_last_error(void);
```

# DESCRIPTION

These calls exchange ordered messages while a background thread keeps the
connection alive. They are thread-safe, but a close must be the last call on its
object. A timeout of 0 does not wait, and *RDT_FOREVER* has no limit. Signals do
not interrupt them, and they are not safe under *pthread_cancel*(3).
_config_ may be NULL. Otherwise set its _size_ to the size
of the structure; its _why_ may point to _why_cap_ bytes for an error message.

*rdt_listen*() binds to "HOST:PORT" or ":PORT", and *rdt_listener_address*()
gives the result. *rdt_accept*() takes the next connection.
*rdt_listener_abort*() refuses further peers and ends every *rdt_accept*(); the
listener must still be closed.
*rdt_listener_close*() leaves accepted sockets open. *rdt_dial*() tries the
host's addresses in turn. It keeps trying until the timeout even if the port is
closed, so a client may start before its server.

A _key_file_ in _config_ turns on encryption; see *rdt_key_read*(3). If the two
sides' keys do not match, *rdt_dial*() returns *RDT_EREFUSED*, and
*rdt_listener_next_rejection*() reports the attempt without waiting. A key file
that is missing, unreadable or malformed gives *RDT_EINVAL*.

Listening or dialling beyond loopback needs a key, in
_key_file_ or _endpoint->key_, and otherwise gives *RDT_EINVAL* before anything
is sent. That includes ":PORT", and dialling a name with any address beyond
loopback. Set _plain_ to allow clear text there; it does not turn a key off. On
loopback without a key, every user of the machine can connect. The library never
looks for a key by itself.

*rdt_socket_send*() copies a message into the queue, and waits while
_buffer_bytes_ (16 MiB) are unacknowledged. *rdt_socket_receive*() takes the
next message, even after the connection has ended. Unread messages total at most
twice _buffer_bytes_, two messages, and the socket's share of the endpoint's
_pool_bytes_, which grows with the path.

A receive that times out or is interrupted takes nothing, even if part of a
message has arrived. *rdt_socket_unreceive*() puts a copy of a received message
back at the front of the queue, for a caller that is cancelled before it can pass
the message on. It fails with *RDT_ENOMEM*, or *RDT_EMSGSIZE* above _message_max_.

Unless _buffer_bytes_ is set, the bytes that may be under way grow with the path,
up to 128 MiB in each direction. Each port keeps up to 128 MiB of free buffers
for reuse, for at most 2 s.

*rdt_socket_flush*() waits until everything is acknowledged.
*rdt_socket_close*() flushes, closes, and frees the socket whatever the result.
The last close on a port may take up to 2 s longer to notify the peer.
*rdt_socket_shutdown*() does all of that but keeps the socket, and further sends
return *RDT_ECLOSED*. After a timeout it continues in the background and can be
repeated; see *rdt_socket_fd*(3).
*rdt_socket_abort*() ends the connection and waiting calls at once; the socket
must still be closed.

*rdt_socket_peer*(), *rdt_socket_stats*() and *rdt_socket_ended*() give the
peer's address, the counters, and whether and why the connection has ended.
After the end, *rdt_socket_stats*() fails with *RDT_ECONN*.
*rdt_socket_last_stats*() works at any time, and then gives the final values.
*rdt_socket_warning*() returns true, with advice in _why_, once the system's
limit on receive buffers has caused losses.

The _rate_limit_bits_per_s_ of _config_ limits what a dialled socket sends, or
all sockets of a listener together; see *rdt_open*(3).

A connection is lost when the peer is silent for the _dead_ns_ of _config_.
The default is 60 s, but 2.5 s once the peer's port has closed or the peer has
restarted, and 15 s once its TCP stream has closed. With *rdt_listen_primary*(3)
it is always 2.5 s, or 15 s on TCP. To outlast an outage, both sides
need about 2 s more than its length. *RDT_FOREVER* has no limit.

*rdt_socket_peer_finished*() tells a complete stream from a truncated one, since
both end with *RDT_ECLOSED*. It is true once the peer has closed after all its
messages had arrived, and false if the peer aborted, if its close failed, or if it
closed in an interrupted thread.

# ERRORS

*rdt_last_error*() describes the cause of the calling thread's last failure. The
text is valid until that thread's next failure or its end.

*RDT_EINTR*
	Another thread ended the call; see *rdt_interrupt_open*(3).

*RDT_EFORKED*
	The object was inherited by *fork*(2). Closing it does not affect the parent.

*RDT_ETIMEDOUT*
	The timeout passed.

*RDT_ECLOSED*, *RDT_ECONN*
	Either side closed the connection, or it was lost. From *rdt_accept*(), the
	listener was aborted.

*RDT_ABORTED*
	The connection ended with unacknowledged messages.

*RDT_EMSGSIZE*
	The buffer is too small. _len_ is set and the message stays queued.

*RDT_ELIMIT*
	The peer exceeded _message_max_ (1 GiB), which ended the connection.

*RDT_EREFUSED*, *RDT_ERESOLVE*, *RDT_EINVAL*, *RDT_ENOMEM*, *RDT_ESYS*
	Listening or dialling failed; _why_ has the reason.

# SEE ALSO

*rdt*(7), *rdt_dial_start*(3), *rdt_socket_fd*(3), *rdt-cat*(1)
