/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LISTEN_UNIX_LISTENER_H
#define COORDINATOR_LISTEN_UNIX_LISTENER_H

/* A Unix socket of type SOCK_SEQPACKET with mode 0600, and a thread for each connection.  If its
 * file is removed, the listener makes it again as soon as the directory exists. */

#include <stdbool.h>
#include <stddef.h>

enum { UNIX_CONNECTIONS_MAX = 64 };

struct unix_listener;

/* The listener closes `fd` when a callback returns. */
struct unix_listener_config {
    const char *path;                     /* copied; a socket without a listener is replaced */
    void (*serve)(void *context, int fd); /* must return after reading end of file */
    /* All connections are taken, or else no thread started.  May be NULL, and must not block. */
    void (*refuse)(int fd, bool is_full);
    void *context;
    bool allows_stand_in; /* the clients use socket_path_connect */
    /* Gets one line when a removed socket was made again, or could not be.  May be NULL. */
    void (*warn)(const char *text);
};

/* 0, or an exit code with one line in `why`. */
int unix_listener_open(struct unix_listener **out, const struct unix_listener_config *config,
                       char *why, size_t cap);

/* Serves a copy of one connected socket, and ignores the path.  NULL, with errno, on failure. */
struct unix_listener *unix_listener_adopt(const struct unix_listener_config *config, int fd);

/* Removes the socket, and ends each connection's input after the messages already sent.  Returns
 * whether all connections have ended. */
bool unix_listener_drain(struct unix_listener *listener);

/* Waits for the connections' threads.  Accepts NULL. */
void unix_listener_close(struct unix_listener *listener);

#endif
