/* SPDX-License-Identifier: MIT */
/* The descriptors of sockets and listeners, over loopback. */
#include "backend.h"

#include <check.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <rdt/socket.h>
#include <rdt/tcp.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { LARGE = 700001, MESSAGES = 300, READERS = 3, DESCRIPTORS_MAX = 1024 };

static struct rdt_config endpoint;
static struct rdt_uring_config driver;
static struct rdt_socket_config config;
static struct rdt_listener *listener;
static struct rdt_socket *client;
static struct rdt_socket *server;
static uint8_t pattern[LARGE];
static uint8_t received[LARGE];

static void configure(void)
{
    for (size_t i = 0; i < sizeof pattern; i++)
        pattern[i] = (uint8_t)(i % 251);
    endpoint = (struct rdt_config){.size = sizeof endpoint,
                                   .dead_ns = RDT_FOREVER,
                                   .connections_max = 4,
                                   .pool_bytes = 1 << 20};
    driver = (struct rdt_uring_config){.size = sizeof driver, .backend = wanted_backend()};
    config =
        (struct rdt_socket_config){.size = sizeof config, .endpoint = &endpoint, .driver = &driver};
    listener = NULL;
    client = NULL;
    server = NULL;
}

static void dial(void)
{
    char address[RDT_ADDR_TEXT_MAX];
    struct rdt_addr local;

    rdt_listener_address(listener, &local);
    rdt_addr_format(&local, address);
    ck_assert_int_eq(rdt_dial(&client, address, &config, RDT_FOREVER), 0);
}

static void start(void)
{
    ck_assert_int_eq(rdt_listen(&listener, "127.0.0.1:0", &config), 0);
    dial();
    ck_assert_int_eq(rdt_accept(listener, &server, RDT_FOREVER), 0);
}

static void stop(void)
{
    rdt_socket_close(client, 0);
    rdt_socket_close(server, 0);
    rdt_listener_close(listener);
}

static int state_of(int fd)
{
    struct pollfd watch = {.fd = fd, .events = POLLIN | POLLOUT};

    ck_assert_int_ge(fd, 0);
    ck_assert_int_ge(poll(&watch, 1, 0), 0);
    return watch.revents;
}

static void await(int fd, short event)
{
    struct pollfd watch = {.fd = fd, .events = event};

    ck_assert_int_eq(poll(&watch, 1, -1), 1);
    ck_assert_int_eq(watch.revents, event);
}

static int try_receive(struct rdt_socket *s)
{
    size_t len;

    return rdt_socket_receive(s, received, sizeof received, &len, 0);
}

static void expect(size_t expected_len, uint64_t timeout_ns)
{
    size_t len;

    ck_assert_int_eq(rdt_socket_receive(server, received, sizeof received, &len, timeout_ns), 0);
    ck_assert_uint_eq(len, expected_len);
    ck_assert(memcmp(received, pattern, len) == 0);
}

static int count_descriptors(void)
{
    int count = 0;

    for (int fd = 0; fd < DESCRIPTORS_MAX; fd++)
        count += fcntl(fd, F_GETFD) >= 0;
    return count;
}

START_TEST(poll__a_listener_is_readable_while_accept_would_not_wait)
{
    ck_assert_int_eq(rdt_listen(&listener, "127.0.0.1:0", &config), 0);
    const int fd = rdt_listener_fd(listener);

    ck_assert_int_eq(state_of(fd), 0);
    dial();
    await(fd, POLLIN);
    ck_assert_int_eq(state_of(fd), POLLIN);
    ck_assert_int_eq(rdt_accept(listener, &server, 0), 0);
    ck_assert_int_eq(state_of(fd), 0);
    rdt_listener_abort(listener);
    ck_assert_int_eq(state_of(fd), POLLIN);
    ck_assert_int_eq(rdt_listener_fd(listener), fd);
}
END_TEST

START_TEST(poll__a_socket_is_readable_until_its_last_message_is_taken)
{
    size_t len;

    start();
    ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE, 0), 0);
    ck_assert_int_eq(rdt_socket_send(client, pattern, 0, 0), 0);
    ck_assert_int_eq(rdt_socket_flush(client, RDT_FOREVER), 0);
    const int fd = rdt_socket_fd(server); /* after the messages have arrived */

    await(fd, POLLIN);
    ck_assert_int_eq(rdt_socket_receive(server, received, 1, &len, 0), RDT_EMSGSIZE);
    ck_assert_int_eq(state_of(fd), POLLIN | POLLOUT);
    expect(LARGE, 0);
    await(fd, POLLIN);
    expect(0, 0);
    ck_assert_int_eq(state_of(fd), POLLOUT);
    ck_assert_int_eq(rdt_socket_fd(server), fd);
}
END_TEST

