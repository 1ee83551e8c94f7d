/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_TABLE_H
#define COORDINATOR_ELASTIC_TABLE_H

/* What the coordinator knows about the members of an elastic group.  A restarted coordinator learns
 * it from them again. */

#include <cluster/proto/split.h>
#include <coordinator/elastic/finetune.h>
#include <coordinator/elastic/plan/input.h>
#include <coordinator/membership/members.h>

/* How a member has cost its group time. */
enum miss {
    MISS_NONE,
    MISS_SCRIPT, /* it was late (deadline.h), as with the next */
    MISS_LINK,
    MISS_ABSENCE,
    MISS_GAIN /* it was given a share or the state, but turned out not to be worth one */
};

/* Starts zeroed, and outlasts an absence.  See backoff.h. */
struct backoff {
    enum miss miss;        /* for which it gets no work at present */
    bool was_main;         /* its script caused the latest, as the main member's */
    uint32_t repeats;      /* of a miss, each before the one before was forgotten */
    uint64_t until_ns;     /* of the latest wait */
    uint64_t forgotten_ns; /* a miss after this time is a first one */
    uint64_t probation_ns; /* for which it is remembered once the member works again */
};

/* Recent delays of synchronous steps that have stayed within their deadlines. */
struct stalls {
    uint32_t count;
    uint64_t total_ns;
    enum miss cause; /* of the latest */
    bool is_ongoing;
};

struct group_member {
    struct member *member; /* NULL: the entry is free */
    bool has_model, has_report;
    struct elastic_model model;
    uint64_t model_hash;
    struct elastic_report report;
    struct split_report split; /* of a split model, as is the next */
    uint32_t rank;             /* while it is active or missed */
    uint64_t reported_ns;
    enum role role;
    uint64_t transfer; /* that it receives; 0: none, or it must start again */
    uint32_t donor_id;
    bool must_halt;
    uint64_t return_halt;     /* after an absence: its reports count once it has carried this out */
    uint64_t standby_view;    /* that has put it there */
    uint64_t retry_ns;        /* on standby: when it is measured again */
    uint32_t retries;         /* so far */
    bool is_behind;           /* it could not catch up, and waits for retry_ns or a new role */
    bool needs_state;         /* on standby: it is to follow once, to be tried or as a spare copy */
    uint64_t stale_sample_ns; /* a measurement that no longer counts */

    uint32_t probed_id; /* of the peer that its latest view has had it probe; 0: none */
    uint64_t link_bytes_per_s[LAYOUT_LEVELS]; /* the latest from a report or a probe; 0: none */

    char standby_reason[BODY_TEXT_MAX]; /* why the plan cannot use it; "" if it is only late */
    struct backoff backoff;
    struct stalls stalls;
    double idle_ns;                   /* see idling.h */
    struct elastic_work idle_counted; /* up to which that has been measured */
    double uplink_delay_ns;           /* the longest of its recent reports */

    uint64_t awaited_until_ns; /* see main_role.h; 0: it is not awaited */
    uint64_t awaited_samples;  /* of the run, when that time was last extended */
    uint32_t missed_passes;   /* it was overdue for the last of so many; 0: it has returned since */
    bool is_called;           /* it is active only for the end of a pass */
    bool was_awaited;         /* since it became the main member */
    struct history refreshed; /* see refresh.h: the newest state that it has had or been sent */
    uint64_t refreshed_ns;

    struct elastic_passes waits_in; /* see waiting.h: its caller is in one of these */

    uint64_t cut_off_ns; /* when it became absent while at work; 0: it did not */

    bool was_follower; /* in the view before */
    bool has_followed; /* in any view */
    bool is_first;     /* it is the main member */
    bool is_missed;    /* it became absent while at work, and the group has done none since */
    bool is_asked_to_save, is_named, is_dismissed; /* what it has been sent; see ending.h */
};

/* Starts zeroed.  Entries from ELASTIC_MEMBERS_MAX on hold only the ranks of a split model, and
 * members that have not described themselves yet. */
struct group_table {
    struct group_member all[SPLIT_RANKS_MAX];
    uint32_t extra; /* of those entries have ever been used */
    struct finetune finetune;
    bool is_fine_tuning;            /* by any member that has belonged to the run */
    struct elastic_fitness fitness; /* the highest verdict of those members */
};

/* No later entry is in use. */
uint32_t table_size(const struct group_table *table);

/* NULL: the table is full. */
struct group_member *table_add(struct group_table *table, struct member *member);

/* Moves a member that is no rank into the first entries.  false: they are all in use. */
bool table_move_forward(struct group_table *table, struct group_member *who);

/* NULL: it has no entry. */
struct group_member *table_find(struct group_table *table, const struct member *member);
struct group_member *table_by_id(struct group_table *table, uint32_t id);

/* Returns the index by which plans name this member. */
uint32_t table_index(const struct group_table *table, const struct group_member *who);

/* It has described itself, and is not being dropped. */
bool group_member_is_present(const struct group_member *who);

/* It has finished or is leaving, so it does no more work. */
bool group_member_is_done(const struct group_member *who);

/* It has missed a deadline, and is to get no work yet. */
bool group_member_is_late(const struct group_member *who);

/* It could take a share, once it has the state. */
bool group_member_is_willing(const struct group_member *who);

/* The present member after this one, or the first after NULL.  NULL: there is no further one. */
struct group_member *table_next(struct group_table *table, const struct group_member *after);

uint32_t table_count(struct group_table *table, enum role role);

/* Takes the member's verdict on rounds for the run's, if it is higher.  A pass counts only once no
 * active member is still measuring.  Returns whether the run's verdict has changed. */
bool table_note_fitness(struct group_table *table, const struct group_member *who);

/* The member whose history the group continues: the longest, and of those the most common.  A
 * follower counts only if no member is active, since its history is still growing.  A late member
 * counts only if it is more than the one exchange ahead that the others can repeat. */
struct group_member *table_leader(struct group_table *table);

/* false: it is the same.  Otherwise `why` names the first difference. */
bool model_differs(const struct elastic_model *own, const struct elastic_model *run,
                   char why[BODY_TEXT_MAX]);

#endif
