/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_ENDING_H
#define COORDINATOR_ELASTIC_ENDING_H

/*
 * How the run of an elastic group finishes:
 *
 *     open <-> saving -> naming -> the members are released
 *
 * It is over when a script has ended at the furthest history, and the other members have finished
 * too or have had their time.  One member is then asked to save the result, and a further one
 * whenever those fail, disappear or take long.  The first to succeed is named the main member.
 * If all fail, one is named anyway, since its script may save the weights elsewhere.  A home member
 * is waited for, and is asked first.
 *
 * Any other member that has neither a share nor the result is *idle*.  The run waits for it only if
 * that costs little, or if the others have failed to save.
 *
 * DESIGN: if the main member does not confirm its name, it may or may not have received it.  Naming
 * a second could leave two, and releasing the others could leave none.  So the run then fails.
 */

#include <coordinator/elastic/furthest.h>
#include <coordinator/job/lifecycle.h>

/* Starts zeroed. */
struct main_member {
    uint64_t instance; /* 0: none has been named */
    char name[BODY_NAME_MAX];
    bool has_saved;
};

/* Starts zeroed, apart from `grace_ns`, `releases_idle` and, after a restart, `main`. */
struct ending {
    uint64_t grace_ns;  /* for a straggler, a first save and the main member's confirmation */
    bool releases_idle; /* idle members have no use for the result */
    bool needs_idle;    /* no member with the result could save it */
    uint64_t began_ns;  /* of the run, or of this coordinator's part in it */
    struct main_member main;
    bool is_saving;
    uint32_t asked;         /* members so far; each gets twice as long as the one before */
    struct history history; /* of the result; while the run is open, of the candidate for it */
    uint64_t until_ns;      /* of the present wait; 0: there is none */
    uint64_t finished_ns;   /* since when the candidate has waited only for a limited time */
    bool has_explained_wait;
    bool is_stranded; /* only finished members are left, but the run is not finished */
};

/* Whether it has stopped the views. */
bool ending_has_begun(const struct ending *ending);

/* After every input.  In the end it finishes `life`. */
void ending_advance(struct ending *ending, struct lifecycle *life, struct group_table *table,
                    const struct furthest *furthest);

/* Lets go of each leaving member whose state a different member has, or none can take. */
void ending_dismiss_leavers(const struct ending *ending, struct members *members,
                            struct group_table *table);

#endif
