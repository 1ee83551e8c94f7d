/* SPDX-License-Identifier: MIT */
#ifndef TESTS_MATMUL_MODEL_MODEL_H
#define TESTS_MATMUL_MODEL_MODEL_H

/*
 * Runs a scenario that is too large for world.h.  The dispatcher, the lifecycle and the membership
 * are the production code.  The nodes (model_node.h), the transport (fabric.h) and the files are
 * models, so there are times and byte counts, but no result.
 *
 * The scenario has one request, and no flaws.  Its only fault may be
 * MISHAP_SLOW_DOWN, which here strikes the nodes 0 to `victim`.  No node may be dropped.
 */

#include "model_node.h"
#include "tests/matmul/scenario.h"

enum { MODEL_GFLOPS = 100 }; /* of a node in the scenarios below */

/* The coordinator's CPU time, and the nodes' for integers and on a device. */
struct model_costs {
    double message_ns, byte_ns; /* of the event loop, in either direction */
    double stored_byte_ns;      /* of a thread that merges or writes a result */
    double stored_row_ns;       /* and for each of a search's rows that has a match */
    double packed_byte_ns;      /* of a thread that packs a panel, for each plain byte */
    double integer_speed;       /* on a block that has_integers, over that on others; 0: the same */
    struct model_device device; /* of node 0 */
    double device_lost_at;      /* the share of the tiles after which it fails; 0: never */
    /* Optional.  Each step of the dispatcher also takes as long as it really does by this clock. */
    uint64_t (*now_ns)(void);
};

struct model_outcome {
    double seconds;                   /* from the first tile until the last is stored */
    double alone_s;                   /* of the arithmetic on the first node, without any waiting */
    double loop_s, steps_s, stores_s; /* the event loop, its part by now_ns, and the threads */
    uint64_t tiles, repeated, messages;
    uint64_t device_slices;
    uint64_t sent_bytes, received_bytes;            /* by the coordinator, in all messages */
    uint64_t panel_bytes, result_bytes, peer_bytes; /* as in the summary of a real run */
};

/* Equal nodes of 100 GFLOP/s on gigabit, and the tiles of `matmul` and `nearest`. */
struct scenario model_scenario(uint32_t nodes, uint32_t threads, struct block block);

/* The same nodes with ample memory, and a service's product A X, of which A is cached.  A node's
 * speed is in block_cost here, since such a product is bound by memory too. */
struct scenario model_cached_scenario(uint32_t nodes, uint32_t threads, struct block block);

/* For such a scenario: runs that product and then A'Y, this many times.  `pairs` gets the outcome
 * of each pair, without the coordinator's CPU time.  The matrix starts on the coordinator, and a
 * fault strikes in the second pair. */
void model_run_cached(const struct scenario *scenario, struct model_outcome *pairs, uint32_t count);

/* The environment variable SIM_VERBOSE prints the progress of each second. */
struct model_outcome model_run(const struct scenario *scenario, const struct model_costs *costs);

#endif
