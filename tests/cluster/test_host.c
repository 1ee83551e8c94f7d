/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE

#include <cluster/runtime/host.h>
#include <cluster/runtime/process.h>

#include <rdt/uring.h>

#include <arpa/inet.h>
#include <check.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

/*
 * Two processes over loopback.  The guest joins, sends a CHUNK of the largest size and
 * is told BYE; the server checks the floats on its compute thread.
 */

enum { FLOATS = (65536 - MESSAGE_HEADER) / 4, BODY = FLOATS * 4, GUEST_DONE = 7, SERVER_DONE = 5 };

static float body[FLOATS] __attribute__((aligned(64)));
static uint8_t received[BODY];
static unsigned wait_count;

/* NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming): the linker's names. */
int __real_rdt_uring_wait(struct rdt_uring *uring, uint64_t until_ns);
int __wrap_rdt_uring_wait(struct rdt_uring *uring, uint64_t until_ns);

int __wrap_rdt_uring_wait(struct rdt_uring *uring, uint64_t until_ns)
{
    wait_count++;
    return __real_rdt_uring_wait(uring, until_ns);
}
/* NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming) */

struct job {
    unsigned wrong;
    pid_t thread;
};

struct server {
    struct rdt_conn conn;
    struct job job;
    bool ends_when_closed;
    unsigned records, turns;
    char event[ACTION_TEXT_MAX];
};

static void send_kind(struct actions *out, struct rdt_conn conn, enum message_kind kind)
{
    struct action *action = actions_add(out, ACT_SEND);

    action->conn = conn;
    action->head.kind = kind;
}

static void leave(struct actions *out, int code, const char *text)
{
    struct action *action = actions_add(out, ACT_EXIT);

    action->code = code;
    snprintf(action->text, sizeof action->text, "%s", text);
}

static void server_message(struct server *server, const struct input *input, struct actions *out)
{
    if (input->head.kind == MSG_JOIN) {
        server->conn = input->conn;
        send_kind(out, input->conn, MSG_WELCOME);
        actions_event(out, EVENT_JOINED, "node=guest");
    } else if (input->head.kind == MSG_CHUNK) {
        ck_assert_uint_eq(input->body_len, BODY);
        memcpy(received, input->body, BODY);
        actions_add(out, ACT_COMPUTE)->job = &server->job;
    }
}

static void server_step(void *state, const struct input *input, uint64_t now_ns,
                        struct actions *out)
{
    struct server *server = state;

    (void)now_ns;
    if (input->kind == IN_MESSAGE)
        server_message(server, input, out);
    if (input->kind == IN_CLOSED && server->ends_when_closed)
        leave(out, SERVER_DONE, "closed");
    if (input->kind == IN_COMPUTED) {
        ck_assert_ptr_eq(input->job, &server->job);
        memcpy(actions_add(out, ACT_RECORD)->record, &server->job, sizeof server->job);
        send_kind(out, server->conn, MSG_BYE);
        leave(out, SERVER_DONE, "all is well");
    }
}

static uint64_t never(const void *state)
{
    (void)state;
    return UINT64_MAX;
}

static void server_run(void *state, void *arg)
{
    struct job *job = arg;

    (void)state;
    job->thread = (pid_t)syscall(SYS_gettid);
    for (uint32_t i = 0; i < FLOATS; i++) {
        float got;

        memcpy(&got, received + 4 * (size_t)i, sizeof got);
        job->wrong += got < (float)i || got > (float)i;
    }
}

static void server_event(void *state, const struct event *event, uint64_t now_ns)
{
    (void)now_ns;
    snprintf(((struct server *)state)->event, ACTION_TEXT_MAX, "%s", event->text);
}

static void server_record(void *state, const void *record, uint64_t now_ns)
{
    struct server *server = state;

    (void)now_ns;
    server->records += memcmp(record, &server->job, sizeof server->job) == 0;
}

static void server_turn(void *state, uint64_t now_ns)
{
    (void)now_ns;
    ((struct server *)state)->turns++;
}

/* ---------- the guest, in a process of its own ---------- */

struct guest {
    struct rdt_addr peer;
    bool begun;
    bool stubborn; /* does not stop when asked to */
    bool idle;     /* joins and sends nothing more */
    bool freezes;  /* instead of acknowledging BYE */
    int ready;     /* a byte is written here when it has joined */
};

