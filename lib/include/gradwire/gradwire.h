/* SPDX-License-Identifier: MIT */
#ifndef GRADWIRE_GRADWIRE_H
#define GRADWIRE_GRADWIRE_H

/*
 * libgradwire: collective operations between processes, over reliable UDP.
 *
 * A group is one process's membership: a UDP socket and a background thread, or several of each.
 * All ranks start the same collectives in the same order.  Results have the same bits on every rank
 * and in every run.
 *
 * A dead peer, a timeout or mismatched calls fail the group on all ranks: every pending and later
 * call returns that error.  Any thread may call any function.  A group does not survive fork().
 *
 * A collective completes when this rank has its result, and a send when its receiver has the data.
 * The process may then exit without closing: exit() waits until the other ranks have their results.
 * Before it ends in a different way, such as _exit() or exec(), call gradwire_flush.
 * A rank whose process has ended fails the group as soon as a call needs that rank.
 *
 * A group is encrypted, and admits only ranks with its key.  That comes from the first of:
 * `key_file`, the file that GRADWIRE_KEY_FILE names, the secret of an Open MPI 4 job, and the
 * secret in the user's home directory, which is made on first use.  GRADWIRE_PLAIN=1 takes the
 * place of the last two, and leaves the group open to any host.
 *
 * Structs begin with their size and grow only at the end.  Zero in a field selects the default.
 */

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define GRADWIRE_API __attribute__((visibility("default")))

enum { GRADWIRE_RANKS_MAX = 256, GRADWIRE_ANY_SOURCE = -1, GRADWIRE_FOREVER = -1 };
enum { GRADWIRE_IO_THREADS_MAX = 16 };

/* The result of every function that returns int, unless its comment says otherwise. */
enum gradwire_status {
    GRADWIRE_PENDING = 1, /* only from the two waits */
    GRADWIRE_OK = 0,
    GRADWIRE_EINVAL = -1, /* a bad argument; nothing was started and the group still works */
    GRADWIRE_ENOMEM = -2,
    GRADWIRE_ESYS = -3,
    GRADWIRE_EPEER = -4, /* a peer died, left or cannot be reached */
    GRADWIRE_ETIMEOUT = -5,
    GRADWIRE_EMISMATCH = -6, /* the ranks made different calls */
    GRADWIRE_EABORTED = -7,  /* gradwire_abort or gradwire_close on this rank */
    GRADWIRE_ESTOPPED = -8,  /* this and the next: only in gradwire/elastic.h */
    GRADWIRE_ENUMERIC = -9
};

/* One line that explains the calling thread's latest error and names the ranks involved. */
GRADWIRE_API const char *gradwire_last_error(void);

GRADWIRE_API const char *gradwire_version(void);

/* ---------- requests ---------- */

/* A function with a `request` parameter blocks if that is NULL.  Otherwise it stores a handle there
 * and returns at once.  If it returns an error, there is no handle. */
struct gradwire_request;

/* Returns the result of the call, or GRADWIRE_PENDING after wait_ms (0 polls, GRADWIRE_FOREVER) or
 * after a signal handler has run.  May be repeated, also by several threads at once. */
GRADWIRE_API int gradwire_wait(struct gradwire_request *request, int64_t wait_ms);

/* The same as gradwire_wait. */
GRADWIRE_API int gradwire_wait_result(struct gradwire_request *request, int64_t wait_ms);

/* The rank whose message completed a gradwire_receive. */
GRADWIRE_API int gradwire_source(const struct gradwire_request *request);

/* Frees the handle, before or after gradwire_close.  A pending call continues to use its buffers.
 */
GRADWIRE_API void gradwire_request_free(struct gradwire_request *request);

/* ---------- groups ---------- */

struct gradwire_group;

enum gradwire_option_flag {
    /* Every rank has opened the group before any calls gradwire_connect.  That call then fails
     * within seconds if a rank does not answer, and does not wait for the timeout. */
    GRADWIRE_ALL_LISTENING = 1,
    /* The group's timeout runs for a send or receive only while a thread is blocked on it. */
    GRADWIRE_TIME_ONLY_WAITS = 2
};

