/* SPDX-License-Identifier: MIT */
/* The parts of rdt-cat's tunnel.  tunnel.py runs the program. */
#include "rdt/tools/tunnel/peer.h"

#include <check.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { RTT_NS = 40000000, FULL_COST = TUNNEL_DATA_MAX + TUNNEL_DATA_OVERHEAD };

static const uint8_t zeros[TUNNEL_DATA_MAX];

START_TEST(frame__has_the_documented_bytes)
{
    const uint8_t golden[] = {2, 1, 2, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 'h', 'i'};
    const struct tunnel_frame frame = {.type = TUNNEL_DATA,
                                       .stream_id = 513,
                                       .value = 7,
                                       .data = (const uint8_t *)"hi",
                                       .data_len = 2};
    uint8_t bytes[sizeof golden];

    ck_assert_uint_eq(tunnel_frame_len(&frame), sizeof golden);
    tunnel_frame_encode(&frame, bytes);
    ck_assert_mem_eq(bytes, golden, sizeof golden);
}
END_TEST

START_TEST(greeting__has_the_documented_bytes)
{
    const struct greeting greetings[] = {{.is_version_1 = true, .count = 1},
                                         {.count = 2, .names = {"ssh", ""}}};
    const char *golden[] = {"rdt-cat tunnel 1\n", "rdt-cat tunnel 2\nssh\n\n"};
    uint8_t bytes[GREETING_MAX];

    ck_assert_uint_eq(greeting_encode(&greetings[_i], bytes), strlen(golden[_i]));
    ck_assert_mem_eq(bytes, golden[_i], strlen(golden[_i]));
}
END_TEST

static int insert(struct reorder *r, uint32_t seq)
{
    const struct tunnel_frame frame = {
        .type = TUNNEL_DATA, .value = seq, .data = zeros, .data_len = 1};

    return reorder_insert(r, &frame);
}

START_TEST(reorder__sorts_frames_across_the_wrap_and_refuses_copies)
{
    const uint32_t first = UINT32_MAX - 2, arrivals[] = {4, 1, 6, 0, 3, 5, 2};
    const uint32_t ready_counts[] = {0, 0, 0, 2, 2, 2, 7};
    struct reorder r = {.next_seq = first};
    uint32_t taken = 0;

    for (size_t i = 0; i < sizeof arrivals / sizeof arrivals[0]; i++) {
        ck_assert_int_eq(insert(&r, first + arrivals[i]), 0);
        struct iovec parts[8];

        ck_assert_uint_eq(reorder_gather(&r, parts, 8), ready_counts[i] - taken);
        ck_assert_uint_eq(reorder_gather(&r, parts, 1), ready_counts[i] > taken);
        for (; reorder_peek(&r); reorder_pop(&r))
            ck_assert_uint_eq(reorder_peek(&r)->seq, (uint32_t)(first + taken++));
        ck_assert_uint_eq(taken, ready_counts[i]);
        ck_assert_int_eq(insert(&r, first + arrivals[i]), RDT_EINVAL);
    }
    reorder_close(&r);
}
END_TEST

/* The sender uses its credit for at most `frame_count` frames in each round trip. */
static void receive(struct window *w, uint32_t frame_count, uint64_t first_round)
{
    for (uint64_t round = first_round; round < first_round + 50; round++) {
        for (uint32_t i = 0; i < frame_count && window_on_arrived(w, TUNNEL_DATA_MAX); i++)
            window_on_consumed(w, TUNNEL_DATA_MAX, (struct window_time){round * RTT_NS, RTT_NS});
        window_next_credit(w);
    }
}

START_TEST(window__follows_the_rate_of_the_reader)
{
    uint64_t budget = WINDOW_BUDGET_BYTES;
    struct window w;

    window_init(&w, &budget);
    receive(&w, UINT32_MAX, 0);
    ck_assert_uint_eq(w.held_bytes, TUNNEL_CREDIT_MAX);
    receive(&w, 30, 50);
    ck_assert_uint_gt(w.held_bytes, (uint64_t)3 * 30 * FULL_COST);
    ck_assert_uint_le(w.held_bytes, (uint64_t)4 * 30 * FULL_COST);
    window_fini(&w);
    ck_assert_uint_eq(budget, WINDOW_BUDGET_BYTES);
}
END_TEST

