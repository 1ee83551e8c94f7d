/* SPDX-License-Identifier: MIT */
/* Two nodes' ends of a peer connection; the test carries the messages. */
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "tests/cluster/actions.h"
#include <node/train/peers.h>

static const struct rdt_conn conn = {.slot = 1, .generation = 1};
static const struct input chunk = {.kind = IN_MESSAGE,
                                   .conn = {.slot = 1, .generation = 1},
                                   .head = {.kind = MSG_CHUNK, .run_id = 99}};

static struct side {
    struct peers peers;
    struct uplink uplink;
    struct token token;
    struct actions actions; /* all so far */
} a, b;

static void open_side(struct side *side, uint32_t id)
{
    static const char secret[] = "correct horse battery staple";
    const uint8_t seed[TOKEN_SEED] = {(uint8_t)id};
    const struct view view = {.peers_count = 1, .peers = {{.id = 3 - id}}};

    *side = (struct side){.uplink = {.run_id = 99, .id = id, .out = &side->actions, .now = 1},
                          .peers = {.uplink = &side->uplink, .token = &side->token}};
    token_init(&side->token, secret, strlen(secret), seed);
    peers_set_view(&side->peers, &view);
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
    peers_on_input(&side->peers,
                   &(struct input){.kind = kind, .conn = conn, .incoming = side == &b});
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
    if (from == to)
        input.head.first = 3 - to->uplink.id;
    ck_assert(!peers_on_input(&to->peers, &input));
}

static void handshake(int rounds)
{
    happens(&a, IN_CONNECTED);
    happens(&b, IN_CONNECTED);
    for (int i = 0; i < rounds; i++) {
        pass(&a, (enum message_kind)(MSG_PEER_HELLO + i), &b);
        pass(&b, (enum message_kind)(MSG_PEER_HELLO + i), &a);
    }
}

static bool sends_directly(struct side *side)
{
    ck_assert_ptr_nonnull(peers_message(&side->peers, 0, 4));
    return step_same_conn(side->actions.items[side->actions.count - 1].conn, conn);
}

/* A failed handshake must not disturb the run either. */
static void expect_rejected(struct side *side)
{
    ck_assert_ptr_nonnull(actions_find(&side->actions, ACT_ABORT));
    ck_assert(!peers_on_input(&side->peers, &chunk) && !sends_directly(side));
    happens(side, IN_CLOSED);
    ck_assert_ptr_null(actions_sent(&side->actions, MSG_FAULT));
}

static void pass_ms(struct side *side, uint64_t ms)
{
    actions_discard(&side->actions);
    side->uplink.now += ms * 1000000;
    peers_on_time(&side->peers);
}

START_TEST(peers__chunks_go_directly_once_both_have_accepted_the_proof)
{
    if (_i)
        a.peers.token = b.peers.token = NULL;
    handshake(2);
    ck_assert(peers_on_input(&a.peers, &chunk) && peers_on_input(&b.peers, &chunk));
    ck_assert(!sends_directly(&a) && !peers_are_settled(&a.peers));
    pass(&b, MSG_PEER_READY, &a);
    ck_assert(sends_directly(&a) && peers_are_settled(&a.peers));
}
END_TEST

START_TEST(peers__a_wrong_token_no_token_or_another_run_is_rejected)
{
    if (_i == 0)
        a.token.key[0] ^= 1;
    else if (_i == 1)
        a.peers.token = NULL;
    else
        a.uplink.run_id++;
    handshake(3);
    expect_rejected(&b);
}
END_TEST

START_TEST(peers__a_replayed_handshake_is_rejected)
{
    handshake(3);
    happens(&b, IN_CLOSED);
    actions_discard(&b.actions);
    happens(&b, IN_CONNECTED);
    pass(&a, MSG_PEER_HELLO, &b);
    pass(&a, MSG_PEER_PROOF, &b);
    expect_rejected(&b);
}
END_TEST

