/* SPDX-License-Identifier: MIT */
#ifndef LIB_CALL_H
#define LIB_CALL_H

/* Checks the arguments of an operation and translates them for the collective engine. */

#include "shares.h"

#include <cluster/collective/collective.h>
#include <gradwire/gradwire.h>

/* The values of the collectives are on the wire. */
enum call_kind {
    CALL_ALL_REDUCE,
    CALL_REDUCE,
    CALL_REDUCE_SCATTER,
    CALL_ALL_GATHER,
    CALL_BROADCAST,
    CALL_GATHER,
    CALL_SCATTER,
    CALL_ALL_TO_ALL,
    CALL_BARRIER,
    CALL_SEND,
    CALL_RECEIVE,
    CALL_CONNECT,
    CALL_KINDS
};

enum { CALL_CODEC_MAX = 24, CALL_TEXT_MAX = 128 };

/* A call as it concerns one peer, as on the wire.  Unused fields are zero. */
struct signature {
    uint64_t sequence;
    uint64_t send_count, receive_count; /* elements */
    uint16_t kind, dtype, reduction, root;
    char codec[CALL_CODEC_MAX];
};

struct call {
    enum call_kind kind;
    uint32_t rank, size;
    int32_t peer, tag;
    bool needs_same_dtype;
    bool will_wait; /* its caller does so at once; false in a part */
    char codec[CALL_CODEC_MAX];
    struct collective_call collective; /* send and receive use its type and its only block */
    void *input_copy;                  /* if the input overlaps the output */
    const struct call *whole;          /* NULL unless this is a part of it */
    uint32_t part_idx;
};

/* `call` has its kind, rank and size, and is otherwise zero.  Sets the thread's error message.
 * Needs call_close even after an error. */
int call_open(struct call *call, const struct gradwire_args *args);
void call_close(struct call *call);

/* A collective runs as one part on each of the first so many stripes.  Parts have disjoint element
 * ranges, borrow the whole, and have its signature.  Opening one is like call_open. */
uint32_t call_parts_count(const struct call *call, uint32_t stripes_count);
int call_open_part(struct call *part, const struct call *whole, uint32_t idx,
                   const struct shares *shares);

/* Adapts the routes to the ranks' hosts and zones, and those of two ranks to their round trip.  All
 * ranks must give the same before the call starts.  The layout is borrowed. */
void call_set_topology(struct call *call, const struct layout *layout, uint64_t pair_rtt_ns);

const char *call_name(enum call_kind kind);

struct signature call_signature(const struct call *call, uint64_t sequence, uint32_t peer);

/* Whether two ranks' signatures for each other describe the same operation. */
bool signature_matches(const struct signature *own, const struct signature *other);

/* Accepts any bytes. */
void signature_format(const struct signature *signature, char text[CALL_TEXT_MAX]);

#endif