START_TEST(poll__every_end_makes_a_socket_ready)
{
    config.message_max = 10;
    start();
    const int fd = rdt_socket_fd(server);

    if (_i == 0)
        ck_assert_int_eq(rdt_socket_shutdown(client, RDT_FOREVER), 0);
    else if (_i == 1)
        rdt_socket_abort(server);
    else
        ck_assert_int_eq(rdt_socket_send(client, pattern, 11, 0), 0);
    await(fd, POLLIN);
    ck_assert_int_eq(try_receive(server), _i == 2 ? RDT_ELIMIT : RDT_ECLOSED);
    ck_assert_int_eq(state_of(fd), POLLIN | POLLOUT);
}
END_TEST

/* Ends the connection as an event loop does, and returns the result of the shutdown. */
static int shut_down_by_polling(struct rdt_socket *s)
{
    const int err = rdt_socket_shutdown(s, 0);

    if (err != RDT_ETIMEDOUT)
        return err;
    await(rdt_socket_fd(s), POLLOUT);
    return rdt_socket_shutdown(s, 0);
}

static void expect_finished_server(void)
{
    await(rdt_socket_fd(server), POLLIN);
    ck_assert_int_eq(try_receive(server), RDT_ECLOSED);
    ck_assert(rdt_socket_peer_finished(server));
}

/* The server takes the second message only once it has read the first. */
static void start_stalled_shutdown(void)
{
    config.buffer_bytes = 1;
    start();
    ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE, 0), 0);
    ck_assert_int_eq(rdt_socket_flush(client, RDT_FOREVER), 0);
    ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE, 0), 0);
    ck_assert_int_eq(rdt_socket_shutdown(client, 0), RDT_ETIMEDOUT);
    ck_assert_int_eq(state_of(rdt_socket_fd(client)), 0);
}

START_TEST(poll__a_shutdown_continues_in_the_background)
{
    start_stalled_shutdown();
    ck_assert_int_eq(rdt_socket_send(client, pattern, 1, 0), RDT_ECLOSED);
    expect(LARGE, RDT_FOREVER);
    expect(LARGE, RDT_FOREVER);
    expect_finished_server();
    await(rdt_socket_fd(client), POLLIN);
    ck_assert_int_eq(rdt_socket_shutdown(client, 0), 0);
}
END_TEST

START_TEST(poll__a_shutdown_that_either_side_aborts_reports_the_loss)
{
    start_stalled_shutdown();
    rdt_socket_abort(_i ? server : client);
    ck_assert_int_eq(shut_down_by_polling(client), RDT_ABORTED);
    expect(LARGE, RDT_FOREVER);
    await(rdt_socket_fd(server), POLLIN);
    ck_assert_int_eq(try_receive(server), RDT_ECLOSED);
    ck_assert(!rdt_socket_peer_finished(server));
}
END_TEST

static atomic_int deaf_port; /* what arrives there is dropped; 0: none */

/* The client's CLOSE gets no answer until the server hears again. */
START_TEST(poll__a_shutdown_includes_the_lingering)
{
    struct rdt_addr local;

    driver.backend = RDT_BACKEND_EPOLL;
    driver.impair = "delay=40ms"; /* so that the repeats fill the time for lingering */
    start();
    const int fd = rdt_socket_fd(client);

    rdt_listener_address(listener, &local);
    deaf_port = local.port;
    ck_assert_int_eq(rdt_socket_shutdown(client, 0), RDT_ETIMEDOUT);
    ck_assert_int_eq(rdt_socket_receive(client, NULL, 0, &(size_t){0}, RDT_FOREVER), RDT_ECLOSED);
    ck_assert_int_eq(state_of(fd), 0);
    rdt_socket_abort(client);
    ck_assert_int_eq(state_of(fd), POLLIN | POLLOUT);
    ck_assert_int_eq(rdt_socket_shutdown(client, 0), RDT_ETIMEDOUT);
    ck_assert_int_eq(state_of(fd), 0);
    deaf_port = 0;
    ck_assert_int_eq(shut_down_by_polling(client), 0);
    expect_finished_server();
}
END_TEST

