/* SPDX-License-Identifier: MIT */
#ifndef LIB_SPLIT_RANK_H
#define LIB_SPLIT_RANK_H

/* The network side of a rank of a split model: a job of the worker (cluster/member), without I/O.
 * It follows the coordinator's views, carries the caller's messages, and reports its state. */

#include "../elastic/probe.h"
#include "post.h"

#include <cluster/member/worker.h>
#include <cluster/proto/split.h>

/* Starts zeroed. */
struct rank {
    /* The caller keeps these up to date, and sets `has_news` if that is urgent. */
    struct elastic_report report;
    struct split_report split;
    uint64_t called_ns; /* of its latest call */
    uint64_t due_ns;    /* when it should need the others again; 0: there is no limit */
    bool has_news;
    bool has_dropped_out; /* `report.wants_work` has become false since the latest report */

    uint64_t group;
    struct split_view view;
    uint64_t views; /* so far; names the latest to the caller */
    enum { RANK_NO_VIEW, RANK_INSTALLED, RANK_RUNNING } phase;
    bool is_halting, is_drained, is_released;
    struct elastic_result result; /* once it is released */
    char reason[BODY_TEXT_MAX];   /* for which it has no view */
    struct post post;
    struct probe probe;
    uint64_t probed_bps, probed_rtt_ns;

    struct uplink *uplink; /* NULL before the first WELCOME, as is the next */
    struct peering *peering;
    bool is_connected, is_described;
    uint64_t report_ns;
};

/* As the functions of these names in participant.h. */
int rank_open_worker(struct worker **out, struct rank *rank, const struct worker_config *config);
void rank_step(struct rank *rank, struct worker *worker, const struct input *input, uint64_t now_ns,
               struct actions *out);
uint64_t rank_deadline(const struct rank *rank, const struct worker *worker);

#endif
