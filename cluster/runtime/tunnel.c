/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* SOCK_CLOEXEC */

#include <cluster/runtime/tunnel.h>

#include <cluster/runtime/interfaces.h>

#include <assert.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    RECORD_MAX = TUNNEL_HEADER + TUNNEL_DATAGRAM_MAX,
    BUFFER_LEN = 8 * RECORD_MAX,
    QUEUE_LEN = 4 << 20, /* of the socket; the kernel may grant less */
};

struct tunnel {
    int input_fd, output_fd, socket_fd;
    struct rdt_addr address;
    size_t input_len, text_len;
    size_t output_head, output_tail; /* the bytes between them wait for the stream */
    uint8_t input[BUFFER_LEN], output[BUFFER_LEN];
    char text[BUFFER_LEN];
};

union socket_name {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static struct rdt_addr without_wildcard(const struct rdt_addr *addr)
{
    return interfaces_is_wildcard(addr) ? rdt_addr_v4(127, 0, 0, 1, addr->port) : *addr;
}

/* Returns the length of the name. */
static socklen_t name_of(const struct rdt_addr *addr, union socket_name *out)
{
    if (rdt_addr_is_v4(addr)) {
        out->v4 = (struct sockaddr_in){.sin_family = AF_INET,
                                       .sin_port = htons(addr->port),
                                       .sin_addr.s_addr = interfaces_to_ipv4(addr)};
        return sizeof out->v4;
    }
    out->v6 = (struct sockaddr_in6){
        .sin6_family = AF_INET6, .sin6_port = htons(addr->port), .sin6_scope_id = addr->scope_id};
    memcpy(&out->v6.sin6_addr, addr->ip, sizeof addr->ip);
    return sizeof out->v6;
}

static bool open_socket(struct tunnel *tunnel)
{
    const int queue_len = QUEUE_LEN;
    union socket_name name;
    socklen_t len = name_of(&tunnel->address, &name);
    const int fd = socket(name.any.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);

    tunnel->socket_fd = fd;
    if (fd < 0 || bind(fd, &name.any, len) < 0 || getsockname(fd, &name.any, &len) < 0)
        return false;
    setsockopt(fd, SOL_SOCKET, SO_RCVBUF, &queue_len, sizeof queue_len);
    tunnel->address.port =
        ntohs(name.any.sa_family == AF_INET ? name.v4.sin_port : name.v6.sin6_port);
    return true;
}

struct tunnel *tunnel_open(int input_fd, int output_fd, const struct rdt_addr *source)
{
    struct tunnel *tunnel = calloc(1, sizeof *tunnel);

    if (!tunnel)
        return NULL;
    tunnel->input_fd = input_fd;
    tunnel->output_fd = output_fd;
    tunnel->address = without_wildcard(source);
    tunnel->address.port = 0;
    if (open_socket(tunnel))
        return tunnel;
    const int saved = errno;

    tunnel_close(tunnel);
    errno = saved;
    return NULL;
}

void tunnel_close(struct tunnel *tunnel)
{
    if (tunnel && tunnel->socket_fd >= 0)
        close(tunnel->socket_fd);
    free(tunnel);
}

struct rdt_addr tunnel_address(const struct tunnel *tunnel)
{
    return tunnel->address;
}

int tunnel_connect(const struct tunnel *tunnel, const struct rdt_addr *endpoint)
{
    const struct rdt_addr destination = without_wildcard(endpoint);
    union socket_name name;
    const socklen_t len = name_of(&destination, &name);

    return connect(tunnel->socket_fd, &name.any, len);
}

bool tunnel_has_output(const struct tunnel *tunnel)
{
    return tunnel->output_head < tunnel->output_tail;
}

void tunnel_prepare_poll(const struct tunnel *tunnel, struct pollfd polled[TUNNEL_POLLED])
{
    polled[0] = (struct pollfd){.fd = tunnel->input_fd, .events = POLLIN};
    if (tunnel_has_output(tunnel))
        polled[1] = (struct pollfd){.fd = tunnel->output_fd, .events = POLLOUT};
    else
        polled[1] = (struct pollfd){.fd = tunnel->socket_fd, .events = POLLIN};
}

static bool is_transient(int error)
{
    return error == EAGAIN || error == EINTR;
}

/* A datagram that cannot be sent is lost, as on any network. */
static enum tunnel_status deliver_input(struct tunnel *tunnel)
{
    assert(tunnel->input_len < RECORD_MAX);
    const ssize_t len =
        read(tunnel->input_fd, tunnel->input + tunnel->input_len, BUFFER_LEN - tunnel->input_len);