/* The port begins to linger then.  If it is idle, nothing would end a new wait for that. */
START_TEST(poll__a_shutdown_stays_complete_when_the_listener_closes)
{
    start();
    ck_assert_int_eq(rdt_socket_shutdown(server, RDT_FOREVER), 0);
    ck_assert_int_eq(rdt_socket_close(client, RDT_FOREVER), 0);
    client = NULL;
    rdt_listener_close(listener);
    listener = NULL;
    ck_assert_int_eq(rdt_socket_shutdown(server, 0), 0);
    ck_assert_int_eq(state_of(rdt_socket_fd(server)), POLLIN | POLLOUT);
    ck_assert_int_eq(rdt_socket_close(server, RDT_FOREVER), 0);
    server = NULL;
}
END_TEST

/* By number, by name, and with TCP allowed. */
START_TEST(poll__a_loop_dials_sends_and_closes)
{
    char address[RDT_ADDR_TEXT_MAX];
    struct rdt_addr local;
    struct rdt_addr peer;

    ck_assert_int_eq(rdt_listen_tcp(&listener, "127.0.0.1:0", &config), 0);
    rdt_listener_address(listener, &local);
    snprintf(address, sizeof address, "%s:%u", _i == 1 ? "localhost" : "127.0.0.1", local.port);
    if (_i == 2)
        ck_assert_int_eq(rdt_dial_tcp_start(&client, address, &config, RDT_FOREVER), 0);
    else
        ck_assert_int_eq(rdt_dial_start(&client, address, &config, RDT_FOREVER), 0);
    memset(address, 0, sizeof address);
    await(rdt_socket_fd(client), POLLOUT);
    rdt_socket_peer(client, &peer);
    ck_assert_uint_eq(peer.port, local.port);
    ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE, 0), 0);
    ck_assert_int_eq(shut_down_by_polling(client), 0);
    ck_assert_int_eq(rdt_accept(listener, &server, RDT_FOREVER), 0);
    expect(LARGE, 0);
    expect_finished_server();
}
END_TEST

static void start_dial_to_deaf_listener(uint64_t timeout_ns)
{
    char address[RDT_ADDR_TEXT_MAX];
    struct rdt_addr local;

    driver.backend = RDT_BACKEND_EPOLL;
    ck_assert_int_eq(rdt_listen(&listener, "127.0.0.1:0", &config), 0);
    rdt_listener_address(listener, &local);
    rdt_addr_format(&local, address);
    deaf_port = local.port;
    ck_assert_int_eq(rdt_dial_start(&client, address, &config, timeout_ns), 0);
}

START_TEST(poll__a_dial_is_not_ready_until_it_ends)
{
    start_dial_to_deaf_listener(RDT_FOREVER);
    ck_assert_int_eq(state_of(rdt_socket_fd(client)), 0);
    ck_assert_int_eq(rdt_socket_send(client, pattern, 1, 0), RDT_ETIMEDOUT);
    ck_assert_int_eq(try_receive(client), RDT_ETIMEDOUT);
    ck_assert(!rdt_socket_ended(client, NULL));
    if (_i == 0) {
        deaf_port = 0;
        ck_assert_int_eq(rdt_socket_send(client, pattern, 1, RDT_FOREVER), 0);
    } else if (_i == 1) {
        rdt_socket_abort(client);
        ck_assert_int_eq(state_of(rdt_socket_fd(client)), POLLIN | POLLOUT);
        ck_assert_int_eq(try_receive(client), RDT_ECLOSED);
    } else if (_i == 2) {
        ck_assert_int_eq(shut_down_by_polling(client), 0);
    }
    ck_assert_int_eq(rdt_socket_close(client, RDT_FOREVER), 0);
    client = NULL;
    deaf_port = 0;
}
END_TEST

static void expect_failed_dial(int err, enum rdt_closed expected_reason, const char *text)
{
    enum rdt_closed reason;

    await(rdt_socket_fd(client), POLLOUT);
    ck_assert_int_eq(rdt_socket_send(client, pattern, 1, 0), err);
    ck_assert_int_eq(try_receive(client), err);
    ck_assert_msg(strstr(rdt_last_error(), text), "%s", rdt_last_error());
    ck_assert(rdt_socket_ended(client, &reason));
    ck_assert_int_eq(reason, expected_reason);
    ck_assert_int_eq(shut_down_by_polling(client), 0);
    rdt_socket_close(client, 0);
    client = NULL;
}