static void guest_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    struct guest *guest = state;
    struct action *action;

    (void)now_ns;
    if (input->kind == IN_TIME && !guest->begun) {
        guest->begun = true;
        actions_add(out, ACT_CONNECT)->peer = guest->peer;
    }
    if (input->kind == IN_CONNECTED)
        send_kind(out, input->conn, MSG_JOIN);
    if (input->kind == IN_MESSAGE && input->head.kind == MSG_WELCOME) {
        if (write(guest->ready, "j", 1) != 1)
            leave(out, 1, "the pipe is broken");
        if (guest->idle)
            return;
        action = actions_add(out, ACT_SEND);
        action->conn = input->conn;
        action->head = (struct message){.kind = MSG_CHUNK, .step = 1, .count = 1};
        action->body = body;
        action->body_len = sizeof body;
        action->user = body;
    }
    if (input->kind == IN_MESSAGE && input->head.kind == MSG_BYE && guest->freezes)
        raise(SIGSTOP);
    if (input->kind == IN_MESSAGE && input->head.kind == MSG_BYE)
        leave(out, GUEST_DONE, "told bye");
    if (input->kind == IN_STOP && !guest->stubborn)
        leave(out, PROCESS_EXIT_STOPPED, "asked to stop");
}

static uint64_t guest_deadline(const void *state)
{
    return ((const struct guest *)state)->begun ? UINT64_MAX : 0;
}

static void guest_run(void *state, void *job)
{
    (void)state, (void)job;
}

static struct host_config config_of(const char *impair)
{
    return (struct host_config){.bind = rdt_addr_v4(127, 0, 0, 1, 0), .impair = impair};
}

static int be_guest(struct guest *guest)
{
    struct host_client client = {
        .state = guest, .step = guest_step, .deadline = guest_deadline, .run = guest_run};
    struct host_config config = config_of(NULL);
    char text[ACTION_TEXT_MAX];
    struct host *host;
    int code;

    for (uint32_t i = 0; i < FLOATS; i++)
        body[i] = (float)i;
    if (host_open(&host, &config, &client) < 0)
        return 2;
    code = host_run(host, text);
    host_free(host);
    return code;
}

struct pair {
    struct server server;
    struct host *host;
    pid_t guest, teller;
};

static const struct host_client server_client = {.step = server_step,
                                                 .deadline = never,
                                                 .run = server_run,
                                                 .on_event = server_event,
                                                 .on_record = server_record,
                                                 .on_turn = server_turn};

/* A process that, when the guest has joined, sends it signals: two at once, and a third when it is
 * no longer the same request.  0: none is wanted. */
static pid_t start_teller(int ready, pid_t guest, int signals)
{
    pid_t teller = signals > 0 ? fork() : 0;
    char byte;

    ck_assert_int_ge(teller, 0);
    if (signals == 0 || teller > 0)
        return teller;
    if (read(ready, &byte, 1) != 1)
        _exit(1);
    for (int i = 0; i < signals; i++) {
        if (i == 2)
            usleep(1100000);
        kill(guest, i ? SIGINT : SIGTERM);
    }
    _exit(0);
}

/* Forks come before the ring: it must not be inherited. */
static void start(struct pair *pair, struct guest guest, struct host_config config, int signals)
{
    struct host_client client = server_client;
    int ready[2], ports[2];
    uint16_t port;

    memset(pair, 0, sizeof *pair);
    ck_assert_int_eq(pipe(ready), 0);
    ck_assert_int_eq(pipe(ports), 0);
    pair->guest = fork();
    ck_assert_int_ge(pair->guest, 0);
    if (pair->guest == 0) {
        if (read(ports[0], &port, sizeof port) != sizeof port)
            _exit(1);
        guest.peer = rdt_addr_v4(127, 0, 0, 1, port);
        guest.ready = ready[1];
        _exit(be_guest(&guest));
    }
    pair->teller = start_teller(ready[0], pair->guest, signals);
    config.listen = true;
    client.state = &pair->server;
    ck_assert_int_eq(host_open(&pair->host, &config, &client), 0);
    port = host_local(pair->host).port;
    ck_assert_uint_ne(port, 0);
    ck_assert_int_eq(write(ports[1], &port, sizeof port), sizeof port);
}

static int end_of(pid_t pid)
{
    int status;

    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert(WIFEXITED(status));
    return WEXITSTATUS(status);
}

static void check_exchange(const char *impair)
{
    struct pair pair;
    char text[ACTION_TEXT_MAX];

    start(&pair, (struct guest){.begun = false}, config_of(impair), 0);
    ck_assert_int_eq(host_run(pair.host, text), SERVER_DONE);
    ck_assert_str_eq(text, "all is well");
    ck_assert_uint_eq(pair.server.job.wrong, 0);
    ck_assert_int_ne(pair.server.job.thread, 0);
    ck_assert_int_ne(pair.server.job.thread, (pid_t)syscall(SYS_gettid));
    ck_assert_uint_eq(pair.server.records, 1);
    ck_assert_uint_ge(pair.server.turns, 1);
    ck_assert_str_eq(pair.server.event, "joined node=guest");
    ck_assert_uint_eq(host_garbage(pair.host), 0);
    ck_assert_int_eq(end_of(pair.guest), GUEST_DONE);
    host_free(pair.host);
}

