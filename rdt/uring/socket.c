/* SPDX-License-Identifier: MIT */
/*
 * Everything that is peculiar to a UDP socket on Linux: the two address families, control data and
 * segmentation offload.  A dual-stack socket takes IPv6 control data for both families (the kernel
 * maps IPv4 addresses), except for the TOS byte, which belongs to the family of the packet.
 *
 * DESIGN: the kernel charges for each control message, on either side, and for IPv6 on the way of
 * an IPv4 datagram.  So what is usual is the socket's and takes no message: the ECN bits that a
 * datagram mostly has, and the local address where the socket is bound to one.
 */
#include "socket.h"

#include <assert.h>
#include <errno.h>
#include <netinet/udp.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <linux/errqueue.h> /* needs time.h */
#include <linux/sock_diag.h>

/* Missing from glibc 2.28.  udp_open finds out whether the running kernel supports them. */
#ifndef UDP_SEGMENT
#define UDP_SEGMENT 103
#endif
#ifndef UDP_GRO
#define UDP_GRO 104
#endif

enum {
    ECN_MASK = 3,
    ECN_USUAL = 2,   /* ECT(0): what nearly all of a connection's datagrams carry */
    PIECES_MAX = 64, /* of one sendmmsg */
    ERROR_CONTROL_MAX = 256,
    BIND_TRIES = 50,
    BIND_WAIT_NS = 1000000,
};

/* ---------- addresses ---------- */

static bool is_unknown(const struct rdt_addr *addr)
{
    static const uint8_t zero[16];

    return memcmp(addr->ip, zero, sizeof zero) == 0;
}

static bool is_link_local(const uint8_t ip[16])
{
    return ip[0] == 0xfe && (ip[1] & 0xc0) == 0x80;
}

static bool is_any(const struct rdt_addr *addr)
{
    static const uint8_t zero[4];

    return is_unknown(addr) ||
           (rdt_addr_is_v4(addr) && memcmp(addr->ip + 12, zero, sizeof zero) == 0);
}

/* A datagram sent to a group came to an address that no answer can come from. */
static bool is_group(const struct rdt_addr *addr)
{
    if (rdt_addr_is_v4(addr))
        return addr->ip[12] >= 224;
    return addr->ip[0] == 0xff;
}

struct rdt_addr udp_addr_of_name(const union udp_name *name)
{
    struct rdt_addr addr = {.port = 0};

    if (name->any.sa_family == AF_INET) {
        uint8_t v4[4];

        memcpy(v4, &name->v4.sin_addr, sizeof v4);
        return rdt_addr_v4(v4[0], v4[1], v4[2], v4[3], ntohs(name->v4.sin_port));
    }
    if (name->any.sa_family == AF_INET6) {
        memcpy(addr.ip, &name->v6.sin6_addr, sizeof addr.ip);
        addr.scope_id = name->v6.sin6_scope_id;
        addr.port = ntohs(name->v6.sin6_port);
    }
    return addr;
}

socklen_t udp_name_of_addr(union udp_name *name, const struct rdt_addr *addr, bool dual)
{
    memset(name, 0, sizeof *name);
    if (dual || !rdt_addr_is_v4(addr)) { /* a socket of IPv4 says no to the latter */
        name->v6.sin6_family = AF_INET6;
        name->v6.sin6_port = htons(addr->port);
        name->v6.sin6_scope_id = addr->scope_id;
        memcpy(&name->v6.sin6_addr, addr->ip, sizeof addr->ip);
        return sizeof name->v6;
    }
    name->v4.sin_family = AF_INET;
    name->v4.sin_port = htons(addr->port);
    memcpy(&name->v4.sin_addr, addr->ip + 12, 4);
    return sizeof name->v4;
}

/* ---------- open ---------- */

static int set_option(int fd, int level, int option, int value)
{
    return setsockopt(fd, level, option, &value, sizeof value);
}

/* More than the system's limit where we may, the limit where we may not. */
static void ask_for_room(int fd, int forced, int plain, uint32_t bytes)
{
    int value = bytes > INT32_MAX / 2 ? INT32_MAX / 2 : (int)bytes;

    if (set_option(fd, SOL_SOCKET, forced, value) < 0)
        set_option(fd, SOL_SOCKET, plain, value);
}

static uint64_t granted(int fd, int option)
{
    int value = 0;
    socklen_t len = sizeof value;

    if (getsockopt(fd, SOL_SOCKET, option, &value, &len) < 0)
        return 0;
    return (uint64_t)value / 2; /* the kernel doubles it for its own needs */
}

