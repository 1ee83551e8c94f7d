/* SPDX-License-Identifier: MIT */
#ifndef NODE_DOCTOR_CHECKLIST_H
#define NODE_DOCTOR_CHECKLIST_H

/* The findings of --doctor, and their layout. */

#include <stdio.h>

enum check {
    CHECK_OUTBOUND,
    CHECK_INBOUND,
    CHECK_KEY,
    CHECK_VERSION,
    CHECK_MTU,
    CHECK_LOSS,
    CHECK_RATE,
    CHECK_OFFLOAD,
    CHECK_BUFFERS,
    CHECK_IO_URING,
    CHECK_JOB,
    CHECK_DATA,
    CHECK_COUNT
};

/* A node can join despite a warning, but not despite a failure. */
enum verdict { VERDICT_SKIP, VERDICT_OK, VERDICT_WARN, VERDICT_FAIL };

enum { FINDING_TEXT_MAX = 1024 };

struct finding {
    enum verdict verdict;
    char text[FINDING_TEXT_MAX], fix[FINDING_TEXT_MAX];
};

/* Records what was observed, as passed. */
__attribute__((format(printf, 2, 3))) void finding_set(struct finding *finding, const char *format,
                                                       ...);

/* Turns it into a warning or failure, with the fix. */
__attribute__((format(printf, 3, 4))) void finding_flag(struct finding *finding,
                                                        enum verdict verdict, const char *fix, ...);

/* Returns the first failure, or NULL. */
const struct finding *checklist_print(FILE *out, const struct finding list[CHECK_COUNT]);

#endif
