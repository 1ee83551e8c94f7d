/* SPDX-License-Identifier: MIT */
/* Compressed and weighted all-reduces of whole groups in one thread, delivered in a random order.
 */
#include <assert.h>
#include <check.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "random.h"
#include <cluster/collective/collective.h>
#include <cluster/collective/packer.h>
#include <cluster/collective/rotated.h>

enum { RANKS_MAX = 70, LEAVES_MAX = 70, FLOATS_MAX = 50000, IN_FLIGHT_MAX = 1 << 16 };

static struct packet {
    uint32_t to;
    uint8_t *bytes; /* NULL: the rank starts its call */
    size_t len;
} packets[IN_FLIGHT_MAX];
static size_t packets_count, sent_len;
static uint64_t state;
static uint32_t packing_ranks; /* so many pack what they send */
static struct packer packers_of[RANKS_MAX];

static float terms[LEAVES_MAX][FLOATS_MAX], outputs[RANKS_MAX][FLOATS_MAX];
static float residuals[LEAVES_MAX][FLOATS_MAX], total_residuals[LEAVES_MAX][FLOATS_MAX];
static float weights[LEAVES_MAX];
static uint32_t cuts[RANKS_MAX + 1];
static struct collective_block blocks[RANKS_MAX];
static struct collective_call calls[RANKS_MAX];
static const struct vector_range exact[] = {{3, 2}, {40, 30}};

static uint8_t *new_message(void *context, uint32_t rank, size_t len)
{
    struct route_ranks peers;
    bool is_peer = false;

    route_peers(context, &peers);
    for (uint32_t i = 0; i < peers.count; i++)
        is_peer |= peers.ranks[i] == rank;
    assert(is_peer);
    assert(packets_count < IN_FLIGHT_MAX);
    sent_len += len - COLLECTIVE_HEADER;
    packets[packets_count] = (struct packet){rank, malloc(len), len};
    return packets[packets_count++].bytes;
}

static void run_calls(uint32_t size)
{
    struct collective *ranks[RANKS_MAX] = {0};
    struct route_group groups[RANKS_MAX];
    int err = 0;

    sent_len = 0;
    for (uint32_t r = 0; r < size; r++) {
        groups[r] = (struct route_group){calls[r].schedule, r, size};
        err |= collective_open(
            &ranks[r], &(struct collective_config){groups[r], new_message, &groups[r], NULL});
        collective_set_packer(ranks[r], r < packing_ranks ? &packers_of[r] : NULL);
        packets[packets_count++] = (struct packet){.to = r};
    }
    while (packets_count > 0) {
        const size_t pick = random_below(&state, packets_count);
        const struct packet packet = packets[pick];

        packets[pick] = packets[--packets_count];
        err |= packet.bytes ? collective_on_message(ranks[packet.to], packet.bytes, packet.len)
                            : collective_start_now(ranks[packet.to], &calls[packet.to]);
        free(packet.bytes);
    }
    ck_assert_int_eq(err, 0);
    for (uint32_t r = 0; r < size; r++) {
        ck_assert(!collective_is_pending(ranks[r]));
        ck_assert_mem_eq(outputs[r], outputs[0], blocks[0].count * sizeof(float));
        collective_free(ranks[r]);
    }
}

static void draw_terms(uint32_t leaves, size_t count)
{
    state = random_seed();
    for (uint32_t leaf = 0; leaf < leaves; leaf++) {
        weights[leaf] = 1 / (float)(leaf + 3);
        for (size_t i = 0; i < count; i++)
            terms[leaf][i] = 0.0137F * (float)random_below(&state, 1024) - 7;
    }
}

static void plan_weighted(struct route_group group, uint32_t leaves, size_t count,
                          struct codec codec)
{
    for (uint32_t r = 0; r <= group.size; r++)
        cuts[r] = leaves * r / group.size;
    for (uint32_t r = 0; r < group.size; r++) {
        blocks[r] = (struct collective_block){terms[cuts[r]], outputs[r], count};
        calls[r] = (struct collective_call){.schedule = group.schedule,
                                            .blocks = &blocks[r],
                                            .cuts = cuts,
                                            .codec = codec,
                                            .total_codec = codec,
                                            .weighting = {.weights = weights,
                                                          .stride = FLOATS_MAX,
                                                          .residual_stride = FLOATS_MAX,
                                                          .fraction = 0.5F,
                                                          .exact = exact,
                                                          .exact_count = 2}};
    }
}

