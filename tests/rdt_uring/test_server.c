/* SPDX-License-Identifier: MIT */
/* The blocking interface in a server: many threads, their shutdown, fork, and failures. */
#include "backend.h"

#include <check.h>
#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <rdt/key.h>
#include <rdt/tcp.h>
#include <rdt/thread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { REQUESTS = 300, CROWD = 16, POLL_US = 2000, BRIEF_NS = 20000000 };

enum call { ACCEPT, RECEIVE, SEND, FLUSH, CLOSE, DIAL, RESOLVE, STOP, PEEK };

/* A thread that makes one call without a time limit. */
struct caller {
    enum call call;
    struct rdt_socket *socket;
    struct rdt_interrupt *interrupt;
    pthread_t thread;
    atomic_long id;
    atomic_bool is_done;
    int result;
    long sleeps;
};

static struct rdt_config endpoint;
static struct rdt_uring_config driver;
static const struct rdt_socket_config config = {
    .size = sizeof config, .buffer_bytes = 1, .endpoint = &endpoint, .driver = &driver};
static char address[RDT_ADDR_TEXT_MAX], silent_address[RDT_ADDR_TEXT_MAX];
static struct rdt_listener *listener;
static struct rdt_socket *client, *server, *closed_by_handler;
static struct rdt_uring *silent;
static struct rdt_thread *background;

/* The resolver of these tests knows no name, and never answers for one. */
int fake_resolver(const char *name, const char *service, const struct addrinfo *hints,
                  struct addrinfo **out) __asm__("__wrap_getaddrinfo");

int fake_resolver(const char *name, const char *service, const struct addrinfo *hints,
                  struct addrinfo **out)
{
    (void)service;
    (void)hints;
    (void)out;
    while (strcmp(name, "slow.invalid") == 0)
        pause();
    return EAI_NONAME;
}

static void connect_pair(struct rdt_socket **near, struct rdt_socket **far)
{
    ck_assert_msg(rdt_dial(near, address, &config, RDT_FOREVER) == 0, "%s", rdt_last_error());
    ck_assert_int_eq(rdt_accept(listener, far, RDT_FOREVER), 0);
}

static void start(void)
{
    struct rdt_addr local;

    endpoint = (struct rdt_config){.size = sizeof endpoint,
                                   .dead_ns = RDT_FOREVER,
                                   .connections_max = 4,
                                   .pool_bytes = 1 << 20};
    driver = (struct rdt_uring_config){.size = sizeof driver,
                                       .bind = rdt_addr_v4(127, 0, 0, 1, 0),
                                       .receive_buffers = 4,
                                       .send_buffers = 4,
                                       .backend = wanted_backend()};
    ck_assert_int_eq(rdt_listen_tcp(&listener, "127.0.0.1:0", &config), 0);
    rdt_listener_address(listener, &local);
    rdt_addr_format(&local, address);
    connect_pair(&client, &server);
    ck_assert_int_eq(rdt_uring_open(&silent, &driver), 0);
    local = rdt_uring_local(silent);
    rdt_addr_format(&local, silent_address);
}

static void stop(void)
{
    rdt_socket_close(client, 0);
    rdt_socket_close(server, 0);
    rdt_listener_close(listener);
    rdt_uring_free(silent);
}

static void pass(struct rdt_socket *from, struct rdt_socket *to)
{
    char byte = 0;
    size_t len;

    ck_assert_int_eq(rdt_socket_send(from, "x", 1, RDT_FOREVER), 0);
    ck_assert_int_eq(rdt_socket_receive(to, &byte, 1, &len, RDT_FOREVER), 0);
    ck_assert_int_eq(byte, 'x');
}

static void expect_failure(int result, int expected, const char *cause)
{
    ck_assert_msg(result == expected && strstr(rdt_last_error(), cause),
                  "got %d (%s), expected %d (%s)", result, rdt_last_error(), expected, cause);
}

static uint64_t drop_events(void *ctx, struct rdt_endpoint *ep, uint64_t now_ns)
{
    struct rdt_event event;

    (void)ctx;
    (void)now_ns;
    while (rdt_next_event(ep, &event))
        continue;
    return RDT_FOREVER;
}

