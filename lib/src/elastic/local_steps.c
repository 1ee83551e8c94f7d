/* SPDX-License-Identifier: MIT */
#include "local_steps.h"

#include "task.h"

#include <math.h>

/* A member holds enough samples to keep working while the group notices that another is gone.  If
 * buckets travel in turn, a round also waits for another that is busy, until that counts as
 * stalled. */
static const double lease_ns = 3e9, lease_in_turns_ns = 11e9;

static const double near_end = 0.25; /* of a period */

/* Of the samples, for steps whose losses counted nothing.  They still make an offer. */
static const double weight_min = 1e-9;

/* A caller without a list of tensors copies all of them for each turn. */
enum { WHOLE_VECTOR_TURNS = 4 };

enum { LEASE_STEPS_MIN = 8, LEASE_STEPS_MAX = 1 << 16, UNIT_MIN = 2 /* for batch norm */ };

static bool is_listed_as_active(const struct participant *p)
{
    return p->view_number != 0 && p->view.rank < p->view.size;
}

void local_follow_plan(struct trainer *t)
{
    const struct elastic_view *view = &t->participant->view;
    const uint32_t batch = t->settings.batch;

    if (!is_listed_as_active(t->participant) || !view->is_local || batch == 0)
        return;
    t->unit = view->batch == batch ? view->members[view->rank].share : (batch - 1) / view->size + 1;
    if (t->own.size > 0)
        t->unit = (uint32_t)fmin(fmax(round(t->own.share * batch), UNIT_MIN), batch);
    t->period_ns = view->period_ns;
    t->round_steps_max = view->round_steps_max;
    t->group_len = 0;
    for (uint32_t rank = 0; rank < view->size; rank++)
        t->group_len += view->members[rank].share;
    if (view->batch != batch || t->settings.has_own_data)
        t->group_len = batch;
}

static uint64_t unused_own_samples(const struct trainer *t)
{
    return own_data_left(&t->own, &t->progress, t->rounds.offered);
}

/* Returns the time for the samples of its share. */
static double own_step_ns(const struct trainer *t)
{
    const uint32_t len = task_local_len(t);
    const double step_ns = timing_step_ns(&t->times, len, pass_micro_batch(&t->settings));

    return len == t->unit ? step_ns : step_ns * t->unit / len;
}

uint64_t local_wanted(const struct trainer *t, uint64_t pending)
{
    const double step_ns = own_step_ns(t);
    const bool has_turns = pacing_has_turns(&t->pacing, t->rounds.buckets->count);
    const double span_ns = (has_turns ? lease_in_turns_ns : lease_ns) + 2 * (double)t->period_ns +
                           3 * (double)t->participant->wait_ns;
    const double steps = t->times.sample_ns > 0 ? fmin(span_ns / step_ns, LEASE_STEPS_MAX) : 0;
    const bool is_done =
        t->goal == GOAL_FINISH || (t->settings.has_own_data && unused_own_samples(t) == 0);

    if (is_done && pending == 0)
        return 0;
    return (uint64_t)(t->unit + (t->unit == 0)) * (uint64_t)fmax(steps, LEASE_STEPS_MIN);
}

/* Whether its unsent steps are its part of the longest round that the view and the run's length
 * allow.  It then takes no further step until it has offered them. */
static bool is_round_full(const struct trainer *t)
{
    if (t->settings.has_own_data || t->group_len <= t->unit || t->rounds.unsent == 0)
        return false;
    const uint64_t by_length = elastic_round_steps_max(task_totals(t).steps_total);
    const uint64_t by_view = t->round_steps_max > 0 ? t->round_steps_max : UINT64_MAX;
    const uint64_t steps_max = by_view < by_length ? by_view : by_length;
    const double own_part = (double)t->unit / (double)t->group_len;

    return (double)t->rounds.unsent >= round(own_part * (double)steps_max * t->settings.batch);
}

