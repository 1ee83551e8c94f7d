/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE
#include <cluster/runtime/shared_memory.h>

#include <assert.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    BACKLOG = 8,
    DESCRIPTORS_MAX = 2,
    SEALS = F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL /* shrinking would cause SIGBUS */
};

/* What one side sends on the local socket: the secret, and descriptors. */
struct parcel {
    struct msghdr message;
    struct iovec part;
    uint8_t secret[NEIGHBOUR_TOKEN_LEN];
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(DESCRIPTORS_MAX * sizeof(int))];
};

static void close_descriptor(int *fd)
{
    if (*fd >= 0)
        close(*fd);
    *fd = -1;
}

/* ---------- the local socket ---------- */

/* Each neighbour keeps a descriptor open.  The upper half of them is left to the program. */
static bool open_socket(struct attachment *attachment)
{
    struct rlimit limit;

    attachment->socket = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    return attachment->socket >= 0 && getrlimit(RLIMIT_NOFILE, &limit) == 0 &&
           (rlim_t)attachment->socket <= limit.rlim_cur / 2;
}

/* Returns the length of the address. */
static socklen_t address_of(const struct attachment *attachment, struct sockaddr_un *out)
{
    char hex[2 * NEIGHBOUR_TOKEN_LEN + 1];

    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    for (size_t i = 0; i < NEIGHBOUR_TOKEN_LEN; i++)
        snprintf(hex + 2 * i, 3, "%02x", attachment->name[i]);
    const int len = snprintf(out->sun_path + 1, sizeof out->sun_path - 1, "gradwire-%s", hex);

    return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len);
}

static bool is_of_this_user(int socket)
{
    struct ucred peer;
    socklen_t len = sizeof peer;

    return getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &len) == 0 && peer.uid == geteuid();
}

static void parcel_init(struct parcel *parcel, size_t count)
{
    *parcel = (struct parcel){.part = {parcel->secret, sizeof parcel->secret},
                              .message = {.msg_iov = &parcel->part,
                                          .msg_iovlen = 1,
                                          .msg_control = parcel->control,
                                          .msg_controllen = CMSG_SPACE(count * sizeof(int))}};
}

static bool send_descriptors(const struct attachment *attachment, int socket, const int *fds,
                             size_t count)
{
    struct parcel parcel;

    parcel_init(&parcel, count);
    struct cmsghdr *rights = CMSG_FIRSTHDR(&parcel.message);

    assert(rights);
    memcpy(parcel.secret, attachment->secret, sizeof parcel.secret);
    rights->cmsg_level = SOL_SOCKET;
    rights->cmsg_type = SCM_RIGHTS;
    rights->cmsg_len = CMSG_LEN(count * sizeof *fds);
    memcpy(CMSG_DATA(rights), fds, count * sizeof *fds);
    return sendmsg(socket, &parcel.message, MSG_NOSIGNAL) == sizeof parcel.secret;
}

/* false: the secret or the number of descriptors is wrong, and none is kept. */
static bool receive_descriptors(const struct attachment *attachment, int socket,
                                int fds[DESCRIPTORS_MAX], size_t count)
{
    struct parcel parcel;

    parcel_init(&parcel, DESCRIPTORS_MAX);
    const ssize_t len = recvmsg(socket, &parcel.message, MSG_CMSG_CLOEXEC);
    const struct cmsghdr *rights = len < 0 ? NULL : CMSG_FIRSTHDR(&parcel.message);

    if (!rights || rights->cmsg_level != SOL_SOCKET || rights->cmsg_type != SCM_RIGHTS)
        return false;
    const size_t received_count = (rights->cmsg_len - CMSG_LEN(0)) / sizeof *fds;

    memcpy(fds, CMSG_DATA(rights), received_count * sizeof *fds);
    if (received_count == count && len == sizeof parcel.secret &&
        memcmp(parcel.secret, attachment->secret, sizeof parcel.secret) == 0)
        return true;
    for (size_t i = 0; i < received_count; i++)
        close_descriptor(&fds[i]);
    return false;
}

/* ---------- the memory ---------- */

/* Returns a descriptor, or -1.  Exceeding the limit on files would raise SIGXFSZ. */
static int create_memory(size_t len)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_FSIZE, &limit) < 0 || len > limit.rlim_cur)
        return -1;
    int fd = memfd_create("gradwire-queues", MFD_CLOEXEC | MFD_ALLOW_SEALING);

    if (fd >= 0 && (ftruncate(fd, (off_t)len) < 0 || fcntl(fd, F_ADD_SEALS, SEALS) < 0))
        close_descriptor(&fd);
    return fd;
}