static void plan_compressed(struct route_group group, size_t count, struct codec codec)
{
    for (uint32_t r = 0; r < group.size; r++) {
        blocks[r] = (struct collective_block){terms[r], outputs[r], count};
        calls[r] = (struct collective_call){.schedule = group.schedule,
                                            .blocks = &blocks[r],
                                            .codec = codec,
                                            .total_codec = codec,
                                            .residual = residuals[r],
                                            .total_residual = residuals[r]};
    }
}

/* What a receiver sees of the floats from `first` on. */
static void round_trip(struct codec codec, size_t first, size_t count, float *values)
{
    static uint8_t bytes[ENCODING_LEN_MAX];
    static float before[ENCODING_CHUNK];

    memcpy(before, values, count * sizeof *values);
    for (size_t i = first; i < first + count; i++)
        if ((i >= 3 && i < 5) || (i >= 40 && i < 70))
            values[i - first] = 0;
    codec_encode(codec, values, NULL, count, bytes);
    ck_assert(codec_decode(codec, bytes, codec_len(codec, count), values, count));
    for (size_t i = first; i < first + count; i++)
        if ((i >= 3 && i < 5) || (i >= 40 && i < 70))
            values[i - first] = before[i - first];
}

/* The weighted sum as docs/protocol.md defines it. */
static const float *reference_sum(uint32_t leaves, size_t count, struct codec codec)
{
    static float total[FLOATS_MAX], term[ENCODING_CHUNK];
    const size_t chunks = leaves * (count / leaves / 8000 + 1);

    memset(total, 0, sizeof total);
    for (size_t chunk = 0; chunk < chunks; chunk++) {
        const size_t first = count * chunk / chunks, floats = count * (chunk + 1) / chunks - first;

        for (uint32_t leaf = 0; leaf < leaves; leaf++) {
            memcpy(term, terms[leaf] + first, floats * sizeof *term);
            round_trip(codec, first, floats, term);
            for (size_t i = 0; i < floats; i++)
                total[first + i] += weights[leaf] * term[i];
        }
        round_trip(codec, first, floats, total + first);
    }
    return total;
}

START_TEST(weighted__the_bits_depend_on_neither_ranks_nor_schedule)
{
    static const struct {
        uint32_t leaves, size;
        size_t count;
    } cases[] = {{3, 1, FLOATS_MAX}, {3, 2, FLOATS_MAX}, {7, 5, 301}, {7, 7, 5}, {70, 6, 999}};

    for (size_t i = 0; i < CODEC_KINDS * sizeof cases / sizeof *cases; i++) {
        const struct codec codec = {(enum codec_kind)(i % CODEC_KINDS), CODEC_PPM / 10};
        const uint32_t leaves = cases[i / CODEC_KINDS].leaves, size = cases[i / CODEC_KINDS].size;
        const size_t count = cases[i / CODEC_KINDS].count;

        draw_terms(leaves, count);
        plan_weighted((struct route_group){(enum route_schedule)_i, 0, size}, leaves, count, codec);
        run_calls(size);
        ck_assert_mem_eq(outputs[0], reference_sum(leaves, count, codec), count * sizeof(float));
    }
}
END_TEST

START_TEST(weighted__a_tree_has_more_ranks_than_a_mesh_may)
{
    const struct codec codec = {CODEC_INT8, 0};

    draw_terms(70, 999);
    plan_weighted((struct route_group){ROUTE_TREE, 0, 70}, 70, 999, codec);
    run_calls(70);
    ck_assert_mem_eq(outputs[0], reference_sum(70, 999, codec), 999 * sizeof(float));
}
END_TEST