uint64_t local_available(const struct trainer *t)
{
    const struct participant *p = t->participant;
    const uint64_t in_progress = t->rounds.offered + t->rounds.unsent;

    if (t->goal != GOAL_PASS || t->pass != t->progress.passes || !t->has_agreed || t->unit == 0 ||
        !t->progress.is_open || t->recovery.alarm != ALARM_NONE ||
        (p->view_number != 0 && (!is_listed_as_active(p) || p->view.ends_rounds)))
        return 0;
    if (!t->settings.has_own_data)
        return is_round_full(t) ? 0 : local_unused(t, 0);
    if (t->applied < p->view.start.position) /* earlier rounds would discard its steps */
        return 0;
    if (in_progress >= local_wanted(t, 0) + t->unit ||
        own_data_is_ahead(&t->own, &t->progress, in_progress, t->unit))
        return 0;
    return local_unused(t, 0);
}

uint64_t local_unused(const struct trainer *t, uint64_t skipped)
{
    const uint64_t taken = t->rounds.offered + t->rounds.unsent + skipped;

    if (t->settings.has_own_data)
        return own_data_left(&t->own, &t->progress, taken);
    const uint64_t leased = progress_leased(&t->progress, t->participant->instance);
    const uint64_t returned = t->rounds.offered > 0 && !t->must_offer ? t->surplus : 0;

    return leased > taken + returned ? leased - taken - returned : 0;
}

uint64_t local_unmerged(const struct trainer *t)
{
    const struct sample_ranges *leases = &t->progress.leases;
    /* The progress includes a total from the start of its merge. */
    const bool is_offer_counted = t->sweep.kind == SWEEP_MERGE && t->sweep.merge.settles;
    const uint64_t own = (is_offer_counted ? 0 : t->rounds.offered) + t->rounds.unsent;
    uint64_t leased_to_others = 0;

    if (!t->progress.is_open || t->unit == 0)
        return 0;
    const uint64_t others = t->group_len > t->unit ? own * (t->group_len - t->unit) / t->unit : 0;

    if (t->settings.has_own_data)
        return own + others;
    for (const struct sample_range *at = leases->list; at < leases->list + leases->count; at++)
        leased_to_others += at->owner != t->participant->instance ? at->end - at->first : 0;
    return own + (others < leased_to_others ? others : leased_to_others);
}

void local_list_samples(const struct trainer *t, uint64_t skipped, uint32_t count, uint64_t *out)
{
    const uint64_t taken = t->rounds.offered + t->rounds.unsent + skipped;

    if (!t->settings.has_own_data)
        progress_list_leased(&t->progress, t->participant->instance, taken, count, out);
    for (uint32_t i = 0; t->settings.has_own_data && i < count; i++)
        out[i] = t->own.used + taken + i;
}

static struct step_shape shape_of(const struct trainer *t, uint32_t unit, uint64_t available)
{
    const uint32_t wanted = available <= (uint64_t)unit + 1 ? (uint32_t)available : unit;
    const uint64_t len_max = (uint64_t)TREE_LEAVES_MAX * pass_micro_batch(&t->settings);
    const uint32_t len = wanted < len_max ? wanted : (uint32_t)len_max;

    if (len == 0)
        return (struct step_shape){.len = 0};
    const uint32_t leaves = elastic_leaves(len, pass_micro_batch(&t->settings));
    const uint32_t leaf_len =
        task_keeps_micro_batches(t) ? pass_micro_batch(&t->settings) : (len - 1) / leaves + 1;

    return (struct step_shape){.len = len,
                               .leaf_len = leaf_len,
                               .leaves = leaves,
                               .share = {0, leaves},
                               .avoids_single_samples = t->progress.settings.avoids_single_samples};
}

struct step_shape local_step_shape(const struct trainer *t, uint64_t available)
{
    return shape_of(t, task_local_len(t), available);
}

enum trainer_result local_open_step(struct trainer *t, uint64_t available)
{
    const uint64_t in_progress = t->rounds.offered + t->rounds.unsent;
    const bool may_vary = !t->settings.has_own_data && !task_keeps_micro_batches(t) &&
                          available > 2 * (uint64_t)t->unit + 1;
    const uint32_t unit = may_vary
                              ? timing_next_len(&t->timing, t->unit, pass_micro_batch(&t->settings),
                                                task_totals(t).steps_total)
                              : task_local_len(t);
    const struct step_shape shape = shape_of(t, unit, available);