/* A forked child, such as a data loader's worker, must not keep the memory alive. */
static bool map_memory(struct attachment *attachment, int fd)
{
    const int seals = fcntl(fd, F_GET_SEALS);
    struct stat status;

    if (seals < 0 || (seals & SEALS) != SEALS || fstat(fd, &status) < 0 ||
        (uint64_t)status.st_size != attachment->memory_len)
        return false;
    void *memory = mmap(NULL, attachment->memory_len, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);

    if (memory == MAP_FAILED)
        return false;
    attachment->memory = memory;
    return madvise(memory, attachment->memory_len, MADV_DONTFORK) == 0;
}

/* ---------- the steps ---------- */

static bool listen_for_neighbour(struct attachment *attachment)
{
    struct sockaddr_un address;

    if (getrandom(attachment->name, NEIGHBOUR_TOKEN_LEN, 0) != NEIGHBOUR_TOKEN_LEN ||
        getrandom(attachment->secret, NEIGHBOUR_TOKEN_LEN, 0) != NEIGHBOUR_TOKEN_LEN)
        return false;
    const socklen_t address_len = address_of(attachment, &address);

    return open_socket(attachment) &&
           bind(attachment->socket, (struct sockaddr *)&address, address_len) == 0 &&
           listen(attachment->socket, BACKLOG) == 0;
}

static bool connect_to_neighbour(struct attachment *attachment)
{
    struct sockaddr_un address;
    const socklen_t address_len = address_of(attachment, &address);

    if (!open_socket(attachment) ||
        connect(attachment->socket, (struct sockaddr *)&address, address_len) < 0 ||
        !is_of_this_user(attachment->socket))
        return false;
    int fds[] = {attachment->own_wake_fd, create_memory(attachment->memory_len)};
    const bool is_sent = fds[1] >= 0 && map_memory(attachment, fds[1]) &&
                         send_descriptors(attachment, attachment->socket, fds, 2);

    close_descriptor(&fds[1]);
    return is_sent;
}

/* Returns the neighbour's connection, or -1.  Any process may have connected before it. */
static int find_connection(const struct attachment *attachment, int fds[DESCRIPTORS_MAX])
{
    for (int i = 0; i <= BACKLOG; i++) {
        const int socket = accept4(attachment->socket, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

        if (socket < 0)
            break;
        if (is_of_this_user(socket) && receive_descriptors(attachment, socket, fds, 2))
            return socket;
        close(socket);
    }
    return -1;
}

static bool accept_neighbour(struct attachment *attachment)
{
    int fds[DESCRIPTORS_MAX] = {-1, -1};
    const int socket = find_connection(attachment, fds);

    close_descriptor(&attachment->socket);
    if (socket < 0)
        return false;
    attachment->peer_wake_fd = fds[0];
    const bool is_sent = map_memory(attachment, fds[1]) &&
                         send_descriptors(attachment, socket, &attachment->own_wake_fd, 1);

    close_descriptor(&fds[1]);
    close(socket);
    return is_sent;
}

static bool finish_connecting(struct attachment *attachment)
{
    int fds[DESCRIPTORS_MAX] = {-1, -1};
    const bool is_received = receive_descriptors(attachment, attachment->socket, fds, 1);

    attachment->peer_wake_fd = fds[0];
    close_descriptor(&attachment->socket);
    return is_received;
}

/* A write to an eventfd does not fail.  If the neighbour has died, it has no effect. */
static void wake_neighbour(const struct attachment *attachment)
{
    (void)eventfd_write(attachment->peer_wake_fd, 1);
}

static void close_attachment(struct attachment *attachment)
{
    if (attachment->memory)
        munmap(attachment->memory, attachment->memory_len);
    attachment->memory = NULL;
    close_descriptor(&attachment->socket);
    close_descriptor(&attachment->peer_wake_fd);
}

const struct attachment_system shared_memory_system = {.listen = listen_for_neighbour,
                                                       .connect = connect_to_neighbour,
                                                       .accept = accept_neighbour,
                                                       .finish = finish_connecting,
                                                       .wake = wake_neighbour,
                                                       .close = close_attachment};

bool shared_memory_parse(bool *is_allowed, const char *setting)
{
    *is_allowed = !setting || !setting[0] || strcmp(setting, "auto") == 0;
    return *is_allowed || strcmp(setting, "off") == 0;
}