START_TEST(poll__a_failed_dial_is_ready_and_explained)
{
    static const uint8_t key[32] = {1};
    char address[RDT_ADDR_TEXT_MAX];
    struct rdt_addr local;

    start_dial_to_deaf_listener(0);
    expect_failed_dial(RDT_ECONN, RDT_CLOSED_TIMEOUT, "no response");
    deaf_port = 0;
    ck_assert_int_eq(rdt_dial_start(&client, "127.0.0.1:0", &config, 0), RDT_EINVAL);
    ck_assert_ptr_null(client);
    ck_assert_int_eq(rdt_dial_start(&client, "localhost:0", &config, 0), 0);
    expect_failed_dial(RDT_EINVAL, RDT_CLOSED_LOCAL, "needs a host and a port");
    rdt_listener_address(listener, &local);
    rdt_addr_format(&local, address);
    endpoint.key = key;
    ck_assert_int_eq(rdt_dial_start(&client, address, &config, RDT_FOREVER), 0);
    expect_failed_dial(RDT_EREFUSED, RDT_CLOSED_KEY_UNEXPECTED, "key");
}
END_TEST

static atomic_int failing_port; /* 0 lets all calls through */

int real_recvmmsg(int fd, struct mmsghdr *messages, unsigned count, int flags,
                  struct timespec *timeout) __asm__("__real_recvmmsg");
int failing_recvmmsg(int fd, struct mmsghdr *messages, unsigned count, int flags,
                     struct timespec *timeout) __asm__("__wrap_recvmmsg");

int failing_recvmmsg(int fd, struct mmsghdr *messages, unsigned count, int flags,
                     struct timespec *timeout)
{
    struct sockaddr_in6 local = {0}; /* IPv4 has its port in the same place */
    socklen_t len = sizeof local;

    getsockname(fd, (struct sockaddr *)&local, &len);
    const int port = ntohs(local.sin6_port);

    if (port != 0 && port == failing_port) {
        errno = EFAULT;
        return -1;
    }
    const int result = real_recvmmsg(fd, messages, count, flags, timeout);

    if (result <= 0 || port != deaf_port)
        return result;
    errno = EAGAIN;
    return -1;
}

START_TEST(poll__a_failure_of_the_port_makes_its_objects_ready)
{
    struct rdt_socket *unused;
    struct rdt_addr local;

    driver.backend = RDT_BACKEND_EPOLL;
    start();
    const int socket_fd = rdt_socket_fd(server);
    const int listener_fd = rdt_listener_fd(listener);

    rdt_listener_address(listener, &local);
    failing_port = local.port;
    ck_assert_int_eq(rdt_socket_send(client, pattern, 1, 0), 0);
    await(socket_fd, POLLIN);
    await(listener_fd, POLLIN);
    failing_port = 0;
    ck_assert_int_eq(try_receive(server), RDT_ESYS);
    ck_assert_int_eq(rdt_accept(listener, &unused, 0), RDT_ESYS);
}
END_TEST

/* The queue is full of bytes in the first run, and of messages in the second. */
START_TEST(poll__a_full_queue_is_not_writable_until_the_peer_reads)
{
    int count = 0;

    config.buffer_bytes = _i ? 4 * LARGE : 1;
    endpoint.messages_max = _i ? 2 : 0;
    start();
    const int fd = rdt_socket_fd(client);

    /* Once buffer_bytes are unread, the server takes no further large message. */
    while (count < (_i ? 4 : 1)) {
        ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE, RDT_FOREVER), 0);
        ck_assert_int_eq(rdt_socket_flush(client, RDT_FOREVER), 0);
        count++;
    }
    while (rdt_socket_send(client, pattern, LARGE, 0) == 0)
        count++;
    ck_assert_int_eq(count, _i ? 6 : 2);
    ck_assert_int_eq(state_of(fd), 0);
    ck_assert_int_eq(rdt_socket_send(server, "x", 1, 0), 0);
    await(fd, POLLIN);
    ck_assert_int_eq(state_of(fd), POLLIN);
    while (count-- > 0)
        expect(LARGE, RDT_FOREVER);
    await(fd, POLLOUT);
    ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE, 0), 0);
}
END_TEST

static size_t len_of(int message)
{
    return message % 50 == 0 ? LARGE : (size_t)message;
}

static void *send_all(void *unused)
{
    for (int i = 0; i < MESSAGES; i++) {
        int err;

        while ((err = rdt_socket_send(client, pattern, len_of(i), 0)) == RDT_ETIMEDOUT)
            await(rdt_socket_fd(client), POLLOUT);
        ck_assert_int_eq(err, 0);
    }
    ck_assert_int_eq(rdt_socket_shutdown(client, RDT_FOREVER), 0);
    return unused;
}