START_TEST(host__exchange_compute_and_bye)
{
    check_exchange(NULL);
}
END_TEST

/* They leave within a few round trips.  A busy machine may hold them up, so one that is quick shows
 * that nobody waits for a time to pass. */
START_TEST(host__leaves_when_all_is_said)
{
    enum { TRIES = 10, SOON_MS = 1500 };
    bool is_soon = false;

    for (int i = 0; i < TRIES && !is_soon; i++) {
        struct timespec begun, ended;

        clock_gettime(CLOCK_MONOTONIC, &begun);
        check_exchange(NULL);
        clock_gettime(CLOCK_MONOTONIC, &ended);
        is_soon = (ended.tv_sec - begun.tv_sec) * 1000 + (ended.tv_nsec - begun.tv_nsec) / 1000000 <
                  SOON_MS;
    }
    ck_assert(is_soon);
}
END_TEST

START_TEST(host__sleeps_while_its_last_message_is_unacknowledged)
{
    enum { WAITS_MAX = 2000 }; /* retransmissions need far fewer, and a busy loop far more */
    struct pair pair;
    char text[ACTION_TEXT_MAX];
    int code;

    wait_count = 0;
    start(&pair, (struct guest){.freezes = true}, config_of(NULL), 0);
    code = host_run(pair.host, text);
    kill(pair.guest, SIGKILL);
    ck_assert_int_eq(waitpid(pair.guest, NULL, 0), pair.guest);
    ck_assert_int_eq(code, SERVER_DONE);
    ck_assert_uint_lt(wait_count, WAITS_MAX);
    host_free(pair.host);
}
END_TEST

START_TEST(host__exchange_through_an_impaired_link)
{
    check_exchange("loss=5%,duplicate=2%,reorder=2%,corrupt=2%,delay=200us,seed=3");
}
END_TEST

static void check_stop(struct guest guest, int signals, int code)
{
    struct host_config config = config_of(NULL);
    char text[ACTION_TEXT_MAX];
    struct pair pair;

    config.dead_ns = 1000000000;
    start(&pair, guest, config, signals);
    pair.server.ends_when_closed = true;
    ck_assert_int_eq(host_run(pair.host, text), SERVER_DONE);
    ck_assert_str_eq(text, "closed");
    ck_assert_int_eq(end_of(pair.guest), code);
    ck_assert_int_eq(end_of(pair.teller), 0);
    host_free(pair.host);
}

START_TEST(host__B23_a_signal_becomes_an_input)
{
    check_stop((struct guest){.idle = true}, 1, PROCESS_EXIT_STOPPED);
}
END_TEST

START_TEST(host__B23_a_doubled_signal_is_one_request)
{
    check_stop((struct guest){.idle = true}, 2, PROCESS_EXIT_STOPPED);
}
END_TEST

START_TEST(host__B23_a_later_signal_ends_it_at_once)
{
    check_stop((struct guest){.idle = true, .stubborn = true}, 3, PROCESS_EXIT_FORCED);
}
END_TEST

START_TEST(host__B06_a_port_in_use_is_an_error_with_errno)
{
    struct host_client client = server_client;
    struct host_config config = config_of(NULL);
    struct sockaddr_in addr = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof addr;
    struct host *host = NULL;
    char why[HOST_WHY_MAX], expected[120], text[RDT_ADDR_TEXT_MAX];
    int fd = socket(AF_INET, SOCK_DGRAM, 0);

    ck_assert_int_eq(bind(fd, (struct sockaddr *)&addr, sizeof addr), 0);
    ck_assert_int_eq(getsockname(fd, (struct sockaddr *)&addr, &len), 0);
    config.bind.port = ntohs(addr.sin_port);
    config.why = why;
    config.why_cap = sizeof why;
    ck_assert_int_eq(host_open(&host, &config, &client), RDT_ESYS);
    ck_assert_int_eq(errno, EADDRINUSE);
    rdt_addr_format(&config.bind, text);
    snprintf(expected, sizeof expected, "cannot listen at %s: Address already in use", text);
    ck_assert_str_eq(why, expected);
    ck_assert_ptr_null(host);
    close(fd);
    ck_assert_int_eq(host_open(&host, &config, &client), 0);
    host_free(host);
}
END_TEST

