rdt_link_open(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_link_open - simulate one direction of a network link

# SYNOPSIS

```
#include <rdt/link.h>

int rdt_link_parse(struct rdt_link_config *config, const char *text,
        char *why, size_t why_cap);
bool rdt_link_warning(const char *text, char *why, size_t why_cap);
int rdt_link_open(struct rdt_link **out,
        const struct rdt_link_config *config, uint32_t in_flight_max);
void rdt_link_set(struct rdt_link *link,
        const struct rdt_link_config *config);
void rdt_link_change(struct rdt_link *link,
        const struct rdt_link_config *config, uint64_t now_ns);
void rdt_link_put(struct rdt_link *link,
        const struct rdt_arrival *datagram, uint64_t now_ns);
bool rdt_link_next(struct rdt_link *link, uint64_t now_ns,
        struct rdt_arrival *out);
uint64_t rdt_link_deadline(const struct rdt_link *link);
void rdt_link_stats(const struct rdt_link *link,
        struct rdt_link_stats *out);
void rdt_link_free(struct rdt_link *link);
```

# DESCRIPTION

*rdt_link_parse*() reads any subset of these settings, separated by commas:

```
loss=5% burst=4 delay=2ms jitter=500us reorder=1% duplicate=1%
corrupt=1% rate=100mbit queue=64k ecn=16k mtu=1500 seed=7
```

A probability without % is a fraction of 1, so loss=1 drops every datagram.
*rdt_link_warning*() returns true, with a message in _why_, if a valid _text_
has such a probability above 0.

*rdt_link_open*() creates a link that holds up to _in_flight_max_ datagrams (0
means 65536), *rdt_link_set*() changes its settings, and *rdt_link_free*() frees
it. The same seed gives the same decisions.

*rdt_link_change*() is like *rdt_link_set*(), but the datagrams that are queued
at _now_ns_ leave at the new rate, and a different seed takes effect.

*rdt_link_put*() copies a datagram in. *rdt_link_next*() takes one that is due,
valid until the next call on the link. *rdt_link_deadline*() gives the next due
time or *RDT_FOREVER*. *rdt_link_stats*() reads the counters.

# RETURN VALUE

Parsing and opening return 0, *RDT_EINVAL* or *RDT_ENOMEM*.

# SEE ALSO

*rdt_link_model_load*(3) for traces, policers, pauses and CoDel; *rdt*(7)