    if (len <= 0)
        return len < 0 && is_transient(errno) ? TUNNEL_OPEN : TUNNEL_ENDED;
    const uint8_t *record = tunnel->input;
    size_t left = tunnel->input_len + (size_t)len, datagram_len;
    enum tunnel_record status;

    for (;;) {
        status = tunnel_record_read(record, left, &datagram_len);
        if (status == TUNNEL_RECORD_COMPLETE) {
            send(tunnel->socket_fd, record + TUNNEL_HEADER, datagram_len, 0);
        } else if (status == TUNNEL_RECORD_TEXT) {
            memcpy(tunnel->text + tunnel->text_len, record + TUNNEL_HEADER, datagram_len);
            tunnel->text_len += datagram_len;
        } else {
            break;
        }
        record += TUNNEL_HEADER + datagram_len;
        left -= TUNNEL_HEADER + datagram_len;
    }
    memmove(tunnel->input, record, left);
    tunnel->input_len = left;
    return status == TUNNEL_RECORD_MALFORMED ? TUNNEL_MALFORMED : TUNNEL_OPEN;
}

/* Larger datagrams are probes of the path's limit, which the endpoint learns from their loss. */
static void collect_output(struct tunnel *tunnel)
{
    tunnel->output_head = tunnel->output_tail = 0;
    while (tunnel->output_tail + RECORD_MAX <= BUFFER_LEN) {
        uint8_t *record = tunnel->output + tunnel->output_tail;
        const ssize_t len =
            recv(tunnel->socket_fd, record + TUNNEL_HEADER, TUNNEL_DATAGRAM_MAX, MSG_TRUNC);

        if (len <= 0 || len > TUNNEL_DATAGRAM_MAX)
            return;
        tunnel_record_write_header(record, (size_t)len);
        tunnel->output_tail += TUNNEL_HEADER + (size_t)len;
    }
}

bool tunnel_collect_text(struct tunnel *tunnel, int fd)
{
    assert(!tunnel_has_output(tunnel));
    const ssize_t len = read(fd, tunnel->output + TUNNEL_HEADER, TUNNEL_DATAGRAM_MAX);

    if (len <= 0)
        return len < 0 && is_transient(errno);
    tunnel_record_write_text_header(tunnel->output, (size_t)len);
    tunnel->output_head = 0;
    tunnel->output_tail = TUNNEL_HEADER + (size_t)len;
    return true;
}

const char *tunnel_text(const struct tunnel *tunnel, size_t *len)
{
    *len = tunnel->text_len;
    return tunnel->text;
}

static enum tunnel_status write_output(struct tunnel *tunnel)
{
    const ssize_t len = write(tunnel->output_fd, tunnel->output + tunnel->output_head,
                              tunnel->output_tail - tunnel->output_head);

    if (len < 0)
        return is_transient(errno) ? TUNNEL_OPEN : TUNNEL_ENDED;
    tunnel->output_head += (size_t)len;
    return TUNNEL_OPEN;
}

enum tunnel_status tunnel_on_polled(struct tunnel *tunnel,
                                    const struct pollfd polled[TUNNEL_POLLED])
{
    tunnel->text_len = 0;
    const enum tunnel_status status = polled[0].revents ? deliver_input(tunnel) : TUNNEL_OPEN;

    if (status != TUNNEL_OPEN || !polled[1].revents)
        return status;
    if (!tunnel_has_output(tunnel))
        collect_output(tunnel);
    return tunnel_has_output(tunnel) ? write_output(tunnel) : TUNNEL_OPEN;
}
