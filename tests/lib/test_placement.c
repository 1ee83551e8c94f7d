/* SPDX-License-Identifier: MIT */
/* Chunks go from verified packets to the caller's vector, and never after the call has ended. */
#include "network.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

enum { RANKS_MAX = 5, LEN = 1 << 20, POISON = 0xa5 };
enum { ROUGH = 1, KEYED = 2, UNALIGNED = 4, VARIANTS = 8, RELAYED = 8 };

static const uint8_t key[RDT_KEY_BYTES] = {7};

static _Alignas(8) uint8_t inputs[RANKS_MAX][LEN], vectors[RANKS_MAX][LEN], expected[LEN];
static struct gradwire_request *requests[RANKS_MAX];

static void open_group(uint32_t size, unsigned variant)
{
    network_datagram_len = variant & UNALIGNED ? 1451 : 1472;
    network_key = variant & KEYED ? key : NULL;
    network_open(size, true);
    network.random += variant;
    network.has_gro = true;
    if (variant & RELAYED)
        network_cut(1, 2, true);
    network_connect();
    network_run_ms(20);
    /* Two ranks use the mesh only on a path that is shorter than any simulated one. */
    for (uint32_t r = 0; size == 2 && r < size; r++)
        network.ranks[r].member.topology.surveys[0].pair_rtt_ns = 1;
    if (variant & ROUGH) {
        network.loss_percent = network.corrupt_percent = 2;
        network.duplicate_percent = network.overtake_percent = 2;
    }
}

/* Any 2, 4 or 8 of these bytes are a float of moderate size with a full mantissa, so the order of a
 * sum shows. */
static void fill_inputs(void)
{
    uint64_t random = 1;

    for (uint32_t r = 0; r < network.size; r++) {
        for (size_t i = 0; i < LEN; i++) {
            random = random * 6364136223846793005U + 1442695040888963407U;
            const uint8_t byte = (uint8_t)(random >> 56);

            inputs[r][i] = i % 2 ? (uint8_t)((byte & 0x80) | (0x3e + byte % 4)) : byte;
        }
        memcpy(vectors[r], inputs[r], LEN);
    }
}

static void start_all(enum call_kind kind, struct gradwire_args args, bool is_in_place)
{
    args.size = sizeof args;
    for (uint32_t r = 0; r < network.size; r++) {
        args.in = is_in_place ? vectors[r] : inputs[r];
        args.out = vectors[r];
        requests[r] = network_start(r, kind, &args);
    }
}

static void finish_all(void)
{
    for (uint32_t r = 0; r < network.size; r++)
        network_expect(requests[r], 0, "");
}

static uint64_t placed_len(uint32_t rank)
{
    return collective_placed_len(network.ranks[rank].member.sequencer.engine);
}

/* The tree adds neighbours, and then neighbouring sums.  An absent rank adds zero. */
static float tree_sum(size_t idx)
{
    float terms[RANKS_MAX] = {0};

    for (uint32_t r = 0; r < RANKS_MAX && r < network.size; r++)
        memcpy(&terms[r], inputs[r] + idx * sizeof(float), sizeof(float));
    return ((terms[0] + terms[1]) + (terms[2] + terms[3])) + terms[4];
}

static void expect_everywhere(size_t len)
{
    for (uint32_t r = 0; r < network.size; r++)
        ck_assert_msg(memcmp(vectors[r], expected, len) == 0, "rank %u has a wrong result", r);
}

static void sum_floats(bool is_in_place)
{
    fill_inputs();
    start_all(CALL_ALL_REDUCE, (struct gradwire_args){.count = LEN / sizeof(float)}, is_in_place);
    finish_all();
    for (size_t i = 0; i < LEN / sizeof(float); i++)
        memcpy(expected + i * sizeof(float), &(float){tree_sum(i)}, sizeof(float));
    expect_everywhere(LEN);
}

START_TEST(a_sum__has_the_bits_of_the_tree_on_any_network)
{
    open_group(2 + (uint32_t)_i / VARIANTS, (unsigned)_i % VARIANTS);
    sum_floats(_i % 3 > 0);
    ck_assert_uint_gt(placed_len(0), LEN / 4);
}
END_TEST

START_TEST(a_sum__has_its_bits_through_a_relay_or_the_ranks_of_a_host)
{
    if (_i == 1)
        network_layout = (struct layout){.first[LAYOUT_HOST] = {0, 0, 2, 2, 2}};
    open_group(RANKS_MAX, _i == 0 ? ROUGH | RELAYED : ROUGH);
    sum_floats(true);
    for (uint32_t r = 0; r < RANKS_MAX; r++)
        ck_assert_uint_gt(placed_len(r), LEN / 4);
}
END_TEST