/* Only what an answer cannot do without is an error: an old kernel may lack the rest. */
static int ask_for_local(const struct udp_socket *s)
{
    const int err = s->dual ? set_option(s->fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1)
                            : set_option(s->fd, IPPROTO_IP, IP_PKTINFO, 1);

    return err < 0 ? RDT_ESYS : 0;
}

static int set_options(struct udp_socket *s, const struct udp_socket_config *config)
{
    s->is_fixed = !is_any(&s->local) && !is_group(&s->local) && !is_link_local(s->local.ip);
    if (!s->is_fixed && ask_for_local(s))
        return RDT_ESYS;
    if (s->dual) {
        set_option(s->fd, IPPROTO_IPV6, IPV6_RECVTCLASS, 1);
        set_option(s->fd, IPPROTO_IPV6, IPV6_MTU_DISCOVER, IPV6_PMTUDISC_PROBE);
    }
    set_option(s->fd, IPPROTO_IP, IP_RECVTOS, 1);
    if (set_option(s->fd, IPPROTO_IP, IP_TOS, ECN_USUAL) == 0 &&
        (!s->dual || set_option(s->fd, IPPROTO_IPV6, IPV6_TCLASS, ECN_USUAL) == 0))
        s->ecn = ECN_USUAL;
    /* Nothing is fragmented: the core finds out what passes.  It does so by itself: what ICMP says
     * about a path may be forged, and PROBE does not look at it. */
    set_option(s->fd, IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_PROBE);
    ask_for_room(s->fd, SO_RCVBUFFORCE, SO_RCVBUF, config->socket_bytes);
    ask_for_room(s->fd, SO_SNDBUFFORCE, SO_SNDBUF, config->socket_bytes);
    s->asked_bytes = config->socket_bytes;
    s->receive_bytes = granted(s->fd, SO_RCVBUF);
    s->send_bytes = granted(s->fd, SO_SNDBUF);
    s->gro = config->gro && set_option(s->fd, SOL_UDP, UDP_GRO, 1) == 0;
    /* Setting "no segments" changes nothing and fails where the kernel knows no segments. */
    s->gso = config->gso && set_option(s->fd, SOL_UDP, UDP_SEGMENT, 0) == 0;
    s->segments_max = UDP_SEGMENTS_MAX;
    s->icmp_errors = config->icmp_errors;
    if (s->icmp_errors) {
        set_option(s->fd, IPPROTO_IP, IP_RECVERR, 1);
        if (s->dual)
            set_option(s->fd, IPPROTO_IPV6, IPV6_RECVERR, 1);
    }
    return 0;
}

/*
 * The port of a process that was killed stays taken until the kernel has let go of its io_uring,
 * some milliseconds after the process is gone.  Who starts it again need not know that.
 */
static int bind_patiently(int fd, const union udp_name *name, socklen_t len)
{
    const struct timespec wait = {.tv_nsec = BIND_WAIT_NS};

    for (int i = 1; i < BIND_TRIES; i++) {
        if (bind(fd, &name->any, len) == 0)
            return 0;
        if (errno != EADDRINUSE)
            return -1;
        nanosleep(&wait, NULL);
    }
    return bind(fd, &name->any, len);
}

static int bind_to(struct udp_socket *s, const struct udp_socket_config *config)
{
    /* The all-zero address is IPv6's, which a socket that fell back to IPv4 would refuse. */
    const bool fell_back = !s->dual && is_unknown(&config->bind);
    union udp_name name;

    s->local = fell_back ? rdt_addr_v4(0, 0, 0, 0, config->bind.port) : config->bind;
    socklen_t len = udp_name_of_addr(&name, &s->local, s->dual);

    if (config->is_unbound)
        return 0;
    if (config->reuse_port && set_option(s->fd, SOL_SOCKET, SO_REUSEPORT, 1) < 0)
        return RDT_ESYS;
    /* Unlike SO_BINDTODEVICE, this needs no privilege, and any interface may still receive. */
    if (!s->dual && config->bind.scope_id != 0 &&
        set_option(s->fd, IPPROTO_IP, IP_UNICAST_IF, (int)htonl(config->bind.scope_id)) < 0)
        return RDT_ESYS;
    if (bind_patiently(s->fd, &name, len) < 0)
        return RDT_ESYS;
    len = sizeof name;
    if (getsockname(s->fd, &name.any, &len) < 0)
        return RDT_ESYS;
    s->local = udp_addr_of_name(&name);
    return 0;
}

