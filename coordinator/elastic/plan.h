/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_H
#define COORDINATOR_ELASTIC_PLAN_H

/* A division of an elastic group's work, and what it is chosen from. */

#include <coordinator/elastic/table.h>
#include <coordinator/job/planner.h>
#include <coordinator/strategy/strategy.h>

struct shares {
    uint32_t batch,
        micro_batch; /* 0: no pass has begun, so all candidates are listed without one */
    bool is_local, has_costs;
    bool ends_rounds;      /* the link has recovered, so synchronous steps are to follow */
    bool is_exchange_long; /* that of a gradient, by a probe: too long to find out by trying */
    uint32_t codec;        /* of local rounds */
    enum codec_kind gradient_codec; /* of synchronous steps, as are the next two */
    bool is_codec_for_follower;     /* the active members alone would use more bits */
    bool overlaps;
    enum route_schedule schedule;
    double step_ns;     /* for the progress that one synchronous step makes */
    double loss_ns;     /* what rounds would save of it, while that may be due to a stall */
    double period_ns;   /* the shortest round; one lasts longer if its exchange does */
    double exchange_ns; /* of a round */
    double round_steps; /* of the run that a round covers, before its length limits that */
    double scale;       /* of local shares: about their sum over the batch, and at least 1 */
    uint32_t size;
    struct share {
        struct group_member *who;
        uint32_t count; /* as in struct view_member */
    } ranks[ELASTIC_MEMBERS_MAX];
    /* By rank, for synchronous steps with costs. */
    struct elastic_speed speeds[ELASTIC_MEMBERS_MAX];
    uint32_t costs[ELASTIC_MEMBERS_MAX]; /* of each share, in a step of mean samples */
    char reason[STRATEGY_REASON_MAX];    /* for the mode */
};

struct shares_problem {
    const struct elastic_model *model;
    struct elastic_totals totals;
    bool use_all, must_be_local, must_be_sync, may_end_rounds, is_slowdown_lasting;
    struct shares running; /* size 0: none */
    uint32_t count;
    struct group_member *candidates[ELASTIC_MEMBERS_MAX]; /* at least one */
};

/* NULL: it has none. */
static inline const struct share *shares_find(const struct shares *shares,
                                              const struct group_member *who)
{
    for (uint32_t rank = 0; rank < shares->size; rank++)
        if (shares->ranks[rank].who == who)
            return &shares->ranks[rank];
    return NULL;
}

static inline bool shares_differ_in_exchange(const struct shares *a, const struct shares *b)
{
    return a->gradient_codec != b->gradient_codec || a->overlaps != b->overlaps;
}

#endif
