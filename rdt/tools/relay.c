/* SPDX-License-Identifier: MIT */
#include "relay.h"

#include "progress.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <termios.h>
#include <unistd.h>

struct relay {
    struct rdt_socket *socket;
    struct relay_config config;
    struct progress progress;
    uint64_t read_bytes; /* the input thread's until it is joined */
    bool reads_master;   /* standard input is the master of a pseudo-terminal */
    bool has_open_line;  /* the output so far does not end with a newline */
    atomic_int input_errno;
    atomic_int finished_directions;
};

/* The input thread may be blocked in read or using the socket, so it is not joined. */
static _Noreturn void fail(struct relay *r, const char *what, const char *why)
{
    if (r->config.shows_progress)
        progress_draw(&r->progress, true);
    fprintf(stderr, "rdt-cat: %s: %s\n", what, why);
    rdt_socket_abort(r->socket);
    poll(NULL, 0, 50); /* time for CLOSE to leave; without it the peer times out */
    _exit(1);
}

/* A shell may hand over non-blocking descriptors. */
static bool may_retry(int fd, short events)
{
    struct pollfd ready = {.fd = fd, .events = events};

    return errno == EINTR || (errno == EAGAIN && poll(&ready, 1, -1) > 0);
}

/* Any failure ends the connection, which the receiving thread reports. */
static bool send_message(struct relay *r, const void *bytes, size_t len)
{
    const int err = rdt_socket_send(r->socket, bytes, len, RDT_FOREVER);

    if (err == RDT_ENOMEM)
        r->input_errno = ENOMEM;
    if (err)
        rdt_socket_abort(r->socket);
    return !err;
}

static void finish_direction(struct relay *r)
{
    if (atomic_fetch_add(&r->finished_directions, 1) == 1)
        send_message(r, NULL, 0);
}

static void *send_input(void *arg)
{
    struct relay *r = arg;
    uint8_t buf[RELAY_MESSAGE_MAX];
    ssize_t len;

    do {
        len = r->config.no_input ? 0 : read(STDIN_FILENO, buf, sizeof buf);
        if (len < 0 && errno == EIO && r->reads_master)
            len = 0; /* the other side has closed the terminal */
        if (len >= 0) {
            if (!send_message(r, buf, (size_t)len))
                return NULL;
            r->read_bytes += (uint64_t)len;
        } else if (!may_retry(STDIN_FILENO, POLLIN)) {
            r->input_errno = errno;
            rdt_socket_abort(r->socket);
            return NULL;
        }
    } while (len != 0);
    finish_direction(r);
    return NULL;
}

static const char *describe_end(struct relay *r, int err)
{
    enum rdt_closed reason = RDT_CLOSED_LOCAL;

    if (err == RDT_ECLOSED)
        return "the peer closed the connection early";
    if (err == RDT_ELIMIT)
        return "the peer sent a message of more than 65536 bytes";
    rdt_socket_ended(r->socket, &reason);
    if (reason == RDT_CLOSED_DEAD)
        return "the peer stopped responding; to wait longer, raise --timeout on both sides";
    if (reason == RDT_CLOSED_RESET)
        return "connection reset: the peer has restarted, or its --timeout has passed";
    return rdt_last_error();
}

static size_t receive(struct relay *r, uint8_t *buf)
{
    struct rdt_stats stats = {.size = sizeof stats};
    size_t len = 0;
    int err;

    do {
        err = rdt_socket_receive(r->socket, buf, RELAY_MESSAGE_MAX, &len, PROGRESS_INTERVAL_NS);
        if (r->config.shows_progress && rdt_socket_last_stats(r->socket, &stats) == 0) {
            r->progress.sent_bytes = stats.payload_sent;
            progress_draw(&r->progress, false);
        }
    } while (err == RDT_ETIMEDOUT);
    if (r->input_errno)
        fail(r, "cannot read standard input", strerror(r->input_errno));
    if (err)
        fail(r, "transfer incomplete", describe_end(r, err));
    return len;
}