START_TEST(host__resolve_takes_numbers_and_names)
{
    struct rdt_addr want = rdt_addr_v4(127, 0, 0, 1, 7171);
    struct rdt_addr any = {.port = 7171};
    struct rdt_addr got;
    char why[256] = "";
    char text[RDT_ADDR_TEXT_MAX];

    ck_assert_int_eq(host_resolve(&got, 1, "127.0.0.1:7171", why, sizeof why), 1);
    ck_assert(rdt_addr_equal(&got, &want));
    ck_assert_int_eq(host_resolve(&got, 1, ":7171", why, sizeof why), 1);
    ck_assert(rdt_addr_equal(&got, &any));
    ck_assert_int_eq(host_resolve(&got, 1, "[::1]:7", why, sizeof why), 1);
    rdt_addr_format(&got, text);
    ck_assert_str_eq(text, "[::1]:7");
    ck_assert_msg(host_resolve(&got, 1, "localhost:7171", why, sizeof why) == 1, "%s", why);
    ck_assert_uint_eq(got.port, 7171);
    ck_assert_str_eq(why, "");
}
END_TEST

START_TEST(host__B06_resolve_names_what_it_cannot_take)
{
    static const char *const bad[] = {"",     "host",         "host:", "host:x", "h:65536",
                                      "h:-1", "fe80::1:7171", "[::1]", "h:1 ",   "[::1]:7x"};
    struct rdt_addr got = {.port = 1};
    char why[256];

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        ck_assert_msg(host_resolve(&got, 1, bad[i], why, sizeof why) < 0, "%s", bad[i]);
        ck_assert_msg(strncmp(why, bad[i], strlen(bad[i])) == 0, "%s", why);
        ck_assert_ptr_nonnull(strstr(why, "(allowed: HOST:PORT"));
    }
    /* The resolver rejects an empty label without sending a query. */
    ck_assert_int_lt(host_resolve(&got, 1, "no-such..invalid:7", why, sizeof why), 0);
    ck_assert_ptr_nonnull(strstr(why, "cannot resolve no-such..invalid: "));
    ck_assert_uint_eq(got.port, 1);
}
END_TEST

static uint64_t soon(const void *state)
{
    return ((const struct server *)state)->turns ? UINT64_MAX : 0;
}

static void leave_step(void *state, const struct input *input, uint64_t now_ns, struct actions *out)
{
    (void)now_ns;
    ((struct server *)state)->turns++;
    if (input->kind == IN_TIME)
        leave(out, SERVER_DONE, "nobody came");
}

/* Nothing else happens that could wake it: no connection, no peer, no progress line. */
START_TEST(host__B23_exit_without_a_connection_is_at_once)
{
    struct server server = {.turns = 0};
    struct host_client client = {
        .state = &server, .step = leave_step, .deadline = soon, .run = server_run};
    struct host_config config = {.connections_max = 4};
    char text[ACTION_TEXT_MAX];
    struct host *host;

    ck_assert_int_eq(host_open(&host, &config, &client), 0);
    ck_assert_int_eq(host_run(host, text), SERVER_DONE);
    ck_assert_str_eq(text, "nobody came");
    host_free(host);
}
END_TEST

#ifndef GRADWIRE_SANITIZED /* a sanitizer's own memory does not fit under a limit */
/* The budget relies on the estimate.  The loop's cases are limits of 3 and 64 GiB. */
START_TEST(host__the_estimate_of_the_transport_is_close)
{
    const rlim_t limit = (rlim_t)(_i == 0 ? 3 : 64) << 30;
    struct rdt_config config = host_transport_config(288);
    struct rdt_endpoint *ep;

    ck_assert_int_eq(setrlimit(RLIMIT_AS, &(struct rlimit){limit, limit}), 0);
    const double before_len = machine_here().mapped_len;
    const double estimate = (double)host_limited_len(config.connections_max);

    ck_assert_int_eq(rdt_open(&ep, &config), 0);
    ck_assert_double_eq_tol(machine_here().mapped_len - before_len, estimate, estimate / 50);
    rdt_free(ep);
}
END_TEST
#endif

int main(void)
{
    Suite *suite = suite_create("host");
    TCase *tcase = tcase_create("host");
    SRunner *runner;
    int failed;

    tcase_add_test(tcase, host__exchange_compute_and_bye);
    tcase_add_test(tcase, host__leaves_when_all_is_said);
    tcase_add_test(tcase, host__sleeps_while_its_last_message_is_unacknowledged);
    tcase_add_test(tcase, host__exchange_through_an_impaired_link);
    tcase_add_test(tcase, host__B23_a_signal_becomes_an_input);
    tcase_add_test(tcase, host__B23_a_doubled_signal_is_one_request);
    tcase_add_test(tcase, host__B23_a_later_signal_ends_it_at_once);
    tcase_add_test(tcase, host__B23_exit_without_a_connection_is_at_once);
    tcase_add_test(tcase, host__B06_a_port_in_use_is_an_error_with_errno);
    tcase_add_test(tcase, host__resolve_takes_numbers_and_names);
    tcase_add_test(tcase, host__B06_resolve_names_what_it_cannot_take);
#ifndef GRADWIRE_SANITIZED
    tcase_add_loop_test(tcase, host__the_estimate_of_the_transport_is_close, 0, 2);
#endif
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
