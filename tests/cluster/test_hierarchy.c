/* SPDX-License-Identifier: MIT */
/* Groups whose ranks share hosts and zones, in one thread.  Messages arrive in a random order. */
#include <check.h>
#include <math.h>
#include <stdlib.h>

#include "random.h"
#include <cluster/collective/collective.h>
#include <cluster/collective/hierarchy.h>
#include <cluster/collective/rotated.h>
#include <cluster/collective/traffic.h>

enum { RANKS_MAX = 72, LEAVES_MAX = 72, FLOATS_MAX = 49152, IN_FLIGHT_MAX = 1 << 17 };

enum job {
    PLAIN,
    SUBTREES, /* ranks have unequal numbers of leaves, or none */
    AVERAGE,
    BF16,
    INT8_WITH_RESIDUAL,
    TOPK,
    ROTATED,
    WEIGHTED,
    REDUCE,
    REDUCE_SCATTER,
    ALL_GATHER,
    BROADCAST,
    JOBS
};

static struct group {
    uint32_t size;
    struct layout layout;
    enum route_schedule schedule;
    enum job job;
    size_t count, chunk_len;
    uint32_t cuts[RANKS_MAX + 1];
    uint64_t ahead_len; /* that a rank may send before the others have used it */
} group;

static struct packet {
    uint32_t from, to;
    uint8_t *bytes; /* NULL: the rank starts its call */
    size_t len;
} packets[IN_FLIGHT_MAX];
static size_t packets_count;
static uint64_t state;

static struct collective *ranks[RANKS_MAX];
static float terms[LEAVES_MAX][FLOATS_MAX], weights[LEAVES_MAX];
static struct result {
    float output[FLOATS_MAX], residual[FLOATS_MAX];
    double spread;
} results[RANKS_MAX], expected[RANKS_MAX];
static struct link_traffic counted[LAYOUT_LEVELS][RANKS_MAX];

/* One letter for each rank: its host.  A slash starts the next zone. */
static void set_layout(const char *text)
{
    const char *zone_start = text;
    char hosts[RANKS_MAX] = "";
    uint16_t zone = 0;

    group.size = 0;
    for (const char *at = text; *at; at++) {
        if (*at == '/') {
            zone_start = at + 1;
            continue;
        }
        if (at == zone_start)
            zone = (uint16_t)group.size;
        hosts[group.size] = *at;
        group.layout.first[LAYOUT_HOST][group.size] =
            (uint16_t)((char *)memchr(hosts, *at, group.size + 1) - hosts);
        group.layout.first[LAYOUT_ZONE][group.size++] = zone;
    }
    ck_assert(layout_is_valid(&group.layout, group.size));
}

/* Runs of random lengths, on few hosts, so that hosts and zones are often interleaved. */
static void draw_layout(void)
{
    enum { HOSTS = 6 };
    struct layout hosts = {0};
    uint32_t host_of[RANKS_MAX] = {0};

    for (uint32_t host = 1; host < HOSTS; host++) {
        const uint16_t earlier_zone = hosts.first[LAYOUT_ZONE][random_below(&state, host)];

        hosts.first[LAYOUT_HOST][host] = (uint16_t)host;
        hosts.first[LAYOUT_ZONE][host] = random_below(&state, 3) ? earlier_zone : (uint16_t)host;
    }
    group.size = 3 + (uint32_t)random_below(&state, 10);
    for (uint32_t r = 1; r < group.size; r++)
        host_of[r] =
            random_below(&state, 2) ? host_of[r - 1] : (uint32_t)random_below(&state, HOSTS);
    layout_select(&hosts, host_of, group.size, &group.layout);
    ck_assert(layout_is_valid(&group.layout, group.size));
}

static void draw_terms(void)
{
    for (uint32_t r = 0; r < group.size; r++) {
        uint32_t leaves = 1;

        if (group.job == SUBTREES)
            leaves = (uint32_t)random_below(&state, 4) + (r == 0);
        else if (group.job == WEIGHTED && group.size < 20)
            leaves = 1 + r % 2;
        group.cuts[r + 1] = group.cuts[r] + leaves;
    }
    for (uint32_t leaf = 0; leaf < group.cuts[group.size]; leaf++) {
        weights[leaf] = 1 / (float)(leaf + 3);
        for (size_t i = 0; i < group.count; i++)
            terms[leaf][i] = 0.0137F * (float)random_below(&state, 1024) - 7;
    }
}

