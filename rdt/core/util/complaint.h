/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_COMPLAINT_H
#define RDT_CORE_COMPLAINT_H

/*
 * One line that says what is wrong with what somebody gave us.  Without the C library's printing:
 * the core has no streams.
 */

#include <stddef.h>
#include <stdint.h>

struct complaint {
    char *at;
    size_t left;
};

/* The line begins empty; `why` may be NULL.  What does not fit is left out. */
struct complaint complaint_begin(char *why, size_t why_cap);

/* It stays one line, whatever it quotes. */
void complaint_quote(struct complaint *c, const char *text, size_t len);
void complaint_say(struct complaint *c, const char *text);
void complaint_number(struct complaint *c, uint64_t value);

#endif