struct gradwire_options {
    size_t size; /* sizeof(struct gradwire_options) */
    int32_t rank;
    int32_t world_size;
    const char *rendezvous; /* "host:port" at which rank 0 listens; NULL: exchange addresses */
    const char *bind;       /* local "host:port", where port 0 is any; default: loopback if
                               the rendezvous names it, and otherwise all interfaces.
                               The groups of a process may share a fixed port */
    const char *route_to;   /* gradwire_address names the interface that leads to this host;
                               default: that of the default route */
    int64_t timeout_ms;   /* for a call without progress, or GRADWIRE_FOREVER; default 30 minutes */
    int64_t dead_ms;      /* a peer that is silent for this long is dead; default: no limit */
    const char *impair;   /* simulates a bad incoming link: "loss=5%,delay=10ms" */
    const char *key_file; /* from `gradwire-coordinator keygen`, the same on all ranks; for
                             machines that do not share a home directory */
    const char *interfaces; /* the only ones whose addresses other ranks are given: "eth0,eth1".
                               Large collectives are divided among them */
    const char
        *advertise; /* "host" or "host:port" for gradwire_address, such as a forwarded port */
    uint64_t flags; /* of enum gradwire_option_flag */
    /* Threads that share the work of large collectives.  The group uses the smallest
     * number of any rank.  Each has a socket: with a fixed port in `bind`, on the next ports.
     * Default: one for each of several `interfaces`.  Otherwise one, and up to four once that one
     * is the limit and all ranks have free cores. */
    int64_t io_threads;
};

GRADWIRE_API int gradwire_open(struct gradwire_group **out, const struct gradwire_options *options);

/* The text with which other ranks reach this one.  Valid until gradwire_close. */
GRADWIRE_API const char *gradwire_address(const struct gradwire_group *group);

/* Like gradwire_address, but with the addresses of the other interfaces too, in under 512 bytes.
 * Other ranks try them all, so it does not matter which network connects them. */
GRADWIRE_API const char *gradwire_all_addresses(const struct gradwire_group *group);

/* Connects to all other ranks, and must complete before any operation starts.  `addresses` holds
 * one of these texts for every rank, or is NULL with a rendezvous. */
GRADWIRE_API int gradwire_connect(struct gradwire_group *group, const char *const *addresses,
                                  struct gradwire_request **request);

/* Forms an independent, connected group whose rank i is ranks[i] of the parent.  Only those ranks
 * call it.  Blocks. */
GRADWIRE_API int gradwire_subgroup(struct gradwire_group *parent, const int32_t *ranks,
                                   int32_t count, struct gradwire_group **out);

GRADWIRE_API int gradwire_rank(const struct gradwire_group *group);
GRADWIRE_API int gradwire_world_size(const struct gradwire_group *group);

/* Replaces the group's timeout_ms for the calls that this rank starts from now on. */
GRADWIRE_API int gradwire_set_timeout(struct gradwire_group *group, int64_t timeout_ms);

/* Waits until the other ranks of all groups of this process have the results of the collectives
 * that have completed here.  Failed groups are skipped.  Returns GRADWIRE_ETIMEOUT after
 * `timeout_ms` without progress; 0 selects each group's timeout. */
GRADWIRE_API int gradwire_flush(int64_t timeout_ms);

/* Fails the group on all ranks.  No buffer of this rank is in use after it returns.  Completed
 * collectives are delivered first, unless they make no progress for two seconds. */
GRADWIRE_API void gradwire_abort(struct gradwire_group *group);

/* Aborts pending calls, delivers what has been sent, and frees the group.  On rank 0, it waits up
 * to the group's timeout while other ranks still use that rank as their relay. */
GRADWIRE_API void gradwire_close(struct gradwire_group *group);

/* ---------- operations ---------- */

enum gradwire_dtype {
    GRADWIRE_F32 = 0,
    GRADWIRE_F64 = 1,
    GRADWIRE_F16 = 2,
    GRADWIRE_BF16 = 3,
    GRADWIRE_I8 = 4,
    GRADWIRE_U8 = 5,
    GRADWIRE_I16 = 6,
    GRADWIRE_U16 = 7,
    GRADWIRE_I32 = 8,
    GRADWIRE_U32 = 9,
    GRADWIRE_I64 = 10,
    GRADWIRE_U64 = 11,
    GRADWIRE_BOOL = 12 /* one byte; SUM is "or" and PROD is "and" */
};

enum gradwire_reduction {
    GRADWIRE_SUM = 0, /* integers wrap around */
    GRADWIRE_PROD = 1,
    GRADWIRE_MIN = 2, /* MIN and MAX propagate NaN */
    GRADWIRE_MAX = 3,
    GRADWIRE_AVG = 4,  /* SUM / world_size, truncated for integers; not for BOOL */
    GRADWIRE_BAND = 5, /* the bitwise ones are not for floating point */
    GRADWIRE_BOR = 6,
    GRADWIRE_BXOR = 7
};