/* Its connection stays open, so rdt_thread_stop lingers. */
static void start_background(void)
{
    const struct rdt_thread_config thread = {
        .size = sizeof thread, .endpoint = &endpoint, .driver = &driver, .step = drop_events};
    struct rdt_addr peer;
    struct rdt_conn conn;

    rdt_listener_address(listener, &peer);
    ck_assert_int_eq(rdt_thread_start(&background, &thread), 0);
    struct rdt_endpoint *ep = rdt_thread_lock(background);

    ck_assert_int_eq(rdt_connect(ep, &peer, rdt_thread_now(background), &conn), 0);
    rdt_thread_wake(background);
    rdt_thread_unlock(background);
}

/* The server reads nothing, so the second message is never acknowledged. */
static void stall_client(void)
{
    static const char large[1 << 20];

    ck_assert_int_eq(rdt_socket_send(client, "x", 1, RDT_FOREVER), 0);
    ck_assert_int_eq(rdt_socket_send(client, large, sizeof large, RDT_FOREVER), 0);
}

static int make_call(enum call call, struct rdt_socket *s)
{
    char byte;
    size_t len;

    switch (call) {
    case ACCEPT:
        return rdt_accept(listener, &s, RDT_FOREVER);
    case RECEIVE:
        return rdt_socket_receive(s, &byte, 1, &len, RDT_FOREVER);
    case PEEK:
        return rdt_socket_receive(s, NULL, 0, &len, RDT_FOREVER);
    case SEND:
        return rdt_socket_send(s, "x", 1, RDT_FOREVER);
    case FLUSH:
        return rdt_socket_flush(s, RDT_FOREVER);
    case CLOSE:
        return rdt_socket_close(s, RDT_FOREVER);
    case DIAL:
        return rdt_dial(&s, silent_address, &config, RDT_FOREVER);
    case RESOLVE:
        return rdt_dial(&s, "slow.invalid:1", &config, RDT_FOREVER);
    case STOP:
        rdt_thread_stop(background, RDT_FOREVER);
    }
    return 0;
}

static void *run_caller(void *arg)
{
    struct caller *c = arg;
    struct rusage usage;

    rdt_interrupt_attach(c->interrupt);
    c->id = syscall(SYS_gettid);
    c->result = make_call(c->call, c->socket);
    getrusage(RUSAGE_THREAD, &usage);
    c->sleeps = usage.ru_nvcsw;
    c->is_done = true;
    return NULL;
}

/* Returns what follows `key` in a file of /proc.  It is valid until the next call. */
static const char *read_field(const char *path, const char *key)
{
    static char line[256];
    FILE *file = fopen(path, "re");
    bool is_found = false;

    ck_assert_msg(file, "cannot open %s", path);
    while (!is_found && fgets(line, sizeof line, file))
        is_found = strncmp(line, key, strlen(key)) == 0;
    fclose(file);
    ck_assert(is_found);
    return line + strlen(key);
}

/* Returns once the thread sleeps. */
static void begin(struct caller *c)
{
    char path[64];

    ck_assert_int_eq(pthread_create(&c->thread, NULL, run_caller, c), 0);
    while (c->id == 0)
        usleep(POLL_US);
    snprintf(path, sizeof path, "/proc/self/task/%ld/status", (long)c->id);
    while (read_field(path, "State:\t")[0] != 'S')
        usleep(POLL_US);
    ck_assert(!c->is_done);
}

static int finish(struct caller *c)
{
    pthread_join(c->thread, NULL);
    return c->result;
}

START_TEST(server__a_message_wakes_no_other_thread_but_an_abort_does)
{
    struct caller callers[FLUSH + 1];
    struct rdt_socket *near, *far, *idle = client;

    /* The waiting threads must share the listener's service with the busy socket. */
    client = server;
    server = idle;
    connect_pair(&near, &far);
    stall_client();
    for (enum call call = ACCEPT; call <= FLUSH; call++) {
        callers[call] = (struct caller){.call = call, .socket = client};
        begin(&callers[call]);
    }
    for (int i = 0; i < REQUESTS; i++) {
        pass(near, far);
        pass(far, near);
    }
    rdt_listener_abort(listener);
    rdt_socket_abort(client);
    for (enum call call = ACCEPT; call <= FLUSH; call++) {
        ck_assert_int_eq(finish(&callers[call]), call == FLUSH ? RDT_ABORTED : RDT_ECLOSED);
        ck_assert_int_lt(callers[call].sleeps, REQUESTS / 6);
    }
    pass(near, far);
    rdt_socket_close(near, 0);
    rdt_socket_close(far, 0);
}
END_TEST