START_TEST(weighted__the_residuals_keep_what_was_not_sent)
{
    enum { LEAVES = 3, COUNT = 49000 };

    draw_terms(LEAVES, COUNT);
    memcpy(residuals, terms, LEAVES * sizeof *terms);
    memset(total_residuals, 0, LEAVES * sizeof *total_residuals);
    plan_weighted((struct route_group){ROUTE_MESH, 0, 2}, LEAVES, COUNT,
                  (struct codec){CODEC_TOPK, CODEC_PPM / 10});
    for (uint32_t r = 0; r < 2; r++) {
        calls[r].residual = residuals[cuts[r]];
        calls[r].total_residual = total_residuals[cuts[r]];
    }
    run_calls(2);
    float error = 0;

    for (uint32_t owner = 0; owner < LEAVES; owner++) {
        for (size_t first = COUNT * owner / LEAVES, i = first; i < COUNT * (owner + 1) / LEAVES;
             i++) {
            float unexplained = outputs[0][i] + total_residuals[owner][i - first];

            for (uint32_t leaf = 0; leaf < LEAVES; leaf++)
                unexplained -= weights[leaf] * (terms[leaf][i] - residuals[leaf][i]);
            error = fmaxf(error, fabsf(unexplained));
        }
    }
    ck_assert_float_lt(error, 1e-5F);
    ck_assert_float_eq(residuals[2][3],
                       terms[2][3] / 2); /* an exact value, of which half is sent */
}
END_TEST

START_TEST(weighted__the_spread_is_the_variance_of_the_terms)
{
    double spread = 0;

    weights[0] = weights[1] = 0.5F;
    for (size_t i = 0; i < 34; i++) {
        terms[0][i] = 1;
        terms[1][i] = 5;
    }
    plan_weighted((struct route_group){ROUTE_MESH, 0, 1}, 2, 34, (struct codec){CODEC_F32, 0});
    calls[0].weighting.spread = &spread;
    run_calls(1);
    ck_assert_double_eq(spread, 2 * 4); /* each of the two chunks has one sampled value */
}
END_TEST

START_TEST(weighted__a_repeated_term_is_an_error)
{
    const struct route_group hub = {ROUTE_STAR, 0, 2}, other = {ROUTE_STAR, 1, 2};
    struct route_group groups[] = {hub, other};
    struct collective *ranks[2];

    draw_terms(3, 99);
    plan_weighted(hub, 3, 99, (struct codec){CODEC_BF16, 0});
    for (uint32_t r = 0; r < 2; r++) {
        ck_assert_int_eq(
            collective_open(&ranks[r],
                            &(struct collective_config){groups[r], new_message, &groups[r], NULL}),
            0);
    }
    ck_assert_int_eq(collective_start_now(ranks[1], &calls[1]), 0);
    ck_assert_int_eq(collective_start_now(ranks[0], &calls[0]), 0);
    ck_assert_int_eq(collective_on_message(ranks[0], packets[0].bytes, packets[0].len), 0);
    ck_assert_int_eq(collective_on_message(ranks[0], packets[0].bytes, packets[0].len),
                     COLLECTIVE_EPROTOCOL);
    collective_free(ranks[0]);
    collective_free(ranks[1]);
    while (packets_count > 0)
        free(packets[--packets_count].bytes);
}
END_TEST

START_TEST(compressed__totals_are_encoded_and_their_error_is_kept)
{
    static const enum route_schedule schedules[] = {ROUTE_MESH, ROUTE_TREE, ROUTE_DIRECT};
    enum { SIZE = 3, COUNT = 40000 };
    const enum route_schedule schedule = schedules[_i / 2 % 3];
    const bool is_average = _i % 2, is_int4 = _i >= 6;
    float error = 0;

    draw_terms(SIZE, COUNT);
    memset(residuals, 0, SIZE * sizeof *residuals);
    plan_compressed((struct route_group){schedule, 0, SIZE}, COUNT,
                    (struct codec){is_int4 ? CODEC_INT4 : CODEC_INT8, 0});
    for (uint32_t r = 0; r < SIZE; r++)
        calls[r].op.reduction = is_average ? ELEMENT_AVG : ELEMENT_SUM;
    run_calls(SIZE);
    for (size_t i = 0; i < COUNT; i++) {
        float unexplained = outputs[0][i] * (is_average ? SIZE : 1);

        for (uint32_t r = 0; r < SIZE; r++)
            unexplained -= terms[r][i] - residuals[r][i];
        error = fmaxf(error, fabsf(unexplained));
    }
    ck_assert_float_lt(error, 2e-5F);
    if (schedule != ROUTE_TREE) /* whose partial sums are f32 */
        ck_assert_double_lt((double)sent_len, (is_int4 ? 0.53 : 1.03) * 2 * (SIZE - 1) * COUNT);
}
END_TEST