enum gradwire_flag {
    /* With a codec: also compresses the totals that travel back.  `residual` then carries their
     * error too.  A topk total keeps min(world_size, 3) times the fraction. */
    GRADWIRE_COMPRESS_TOTALS = 1,
    /* The caller will wait for the request at once, as a call without one does.  Among ranks of one
     * host, a collective then runs on the calling thread for up to about a millisecond before the
     * function returns.  That is faster than waking the background thread.  Ranks need not agree.
     */
    GRADWIRE_WILL_WAIT = 2,
    /* For a receive: a message of a different dtype is a mismatch, unless either dtype is U8. */
    GRADWIRE_SAME_DTYPE = 4
};

/*
 * The struct and its lists are copied.  Buffers are aligned for the dtype and borrowed until the
 * call completes.  Pending calls run concurrently, so one must not use the output of another.
 * `in` and `out` of one call may overlap.
 */
struct gradwire_args {
    size_t size; /* sizeof(struct gradwire_args) */
    const void *in;
    void *out;
    size_t count; /* elements of one block */
    enum gradwire_dtype dtype;
    enum gradwire_reduction reduction;
    int32_t peer;       /* the root, destination or source */
    int32_t tag;        /* send and receive; not negative */
    int64_t timeout_ms; /* default: the group's */
    /* For a side that has N blocks, one per rank.  By default they have `count` elements each and
     * follow each other in `in` or `out`. */
    const size_t *in_counts;
    const size_t *out_counts;
    const void *const *in_blocks;
    void *const *out_blocks;
    /* For an all-reduce of F32 with SUM or AVG. */
    const char *codec; /* compresses each rank's input: "bf16", "f16", "int8" or "topk[:0.01]" */
    float *residual;   /* optional (count): carries the compression error to the next call */
    uint64_t flags;    /* of enum gradwire_flag */
};

#define GRADWIRE_ARGS(...)                                                                         \
    (&(struct gradwire_args){.size = sizeof(struct gradwire_args), __VA_ARGS__})

typedef int gradwire_operation(struct gradwire_group *group, const struct gradwire_args *args,
                               struct gradwire_request **request);

/* Collectives complete in the order in which they started.  Blocks in `in` -> blocks in `out`: */
GRADWIRE_API gradwire_operation gradwire_all_reduce;     /* 1 -> 1 */
GRADWIRE_API gradwire_operation gradwire_reduce;         /* 1 -> 1 on the root */
GRADWIRE_API gradwire_operation gradwire_reduce_scatter; /* N -> 1 */
GRADWIRE_API gradwire_operation gradwire_all_gather;     /* 1 -> N */
GRADWIRE_API gradwire_operation gradwire_broadcast;      /* the root's `out` -> `out` */
GRADWIRE_API gradwire_operation gradwire_gather;         /* 1 -> N on the root */
GRADWIRE_API gradwire_operation gradwire_scatter;        /* N on the root -> 1 */
GRADWIRE_API gradwire_operation gradwire_all_to_all;     /* N -> N */
GRADWIRE_API gradwire_operation gradwire_barrier;        /* args may be NULL */

/* Messages with the same source and tag are received in the order sent, and both sides must give
 * the same number of bytes.  A send completes without the matching receive, but is delayed while
 * the receiver stores too much; see the guide's limits. */
GRADWIRE_API gradwire_operation gradwire_send;    /* `in` */
GRADWIRE_API gradwire_operation gradwire_receive; /* `out`; peer may be GRADWIRE_ANY_SOURCE */

/* ---------- compression ---------- */

/* For data that you send yourself.  `codec` is "f32", "bf16", "f16" or "int8".  The bytes have no
 * header, need no alignment and are the same on every CPU.  Buffers must not overlap. */
GRADWIRE_API int gradwire_encoded_len(const char *codec, size_t count, size_t *len);
GRADWIRE_API int gradwire_encode(const char *codec, const float *values, size_t count, void *bytes);

/* Safe on any bytes: if they are malformed, returns GRADWIRE_EINVAL and writes nothing. */
GRADWIRE_API int gradwire_decode(const char *codec, const void *bytes, size_t len, float *values,
                                 size_t count);

#ifdef __cplusplus
}
#endif
#endif