/* A total and an owner's last term are placed, which for two ranks is all that they receive. */
START_TEST(a_pair__places_every_byte)
{
    open_group(2, _i ? KEYED : 0);
    sum_floats(true);
    ck_assert_uint_eq(placed_len(0), LEN);
    ck_assert_uint_eq(placed_len(1), LEN);
}
END_TEST

/* 44 packets of 1,416 bytes are a GSO batch.  A codec keeps the chunks that decide its bits. */
START_TEST(a_chunk__fits_one_batch_unless_it_is_encoded)
{
    const bool is_encoded = _i == 1;

    open_group(2, 0);
    fill_inputs();
    start_all(
        CALL_ALL_REDUCE,
        (struct gradwire_args){.count = LEN / sizeof(float), .codec = is_encoded ? "int8" : NULL},
        true);
    network_run_ms(1);
    const size_t chunk_len = requests[0]->call.collective.chunk_len;

    ck_assert_int_eq(chunk_len > 0 && COLLECTIVE_HEADER + chunk_len <= (size_t)44 * 1416,
                     !is_encoded);
    finish_all();
}
END_TEST

/* An independent witness: the engine could not have used a chunk that is still incomplete. */
START_TEST(a_total__is_in_the_vector_before_its_message_is_whole)
{
    enum { CHUNK_LEN = 60000 };

    open_group(2, 0);
    fill_inputs();
    network.paths[0].byte_ns = 100;
    start_all(CALL_BROADCAST, (struct gradwire_args){.count = CHUNK_LEN / sizeof(float)}, true);
    for (int ms = 0; ms < 100 && memcmp(vectors[1], inputs[0], 1000) != 0; ms++)
        network_run_ms(1);
    ck_assert_mem_eq(vectors[1], inputs[0], 1000);
    ck_assert_mem_eq(vectors[1] + CHUNK_LEN - 1000, inputs[1] + CHUNK_LEN - 1000, 1000);
    finish_all();
    ck_assert_mem_eq(vectors[1], inputs[0], CHUNK_LEN);
}
END_TEST

START_TEST(totals__are_placed_for_any_number_of_ranks)
{
    static const enum call_kind kinds[] = {CALL_ALL_GATHER, CALL_BROADCAST, CALL_ALL_TO_ALL};
    const enum call_kind kind = kinds[_i / 2];
    const bool is_rough = _i % 2;
    const size_t block_len = LEN / RANKS_MAX;

    open_group(RANKS_MAX, is_rough ? ROUGH : 0);
    fill_inputs();
    start_all(kind, (struct gradwire_args){.count = block_len, .dtype = GRADWIRE_U8},
              kind == CALL_BROADCAST);
    finish_all();
    for (uint32_t r = 1; r < RANKS_MAX; r++) {
        const uint32_t blocks = kind == CALL_BROADCAST ? 1 : RANKS_MAX;
        const size_t received_len = (kind == CALL_BROADCAST ? 1 : RANKS_MAX - 1) * block_len;

        for (uint32_t k = 0; k < blocks; k++) {
            const uint8_t *block = inputs[k] + (kind == CALL_ALL_TO_ALL ? r * block_len : 0);

            ck_assert(memcmp(vectors[r] + k * block_len, block, block_len) == 0);
        }
        ck_assert_uint_ge(placed_len(r), is_rough ? 1 : received_len);
    }
}
END_TEST

/* The oracle combines whole vectors.  Of three ranks, the last is added to the sum of the others.
 */
START_TEST(every_type_and_reduction__has_the_bits_of_whole_vectors)
{
    const enum element_type type = (enum element_type)_i;
    const size_t count = 100003 / element_width(type);

    open_group(3, ROUGH | UNALIGNED);
    fill_inputs();
    for (unsigned reduction = 0; reduction < ELEMENT_REDUCTIONS; reduction++) {
        element_combine *combine = element_combiner((struct element_op){type, reduction});

        if (!combine)
            continue;
        start_all(CALL_ALL_REDUCE,
                  (struct gradwire_args){.count = count,
                                         .dtype = (enum gradwire_dtype)type,
                                         .reduction = (enum gradwire_reduction)reduction},
                  false);
        finish_all();
        combine(expected, inputs[0], inputs[1], count);
        combine(expected, expected, inputs[2], count);
        if (reduction == ELEMENT_AVG)
            element_divide(type, expected, count, 3);
        expect_everywhere(count * element_width(type));
    }
    ck_assert_uint_gt(placed_len(0), 0);
}
END_TEST

