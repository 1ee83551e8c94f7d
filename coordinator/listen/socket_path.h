/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_LISTEN_SOCKET_PATH_H
#define COORDINATOR_LISTEN_SOCKET_PATH_H

/*
 * Unix sockets of type SOCK_SEQPACKET at a path.  SMB and FAT cannot hold a socket, so there the
 * path can be a stand-in: a regular file with the random name of an abstract socket.  Such a socket
 * has no mode, so both ends check the other's user instead.  An int result is 0, or -1 with errno.
 */

#include <stdbool.h>
#include <sys/un.h>

/* Only this user may connect.  It replaces what a dead listener has left. */
int socket_path_bind(int fd, const struct sockaddr_un *name, bool allows_stand_in);

/* May this accepted connection be served? */
bool socket_path_admits(int fd);

int socket_path_connect(int fd, const struct sockaddr_un *name);

#endif
