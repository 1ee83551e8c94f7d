/* SPDX-License-Identifier: MIT */
#include <coordinator/listen/unix_listener.h>

#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/listen/socket_path.h>

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    ACCEPT_PAUSE_MS = 10, /* when descriptors have run out */
    PATH_CHECK_MS = 1000,
    WARNING_MAX = 320
};

struct connection {
    const struct unix_listener_config *config; /* NULL: unused */
    pthread_t thread;
    int fd;
    _Atomic bool running;
};

struct unix_listener {
    struct unix_listener_config config;
    struct sockaddr_un name;
    pthread_mutex_t mutex; /* held to replace the socket, and to begin draining */
    int fd;
    bool is_lost; /* the socket was removed, and could not be made again */
    pthread_t thread;
    _Atomic bool draining;
    struct connection connections[UNIX_CONNECTIONS_MAX];
};

static void *run_connection(void *arg)
{
    struct connection *connection = arg;

    connection->config->serve(connection->config->context, connection->fd);
    connection->running = false;
    shutdown(connection->fd, SHUT_RDWR);
    return NULL;
}

static void reap(struct connection *connection)
{
    if (!connection->config)
        return;
    pthread_join(connection->thread, NULL);
    close(connection->fd);
    connection->config = NULL;
}

static void refuse(const struct unix_listener *listener, int fd, bool is_full)
{
    if (listener->config.refuse)
        listener->config.refuse(fd, is_full);
    close(fd);
}

static void start_connection(struct unix_listener *listener, int fd)
{
    for (size_t i = 0; i < UNIX_CONNECTIONS_MAX; i++) {
        struct connection *connection = &listener->connections[i];

        if (connection->running)
            continue;
        reap(connection);
        *connection = (struct connection){.config = &listener->config, .fd = fd, .running = true};
        if (pthread_create(&connection->thread, NULL, run_connection, connection) != 0) {
            *connection = (struct connection){.config = NULL};
            refuse(listener, fd, false);
        }
        return;
    }
    refuse(listener, fd, true);
}

/* Returns the descriptor, or -1 with errno. */
static int listen_at_path(const struct unix_listener *listener)
{
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);

    if (fd < 0)
        return -1;
    const bool bound = socket_path_bind(fd, &listener->name, listener->config.allows_stand_in) == 0;
    if (bound && listen(fd, SOMAXCONN) == 0)
        return fd;
    const int err = errno;
    if (bound)
        unlink(listener->name.sun_path);
    close(fd);
    errno = err;
    return -1;
}

/* A user or a cleaner of old files may remove the socket.  Call it with the mutex. */
static void restore_path(struct unix_listener *listener)
{
    const char *path = listener->name.sun_path;
    char text[WARNING_MAX];

    if (listener->draining || access(path, F_OK) == 0 || errno != ENOENT)
        return;
    const int fd = listen_at_path(listener);
    const bool is_news = fd >= 0 || !listener->is_lost;

    listener->is_lost = fd < 0;
    if (listener->is_lost) {
        text_format(text, sizeof text,
                    "warning: the socket %s was removed and cannot be made again (%s), so no new "
                    "client can connect; the service keeps trying",
                    path, strerror(errno));
    } else {
        close(listener->fd);
        listener->fd = fd;
        text_format(text, sizeof text, "warning: the socket %s was removed, and exists again",
                    path);
    }
    if (is_news && listener->config.warn)
        listener->config.warn(text);
}

static void *accept_all(void *arg)
{
    struct unix_listener *listener = arg;

    while (!listener->draining) {
        if (poll(&(struct pollfd){.fd = listener->fd, .events = POLLIN}, 1, PATH_CHECK_MS) <= 0) {
            pthread_mutex_lock(&listener->mutex);
            restore_path(listener);
            pthread_mutex_unlock(&listener->mutex);
            continue;
        }
        const int fd = accept4(listener->fd, NULL, NULL, SOCK_CLOEXEC);

        if (fd < 0) {
            poll(NULL, 0, ACCEPT_PAUSE_MS);
        } else if (!socket_path_admits(fd)) {
            close(fd);
        } else {
            start_connection(listener, fd);
        }
    }
    return NULL;
}

/* Returns 0 or an errno. */
static int start(struct unix_listener *listener)
{
    listener->fd = listen_at_path(listener);
    if (listener->fd < 0)
        return errno;
    listener->mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    const int err = pthread_create(&listener->thread, NULL, accept_all, listener);

    if (err != 0) {
        unlink(listener->name.sun_path);
        close(listener->fd);
    }
    return err;
}

int unix_listener_open(struct unix_listener **out, const struct unix_listener_config *config,
                       char *why, size_t cap)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    const size_t len = strlen(config->path);
    int err = ENOMEM;

    if (len == 0 || len >= sizeof name.sun_path) {
        text_format(why, cap, "the socket's path has %zu bytes (allowed: 1 to %zu)", len,
                    sizeof name.sun_path - 1);
        return EXIT_USAGE;
    }
    memcpy(name.sun_path, config->path, len + 1);
    struct unix_listener *listener = calloc(1, sizeof *listener);
    if (listener) {
        listener->config = *config;
        listener->name = name;
        err = start(listener);
    }
    if (err == 0) {
        *out = listener;
        return 0;
    }
    text_format(why, cap, "cannot listen at %s: %s", config->path,
                err == EADDRINUSE ? "another server or a file is there" : strerror(err));
    free(listener);
    return EXIT_NOT_STARTED;
}

struct unix_listener *unix_listener_adopt(const struct unix_listener_config *config, int fd)
{
    struct unix_listener *listener = calloc(1, sizeof *listener);
    const int copy = listener ? fcntl(fd, F_DUPFD_CLOEXEC, 0) : -1;

    if (copy < 0) {
        free(listener);
        return NULL;
    }
    listener->config = *config;
    listener->draining = true; /* it accepts no others */
    start_connection(listener, copy);
    return listener;
}

bool unix_listener_drain(struct unix_listener *listener)
{
    bool idle = true;

    if (!listener->draining) {
        pthread_mutex_lock(&listener->mutex);
        listener->draining = true;
        pthread_mutex_unlock(&listener->mutex);
        unlink(listener->name.sun_path);
        shutdown(listener->fd, SHUT_RDWR);
        pthread_join(listener->thread, NULL);
        close(listener->fd);
    }
    for (size_t i = 0; i < UNIX_CONNECTIONS_MAX; i++) {
        if (!listener->connections[i].running)
            continue;
        shutdown(listener->connections[i].fd, SHUT_RD);
        idle = false;
    }
    return idle;
}

void unix_listener_close(struct unix_listener *listener)
{
    if (!listener)
        return;
    unix_listener_drain(listener);
    for (size_t i = 0; i < UNIX_CONNECTIONS_MAX; i++)
        reap(&listener->connections[i]);
    free(listener);
}
