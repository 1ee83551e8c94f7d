/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_SEARCH_MATCH_LOG_H
#define COORDINATOR_SEARCH_MATCH_LOG_H

/*
 * The file of a threshold search: its matches in the order of their arrival, with any repeats.  It
 * consists of chunks, each of which is a head and its matches.  Functions return 0 or an errno.
 */

#include <cluster/proto/matches.h>
#include <coordinator/search/record_file.h>
#include <coordinator/store/tile_journal.h>

enum { MATCH_CHUNK_MAX = 1 << 14 };

struct match_chunk_head {
    uint64_t count;    /* from 1 to MATCH_CHUNK_MAX */
    uint64_t checksum; /* nn_hash64 of the matches, plus the file's salt */
};

struct match_log;

/* Cuts the file after its last intact chunk.  Damage before that stays, and is skipped. */
int match_log_open(struct match_log **out, const struct block *block, struct record_file file,
                   struct tiling tiling);
void match_log_close(struct match_log *log);

/* Call it before adding matches. */
void match_log_verify(const struct match_log *log, const struct stored_tiles *stored);

/* Any number of threads may call these three at once.  The matches of one call belong to one tile.
 */
int match_log_add(struct match_log *log, const struct match *matches, size_t count);
uint64_t match_log_len(const struct match_log *log);
uint64_t match_log_summary(const struct match_log *log, const struct tile *tile);

/* A reader starts with all fields zero. */
struct match_chunk {
    const struct match *matches; /* valid until the next read */
    size_t count;                /* 0 at the end of the log */
    uint64_t end;                /* the record after the chunk */
    uint64_t total;              /* of the checksums so far */
};

/* Replaces a chunk with the next one.  EIO: the log was damaged while it was open. */
int match_log_next(struct match_log *log, struct match_chunk *chunk);

#endif
