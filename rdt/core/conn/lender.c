/* SPDX-License-Identifier: MIT */
/*
 * Blocks of working memory, lent; see lender.h.
 */
#include "lender.h"

#include <assert.h>

#define NIL CHAIN_NIL

static size_t rounded(size_t bytes)
{
    return (bytes + 63) / 64 * 64;
}

static size_t blocks_bytes(const struct lender_config *config)
{
    return rounded(config->blocks * sizeof(struct lender_block));
}

size_t lender_bytes(const struct lender_config *config)
{
    return config->blocks * rounded(config->block_bytes) + blocks_bytes(config) +
           config->borrowers * sizeof(struct chain_link);
}

void lender_init(struct lender *lender, void *memory, const struct lender_config *config)
{
    uint8_t *at = memory;

    *lender = (struct lender){.memory = at,
                              .block_bytes = rounded(config->block_bytes),
                              .capacity = config->blocks,
                              .lent = chain_empty(),
                              .free = chain_empty(),
                              .aside = chain_empty(),
                              .waiting = chain_empty()};
    at += config->blocks * lender->block_bytes;
    lender->blocks = (struct lender_block *)(void *)at;
    at += blocks_bytes(config);
    lender->places = (struct chain_link *)(void *)at;
}

static struct chain_array places(const struct lender *lender)
{
    return CHAIN_ARRAY(lender->blocks, place);
}

static struct chain_array waiting_places(const struct lender *lender)
{
    return (struct chain_array){.first = lender->places, .stride = sizeof *lender->places};
}

uint32_t lender_take(struct lender *lender, uint32_t borrower)
{
    struct chain *unused = lender->free.head != NIL ? &lender->free : &lender->aside;
    uint32_t block = unused->head;

    if (block != NIL)
        chain_unlink(unused, places(lender), block);
    else if (lender->touched < lender->capacity)
        block = lender->touched++;
    else
        return NIL;
    lender->blocks[block].borrower = borrower;
    chain_push_back(&lender->lent, places(lender), block);
    return block;
}

void *lender_memory(const struct lender *lender, uint32_t block)
{
    return lender->memory + block * lender->block_bytes;
}

void lender_give(struct lender *lender, uint32_t block)
{
    chain_unlink(&lender->lent, places(lender), block);
    chain_push_front(&lender->free, places(lender), block);
}

void lender_pass(struct lender *lender, uint32_t block, uint32_t borrower)
{
    chain_unlink(&lender->lent, places(lender), block);
    lender->blocks[block].borrower = borrower;
    chain_push_back(&lender->lent, places(lender), block);
}

void *lender_set_aside(struct lender *lender)
{
    const uint32_t block = lender->free.tail;

    chain_unlink(&lender->free, places(lender), block);
    chain_push_front(&lender->aside, places(lender), block);
    return lender_memory(lender, block);
}

uint32_t lender_oldest(const struct lender *lender)
{
    return lender->lent.head;
}

void lender_look(struct lender *lender)
{
    const uint32_t block = lender->lent.head;

    chain_unlink(&lender->lent, places(lender), block);
    chain_push_back(&lender->lent, places(lender), block);
}

void lender_wait(struct lender *lender, uint32_t borrower)
{
    chain_push_back(&lender->waiting, waiting_places(lender), borrower);
}

void lender_leave(struct lender *lender, uint32_t borrower)
{
    chain_unlink(&lender->waiting, waiting_places(lender), borrower);
}

uint32_t lender_next_waiting(struct lender *lender)
{
    const uint32_t borrower = lender->waiting.head;

    assert(borrower != NIL);
    lender_leave(lender, borrower);
    return borrower;
}
