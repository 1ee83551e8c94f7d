/* SPDX-License-Identifier: MIT */
#include "addresses.h"

#include "log.h"

#include <errno.h>
#include <pthread.h>
#include <rdt/uring.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { WHY_MAX = 400 };

/* The thread owns it, and shares no memory with the tunnel, which may close first. */
struct question {
    char name[ADDRESSES_NAME_MAX];
    int fd;
};

struct answer {
    struct rdt_addr list[ADDRESSES_MAX];
    int count; /* or an error */
    char why[WHY_MAX];
};

int addresses_open(struct addresses *a, const char *name, char *why, size_t why_cap)
{
    const int count = rdt_resolve(a->list, ADDRESSES_MAX, name, why, why_cap);

    if (count < 0)
        return count;
    snprintf(a->name, sizeof a->name, "%s", name);
    a->count = (size_t)count;
    a->is_pending = false;
    return 0;
}

void addresses_close(struct addresses *a)
{
    if (a->is_pending)
        close(a->answer_fd);
    a->is_pending = false;
}

static void *look_up(void *argument)
{
    struct question *question = argument;
    struct answer answer = {.count = 0};

    answer.count =
        rdt_resolve(answer.list, ADDRESSES_MAX, question->name, answer.why, sizeof answer.why);
    send(question->fd, &answer, sizeof answer, MSG_NOSIGNAL);
    close(question->fd);
    free(question);
    return NULL;
}

/* The thread takes `fd`, unless the result is false. */
static bool start_thread(const struct addresses *a, int fd)
{
    struct question *question = malloc(sizeof *question);
    pthread_t thread;

    if (!question)
        return false;
    memcpy(question->name, a->name, sizeof question->name);
    question->fd = fd;
    if (pthread_create(&thread, NULL, look_up, question)) {
        free(question);
        return false;
    }
    pthread_detach(thread);
    return true;
}

void addresses_refresh(struct addresses *a, int epoll_fd)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLET, .data.ptr = NULL};
    struct rdt_addr literal;
    int ends[2];

    if (a->is_pending || rdt_addr_parse(&literal, a->name) == 0 ||
        socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0)
        return;
    a->answer_fd = ends[0];
    a->is_pending =
        epoll_ctl(epoll_fd, EPOLL_CTL_ADD, ends[0], &event) == 0 && start_thread(a, ends[1]);
    if (!a->is_pending) {
        close(ends[0]);
        close(ends[1]);
    }
}

void addresses_poll(struct addresses *a)
{
    struct answer answer = {.count = 0};

    if (!a->is_pending ||
        (recv(a->answer_fd, &answer, sizeof answer, MSG_DONTWAIT) < 0 && errno == EAGAIN))
        return;
    addresses_close(a);
    if (answer.count <= 0) {
        log_failure("%s; using its earlier address", answer.why);
        return;
    }
    memcpy(a->list, answer.list, sizeof a->list);
    a->count = (size_t)answer.count;
}

bool addresses_contain(const struct addresses *a, const struct rdt_addr *address)
{
    for (size_t i = 0; i < a->count; i++) {
        if (memcmp(a->list[i].ip, address->ip, sizeof address->ip) == 0)
            return true;
    }
    return false;
}
