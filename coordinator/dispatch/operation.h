/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_OPERATION_H
#define COORDINATOR_DISPATCH_OPERATION_H

/* A request to the dispatcher: one product, search, weighted sum or batch of samples. */

#include <cluster/proto/matches.h>
#include <cluster/proto/tiling.h>
#include <coordinator/job/tasks.h>

#include <sys/queue.h>

struct matrix_device;
struct operation;
struct operand_file;
struct rounded_corpus;
struct row_selection;

enum { OPERATION_TASK_KINDS_MAX = 8 };

enum operation_where { OPERATION_AUTO, OPERATION_LOCAL, OPERATION_NODES };

/*
 * A matrix that is not in memory.  Panels address it as if it were: in bytes of block_stored_item,
 * row-major, and not yet transposed.  The buffers have no gaps.
 *
 * Several of the coordinator's threads may call it at once.  The event loop does so only for an
 * operation that `is_brief`.  A call returns NULL, or an error message that outlives the operation.
 */
struct matrix_io {
    const char *(*read)(void *context, const struct panel *panel, void *out);
    const char *(*write)(void *context, const struct panel *panel, const void *bytes);
    void *context; /* NULL: the matrix is in memory */
};

/* A match_io may keep no bounds for later rows, which makes their search slower. */
enum { MATCH_IO_BOUNDED_ROWS = 1 << 25 };

/* All bytes that a matrix_io reads, as a mapping of its file.  Touching them may wait for the disk.
 * If that fails, they all become zeros, and `is_lost` is set. */
struct operand_map {
    const void *bytes;
    _Atomic bool is_lost;
};

/* What a search has instead of C.  Calls fail like those of a matrix_io. */
struct match_io {
    /* Takes matches of one tile, with indices into the whole of A and B, on any number of threads
     * at once.  After a resumption, or with seeds, it may get a match again.
     *
     * With `top`, one call has all matches of the tile, in the order of their rows.  With a
     * threshold, a tile may take several calls, in any order, and a symmetric search reports each
     * pair once, with row < column. */
    const char *(*add)(void *context, const struct match *matches, size_t count);
    /* With `top`: for each of these rows of A, a score that its `top` best matches are known to
     * reach, or -INFINITY.  The event loop calls it too, so it must not wait. */
    void (*bounds)(void *context, uint64_t first, size_t count, float *out);
    /* Optional.  Runs as a local task after the last tile. */
    const char *(*finish)(struct operation *operation);
    void *context;
};

/* Where the time and the bytes of an operation went.  Bytes on a link count as they were packed. */
struct operation_usage {
    uint64_t peer_bytes;     /* of operands, from node to node */
    uint64_t disk_bytes;     /* of operands, from the nodes' own files and caches */
    uint64_t fallback_bytes; /* of bytes_sent, although a different node had them */
    uint64_t result_bytes;
    uint64_t node_ns;                               /* computing, summed over the nodes */
    uint64_t read_ns, write_ns, check_ns, local_ns; /* summed over the coordinator's threads */
};

/* The check of a search's tile can miss an omitted match.  So once a node has failed one check, all
 * of its tiles are computed again. */
struct tile_origin {
    uint64_t instance; /* of the node whose result was accepted; 0: none */
    bool was_reported; /* to `stored` */
};

/* The slices that one node has computed for an operation. */
struct node_work {
    double cost;
    uint64_t thread_ns;
};

/* The bytes of an operand that panel_packing.h has seen, and what they take on a link. */
struct packing_tally {
    uint64_t plain_len, packed_len;
};

/* What the size of a region depends on, from a visit to all nodes. */
struct region_survey {
    uint32_t uses_left;
    uint64_t taken_ns;
    double typical_speed;
    double horizon_ns; /* until the nodes can have finished all tiles */
    double longest_region_ns;
    bool has_untimed_device;
};

/* The submitter zeroes it and fills in the first group.  It and its memory are borrowed until it
 * has finished. */
struct operation {
    struct block block;
    struct block_data data;
    struct matrix_io io[3];  /* by enum block_side, instead of `data`; C is only written */
    struct match_io matches; /* SEARCH */
    /* Optional, beside `io`: the coordinator's threads may compute on these without a copy. */
    const struct operand_map *maps[2];
    bool is_by_columns[2];   /* `io` reads a column-major file, so tall panels are the quickest */
    bool starts_with_bounds; /* its rows have some before their first tile */
    bool may_seed_bounds;    /* its `bounds` are those of all matches that it has taken */
    bool is_brief;           /* its tasks take about a millisecond at most, and wait for nothing */
    enum operation_where where;
    struct tiling tiling; /* all 0: the dispatcher chooses */
    /* These name the contents of A and B in the nodes' caches, and are equal for X'X.  An operand
     * with the key 0 is sent again for each tile. */
    uint64_t keys[2];
    /* Optional: nodes may have copies of these on their disks.  Equal keys have equal files. */
    const struct operand_file *files[2];
    /* Optional: `io` gives only these rows of the file, or of the client's matrix. */
    const struct row_selection *selections[2];
    bool kept[2]; /* later operations will use the key, until dispatcher_forget */
    struct rounded_corpus
        *corpus; /* SEARCH, optional: of B, for the tiles that are computed here */
    /* Not 0: the memory is shared with this client.  Operands in memory that are not kept get their
     * keys by hashing, and might change at any time. */
    uint64_t client;
    _Atomic bool cancelled; /* any thread may set it */
    /* Optional.  Runs as a local task before the first tile, and fails like a matrix_io. */
    const char *(*prepare)(struct operation *operation);
    /* Optional.  Follows `prepare` on the event loop.  true: it has changed the block and the
     * operands, and the dispatcher chooses the tiles again. */
    bool (*revise)(struct operation *operation);
    uint64_t device_budget; /* bytes for the tiles on this process's device; see cutting.h */
    /* If a node has a device when it begins, these allow a product to become ordered, and a search
     * to get larger tiles than its `tiling`.  After either change, `prepare` is replaced by
     * prepare_for_devices, which may be NULL. */
    bool may_become_ordered, may_get_larger_tiles;
    const char *(*prepare_for_devices)(struct operation *operation);
    void (*finished)(struct operation *operation);
    void *context;

