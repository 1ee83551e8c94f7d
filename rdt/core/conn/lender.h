/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_LENDER_H
#define RDT_CORE_LENDER_H

/*
 * Blocks of working memory, and which connection has which.
 *
 * DESIGN: a connection that says nothing has no use for records of what it sent, so these lie in
 * blocks that are lent to those that have.  Who is done keeps its block until somebody else wants
 * one: a busy connection never gives one back just to ask for it again.  A block that was used
 * before is lent before one that never was, so few pages are ever touched, however many
 * connections take turns.  Who finds none free waits in a queue.
 *
 * What lies in a block, and who can spare it, is for the owner of the lender to know.
 */

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "../util/chain.h"

struct lender_block {
    struct chain_link place; /* with the lent or the free ones */
    uint32_t borrower;       /* a connection; while it is lent */
};

struct lender {
    uint8_t *memory; /* borrowed, as the next two */
    struct lender_block *blocks;
    struct chain_link *places; /* of connections that wait */
    size_t block_bytes;
    uint32_t capacity;
    uint32_t touched; /* blocks that were ever lent */
    struct chain lent;
    struct chain free;
    struct chain aside;   /* free too, but their pages went back to the system */
    struct chain waiting; /* connections */
};

/* A multiple of 64 is made of block_bytes. */
struct lender_config {
    size_t block_bytes;
    uint32_t blocks;
    uint32_t borrowers;
};

size_t lender_bytes(const struct lender_config *config);

/* `memory` (64-byte aligned, lender_bytes long) is borrowed for the lender's life; what it holds
 * does not matter. */
void lender_init(struct lender *lender, void *memory, const struct lender_config *config);

/* A block that nobody has, CHAIN_NIL when there is none; and its memory, in which anything lies. */
uint32_t lender_take(struct lender *lender, uint32_t borrower);
void *lender_memory(const struct lender *lender, uint32_t block);

/* Nobody's again, or another's. */
void lender_give(struct lender *lender, uint32_t block);
void lender_pass(struct lender *lender, uint32_t block, uint32_t borrower);

/* Makes a block of the list `free` the last choice, and returns its memory. */
void *lender_set_aside(struct lender *lender);

/* The block that was lent, or looked at, longest ago; CHAIN_NIL when none is lent.  And the same
 * after it has become the one looked at last. */
uint32_t lender_oldest(const struct lender *lender);
void lender_look(struct lender *lender);

/* Puts a connection at the end of the queue, takes it out wherever it is, takes the first. */
void lender_wait(struct lender *lender, uint32_t borrower);
void lender_leave(struct lender *lender, uint32_t borrower);
uint32_t lender_next_waiting(struct lender *lender);

static inline bool lender_is_wanted(const struct lender *lender)
{
    return lender->waiting.head != CHAIN_NIL;
}

#endif