START_TEST(a_late_rank__gets_the_chunks_that_came_before_its_call)
{
    open_group(3, ROUGH);
    fill_inputs();
    for (uint32_t r = 0; r < 3; r++) {
        requests[r] = network_start(r, CALL_ALL_GATHER,
                                    GRADWIRE_ARGS(.in = inputs[r], .out = vectors[r],
                                                  .count = LEN / 4, .dtype = GRADWIRE_U8));
        network_run_ms(3 + 20 * (uint64_t)_i);
        memcpy(expected + (size_t)r * LEN / 4, inputs[r], LEN / 4);
    }
    finish_all();
    expect_everywhere(3 * LEN / 4);
}
END_TEST

static bool is_placing(uint32_t rank)
{
    const struct member *member = &network.ranks[rank].member;

    for (size_t slot = 0; slot < PEERS_LINKS_MAX; slot++)
        if (member->posts.connections[slot].begun)
            return placed_len(rank) > 0;
    return false;
}

enum ending { ABORTED, CLOSED, TIMED_OUT, PEER_DIED, PEER_ABORTED };
enum { ENDINGS = PEER_ABORTED + 1 };

/* Ends rank 1's call, and returns its code. */
static int end_call(enum ending ending)
{
    switch (ending) {
    case ABORTED:
        member_abort(&network.ranks[1].member, GRADWIRE_EABORTED, "aborted the group");
        return GRADWIRE_EABORTED;
    case CLOSED:
        network_leave(1);
        return GRADWIRE_EABORTED;
    case TIMED_OUT: /* what is on the way is held up */
        network.ranks[0].delay_ns = network.ranks[2].delay_ns = 1500000000;
        return GRADWIRE_ETIMEOUT;
    case PEER_DIED:
        network_kill(0);
        network.ranks[0].member.links.ep = NULL;
        break;
    case PEER_ABORTED:
        member_abort(&network.ranks[2].member, GRADWIRE_EABORTED, "aborted the group");
        break;
    }
    return GRADWIRE_EPEER;
}

START_TEST(a_failed_call__never_writes_to_its_vector_again)
{
    open_group(3, _i % 2 ? ROUGH : 0);
    fill_inputs();
    network.paths[0].byte_ns = 100;
    for (uint32_t r = 0; r < 3; r++) {
        network.timeout_ms = r == 1 && _i / 2 == TIMED_OUT ? 300 : 0;
        requests[r] = network_start(
            r, CALL_ALL_REDUCE,
            GRADWIRE_ARGS(.in = vectors[r], .out = vectors[r], .count = LEN / sizeof(float)));
    }
    for (int ms = 0; ms < 1000 && !is_placing(1); ms++)
        network_run_ms(1);
    ck_assert(is_placing(1));
    network_expect(requests[1], end_call((enum ending)(_i / 2)), "");
    memset(vectors[1], POISON, LEN);
    memset(expected, POISON, LEN);
    network_run_ms(3000);
    ck_assert(memcmp(vectors[1], expected, LEN) == 0);
    for (uint32_t r = 0; r < 3; r += 2) {
        member_abort(&network.ranks[r].member, GRADWIRE_EABORTED, "aborted the group");
        gradwire_request_free(requests[r]);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("placement");
    TCase *tcase = tcase_create("placement");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, NULL, network_close);
    tcase_add_loop_test(tcase, a_sum__has_the_bits_of_the_tree_on_any_network, 0, 2 * VARIANTS);
    tcase_add_loop_test(tcase, a_sum__has_the_bits_of_the_tree_on_any_network, 3 * VARIANTS,
                        3 * VARIANTS + 2);
    tcase_add_loop_test(tcase, a_sum__has_its_bits_through_a_relay_or_the_ranks_of_a_host, 0, 2);
    tcase_add_loop_test(tcase, a_pair__places_every_byte, 0, 2);
    tcase_add_loop_test(tcase, a_chunk__fits_one_batch_unless_it_is_encoded, 0, 2);
    tcase_add_test(tcase, a_total__is_in_the_vector_before_its_message_is_whole);
    tcase_add_loop_test(tcase, totals__are_placed_for_any_number_of_ranks, 0, 6);
    tcase_add_loop_test(tcase, every_type_and_reduction__has_the_bits_of_whole_vectors, 0,
                        ELEMENT_TYPES);
    tcase_add_loop_test(tcase, a_late_rank__gets_the_chunks_that_came_before_its_call, 0, 2);
    tcase_add_loop_test(tcase, a_failed_call__never_writes_to_its_vector_again, 0, 2 * ENDINGS);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
