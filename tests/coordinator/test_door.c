/* SPDX-License-Identifier: MIT */
/* The door of a run: who may come in, with a token (see also test_token.c, e2e_b06_*), and in time.
 */
#include "bench.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

static const char secret[] = "known to all of them";
static struct token ours, theirs; /* one secret, in two processes */

static void open_with_token(void)
{
    static const uint8_t seeds[2][TOKEN_SEED] = {{1}, {2}};

    token_init(&ours, secret, strlen(secret), seeds[0]);
    token_init(&theirs, secret, strlen(secret), seeds[1]);
    configure_bench(&bench_config, 1);
    bench.config.lifecycle.members.token = &ours;
    start_bench();
}

static void connect_to(uint32_t idx)
{
    feed((struct input){.kind = IN_CONNECTED,
                        .conn = conn_of(idx),
                        .peer = rdt_addr_v4(10, 0, 0, 7, 9),
                        .incoming = true});
}

/* HELLO; what came back is checked as a node does. */
static struct token_nonces greet(uint32_t idx)
{
    struct token_nonces nonces;
    struct body_challenge challenge;
    const struct action *action;

    connect_to(idx);
    token_nonce(&theirs, nonces.node);
    hear(idx, (struct message){.kind = MSG_HELLO}, nonces.node, sizeof nonces.node);
    ck_assert(sent(MSG_CHALLENGE));
    action = must(did(ACT_SEND));
    ck_assert(body_challenge_decode(&challenge, action->body, action->body_len));
    memcpy(nonces.coordinator, challenge.nonce, sizeof challenge.nonce);
    ck_assert(token_proves(&theirs, TOKEN_COORDINATOR, &nonces, NULL, 0, challenge.proof));
    return nonces;
}

static size_t proven_join(uint8_t body[BODY_MAX], uint64_t instance,
                          const struct token_nonces *nonces)
{
    struct body_join join = {.instance = instance, .threads = 1, .name = "someone"};
    size_t len = body_join_encode(&join, body);

    token_prove(&theirs, TOKEN_NODE, nonces, body, len, body + len);
    return len + TOKEN_PROOF;
}

static void refused_for_good(const char *with)
{
    char text[BODY_TEXT_MAX] = "";

    ck_assert(!sent(MSG_WELCOME));
    for (size_t i = 0; i < bench.actions.count; i++) {
        const struct action *action = &bench.actions.items[i];

        if (action->kind != ACT_SEND || action->head.kind != MSG_REFUSE)
            continue;
        ck_assert_uint_eq(action->head.aux, 1);
        ck_assert(body_refuse_decode(text, action->body, action->body_len));
    }
    ck_assert_msg(strstr(text, with), "%s", text);
}

START_TEST(door__B06_who_holds_the_token_comes_in)
{
    static uint8_t body[BODY_MAX];
    struct token_nonces nonces;

    open_with_token();
    nonces = greet(0);
    hear(0, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, body,
         proven_join(body, 1, &nonces));
    ck_assert(sent(MSG_WELCOME));
    ready(0);
    ck_assert(run_until(MSG_RUN));
    close_bench();
}
END_TEST

START_TEST(door__B06_without_or_with_a_wrong_proof_it_stays_outside)
{
    static uint8_t body[BODY_MAX];
    struct token_nonces nonces;
    size_t len;

    open_with_token();
    join(0, 1);
    refused_for_good("requires a token");
    ck_assert(said("refused node=n0 reason=token"));
    nonces = greet(1);
    len = proven_join(body, 2, &nonces);
    body[0] ^= 1; /* another instance than the proof vouches for */
    hear(1, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, body, len);
    refused_for_good("token mismatch");
    ck_assert(said("refused node=someone reason=token"));
    /* A proof without a challenge: it cannot be of this connection. */
    connect_to(2);
    hear(2, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, body,
         proven_join(body, 3, &nonces));
    refused_for_good("requires a token");
    ck_assert_ptr_null(did(ACT_EXIT));
    close_bench();
}
END_TEST

START_TEST(door__B06_a_repeated_proof_is_worth_nothing)
{
    static uint8_t body[BODY_MAX];
    struct token_nonces nonces;
    size_t len;

    open_with_token();
    nonces = greet(0);
    len = proven_join(body, 1, &nonces);
    hear(0, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, body, len);
    ck_assert(sent(MSG_WELCOME));
    lose(0);
    /* The same bytes on a new connection, with the same HELLO. */
    connect_to(1);
    hear(1, (struct message){.kind = MSG_HELLO}, nonces.node, sizeof nonces.node);
    ck_assert(sent(MSG_CHALLENGE));
    hear(1, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, body, len);
    refused_for_good("token mismatch");
    close_bench();
}
END_TEST

START_TEST(door__B06_a_run_without_a_token_wants_none)
{
    uint8_t nonce[TOKEN_NONCE] = {5};

    open_bench(1);
    connect_to(0);
    hear(0, (struct message){.kind = MSG_HELLO}, nonce, sizeof nonce);
    refused_for_good("has no token");
    ck_assert(said("refused node=10.0.0.7:9 reason=token"));
    close_bench();
}
END_TEST

