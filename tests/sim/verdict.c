/* SPDX-License-Identifier: MIT */

/* Checks a run against the oracle, while it runs and when it has ended. */

#include "oracle.h"
#include "state.h"

#include <node/train/executor.h>

#include <assert.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

/* Silence for 2.5 s is death, and goodbyes take up to 2 s. */
static const uint64_t noticed_within = 6ull * 1000000000;

/* A ring without segments adds in another order than the oracle.  All else must be exact. */
static const double ring_tolerance = 1e-4;

static bool is_ring(const struct world *world)
{
    return world->plan->reduce == REDUCE_RING && strategy_is_plain(&world->problem->coord.strategy);
}

/* Then the oracle can follow only when the run's log is complete. */
static bool is_adaptive(const struct world *world)
{
    return strategy_is_adaptive(&world->problem->coord.strategy);
}

static bool agrees(const struct world *world, double value, double expected)
{
    return is_adaptive(world) || fabs(value - expected) <= (is_ring(world) ? ring_tolerance : 0);
}

/* ---------- while it runs ---------- */

/* Nodes that are there or will be back; two processes with one identity can be one member only. */
static uint32_t nodes_left(const struct world *world)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < world->plan->processes; i++) {
        const uint32_t twin = world->plan->node[i].identity;

        count += machine_is_alive(&world->machines[i]) &&
                 (twin == i || !machine_is_alive(&world->machines[twin]));
    }
    return count;
}

/* The progress timeout would otherwise hide deadlocks: their nodes are dropped and join again. */
static void on_stuck(const struct machine *node)
{
    /* An event has only the name, which a process shares with its predecessor. */
    const bool is_hung_predecessor =
        node->hung_killed_ns != 0 && node->world->now <= node->hung_killed_ns + noticed_within;

    node->world->tally->stuck++;
    /* Without acknowledgements a node cannot deliver, although it is heard. */
    if (node->member.hung_until_ns == 0 && !is_hung_predecessor &&
        (node->deaf_until == 0 || node->world->now > node->deaf_until + noticed_within))
        world_fail(node->world, "%s was dropped as stuck, but never hung", node->name);
}

void verdict_on_event(void *state, const struct event *event, uint64_t now_ns)
{
    const char *text = event->text;
    const struct machine *machine = state;
    struct world *world = machine->world;
    struct tally *tally = world->tally;

    tally->waits += event->kind == EVENT_WAITING;
    tally->resumed += event->kind == EVENT_RESUMED;
    tally->hints += event->kind == EVENT_HINT;
    tally->refused += event->kind == EVENT_REFUSED;
    tally->links_lost += event->kind == EVENT_LINK_LOST;
    tally->stragglers += event->kind == EVENT_STRAGGLER;
    tally->standby += event->kind == EVENT_STANDBY;
    tally->rewinds += event->kind == EVENT_REWOUND;
    if (strstr(text, " reason=stuck "))
        on_stuck(machine_named(world, text + strlen("lost node=")));
    if (event->kind == EVENT_SERVER)
        world->outcome->server = machine_named(world, text + strlen("server node="))->idx;
    if (event->kind == EVENT_LAYOUT) {
        snprintf(world->outcome->last_layout, sizeof world->outcome->last_layout, "%s", text);
        world->outcome->layouts++;
    }
    if (event->kind == EVENT_PLAN) {
        snprintf(world->outcome->last_plan, sizeof world->outcome->last_plan, "%s", text);
        world->ranks = (uint32_t)strtoul(strstr(text, " nodes=") + strlen(" nodes="), NULL, 10);
    }
    if (event->kind == EVENT_STANDBY)
        snprintf(world->outcome->last_standby, sizeof world->outcome->last_standby, "%s", text);
    if (event->kind == EVENT_VIEW)
        world->planned_ns = now_ns;
    if (event->kind == EVENT_END)
        world->left_at_end = nodes_left(world);
    /* No simulated process violates the protocol, so none may be accused of it. */
    if (strstr(text, "protocol") ||
        (event->kind == EVENT_DISCONNECT && !strstr(text, "refused by")))
        world_fail(world, "%s: %s", machine->name, text);
    if (world->verbose)
        printf("%10.6f %s: %s\n", (double)(now_ns - world->plan->epoch_ns) / 1e9, machine->name,
               text);
}

static void move_to(struct world *world, uint64_t steps, const char *hash)
{
    world->steps = steps;
    world->logged[steps] = strtoull(hash, NULL, 16);
    world->from_nodes &= steps > 0;
    if (steps > world->furthest)
        world->furthest = steps;
    if (steps > 0 && !is_ring(world) && !is_adaptive(world) &&
        world->logged[steps] != world->problem->hashes[steps - 1])
        world_fail(world, "weights differ from the oracle's after %" PRIu64 " steps", steps);
    world->planned_ns = world->now;
}

