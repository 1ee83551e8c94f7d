rdt_uring_open(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_uring_open - the UDP socket driver, on io_uring or epoll

# SYNOPSIS

```
#include <rdt/uring.h>

int rdt_uring_open(struct rdt_uring **out,
        const struct rdt_uring_config *config);
void rdt_uring_free(struct rdt_uring *u);
uint64_t rdt_uring_now(const struct rdt_uring *u);
struct rdt_addr rdt_uring_local(const struct rdt_uring *u);
uint64_t rdt_uring_receive_buffer(const struct rdt_uring *u);
struct rdt_shared_limit *rdt_uring_shared_limit(
        const struct rdt_uring *u);
int rdt_uring_turn(struct rdt_uring *u, struct rdt_endpoint *ep,
        uint64_t until_ns, bool sleep);
bool rdt_uring_is_due(const struct rdt_uring *u, uint64_t now_ns);
int rdt_uring_close(struct rdt_uring *u, struct rdt_endpoint *ep,
        struct rdt_conn conn, uint64_t timeout_ns);
int rdt_uring_fd(const struct rdt_uring *u);
int rdt_uring_timeout_ms(struct rdt_uring *u,
        const struct rdt_endpoint *ep);
bool rdt_uring_next_arrival(struct rdt_uring *u,
        struct rdt_arrival *out);
bool rdt_uring_next_train(struct rdt_uring *u,
        struct rdt_arrival *out, size_t *segment_len);
void *rdt_uring_train_buffer(struct rdt_uring *u, size_t *cap);
void rdt_uring_send_train(struct rdt_uring *u,
        const struct rdt_train *train);
void rdt_uring_adapt(struct rdt_uring *u,
        const struct rdt_endpoint *ep);
int rdt_uring_wait(struct rdt_uring *u, uint64_t until_ns);
void rdt_uring_wake(struct rdt_uring *u);
int rdt_uring_wake_fd(const struct rdt_uring *u);
int rdt_uring_watch(struct rdt_uring *u, int fd);
void rdt_uring_stats(const struct rdt_uring *u,
        struct rdt_uring_stats *out);
bool rdt_uring_next_narrow(struct rdt_uring *u, struct rdt_addr *peer,
        uint32_t *datagram_bytes);
bool rdt_uring_next_unreachable(struct rdt_uring *u,
        struct rdt_arrival *out);
uint32_t rdt_uring_route_datagram(const struct rdt_addr *peer);
int rdt_uring_entropy(uint8_t entropy[32]);
```

# DESCRIPTION

*rdt_uring_open*() binds a socket, and falls back to epoll where io_uring is
unavailable. *rdt_uring_free*() closes it. A driver belongs to the first thread
that runs it. *rdt_uring_local*() gives the bound address, *rdt_uring_now*() the
time for endpoint calls, and *rdt_uring_stats*() the counters and backend.
*rdt_uring_entropy*(), *rdt_uring_receive_buffer*() and
*rdt_uring_route_datagram*() supply the endpoint's _entropy_,
_receive_buffer_bytes_ and _datagram_first_.

If _bind_ is an IPv4 address whose _scope_id_ is not 0, the socket sends through
the interface with that index.

*rdt_uring_turn*() runs timers, sends and receives. With _sleep_ it waits for
work, at most until _until_ns_. Take the events after each turn, and turn at
least every fifth of the peer's _dead_ns_. *rdt_uring_is_due*() tells whether a
turn would find work. A sleep also ends on *rdt_uring_wake*(), which is safe in
any thread or signal handler, and when one of up to 8 descriptors given to
*rdt_uring_watch*() is readable. Keep those open until the driver is freed.
*rdt_uring_wake_fd*() gives the eventfd that *rdt_uring_wake*() adds to, so that
a different process with a copy can end a sleep too. Do not read or close it.

A turn moves as much as the buffers hold, or about _batch_bytes_ in each
direction. 128 KiB keeps the data in the cache, and suits a loop that does
little else.

*rdt_uring_close*() closes one connection and runs the loop until its messages
are delivered. Events stay queued.

## Other event loops

Poll *rdt_uring_fd*() for reading, level-triggered. Before every sleep, call
*rdt_uring_timeout_ms*(), which arms the descriptor and returns a timeout for
*poll*(2). When either fires, turn without sleeping. A program with a fixed tick
needs only one such turn per tick.

## Parts of a turn

To intercept datagrams, fill *rdt_uring_train_buffer*(), queue it with
*rdt_uring_send_train*(), submit with *rdt_uring_wait*() and read with
*rdt_uring_next_arrival*(), or *rdt_uring_next_train*() for whole GRO batches.
Pass the results of *rdt_uring_next_narrow*() to
*rdt_route_limit*(3). With _icmp_errors_, pass those of
*rdt_uring_next_unreachable*() to *rdt_input_unreachable*(3) after each wait.

Call *rdt_uring_adapt*() before a wait, as a turn does. A steady stream then
wakes the thread less often, if all of the endpoint's busy connections have long
round trips. Without it, they count as short.

# ENVIRONMENT

*RDT_NO_OFFLOAD*
	1 turns GSO and GRO off, as _no_gso_ and _no_gro_ do. Opening fails for
	values other than 0, 1 and the empty string.

*RDT_SHARED_LIMIT*
	The name of a writable file that holds one *struct rdt_shared_limit*. Opening
	maps it, or fails. *rdt_uring_shared_limit*() returns it for the endpoint's
	_shared_limit_, or NULL if the variable is empty or not set.

# RETURN VALUE

A failed system call gives *RDT_ESYS* and sets errno. Opening may also give
*RDT_EINVAL* or *RDT_ENOMEM*, explained in _why_.

In the child of a fork, calls on an inherited driver return *RDT_EFORKED* or do
nothing. Freeing it there does not affect the parent. Only a driver on epoll can
move to the child, and the parent must then make no further call on it.

*rdt_uring_close*() returns 0 if everything was acknowledged, *RDT_ABORTED* if
not, or *RDT_ETIMEDOUT* after aborting the connection. On *RDT_EAGAIN*, take the
pending segment events and call it again.

# SEE ALSO

*rdt*(7)