START_TEST(poll__edge_triggered_epoll_misses_no_message)
{
    struct epoll_event event = {.events = EPOLLIN | EPOLLET};
    const int epoll = epoll_create1(0);
    int count = 0;
    int err = RDT_ETIMEDOUT;
    pthread_t sender;
    size_t len;

    config.buffer_bytes = 1000;
    start();
    ck_assert_int_eq(epoll_ctl(epoll, EPOLL_CTL_ADD, rdt_socket_fd(server), &event), 0);
    ck_assert_int_eq(pthread_create(&sender, NULL, send_all, NULL), 0);
    while (err == RDT_ETIMEDOUT) {
        ck_assert_int_eq(epoll_wait(epoll, &event, 1, -1), 1);
        while ((err = rdt_socket_receive(server, received, sizeof received, &len, 0)) == 0)
            ck_assert_uint_eq(len, len_of(count++));
    }
    pthread_join(sender, NULL);
    ck_assert_int_eq(count, MESSAGES);
    close(epoll);
}
END_TEST

static void *count_messages(void *count)
{
    static _Thread_local uint8_t bytes[LARGE];
    size_t len;
    int err;

    do {
        await(rdt_socket_fd(server), POLLIN);
        err = rdt_socket_receive(server, bytes, sizeof bytes, &len, 0);
        atomic_fetch_add((atomic_int *)count, err == 0);
    } while (err == 0 || err == RDT_ETIMEDOUT);
    return NULL;
}

START_TEST(poll__threads_share_a_descriptor)
{
    pthread_t readers[READERS];
    atomic_int count = 0;

    start();
    for (int i = 0; i < READERS; i++)
        ck_assert_int_eq(pthread_create(&readers[i], NULL, count_messages, &count), 0);
    send_all(NULL);
    for (int i = 0; i < READERS; i++)
        pthread_join(readers[i], NULL);
    ck_assert_int_eq(count, MESSAGES);
}
END_TEST

START_TEST(poll__timeouts_and_interrupts_lose_no_part_of_a_message)
{
    struct rdt_interrupt *interrupt;
    size_t len = 1;
    int err;

    driver.impair = "delay=2ms";
    start();
    ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE, 0), 0);
    ck_assert_int_eq(rdt_socket_send(client, pattern, LARGE - 1, 0), 0);
    while ((err = rdt_socket_receive(server, received, LARGE, &len, 500000)) == RDT_ETIMEDOUT)
        ck_assert_uint_eq(len, 1);
    ck_assert_int_eq(err, 0);
    ck_assert(len == LARGE && memcmp(received, pattern, len) == 0);
    ck_assert_int_eq(rdt_interrupt_open(&interrupt), 0);
    ck_assert_int_eq(rdt_interrupt_attach(interrupt), 0);
    rdt_interrupt_raise(interrupt);
    await(rdt_socket_fd(server), POLLIN);
    ck_assert_int_eq(try_receive(server), RDT_EINTR);
    rdt_interrupt_free(interrupt);
    expect(LARGE - 1, 0);
}
END_TEST

START_TEST(poll__a_message_that_is_put_back_comes_first)
{
    config.message_max = LARGE;
    start();
    const int fd = rdt_socket_fd(server);

    ck_assert_int_eq(rdt_socket_unreceive(server, pattern, LARGE + 1), RDT_EMSGSIZE);
    ck_assert_int_eq(rdt_socket_unreceive(server, NULL, 1), RDT_EINVAL);
    ck_assert_int_eq(rdt_socket_unreceive(server, NULL, 0), 0);
    ck_assert_int_eq(state_of(fd), POLLIN | POLLOUT);
    ck_assert_int_eq(rdt_socket_send(client, pattern, 5, 0), 0);
    ck_assert_int_eq(rdt_socket_shutdown(client, RDT_FOREVER), 0);
    ck_assert_int_eq(rdt_socket_unreceive(server, pattern, LARGE), 0);
    expect(LARGE, 0);
    expect(0, 0);
    expect(5, RDT_FOREVER);
    ck_assert_int_eq(rdt_socket_unreceive(server, pattern, 5), 0); /* the close frees it */
}
END_TEST