static void on_step(struct world *world, const struct record *record)
{
    if (record->step != world->steps || record->step >= world->problem->steps) {
        world_fail(world, "step %" PRIu64 " recorded after %" PRIu64 " steps", record->step,
                   world->steps);
        return;
    }
    if (!agrees(world, record->loss, world->problem->losses[record->step]))
        world_fail(world, "the loss of step %" PRIu64 " differs from the oracle's", record->step);
    world->outcome->repeated += record->step < world->furthest;
    move_to(world, record->step + 1, record->hash);
    world->tally->steps++;
    world->outcome->log[record->step] = (struct step_report){
        .loss = record->loss, .hash = world->logged[world->steps], .note = record->note};
    if (!strategy_is_plain(&world->problem->coord.strategy))
        world->outcome->steps[record->step].meter.at_ns = world->now;
    world->outcome->steps[record->step].ranks = world->ranks;
    world->outcome->steps[record->step].idle_ns = world->idle_ns;
    world->idle_ns = 0;
    if (world->plan->end == PLAN_STOP && world->steps == world->plan->end_step)
        world->end_due = true;
}

static void on_eval(struct world *world, const struct record *record)
{
    const uint64_t at = world->evals++;

    world->tally->evals++;
    world->outcome->eval_loss[record->epoch] = record->loss;
    if (at >= world->problem->evals || at != record->epoch)
        world_fail(world, "epoch %" PRIu32 " evaluated after %" PRIu64 " evaluations",
                   record->epoch, at);
    else if ((!is_adaptive(world) && record->correct != world->problem->eval_correct[at]) ||
             !agrees(world, record->loss, world->problem->eval_loss[at]))
        world_fail(world, "evaluation %" PRIu64 " differs from the oracle's", at);
}

void verdict_on_record(void *state, const void *bytes, uint64_t now_ns)
{
    struct world *world = ((struct machine *)state)->world;
    const struct record *record = bytes;

    world_fold(world, &now_ns, sizeof now_ns);
    world_fold(world, record->hash, strlen(record->hash));
    if (record->kind == RECORD_STEP) {
        on_step(world, record);
    } else if (record->kind == RECORD_EVAL) {
        on_eval(world, record);
    } else if (record->kind == RECORD_SAVE) {
        world->saving = record->scores;
    } else if (record->kind == RECORD_POSITION) {
        if (record->step > world->steps)
            world_fail(world, "the log skips to step %" PRIu64, record->step);
        move_to(world, record->step, record->hash);
        world->evals =
            record->scores.last.step / schedule_epoch_steps(&world->problem->coord.schedule);
    }
}

static uint64_t state_hash(const struct replica *replica, uint32_t vectors)
{
    const size_t floats = vectors * nn_model_parameters(replica_settings(replica)->model);
    float *state = malloc(floats * sizeof *state);

    assert(state);
    replica_fetch(replica, (struct vector_range){0, floats}, state);
    const uint64_t hash = nn_hash64(state, floats * sizeof *state);

    free(state);
    return hash;
}

void verdict_on_applied(struct machine *node, const struct exchange *exchange)
{
    struct world *world = node->world;
    const struct exchange_config *config = &exchange->config;
    const struct uplink *uplink = ((const struct peering *)config->context)->uplink;
    const uint64_t step = exchange->outcome.step;
    const uint32_t *cuts = &config->cuts[config->group.rank];
    const uint32_t leaves = schedule_step(&exchange->run->schedule, step).leaves;
    const struct applied own = {
        uplink->run_id, uplink->view,
        state_hash(config->replica, 1 + nn_optim_vectors(&world->problem->coord.optim))};
    struct vector_range buckets[BUCKETS_MAX];
    struct applied *other = &world->applied[step];
    struct world_step *first = &world->outcome->steps[step];

    if (!is_ring(world) && !is_adaptive(world) &&
        replica_hash(config->replica) != world->problem->hashes[step])
        world_fail(world, "%s differs from the oracle after step %" PRIu64, node->name, step);
    if (config->follows)
        return;
    if (other->run_id == own.run_id && other->view == own.view && other->hash != own.hash)
        world_fail(world, "%s differs from its peers after step %" PRIu64, node->name, step);
    *other = own;
    world->meter.at_ns = world->now;
    if (first->group.size == 0)
        *first = (struct world_step){.meter = world->meter, .group = config->group};
    if (node->idx == 0)
        first->share =
            (cuts[1] < leaves ? cuts[1] : leaves) - (cuts[0] < leaves ? cuts[0] : leaves);
    if (config->group.size > 1) {
        world->tally->schedules[config->group.schedule]++;
        world->tally->routed += !layout_is_flat(config->layout, config->group.size);
        world->tally->bucketed += replica_buckets(config->replica, buckets) > 1;
    }
}

/* ---------- at the end ---------- */

/* The run ended for want of nodes, of which so many are left: rightly?  It has said goodbye to
 * them, so they are counted when it gave up. */
static int expected_code(const struct world *world)
{
    const int code = world->coordinator->member.code;
    const bool all = world->steps == world->problem->steps;

    /* What ends a run after its last step finds it over. */
    if (all && code == 0)
        return 0;
    if (world->left_at_end < world->plan->min_nodes && code == 6)
        return 6;
    /* Who resumes may find too few nodes left to begin. */
    if (world->coordinator->restarts > 0 && world->left_at_end < world->plan->min_nodes &&
        code == 3)
        return 3;
    return world->plan->end == PLAN_STOP && world->end_done ? 4 : 0;
}

