/* SPDX-License-Identifier: MIT */
#ifndef LIB_ELASTIC_PARTICIPANT_H
#define LIB_ELASTIC_PARTICIPANT_H

/*
 * The network side of a member of an elastic group: a job of the worker (cluster/member), without
 * I/O.  It takes part in views and exchanges, and fills the log.  The trainer (trainer.h), on
 * the caller's thread, empties the log and makes the offers.  Both run under one lock.
 */

#include "bulletin.h"
#include "exchange.h"
#include "link_rate.h"
#include "paths.h"
#include "probe.h"
#include "transfer.h"

#include <cluster/member/worker.h>

enum { PARTICIPANT_REHEARSALS = 3 /* the first two may compile */ };

/* What the trainer keeps up to date. */
struct caller {
    struct elastic_totals totals;
    struct elastic_times times;
    struct elastic_work work;
    struct elastic_fitness fitness;
    uint64_t wanted; /* as in a contribution, for rounds to which it offers nothing */
    uint32_t unit;
    uint64_t own_left, own_size;
    enum rounds_alarm alarm; /* for its next contribution to a round */
    uint64_t good_rank;      /* one less than a report would have after an alarm */
    uint64_t origin;         /* as in struct trainer */
    bool is_waiting;         /* for a task; otherwise it has been busy ... */
    uint64_t busy_ns;        /* ... since this time */
    bool is_moving_state;    /* which takes long for a large model */
    uint64_t computed_view; /* the latest of `views` in which it has computed its share of a step */
    bool is_in_pass;        /* in the one that its history has reached */
    bool is_idle;           /* in local mode: it has no samples, and nothing to offer */
    bool must_rehearse;     /* or is doing so */
    bool has_worked;        /* on a step or its own code, since ... */
    uint64_t idle_ns;       /* ... it first waited after such work */
    uint64_t resumed_ns;    /* when it last stopped waiting or moving a state, or began a step */
    uint64_t steps;         /* of its optimizer */
    bool may_end_pass;      /* the next exchange could be the last of its pass */
    uint32_t asked_end;     /* 1 + the pass whose end it is to see; 0: none */
    bool wants_stop;
    bool is_finished, is_leaving, can_save;
    enum elastic_saving saving; /* of the result with this history: */
    struct history saved_history;
    uint64_t stepped_ns;                     /* of its latest optimizer step */
    uint64_t step_ns;                        /* since the one before; 0 once it is in the metrics */
    char failure[BODY_TEXT_MAX];             /* why it leaves; "": it does not */
    char repeated[ELASTIC_SAMPLES_TEXT_MAX]; /* as in a report */
};

struct participant {
    struct elastic_model model;
    struct buckets buckets, round_buckets; /* of gradients; of weights and deltas */
    struct buckets fine_buckets;
    uint64_t instance;
    uint64_t group; /* that it has been in; 0: none */
    uint64_t run;   /* that its history belongs to; 0: none, and then that has no samples */
    uint64_t seed;  /* as in a report */
    bool is_home;   /* this and the next two are as in a report, and are set by the owner */
    bool ends_passes;
    uint64_t refresh_ns;
    struct caller caller;
    bool has_news; /* from the trainer: the worker must take a step */
    struct bulletin posted, received;

    struct update_log log;
    struct block *snapshot; /* received, and not yet loaded; the log begins after it */
    struct block *pass_end; /* an earlier one that came with it (pass_ends.h); NULL: none */
    bool has_state;         /* its history has been that of the group */
    bool is_local;          /* at the end of the log */
    uint64_t good_rank;     /* as in a report */
    bool has_offer;
    struct offer offer;
    uint64_t offer_view; /* of `views` */
    bool is_offer_bound; /* to the next exchange of that view */

    bool has_finished;
    uint64_t finished_samples; /* of its history at that time */
    bool must_save;            /* the result; until the next view */
    bool is_released, is_main; /* the run has finished, with this result: */
    struct elastic_result result;
    /* While it waits, the worker keeps its connection until the coordinator dismisses it. */
    enum { LEAVING_NOT, LEAVING_BEGINS, LEAVING_WAITS } leaving;

