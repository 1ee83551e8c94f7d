/* SPDX-License-Identifier: MIT */
#include "stdio_bridge.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    BUFFER_BYTES = 64 << 10,
    CLOSED_OUTPUT_MS = 60000, /* as long as Linux remembers a closed TCP socket */
};

enum copy_end { COPY_COMPLETE, COPY_READ_FAILED, COPY_WRITE_FAILED };

static int bridge_fd;
static pthread_t output_thread;
static enum copy_end output_end;

/* The parent process may have made the descriptor non-blocking. */
static bool may_retry(struct pollfd wanted)
{
    if (errno == EAGAIN)
        return poll(&wanted, 1, -1) >= 0 || errno == EINTR;
    return errno == EINTR;
}

static enum copy_end copy(int from_fd, int to_fd)
{
    char bytes[BUFFER_BYTES];
    ssize_t len;

    while ((len = read(from_fd, bytes, sizeof bytes)) != 0) {
        if (len < 0 && !may_retry((struct pollfd){.fd = from_fd, .events = POLLIN}))
            return COPY_READ_FAILED;
        for (ssize_t at = 0; at < len;) {
            const ssize_t written = write(to_fd, bytes + at, (size_t)(len - at));

            if (written >= 0)
                at += written;
            else if (!may_retry((struct pollfd){.fd = to_fd, .events = POLLOUT}))
                return COPY_WRITE_FAILED;
        }
    }
    return COPY_COMPLETE;
}

/* A write would show that the reader is gone, but the target may stay silent for ever. */
static void hang_up_after_reader(void)
{
    struct pollfd output = {.fd = STDOUT_FILENO};

    if (poll(&output, 1, -1) > 0 && poll(NULL, 0, CLOSED_OUTPUT_MS) == 0)
        shutdown(bridge_fd, SHUT_RD);
}

static void *copy_input(void *unused)
{
    if (copy(STDIN_FILENO, bridge_fd) == COPY_READ_FAILED) {
        fprintf(stderr, "rdt-cat: cannot read standard input: %s\n", strerror(errno));
        _exit(EXIT_FAILURE);
    }
    shutdown(bridge_fd, SHUT_WR);
    hang_up_after_reader();
    return unused;
}

/* Further data resets the stream.  The tunnel would not try to write any to a full socket. */
static void refuse_data(void)
{
    char bytes[BUFFER_BYTES];

    shutdown(bridge_fd, SHUT_RD);
    while (read(bridge_fd, bytes, sizeof bytes) > 0)
        continue;
}

static void *copy_output(void *unused)
{
    output_end = copy(bridge_fd, STDOUT_FILENO);
    if (output_end == COPY_WRITE_FAILED) {
        fprintf(stderr, "rdt-cat: cannot write standard output: %s\n", strerror(errno));
        refuse_data();
    }
    shutdown(STDOUT_FILENO, SHUT_WR); /* it may be the same socket as standard input */
    close(STDOUT_FILENO);
    return unused;
}

int stdio_bridge_open(void)
{
    pthread_t input_thread;
    int ends[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
        return -1;
    bridge_fd = ends[1];
    int err = fcntl(ends[0], F_SETFL, O_NONBLOCK) < 0 ? errno : 0;

    if (!err)
        err = pthread_create(&output_thread, NULL, copy_output, NULL);
    if (!err)
        err = pthread_create(&input_thread, NULL, copy_input, NULL);
    if (err) {
        close(ends[0]);
        errno = err;
        return -1;
    }
    pthread_detach(input_thread);
    return ends[0];
}

bool stdio_bridge_finish(void)
{
    return pthread_join(output_thread, NULL) == 0 && output_end == COPY_COMPLETE;
}