static uint8_t *new_message(void *context, uint32_t to, size_t len)
{
    const uint32_t from = (uint32_t)((struct collective **)context - ranks);
    const double vectors = (double)(len - COLLECTIVE_HEADER) / (double)(group.count * 4);

    assert(to < group.size && to != from && packets_count < IN_FLIGHT_MAX);
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        const uint16_t *ids = group.layout.first[level];

        if (ids[from] != ids[to]) {
            counted[level][ids[from]].sent += vectors;
            counted[level][ids[to]].received += vectors;
        }
    }
    packets[packets_count] = (struct packet){from, to, malloc(len), len};
    return packets[packets_count++].bytes;
}

static void describe_blocks(uint32_t r, struct collective_call *call)
{
    const bool gathers = group.job == ALL_GATHER;

    call->kind = gathers ? COLLECTIVE_ALL_GATHER : COLLECTIVE_REDUCE_SCATTER;
    for (uint32_t i = 0; i < group.size; i++) {
        const size_t first = group.count * i / group.size;

        call->blocks[i] =
            (struct collective_block){!gathers || i == r ? terms[r] + first : NULL,
                                      gathers || i == r ? results[r].output + first : NULL,
                                      group.count * (i + 1) / group.size - first};
    }
}

/* The first term of each subtree stands for its sum. */
static void describe_subtrees(uint32_t r, struct collective_call *call, struct partial *parts)
{
    const struct span own = {group.cuts[r], group.cuts[r + 1] - group.cuts[r]};
    struct span spans[TREE_PARTS_MAX];

    call->cuts = group.cuts;
    call->parts = parts;
    call->parts_count = tree_parts(group.cuts[group.size], own, spans);
    for (size_t i = 0; i < call->parts_count; i++)
        parts[i] = (struct partial){spans[i], terms[spans[i].first], 0};
}

static void describe_codec(uint32_t r, struct collective_call *call)
{
    static const struct codec codecs[JOBS] = {[BF16] = {CODEC_BF16, 0},
                                              [INT8_WITH_RESIDUAL] = {CODEC_INT8, 0},
                                              [TOPK] = {CODEC_TOPK, 20000},
                                              [ROTATED] = {CODEC_ROT8, 0},
                                              [WEIGHTED] = {CODEC_BF16, 0}};

    call->codec = codecs[group.job];
    if (group.job != TOPK)
        call->total_codec = call->codec;
    if (group.job == INT8_WITH_RESIDUAL)
        call->residual = call->total_residual = results[r].residual;
    if (group.job == ROTATED) {
        call->granule = ROTATED_BLOCK;
        call->chunk_len = 0;
        call->rotated_total = (uint8_t *)results[r].output;
        call->blocks->out = NULL;
    }
    if (group.job == WEIGHTED) {
        call->cuts = group.cuts;
        call->weighting = (struct collective_weighting){
            .weights = weights, .stride = FLOATS_MAX, .spread = &results[r].spread};
    }
}

static int start(uint32_t r, const struct layout *layout)
{
    struct collective_block blocks[RANKS_MAX] = {
        {terms[group.cuts[r]], results[r].output, group.count}};
    struct partial parts[TREE_PARTS_MAX];
    struct collective_call call = {.schedule = group.schedule,
                                   .layout = layout,
                                   .op.reduction = group.job == AVERAGE ? ELEMENT_AVG : ELEMENT_SUM,
                                   .root = group.size / 3,
                                   .blocks = blocks,
                                   .chunk_len = group.chunk_len};

    if (group.job == REDUCE || group.job == BROADCAST)
        call.kind = group.job == REDUCE ? COLLECTIVE_REDUCE : COLLECTIVE_BROADCAST;
    else if (group.job == REDUCE_SCATTER || group.job == ALL_GATHER)
        describe_blocks(r, &call);
    else if (group.job == SUBTREES)
        describe_subtrees(r, &call, parts);
    else
        describe_codec(r, &call);
    /* A rank without leaves could otherwise get a total before it has started that chunk. */
    return (group.job == SUBTREES ? collective_start_now : collective_start)(ranks[r], &call);
}