START_TEST(rotated__every_rank_gets_the_sum_of_rounded_terms_rounded_once_more)
{
    enum { COUNT = FLOATS_MAX - 1, SEED = 40 };
    static const enum route_schedule schedules[] = {ROUTE_MESH, ROUTE_DIRECT};
    static uint8_t expected[COUNT];
    static float decoded[COUNT], sum[COUNT];
    const struct route_group group = {schedules[_i % 2], 0, 1 + (uint32_t)_i / 2};
    const struct codec codec = {CODEC_ROT4, 0};

    draw_terms(group.size, COUNT);
    memset(sum, 0, sizeof sum);
    memset(outputs, 0, group.size * sizeof *outputs);
    for (uint32_t r = 0; r < group.size; r++) {
        const struct rotation rotation = {codec.kind, SEED + 1 + r, 0};

        rotated_encode(rotation, terms[r], COUNT, expected);
        rotated_decode(rotation, expected, decoded, COUNT);
        for (size_t i = 0; i < COUNT; i++)
            sum[i] += decoded[i];
        blocks[r] = (struct collective_block){terms[r], NULL, COUNT};
        calls[r] = (struct collective_call){.schedule = group.schedule,
                                            .blocks = &blocks[r],
                                            .granule = ROTATED_BLOCK,
                                            .codec = codec,
                                            .total_codec = codec,
                                            .rotated_total = (uint8_t *)outputs[r],
                                            .seed = SEED};
    }
    rotated_encode((struct rotation){codec.kind, SEED, 0}, sum, COUNT, expected);
    run_calls(group.size);
    ck_assert_mem_eq(outputs[0], expected, codec_len(codec, COUNT));
    ck_assert_uint_eq(sent_len, codec_len(codec, COUNT) * (group.size - 1) *
                                    (group.schedule == ROUTE_MESH ? 2 : group.size));
}
END_TEST

enum { PACKED_RANKS = 5, PACKED_FLOATS = 30001 };

/* The first `packers` ranks pack.  Returns the bytes that all have sent. */
static size_t run_packed(struct collective_call call, uint32_t packers)
{
    for (uint32_t r = 0; r < PACKED_RANKS; r++) {
        for (size_t i = 0; i < PACKED_FLOATS; i++)
            terms[r][i] = (float)(i % 101 * (r + 1));
        packers_of[r] = (struct packer){.operation_len_min = 1};
        weights[r] = 1;
        memset(outputs[r], 0, sizeof outputs[r]);
        blocks[r] = (struct collective_block){terms[r], outputs[r], PACKED_FLOATS};
        calls[r] = call;
        calls[r].blocks = &blocks[r];
    }
    packing_ranks = packers;
    run_calls(PACKED_RANKS);
    packing_ranks = 0;
    return sent_len;
}

START_TEST(packed__each_rank_that_packs_saves_bytes_and_the_sum_is_exact)
{
    const struct collective_call call = {.schedule = (enum route_schedule)(_i / 2),
                                         .weighting.weights = _i % 2 ? weights : NULL};
    size_t previous_len = SIZE_MAX;

    for (uint32_t packers = 0; packers <= PACKED_RANKS; packers++) {
        const size_t len = run_packed(call, packers);
        size_t wrong = 0;

        for (uint32_t r = 0; r < PACKED_RANKS; r++) {
            for (size_t i = 0; i < PACKED_FLOATS; i++)
                wrong += outputs[r][i] != (float)(i % 101 * (1 + 2 + 3 + 4 + 5));
        }
        ck_assert_uint_eq(wrong, 0);
        ck_assert_uint_lt(len, previous_len);
        previous_len = len;
    }
}
END_TEST

