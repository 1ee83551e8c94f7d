/* SPDX-License-Identifier: MIT */
/*
 * Which connections have a block of working memory: see lender.h and conn_desk.c.
 */
#include "endpoint.h"

#define NIL CHAIN_NIL

enum {
    LOOKS = 2, /* blocks looked at before one that nobody has is taken */
};

static struct conn *borrower_of(struct rdt_endpoint *ep, uint32_t block)
{
    return &ep->conns[ep->env.lender.blocks[block].borrower];
}

/* A block whose borrower has been at rest for a while; NIL: none of those that were lent first. */
static uint32_t find_resting(struct rdt_endpoint *ep)
{
    for (unsigned i = 0; i < LOOKS; i++) {
        const uint32_t block = lender_oldest(&ep->env.lender);

        if (block == NIL)
            return NIL;
        if (conn_is_at_rest(borrower_of(ep, block), ep->now_ns))
            return block;
        lender_look(&ep->env.lender);
    }
    return NIL;
}

/* The same among all, for whoever has nothing in flight just now.  While somebody waits there is
 * none: it would have been passed on. */
static uint32_t find_quiet(struct rdt_endpoint *ep)
{
    struct lender *lender = &ep->env.lender;
    uint32_t block = lender_is_wanted(lender) ? NIL : lender_oldest(lender);

    while (block != NIL && !conn_is_quiet(borrower_of(ep, block)))
        block = lender->blocks[block].place.next;
    return block;
}

static void attach(struct rdt_endpoint *ep, struct conn *c, uint32_t block)
{
    c->block = block;
    conn_take_desk(c, lender_memory(&ep->env.lender, block));
}

static void pass_to(struct rdt_endpoint *ep, uint32_t block, struct conn *c)
{
    conn_clear_desk(borrower_of(ep, block));
    lender_pass(&ep->env.lender, block, c->slot);
    attach(ep, c, block);
}

/* false: there is none to have. */
static bool lend(struct rdt_endpoint *ep, struct conn *c)
{
    uint32_t block = find_resting(ep);

    if (block == NIL) {
        block = lender_take(&ep->env.lender, c->slot);
        if (block != NIL) {
            attach(ep, c, block);
            return true;
        }
        block = find_quiet(ep);
    }
    if (block == NIL)
        return false;
    pass_to(ep, block, c);
    return true;
}

void endpoint_lend(struct rdt_endpoint *ep, struct conn *c)
{
    if (c->is_waiting || lend(ep, c))
        return;
    c->is_waiting = true;
    lender_wait(&ep->env.lender, c->slot);
}

void endpoint_lend_for_gap(struct rdt_endpoint *ep, struct conn *c)
{
    if (conn_has_desk(c) || (!c->is_waiting && lend(ep, c)))
        conn_keep_received(c);
}

void endpoint_pass_on(struct rdt_endpoint *ep, struct conn *c)
{
    struct conn *next;

    if (!conn_has_desk(c) || !conn_is_quiet(c))
        return;
    next = &ep->conns[lender_next_waiting(&ep->env.lender)];
    next->is_waiting = false;
    pass_to(ep, c->block, next);
    endpoint_enqueue(ep, next);
    endpoint_enqueue(ep, c); /* it may have stopped for this */
}

void endpoint_take_back(struct rdt_endpoint *ep, struct conn *c)
{
    if (c->is_waiting)
        lender_leave(&ep->env.lender, c->slot);
    c->is_waiting = false;
    if (!conn_has_desk(c))
        return;
    if (lender_is_wanted(&ep->env.lender)) {
        endpoint_pass_on(ep, c);
        return;
    }
    conn_clear_desk(c);
    lender_give(&ep->env.lender, c->block);
}
