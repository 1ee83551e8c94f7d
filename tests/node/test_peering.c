/* SPDX-License-Identifier: MIT */
/* Two nodes' ends of a peer connection; the test carries the messages. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "tests/cluster/actions.h"
#include <cluster/member/peering.h>

static const struct rdt_conn conn = {.slot = 1, .generation = 1};
static const struct rdt_addr address = {.ip = {[10] = 0xff, 0xff, 10, 0, 0, 1}, .port = 7};
static const struct input chunk = {.kind = IN_MESSAGE,
                                   .conn = {.slot = 1, .generation = 1},
                                   .head = {.kind = MSG_CHUNK, .run_id = 99}};

static struct side {
    struct peering peering;
    struct uplink uplink;
    struct actions actions; /* all so far */
} a, b;

static void open_side(struct side *side, uint32_t id)
{
    const struct view view = {.peers_count = 1,
                              .peers = {{.id = 3 - id, .contact.observed = address}}};

    *side = (struct side){.uplink = {.run_id = 99, .id = id, .out = &side->actions, .now = 1}};
    peering_init(&side->peering, &side->uplink);
    peering_set_view(&side->peering, view.peers, view.peers_count);
}

static void set_up(void)
{
    open_side(&a, 1);
    open_side(&b, 2);
}

static void tear_down(void)
{
    actions_discard(&a.actions);
    actions_discard(&b.actions);
}

/* A dials B. */
static void happens(struct side *side, enum input_kind kind)
{
    peering_on_input(
        &side->peering,
        &(struct input){.kind = kind, .conn = conn, .peer = address, .incoming = side == &b});
}

/* Delivers the first message of this kind, if there is one, as if the receiver's peer had sent it.
 */
static void pass(const struct side *from, enum message_kind kind, struct side *to)
{
    const struct action *action = actions_sent(&from->actions, kind);
    struct input input = {.kind = IN_MESSAGE, .conn = conn};

    if (!action)
        return;
    input.head = action->head;
    input.body = action->body;
    input.body_len = action->body_len;
    ck_assert(!peering_on_input(&to->peering, &input));
}

static void handshake(int rounds)
{
    happens(&a, IN_CONNECTED);
    happens(&b, IN_CONNECTED);
    for (int i = 0; i < rounds; i++) {
        pass(&a, i ? MSG_PEER_READY : MSG_PEER_HELLO, &b);
        pass(&b, i ? MSG_PEER_READY : MSG_PEER_HELLO, &a);
    }
}

static bool sends_directly(struct side *side)
{
    ck_assert_ptr_nonnull(peering_message(&side->peering, 0, 4));
    return step_same_conn(side->actions.items[side->actions.count - 1].conn, conn);
}

/* A failed handshake must not disturb the run either. */
static void expect_rejected(struct side *side)
{
    ck_assert_ptr_nonnull(actions_find(&side->actions, ACT_ABORT));
    ck_assert(!peering_on_input(&side->peering, &chunk) && !sends_directly(side));
    happens(side, IN_CLOSED);
    ck_assert_ptr_null(actions_sent(&side->actions, MSG_FAULT));
}

static void pass_ms(struct side *side, uint64_t ms)
{
    actions_discard(&side->actions);
    side->uplink.now += ms * 1000000;
    peering_on_time(&side->peering);
}

START_TEST(peering__chunks_go_directly_once_both_have_accepted_the_hello)
{
    handshake(1);
    ck_assert(peering_on_input(&a.peering, &chunk) && peering_on_input(&b.peering, &chunk));
    ck_assert(!sends_directly(&a) && !peering_is_settled(&a.peering));
    pass(&b, MSG_PEER_READY, &a);
    ck_assert(sends_directly(&a) && peering_is_settled(&a.peering));
}
END_TEST

