/* SPDX-License-Identifier: MIT */
/*
 * http_load PORT REQUEST_FILE RATE SECONDS: repeats one HTTP request to a loopback port and prints
 * each response's status and latency in ms.  Latency counts from when the request was due, so a
 * stall is charged to every request that it delays.  RATE 0 keeps all connections busy.
 */
#define _GNU_SOURCE

#include <err.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { CONNECTIONS = 32, MESSAGE_MAX = 8192, GRACE_S = 30 };

static struct pollfd fds[CONNECTIONS];
static struct response {
    double due; /* 0: the connection is idle */
    size_t len;
    char text[MESSAGE_MAX];
} responses[CONNECTIONS];

static double now(void)
{
    struct timespec time;

    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + 1e-9 * (double)time.tv_nsec;
}

static void connect_all(const char *port)
{
    const struct sockaddr_in to = {.sin_family = AF_INET,
                                   .sin_port = htons((uint16_t)strtol(port, NULL, 10)),
                                   .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};

    for (size_t i = 0; i < CONNECTIONS; i++) {
        fds[i] = (struct pollfd){socket(AF_INET, SOCK_STREAM, 0), POLLIN, 0};
        if (connect(fds[i].fd, (const struct sockaddr *)&to, sizeof to) < 0)
            err(1, "connect");
    }
}

/* Returns 1 when the response is complete. */
static int receive(int fd, struct response *r)
{
    static const char field[] = "\nContent-Length:", blank[] = "\r\n\r\n";
    const ssize_t len = read(fd, r->text + r->len, MESSAGE_MAX - 1 - r->len);

    if (len <= 0)
        errx(1, "the server closed a connection");
    r->len += (size_t)len;
    r->text[r->len] = '\0';
    const char *end = strstr(r->text, blank), *length = strstr(r->text, field);
    if (!end || !length ||
        r->len <
            (size_t)(end - r->text) + strlen(blank) + strtoul(length + strlen(field), NULL, 10))
        return 0;
    printf("%.3s %.3f\n", r->text + strlen("HTTP/1.1 "), 1e3 * (now() - r->due));
    r->due = 0;
    r->len = 0;
    return 1;
}

int main(int argc, char **argv)
{
    FILE *file = argc == 5 ? fopen(argv[2], "rb") : NULL;
    char request[MESSAGE_MAX];
    int busy = 0;

    if (!file)
        errx(2, "usage: http_load PORT REQUEST_FILE RATE SECONDS");
    const size_t len = fread(request, 1, sizeof request, file);
    fclose(file);
    connect_all(argv[1]);
    double due = now();
    const double rate = strtod(argv[3], NULL), end = due + strtod(argv[4], NULL);
    while (due < end || busy > 0) {
        for (size_t i = 0; i < CONNECTIONS && due < end && due <= now(); i++) {
            if (responses[i].due > 0)
                continue;
            if (write(fds[i].fd, request, len) != (ssize_t)len)
                err(1, "write");
            responses[i].due = due;
            due = rate > 0 ? due + 1 / rate : now();
            busy++;
        }
        const double wait = busy < CONNECTIONS && due < end ? due - now() : 0.1;
        ppoll(fds, CONNECTIONS, &(struct timespec){0, wait > 0 ? (long)(wait * 1e9) : 0}, NULL);
        for (size_t i = 0; i < CONNECTIONS; i++)
            busy -= fds[i].revents ? receive(fds[i].fd, &responses[i]) : 0;
        if (now() > end + GRACE_S)
            errx(1, "the server does not keep up");
    }
    return 0;
}