START_TEST(server__a_message_that_one_receiver_leaves_wakes_the_next)
{
    struct caller taker = {.call = RECEIVE, .socket = server};
    struct caller peeker = {.call = PEEK, .socket = server};

    begin(&taker);
    begin(&peeker);
    ck_assert_int_eq(make_call(SEND, client), 0);
    ck_assert_int_eq(finish(&taker), 0);
    ck_assert_int_eq(make_call(SEND, client), 0); /* in case the taker woke first */
    ck_assert_int_eq(finish(&peeker), RDT_EMSGSIZE);
}
END_TEST

START_TEST(server__an_interrupt_ends_every_wait)
{
    struct caller caller = {.call = (enum call)_i, .socket = client};

    ck_assert_int_eq(rdt_interrupt_open(&caller.interrupt), 0);
    stall_client();
    if (caller.call == STOP)
        start_background();
    begin(&caller);
    rdt_interrupt_raise(caller.interrupt);
    ck_assert_int_eq(finish(&caller), caller.call == STOP ? 0 : RDT_EINTR);
    if (caller.call == CLOSE)
        client = NULL;
    else
        pass(server, client);
    rdt_interrupt_free(caller.interrupt);
}
END_TEST

START_TEST(server__an_interrupt_holds_until_it_is_detached)
{
    struct rdt_interrupt *interrupt;
    struct rdt_socket *s;

    ck_assert_int_eq(rdt_interrupt_open(&interrupt), 0);
    ck_assert_int_eq(rdt_interrupt_attach(interrupt), 0);
    expect_failure(rdt_dial(&s, "none.invalid:1", NULL, 0), RDT_ERESOLVE, "resolve none.invalid");
    rdt_interrupt_raise(interrupt);
    expect_failure(make_call(ACCEPT, NULL), RDT_EINTR, "interrupted");
    expect_failure(make_call(RECEIVE, client), RDT_EINTR, "interrupted");
    ck_assert_int_eq(rdt_interrupt_attach(NULL), 0);
    expect_failure(rdt_accept(listener, &s, BRIEF_NS), RDT_ETIMEDOUT, "timed out");
    rdt_interrupt_free(interrupt);
}
END_TEST

START_TEST(server__an_interrupt_stops_a_thread_that_never_waits)
{
    struct rdt_interrupt *interrupt;
    struct rdt_socket *queued, *s;

    ck_assert_int_eq(rdt_dial(&queued, address, &config, RDT_FOREVER), 0);
    ck_assert_int_eq(make_call(SEND, queued), 0);
    ck_assert_int_eq(make_call(CLOSE, queued), 0);
    stall_client();
    ck_assert_int_eq(make_call(PEEK, server), RDT_EMSGSIZE);
    ck_assert_int_eq(rdt_interrupt_open(&interrupt), 0);
    ck_assert_int_eq(rdt_interrupt_attach(interrupt), 0);
    rdt_interrupt_raise(interrupt);
    for (enum call call = ACCEPT; call <= SEND; call++)
        expect_failure(make_call(call, server), RDT_EINTR, "interrupted");
    ck_assert_int_eq(rdt_socket_flush(client, 0), RDT_EINTR);
    rdt_interrupt_free(interrupt);

    ck_assert_int_eq(make_call(RECEIVE, server), 0);
    ck_assert_int_eq(rdt_accept(listener, &s, RDT_FOREVER), 0);
    rdt_socket_close(s, 0);
}
END_TEST

enum ending { CLOSED, CLOSED_AT_ONCE, ABORTED, INTERRUPTED_WHILE_IDLE, TIMED_OUT, INTERRUPTED };