/* With the flow control that collective.h describes. */
static void advance(uint32_t r)
{
    for (bool has_more = true; has_more;) {
        uint64_t unused_len = collective_sent_len(ranks[r]);

        for (uint32_t other = 0; other < group.size; other++)
            unused_len -= collective_used_len(ranks[other], r);
        has_more = unused_len >= group.ahead_len ? collective_take_early(ranks[r])
                                                 : collective_advance(ranks[r]);
    }
}

static void run(const struct layout *layout)
{
    int err = 0;

    memset(counted, 0, sizeof counted);
    for (uint32_t r = 0; r < group.size; r++) {
        const struct collective_config config = {
            .group = {group.schedule, r, group.size}, .message = new_message, .context = &ranks[r]};

        memset(results[r].output, 0, group.count * sizeof(float));
        memset(results[r].residual, 0, group.count * sizeof(float));
        results[r].spread = 0;
        err |= collective_open(&ranks[r], &config);
        packets[packets_count++] = (struct packet){.to = r};
    }
    while (packets_count > 0) {
        const size_t pick = random_below(&state, packets_count);
        const struct packet packet = packets[pick];

        packets[pick] = packets[--packets_count];
        err |= packet.bytes ? collective_on_message_from(ranks[packet.to], packet.from,
                                                         packet.bytes, packet.len)
                            : start(packet.to, layout);
        free(packet.bytes);
        advance(packet.to);
        for (uint32_t pass = 0; packets_count == 0 && pass < group.size * group.size; pass++)
            advance(pass % group.size);
    }
    for (uint32_t r = 0; r < group.size; r++) {
        err |= collective_status(ranks[r]) | collective_is_pending(ranks[r]);
        collective_free(ranks[r]);
    }
    ck_assert_msg(err == 0, "job %d of %u ranks failed or stalled", (int)group.job, group.size);
}

static void keep_results(void)
{
    for (uint32_t r = 0; r < group.size; r++) {
        expected[r].spread = results[r].spread;
        memcpy(expected[r].output, results[r].output, group.count * sizeof(float));
        memcpy(expected[r].residual, results[r].residual, group.count * sizeof(float));
    }
}

static void expect_kept_results(void)
{
    for (uint32_t r = 0; r < group.size; r++) {
        ck_assert_double_eq_tol(results[r].spread, expected[r].spread, 1e-6);
        ck_assert_mem_eq(results[r].output, expected[r].output, group.count * sizeof(float));
        ck_assert_mem_eq(results[r].residual, expected[r].residual, group.count * sizeof(float));
    }
}

START_TEST(hierarchy__any_layout_gives_the_bits_of_none)
{
    static const enum route_schedule schedules[] = {ROUTE_MESH, ROUTE_DIRECT, ROUTE_MESH};

    state = random_seed() + (uint64_t)_i;
    for (int round = 0; round < 12; round++) {
        group = (struct group){.job = (enum job)_i,
                               .schedule = schedules[round % 3],
                               .count = 1 + random_below(&state, round % 4 ? 14000 : 1500),
                               .chunk_len = 2048,
                               .ahead_len = round % 2 && _i != WEIGHTED ? 1 : UINT64_MAX};
        if (group.job == BROADCAST && round % 3 == 1)
            group.schedule = ROUTE_RING;
        draw_layout();
        draw_terms();
        run(NULL);
        keep_results();
        run(&group.layout);
        expect_kept_results();
    }
}
END_TEST

static void run_long(const char *layout, enum job job, enum route_schedule schedule)
{
    state = random_seed();
    group = (struct group){.job = job,
                           .schedule = schedule,
                           .count = FLOATS_MAX,
                           .chunk_len = 1024,
                           .ahead_len = UINT64_MAX};
    set_layout(layout);
    draw_terms();
    run(&group.layout);
}

static double busiest(enum layout_level level)
{
    double most = 0;

    for (uint32_t r = 0; r < group.size; r++) {
        most = counted[level][r].sent > most ? counted[level][r].sent : most;
        most = counted[level][r].received > most ? counted[level][r].received : most;
    }
    return most;
}

