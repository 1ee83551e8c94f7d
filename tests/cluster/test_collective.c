/* SPDX-License-Identifier: MIT */
/* Whole groups in one thread.  Ranks start, and messages arrive, in a random order. */
#include <assert.h>
#include <check.h>
#include <stdlib.h>
#include <string.h>

#include "random.h"
#include <cluster/collective/collective.h>

enum operation { ALL_REDUCE, REDUCE_SCATTER, ALL_GATHER, BROADCAST, BARRIER, OPERATIONS };
enum { IN_FLIGHT_MAX = 1 << 17 };

static struct rank {
    struct collective *collective;
    float *floats; /* (parts, count); the first is also the result */
    double loss;
    size_t floats_sent;
} ranks[ROUTE_RANKS_MAX];
static struct packet {
    uint32_t to;
    uint8_t *bytes; /* NULL: the rank starts the operation */
    size_t len;
} packets[IN_FLIGHT_MAX];
static size_t packets_count;

static uint64_t state;
static uint32_t size, cuts[ROUTE_RANKS_MAX + 1];
static enum route_schedule group_schedule;
static bool has_one_leaf_each;
static size_t count;
static struct partial leaves[TREE_LEAVES_MAX];
static float *values, *total;

static uint8_t *new_message(void *context, uint32_t rank, size_t len)
{
    struct rank *from = context;

    assert(rank < size && &ranks[rank] != from && packets_count < IN_FLIGHT_MAX);
    from->floats_sent += (len - COLLECTIVE_HEADER) / sizeof(float);
    packets[packets_count] = (struct packet){rank, malloc(len), len};
    return packets[packets_count++].bytes;
}

/* A ring adds in its own order, so it gets integers, whose sums are exact. */
static void open_group(enum route_schedule schedule, uint32_t members, size_t floats, bool unequal)
{
    const float unit = schedule == ROUTE_RING ? 1 : 0.0137f;

    state = random_seed() + members;
    group_schedule = schedule;
    has_one_leaf_each = !unequal;
    size = members;
    count = floats;
    for (uint32_t r = 0; r < size; r++) {
        const struct collective_config config = {{schedule, r, size}, new_message, &ranks[r], NULL};

        cuts[r + 1] = cuts[r] + (unequal ? (uint32_t)random_below(&state, 4) + (r == size / 2) : 1);
        ranks[r] = (struct rank){.floats = calloc(4 * count + 1, sizeof(float))};
        ck_assert_int_eq(collective_open(&ranks[r].collective, &config), 0);
    }
    values = calloc((cuts[size] + 1) * count + 1, sizeof(float));
    total = values + cuts[size] * count;
    for (size_t i = 0; i < cuts[size] * count; i++)
        values[i] = unit * (float)random_below(&state, 1024);
    for (uint32_t i = 0; i < cuts[size]; i++)
        leaves[i] =
            (struct partial){{i, 1}, values + i * count, schedule == ROUTE_RING ? i : 0.1 * i};
    tree_reduce(cuts[size], leaves, cuts[size], (struct element_op){ELEMENT_F32, ELEMENT_SUM},
                count, total);
}

static void close_group(void)
{
    for (uint32_t r = 0; r < size; r++) {
        collective_free(ranks[r].collective);
        free(ranks[r].floats);
    }
    while (packets_count > 0)
        free(packets[--packets_count].bytes);
    free(values);
}

static int start_sum(uint32_t r)
{
    struct span spans[TREE_PARTS_MAX];
    struct partial parts[TREE_PARTS_MAX], terms[4];
    const size_t parts_count =
        tree_parts(cuts[size], (struct span){cuts[r], cuts[r + 1] - cuts[r]}, spans);
    struct collective_block block = {NULL, ranks[r].floats, count};
    const struct collective_call call = {.schedule = group_schedule,
                                         .blocks = &block,
                                         .cuts = cuts,
                                         .parts = parts,
                                         .parts_count = parts_count,
                                         .loss = &ranks[r].loss};

    for (size_t i = 0; i < parts_count; i++) {
        const uint32_t n = spans[i].count;

        for (uint32_t k = 0; k < n; k++) {
            terms[k] = leaves[spans[i].first + k];
            terms[k].span.first = k;
        }
        tree_reduce(n, terms, n, (struct element_op){ELEMENT_F32, ELEMENT_SUM}, count,
                    ranks[r].floats + i * count);
        parts[i] =
            (struct partial){spans[i], ranks[r].floats + i * count, tree_sum_loss(n, terms, n)};
    }
    return collective_start_now(ranks[r].collective, &call);
}

