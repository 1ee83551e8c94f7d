/* SPDX-License-Identifier: MIT */
/* What the receiver does with completions that no test can order from the kernel. */
#include "rdt/uring/receiver.h"
#include "tests/rdt_uring/fake_port.h"

#include <check.h>
#include <errno.h>
#include <rdt/uring.h>
#include <string.h>

struct bed {
    struct fake_port port;
    struct udp_socket socket;
    struct receiver receiver;
};

static void open_bed(struct bed *b)
{
    fake_port_open(&b->port);
    b->socket = (struct udp_socket){.fd = -1};
    ck_assert_int_eq(receiver_open(&b->receiver, &b->socket, FAKE_BUFFERS), 0);
    b->receiver.port = &b->port.port;
    receiver_arm(&b->receiver);
    ck_assert(b->receiver.armed);
    ck_assert_uint_eq(b->port.receives, 1);
}

static void close_bed(struct bed *b)
{
    receiver_close(&b->receiver);
    fake_port_close(&b->port);
}

static void fail_with(struct bed *b, int error)
{
    const struct port_done done = {.kind = PORT_RECEIVED, .result = -error};

    receiver_on_received(&b->receiver, &done);
}

/* A datagram as the port hands it over, with these flags of recvmsg. */
static void arrive(struct bed *b, uint32_t len, uint32_t flags)
{
    const struct port_head head = {.payloadlen = len, .flags = flags};
    const struct port_done done = {.kind = PORT_RECEIVED,
                                   .index = 1,
                                   .result = PORT_BUFFER_BYTES - PORT_PAYLOAD_MAX + (int)len,
                                   .has_buffer = true,
                                   .more = true};

    memcpy(port_buffer(&b->port.port, 1), &head, sizeof head);
    receiver_on_received(&b->receiver, &done);
}

START_TEST(receiver__T37_what_is_cut_off_is_counted_and_dropped)
{
    static const uint32_t cut[] = {MSG_TRUNC, MSG_CTRUNC};
    struct bed b;

    open_bed(&b);
    for (uint32_t i = 0; i < 2; i++) {
        arrive(&b, 5, cut[i]);
        ck_assert(receiver_next_train(&b.receiver));
        ck_assert_uint_eq(b.receiver.train.rest.len, 0);
        ck_assert_uint_eq(b.receiver.stats.truncated, i + 1);
    }
    arrive(&b, 5, 0);
    ck_assert(receiver_next_train(&b.receiver));
    ck_assert_uint_eq(b.receiver.train.rest.len, 5);
    receiver_consume(&b.receiver, 5);
    ck_assert_uint_eq(b.port.given_back, 2);
    receiver_release(&b.receiver);
    ck_assert_uint_eq(b.port.given_back, 3);
    close_bed(&b);
}
END_TEST

/* Returns how many buffers the port has afterwards. */
static uint32_t receive_many(struct bed *b, uint32_t len)
{
    enum { COUNT = 40 };
    const uint32_t withheld = b->receiver.withheld_count, given_back = b->port.given_back;

    for (int i = 0; i < COUNT; i++) {
        arrive(b, len, 0);
        ck_assert(receiver_next_train(&b->receiver));
        receiver_consume(&b->receiver, len);
        receiver_release(&b->receiver);
    }
    return FAKE_BUFFERS - withheld - COUNT + (b->port.given_back - given_back);
}

START_TEST(receiver__a_batch_is_bounded_in_bytes)
{
    struct bed b;

    open_bed(&b);
    ck_assert_uint_eq(receive_many(&b, 60000), FAKE_BUFFERS);
    b.receiver.batch_bytes = 65536;
    ck_assert_uint_eq(receive_many(&b, 60000), 2);
    ck_assert_uint_eq(receive_many(&b, 20000), 3);
    ck_assert_uint_eq(receive_many(&b, 1472), FAKE_BUFFERS);
    close_bed(&b);
}
END_TEST

START_TEST(receiver__an_error_of_the_moment_is_a_pause)
{
    struct bed b;

    open_bed(&b);
    fail_with(&b, ENOMEM);
    ck_assert(!b.receiver.armed);
    ck_assert(b.receiver.paused);
    ck_assert_int_eq(b.receiver.fault, 0);
    ck_assert_uint_eq(b.receiver.stats.errors, 1);
    close_bed(&b);
}
END_TEST

START_TEST(receiver__want_of_buffers_is_no_error)
{
    struct bed b;

    open_bed(&b);
    fail_with(&b, ENOBUFS);
    ck_assert(!b.receiver.paused);
    ck_assert_uint_eq(b.receiver.stats.out_of_buffers, 1);
    ck_assert_uint_eq(b.receiver.stats.errors, 0);
    receiver_arm(&b.receiver);
    ck_assert_uint_eq(b.port.receives, 2);
    close_bed(&b);
}
END_TEST

START_TEST(receiver__a_broken_descriptor_is_the_end)
{
    struct bed b;

    open_bed(&b);
    fail_with(&b, EBADF);
    ck_assert_int_eq(b.receiver.fault, EBADF);
    close_bed(&b);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("receiver");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tc, receiver__T37_what_is_cut_off_is_counted_and_dropped);
    tcase_add_test(tc, receiver__a_batch_is_bounded_in_bytes);
    tcase_add_test(tc, receiver__an_error_of_the_moment_is_a_pause);
    tcase_add_test(tc, receiver__want_of_buffers_is_no_error);
    tcase_add_test(tc, receiver__a_broken_descriptor_is_the_end);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