START_TEST(window__stalled_streams_share_a_budget_and_stop_no_other)
{
    enum { COUNT = 300 };
    static struct window windows[COUNT];
    uint64_t budget = WINDOW_BUDGET_BYTES, total = 0;

    for (size_t i = 0; i < COUNT; i++) {
        window_init(&windows[i], &budget);
        receive(&windows[i], UINT32_MAX, 0);
        ck_assert_uint_ge(windows[i].unused_bytes, TUNNEL_CREDIT_FIRST);
        total += windows[i].held_bytes;
    }
    ck_assert_uint_le(total, WINDOW_BUDGET_BYTES + (uint64_t)COUNT * TUNNEL_CREDIT_FIRST);
}
END_TEST

/* A client with one stream, on an endpoint whose packets go nowhere. */
static struct stream_context context;
static struct rdt_endpoint *ep;
static struct peer *peer;
static int program_fd;

static void set_up(void)
{
    const struct rdt_config config = {.size = sizeof config, .connections_max = 1};
    const struct rdt_addr nowhere = rdt_addr_v4(127, 0, 0, 1, 1);
    struct rdt_conn conn;
    int ends[2];

    context = (struct stream_context){.epoll_fd = epoll_create1(0)};
    ck_assert_int_eq(rdt_open(&ep, &config), 0);
    ck_assert_int_eq(rdt_connect(ep, &nowhere, 0, &conn), 0);
    ck_assert_int_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    peer = peer_open(&context, ep, conn, 0);
    peer->greeting.count = 1;
    ck_assert(peer_add(peer, "", ends[0]));
    stream_on_epoll(peer->streams[0], EPOLLOUT);
    program_fd = ends[1];
}

static void tear_down(void)
{
    struct rdt_event event;

    rdt_abort(ep, peer->sender.conn, 0);
    while (rdt_next_event(ep, &event)) {
        if (event.kind == RDT_EV_RELEASED)
            sender_on_released(&peer->sender, event.user);
    }
    peer_close(peer);
    ck_assert_uint_eq(context.stream_count, 0);
    rdt_free(ep);
    close(program_fd);
    close(context.epoll_fd);
}

static void deliver(struct tunnel_frame frame)
{
    uint8_t bytes[TUNNEL_FRAME_MAX];
    const struct rdt_event event = {.kind = RDT_EV_MESSAGE,
                                    .channel = TUNNEL_CHANNEL_BULK,
                                    .bytes = bytes,
                                    .len = tunnel_frame_len(&frame)};

    frame.data = zeros;
    tunnel_frame_encode(&frame, bytes);
    peer_on_message(peer, &event, 0);
    peer_run(peer, 0);
}

static const struct {
    struct tunnel_frame frame;
    uint32_t count; /* the last of these breaks the protocol */
} violations[] = {
    {{.type = TUNNEL_OPEN, .stream_id = 1}, 1},
    {{.type = TUNNEL_END, .stream_id = 2}, 1},
    {{.type = TUNNEL_OPEN, .stream_id = TUNNEL_ID_FROM_LISTENER | 1}, 1}, /* it has no --to */
    {{.type = TUNNEL_END, .stream_id = UINT64_C(1) << TUNNEL_ID_COUNT_BITS | 1}, 1},
    {{.type = TUNNEL_END, .stream_id = (uint64_t)SERVICES_MAX << TUNNEL_ID_COUNT_BITS | 1}, 1},
    {{.type = TUNNEL_END, .stream_id = 1, .value = 1}, 2},
    {{.type = TUNNEL_DATA, .stream_id = 1}, 1},
    {{.type = TUNNEL_CREDIT, .stream_id = 1, .value = TUNNEL_CREDIT_MAX / 2}, 2},
    {{.type = TUNNEL_DATA, .stream_id = 1, .value = 1, .data_len = TUNNEL_DATA_MAX},
     TUNNEL_CREDIT_FIRST / FULL_COST + 1},
};