/* The vectors on the busiest link of the top level, worked out by hand. */
static const struct {
    const char *layout;
    enum job job;
    enum route_schedule schedule;
    double vectors;
} cases[] = {
    {"aaaabbbb", PLAIN, ROUTE_MESH, 1},
    {"abcd/efgh", PLAIN, ROUTE_MESH, 1},
    {"aabb/ccdd", PLAIN, ROUTE_MESH, 1},
    {"aaaabbbbccccdddd", PLAIN, ROUTE_MESH, 1.5},
    {"aaabbb", PLAIN, ROUTE_MESH, 1.5}, /* each has two subtrees */
    {"aabbbccc", PLAIN, ROUTE_MESH, 2},
    {"aaaaaabb", PLAIN, ROUTE_MESH, 1},             /* the host with two subtrees owns everything */
    {"abbbbbbb", PLAIN, ROUTE_MESH, 1},             /* likewise, with three */
    {"aaaaaaaabcd", PLAIN, ROUTE_MESH, 1.5},        /* the large host owns only a quarter */
    {"abababab", PLAIN, ROUTE_MESH, 2.5},           /* no two terms of a host may be added */
    {"aaaabbbb", BF16, ROUTE_MESH, 0.75},           /* sums in f32, and totals in bf16 */
    {"aabb", INT8_WITH_RESIDUAL, ROUTE_MESH, 0.38}, /* two terms are shorter than their sum */
    {"aaaabbbb", WEIGHTED, ROUTE_MESH, 0.917}, /* the first host sends its sum, and owns a sixth */
    {"aabb/ccdd", WEIGHTED, ROUTE_MESH, 0.917},
    {"aaaabbbb", PLAIN, ROUTE_DIRECT, 4},
    {"aab/cdd/ee", PLAIN, ROUTE_DIRECT, 6},
    {"aaaabbbb", REDUCE_SCATTER, ROUTE_MESH, 0.5},
    {"aaaabbbb", ALL_GATHER, ROUTE_MESH, 0.5},
    {"abababab", ALL_GATHER, ROUTE_MESH, 0.5},
    {"aaaabbbb", REDUCE, ROUTE_MESH, 1},
    {"aaaabbbb", BROADCAST, ROUTE_MESH, 1},
    {"abcabcabc", BROADCAST, ROUTE_RING, 1},
};

START_TEST(hierarchy__a_shared_link_carries_no_more_than_it_must)
{
    const enum layout_level level = strchr(cases[_i].layout, '/') ? LAYOUT_ZONE : LAYOUT_HOST;

    run_long(cases[_i].layout, cases[_i].job, cases[_i].schedule);
    ck_assert_double_eq_tol(busiest(level), cases[_i].vectors, 0.04 * cases[_i].vectors);
}
END_TEST

START_TEST(hierarchy__a_mesh_of_hosts_exceeds_the_ranks_of_a_flat_one)
{
    enum { HOSTS = 9, PER_HOST = 8 };

    state = random_seed();
    group = (struct group){.size = HOSTS * PER_HOST,
                           .job = _i ? ALL_GATHER : PLAIN,
                           .schedule = ROUTE_TREE,
                           .count = _i ? 100 : 9000,
                           .ahead_len = UINT64_MAX};
    ck_assert(!hierarchy_fits(&group.layout, group.size));
    for (uint32_t r = 0; r < group.size; r++)
        group.layout.first[LAYOUT_HOST][r] = (uint16_t)(r - r % PER_HOST);
    ck_assert(hierarchy_fits(&group.layout, group.size));
    draw_terms();
    run(NULL);
    keep_results();
    group.schedule = ROUTE_MESH;
    run(&group.layout);
    expect_kept_results();
    ck_assert_double_lt(busiest(LAYOUT_HOST), 2);
}
END_TEST

