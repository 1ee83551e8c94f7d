rdt_conn_stats(3) "librdt"

; SPDX-License-Identifier: MIT

# NAME

rdt_conn_stats - statistics, traces and packet captures

# SYNOPSIS

```
#include <rdt/trace.h>

int rdt_conn_stats(const struct rdt_endpoint *ep,
        struct rdt_conn conn, struct rdt_stats *out);
void rdt_endpoint_stats(const struct rdt_endpoint *ep,
        struct rdt_stats *out);
size_t rdt_unreached_peers(const struct rdt_endpoint *ep,
        struct rdt_addr *out, size_t cap);
int rdt_json_open(struct rdt_json **out, const char *path);
void rdt_json_trace(void *json, const struct rdt_trace *event);
int rdt_json_close(struct rdt_json *json);
int rdt_pcap_open(struct rdt_pcap **out, const char *path);
void rdt_pcap_put(struct rdt_pcap *pcap,
        const struct rdt_arrival *datagram, uint64_t now_ns);
void rdt_pcap_put_train(struct rdt_pcap *pcap,
        const struct rdt_train *train, void *bytes,
        const struct rdt_addr *from, uint64_t now_ns);
int rdt_pcap_close(struct rdt_pcap *pcap);
```

# DESCRIPTION

*rdt_conn_stats*() reads a connection's counters, RTT and window.
*rdt_endpoint_stats*() sums the counters of all past and present connections.
Set _size_ first.

*rdt_unreached_peers*() lists at most _cap_ peers that keep repeating their
handshake although it was answered, as behind a one-way firewall, and returns
their count. The addresses are unverified.

*rdt_json_open*() creates a trace with one JSON line per event. Set the
endpoint's _trace_ to *rdt_json_trace*() and _trace_ctx_ to the object.

*rdt_pcap_open*() creates a capture for Wireshark. *rdt_pcap_put*() adds a
received datagram and *rdt_pcap_put_train*() a sent batch.

# RETURN VALUE

0 on success. *rdt_conn_stats*() fails with *RDT_ECONN*, and opening with
*RDT_ESYS* or *RDT_ENOMEM*. Closing returns *RDT_ESYS* if any write failed.

# SEE ALSO

*rdt*(7)
