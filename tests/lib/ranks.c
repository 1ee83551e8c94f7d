/* SPDX-License-Identifier: MIT */
#include "ranks.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct gradwire_group *groups[GRADWIRE_RANKS_MAX];
struct gradwire_request *requests[GRADWIRE_RANKS_MAX];
const char *ranks_key_file;

struct gradwire_options ranks_options(int rank, int size)
{
    return (struct gradwire_options){.size = sizeof(struct gradwire_options),
                                     .rank = rank,
                                     .world_size = size,
                                     .bind = "127.0.0.1:0",
                                     .dead_ms = 30000,
                                     .key_file = ranks_key_file};
}

void ranks_open(int size, const char *impair)
{
    const char *addresses[GRADWIRE_RANKS_MAX];

    for (int r = 0; r < size; r++) {
        struct gradwire_options options = ranks_options(r, size);

        options.impair = impair;
        expect_error(gradwire_open(&groups[r], &options), 0, "");
        addresses[r] = gradwire_address(groups[r]);
    }
    for (int r = 0; r < size; r++)
        expect_error(gradwire_connect(groups[r], addresses, &requests[r]), 0, "");
    ranks_expect(0, "");
}

static void *close_group(void *group)
{
    gradwire_close(group);
    return NULL;
}

/* All at once, because each close takes a few round trips. */
void ranks_close(void)
{
    pthread_t threads[GRADWIRE_RANKS_MAX];
    int count = 0;

    for (int r = 0; r < GRADWIRE_RANKS_MAX; r++) {
        if (groups[r] && pthread_create(&threads[count++], NULL, close_group, groups[r]) != 0)
            abort();
        groups[r] = NULL;
    }
    while (count > 0)
        pthread_join(threads[--count], NULL);
}

void ranks_start(int rank, gradwire_operation *operation, const struct gradwire_args *args)
{
    gradwire_request_free(requests[rank]);
    expect_error(operation(groups[rank], args, &requests[rank]), 0, "");
}

int ranks_finish(struct gradwire_request **request)
{
    int status = GRADWIRE_PENDING;

    while (status == GRADWIRE_PENDING)
        status = gradwire_wait(*request, GRADWIRE_FOREVER);
    gradwire_request_free(*request);
    *request = NULL;
    return status;
}

void ranks_expect(int code, const char *text)
{
    for (int r = 0; r < GRADWIRE_RANKS_MAX; r++) {
        if (requests[r])
            expect_error(ranks_finish(&requests[r]), code, text);
    }
}

void expect_error(int result, int code, const char *text)
{
    ck_assert_msg(result == code && strstr(gradwire_last_error(), text),
                  "got %d \"%s\", expected %d \"%s\"", result, gradwire_last_error(), code, text);
}

int run_tests(TCase *tcase)
{
    Suite *suite = suite_create("libgradwire");
    SRunner *runner = srunner_create(suite);
    int failed;

    tcase_add_checked_fixture(tcase, NULL, ranks_close);
    suite_add_tcase(suite, tcase);
    srunner_run_all(runner, CK_ENV);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
