/* SPDX-License-Identifier: MIT */
/* The bodies of training messages, with the golden bytes of docs/protocol.md. */
#include <check.h>
#include <stdlib.h>

#include <cluster/proto/training.h>
#include <cluster/util/text.h>

static uint8_t bytes[TRAINING_BODY_MAX];
static const struct view view_example = {
    .group = {ROUTE_TREE, 1, 2},
    .cuts = {0, 4, 5},
    .peers_count = 1,
    .peers = {{0,
               2048,
               {{.ip = {[10] = 0xff, 0xff, 10, 0, 0, 1}, .port = 7171},
                {1, {{.ip = {[10] = 0xff, 0xff, 192, 168, 1, 2}, .port = 7}}}}}}};
static const struct status status_example = {.exchange_bytes = 8,
                                             .workers = {1, 2},
                                             .divergence_ppm = 3,
                                             .cpu_wait_ns = 9,
                                             .threads = 10,
                                             .card = {1, 2, 3},
                                             .series_step_ns = 4,
                                             .is_opening_card = true,
                                             .has_state = true,
                                             .step = 9,
                                             .hash = 0xaa,
                                             .asked_hash = 0xbb,
                                             .scores = {{6, 70, 0.5}, {3, 80, 0.25}, 1, 0},
                                             .leaf_ns = 1,
                                             .apply_ns = 2,
                                             .wait_ns = 3,
                                             .rate_bps = 4,
                                             .leaves = 5,
                                             .bytes_sent = 6,
                                             .bytes_retransmitted = 7,
                                             .links_count = 1,
                                             .links = {{2048, 250}}};

static void expect_bytes(size_t len, const char *golden)
{
    char hex[512] = "";

    for (size_t i = 0; i < len; i++)
        text_append(hex, sizeof hex, "%02x", bytes[i]);
    ck_assert_str_eq(hex, golden);
}

static size_t encode_view(const struct view *view)
{
    struct wire_cursor w = wire_writer(bytes, sizeof bytes);
    struct view copy = *view;

    wire_view(&w, &copy);
    return w.len;
}

START_TEST(training__view_has_its_golden_bytes_and_one_length)
{
    static const char golden[] = "0201000200010400010000000008000000000000000000000000ffff0a000001"
                                 "031c0100000000000000000000ffffc0a801020700";
    const size_t len = encode_view(&view_example);
    struct view out;

    expect_bytes(len, golden);
    for (size_t n = 0; n <= len + 1; n++)
        ck_assert_int_eq(view_decode(&out, bytes, n), n == len);
    expect_bytes(encode_view(&out), golden);
}
END_TEST

START_TEST(training__view_has_a_layout_only_if_that_changes_its_routes)
{
    static const char golden[] = "000100030000020001000100000000000000000002000200";
    struct view view = {
        .group = {ROUTE_MESH, 1, 3}, .cuts = {0, 2, 3, 4}, .layout.first = {{0, 0, 2}, {0, 0, 2}}};
    const size_t len = encode_view(&view), layout_len = (size_t)4 * view.group.size;
    struct view out;

    expect_bytes(len, golden);
    for (size_t n = 0; n <= len + 1; n++)
        ck_assert_int_eq(view_decode(&out, bytes, n), n == len || n == len - layout_len);
    ck_assert(layout_equal(&out.layout, &view.layout, view.group.size));
    bytes[0] = ROUTE_TREE;
    ck_assert(!view_decode(&out, bytes, len));
    bytes[0] = ROUTE_MESH;
    bytes[len - 4] = 3; /* the last rank's host */
    ck_assert(!view_decode(&out, bytes, len));
    view.group.schedule = ROUTE_TREE;
    ck_assert_uint_eq(encode_view(&view), len - layout_len);
}
END_TEST

START_TEST(training__view_out_of_range_is_rejected)
{
    /* Offset and value: schedule, rank, size, peers, the peer's rank, id and addresses. */
    static const uint8_t bad[][2] = {
        {0, ROUTE_SCHEDULES}, {1, 2}, {4, 255}, {5, 255}, {10, 2}, {13, 0}, {34, 6}};
    struct view out;

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        const size_t len = encode_view(&view_example);

        bytes[bad[i][0]] = bad[i][1];
        ck_assert_msg(!view_decode(&out, bytes, len), "case %zu", i);
    }
}
END_TEST

