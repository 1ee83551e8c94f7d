/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_SCHEDULE_H
#define CLUSTER_SCHEDULE_H

/*
 * Which samples make up which leaf of which step.  Pure arithmetic over positions of an epoch; the
 * order of samples (position -> id) is nn's.  A step has the same leaves for any number of nodes.
 *
 * A run that averages (workers > 0) goes in rounds: a step of the run is a round, and a leaf of it
 * is a virtual worker.  A round is made of up to `sync_every` batches, and never reaches over the
 * end of an epoch.  Each worker gets an equal part of the round's samples, at consecutive
 * positions, and takes as many local steps over equal parts of that as the round has batches: all
 * workers together take one batch in a local step.
 */

#include <stdbool.h>
#include <stdint.h>

/* Test samples are evaluated in leaves of this many, so sums of losses add in one order too. */
enum { SCHEDULE_EVAL_LEAF = 256 };

/* Samples of a leaf of training at most. */
enum { SCHEDULE_LEAF_MAX = 65536 };

struct schedule {
    uint64_t samples; /* of the training set */
    uint32_t batch;   /* samples of a step; the last of an epoch may be short */
    uint32_t leaf;    /* samples of a leaf; the last of a step may be short */
    uint32_t epochs;
    bool drop_last;      /* leave the short last batch of an epoch out */
    uint32_t workers;    /* 0: no rounds, every batch is a step */
    uint32_t sync_every; /* batches of a round, with workers; the last of an epoch may be short */
};

/* Samples at consecutive positions of an epoch. */
struct slice {
    uint64_t position;
    uint32_t count;
};

/* The idx-th of so many parts that are equal, the first ones longer by one where they cannot be. */
struct slice schedule_part(struct slice whole, uint32_t parts, uint32_t idx);

struct schedule_step {
    uint32_t epoch;
    bool last_of_epoch;
    struct slice slice;
    uint32_t leaves;
};

/* Batches of an epoch; of a run without rounds: its steps. */
uint64_t schedule_epoch_batches(const struct schedule *schedule);
uint64_t schedule_epoch_steps(const struct schedule *schedule);
uint64_t schedule_steps(const struct schedule *schedule);

/* Step counts from 0, below schedule_steps. */
struct schedule_step schedule_step(const struct schedule *schedule, uint64_t step);
struct slice schedule_leaf(const struct schedule *schedule, uint64_t step, uint32_t leaf);

/* No step has more leaves. */
uint32_t schedule_leaves_max(const struct schedule *schedule);

/* A gradient is computed of one batch, or of a worker's part of it.  It is a sum over the pieces of
 * `leaf` samples, of which there are never more than schedule_pieces_max. */
uint32_t schedule_pieces(const struct schedule *schedule, struct slice batch);
struct slice schedule_piece(const struct schedule *schedule, struct slice batch, uint32_t idx);
uint32_t schedule_pieces_max(const struct schedule *schedule);

/* Samples of a gradient, at most.  A larger leaf has the same pieces, and takes memory and time for
 * samples that never come. */
uint32_t schedule_gradient_max(const struct schedule *schedule);

/* What a virtual worker does in a round. */
struct schedule_work {
    uint64_t first;     /* its first local step, counted over the whole run from 0 */
    uint32_t steps;     /* local steps */
    struct slice slice; /* its samples; those of a local step: schedule_local */
};

struct schedule_work schedule_work(const struct schedule *schedule, uint64_t round,
                                   uint32_t worker);
struct slice schedule_local(const struct schedule_work *work, uint32_t idx);

/* Test samples: the number of leaves, and one of them. */
uint64_t schedule_eval_leaves(uint64_t samples);
struct slice schedule_eval_leaf(uint64_t samples, uint32_t leaf);

/* Samples that a thread computes at once, at most, in a run with so many test samples. */
uint32_t schedule_leaf_max(const struct schedule *schedule, uint64_t test_samples);

#endif