static size_t slice_start(uint32_t r)
{
    return count * r / size;
}

/* Each rank's block is a slice of the vector. */
static int start_sliced(enum operation op, uint32_t r)
{
    static struct collective_block blocks[ROUTE_RANKS_MAX];
    const bool gathers = op == ALL_GATHER;
    const struct collective_call call = {.kind = gathers ? COLLECTIVE_ALL_GATHER
                                                         : COLLECTIVE_REDUCE_SCATTER,
                                         .schedule = group_schedule,
                                         .blocks = blocks};

    for (uint32_t i = 0; i < size; i++) {
        const size_t first = slice_start(i);
        const float *own_total = i == r ? total + first : NULL;

        blocks[i] = (struct collective_block){gathers ? own_total : values + r * count + first,
                                              gathers || i == r ? ranks[r].floats + first : NULL,
                                              slice_start(i + 1) - first};
    }
    return collective_start_now(ranks[r].collective, &call);
}

static int start(enum operation op, uint32_t r)
{
    struct rank *rank = &ranks[r];
    struct collective_block block = {total, rank->floats, op == BARRIER ? 0 : count};
    const struct collective_call call = {.kind = op == BARRIER ? COLLECTIVE_ALL_REDUCE
                                                               : COLLECTIVE_BROADCAST,
                                         .schedule = group_schedule,
                                         .root = size / 3,
                                         .blocks = &block};

    if (op == BARRIER)
        return collective_start_now(rank->collective, &call);
    memset(rank->floats, 0xff, count * sizeof(float));
    rank->loss = -1;
    if (op == BROADCAST)
        return collective_start_now(rank->collective, &call);
    return op == ALL_REDUCE ? start_sum(r) : start_sliced(op, r);
}

static void deliver_all(enum operation op)
{
    while (packets_count > 0) {
        const size_t pick = random_below(&state, packets_count);
        const struct packet packet = packets[pick];

        packets[pick] = packets[--packets_count];
        ck_assert_int_eq(packet.bytes ? collective_on_message(ranks[packet.to].collective,
                                                              packet.bytes, packet.len)
                                      : start(op, packet.to),
                         0);
        free(packet.bytes);
    }
}

static void expect_result(enum operation op)
{
    const double loss = tree_sum_loss(cuts[size], leaves, cuts[size]);

    for (uint32_t r = 0; r < size; r++) {
        const size_t first = op == REDUCE_SCATTER ? slice_start(r) : 0;
        const size_t end = op == REDUCE_SCATTER ? slice_start(r + 1) : count;

        ck_assert(!collective_is_pending(ranks[r].collective));
        ck_assert_msg(op == BARRIER || memcmp(ranks[r].floats + first, total + first,
                                              (end - first) * sizeof(float)) == 0,
                      "operation %d, rank %u of %u, %zu floats", (int)op, r, size, count);
        if (op == ALL_REDUCE)
            ck_assert_double_eq(ranks[r].loss, loss);
    }
}

static void run(enum operation op)
{
    if (op == REDUCE_SCATTER && !has_one_leaf_each) /* only an all-reduce takes subtrees */
        return;
    for (uint32_t r = 0; r < size; r++)
        packets[packets_count++] = (struct packet){.to = r};
    deliver_all(op);
    expect_result(op);
}

START_TEST(collective__every_operation_gives_the_bits_of_tree_sum)
{
    static const uint32_t sizes[] = {1, 2, 3, 4, 5, 6, 7, 8, 11, 16, 17, 31, 64};
    static const size_t counts[] = {67, 0, 1, 3001, COLLECTIVE_CHUNK, 3 * COLLECTIVE_CHUNK + 1};

    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        for (size_t k = 0; k < (sizes[i] <= 5 ? 12u : sizes[i] <= 17 ? 8u : 2u); k++) {
            open_group((enum route_schedule)_i, sizes[i], counts[k / 2], k % 2);
            for (int op = 0; op < OPERATIONS; op++)
                run((enum operation)op);
            close_group();
        }
    }
}
END_TEST

