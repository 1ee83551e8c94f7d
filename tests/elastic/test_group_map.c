/* SPDX-License-Identifier: MIT */
#include <cluster/collective/subtrees.h>
#include <coordinator/elastic/group_map.h>

#include <check.h>
#include <stdlib.h>

enum { MEMBERS = 4, NEAR_US = 100, FAR_US = 20000 };

static const uint64_t second = 1000000000;

static struct group_map map;
static struct group_table table;
static struct member members[MEMBERS];

static void join(uint32_t idx, uint32_t id)
{
    members[idx] = (struct member){
        .id = id, .state = MEMBER_READY, .peer = rdt_addr_v4(10, 0, 0, (uint8_t)(idx + 1), 9000)};
    table.all[idx] = (struct group_member){.member = &members[idx], .has_report = true};
    group_map_on_report(&map, &table, &table.all[idx], 0);
}

static void report(uint32_t from, uint32_t to, uint32_t rtt_us)
{
    table.all[from].report.paths =
        (struct elastic_paths){.rtts_count = 1, .rtts = {{members[to].id, rtt_us}}};
    group_map_on_report(&map, &table, &table.all[from], 0);
}

static bool share_zone(uint32_t a, uint32_t b, uint64_t now_ns)
{
    group_map_advance(&map, &table, now_ns);
    return group_map_shares(&table.all[a], &table.all[b], LAYOUT_ZONE);
}

/* Members 0 and 1 are near each other, and the two others far from all. */
static void set_up(void)
{
    memset(&map, 0, sizeof map);
    memset(&table, 0, sizeof table);
    for (uint32_t idx = 0; idx < MEMBERS; idx++)
        join(idx, 1 + idx);
    for (uint32_t to = 1; to < MEMBERS; to++)
        report(0, to, to == 1 ? NEAR_US : FAR_US);
    ck_assert(share_zone(0, 1, second));
    ck_assert(!share_zone(0, 2, second));
}

START_TEST(map__ignores_a_round_trip_that_has_grown)
{
    report(0, 1, FAR_US);
    ck_assert(!share_zone(0, 2, 100 * second));
    ck_assert(share_zone(0, 1, 100 * second));
}
END_TEST

START_TEST(map__waits_before_a_second_correction)
{
    report(0, 2, NEAR_US);
    ck_assert(share_zone(0, 2, 10 * second));
    report(0, 3, NEAR_US);
    ck_assert(!share_zone(0, 3, 11 * second));
    ck_assert(share_zone(0, 3, 12 * second));
}
END_TEST

START_TEST(map__forgets_the_round_trips_of_a_replaced_member)
{
    join(1, 99);
    report(0, 1, FAR_US);
    report(1, 2, NEAR_US);
    ck_assert(share_zone(1, 2, second));
    ck_assert(!share_zone(0, 1, second));
}
END_TEST

START_TEST(cuts__give_hosts_of_three_and_two_a_half_each)
{
    static const struct layout layout = {{{0, 0, 0, 3, 3}}};
    const uint32_t expected[] = {0, 512, 1024, 2048, 3072, 4096};
    uint32_t cuts[6];

    ck_assert(subtrees_cut(&layout, 5, cuts));
    ck_assert_mem_eq(cuts, expected, sizeof expected);
    ck_assert(!subtrees_cut(&layout, 3, cuts));
}
END_TEST

START_TEST(view__ends_with_its_layout_rates_and_passes)
{
    /* clang-format off */
    static const uint8_t golden[] = {0, 0, 0, 0,  0, 0, 0, 0,  2, 0, 0, 0,
                                     1, 2, 0, 0, 0, 0, 0, 0,  3, 0, 0, 0, 0, 0, 0, 0, 1, 4, 1, 0, 0};
    /* clang-format on */
    static struct elastic_view view = {.group = 1,
                                       .run = 1,
                                       .size = 3,
                                       .count = 3,
                                       .layout = {{{0, 0, 2}}},
                                       .link_bytes_per_s = {0x201, 3},
                                       .wanted_ends = {1, {0x104}}};
    static uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    for (uint32_t rank = 0; rank < view.count; rank++)
        view.members[rank].peer = member_as_peer(&members[rank], rank);
    wire_elastic_view(&w, &view);
    ck_assert_mem_eq(body + w.len - sizeof golden, golden, sizeof golden);
}
END_TEST

START_TEST(report__ends_with_its_paths_and_passes)
{
    static const uint8_t golden[] = {7, 0, 0, 0, 1, 9, 0, 0, 0, 1, 2, 0, 0, 1, 5, 0, 0, 0};
    struct elastic_report sent = {.paths = {.rated_id = 7, .rtts_count = 1, .rtts = {{9, 0x201}}},
                                  .kept_ends = {1, {5}}};
    static uint8_t body[ELASTIC_BODY_MAX];
    struct wire_cursor w = wire_writer(body, sizeof body);

    wire_elastic_report(&w, &sent);
    ck_assert_mem_eq(body + w.len - sizeof golden, golden, sizeof golden);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("group_map");
    TCase *tcase = tcase_create("group_map");
    SRunner *runner = srunner_create(suite);

    tcase_add_checked_fixture(tcase, set_up, NULL);
    tcase_add_test(tcase, map__ignores_a_round_trip_that_has_grown);
    tcase_add_test(tcase, map__waits_before_a_second_correction);
    tcase_add_test(tcase, map__forgets_the_round_trips_of_a_replaced_member);
    tcase_add_test(tcase, cuts__give_hosts_of_three_and_two_a_half_each);
    tcase_add_test(tcase, view__ends_with_its_layout_rates_and_passes);
    tcase_add_test(tcase, report__ends_with_its_paths_and_passes);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