    if (!step_open(&t->step, shape, NULL, 0))
        return task_fail_memory(t);
    local_list_samples(t, 0, shape.len, t->step.samples);
    /* The others have taken about as many steps as this member since the last round. */
    t->step_number = progress_steps(&t->progress, in_progress * t->group_len / t->unit);
    return TRAINER_WORK;
}

enum trainer_result local_continue_step(struct trainer *t, struct gradwire_task *task)
{
    if (step_has_leaf(&t->step))
        return task_compute(t, task);
    step_close(&t->step);
    t->has_unchecked_steps = t->has_stepped = true;
    t->rounds.unsent_steps++;
    t->rounds.unsent += t->step.computed;
    t->rounds.unsent_count += t->step.counted;
    loss_add(&t->rounds.unsent_loss, t->step.loss);
    task->step = t->step_number;
    return task_give(task, GRADWIRE_TASK_STEP, NULL);
}

bool local_waits_for_others(const struct trainer *t)
{
    return t->goal == GOAL_PASS && t->own.size > 0 && !t->own.is_last &&
           own_data_left(&t->own, &t->progress, t->rounds.offered + t->rounds.unsent) > 0;
}

/* Then a round now would still be in flight when its last steps are done, and delay the last.  But
 * one that others have begun goes on without this member after a period. */
static bool is_near_end(const struct trainer *t, uint64_t available, bool has_begun)
{
    const double exchange_ns =
        fmax(has_begun ? 0 : (double)t->participant->wait_ns, near_end * (double)t->period_ns);

    return t->progress.free.count == 0 && !t->settings.has_own_data &&
           (double)available * own_step_ns(t) < exchange_ns * t->unit;
}

bool local_is_round_over(const struct trainer *t, uint64_t available, uint64_t now_ns)
{
    const struct participant *p = t->participant;
    uint64_t since_ns;

    if (!participant_is_due(p))
        return false;
    if (p->halt > p->halted || p->view.ends_rounds || is_round_full(t) ||
        (available == 0 && !local_waits_for_others(t)))
        return true;
    const bool has_begun = exchange_waiting(&p->exchange, &since_ns);

    return !is_near_end(t, available, has_begun) &&
           (has_begun || now_ns >= t->offered_ns + t->period_ns);
}

/* Near the end of a pass all samples are leased, so a member that joins or runs out would get none.
 * The others then return its part of theirs, if that is worth a round. */
static uint64_t find_surplus(const struct trainer *t)
{
    const uint32_t members = t->participant->view.size, owners = progress_owners(&t->progress);

    if (t->settings.has_own_data || t->progress.free.count > 0 || owners >= members || t->unit == 0)
        return 0;
    const uint64_t unused = local_unused(t, 0);
    const uint32_t step_len = task_local_len(t);
    uint64_t surplus = unused * (members - owners) / members / step_len * step_len;

    if (surplus > 0 && unused - surplus < UNIT_MIN)
        surplus -= step_len;
    return is_near_end(t, surplus, false) ? 0 : surplus;
}

void local_offer(struct trainer *t, uint64_t now_ns)
{
    t->surplus = find_surplus(t);
    struct offer delta = {.contribution = {.content = CONTENT_DELTA,
                                           .samples = t->rounds.offered,
                                           .weight = (double)t->rounds.weight,
                                           .wanted = local_wanted(t, t->rounds.unsent),
                                           .surplus = t->surplus,
                                           .loss = t->rounds.offered_loss},
                          .delta = t->rounds.delta->bytes,
                          .codec = t->rounds.codec,
                          .ready = t->rounds.taken};

    t->must_offer = false;
    t->times.merge_ns = timing_mean_ns(t->times.merge_ns, t->round_cpu_ns);
    t->round_cpu_ns = 0;
    task_offer(t, &delta, now_ns);
}

/* The exchange must not wait for a caller that takes no further step, or is about to be busy. */
static size_t buckets_due(const struct trainer *t, uint64_t available)
{
    const struct participant *p = t->participant;
    const size_t count = t->rounds.buckets->count;

    if (available == 0 || p->view.size == 1 || p->view.ends_rounds ||
        donor_needs_snapshot(&p->donor) || t->recovery.wants_check)
        return count;
    if (t->rounds.buckets->tensors)
        return pacing_due(&t->pacing, count);
    const size_t turn = (count - 1) / WHOLE_VECTOR_TURNS + 1;
    const size_t due = (pacing_due(&t->pacing, count) + turn - 1) / turn * turn;

    return due < count ? due : count;
}

