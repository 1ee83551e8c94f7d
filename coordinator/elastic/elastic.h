/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_ELASTIC_H
#define COORDINATOR_ELASTIC_ELASTIC_H

/*
 * The job of `gradwire-coordinator group`: membership for processes that bring their own model.  It
 * holds no weights.
 *
 * identity.h decides which members belong to the run, and ending.h when and how it finishes.
 * views.h makes the views of members that each have the whole model, and stages.h those of a split
 * model.
 */

#include <coordinator/elastic/deadline.h>
#include <coordinator/elastic/decision_log.h>
#include <coordinator/elastic/ending.h>
#include <coordinator/elastic/group_map.h>
#include <coordinator/elastic/identity.h>
#include <coordinator/elastic/idling.h>
#include <coordinator/elastic/lost_work.h>
#include <coordinator/elastic/roles.h>
#include <coordinator/elastic/slowdown.h>
#include <coordinator/elastic/stages.h>
#include <coordinator/elastic/tally.h>

/* What a restarted coordinator cannot learn from the members that are still there. */
struct elastic_memory {
    struct run_identity identity;
    struct furthest furthest;
    struct main_member main;
};

struct elastic_config {
    const struct policy *policy; /* copied; NULL: the default */
    bool forces_rounds;          /* as in struct plan_job */
    bool use_all;
    bool is_restart; /* members were at work before this process */
    uint64_t grace_ns;
    uint64_t run;                 /* the only one that members may resume; 0: any */
    uint64_t default_run;         /* the number of a run that resumes none; 0: that of the group */
    bool is_new_run;              /* they may resume none */
    struct elastic_memory memory; /* zeroed: none */
    struct finetune finetune;
};

struct elastic {
    struct lifecycle life;
    struct policy policy;
    bool use_all, forces_rounds;
    bool is_restart;
    /* Until then, members that have not reconnected yet may have a newer state or need the result.
     */
    uint64_t reconnected_ns;
    struct group_table table;
    struct run_identity identity; /* once it has a run, every present member belongs to that */
    uint64_t wanted_run;          /* 0: the first members decide */
    uint64_t default_run;
    uint64_t seed; /* of the latest view */
    bool has_seed; /* that view was of this run */
    struct furthest furthest;
    struct ending ending;
    struct lost_work lost_work;
    struct deadlines deadlines;
    struct slowdown slowdown;
    struct idling idling;
    struct group_map map;
    struct decision_log decisions;
    struct tally tally;
    bool is_summarized; /* the tally is closed, and has something to say */
    bool is_split;      /* by the latest members that were present */
    struct stages stages;

    /* Of the latest view.  Its ranks are the members with ROLE_ACTIVE, unless one has left since;
     * then a change is wanted or in progress. */
    struct plan running;
    enum { ELASTIC_HALTING, ELASTIC_INSTALLING, ELASTIC_RUNNING } phase;
    /* Both only grow until the next view.  `halting` is what the members have been told: at most
     * `wanted` or CHANGE_ALL, and CHANGE_NONE outside ELASTIC_HALTING. */
    enum change { CHANGE_NONE, CHANGE_PLANNED, CHANGE_NOW, CHANGE_ALL } wanted, halting;
    uint64_t halt, view, transfers;   /* numbers of the latest; halts and views share a sequence */
    uint64_t installed_ns, halted_ns; /* of the latest view; 0: it has not been */

    bool is_trial;         /* the active members wait for the choice of a mode; it is not local */
    uint64_t trial_end_ns; /* whoever has not reported by then is not asked; 0: none has */
    bool began_as_trial;   /* the latest view did */
    uint32_t returns;      /* from rounds to synchronous steps */

    bool has_offered_rounds;      /* as a hint to the user */
    uint64_t review_ns;           /* no planned change for speed before then */
    bool has_news;                /* for the next review */
    struct elastic_totals totals; /* as recorded */
    uint64_t recorded_ns;
    uint64_t step_ns; /* of the latest; 0: unknown */
};

/* On zeroed memory.  Run `life`. */
void elastic_init(struct elastic *job, const struct lifecycle_config *lifecycle,
                  const struct elastic_config *config);

/* A change of the run or of the main member comes with an event, before any member learns of it. */
struct elastic_memory elastic_remember(const struct elastic *job);

#endif