/* Ranks 0 and 1 share a host.  In the second layout, only rank 4 is in a different zone. */
START_TEST(packed__only_chunks_that_cross_the_outermost_link)
{
    static const struct layout layouts[] = {{{{0, 0, 2, 3, 4}, {0, 0, 0, 0, 0}}},
                                            {{{0, 0, 2, 3, 4}, {0, 0, 0, 0, 4}}}};
    static const bool is_far[][PACKED_RANKS] = {{0, 0, 1, 1, 1}, {0, 0, 0, 0, 1}};
    const struct collective_call call = {.layout = &layouts[_i]};
    const size_t unpacked_len = run_packed(call, 0), packed_len = run_packed(call, 1);
    const struct packer *packer = &packers_of[0];

    for (uint32_t r = 0; r < PACKED_RANKS; r++)
        ck_assert_int_eq(packer->is_far[r], is_far[_i][r]);
    ck_assert_uint_lt(packed_len, unpacked_len);
    ck_assert_uint_eq(unpacked_len - packed_len, packer->unpacked_len - packer->sent_len);
}
END_TEST

START_TEST(packed__other_types_and_lossy_codecs_are_left_alone)
{
    const struct collective_call integers = {.op.type = ELEMENT_U32};
    const struct collective_call lossy = {.codec.kind = CODEC_BF16, .total_codec.kind = CODEC_BF16};

    ck_assert_uint_eq(run_packed(integers, PACKED_RANKS), run_packed(integers, 0));
    ck_assert_uint_eq(run_packed(lossy, PACKED_RANKS), run_packed(lossy, 0));
}
END_TEST

START_TEST(packed__a_malformed_chunk_is_an_error)
{
    struct route_group group = {ROUTE_MESH, 0, 2};
    const uint8_t zeros[] = {[11] = 1, [COLLECTIVE_HEADER] = 0, 1, 2};
    struct collective *rank;

    ck_assert_int_eq(
        collective_open(&rank, &(struct collective_config){group, new_message, &group, NULL}), 0);
    ck_assert_int_eq(collective_on_message_from(rank, 1, zeros, sizeof zeros), 0);
    ck_assert_uint_eq(collective_used_len(rank, 1), COLLECTIVE_HEADER + 256 * sizeof(float));
    ck_assert_int_eq(collective_on_message(rank, zeros, sizeof zeros - 1), COLLECTIVE_EPROTOCOL);
    collective_free(rank);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("encoded_sums");
    TCase *tcase = tcase_create("encoded_sums");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, weighted__the_bits_depend_on_neither_ranks_nor_schedule, 0,
                        ROUTE_SCHEDULES);
    tcase_add_test(tcase, weighted__a_tree_has_more_ranks_than_a_mesh_may);
    tcase_add_test(tcase, weighted__the_residuals_keep_what_was_not_sent);
    tcase_add_test(tcase, weighted__the_spread_is_the_variance_of_the_terms);
    tcase_add_test(tcase, weighted__a_repeated_term_is_an_error);
    tcase_add_loop_test(tcase, compressed__totals_are_encoded_and_their_error_is_kept, 0, 12);
    tcase_add_loop_test(tcase, rotated__every_rank_gets_the_sum_of_rounded_terms_rounded_once_more,
                        0, 6);
    tcase_add_loop_test(tcase, packed__each_rank_that_packs_saves_bytes_and_the_sum_is_exact, 0,
                        2 * ROUTE_SCHEDULES);
    tcase_add_loop_test(tcase, packed__only_chunks_that_cross_the_outermost_link, 0, 2);
    tcase_add_test(tcase, packed__other_types_and_lossy_codecs_are_left_alone);
    tcase_add_test(tcase, packed__a_malformed_chunk_is_an_error);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
