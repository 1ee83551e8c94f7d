/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_CAUSE_H
#define RDT_BLOCKING_CAUSE_H

/* The text of rdt_last_error, which each thread has for itself. */

#include <rdt/rdt.h>

enum { CAUSE_MAX = 1024 };

/* Both return `err` and keep errno.  They record nothing if `err` is 0. */
int cause_record(int err, const char *format, ...) __attribute__((format(printf, 2, 3)));
int cause_from_code(int err);

/* As rdt_strerror, but for RDT_ESYS it describes errno. */
const char *cause_of_code(int err);

/* Says why a connection or a handshake has ended. */
const char *cause_of_end(enum rdt_closed reason);

#endif