/* After an abandoned exchange it previews nothing more, so that there is only one such total. */
static size_t plan_preview(struct trainer *t, struct partial_total arrived)
{
    const size_t last = t->rounds.buckets->count - 1;

    if (!arrived.block || arrived.finished == 0 || t->rounds.unsent == 0 ||
        (t->previewed && t->previewed != arrived.block))
        return 0;
    if (!t->previewed)
        t->previewed = block_hold(arrived.block);
    t->rounds.preview = (struct total){arrived.block->bytes + arrived.offset, arrived.codec,
                                       (float)(1 / arrived.weight)};
    return arrived.finished < last ? arrived.finished : last;
}

bool local_plan_turn(struct trainer *t)
{
    const struct participant *p = t->participant;
    const struct rounds *rounds = &t->rounds;
    const bool has_stepped = t->has_stepped;
    struct partial_total arrived = {.block = NULL};

    t->has_stepped = false;
    if (rounds->offered == 0 || !p->has_offer)
        return false;
    if (has_stepped && participant_is_sending_offer(p))
        arrived = exchange_partial_total(&p->exchange);
    if (arrived.block)
        pacing_on_step(&t->pacing, arrived.finished, rounds->taken, rounds->buckets->count);
    struct merge merge = {.takes = buckets_due(t, local_available(t))};
    const bool takes = merge.takes > rounds->taken;

    if (takes || rounds->buckets->tensors)
        merge.previews = plan_preview(t, arrived);
    t->sweep.merge = merge;
    t->sweep.sets = true;
    return takes || merge.previews > rounds->previewed;
}

void local_end_turn(struct trainer *t)
{
    struct participant *p = t->participant;

    if (t->rounds.offered > 0 && !t->must_offer && p->has_offer)
        participant_hand_in(p, t->rounds.taken);
    if (t->rounds.previewed > 0)
        return;
    block_release(t->previewed);
    t->previewed = NULL;
}

enum trainer_result local_ask_for_samples(struct trainer *t, uint64_t now_ns)
{
    /* The first round of a view frees the leases of the members that it has lost. */
    const bool is_urgent = t->progress.free.count > 0 || t->participant->exchanges == 0 ||
                           (t->settings.has_own_data && t->own.size == 0) ||
                           t->participant->view.ends_rounds || t->recovery.alarm != ALARM_NONE;
    const uint64_t due_ns = is_urgent ? 0 : t->offered_ns + t->period_ns;

    if (t->goal != GOAL_PASS || !participant_is_due(t->participant))
        return TRAINER_WAIT;
    if (now_ns >= due_ns)
        task_offer(t, &(struct offer){.contribution.content = CONTENT_DELTA}, now_ns);
    else
        t->deadline_ns = due_ns;
    return TRAINER_WAIT;
}

/* The range of f16 is too small for counts, which may be of any size. */
static float unsent_weight(const struct trainer *t)
{
    const double samples = (double)t->rounds.unsent;
    const double count = t->participant->model.codec == CODEC_F16
                             ? samples
                             : fmax(t->rounds.unsent_count, weight_min * samples);

    return (float)(count / t->progress.settings.batch);
}

/* ---------- sweeps ---------- */

enum trainer_result local_sweep(struct trainer *t, enum sweep_kind kind)
{
    return sweep_begin(&t->sweep, kind, &t->rounds) ? TRAINER_WORK : task_fail_memory(t);
}

enum trainer_result local_start(struct trainer *t)
{
    if (!rounds_open(&t->rounds))
        return task_fail_memory(t);
    t->origin = 0;
    t->may_be_edited = false;
    return local_sweep(t, t->has_agreed ? SWEEP_RESTART : SWEEP_START);
}

static enum codec_kind codec_of_view(const struct trainer *t)
{
    return (enum codec_kind)t->participant->view.codec;
}

/* So many equal members would average out as much noise. */
static double effective_members(const struct elastic_view *view)
{
    double sum = 0, squares = 0;

    for (uint32_t rank = 0; rank < view->size; rank++) {
        sum += view->members[rank].share;
        squares += pow(view->members[rank].share, 2);
    }
    return squares > 0 ? sum * sum / squares : 1;
}

