/* SPDX-License-Identifier: MIT */
#include <coordinator/listen/socket_path.h>

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

static const char prefix[] = "gradwire-socket-";

enum { STAND_IN_LEN = sizeof prefix - 1 + 16 };

static bool read_stand_in(const char *path, struct sockaddr_un *abstract)
{
    const int fd = open(path, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
    char *name = abstract->sun_path + 1;

    if (fd < 0)
        return false;
    *abstract = (struct sockaddr_un){.sun_family = AF_UNIX};
    const ssize_t len = pread(fd, name, STAND_IN_LEN + 1, 0);
    close(fd);
    return len == STAND_IN_LEN && strncmp(name, prefix, strlen(prefix)) == 0;
}

static int bind_with_stand_in(int fd, const char *path)
{
    struct sockaddr_un abstract = {.sun_family = AF_UNIX};
    char *name = abstract.sun_path + 1;
    uint64_t id;

    if (getrandom(&id, sizeof id, 0) < 0)
        return -1;
    snprintf(name, STAND_IN_LEN + 1, "%s%016" PRIx64, prefix, id);
    if (bind(fd, (const struct sockaddr *)&abstract, sizeof abstract) < 0)
        return -1;
    const int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (file < 0)
        return -1;
    errno = ENOSPC; /* for a short write */
    const bool is_written = write(file, name, STAND_IN_LEN) == STAND_IN_LEN;
    if (close(file) == 0 && is_written)
        return 0;
    unlink(path);
    return -1;
}

static void remove_if_stale(const struct sockaddr_un *name)
{
    const int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    struct sockaddr_un abstract;
    struct stat info;

    if (fd < 0)
        return;
    const bool is_socket = lstat(name->sun_path, &info) == 0 &&
                           (S_ISSOCK(info.st_mode) ||
                            (S_ISREG(info.st_mode) && read_stand_in(name->sun_path, &abstract)));
    if (is_socket && socket_path_connect(fd, name) < 0 && errno == ECONNREFUSED)
        unlink(name->sun_path);
    close(fd);
}

/* Linux creates the file with the socket's mode, so it is never open to others. */
int socket_path_bind(int fd, const struct sockaddr_un *name, bool allows_stand_in)
{
    remove_if_stale(name);
    if (fchmod(fd, S_IRUSR | S_IWUSR) < 0)
        return -1;
    if (bind(fd, (const struct sockaddr *)name, sizeof *name) == 0)
        return 0;
    const bool is_unsupported = errno == EPERM || errno == EOPNOTSUPP || errno == ENOSYS;
    return is_unsupported && allows_stand_in ? bind_with_stand_in(fd, name->sun_path) : -1;
}

/* (uid_t)-1: unknown. */
static uid_t peer_user(int fd)
{
    struct ucred peer;
    socklen_t len = sizeof peer;

    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 ? peer.uid : (uid_t)-1;
}

bool socket_path_admits(int fd)
{
    struct sockaddr_un own = {.sun_family = AF_UNIX};
    socklen_t len = sizeof own;
    const bool has_mode = getsockname(fd, (struct sockaddr *)&own, &len) == 0 && own.sun_path[0];

    return has_mode || peer_user(fd) == geteuid() || peer_user(fd) == 0;
}

int socket_path_connect(int fd, const struct sockaddr_un *name)
{
    struct sockaddr_un abstract;

    if (!read_stand_in(name->sun_path, &abstract))
        return connect(fd, (const struct sockaddr *)name, sizeof *name);
    if (connect(fd, (const struct sockaddr *)&abstract, sizeof abstract) < 0)
        return -1;
    errno = EACCES;
    return geteuid() == 0 || peer_user(fd) == geteuid() ? 0 : -1;
}