START_TEST(peers__a_reflected_proof_is_rejected)
{
    struct side *side = _i ? &a : &b;

    handshake(0);
    pass(&a, MSG_PEER_HELLO, side);
    pass(side, MSG_PEER_PROOF, side);
    expect_rejected(side);
}
END_TEST

START_TEST(peers__a_chunk_before_the_proof_is_rejected)
{
    handshake(_i);
    ck_assert(!peers_on_input(&b.peers, &chunk));
    expect_rejected(&b);
}
END_TEST

START_TEST(peers__an_unfinished_handshake_expires)
{
    handshake(1);
    pass_ms(&b, 10000);
    expect_rejected(&b);
}
END_TEST

START_TEST(peers__the_lower_id_dials_first_and_the_relay_is_the_fallback)
{
    pass_ms(&a, 0);
    pass_ms(&b, 0);
    ck_assert(actions_find(&a.actions, ACT_CONNECT) && !actions_find(&b.actions, ACT_CONNECT));
    pass_ms(&b, 200);
    ck_assert(actions_find(&b.actions, ACT_CONNECT) && !peers_are_settled(&b.peers));
    pass_ms(&b, 800);
    ck_assert(peers_are_settled(&b.peers) && !sends_directly(&b));
}
END_TEST

START_TEST(peers__a_lost_link_is_reported)
{
    handshake(3);
    happens(&a, IN_CLOSED);
    ck_assert(actions_sent(&a.actions, MSG_FAULT) && !sends_directly(&a));
}
END_TEST

/* The example of docs/protocol.md, computed with Python's hashlib. */
START_TEST(peers__the_proof_has_its_golden_bytes)
{
    static const uint8_t golden[TOKEN_PROOF] = {0x9e, 0x41, 0x19, 0x7c, 0x8d, 0xf7, 0x7b, 0x01,
                                                0x5b, 0xa7, 0xcb, 0x21, 0x2c, 0x3f, 0x6c, 0xb5,
                                                0x5f, 0x15, 0x38, 0x3e, 0xf8, 0x76, 0x75, 0xf2,
                                                0xed, 0x32, 0x9a, 0xc5, 0xac, 0xe1, 0x3a, 0x9e};
    uint8_t nonce[TOKEN_NONCE];
    const struct input hello = {.kind = IN_MESSAGE,
                                .conn = conn,
                                .head = {.kind = MSG_PEER_HELLO, .run_id = 99, .first = 2},
                                .body = nonce,
                                .body_len = sizeof nonce};

    happens(&a, IN_CONNECTED);
    for (size_t i = 0; i < TOKEN_NONCE; i++) {
        a.peers.links[conn.slot].nonces.node[i] = (uint8_t)i;
        nonce[i] = (uint8_t)(TOKEN_NONCE + i);
    }
    peers_on_input(&a.peers, &hello);
    ck_assert_mem_eq(a.actions.items[a.actions.count - 1].body, golden, sizeof golden);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("peers");
    TCase *tcase = tcase_create("peers");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(tcase, set_up, tear_down);
    tcase_add_loop_test(tcase, peers__chunks_go_directly_once_both_have_accepted_the_proof, 0, 2);
    tcase_add_loop_test(tcase, peers__a_wrong_token_no_token_or_another_run_is_rejected, 0, 3);
    tcase_add_test(tcase, peers__a_replayed_handshake_is_rejected);
    tcase_add_loop_test(tcase, peers__a_reflected_proof_is_rejected, 0, 2);
    tcase_add_loop_test(tcase, peers__a_chunk_before_the_proof_is_rejected, 0, 2);
    tcase_add_test(tcase, peers__an_unfinished_handshake_expires);
    tcase_add_test(tcase, peers__the_lower_id_dials_first_and_the_relay_is_the_fallback);
    tcase_add_test(tcase, peers__a_lost_link_is_reported);
    tcase_add_test(tcase, peers__the_proof_has_its_golden_bytes);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