START_TEST(server__a_truncated_stream_differs_from_a_complete_one)
{
    static const int results[] = {[TIMED_OUT] = RDT_ETIMEDOUT, [INTERRUPTED] = RDT_EINTR};
    const enum ending ending = (enum ending)_i;
    const bool is_complete = ending < ABORTED;
    const bool may_wait = ending != CLOSED_AT_ONCE && ending != TIMED_OUT;
    struct rdt_interrupt *interrupt;
    enum rdt_closed reason;

    pass(server, client); /* so that a close has an acknowledgement to deliver */
    if (ending >= TIMED_OUT) {
        stall_client();
    } else {
        ck_assert_int_eq(make_call(SEND, client), 0);
        ck_assert_int_eq(make_call(FLUSH, client), 0);
    }
    ck_assert(!rdt_socket_peer_finished(server));
    ck_assert_int_eq(rdt_interrupt_open(&interrupt), 0);
    ck_assert_int_eq(rdt_interrupt_attach(interrupt), 0);
    if (ending == ABORTED)
        rdt_socket_abort(client);
    if (ending == INTERRUPTED || ending == INTERRUPTED_WHILE_IDLE)
        rdt_interrupt_raise(interrupt);
    ck_assert_int_eq(rdt_socket_close(client, may_wait ? RDT_FOREVER : 0), results[ending]);
    client = NULL;
    rdt_interrupt_free(interrupt);

    ck_assert_int_eq(make_call(RECEIVE, server), 0);
    expect_failure(make_call(RECEIVE, server), RDT_ECLOSED, "closed by the peer");
    ck_assert_int_eq(strstr(rdt_last_error(), "aborted") == NULL, is_complete);
    ck_assert_int_eq(rdt_socket_peer_finished(server), is_complete);
    ck_assert(rdt_socket_ended(server, &reason));
    ck_assert_int_eq(reason, RDT_CLOSED_PEER);
}
END_TEST

static void use_inherited_handles(void)
{
    struct rdt_endpoint *ep = rdt_thread_lock(background);
    size_t cap;

    if (driver.backend != RDT_BACKEND_EPOLL) {
        ck_assert_int_eq(rdt_uring_turn(silent, ep, RDT_FOREVER, true), RDT_EFORKED);
        ck_assert_int_eq(rdt_uring_wait(silent, RDT_FOREVER), RDT_EFORKED);
        ck_assert_int_eq(rdt_uring_watch(silent, STDIN_FILENO), RDT_EFORKED);
        ck_assert_int_eq(rdt_uring_timeout_ms(silent, ep), 0);
        ck_assert_ptr_null(rdt_uring_train_buffer(silent, &cap));
    }
    ck_assert_int_eq(rdt_thread_wait(background, RDT_FOREVER), RDT_EFORKED);
    rdt_thread_unlock(background);
    rdt_thread_stop(background, RDT_FOREVER);
    ck_assert(rdt_socket_ended(server, NULL));
    rdt_socket_abort(server);
    rdt_listener_abort(listener);
    for (enum call call = ACCEPT; call <= CLOSE; call++)
        expect_failure(make_call(call, server), RDT_EFORKED, "after fork");
    server = NULL;
    stop();
}

static void expect_success(pid_t child)
{
    int status;

    ck_assert_int_gt(child, 0);
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
}

START_TEST(server__a_child_fails_at_once_and_leaves_the_parent_alone)
{
    start_background();
    ck_assert_int_eq(rdt_uring_wait(silent, 0), 0);
    rdt_thread_lock(background);
    const pid_t child = fork();

    if (child == 0) {
        use_inherited_handles();
#ifndef GRADWIRE_SANITIZED /* the sanitizers do not support new threads after such a fork */
        start();
        pass(client, server);
#endif
        _exit(0);
    }
    rdt_thread_unlock(background);
    expect_success(child);
    for (int i = 0; i < CROWD; i++) { /* more than there are receive buffers */
        pass(client, server);
        pass(server, client);
    }
    rdt_thread_stop(background, 0);
}
END_TEST

static void queue_byte_to_self(char byte)
{
    const struct rdt_train train = {.to = rdt_uring_local(silent), .len = 1, .segment_len = 1};
    size_t cap;
    char *buffer = rdt_uring_train_buffer(silent, &cap);

    ck_assert_ptr_nonnull(buffer);
    *buffer = byte;
    rdt_uring_send_train(silent, &train);
}

static void expect_byte(char byte)
{
    struct rdt_arrival arrival;

    while (!rdt_uring_next_arrival(silent, &arrival))
        ck_assert_int_eq(rdt_uring_wait(silent, RDT_FOREVER), 0);
    ck_assert_int_eq(*(const char *)arrival.bytes, byte);
}