/* The weights that a run leaves behind. */
static void check_result(struct world *world, bool is_done)
{
    const struct problem *problem = world->problem;
    const float *weights = coord_result(world->coord);
    const size_t count = nn_model_parameters(problem->model);
    const uint64_t steps = is_done ? problem->result : coord_steps(world->coord);

    world->outcome->weights_hash = nn_hash64(weights, count * sizeof *weights);
    if (steps > 0 && world->outcome->weights_hash != world->logged[steps])
        world_fail(world, "the result is not the weights after %" PRIu64 " steps", steps);
    if (!is_done)
        return;
    for (size_t i = 0; i < count; i++)
        if (!agrees(world, (double)weights[i], (double)problem->weights[i]))
            world_fail(world, "weight %zu differs from the oracle's", i);
    world->tally->no_better += problem->result < problem->steps;
    world->tally->resumed_from_nodes += world->from_nodes;
    world->tally->resumed_best += world->from_nodes && problem->result < problem->steps;
}

static void check_end(struct world *world)
{
    const struct sim_member *coordinator = &world->coordinator->member;
    const int expected = expected_code(world);

    if (coordinator->code != expected)
        world_fail(world, "exit code %d, expected %d: %s", coordinator->code, expected,
                   coordinator->text);
    if (expected == 0 && world->steps != world->problem->steps)
        world_fail(world, "%" PRIu64 " steps recorded", world->steps);
    if (expected == 0 && world->evals != world->problem->evals)
        world_fail(world, "%" PRIu64 " evaluations recorded", world->evals);
    check_result(world, coordinator->code == 0);
    if (expected == EXIT_STOPPED && world->checkpoint.step != world->steps)
        world_fail(world, "stopped without a checkpoint of step %" PRIu64, world->steps);
    if (expected != EXIT_NOT_STARTED && coord_steps(world->coord) != world->steps)
        world_fail(world, "%" PRIu64 " steps committed, %" PRIu64 " recorded",
                   coord_steps(world->coord), world->steps);
    if (expected == 6 && !world->unlucky && world->coordinator->restarts == 0 &&
        world->now - world->lost_ns > noticed_within + world_wait_ns)
        world_fail(world, "the death was noticed after %.1f s",
                   (double)(world->now - world->lost_ns) / 1e9 - (double)world_wait_ns / 1e9);
    if (world->problem->coord.schedule.workers > 0)
        world->tally->rounds += world->steps;
    world->tally->done += coordinator->code == 0;
    world->tally->stops += coordinator->code == 4;
    world->tally->too_few += coordinator->code == 6;
}

static void check_data(struct world *world, const struct coord_node *node)
{
    uint32_t idx = machine_named(world, node->name)->idx;
    bool own = world->plan->node[idx].data == PLAN_DATA_RIGHT;

    /* Who was sent samples, was lost and came back may have all by now. */
    if (own != node->has_train &&
        (own || (node->samples_sent == 0 && world->coordinator->restarts == 0)))
        world_fail(world, "%s says it has the data: %d", node->name, node->has_train);
    if (own && node->has_test && node->samples_sent > 0)
        world_fail(world, "%s has the data and was sent samples", node->name);
    world->tally->late_used += world->plan->node[idx].start_step > 0 && node->leaves > 0;
}

static void check_nodes(struct world *world)
{
    const struct roster *roster = coord_roster(world->coord);

    for (size_t i = 0; i < roster->rows_count; i++)
        check_data(world, &roster->rows[i]);
    for (uint32_t i = 0; i < world->plan->processes; i++) {
        const struct sim_member *node = &world->machines[i].member;
        const bool may_stop = world->machines[i].left && node->code == WORKER_STOPPED;

        if (node->exited && node->code != WORKER_DONE && !may_stop)
            world_fail(world, "node %" PRIu32 " exited with %d: %s", i, node->code, node->text);
    }
}

static void check_log(struct world *world)
{
    const struct world_outcome *outcome = world->outcome;
    struct problem oracle = *world->problem;

    for (uint64_t i = 0; i < world->steps; i++)
        oracle.notes[i] = outcome->log[i].note;
    oracle_run(&oracle);
    nn_floats_free(oracle.weights);
    for (uint64_t i = 0; i < world->steps; i++)
        if (fabs(oracle.losses[i] - outcome->log[i].loss) > 0 ||
            (!oracle.notes[i + 1].continues && oracle.hashes[i] != outcome->log[i].hash))
            world_fail(world, "step %" PRIu64 " differs from the oracle's replay", i);
    for (uint64_t i = 0; i < world->evals; i++)
        if (fabs(oracle.eval_loss[i] - outcome->eval_loss[i]) > 0)
            world_fail(world, "evaluation %" PRIu64 " differs from the oracle's replay", i);
}

void verdict(struct world *world)
{
    if (world->outcome->ok && is_adaptive(world))
        check_log(world);
    if (world->outcome->ok)
        check_end(world);
    if (world->outcome->ok)
        check_nodes(world);
}
