/* SPDX-License-Identifier: MIT */
#ifndef TESTS_LIB_RANKS_H
#define TESTS_LIB_RANKS_H

/* Several ranks in one process, over loopback.  One thread drives them with asynchronous calls. */

#include <check.h>
#include <gradwire/gradwire.h>

extern struct gradwire_group *groups[GRADWIRE_RANKS_MAX];
extern struct gradwire_request *requests[GRADWIRE_RANKS_MAX];

extern const char *ranks_key_file; /* of groups opened from now on */

struct gradwire_options ranks_options(int rank, int size);

/* Opens and connects groups[0 ... size - 1]. */
void ranks_open(int size, const char *impair);
void ranks_close(void);

/* Starts a call as requests[rank]. */
void ranks_start(int rank, gradwire_operation *operation, const struct gradwire_args *args);

/* Waits for a request, frees it and returns its result. */
int ranks_finish(struct gradwire_request **request);

/* Every request must end with `code` and an error message that contains `text`. */
void ranks_expect(int code, const char *text);
void expect_error(int result, int code, const char *text);

int run_tests(TCase *tcase);

#endif
