/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_URING_FILTER_H
#define TESTS_RDT_URING_FILTER_H

#include <stdbool.h>

/* From now on this process, and what it starts, gets `error` from the system call `call`: what the
 * seccomp profile of a container does.  false: the kernel does not let us. */
bool filter_forbid(unsigned call, unsigned error);

/* Likewise, but only for calls whose argument number `idx` has this value. */
bool filter_forbid_argument(unsigned call, unsigned idx, unsigned value, unsigned error);

#endif