/* The family: IPv4 where the address says so, which is quicker; else both if there is IPv6. */
static int create(struct udp_socket *s, const struct rdt_addr *bind_addr)
{
    const int type = SOCK_DGRAM | SOCK_CLOEXEC;

    s->dual = !rdt_addr_is_v4(bind_addr);
    s->fd = s->dual ? socket(AF_INET6, type, 0) : -1;
    if (s->fd >= 0) {
        if (set_option(s->fd, IPPROTO_IPV6, IPV6_V6ONLY, 0) == 0)
            return 0;
        close(s->fd);
    }
    if (s->dual && !is_unknown(bind_addr))
        return RDT_ESYS;
    s->dual = false;
    s->fd = socket(AF_INET, type, 0);
    return s->fd < 0 ? RDT_ESYS : 0;
}

/* IPv6 may be compiled in and yet switched off: then binding to it fails. */
static bool can_retry_as_v4(const struct udp_socket *s, const struct rdt_addr *addr)
{
    return s->dual && (errno == EADDRNOTAVAIL || errno == EAFNOSUPPORT) && is_unknown(addr);
}

int udp_open(struct udp_socket *s, const struct udp_socket_config *config)
{
    int err;
    int saved;

    memset(s, 0, sizeof *s);
    err = create(s, &config->bind);
    if (err)
        return err;
    err = bind_to(s, config);
    if (err && can_retry_as_v4(s, &config->bind)) {
        close(s->fd);
        s->dual = false;
        s->fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        if (s->fd < 0)
            return RDT_ESYS;
        err = bind_to(s, config);
    }
    if (!err)
        err = set_options(s, config);
    if (!err)
        return 0;
    saved = errno;
    udp_close(s);
    errno = saved;
    return err;
}

uint32_t udp_drop_count(const struct udp_socket *s)
{
    uint32_t memory[SK_MEMINFO_VARS] = {0};
    socklen_t len = sizeof memory;

    if (getsockopt(s->fd, SOL_SOCKET, SO_MEMINFO, memory, &len) < 0)
        return 0;
    return memory[SK_MEMINFO_DROPS];
}

void udp_close(struct udp_socket *s)
{
    if (s->fd >= 0)
        close(s->fd);
    s->fd = -1;
}

/* ---------- send ---------- */

/* A writer of control messages into the fixed room of a udp_send. */
static void add_control(struct msghdr *header, int level, int type, const void *data, size_t len)
{
    struct cmsghdr *c =
        (struct cmsghdr *)(void *)((uint8_t *)header->msg_control + header->msg_controllen);

    assert(header->msg_controllen + CMSG_SPACE(len) <= UDP_CONTROL_MAX);
    memset(c, 0, CMSG_SPACE(len));
    c->cmsg_level = level;
    c->cmsg_type = type;
    c->cmsg_len = CMSG_LEN(len);
    memcpy(CMSG_DATA(c), data, len);
    header->msg_controllen += CMSG_SPACE(len);
}

static void add_source(struct msghdr *header, const struct rdt_addr *local, bool dual)
{
    if (dual) {
        struct in6_pktinfo info = {.ipi6_ifindex = 0};

        memcpy(&info.ipi6_addr, local->ip, sizeof local->ip);
        if (is_link_local(local->ip))
            info.ipi6_ifindex = local->scope_id;
        add_control(header, IPPROTO_IPV6, IPV6_PKTINFO, &info, sizeof info);
    } else {
        struct in_pktinfo info = {.ipi_ifindex = 0};

        memcpy(&info.ipi_spec_dst, local->ip + 12, 4);
        add_control(header, IPPROTO_IP, IP_PKTINFO, &info, sizeof info);
    }
}

static void set_parts(struct udp_send *send, const struct rdt_train *train)
{
    uint8_t *own = send->bytes.iov_base;

    send->bytes.iov_len = train->len - train->body_len;
    send->parts[0] = (struct iovec){.iov_base = own, .iov_len = train->body_at};
    send->parts[1] = (struct iovec){.iov_len = train->body_len};
    memcpy(&send->parts[1].iov_base, &train->body, sizeof train->body); /* sendmsg only reads it */
    send->parts[2] = (struct iovec){.iov_base = own + train->body_at,
                                    .iov_len = send->bytes.iov_len - train->body_at};
    send->header.msg_iov = send->parts;
    send->header.msg_iovlen = send->parts[2].iov_len > 0 ? 3 : 2;
}

