rdt_addr_parse(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_addr_parse - addresses and host names

# SYNOPSIS

```
#include <rdt/uring.h>

int rdt_addr_parse(struct rdt_addr *addr, const char *text);
void rdt_addr_format(const struct rdt_addr *addr, char *buf);
struct rdt_addr rdt_addr_v4(uint8_t a, uint8_t b, uint8_t c,
        uint8_t d, uint16_t port);
bool rdt_addr_is_v4(const struct rdt_addr *addr);
bool rdt_addr_is_loopback(const struct rdt_addr *addr);
bool rdt_addr_equal(const struct rdt_addr *a,
        const struct rdt_addr *b);
int rdt_resolve(struct rdt_addr *out, size_t cap, const char *text,
        char *why, size_t why_cap);
```

# DESCRIPTION

An address holds a port and an IPv6 address, or an IPv4 address in mapped form.
*rdt_addr_parse*() reads the numeric forms "192.0.2.1:77" and "[fe80::1%2]:77".
*rdt_addr_format*() writes them to a buffer of *RDT_ADDR_TEXT_MAX* bytes.
*rdt_addr_v4*() builds an address, and *rdt_addr_is_v4*(),
*rdt_addr_is_loopback*() and *rdt_addr_equal*()
test them.

*rdt_resolve*() also accepts "HOST:PORT", and ":PORT" for all interfaces. It
stores up to _cap_ addresses and may block in *getaddrinfo*(3).

# RETURN VALUE

*rdt_addr_parse*() returns 0 or *RDT_EINVAL*. *rdt_resolve*() returns the number
of addresses, or *RDT_EINVAL* or *RDT_ERESOLVE* with a message in _why_.

# SEE ALSO

*rdt*(7)
