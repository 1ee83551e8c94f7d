/* SPDX-License-Identifier: MIT */
/* What is said about the driver's counters, and how often. */
#include <check.h>
#include <cluster/runtime/caution.h>
#include <errno.h>
#include <string.h>

START_TEST(caution__T36_clamped_buffers_are_said_once_with_what_to_raise)
{
    const struct caution_facts facts = {
        .asked_bytes = 4 << 20, .receive_bytes = 212992, .send_bytes = 4 << 20};
    struct caution caution = {.clamped_said = false};
    struct event event;

    ck_assert(caution_next(&caution, &facts, &event));
    ck_assert_ptr_nonnull(
        strstr(event.text, "208 KiB (receive) and 4096 KiB (send), 4096 KiB requested"));
    ck_assert_ptr_nonnull(strstr(event.text, "net.core.rmem_max=4194304"));
    ck_assert_uint_lt(strlen(event.text), sizeof event.text - 1);
    ck_assert(!caution_next(&caution, &facts, &event));
}
END_TEST

START_TEST(caution__refused_datagrams_are_said_once_with_the_reason)
{
    struct caution_facts facts = {.send_error = EPERM};
    struct caution caution = {.clamped_said = false};
    struct event event;

    ck_assert(caution_next(&caution, &facts, &event));
    ck_assert_ptr_nonnull(strstr(event.text, "Operation not permitted"));
    ck_assert_uint_lt(strlen(event.text), sizeof event.text - 1);
    facts.send_error = EACCES;
    ck_assert(!caution_next(&caution, &facts, &event));
}
END_TEST

START_TEST(caution__a_build_without_liburing_does_not_blame_the_system)
{
    const struct caution_facts facts = {.io_uring_refused = ENOPKG};
    struct caution caution = {.clamped_said = false};
    struct event event;

    ck_assert(caution_next(&caution, &facts, &event));
    ck_assert_ptr_nonnull(strstr(event.text, "rebuild with liburing"));
}
END_TEST

START_TEST(caution__a_refused_io_uring_is_said_once)
{
    const struct caution_facts facts = {.io_uring_refused = EPERM};
    struct caution caution = {.clamped_said = false};
    struct event event;

    ck_assert(caution_next(&caution, &facts, &event));
    ck_assert_ptr_nonnull(strstr(event.text, "io_uring is unavailable (Operation not permitted"));
    ck_assert_uint_lt(strlen(event.text), sizeof event.text - 1);
    ck_assert(!caution_next(&caution, &facts, &event));
}
END_TEST

START_TEST(caution__nothing_to_say)
{
    const struct caution_facts facts = {
        .asked_bytes = 4 << 20, .receive_bytes = 8 << 20, .send_bytes = 4 << 20};
    struct caution caution = {.clamped_said = false};
    struct event event;

    ck_assert(!caution_next(&caution, &facts, &event));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("caution");
    TCase *tc = tcase_create("all");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_test(tc, caution__T36_clamped_buffers_are_said_once_with_what_to_raise);
    tcase_add_test(tc, caution__refused_datagrams_are_said_once_with_the_reason);
    tcase_add_test(tc, caution__a_build_without_liburing_does_not_blame_the_system);
    tcase_add_test(tc, caution__a_refused_io_uring_is_said_once);
    tcase_add_test(tc, caution__nothing_to_say);
    suite_add_tcase(suite, tc);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? 1 : 0;
}
