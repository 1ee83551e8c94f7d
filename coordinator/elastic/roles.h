/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_ROLES_H
#define COORDINATOR_ELASTIC_ROLES_H

/*
 * Which members of an elastic group work, which catch up in the background, and which wait.  A
 * member becomes active only once it has caught up and has been measured, so the others never wait
 * for its state or its first micro-batch.
 */

#include <coordinator/elastic/main_role.h>
#include <coordinator/elastic/shares.h>

struct roles {
    struct shares shares;
    struct main_role main;
    enum role of[ELASTIC_MEMBERS_MAX]; /* as in struct group_table */
    bool is_better;                    /* than what runs, by enough to change it */
    double running_ns;                 /* of a step of the running plan, if that is synchronous */
    bool is_exchange_long;             /* among all ready members, with or without a share */
};

struct roles_config {
    struct group_table *table;
    const struct group_member *leader;
    const struct shares *running;
    bool use_all, may_end_rounds, is_slowdown_lasting;
    uint64_t now_ns;
};

void roles_choose(const struct roles_config *config, struct roles *out);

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
                   const struct group_member *who, char why[BODY_TEXT_MAX]);

/* Records in each member's plan, for `status`, what limits the running group's growth. */
void roles_advise(const struct roles_config *config);

/* Those of the member that has applied the most. */
struct elastic_totals roles_totals(struct group_table *table);

#endif
