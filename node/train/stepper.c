/* SPDX-License-Identifier: MIT */
#include <node/train/stepper.h>

#include <cluster/util/text.h>

#include <math.h>
#include <stdlib.h>

static const uint64_t report_every_ns = 20000000;

static const char *collective_error(int err)
{
    if (err == 0)
        return NULL;
    return err == COLLECTIVE_ENOMEM ? "not enough memory to exchange gradients"
                                    : "a peer sent a chunk that does not fit the step";
}

static void timing_add(struct timing *timing, uint64_t ns)
{
    timing->ns[timing->count++ % TIMING_SAMPLES] = ns + 1;
}

static int ascending(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;

    return (a > b) - (a < b);
}

/* The median, or 0; starts a new series. */
static uint64_t timing_take(struct timing *timing)
{
    const uint32_t count = timing->count < TIMING_SAMPLES ? timing->count : TIMING_SAMPLES;

    timing->count = 0;
    qsort(timing->ns, count, sizeof *timing->ns, ascending);
    return count > 0 ? timing->ns[(count - 1) / 2] : 0;
}

const char *stepper_set_view(struct stepper *stepper, const struct view *view)
{
    const struct collective_config config = {view->group, peering_message, stepper->peering};

    stepper_halt(stepper);
    stepper->view = *view;
    stepper->buckets_count = replica_buckets(stepper->engine->replica, stepper->buckets);
    return collective_error(collective_open(&stepper->collective, &config));
}

void stepper_halt(struct stepper *stepper)
{
    collective_free(stepper->collective);
    stepper->collective = NULL;
    stepper->state = STEPPER_IDLE;
}

void stepper_run(struct stepper *stepper, uint32_t count)
{
    stepper->reported = stepper->fetch_step = stepper->engine->step;
    stepper->until = stepper->engine->step + count;
    stepper->fetch_idx = stepper->held_idx = 0;
    stepper->started_ns = stepper->reported_ns = stepper->uplink->now;
    stepper->state = STEPPER_NEEDS_SAMPLES;
}

/* ---------- samples ---------- */

/* The last step of an epoch may have fewer leaves; the last ranks then have less to do. */
static uint32_t cut_at(const struct stepper *stepper, uint32_t rank, uint32_t leaves)
{
    return stepper->view.cuts[rank] < leaves ? stepper->view.cuts[rank] : leaves;
}

/* A step, with its slice narrowed to this node's samples. */
static struct schedule_step own_part(const struct stepper *stepper, uint64_t step)
{
    const struct schedule *schedule = &stepper->engine->schedule;
    struct schedule_step at = schedule_step(schedule, step);
    const uint32_t first = cut_at(stepper, stepper->view.group.rank, at.leaves);
    const uint32_t end = cut_at(stepper, stepper->view.group.rank + 1, at.leaves);

    at.slice.count = 0;
    if (first < end) {
        const struct slice last = schedule_leaf(schedule, step, end - 1);

        at.slice.position = schedule_leaf(schedule, step, first).position;
        at.slice.count = (uint32_t)(last.position + last.count - at.slice.position);
    }
    return at;
}

static uint64_t sample_id(const struct engine *engine, const struct schedule_step *part,
                          uint32_t idx)
{
    return nn_order(engine->welcome.seed, part->epoch, engine->schedule.samples,
                    part->slice.position + idx);
}

static void prefetch(struct stepper *stepper)
{
    struct supply *supply = &stepper->engine->supplies[BODY_TRAIN];

    if (!supply_is_low(supply))
        return;
    for (; stepper->fetch_step < stepper->until; stepper->fetch_step++, stepper->fetch_idx = 0) {
        const struct schedule_step part = own_part(stepper, stepper->fetch_step);

        while (stepper->fetch_idx < part.slice.count &&
               supply_want(supply, sample_id(stepper->engine, &part, stepper->fetch_idx)))
            stepper->fetch_idx++;
        if (stepper->fetch_idx < part.slice.count)
            break;
    }
    supply_flush(supply, stepper->uplink);
}

static bool has_samples(struct stepper *stepper)
{
    const struct engine *engine = stepper->engine;
    const struct schedule_step part = own_part(stepper, engine->step);

    if (engine->supplies[BODY_TRAIN].missing == 0)
        return true;
    while (stepper->held_idx < part.slice.count &&
           nn_dataset_has(engine->train, sample_id(engine, &part, stepper->held_idx)))
        stepper->held_idx++;
    return stepper->held_idx == part.slice.count;
}

/* ---------- on the compute thread ---------- */