START_TEST(traffic__the_estimate_agrees_with_the_counted_bytes)
{
    static const char *const layouts[] = {"aaaabbbb", "aaabc", "abab", "aabb/ccd", "abc/de/f"};
    static const enum job jobs[] = {PLAIN, SUBTREES, BF16, WEIGHTED, PLAIN};
    const enum job job = jobs[_i % 5];
    const double ratio = job == BF16 || job == WEIGHTED ? 0.5 : 0;
    struct traffic traffic;

    run_long(layouts[_i / 5], job, _i % 5 == 4 ? ROUTE_DIRECT : ROUTE_MESH);
    traffic_estimate(&(struct traffic_problem){.schedule = group.schedule,
                                               .size = group.size,
                                               .layout = &group.layout,
                                               .cuts = group.cuts,
                                               .term_ratio = ratio,
                                               .total_ratio = ratio,
                                               .is_weighted = job == WEIGHTED},
                     &traffic);
    for (int level = 0; level < LAYOUT_LEVELS; level++) {
        /* A weighted sum has only a few chunks, which cannot be divided evenly. */
        const double tolerance = job == WEIGHTED ? 0.35 : 0.1;

        for (uint32_t r = 0; r < group.size; r++) {
            const struct link_traffic estimated = traffic.links[level][r];

            ck_assert_double_eq_tol(estimated.sent, counted[level][r].sent, tolerance);
            ck_assert_double_eq_tol(estimated.received, counted[level][r].received, tolerance);
        }
    }
}
END_TEST

START_TEST(layout__ordering_makes_neighbours_consecutive)
{
    static const uint32_t expected_order[] = {0, 4, 3, 1, 5, 2};
    static const struct layout layout = {{{0, 1, 2, 3, 0, 1}, {0, 1, 1, 0, 0, 1}}};
    static const struct layout expected_layout = {{{0, 0, 2, 3, 3, 5}, {0, 0, 0, 3, 3, 3}}};
    struct layout ordered;
    uint32_t order[6];

    layout_order(&layout, 6, order);
    ck_assert_mem_eq(order, expected_order, sizeof order);
    layout_select(&layout, order, 6, &ordered);
    ck_assert(layout_equal(&ordered, &expected_layout, 6));
    ck_assert(!layout_equal(&ordered, &layout, 6));
    ck_assert_uint_eq(layout_count(&ordered, 6, LAYOUT_HOST), 4);
    ck_assert_uint_eq(layout_index(&ordered, LAYOUT_HOST, 4), 2);
    ck_assert_uint_eq(layout_index(&ordered, LAYOUT_ZONE, 5), 1);
}
END_TEST

START_TEST(layout__only_a_valid_one_is_read)
{
    static const struct {
        uint16_t words[6]; /* host and zone of each rank */
        bool is_valid;
    } bodies[] = {
        {{0, 0, 1, 1, 1, 1}, true},      {{0, 0, 1, 0, 0, 0}, true},
        {{0, 0, 2, 0, 2, 0}, false}, /* not its lowest rank */
        {{0, 0, 0, 0, 1, 0}, false}, /* rank 1 is on a different host */
        {{0, 0, 1, 0, 2, 1}, false}, /* and here in a different zone */
        {{0, 0, 1, 1, 1, 0}, false}, /* a host in two zones */
        {{0, 0, 65535, 0, 0, 0}, false},
    };

    for (size_t i = 0; i < sizeof bodies / sizeof *bodies; i++) {
        struct wire_cursor reader = wire_reader(bodies[i].words, sizeof bodies[i].words);
        struct layout layout;

        wire_layout(&reader, &layout, 3);
        ck_assert_msg(read_done(&reader) == bodies[i].is_valid, "case %zu", i);
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("hierarchy");
    TCase *tcase = tcase_create("hierarchy");
    SRunner *runner = srunner_create(suite);

    tcase_add_loop_test(tcase, hierarchy__any_layout_gives_the_bits_of_none, 0, JOBS);
    tcase_add_loop_test(tcase, hierarchy__a_shared_link_carries_no_more_than_it_must, 0,
                        sizeof cases / sizeof *cases);
    tcase_add_loop_test(tcase, hierarchy__a_mesh_of_hosts_exceeds_the_ranks_of_a_flat_one, 0, 2);
    tcase_add_loop_test(tcase, traffic__the_estimate_agrees_with_the_counted_bytes, 0, 25);
    tcase_add_test(tcase, layout__ordering_makes_neighbours_consecutive);
    tcase_add_test(tcase, layout__only_a_valid_one_is_read);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