START_TEST(collective__tree_and_ring_reach_1024_ranks)
{
    static const uint32_t sizes[] = {65, 100, 1000, ROUTE_RANKS_MAX};

    open_group(_i % 2 ? ROUTE_RING : ROUTE_TREE, sizes[_i / 2], 2100, sizes[_i / 2] != 65);
    /* The two that are left out of the largest groups take N * N messages. */
    for (int op = 0; op < OPERATIONS; op++)
        if (size < 1000 || (op != REDUCE_SCATTER && op != ALL_GATHER))
            run((enum operation)op);
    close_group();
}
END_TEST

START_TEST(collective__a_rank_sends_twice_the_vector_less_its_own_slice)
{
    static const enum route_schedule schedules[] = {ROUTE_MESH, ROUTE_RING, ROUTE_TREE};

    for (uint32_t n = 2; n <= 16; n += schedules[_i] == ROUTE_TREE ? n : 1) {
        open_group(schedules[_i], n, 1024 * n, false);
        run(ALL_REDUCE);
        for (uint32_t r = 0; r < n; r++)
            ck_assert_uint_eq(ranks[r].floats_sent, 2 * (n - 1) * count / n);
        close_group();
    }
}
END_TEST

START_TEST(collective__a_barrier_waits_for_the_last_rank_behind_a_pending_sum)
{
    open_group((enum route_schedule)_i, 6, 7000, true);
    for (uint32_t r = 0; r < size; r++) {
        ck_assert_int_eq(start(ALL_REDUCE, r), 0);
        ck_assert(r == 4 || start(BARRIER, r) == 0);
    }
    deliver_all(BARRIER);
    for (uint32_t r = 0; r < size; r++)
        ck_assert_int_eq(collective_is_pending(ranks[r].collective), r != 4);
    ck_assert_int_eq(start(BARRIER, 4), 0);
    deliver_all(BARRIER);
    expect_result(ALL_REDUCE);
    close_group();
}
END_TEST

/* The example of docs/protocol.md: leaf 1, loss 0.5, floats 1 and -2. */
static const uint8_t golden[40] = {[16] = 1, [20] = 1, [30] = 0xe0, 0x3f, 0, 0,
                                   0x80,     0x3f,     0,           0,    0, 0xc0};

START_TEST(collective__a_chunk_has_its_golden_bytes)
{
    open_group(ROUTE_STAR, 2, 2, false);
    values[2] = 1;
    values[3] = -2;
    leaves[1].loss = 0.5;
    ck_assert_int_eq(start(ALL_REDUCE, 1), 0);
    ck_assert_uint_eq(packets[0].len, sizeof golden);
    ck_assert_mem_eq(packets[0].bytes, golden, sizeof golden);
    close_group();
}
END_TEST

START_TEST(collective__a_malformed_message_is_a_lasting_error)
{
    static uint8_t bytes[COLLECTIVE_HEADER + 4 * COLLECTIVE_CHUNK + 4];
    static const struct {
        size_t len, at;
        uint8_t value;
    } bad[] = {
        {.len = 0},    {.len = 28},           {.len = 36}, {.len = 41},
        {.len = 44},   {.len = sizeof bytes}, {40, 3, 1}, /* far ahead */
        {40, 8, 1},                                       /* another operation */
        {40, 12, 1},                                      /* no such chunk */
        {40, 16, 0},                                      /* the receiver's own leaf */
        {40, 19, 255},                                    /* no such leaf */
        {40, 20, 2},                                      /* too many leaves */
        {40, 20, 0},                                      /* a total for its owner */
    };

    for (size_t i = 0; i < 2 * sizeof bad / sizeof *bad; i++) {
        const bool is_early = i % 2;
        int err;

        open_group(ROUTE_STAR, 2, 2, false);
        memcpy(bytes, golden, sizeof golden);
        bytes[bad[i / 2].at] = bad[i / 2].value;
        ck_assert(is_early || start(ALL_REDUCE, 0) == 0);
        err = collective_on_message(ranks[0].collective, bytes, bad[i / 2].len);
        ck_assert_msg((is_early ? start(ALL_REDUCE, 0) : err) == COLLECTIVE_EPROTOCOL, "case %zu",
                      i);
        ck_assert_int_eq(collective_on_message(ranks[0].collective, golden, sizeof golden),
                         COLLECTIVE_EPROTOCOL);
        close_group();
    }
}
END_TEST

START_TEST(collective__a_duplicate_is_an_error)
{
    open_group(ROUTE_STAR, 2 + (uint32_t)_i, 2, false);
    ck_assert_int_eq(start(ALL_REDUCE, 0), 0);
    ck_assert_int_eq(collective_on_message(ranks[0].collective, golden, sizeof golden), 0);
    ck_assert_int_eq(collective_on_message(ranks[0].collective, golden, sizeof golden),
                     COLLECTIVE_EPROTOCOL);
    close_group();
}
END_TEST