void udp_send_unite(struct udp_send *send)
{
    const struct iovec *body = &send->parts[1];
    const struct iovec *behind = &send->parts[2];
    uint8_t *at = (uint8_t *)send->parts[0].iov_base + send->parts[0].iov_len;

    memmove(at + body->iov_len, at, behind->iov_len);
    memcpy(at, body->iov_base, body->iov_len);
    send->bytes.iov_len += body->iov_len;
    send->header.msg_iov = &send->bytes;
    send->header.msg_iovlen = 1;
}

void udp_send_init(struct udp_send *send, const struct udp_socket *s, const struct rdt_train *train,
                   void *bytes)
{
    struct msghdr *h = &send->header;

    memset(h, 0, sizeof *h);
    send->bytes = (struct iovec){.iov_base = bytes, .iov_len = train->len};
    h->msg_name = &send->to;
    h->msg_namelen = udp_name_of_addr(&send->to, &train->to, s->dual);
    h->msg_iov = &send->bytes;
    h->msg_iovlen = 1;
    if (train->body)
        set_parts(send, train);
    h->msg_control = send->control;
    if (!s->is_fixed && !is_unknown(&train->local))
        add_source(h, &train->local, s->dual);
    if ((train->ecn & ECN_MASK) != s->ecn) {
        int tos = train->ecn & ECN_MASK;

        if (rdt_addr_is_v4(&train->to))
            add_control(h, IPPROTO_IP, IP_TOS, &tos, sizeof tos);
        else
            add_control(h, IPPROTO_IPV6, IPV6_TCLASS, &tos, sizeof tos);
    }
    /* Last, so that udp_send_whole can cut it off. */
    if (train->len > train->segment_len && s->gso) {
        uint16_t segment = (uint16_t)train->segment_len;

        add_control(h, SOL_UDP, UDP_SEGMENT, &segment, sizeof segment);
    }
    if (h->msg_controllen == 0)
        h->msg_control = NULL;
}

void udp_send_whole(struct udp_send *send)
{
    struct msghdr *header = &send->header;
    const size_t space = CMSG_SPACE(sizeof(uint16_t));
    const struct cmsghdr *last;

    if (header->msg_controllen < space)
        return;
    last = (const struct cmsghdr *)(const void *)((const uint8_t *)header->msg_control +
                                                  header->msg_controllen - space);
    if (last->cmsg_level != SOL_UDP || last->cmsg_type != UDP_SEGMENT ||
        last->cmsg_len != CMSG_LEN(sizeof(uint16_t)))
        return;
    header->msg_controllen -= space;
    if (header->msg_controllen == 0)
        header->msg_control = NULL;
}

void udp_send_skip(struct udp_send *send, size_t segment_len)
{
    const size_t len = send->bytes.iov_len < segment_len ? send->bytes.iov_len : segment_len;

    send->bytes.iov_base = (uint8_t *)send->bytes.iov_base + len;
    send->bytes.iov_len -= len;
}

/* The first datagrams of `send`, as one batch. */
static int send_batch(const struct udp_send *send, const struct udp_socket *s, size_t segment_len)
{
    struct udp_send rest = {.bytes = send->bytes};
    struct mmsghdr batch[PIECES_MAX];
    struct iovec piece[PIECES_MAX];
    unsigned count = 0;

    for (; count < PIECES_MAX && rest.bytes.iov_len > 0; count++) {
        piece[count] = rest.bytes;
        udp_send_skip(&rest, segment_len);
        piece[count].iov_len -= rest.bytes.iov_len;
        batch[count].msg_hdr = send->header;
        batch[count].msg_hdr.msg_iov = &piece[count];
    }
    return sendmmsg(s->fd, batch, count, MSG_DONTWAIT);
}

size_t udp_send_pieces(struct udp_send *send, struct udp_socket *s, size_t segment_len)
{
    size_t sent = 0;

    assert(segment_len > 0);
    while (send->bytes.iov_len > 0) {
        int taken = send_batch(send, s, segment_len);

        if (taken <= 0) /* after a short batch the next one says why */
            break;
        sent += (size_t)taken;
        for (int i = 0; i < taken; i++)
            udp_send_skip(send, segment_len);
        if (send->bytes.iov_len > 0) /* sendmmsg may have swallowed an error */
            s->has_errors = s->icmp_errors;
    }
    return sent;
}

/* ---------- receive ---------- */