START_TEST(server__only_a_driver_on_epoll_moves_to_a_child)
{
    const int expected = driver.backend == RDT_BACKEND_EPOLL ? 0 : RDT_EFORKED;
    const bool has_run = _i;

    if (has_run) {
        queue_byte_to_self('a');
        expect_byte('a');
    }
    const pid_t child = fork();

    if (child == 0) {
        ck_assert_int_eq(rdt_uring_wait(silent, 0), expected);
        if (expected == 0) {
            queue_byte_to_self('b');
            expect_byte('b');
        }
        _exit(0);
    }
    expect_success(child);
}
END_TEST

START_TEST(server__a_child_that_frees_a_driver_sends_nothing)
{
    queue_byte_to_self('a');
    const pid_t child = fork();

    if (child == 0) {
        rdt_uring_free(silent);
        _exit(0);
    }
    expect_success(child);
    expect_byte('a');
    queue_byte_to_self('b');
    expect_byte('b');
}
END_TEST

static void close_after_fork(void)
{
    if (!closed_by_handler)
        return;
    if (!rdt_socket_ended(closed_by_handler, NULL))
        _exit(1); /* the close would never return */
    expect_failure(make_call(CLOSE, closed_by_handler), RDT_EFORKED, "after fork");
}

/* This runs before the first call of the library, and before its ordinary constructors. */
__attribute__((constructor)) static void register_fork_handler(void)
{
    pthread_atfork(NULL, NULL, close_after_fork);
}

START_TEST(server__a_fork_handler_may_close_a_socket)
{
    closed_by_handler = client;
    const pid_t child = fork();

    if (child == 0)
        _exit(0);
    closed_by_handler = NULL;
    expect_success(child);
    pass(client, server);
}
END_TEST

START_TEST(server__a_wait_after_a_burst_lasts_until_its_deadline)
{
    enum { WAKES = 1000, WAIT_NS = 150000000 };

    for (int i = 0; i < WAKES; i++) {
        rdt_uring_wake(silent);
        ck_assert_int_eq(rdt_uring_wait(silent, RDT_FOREVER), 0);
    }
    const uint64_t until_ns = rdt_uring_now(silent) + WAIT_NS;

    ck_assert_int_eq(rdt_uring_wait(silent, until_ns), 0);
    ck_assert_uint_ge(rdt_uring_now(silent), until_ns);
}
END_TEST

START_TEST(server__a_failed_listen_or_dial_names_its_cause)
{
    const uint8_t key[RDT_KEY_BYTES] = {1};
    struct rdt_listener *l;
    struct rdt_socket *s;
    struct rlimit files;

    expect_failure(rdt_listen(&l, address, NULL), RDT_ESYS, "in use");
    expect_failure(rdt_listen(&l, "none.invalid:1", NULL), RDT_ERESOLVE, gai_strerror(EAI_NONAME));
    expect_failure(rdt_dial(&s, silent_address, &config, 0), RDT_ETIMEDOUT, "no response;");
    endpoint.key = key;
    expect_failure(rdt_dial(&s, address, &config, RDT_FOREVER), RDT_EREFUSED, "has a key");
    endpoint.key = NULL;
    rdt_listener_abort(listener);
    expect_failure(rdt_dial(&s, address, &config, RDT_FOREVER), RDT_EREFUSED, "not listening");

    ck_assert_int_eq(getrlimit(RLIMIT_NOFILE, &files), 0);
    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &(struct rlimit){3, files.rlim_max}), 0);
    const int result = rdt_dial(&s, address, NULL, 0);
    const int error = errno;

    ck_assert_int_eq(setrlimit(RLIMIT_NOFILE, &files), 0);
    expect_failure(result, RDT_ESYS, "too many open files");
    ck_assert_int_eq(error, EMFILE);
}
END_TEST

static void *refuse_memory(void *requested, size_t bytes)
{
    *(size_t *)requested = bytes;
    return NULL;
}

static void free_nothing(void *ctx, void *memory)
{
    (void)ctx;
    ck_assert_ptr_null(memory);
}

START_TEST(server__a_listen_without_memory_names_the_size_and_the_setting)
{
    struct rdt_listener *l;
    size_t requested = 0;
    char size[32];

    endpoint.allocator =
        (struct rdt_allocator){.alloc = refuse_memory, .free = free_nothing, .ctx = &requested};
    expect_failure(rdt_listen(&l, "127.0.0.1:0", &config), RDT_ENOMEM, "connections_max (4)");
    snprintf(size, sizeof size, " %zu MB", (requested + 999999) / 1000000);
    ck_assert_ptr_nonnull(strstr(rdt_last_error(), size));
}
END_TEST