/* Without peers there is nothing to overlap, and one job does all buckets. */
static uint32_t buckets_per_job(const struct stepper *stepper)
{
    return stepper->work.overlap ? 1 : stepper->buckets_count;
}

static void run_gradient(struct job *job)
{
    const struct stepper_job *self = (const struct stepper_job *)job;
    struct stepper *stepper = self->stepper;

    for (uint32_t i = 0; i < buckets_per_job(stepper) && stepper->err == 0; i++)
        if (replica_compute(stepper->engine->replica, &stepper->work, self->bucket + i,
                            stepper->sums) < 0)
            stepper->err = NN_ENOMEM;
}

static void run_apply(struct job *job)
{
    struct stepper *stepper = ((struct stepper_job *)job)->stepper;
    const struct engine *engine = stepper->engine;
    float *state = replica_state(engine->replica);
    const size_t len = engine->parameters * sizeof(float);

    engine_keep_best(engine, stepper->work.step);
    stepper->bad[0] = '\0';
    stepper->finite =
        isfinite(stepper->loss) && replica_apply(engine->replica, stepper->work.step, stepper->bad);
    stepper->hash = nn_hash64(state, len);
}

/* ---------- one step ---------- */

static void start_step(struct stepper *stepper)
{
    const struct route_group *group = &stepper->view.group;
    const struct schedule_step part = own_part(stepper, stepper->engine->step);
    const uint32_t *own = &stepper->cuts[group->rank];

    for (uint32_t rank = 0; rank <= group->size; rank++)
        stepper->cuts[rank] = cut_at(stepper, rank, part.leaves);
    stepper->work =
        (struct replica_work){stepper->engine->step, {own[0], own[1] - own[0]}, group->size > 1};
    stepper->state = STEPPER_REDUCING;
    stepper->computed = stepper->contributed = stepper->held_idx = 0;
    stepper->busy_ns = stepper->uplink->now - stepper->started_ns; /* waiting for samples counts */
    stepper->err = 0;
    for (uint32_t i = 0; i < stepper->buckets_count; i += buckets_per_job(stepper)) {
        const double samples =
            (double)part.slice.count * buckets_per_job(stepper) / stepper->buckets_count;

        stepper->jobs[i] = (struct stepper_job){{run_gradient, JOB_GRADIENT, samples}, stepper, i};
        uplink_compute(stepper->uplink, &stepper->jobs[i].job);
    }
}

static size_t own_subtrees(const struct stepper *stepper, struct span out[TREE_PARTS_MAX])
{
    return tree_parts(stepper->cuts[stepper->view.group.size], stepper->work.share, out);
}

/* The loss travels with the last bucket. */
static int contribute(struct stepper *stepper)
{
    const struct replica *replica = stepper->engine->replica;
    const struct bucket bucket = stepper->buckets[stepper->contributed++];
    const bool is_last = stepper->contributed == stepper->buckets_count;
    struct span spans[TREE_PARTS_MAX];
    struct partial parts[TREE_PARTS_MAX];
    struct collective_block block = {NULL, replica_gradient(replica, 0) + bucket.first,
                                     bucket.count};
    const struct collective_call sum = {.schedule = stepper->view.group.schedule,
                                        .blocks = &block,
                                        .cuts = stepper->cuts,
                                        .parts = parts,
                                        .parts_count = own_subtrees(stepper, spans),
                                        .loss = is_last ? &stepper->loss : NULL};

    for (size_t i = 0; i < sum.parts_count; i++)
        parts[i] = (struct partial){spans[i], replica_gradient(replica, i) + bucket.first,
                                    is_last ? stepper->sums[i].loss : 0};
    return collective_start_now(stepper->collective, &sum);
}

static struct action *fail_step(struct stepper *stepper, enum training_fault fault, uint64_t aux)
{
    stepper->state = STEPPER_IDLE;
    return uplink_send(stepper->uplink, (struct message){.kind = MSG_FAULT,
                                                         .step = stepper->work.step,
                                                         .first = fault,
                                                         .aux = aux});
}

static void on_backward_done(struct stepper *stepper)
{
    const struct engine *engine = stepper->engine;
    const uint32_t threads = engine->schedule.workers > 0 ? 1 : engine->threads;
    const uint32_t leaves = stepper->work.share.count;
    struct span spans[TREE_PARTS_MAX];
    const size_t count = own_subtrees(stepper, spans);

    stepper->computed_ns = stepper->uplink->now;
    stepper->leaves += leaves;
    /* A short step would make the node look faster than it is. */
    if (leaves > 0 && schedule_step(&engine->schedule, engine->step).slice.count ==
                          schedule_step(&engine->schedule, 0).slice.count)
        timing_add(&stepper->leaf, stepper->busy_ns / ((leaves + threads - 1) / threads));
    for (size_t i = 0; i < count && stepper->state == STEPPER_REDUCING; i++)
        if (!stepper->sums[i].finite || !isfinite(stepper->sums[i].loss))
            fail_step(stepper, FAULT_GRADIENT, stepper->sums[i].bad);
}