    /* NULL, and all the rest unused, before the first WELCOME. */
    struct uplink *uplink;
    struct peering *peering;
    bool is_connected, is_described;
    uint64_t view_number; /* 0: none on this connection */
    uint64_t views;       /* so far; a restarted coordinator uses the same numbers again */
    uint64_t view_ns;     /* when the latest arrived */
    struct elastic_view view;
    enum view_phase {
        VIEW_PASSIVE,   /* it is not active, or has been halted */
        VIEW_INSTALLED, /* the others may not have it yet */
        VIEW_RUNNING,
        VIEW_OVER /* after an exchange that ends it; the exchange is open in all but the first */
    } phase;
    uint64_t halt, halted; /* the latest GROUP_HALT received, and carried out */
    struct exchange exchange;
    struct donor donor;
    struct follower follower;
    struct probe probe;
    /* What a follower owes before it counts as caught up; both start again with each transfer. */
    uint32_t rehearsals;
    bool must_probe;
    struct link_rate lone_rate; /* see advance_probe */
    uint64_t upload_bps;        /* by that probe; 0: not measured */
    bool has_other_traffic;     /* the view began with a trial, or a transfer to an active member */
    uint64_t active_ns;         /* since when it has been active in every view */
    uint32_t exchanges;
    uint32_t realignments;
    uint64_t opened; /* exchanges up to and including the latest that opened a pass */
    uint64_t wait_ns;
    struct link_rate rate;
    struct paths paths;
    /* The bytes that were unacknowledged when its backward pass ended; SIZE_MAX: none went early.
     */
    size_t backlog_len;
    bool has_announced_rounds;
    enum codec_kind announced_codec; /* of gradients, as last logged for the user */
    uint64_t gave_way_ns; /* when it last found that its caller holds up the group; 0: never */
    /* The position at which its caller last held up the group, and for how long it was then busy.
     */
    uint64_t stall_position, stall_ns;
    struct elastic_report reported;
    uint64_t report_ns, deadline_ns;
    uint64_t seen; /* by participant_take_change */
};

/* On zeroed memory, apart from the buckets. */
void participant_init(struct participant *participant, const struct elastic_model *model,
                      uint64_t instance, struct history history);
void participant_fini(struct participant *participant);

/* A worker whose only job is this participant, which must outlive it.  Use worker_run with it, and
 * the next two in place of worker_step and worker_deadline.  Negative: no memory. */
int participant_open_worker(struct worker **out, struct participant *participant,
                            const struct worker_config *config);
void participant_step(struct participant *participant, struct worker *worker,
                      const struct input *input, uint64_t now_ns, struct actions *out);
uint64_t participant_deadline(const struct participant *participant, const struct worker *worker);

/* ---------- for the trainer ---------- */

/* Whether anything that the trainer may be waiting for has happened since the last call. */
bool participant_take_change(struct participant *participant);

/* After each poll.  `kind` is that of the task, if it has given one. */
void participant_note_activity(struct participant *participant, enum gradwire_task_kind kind,
                               bool is_waiting, bool is_moving_state, uint64_t now_ns);

bool participant_is_main(const struct participant *participant);

/* Makes its reports rule out rounds, which have gone wrong at that step. */
void participant_note_alarm(struct participant *participant, enum rounds_alarm alarm,
                            uint64_t step);

/* Whether the next exchange needs this member. */
bool participant_is_due(const struct participant *participant);

/* The trainer has applied the whole log.  A delta waits for whichever exchange can carry it,
 * and is dropped only if the group goes on without this member.  Other offers are for the next
 * exchange of this view. */
void participant_offer(struct participant *participant, const struct offer *offer);

/* Those in which the gradients of its view travel. */
const struct buckets *participant_gradient_buckets(const struct participant *participant);

/* As exchange_send_early, while the member is due; and as exchange_retract. */
void participant_send_early(struct participant *participant, const struct offer *offer);
void participant_retract(struct participant *participant);

/* So many buckets of the offer are ready.  Its `peak` includes them. */
void participant_hand_in(struct participant *participant, size_t ready);

/* Whether the exchange in progress is that of the offer. */
bool participant_is_sending_offer(const struct participant *participant);

/* For the entry of the next exchange; as block_new. */
struct block *participant_new_entry(struct participant *participant, size_t len);

#endif
