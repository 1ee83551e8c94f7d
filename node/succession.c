/* SPDX-License-Identifier: MIT */
#include <node/succession.h>

#include <cluster/proto/body.h>
#include <cluster/proto/token.h>
#include <cluster/util/text.h>

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    DIGEST_LEN = 16,
    BACKLOG = 16,
    LOOKS_PER_S = 20,
    KILL_WAIT_S = 10, /* a large process takes a while to free its memory */
};

static struct sockaddr_un socket_name(const uint8_t key[RDT_KEY_BYTES], const char *name)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    char *text = address.sun_path + 1; /* the leading zero makes it abstract */
    const size_t cap = sizeof address.sun_path - 1;
    char purpose[sizeof "succession of " + BODY_NAME_MAX];
    uint8_t digest[RDT_KEY_BYTES];

    text_format(purpose, sizeof purpose, "succession of %s", name);
    token_reset_key(key, purpose, digest);
    text_format(text, cap, "gradwire-node-");
    for (size_t i = 0; i < DIGEST_LEN; i++)
        text_append(text, cap, "%02x", digest[i]);
    return address;
}

static int open_socket(void)
{
    return socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

static bool is_own_user(int fd, struct ucred *peer)
{
    socklen_t len = sizeof *peer;

    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, peer, &len) == 0 && peer->uid == geteuid();
}

/* Returns whether a process of this user has the name and was asked to stop. */
static bool ask_to_stop(const struct sockaddr_un *address, struct ucred *holder)
{
    const int fd = open_socket();

    if (fd < 0)
        return false;
    const bool is_asked = connect(fd, (const struct sockaddr *)address, sizeof *address) == 0 &&
                          is_own_user(fd, holder);

    close(fd);
    return is_asked;
}

static bool bind_within(int fd, const struct sockaddr_un *address, unsigned wait_s)
{
    for (unsigned looks = 0; bind(fd, (const struct sockaddr *)address, sizeof *address) < 0;
         looks++) {
        if (errno != EADDRINUSE || looks == wait_s * LOOKS_PER_S)
            return false;
        poll(NULL, 0, 1000 / LOOKS_PER_S);
    }
    return true;
}

static bool take_name(int fd, const struct sockaddr_un *address, unsigned stop_wait_s)
{
    struct ucred holder;

    if (bind_within(fd, address, ask_to_stop(address, &holder) ? stop_wait_s : 0))
        return true;
    /* A process in a different PID namespace has the ID 0. */
    const bool is_killed =
        ask_to_stop(address, &holder) && holder.pid > 0 && kill(holder.pid, SIGKILL) == 0;

    return bind_within(fd, address, is_killed ? KILL_WAIT_S : 0);
}

int succession_begin(const uint8_t key[RDT_KEY_BYTES], const char *name, unsigned stop_wait_s)
{
    const struct sockaddr_un address = socket_name(key, name);
    const int fd = open_socket();

    if (fd < 0 || (take_name(fd, &address, stop_wait_s) && listen(fd, BACKLOG) == 0))
        return fd;
    close(fd);
    return -1;
}

bool succession_is_requested(int fd)
{
    const int caller = accept4(fd, NULL, NULL, SOCK_CLOEXEC);
    struct ucred peer;

    if (caller < 0)
        return false;
    const bool is_successor = is_own_user(caller, &peer);

    close(caller);
    return is_successor;
}