    /* Optional, for a submitter that sets the tiling and can resume.  With several segments, tiles
     * go to the partial sums, and C is written from those at the end. */
    struct matrix_io partial_io;
    const bool *was_stored; /* (blocks): tiles that an earlier process has written */
    /* Follows the write of a tile, or the proof of its seeds, on that thread, and fails like it. */
    const char *(*stored)(struct operation *operation, uint64_t idx);

    /* The outcome.  A block is a tile here. */
    const char *error;             /* NULL: C is complete */
    _Atomic uint64_t blocks, done; /* any thread may read these as its progress */
    uint64_t remote_blocks, repeated, bytes_sent;
    struct operation_usage usage;
    _Atomic bool may_have_unusual_rows; /* SEARCH: some tile here has not set has_usual_rows */

    /* The dispatcher's. */
    struct operation *next;
    enum {
        OPERATION_NEW,
        OPERATION_HASHING,
        OPERATION_SEEDING,
        OPERATION_RUNNING,
        OPERATION_FINISHING
    } state;
    uint64_t serial;
    uint64_t running_since_ns;
    bool is_local;
    uint64_t device_owners[2]; /* of its panels on this process's device; see device_panels.h */
    uint64_t needed;           /* plan_memory of its tiles */
    size_t recent_result_len;  /* SEARCH: a moving average */
    struct tasks tasks;
    void *partials;   /* with several segments, unless there is a partial_io */
    uint64_t *hashes; /* (blocks), if exact: of each result that a node has returned, or 0 */
    struct tile_origin *origins;   /* (blocks), in a checked search */
    bool may_follow_bands;         /* its tiles may be replaced by those of band_tiles.h */
    struct bands *bands;           /* NULL: its tiles may run anywhere */
    struct band_tiles *band_tiles; /* NULL: its tiles are those of the tiling */
    struct node_work *work;        /* (work_count), by member index: for `bands`, which owns it */
    uint32_t work_count;
    struct ranking *ranking;           /* NULL: no tile is waiting for a node */
    struct row_bounds *bounds;         /* NULL: its tiles have none */
    const struct tile_gate_ops *gates; /* NULL: nothing holds its tiles back */
    struct bound_seeds *seeds;         /* NULL: all bounds are proven */
    struct region_survey survey;
    struct packing_tally packing[2];
    /* NULL: the nodes' disks are not used for that side. */
    struct disk_operand *disk_operands[2];
    double staged_rate_max;                      /* on a slower link, its panels leave in stages */
    LIST_HEAD(tile_copies, assignment) * copies; /* (blocks): on nodes, and not cancelled */
    uint32_t local_tasks, local_tiles; /* waiting or running: all, and those that compute a tile */
    uint32_t threads[OPERATION_TASK_KINDS_MAX]; /* that run its tasks, by enum local_kind */
    double cost;                                /* of its block */
    bool expects_others;                        /* further operations may arrive while it runs */
};

extern const char operation_no_memory[];

/* Hashes a client's operands. */
bool operation_needs_hash(const struct operation *operation, enum block_side side);
void operation_set_keys(struct operation *operation);

/* Whether the elements of a product's operand follow each other along the inner dimension, in its
 * memory or its file. */
bool operation_runs_along_inner(const struct operation *operation, enum block_side side);

/* Whether several tiles use the same panel of the operand. */
bool operation_shares_panels(const struct operation *operation, enum block_side side);

/* Whether it multiplies one matrix by itself, as in P P.  X'X is symmetric instead. */
bool operation_is_square(const struct operation *operation);

/* The operand's key, or 0 if none of its panels will be used a second time. */
uint64_t operation_cache_key(const struct operation *operation, enum block_side side);

/* These enclose the tiles of an ordered product or a search, once it has its tiling. */
void operation_name_device_panels(struct operation *operation);
void operation_forget_device_panels(const struct operation *operation,
                                    struct matrix_device *device);

/* For a report: "nodes", "cpu", or the name of this process's device. */
const char *operation_device(const struct operation *operation, const struct matrix_device *device);

/* Whether the tile is unfinished, and that member is responsible for it. */
bool operation_is_held_by(const struct operation *operation, uint64_t idx, uint32_t member_id);

uint64_t operation_tiles_count(const struct operation *operation);

/* The bytes of the tiles' results, if C is the sum of them.  0: they are C itself. */
size_t operation_partials_len(const struct operation *operation);

struct tile operation_tile(const struct operation *operation, uint64_t idx);

/* For estimates: the first tile, but like those off the diagonal if there are any. */
struct tile operation_typical_tile(const struct operation *operation);
double operation_cost_left(const struct operation *operation);

/* Whether an operation of this cost is so much shorter than the other that it must not wait for it.
 */
static inline bool operation_cost_overtakes(double cost, double other_cost)
{
    const double factor = 4;

    return factor * cost <= other_cost;
}

/* Is it short enough that it should not queue behind large products? */
bool operation_is_quick(const struct operation *operation);

#endif