START_TEST(peering__our_own_id_or_another_run_is_rejected)
{
    if (_i == 0)
        a.uplink.id = b.uplink.id;
    else
        a.uplink.run_id++;
    handshake(2);
    expect_rejected(&b);
}
END_TEST

START_TEST(peering__a_chunk_before_the_hello_is_rejected)
{
    handshake(0);
    ck_assert(!peering_on_input(&b.peering, &chunk));
    expect_rejected(&b);
}
END_TEST

START_TEST(peering__an_unfinished_handshake_expires)
{
    handshake(0);
    pass_ms(&b, 10000);
    expect_rejected(&b);
}
END_TEST

START_TEST(peering__the_lower_id_dials_first_and_the_relay_is_the_fallback)
{
    pass_ms(&a, 0);
    pass_ms(&b, 0);
    ck_assert(actions_find(&a.actions, ACT_CONNECT) && !actions_find(&b.actions, ACT_CONNECT));
    pass_ms(&b, 200);
    ck_assert(actions_find(&b.actions, ACT_CONNECT) && !peering_is_settled(&b.peering));
    pass_ms(&b, 800);
    ck_assert(peering_is_settled(&b.peering) && !sends_directly(&b));
}
END_TEST

START_TEST(peering__a_lost_link_is_reported)
{
    handshake(2);
    happens(&a, IN_CLOSED);
    ck_assert(actions_sent(&a.actions, MSG_FAULT) && !sends_directly(&a));
}
END_TEST

static void introduce(struct side *side, uint32_t id)
{
    uint8_t body[VIEW_PEER_LEN_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_view_peer(&w, &(struct view_peer){.id = id, .contact.observed = address});
    ck_assert(
        peering_on_introduce(&side->peering, &(struct input){.body = body, .body_len = w.len}));
}

START_TEST(peering__a_partner_outlasts_views_and_does_not_affect_them)
{
    struct status status = {.links_count = 0};
    struct rdt_conn found = {0};

    peering_set_view(&a.peering, NULL, 0);
    introduce(&a, 2);
    ck_assert(peering_is_settled(&a.peering));
    ck_assert_int_eq(peering_path_to(&a.peering, 2, &found), PATH_PENDING);
    handshake(2);
    peering_set_view(&a.peering, NULL, 0);
    ck_assert_int_eq(peering_path_to(&a.peering, 2, &found), PATH_DIRECT);
    peering_report(&a.peering, &status);
    ck_assert_uint_eq(status.links_count, 0);
    happens(&a, IN_CLOSED);
    ck_assert(!peering_uses(&a.peering, 2, found));
    ck_assert_ptr_null(actions_sent(&a.actions, MSG_FAULT));
    pass_ms(&a, 60000);
    ck_assert_ptr_null(actions_find(&a.actions, ACT_CONNECT));
}
END_TEST

START_TEST(peering__partners_replace_each_other_but_no_peer_of_the_view)
{
    handshake(2);
    for (uint32_t id = 3; id < 2 * PEERS_MAX; id++)
        introduce(&a, id);
    ck_assert_uint_eq(a.peering.peers.count, 1 + PEERS_PARTNERS_MAX);
    ck_assert(sends_directly(&a));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("peering");
    TCase *tcase = tcase_create("peering");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_test(tcase, peering__chunks_go_directly_once_both_have_accepted_the_hello);
    tcase_add_loop_test(tcase, peering__our_own_id_or_another_run_is_rejected, 0, 2);
    tcase_add_test(tcase, peering__a_chunk_before_the_hello_is_rejected);
    tcase_add_test(tcase, peering__an_unfinished_handshake_expires);
    tcase_add_test(tcase, peering__the_lower_id_dials_first_and_the_relay_is_the_fallback);
    tcase_add_test(tcase, peering__a_lost_link_is_reported);
    tcase_add_test(tcase, peering__a_partner_outlasts_views_and_does_not_affect_them);
    tcase_add_test(tcase, peering__partners_replace_each_other_but_no_peer_of_the_view);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