START_TEST(poll__descriptors_exist_from_the_first_request_to_the_close)
{
    start();
    const int before = count_descriptors();
    const int copy = dup(rdt_socket_fd(server)); /* as a poll in progress holds it */

    ck_assert_int_eq(fcntl(rdt_listener_fd(listener), F_GETFD), FD_CLOEXEC);
    ck_assert_int_eq(count_descriptors(), before + 5);
    rdt_listener_close(listener); /* its port stays open for the socket */
    listener = NULL;
    ck_assert_int_eq(count_descriptors(), before + 3);
    const int fd = rdt_socket_fd(server);

    rdt_socket_close(server, 0);
    server = NULL;
    ck_assert_int_eq(fcntl(fd, F_GETFD), -1);
    ck_assert_int_eq(state_of(copy) & (POLLIN | POLLHUP), POLLIN | POLLHUP);
    close(copy);
}
END_TEST

START_TEST(poll__a_lack_of_descriptors_leaves_the_socket_usable)
{
    struct rlimit usual;

    start();
    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &usual), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){3, usual.rlim_max}), 0);
    const int results[] = {rdt_socket_fd(server), rdt_listener_fd(listener)};
    const int error = errno;

    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &usual), 0);
    ck_assert_int_eq(results[0], RDT_ESYS);
    ck_assert_int_eq(results[1], RDT_ESYS);
    ck_assert_int_eq(error, EMFILE);
    ck_assert_str_eq(rdt_last_error(), strerror(EMFILE));
    ck_assert_int_eq(state_of(rdt_socket_fd(server)), POLLOUT);
}
END_TEST

START_TEST(poll__a_child_closes_only_its_own_copies)
{
    int status;

    start();
    const int socket_fd = rdt_socket_fd(server);
    const int listener_fd = rdt_listener_fd(listener);
    const pid_t child = fork();

    if (child == 0) {
        const bool is_refused = rdt_socket_fd(server) == RDT_EFORKED &&
                                rdt_listener_fd(listener) == RDT_EFORKED &&
                                rdt_socket_unreceive(server, NULL, 0) == RDT_EFORKED;

        stop();
        _exit(!is_refused || fcntl(socket_fd, F_GETFD) >= 0 || fcntl(listener_fd, F_GETFD) >= 0);
    }
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
    ck_assert_int_eq(state_of(listener_fd), 0);
    ck_assert_int_eq(state_of(socket_fd), POLLOUT);
    ck_assert_int_eq(rdt_socket_send(client, pattern, 1, 0), 0);
    await(socket_fd, POLLIN);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("poll");
    TCase *tcase = tcase_create("poll");
    SRunner *runner = srunner_create(suite);
    const bool can_run = backend_is_possible();

    tcase_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, configure, stop);
    tcase_add_test(tcase, poll__a_listener_is_readable_while_accept_would_not_wait);
    tcase_add_test(tcase, poll__a_socket_is_readable_until_its_last_message_is_taken);
    tcase_add_loop_test(tcase, poll__every_end_makes_a_socket_ready, 0, 3);
    tcase_add_test(tcase, poll__a_shutdown_continues_in_the_background);
    tcase_add_loop_test(tcase, poll__a_shutdown_that_either_side_aborts_reports_the_loss, 0, 2);
    tcase_add_test(tcase, poll__a_shutdown_includes_the_lingering);
    tcase_add_test(tcase, poll__a_shutdown_stays_complete_when_the_listener_closes);
    tcase_add_loop_test(tcase, poll__a_loop_dials_sends_and_closes, 0, 3);
    tcase_add_loop_test(tcase, poll__a_dial_is_not_ready_until_it_ends, 0, 4);
    tcase_add_test(tcase, poll__a_failed_dial_is_ready_and_explained);
    tcase_add_test(tcase, poll__a_failure_of_the_port_makes_its_objects_ready);
    tcase_add_loop_test(tcase, poll__a_full_queue_is_not_writable_until_the_peer_reads, 0, 2);
    tcase_add_test(tcase, poll__edge_triggered_epoll_misses_no_message);
    tcase_add_test(tcase, poll__threads_share_a_descriptor);
    tcase_add_test(tcase, poll__timeouts_and_interrupts_lose_no_part_of_a_message);
    tcase_add_test(tcase, poll__a_message_that_is_put_back_comes_first);
    tcase_add_test(tcase, poll__descriptors_exist_from_the_first_request_to_the_close);
    tcase_add_test(tcase, poll__a_lack_of_descriptors_leaves_the_socket_usable);
    tcase_add_test(tcase, poll__a_child_closes_only_its_own_copies);
    suite_add_tcase(suite, tcase);
    if (can_run)
        srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return can_run ? failed > 0 : 77;
}
