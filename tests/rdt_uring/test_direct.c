/* SPDX-License-Identifier: MIT */
/* Sending and receiving past the port.  The tests give the endpoints no time for a retransmission.
 */
#include "backend.h"
#include "rdt/uring/direct.h"
#include "rdt/uring/loop.h"

#include <check.h>
#include <string.h>

enum { DATAGRAM_BYTES = 1200, WAIT_NS = 100000000 };

struct side {
    struct rdt_uring *driver;
    struct rdt_endpoint *ep;
    struct rdt_conn conn;
};

static struct side client, server;
static uint8_t pattern[3 * DATAGRAM_BYTES];

static void open_side(struct side *side, bool no_gso)
{
    const struct rdt_uring_config driver = {.size = sizeof driver,
                                            .bind = rdt_addr_v4(127, 0, 0, 1, 0),
                                            .backend = wanted_backend(),
                                            .no_gso = no_gso};
    struct rdt_config config = {.size = sizeof config,
                                .listen = side == &server,
                                .dead_ns = RDT_FOREVER,
                                .cc = RDT_CC_FIXED,
                                .datagram_max = DATAGRAM_BYTES};

    ck_assert_int_eq(rdt_uring_entropy(config.entropy), 0);
    ck_assert_int_eq(rdt_uring_open(&side->driver, &driver), 0);
    ck_assert_int_eq(rdt_open(&side->ep, &config), 0);
}

/* Returns true once the side is connected. */
static bool run_side(struct side *side)
{
    struct rdt_event event;

    ck_assert_int_eq(rdt_uring_turn(side->driver, side->ep, 0, false), 0);
    if (!rdt_next_event(side->ep, &event))
        return false;
    ck_assert_int_eq(event.kind, RDT_EV_CONNECTED);
    side->conn = event.conn;
    return true;
}

static void start(bool no_gso)
{
    int connected_count = 0;

    for (size_t i = 0; i < sizeof pattern; i++)
        pattern[i] = (uint8_t)(i % 251);
    open_side(&client, no_gso);
    open_side(&server, no_gso);
    const struct rdt_addr address = rdt_uring_local(server.driver);

    ck_assert_int_eq(rdt_connect(client.ep, &address, loop_now(), &client.conn), 0);
    while (connected_count < 2 || rdt_has_output(client.ep) || rdt_has_output(server.ep))
        connected_count += run_side(&client) + run_side(&server);
}

static void stop(void)
{
    rdt_uring_free(client.driver);
    rdt_uring_free(server.driver);
    rdt_free(client.ep);
    rdt_free(server.ep);
}

START_TEST(direct__a_message_arrives_even_if_the_loop_must_send_it)
{
    const bool no_gso = _i == 1;
    const struct rdt_message message = {.body = pattern, .body_len = sizeof pattern};
    struct rdt_event event;

    start(no_gso);
    struct direct *sending = loop_direct(client.driver);
    struct direct *receiving = loop_direct(server.driver);

    if (!sending) { /* Linux 6.0 */
        ck_assert_int_eq(wanted_backend(), RDT_BACKEND_IO_URING);
        stop();
        return;
    }
    ck_assert_int_eq(rdt_send(client.ep, client.conn, &message, loop_now()), 0);
    ck_assert(direct_send(sending, client.ep, loop_now()) == !no_gso);
    if (no_gso) {
        uint64_t until_ns = 0;

        ck_assert_ptr_null(loop_direct(client.driver));
        ck_assert_int_eq(loop_send(client.driver, client.ep, &until_ns), 0);
        ck_assert_int_eq(rdt_uring_wait(client.driver, 0), 0);
    }
    while (!rdt_next_event(server.ep, &event)) {
        ck_assert(!direct_wait(receiving, true, WAIT_NS));
        direct_receive(receiving, server.ep, loop_now());
    }
    ck_assert_int_eq(event.kind, RDT_EV_MESSAGE);
    ck_assert_uint_eq(event.len, sizeof pattern);
    ck_assert(memcmp(event.bytes, pattern, sizeof pattern) == 0);
    rdt_uring_wake(server.driver);
    ck_assert(direct_wait(receiving, false, WAIT_NS));
    ck_assert(direct_wait(receiving, true, WAIT_NS));
    stop();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("direct");
    TCase *tcase = tcase_create("direct");
    SRunner *runner = srunner_create(suite);
    const bool can_run = backend_is_possible();
    int failed;

    tcase_add_loop_test(tcase, direct__a_message_arrives_even_if_the_loop_must_send_it, 0, 2);
    suite_add_tcase(suite, tcase);
    if (can_run)
        srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return can_run ? failed > 0 : 77;
}