static void on_weights_not_finite(struct stepper *stepper, double loss)
{
    char text[BODY_TEXT_MAX];
    uint8_t body[BODY_REFUSE_MAX];

    text_format(text, sizeof text, "%s%sloss %g", stepper->bad, stepper->bad[0] ? ", " : "", loss);
    actions_copy_body(stepper->uplink->out, fail_step(stepper, FAULT_WEIGHTS, 0), body,
                      body_refuse_encode(text, body));
}

/* Also after a halt: the state has changed in any case. */
static void on_applied(struct stepper *stepper)
{
    struct engine *engine = stepper->engine;
    const uint64_t now = stepper->uplink->now;
    const double loss =
        stepper->loss / (double)schedule_step(&engine->schedule, engine->step).slice.count;

    if (!stepper->finite) {
        engine->diverged = true;
        on_weights_not_finite(stepper, loss);
        return;
    }
    *engine_report(engine, ++engine->step) = (struct step_report){
        .loss = loss, .hash = stepper->hash, .taken_ns = now - stepper->started_ns};
    meter_add_step(&stepper->uplink->meter, now - stepper->started_ns);
    stepper->started_ns = now;
    if (stepper->state != STEPPER_APPLYING)
        return;
    stepper->state = engine->step == stepper->until ? STEPPER_IDLE : STEPPER_NEEDS_SAMPLES;
    if (stepper->view.group.rank == 0 &&
        (stepper->state == STEPPER_IDLE || now - stepper->reported_ns >= report_every_ns)) {
        engine_send_reports(engine, stepper->uplink, stepper->reported);
        stepper->reported = engine->step;
        stepper->reported_ns = now;
    }
}

const char *stepper_on_chunk(struct stepper *stepper, const struct input *input)
{
    if (!stepper->collective || input->head.view != stepper->uplink->view)
        return NULL;
    return collective_error(
        collective_on_message(stepper->collective, input->body, input->body_len));
}

void stepper_on_computed(struct stepper *stepper, const struct input *input)
{
    if (input->job == &stepper->apply) {
        timing_add(&stepper->update, input->busy_ns);
        on_applied(stepper);
    } else if (stepper->state == STEPPER_REDUCING) {
        stepper->busy_ns += input->busy_ns;
        stepper->computed += buckets_per_job(stepper);
        if (stepper->computed == stepper->buckets_count && stepper->err == 0)
            on_backward_done(stepper);
    }
}

const char *stepper_advance(struct stepper *stepper)
{
    int err;

    if (stepper->state == STEPPER_IDLE)
        return NULL;
    prefetch(stepper);
    if (stepper->state == STEPPER_NEEDS_SAMPLES && has_samples(stepper))
        start_step(stepper);
    if (stepper->state != STEPPER_REDUCING || stepper->computed == 0)
        return NULL;
    err = stepper->err < 0 ? COLLECTIVE_ENOMEM : 0;
    while (err == 0 && stepper->contributed < stepper->computed &&
           peering_has_capacity(stepper->peering))
        err = contribute(stepper);
    if (err == 0 && stepper->contributed == stepper->buckets_count &&
        !collective_is_pending(stepper->collective)) {
        timing_add(&stepper->wait, stepper_waited_ns(stepper));
        stepper->state = STEPPER_APPLYING;
        stepper->apply = (struct stepper_job){{run_apply, JOB_APPLY, 0}, stepper, 0};
        uplink_compute(stepper->uplink, &stepper->apply.job);
    }
    return collective_error(err);
}

uint64_t stepper_waited_ns(const struct stepper *stepper)
{
    const bool waits =
        stepper->state == STEPPER_REDUCING && stepper->computed == stepper->buckets_count;

    return waits ? stepper->uplink->now - stepper->computed_ns : 0;
}

void stepper_report(struct stepper *stepper, struct status *status)
{
    status->leaf_ns = timing_take(&stepper->leaf);
    status->wait_ns = timing_take(&stepper->wait);
    status->apply_ns = timing_take(&stepper->update);
    status->leaves = stepper->leaves;
    stepper->leaves = 0;
}
