/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_TALLY_H
#define COORDINATOR_ELASTIC_TALLY_H

/*
 * What each member has contributed since this coordinator started, including members that are gone,
 * and how long one member would have taken alone.  That *baseline* is the home member, or else the
 * one with the most samples.
 */

#include <coordinator/elastic/table.h>
#include <coordinator/elastic/tally_alone.h>

/* When it is full, the entry of the departed member with the fewest samples is used again. */
enum { TALLY_ENTRIES_MAX = 2 * ELASTIC_MEMBERS_MAX };

enum tally_state { TALLY_PRESENT, TALLY_LEFT, TALLY_LOST };

struct tally_entry {
    uint64_t instance;
    char name[BODY_NAME_MAX];
    bool is_home;
    enum tally_state state;
    uint64_t first_step, last_step; /* of the run, while the member was there */
    uint32_t absences; /* from which it has returned; only the built-in trainer counts them */
    uint64_t first_ns, last_ns;   /* of its reports */
    struct elastic_work reported; /* last; it may include work for an earlier coordinator */
    struct elastic_work work;
    struct elastic_times times; /* the latest that were measured */
    struct contact contact;
    char standby[BODY_TEXT_MAX]; /* why the latest plan could not use it, or "" */
};

/* Starts zeroed. */
struct tally {
    uint32_t count;
    struct tally_entry entries[TALLY_ENTRIES_MAX];
    uint64_t begun_ns; /* of the first view; 0: there has been none */
    uint64_t first_step, first_samples;
    bool has_rounds; /* of several members, at any time */
    /* The micro-batches that one member would have computed up to this step and sample. */
    double alone_leaves;
    uint64_t counted_step, counted_samples;

    /* Set by tally_close. */
    uint64_t last_step, samples;
    uint32_t baseline; /* an index of `entries` */
    double taken_ns;
    double gathering_ns; /* the part of that before the first view */
    struct tally_alone alone;
};

/* The first view starts from this report. */
void tally_begin(struct tally *tally, const struct elastic_report *leader, uint64_t now_ns);

/* Takes the member's new report.  Its `share` may be NULL.  The run is at `step`. */
void tally_on_report(struct tally *tally, const struct group_member *who,
                     const struct plan *running, const struct share *share, uint64_t step);
void tally_on_departure(struct tally *tally, const struct group_member *who, enum tally_state state,
                        uint64_t step);

/* NULL: it has never reported. */
struct tally_entry *tally_find(struct tally *tally, const struct group_member *who);

/* Completes the figures; it may be repeated.  false: there is nothing to say, because no step was
 * taken or there were never two members at once. */
bool tally_close(struct tally *tally, const struct elastic_totals *totals, double prefix_samples,
                 uint64_t now_ns);

#endif