START_TEST(server__a_dial_names_a_closed_port)
{
    char closed[RDT_ADDR_TEXT_MAX];
    struct rdt_socket *s;

    /* The silent driver keeps others from this port, but is bound to a different address. */
    snprintf(closed, sizeof closed, "127.0.0.2:%u", rdt_uring_local(silent).port);
    do /* on a stalled machine, a dial may end before it has sent anything */
        expect_failure(rdt_dial(&s, closed, &config, BRIEF_NS), RDT_ETIMEDOUT, "no response");
    while (!strstr(rdt_last_error(), "the port is closed"));
}
END_TEST

START_TEST(server__a_failed_transfer_names_its_cause)
{
    stall_client();
    expect_failure(make_call(PEEK, server), RDT_EMSGSIZE, "1 bytes, but the buffer holds 0");
    rdt_socket_abort(server);
    expect_failure(make_call(SEND, server), RDT_ECLOSED, "closed by this program");
    expect_failure(make_call(RECEIVE, client), RDT_ECLOSED, "closed by the peer");
    expect_failure(make_call(FLUSH, client), RDT_ABORTED, "not acknowledged: connection closed");
}
END_TEST

/* The count is the machine's, so other programs may raise it for a while. */
START_TEST(server__idle_listeners_do_not_wait_for_io)
{
    enum { SAMPLES_NEEDED = 50, SAMPLES_MAX = 30000 };
    struct rdt_listener *idle[CROWD];
    int low_samples = 0;

    for (int i = 0; i < CROWD; i++)
        ck_assert_int_eq(rdt_listen(&idle[i], "127.0.0.1:0", &config), 0);
    for (int i = 0; i < SAMPLES_MAX && low_samples < SAMPLES_NEEDED; i++) {
        usleep(POLL_US);
        low_samples += strtol(read_field("/proc/stat", "procs_blocked"), NULL, 10) < CROWD;
    }
    ck_assert_int_eq(low_samples, SAMPLES_NEEDED);
    for (int i = 0; i < CROWD; i++)
        rdt_listener_close(idle[i]);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("server");
    TCase *tcase = tcase_create("server");
    SRunner *runner = srunner_create(suite);
    const bool can_run = backend_is_possible();
    int failed;

    tcase_add_checked_fixture(tcase, start, stop);
    tcase_add_test(tcase, server__a_message_wakes_no_other_thread_but_an_abort_does);
    tcase_add_test(tcase, server__a_message_that_one_receiver_leaves_wakes_the_next);
    tcase_add_loop_test(tcase, server__an_interrupt_ends_every_wait, ACCEPT, STOP + 1);
    tcase_add_test(tcase, server__an_interrupt_holds_until_it_is_detached);
    tcase_add_test(tcase, server__an_interrupt_stops_a_thread_that_never_waits);
    tcase_add_loop_test(tcase, server__a_truncated_stream_differs_from_a_complete_one, CLOSED,
                        INTERRUPTED + 1);
    tcase_add_test(tcase, server__a_child_fails_at_once_and_leaves_the_parent_alone);
    tcase_add_loop_test(tcase, server__only_a_driver_on_epoll_moves_to_a_child, 0, 2);
    tcase_add_test(tcase, server__a_child_that_frees_a_driver_sends_nothing);
    tcase_add_test(tcase, server__a_fork_handler_may_close_a_socket);
    tcase_add_test(tcase, server__a_wait_after_a_burst_lasts_until_its_deadline);
    tcase_add_test(tcase, server__a_failed_listen_or_dial_names_its_cause);
    tcase_add_test(tcase, server__a_listen_without_memory_names_the_size_and_the_setting);
    tcase_add_test(tcase, server__a_dial_names_a_closed_port);
    tcase_add_test(tcase, server__a_failed_transfer_names_its_cause);
    tcase_add_test(tcase, server__idle_listeners_do_not_wait_for_io);
    suite_add_tcase(suite, tcase);
    if (can_run)
        srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return can_run ? failed > 0 : 77;
}