static void read_v6(struct udp_received *out, const struct cmsghdr *c)
{
    if (c->cmsg_type == IPV6_PKTINFO && c->cmsg_len >= CMSG_LEN(sizeof(struct in6_pktinfo))) {
        struct in6_pktinfo info;

        memcpy(&info, CMSG_DATA(c), sizeof info);
        memcpy(out->local.ip, &info.ipi6_addr, sizeof out->local.ip);
        if (is_link_local(out->local.ip))
            out->local.scope_id = (uint32_t)info.ipi6_ifindex;
    } else if (c->cmsg_type == IPV6_TCLASS && c->cmsg_len >= CMSG_LEN(sizeof(int))) {
        int value;

        memcpy(&value, CMSG_DATA(c), sizeof value);
        out->ecn = (uint8_t)(value & ECN_MASK);
    }
}

static void read_v4(struct udp_received *out, const struct cmsghdr *c)
{
    if (c->cmsg_type == IP_PKTINFO && c->cmsg_len >= CMSG_LEN(sizeof(struct in_pktinfo))) {
        struct in_pktinfo info;
        uint8_t ip[4];

        memcpy(&info, CMSG_DATA(c), sizeof info);
        memcpy(ip, &info.ipi_addr, sizeof ip);
        out->local = rdt_addr_v4(ip[0], ip[1], ip[2], ip[3], 0);
    } else if (c->cmsg_type == IP_TOS && c->cmsg_len >= CMSG_LEN(1)) {
        out->ecn = *CMSG_DATA(c) & ECN_MASK;
    }
}

void udp_read_control(struct udp_received *out, const struct udp_socket *s, struct msghdr *message)
{
    memset(out, 0, sizeof *out);
    for (struct cmsghdr *c = CMSG_FIRSTHDR(message); c; c = CMSG_NXTHDR(message, c)) {
        if (c->cmsg_level == IPPROTO_IPV6) {
            read_v6(out, c);
        } else if (c->cmsg_level == IPPROTO_IP) {
            read_v4(out, c);
        } else if (c->cmsg_level == SOL_UDP && c->cmsg_type == UDP_GRO &&
                   c->cmsg_len >= CMSG_LEN(sizeof(int))) {
            int segment;

            memcpy(&segment, CMSG_DATA(c), sizeof segment);
            out->segment_len = segment > 0 ? (size_t)segment : 0;
        }
    }
    if (s->is_fixed)
        out->local = s->local;
    if (is_group(&out->local))
        memset(&out->local, 0, sizeof out->local);
    if (!is_unknown(&out->local))
        out->local.port = s->local.port;
}

/* ---------- errors ---------- */

/* A firewall on the way can send the same error, but from an address of its own. */
static bool is_closed_port(const struct cmsghdr *c, const struct rdt_addr *to)
{
    const bool is_error = (c->cmsg_level == IPPROTO_IP && c->cmsg_type == IP_RECVERR) ||
                          (c->cmsg_level == IPPROTO_IPV6 && c->cmsg_type == IPV6_RECVERR);
    struct sock_extended_err error;
    union udp_name name = {.v6 = {.sin6_family = AF_UNSPEC}};
    struct rdt_addr sender;
    size_t name_len;

    if (!is_error || c->cmsg_len < CMSG_LEN(sizeof error))
        return false;
    name_len = c->cmsg_len - CMSG_LEN(sizeof error);
    memcpy(&error, CMSG_DATA(c), sizeof error);
    memcpy(&name, CMSG_DATA(c) + sizeof error, name_len < sizeof name ? name_len : sizeof name);
    sender = udp_addr_of_name(&name);
    return error.ee_errno == ECONNREFUSED && memcmp(sender.ip, to->ip, sizeof to->ip) == 0;
}

enum udp_error udp_next_error(const struct udp_socket *s, struct rdt_arrival *out)
{
    alignas(struct cmsghdr) uint8_t control[ERROR_CONTROL_MAX];
    union udp_name to = {.v6 = {.sin6_family = AF_UNSPEC}};
    struct iovec quoted = {.iov_base = out->bytes, .iov_len = out->len};
    struct msghdr message = {.msg_name = &to,
                             .msg_namelen = sizeof to,
                             .msg_iov = &quoted,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    const ssize_t len = recvmsg(s->fd, &message, MSG_ERRQUEUE | MSG_DONTWAIT);

    if (len < 0)
        return UDP_ERROR_NONE;
    out->from = udp_addr_of_name(&to);
    out->len = (size_t)len;
    for (struct cmsghdr *c = CMSG_FIRSTHDR(&message); c; c = CMSG_NXTHDR(&message, c))
        if (is_closed_port(c, &out->from))
            return UDP_ERROR_PORT;
    return UDP_ERROR_OTHER;
}
