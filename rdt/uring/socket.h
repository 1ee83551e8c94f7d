/* SPDX-License-Identifier: MIT */
#ifndef RDT_URING_SOCKET_H
#define RDT_URING_SOCKET_H

/*
 * One UDP socket that speaks IPv6 and IPv4 (IPv4 alone where it is bound to an address of it, or
 * the kernel has no IPv6), and the translation between rdt's addresses and trains and what sendmsg
 * and recvmsg want.
 */

#include <netinet/in.h>
#include <rdt/rdt.h>
#include <stdalign.h>
#include <sys/socket.h>

enum {
    UDP_PAYLOAD_MAX = 65507, /* of IPv4; IPv6 could carry 20 bytes more */
    UDP_CONTROL_MAX = 128,   /* PKTINFO, TOS and GRO together overflow 64 */
    UDP_SEGMENTS_MAX = 128,  /* of one call with UDP_SEGMENT, in newer kernels ... */
    UDP_SEGMENTS_SAFE = 64,  /* ... and in all that have it */
};

union udp_name {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

struct udp_socket_config {
    struct rdt_addr bind;
    uint32_t socket_bytes; /* asked for in SO_RCVBUF and SO_SNDBUF */
    bool gro;
    bool gso;
    bool reuse_port;
    bool is_unbound; /* it receives nothing, and `bind` is only reported as its address */
    bool icmp_errors;
};

struct udp_socket {
    int fd;
    bool dual;     /* AF_INET6, IPv4 by mapped addresses */
    bool is_fixed; /* bound to one address: nobody need say which */
    uint8_t ecn;   /* what a datagram carries that says nothing else */
    bool gro;
    bool gso;         /* cleared when a device turns out not to do it */
    bool icmp_errors; /* the kernel queues them, and fails the next call of any kind with each */
    bool has_errors;  /* a call failed, so that queue may hold some */
    uint32_t segments_max;  /* of a train with UDP_SEGMENT */
    uint64_t asked_bytes;   /* for either buffer */
    uint64_t receive_bytes; /* granted */
    uint64_t send_bytes;
    struct rdt_addr local;
};

/* Arguments of one sendmsg.  Must stay where it is until the send is complete. */
struct udp_send {
    struct msghdr header;
    struct iovec bytes;
    struct iovec parts[3]; /* instead, when the body is elsewhere: before it, it, behind it */
    union udp_name to;
    alignas(struct cmsghdr) uint8_t control[UDP_CONTROL_MAX];
};

/* What the control data of a received train says. */
struct udp_received {
    struct rdt_addr local; /* all zero: unknown */
    size_t segment_len;    /* 0: one datagram */
    uint8_t ecn;
};

/* RDT_ESYS with errno. */
int udp_open(struct udp_socket *s, const struct udp_socket_config *config);
void udp_close(struct udp_socket *s);

/* How many datagrams or batches the kernel has dropped at this socket; 0 if it does not say. */
uint32_t udp_drop_count(const struct udp_socket *s);

/* Fills in everything but the bytes' lifetime: they are borrowed until the send is complete. */
void udp_send_init(struct udp_send *send, const struct udp_socket *s, const struct rdt_train *train,
                   void *bytes);

/* The bytes of a train whose body was elsewhere now lie in one place, where its own began. */
void udp_send_unite(struct udp_send *send);

/* Drops UDP_SEGMENT: the bytes of `send` are one datagram now, or pieces. */
void udp_send_whole(struct udp_send *send);

/*
 * Sends the bytes of `send` at once, one datagram a segment, and takes from `send` those that the
 * kernel took: their number is returned.  What is left begins with the first that it did not take,
 * and errno says why.
 */
size_t udp_send_pieces(struct udp_send *send, struct udp_socket *s, size_t segment_len);

/* Takes the first datagram from `send` without sending it. */
void udp_send_skip(struct udp_send *send, size_t segment_len);

/* An all-zero address when the kernel's form is neither IPv4 nor IPv6. */
struct rdt_addr udp_addr_of_name(const union udp_name *name);
socklen_t udp_name_of_addr(union udp_name *name, const struct rdt_addr *addr, bool dual);

/* Reads the control data of a received message. */
void udp_read_control(struct udp_received *out, const struct udp_socket *s, struct msghdr *message);

enum udp_error { UDP_ERROR_NONE, UDP_ERROR_OTHER, UDP_ERROR_PORT };

/* Takes one entry from the error queue.  UDP_ERROR_PORT: the host of out->from has no socket there,
 * and out->bytes, which had room for out->len, holds the start of what was sent to it. */
enum udp_error udp_next_error(const struct udp_socket *s, struct rdt_arrival *out);

#endif
