/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_ROLES_H
#define COORDINATOR_ELASTIC_ROLES_H

/* Describes the live members of an elastic group to the planner (plan/choose.h), and applies its
 * answers to them. */

#include <coordinator/elastic/group_map.h>
#include <coordinator/elastic/main_role.h>
#include <coordinator/elastic/plan/choose.h>
#include <coordinator/elastic/slowdown.h>

struct roles {
    struct plan_input input;
    struct plan_decision decision;
    struct main_role main;
    bool needs_view;
};

struct roles_config {
    const struct policy *policy;
    struct group_table *table;
    const struct group_member *leader;
    const struct plan *running;
    const struct group_map *map;
    bool use_all, forces_rounds;
    bool is_halted; /* the running view has just been ended */
    bool is_trial;  /* the running view began as one */
    struct slowdown slowdown;
    uint64_t idle_ns; /* see idling.h */
    uint32_t returns; /* from rounds */
    uint64_t view;
    uint64_t now_ns;
};

void roles_choose(const struct roles_config *config, struct roles *out);

/* Returns the member with this rank in the running plan.  It may have gone since. */
struct group_member *roles_ranked(const struct roles_config *config, uint32_t rank);

/* Otherwise a follower need not prove itself. */
bool roles_is_any_working(struct group_table *table);

/* For a member that is not active: it has been measured, and lacks at most an exchange. */
bool roles_could_take_over(const struct roles_config *config, const struct group_member *who);

/* What a step would take if the active members with these ranks, a bit for each, had no share.
 * If that leaves none, it is by those that could take over, and infinite without any. */
double roles_step_ns_without(const struct roles_config *config, uint64_t ranks);

/* What writing a snapshot for a follower takes. */
double roles_snapshot_ns(const struct roles_config *config);

/* Why a member is on standby. */
void roles_explain(const struct roles_config *config, const struct roles *roles,
                   struct group_member *who, char why[BODY_TEXT_MAX]);

/* Records in each member's plan, for `status`, what limits the running group's growth. */
void roles_advise(const struct roles_config *config, const struct plan_input *input);

/* Those of the member that has applied the most. */
struct elastic_totals roles_totals(struct group_table *table);

#endif
