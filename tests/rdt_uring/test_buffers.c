/* SPDX-License-Identifier: MIT */
/* The memory of the blocking interface's queues, and their limits. */
#include "rdt/blocking/buffers.h"
#include "rdt/blocking/queue_limit.h"
#include "tests/rdt/suite.h"

enum { MESSAGES = 300, RTT_NS = 100000000 };

static struct buffers buffers;
static struct buffer_cursor cursor;

/* Queues messages of 100 bytes to 13 MB, checks that their ends are intact, and frees them. */
static void pass_mixed_messages(void)
{
    uint8_t *messages[MESSAGES];
    size_t lengths[MESSAGES];

    for (size_t i = 0; i < MESSAGES; i++) {
        lengths[i] = i < 18 ? (size_t)100 << i : 37 * i;
        messages[i] = buffers_take(&buffers, &cursor, lengths[i]);
        ck_assert_ptr_nonnull(messages[i]);
        messages[i][0] = messages[i][lengths[i] - 1] = (uint8_t)i;
    }
    for (size_t i = 0; i < MESSAGES; i++) {
        ck_assert_uint_eq(messages[i][0], (uint8_t)i);
        ck_assert_uint_eq(messages[i][lengths[i] - 1], (uint8_t)i);
        buffers_give(&buffers, messages[i]);
    }
}

START_TEST(buffers__are_reused_until_they_are_idle)
{
    uint64_t now_ns = 0;

    buffers_open(&buffers);
    pass_mixed_messages();
    const size_t first_bytes = buffers.spare_bytes;

    ck_assert_uint_gt(first_bytes, 26000000);
    ck_assert_uint_lt(first_bytes, 36000000);
    for (int i = 0; i < 5; i++) {
        pass_mixed_messages();
        now_ns = buffers_trim(&buffers, now_ns);
        ck_assert_uint_eq(buffers.mapped_bytes, first_bytes);
    }
    ck_assert_uint_eq(buffers_trim(&buffers, now_ns), UINT64_MAX);
    ck_assert_uint_eq(buffers.mapped_bytes, 0);
    buffers_close(&buffers);
}
END_TEST

START_TEST(buffers__spare_ones_are_bounded)
{
    void *messages[10];

    buffers_open(&buffers);
    for (int i = 0; i < 10; i++)
        messages[i] = buffers_take(&buffers, &cursor, i < 9 ? 16000000 : BUFFERS_SPARE_MAX);
    for (int i = 0; i < 10; i++)
        buffers_give(&buffers, messages[i]);
    ck_assert_uint_eq(buffers.mapped_bytes, BUFFERS_SPARE_MAX);
    ck_assert_ptr_null(buffers_take(&buffers, &cursor, 1ull << 40));
    buffers_close(&buffers);
}
END_TEST

/* A second of a flow whose messages stay queued for four round trips. */
static void run_flow(struct queue_limit *limit, uint64_t path_bytes_per_rtt)
{
    for (int i = 0; i < 10; i++) {
        const uint64_t allowed = limit->bytes / 4;
        const uint64_t delivered = allowed < path_bytes_per_rtt ? allowed : path_bytes_per_rtt;
        const struct queue_sample sample = {.now_ns = limit->sampled_ns + RTT_NS,
                                            .rtt_min_ns = RTT_NS,
                                            .delivered_bytes = limit->sampled_bytes + delivered};

        queue_limit_update(limit, &sample);
    }
}

START_TEST(queue_limit__follows_the_path_unless_it_is_fixed)
{
    struct queue_limit limit;

    queue_limit_init(&limit, 0);
    run_flow(&limit, 12500000);
    ck_assert_uint_eq(limit.bytes, 100000000);
    run_flow(&limit, 125000000);
    ck_assert_uint_eq(limit.bytes, QUEUE_LIMIT_MAX);
    run_flow(&limit, 1250000);
    ck_assert_uint_eq(limit.bytes, QUEUE_LIMIT_MIN);
    queue_limit_init(&limit, 1000000);
    run_flow(&limit, 12500000);
    ck_assert_uint_eq(limit.bytes, 1000000);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        buffers__are_reused_until_they_are_idle,
        buffers__spare_ones_are_bounded,
        queue_limit__follows_the_path_unless_it_is_fixed,
    };

    return SUITE_MAIN(argc, argv, "buffers", tests);
}