static size_t encode_status(const struct status *status)
{
    struct wire_cursor w = wire_writer(bytes, sizeof bytes);
    struct status copy = *status;

    wire_status(&w, &copy);
    return w.len;
}

START_TEST(training__status_has_its_golden_bytes_and_an_optional_card)
{
    static const char golden[] = "010900000000000000aa00000000000000bb0000000000000006000000000000"
                                 "004600000000000000000000000000e03f030000000000000050000000000000"
                                 "00000000000000d03f0100000001000000000000000200000000000000030000"
                                 "0000000000040000000000000005000000000000000600000000000000070000"
                                 "00000000000100080000fa000000"
                                 "08000000000000000100020003000000000010410a00"
                                 "0000803f00000040000040400000804001";
    const size_t len = encode_status(&status_example), card_len = 17;
    struct status out;

    expect_bytes(len, golden);
    for (size_t n = 0; n <= len + 1; n++)
        ck_assert_int_eq(status_decode(&out, bytes, n), n == len || n == len - card_len);
    expect_bytes(encode_status(&out), golden);
    memset(bytes + len - card_len, 0, card_len);
    ck_assert(!status_decode(&out, bytes, len));
    ck_assert(status_decode(&out, bytes, len - card_len));
    ck_assert_uint_eq(encode_status(&out), len - card_len);
}
END_TEST

START_TEST(training__status_out_of_range_is_rejected)
{
    /* Offset and value: has_state, last evaluation, best evaluation, links, a card's leaf_ns. */
    static const uint8_t bad[][2] = {{0, 2}, {25, 10}, {49, 7}, {133, 255}, {171, 0}};
    struct status out;

    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        const size_t len = encode_status(&status_example);

        bytes[bad[i][0]] = bad[i][1];
        ck_assert_msg(!status_decode(&out, bytes, len), "case %zu", i);
    }
}
END_TEST

START_TEST(training__the_largest_view_fits_and_needs_a_sparse_schedule)
{
    struct view view = {.group = {ROUTE_TREE, 1, ROUTE_RANKS_MAX}, .peers_count = ROUTE_FULL_MAX};

    for (uint32_t i = 0; i < ROUTE_FULL_MAX; i++)
        view.peers[i].id = 1 + i;
    ck_assert(view_decode(&view, bytes, encode_view(&view)));
    view.group = (struct route_group){ROUTE_MESH, 1, ROUTE_FULL_MAX + 1};
    ck_assert(!view_decode(&view, bytes, encode_view(&view)));
}
END_TEST

START_TEST(training__report_has_its_golden_bytes)
{
    struct step_report in = {0.5, 0xaa, 1000, {{3, 4, 5, 2, 1, true, 258, 1}, true, 4, 9}};
    struct wire_cursor w = wire_writer(bytes, sizeof bytes);
    struct wire_cursor r = wire_reader(bytes, STEP_REPORT_BYTES);
    struct step_report out;

    wire_step_report(&w, &in);
    expect_bytes(w.len, "000000000000e03faa0000000000000000007a44"
                        "03040500020001010201010104000900");
    wire_step_report(&r, &out);
    ck_assert(read_done(&r) && out.hash == in.hash && out.taken_ns == in.taken_ns);
    ck_assert_double_eq(out.loss, in.loss);
    ck_assert_mem_eq(&out.note.mode, &in.note.mode, sizeof in.note.mode);
    ck_assert(out.note.continues && out.note.worker == 4 && out.note.staleness == 9);
    bytes[19] |= 0x80; /* the sign of the time */
    r = wire_reader(bytes, STEP_REPORT_BYTES);
    wire_step_report(&r, &out);
    ck_assert(r.failed);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("training");
    TCase *tcase = tcase_create("training");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tcase, training__view_has_its_golden_bytes_and_one_length);
    tcase_add_test(tcase, training__view_has_a_layout_only_if_that_changes_its_routes);
    tcase_add_test(tcase, training__view_out_of_range_is_rejected);
    tcase_add_test(tcase, training__status_has_its_golden_bytes_and_an_optional_card);
    tcase_add_test(tcase, training__status_out_of_range_is_rejected);
    tcase_add_test(tcase, training__the_largest_view_fits_and_needs_a_sparse_schedule);
    tcase_add_test(tcase, training__report_has_its_golden_bytes);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
