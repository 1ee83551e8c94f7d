/* SPDX-License-Identifier: MIT */
#ifndef BENCH_TRANSPORT_STREAM_H
#define BENCH_TRANSPORT_STREAM_H

/*
 * The four roles for peers that carry a stream of bytes.  A peer brings the calls of its library;
 * what is sent, measured and printed is the same for all.
 */

#include "args.h"

#ifdef __cplusplus
extern "C" {
#endif

enum { STREAM_CALL_BYTES = 262144 }; /* a get asks for at most so many, or put_bytes */

struct stream_ops {
    const char *program;
    size_t put_bytes; /* a put is given at most so many, up to ARGS_MESSAGE_MAX */

    /* A connection; they end the program when there is none. */
    intptr_t (*accept)(const struct args *args);
    intptr_t (*connect)(const struct args *args);

    /* How many bytes; 0 or less: it is over. */
    long (*put)(intptr_t connection, const char *bytes, size_t len);
    long (*get)(intptr_t connection, char *bytes, size_t room);

    /* A get is to end after so long.  NULL: it cannot, and is cut off from another thread. */
    void (*limit)(intptr_t connection, double secs);

    void (*shut)(intptr_t connection); /* everything was put; NULL: nothing to do */
};

/* Plays the role, and ends the program. */
__attribute__((noreturn)) void stream_run(const struct args *args, const struct stream_ops *ops);

#ifdef __cplusplus
}
#endif

#endif