START_TEST(peer__a_frame_that_breaks_the_protocol_ends_the_connection)
{
    struct tunnel_frame frame = violations[_i].frame;

    for (uint32_t i = 0; i < violations[_i].count; i++, frame.value++) {
        ck_assert_ptr_null(peer->failure);
        deliver(frame);
    }
    ck_assert_ptr_nonnull(peer->failure);
}
END_TEST

START_TEST(stream__an_ending_waits_for_the_data_that_it_has_overtaken)
{
    const enum tunnel_frame_type ending = _i ? TUNNEL_RESET : TUNNEL_END;
    char bytes[8];

    deliver((struct tunnel_frame){.type = ending, .stream_id = 1, .value = 1});
    ck_assert_int_eq(read(program_fd, bytes, sizeof bytes), -1);
    deliver((struct tunnel_frame){.type = TUNNEL_DATA, .stream_id = 1, .data_len = 3});
    ck_assert_int_eq(read(program_fd, bytes, sizeof bytes), 3);
    ck_assert_int_eq(read(program_fd, bytes, sizeof bytes), 0);
}
END_TEST

START_TEST(stream__complete_data_is_written_after_its_connection_has_ended)
{
    struct sender sender = {.failure = "it sends nothing"};
    struct tunnel_frame frame = {.type = TUNNEL_DATA, .data = zeros, .data_len = 3};
    char bytes[8];
    int ends[2];

    ck_assert_int_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends), 0);
    struct stream *s = stream_open(&context, &sender, 2, ends[0], NULL);

    s->has_sent_end = true;
    ck_assert_int_eq(stream_on_frame(s, &frame), 0);
    frame = (struct tunnel_frame){.type = TUNNEL_END, .value = 1};
    ck_assert_int_eq(stream_on_frame(s, &frame), 0);
    stream_abandon(s);
    stream_run_orphans(&context);
    ck_assert_ptr_eq(context.orphans, s);
    stream_on_epoll(s, EPOLLOUT);
    stream_run_orphans(&context);
    ck_assert_ptr_null(context.orphans);
    ck_assert_int_eq(read(ends[1], bytes, sizeof bytes), 3);
    close(ends[1]);
}
END_TEST

START_TEST(stream__only_the_start_of_a_burst_is_interactive)
{
    const struct sender_channel *channels = peer->sender.channels;

    for (int i = 0; i < 6; i++) {
        ck_assert_int_eq(write(program_fd, zeros, sizeof zeros), sizeof zeros);
        stream_on_epoll(peer->streams[0], EPOLLIN);
        peer_run(peer, 0);
    }
    ck_assert_uint_eq(channels[TUNNEL_CHANNEL_INTERACTIVE].unacked_bytes,
                      (uint64_t)4 * TUNNEL_FRAME_MAX);
    ck_assert_uint_gt(channels[TUNNEL_CHANNEL_BULK].unacked_bytes, 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("tunnel");
    TCase *parts = tcase_create("parts"), *peers = tcase_create("peers");
    SRunner *runner = srunner_create(suite);

    tcase_add_test(parts, frame__has_the_documented_bytes);
    tcase_add_loop_test(parts, greeting__has_the_documented_bytes, 0, 2);
    tcase_add_test(parts, reorder__sorts_frames_across_the_wrap_and_refuses_copies);
    tcase_add_test(parts, window__follows_the_rate_of_the_reader);
    tcase_add_test(parts, window__stalled_streams_share_a_budget_and_stop_no_other);
    tcase_add_checked_fixture(peers, set_up, tear_down);
    tcase_add_loop_test(peers, peer__a_frame_that_breaks_the_protocol_ends_the_connection, 0,
                        sizeof violations / sizeof violations[0]);
    tcase_add_loop_test(peers, stream__an_ending_waits_for_the_data_that_it_has_overtaken, 0, 2);
    tcase_add_test(peers, stream__complete_data_is_written_after_its_connection_has_ended);
    tcase_add_test(peers, stream__only_the_start_of_a_burst_is_interactive);
    suite_add_tcase(suite, parts);
    suite_add_tcase(suite, peers);
    srunner_run_all(runner, CK_NORMAL);
    const int failed = srunner_ntests_failed(runner);

    srunner_free(runner);
    return failed ? 1 : 0;
}