static void write_output(struct relay *r, const uint8_t *bytes, size_t len)
{
    for (size_t at = 0; at < len;) {
        const ssize_t n = write(STDOUT_FILENO, bytes + at, len - at);

        if (n >= 0)
            at += (size_t)n;
        else if (!may_retry(STDOUT_FILENO, POLLOUT))
            fail(r, "cannot write standard output", strerror(errno));
    }
    r->has_open_line = bytes[len - 1] != '\n';
    if (r->config.shows_progress && isatty(STDOUT_FILENO))
        r->config.shows_progress = false; /* it would overwrite the data */
}

static bool is_output_also_input(void)
{
    struct stat input, output;

    return fstat(STDIN_FILENO, &input) == 0 && fstat(STDOUT_FILENO, &output) == 0 &&
           input.st_dev == output.st_dev && input.st_ino == output.st_ino;
}

/* Only the master of a pseudo-terminal can end what the other side reads, by typing Ctrl-D.  In
 * the middle of a line, the first one merely passes that line on. */
static void end_terminal(struct relay *r)
{
    struct termios modes;

    if (tcgetattr(STDOUT_FILENO, &modes) < 0 || !(modes.c_lflag & ICANON))
        return;
    const uint8_t keys[] = {modes.c_cc[VEOF], modes.c_cc[VEOF]};

    write_output(r, keys, r->has_open_line ? 2 : 1);
}

/* An empty datagram reads as the end of a file, whereas a shutdown would not reach its reader. */
static void end_socket(struct relay *r, int type)
{
    while (type == SOCK_DGRAM ? send(STDOUT_FILENO, "", 0, 0) < 0
                              : shutdown(STDOUT_FILENO, SHUT_WR) < 0) {
        if (!may_retry(STDOUT_FILENO, POLLOUT))
            fail(r, "cannot write standard output", strerror(errno));
    }
}

/* The next program may be waiting for the end.  Closing does not show it while the same socket or
 * terminal is being read as standard input.  Any other is only closed, because later commands or
 * standard error may still write to it. */
static void end_output(struct relay *r)
{
    int type;
    socklen_t len = sizeof type;

    if (!r->config.no_input && is_output_also_input()) {
        if (getsockopt(STDOUT_FILENO, SOL_SOCKET, SO_TYPE, &type, &len) == 0)
            end_socket(r, type);
        else if (r->reads_master)
            end_terminal(r);
    }
    if (close(STDOUT_FILENO) < 0)
        fail(r, "cannot write standard output", strerror(errno));
}

void relay_run(struct rdt_socket *socket, const struct relay_config *config)
{
    struct relay r = {.socket = socket, .config = *config};
    uint8_t buf[RELAY_MESSAGE_MAX];
    char warning[200], name[64];
    pthread_t input;
    size_t len;
    int failure;

    r.reads_master = isatty(STDIN_FILENO) && ptsname_r(STDIN_FILENO, name, sizeof name) == 0;
    progress_start(&r.progress);
    failure = pthread_create(&input, NULL, send_input, &r);
    if (failure)
        fail(&r, "cannot start a thread", strerror(failure));
    while ((len = receive(&r, buf)) > 0) {
        write_output(&r, buf, len);
        r.progress.received_bytes += len;
    }
    end_output(&r);
    finish_direction(&r);
    if (receive(&r, buf) > 0)
        fail(&r, "transfer incomplete", "the peer sent data after its end marker");
    pthread_join(input, NULL);
    r.progress.sent_bytes = r.read_bytes;
    if (config->shows_progress)
        progress_draw(&r.progress, true);
    if (config->shows_warning && rdt_socket_warning(socket, warning, sizeof warning))
        fprintf(stderr, "rdt-cat: warning: %s\n", warning);
    rdt_socket_close(socket, RDT_FOREVER); /* the peer has confirmed the data already */
}