START_TEST(door__B06_a_node_that_finds_our_token_wrong_is_noted)
{
    open_with_token();
    greet(0);
    hear(0, (struct message){.kind = MSG_HELLO}, NULL, 0); /* nor does a second HELLO matter */
    ck_assert_uint_eq(bench.actions.count, 0);
    hear(0, (struct message){.kind = MSG_LEAVE, .aux = LEAVE_TOKEN}, NULL, 0);
    ck_assert(said("refused node=10.0.0.7:9 reason=token"));
    ck_assert_ptr_nonnull(did(ACT_ABORT));
    close_bench();
}
END_TEST

/* ---------- in time ---------- */

static void join_named(uint32_t idx, const char *name)
{
    static uint8_t body[BODY_MAX];
    struct body_join join = {.instance = 10 + idx, .threads = 1};

    memcpy(join.name, name, strlen(name));
    connect_to(idx);
    hear(idx, (struct message){.kind = MSG_JOIN, .first = MESSAGE_PROTOCOL}, body,
         body_join_encode(&join, body));
}

START_TEST(door__who_never_joins_makes_room)
{
    open_bench(1);
    connect_to(0);
    pass_seconds(9);
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(1);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 0);
    ck_assert(said("dropped peer=10.0.0.7:9 reason=never-joined"));
    pass_seconds(1); /* once is enough */
    ck_assert_ptr_null(did(ACT_ABORT));
    close_bench();
}
END_TEST

START_TEST(door__who_only_says_hello_makes_room_as_well)
{
    open_with_token();
    greet(0);
    pass_seconds(10);
    ck_assert_ptr_nonnull(did(ACT_ABORT));
    close_bench();
}
END_TEST

START_TEST(door__who_is_never_ready_is_lost)
{
    open_bench(2);
    join(0, 1);
    ready(0);
    join(1, 2);
    pass_seconds(49);
    ck_assert_ptr_null(did(ACT_ABORT));
    pass_seconds(1);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 1);
    feed((struct input){.kind = IN_CLOSED, .conn = conn_of(1), .reason = RDT_CLOSED_LOCAL});
    ck_assert(said("lost node=n1 reason=stuck"));
    /* It may try again, and the one that is ready is asked for nothing. */
    join(2, 2);
    ck_assert(sent(MSG_WELCOME));
    ready(2);
    ck_assert(run_until(MSG_RUN));
    close_bench();
}
END_TEST

START_TEST(door__two_processes_may_end_at_once)
{
    open_bench(3);
    join_named(0, "n1");
    join_named(1, "n2");
    join_named(2, "n3");
    members_ended(&bench.life->members, "n1");
    members_ended(&bench.life->members, "n3");
    pass_seconds(1);
    ck_assert_uint_eq(must(did(ACT_ABORT))->conn.slot, 0);
    ck_assert_uint_eq(bench.actions.count, 2);
    ck_assert_uint_eq(bench.actions.items[1].conn.slot, 2);
    close_bench();
}
END_TEST

START_TEST(door__another_protocol_version_is_refused)
{
    static uint8_t body[BODY_MAX];
    const struct body_join join = {.instance = 1, .threads = 1, .name = "other"};

    open_bench(1);
    connect_to(0);
    hear(0, (struct message){.kind = MSG_JOIN, .first = _i ? MESSAGE_PROTOCOL + 1 : 0}, body,
         body_join_encode(&join, body));
    refused_for_good("version mismatch");
    close_bench();
}
END_TEST

START_TEST(door__other_numerics_are_refused)
{
    open_bench(1);
    join(0, 1);
    bench.problem->fingerprint ^= 1;
    ready(0);
    refused_for_good("numerics differ");
    close_bench();
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("door");
    TCase *tcase = tcase_create("door");
    SRunner *runner;
    int failed;

    tcase_add_test(tcase, door__B06_who_holds_the_token_comes_in);
    tcase_add_test(tcase, door__B06_without_or_with_a_wrong_proof_it_stays_outside);
    tcase_add_test(tcase, door__B06_a_repeated_proof_is_worth_nothing);
    tcase_add_test(tcase, door__B06_a_run_without_a_token_wants_none);
    tcase_add_test(tcase, door__B06_a_node_that_finds_our_token_wrong_is_noted);
    tcase_add_test(tcase, door__who_never_joins_makes_room);
    tcase_add_test(tcase, door__who_only_says_hello_makes_room_as_well);
    tcase_add_test(tcase, door__who_is_never_ready_is_lost);
    tcase_add_test(tcase, door__two_processes_may_end_at_once);
    tcase_add_loop_test(tcase, door__another_protocol_version_is_refused, 0, 2);
    tcase_add_test(tcase, door__other_numerics_are_refused);
    suite_add_tcase(suite, tcase);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
