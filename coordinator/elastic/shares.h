/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_SHARES_H
#define COORDINATOR_ELASTIC_SHARES_H

/* How some members of an elastic group would best divide the work, and in which mode.  It asks the
 * planner and the strategies that built-in models use. */

#include <coordinator/elastic/table.h>
#include <coordinator/job/planner.h>
#include <coordinator/strategy/strategy.h>

struct shares {
    uint32_t batch,
        micro_batch; /* 0: no pass has begun, so all candidates are listed without one */
    bool is_local;
    bool ends_rounds;      /* the link has recovered, so synchronous steps are to follow */
    bool is_exchange_long; /* that of a gradient, by a probe: too long to find out by trying */
    struct mode mode;      /* of local rounds */
    enum route_schedule schedule;
    double step_ns, period_ns;
    uint32_t size;
    struct share {
        struct group_member *who;
        uint32_t count; /* as in struct view_member */
    } ranks[ELASTIC_MEMBERS_MAX];
    char reason[STRATEGY_REASON_MAX]; /* for the mode */
};

struct shares_problem {
    const struct elastic_model *model;
    struct elastic_totals totals;
    bool use_all, must_be_local, may_end_rounds;
    struct shares running; /* size 0: none */
    uint32_t count;
    struct group_member *candidates[ELASTIC_MEMBERS_MAX]; /* at least one */
};

void shares_choose(const struct shares_problem *problem, struct shares *out);

/* Of the deltas that travel. */
uint32_t shares_codec(const struct elastic_model *model);

/* The time that a step of the running shares should take by the latest measurements. */
double shares_running_ns(const struct shares_problem *problem);

/* NULL: it has none. */
const struct share *shares_find(const struct shares *shares, const struct group_member *who);

/* Why a candidate has none. */
void shares_explain(const struct shares_problem *problem, const struct shares *shares,
                    const struct group_member *who, struct member_plan *plan,
                    char why[BODY_TEXT_MAX]);

#endif