START_TEST(collective__a_rank_is_behind_until_its_terms_reach_its_totals)
{
    enum { CHUNKS_EACH = 8, AHEAD = 3 };

    open_group(ROUTE_TREE, 2, (size_t)2 * CHUNKS_EACH * COLLECTIVE_CHUNK_LEN / sizeof(float),
               false);
    struct collective *late = ranks[1].collective;
    struct collective_block blocks[] = {{values, ranks[0].floats, count},
                                        {values, ranks[1].floats, count}};
    struct collective_call call = {.schedule = ROUTE_TREE, .blocks = &blocks[0]};

    ck_assert_int_eq(collective_start_now(ranks[0].collective, &call), 0);
    const size_t terms_count = packets_count;

    call.blocks = &blocks[1];
    ck_assert_int_eq(collective_start(late, &call), 0);
    ck_assert(!collective_is_behind(late));
    for (size_t i = 0; i < AHEAD; i++)
        ck_assert_int_eq(collective_on_message(late, packets[i].bytes, packets[i].len), 0);
    ck_assert_uint_eq(packets_count, terms_count + AHEAD);
    while (collective_is_behind(late))
        ck_assert(collective_advance(late));
    ck_assert_uint_eq(packets_count, terms_count + AHEAD + AHEAD);
    ck_assert(!collective_is_behind(ranks[0].collective));
    close_group();
}
END_TEST

static bool linked[ROUTE_RANKS_MAX][ROUTE_RANKS_MAX];

static bool reaches(uint32_t rank, const struct route_ranks *list)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (!linked[rank][list->ranks[i]])
            return false;
    return true;
}

static void check_peers(struct route_group group)
{
    struct route_ranks peers;
    struct route route;

    memset(linked, 0, group.size * sizeof *linked);
    for (group.rank = 0; group.rank < group.size; group.rank++) {
        route_peers(&group, &peers);
        for (uint32_t i = 0; i < peers.count; i++) {
            ck_assert(peers.ranks[i] != group.rank && !linked[group.rank][peers.ranks[i]]);
            linked[group.rank][peers.ranks[i]] = true;
        }
    }
    for (group.rank = 0; group.rank < group.size; group.rank++) {
        bool ok = true;

        for (uint32_t other = 0; other < group.size; other++) {
            route_find(&group, other, &route);
            ok &= linked[group.rank][other] == linked[other][group.rank] &&
                  reaches(group.rank, &route.up) && reaches(group.rank, &route.down);
        }
        ck_assert_msg(ok, "rank %u of %u", group.rank, group.size);
    }
}

START_TEST(route__peers_are_symmetric_and_cover_every_route)
{
    static const uint32_t large[] = {65, 127, 257, 683, ROUTE_RANKS_MAX};

    for (uint32_t n = 1; n <= ROUTE_FULL_MAX; n++)
        check_peers((struct route_group){(enum route_schedule)_i, 0, n});
    for (size_t i = 0; (_i == ROUTE_TREE || _i == ROUTE_RING) && i < sizeof large / sizeof *large;
         i++)
        check_peers((struct route_group){(enum route_schedule)_i, 0, large[i]});
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("collective");
    TCase *tcase = tcase_create("collective");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_loop_test(tcase, collective__every_operation_gives_the_bits_of_tree_sum, 0,
                        ROUTE_SCHEDULES);
    tcase_add_loop_test(tcase, collective__tree_and_ring_reach_1024_ranks, 0, 8);
    tcase_add_loop_test(tcase, collective__a_rank_sends_twice_the_vector_less_its_own_slice, 0, 3);
    tcase_add_loop_test(tcase, collective__a_barrier_waits_for_the_last_rank_behind_a_pending_sum,
                        0, ROUTE_SCHEDULES);
    tcase_add_test(tcase, collective__a_rank_is_behind_until_its_terms_reach_its_totals);
    tcase_add_test(tcase, collective__a_chunk_has_its_golden_bytes);
    tcase_add_test(tcase, collective__a_malformed_message_is_a_lasting_error);
    tcase_add_loop_test(tcase, collective__a_duplicate_is_an_error, 0, 2);
    tcase_add_loop_test(tcase, route__peers_are_symmetric_and_cover_every_route, 0,
                        ROUTE_SCHEDULES);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