static float damping_of_offer(const struct trainer *t)
{
    const uint32_t size = t->participant->view.size;

    if (t->settings.has_own_data || size < 2 || t->unit == 0 || t->group_len <= t->unit)
        return 0;
    const double own = (double)t->rounds.unsent,
                 others = own * (double)(t->group_len - t->unit) / t->unit;
    const double left =
        progress_left_to_others(&t->progress, t->participant->instance, others, size - 1);

    return (float)((others - left) / (own + others));
}

/* false: no memory. */
static bool plan_offer(struct trainer *t, struct merge *merge, uint64_t available)
{
    const struct participant *p = t->participant;
    const bool equalizes =
        p->model.merge == MERGE_EQUALIZE || (p->model.merge == MERGE_AUTO && p->view.size > 1);
    const double round_ns = fmax((double)t->period_ns, (double)p->wait_ns);

    merge->weight = unsent_weight(t);
    merge->takes = buckets_due(t, available);
    t->rounds.rule.equalizer.strip = 0;
    /* Mode auto takes rounds for harmless, which they are only with equalizing. */
    t->rounds.rule.is_required = p->model.mode == ELASTIC_AUTO;
    t->rounds.rule.damping = equalizes ? damping_of_offer(t) : 0;
    return !equalizes || rounds_plan_rule(&t->rounds, effective_members(&p->view), round_ns);
}

/* While further entries wait, a caller without steps of its own gets only the last result. */
enum trainer_result local_merge(struct trainer *t, struct total total, bool settles,
                                uint64_t now_ns)
{
    const bool is_current = t->applied == t->participant->log.end.position;
    /* The samples of the offer are no longer among its leases. */
    const uint64_t leased = progress_leased(&t->progress, t->participant->instance);
    const uint64_t available = t->settings.has_own_data    ? 1
                               : leased > t->rounds.unsent ? leased - t->rounds.unsent
                                                           : 0;
    const bool offers = is_current && t->rounds.unsent > 0 && settles &&
                        t->rounds.codec == codec_of_view(t) &&
                        local_is_round_over(t, available, now_ns);

    if (settles)
        pacing_on_round(&t->pacing, t->rounds.buckets->count);
    t->sweep.merge = (struct merge){.total = total, .settles = settles};
    t->sweep.sets = is_current || rounds_has_own_steps(&t->rounds);
    const enum trainer_result result = offers && !plan_offer(t, &t->sweep.merge, available)
                                           ? task_fail_memory(t)
                                           : local_sweep(t, SWEEP_MERGE);

    t->has_lost_position |= result == TRAINER_FAILED; /* which already includes the total */
    return result;
}

enum trainer_result local_make_offer(struct trainer *t)
{
    t->sweep.merge = (struct merge){.weight = 0};
    if (!rounds_choose_codec(&t->rounds, codec_of_view(t)) ||
        !plan_offer(t, &t->sweep.merge, local_available(t)))
        return task_fail_memory(t);
    /* Narrow tensors may round otherwise once the offer is pending. */
    t->sweep.sets = t->rounds.rule.equalizer.strip > 0 || t->rounds.rule.damping > 0 ||
                    t->rounds.residual || t->rounds.buckets->has_narrow_tensors;
    return local_sweep(t, SWEEP_MERGE);
}

enum trainer_result local_refresh(struct trainer *t)
{
    t->sweep.merge = (struct merge){.weight = 0};
    t->sweep.sets = true;
    return local_sweep(t, SWEEP_MERGE);
}

/* An offer that a stop has overtaken is still exchanged, though its total changes nothing. */
void local_discard(struct trainer *t)
{
    if (t->participant->has_offer && t->participant->offer.delta)
        participant_hand_in(t->participant, t->rounds.buckets->count);
    rounds_discard(&t->rounds);
    pacing_on_discard(&t->pacing);
    t->must_offer = false;
}

void local_close(struct trainer *t)
{
    rounds_close(&t->rounds);
    sweep_fini(&t->sweep);
    block_release(t->previewed);
    t->previewed = NULL;
    t->has_agreed = t->must_end_rounds = false;
    t->origin = 0;
}
