/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/tally.h>

#include <math.h>

static uint64_t increase(uint64_t before, uint64_t now)
{
    return now > before ? now - before : 0;
}

void tally_begin(struct tally *tally, const struct elastic_report *leader, uint64_t now_ns)
{
    tally->begun_ns = now_ns;
    tally->first_step = leader->totals.steps;
    tally->first_samples = leader->history.samples;
    for (uint32_t i = 0; i < tally->count; i++)
        tally->entries[i].first_step = tally->entries[i].last_step = tally->first_step;
}

static struct tally_entry *unused_entry(struct tally *tally)
{
    struct tally_entry *least = NULL;

    if (tally->count < TALLY_ENTRIES_MAX)
        return &tally->entries[tally->count++];
    for (struct tally_entry *at = tally->entries; at < tally->entries + tally->count; at++)
        if (at->state != TALLY_PRESENT && (!least || at->work.samples < least->work.samples))
            least = at;
    assert(least);
    return least;
}

static void add_work(struct tally_entry *entry, const struct group_member *who,
                     const struct plan *running, const struct share *share)
{
    const struct elastic_report *report = &who->report;
    const uint64_t samples = increase(entry->reported.samples, report->work.samples);
    const uint64_t exchanges = increase(entry->reported.exchanges, report->work.exchanges);
    const bool has_rounds = running->is_local && share && share->count > 0;
    const bool is_shared = running->size > 1 && !running->is_local;
    /* A division by cost gives a slow member the cheap samples, so their number would mislead. */
    const double share_cost = (double)entry->times.task_cost / ELASTIC_MEAN_COST;

    entry->mean_samples +=
        is_shared && share_cost > 0 ? (double)exchanges * share_cost : (double)samples;
    entry->work.samples += samples;
    entry->work.exchanges += exchanges;
    entry->steps += has_rounds ? (double)samples / share->count : (double)exchanges;
    entry->work.compute_ns += increase(entry->reported.compute_ns, report->work.compute_ns);
    entry->work.held_ns += increase(entry->reported.held_ns, report->work.held_ns);
    if (is_shared)
        entry->work.held_ns += exchanges * report->times.overhead_ns;
    entry->reported = report->work;
}

void tally_on_report(struct tally *tally, const struct group_member *who,
                     const struct plan *running, const struct share *share, uint64_t step)
{
    const struct elastic_report *report = &who->report;
    struct tally_entry *entry = tally_find(tally, who);

    if (!entry) {
        entry = unused_entry(tally);
        *entry = (struct tally_entry){.instance = who->member->instance,
                                      .is_home = report->is_home,
                                      .first_step = step,
                                      .first_ns = who->reported_ns,
                                      .reported = report->work};
        memcpy(entry->name, who->member->name, sizeof entry->name);
    }
    add_work(entry, who, running, share);
    if (report->times.sample_ns > 0)
        entry->times = report->times;
    entry->state = report->is_leaving ? TALLY_LEFT : TALLY_PRESENT;
    entry->last_step = step;
    entry->last_ns = who->reported_ns;
    if (who->role == ROLE_STANDBY)
        memcpy(entry->standby, who->standby_reason, sizeof entry->standby);
    else if (who->role == ROLE_ACTIVE && report->exchanges > 0)
        entry->standby[0] = '\0';
}

void tally_on_departure(struct tally *tally, const struct group_member *who, enum tally_state state,
                        uint64_t step)
{
    struct tally_entry *entry = tally_find(tally, who);

    if (!entry || entry->state != TALLY_PRESENT)
        return;
    entry->state = state;
    entry->last_step = step;
}

struct tally_entry *tally_find(struct tally *tally, const struct group_member *who)
{
    for (uint32_t i = 0; i < tally->count; i++)
        if (tally->entries[i].instance == who->member->instance)
            return &tally->entries[i];
    return NULL;
}

static uint32_t choose_baseline(const struct tally *tally)
{
    uint32_t best = 0;

    for (uint32_t i = 1; i < tally->count; i++) {
        const struct tally_entry *own = &tally->entries[i], *other = &tally->entries[best];

        if (own->is_home != other->is_home ? own->is_home : own->work.samples > other->work.samples)
            best = i;
    }
    return best;
}

/* What one more sample adds to a step of this member. */
static double further_sample_ns(const struct tally_entry *entry,
                                const struct elastic_totals *totals, double prefix_samples)
{
    double fitted_ns = (double)entry->times.sample_ns;

    if (totals->micro_batch < totals->batch) /* more samples need more micro-batches */
        fitted_ns += (double)entry->times.leaf_ns / totals->micro_batch;
    /* A member whose shares were all alike cannot tell their fixed cost from that of the samples.
     */
    const double computed = entry->mean_samples + entry->steps * prefix_samples;

    return computed > 0 ? fmin(fitted_ns, (double)entry->work.compute_ns / computed) : fitted_ns;
}

static double alone_ns(const struct tally *tally, const struct elastic_totals *totals,
                       double prefix_samples)
{
    const struct tally_entry *own = &tally->entries[tally->baseline];

    if (own->times.sample_ns == 0 || totals->micro_batch == 0 || totals->has_own_data)
        return (double)NAN;
    const uint64_t busy_ns = increase(own->work.held_ns, own->last_ns - own->first_ns);
    const double missed_steps =
        fmax((double)(tally->last_step - tally->first_step) - own->steps, 0);
    const uint64_t pass_ns = totals->micro_batch < totals->batch ? 0 : own->times.leaf_ns;
    const double other_samples = fmax((double)tally->samples - own->mean_samples, 0);

    return (double)busy_ns + missed_steps * (double)(pass_ns + own->times.apply_ns) +
           other_samples * further_sample_ns(own, totals, prefix_samples);
}

static bool has_had_company(const struct tally *tally)
{
    const struct tally_entry *end = tally->entries + tally->count;

    for (const struct tally_entry *a = tally->entries; a < end; a++)
        for (const struct tally_entry *b = a + 1; b < end; b++)
            if (a->first_ns <= b->last_ns && b->first_ns <= a->last_ns)
                return true;
    return false;
}

bool tally_close(struct tally *tally, const struct elastic_totals *totals, double prefix_samples,
                 uint64_t now_ns)
{
    tally->last_step = totals->steps;
    tally->samples = increase(tally->first_samples, totals->samples);
    if (tally->begun_ns == 0 || tally->samples == 0 || tally->last_step <= tally->first_step ||
        !has_had_company(tally))
        return false;
    for (uint32_t i = 0; i < tally->count; i++)
        if (tally->entries[i].state == TALLY_PRESENT)
            tally->entries[i].last_step = tally->last_step;
    tally->baseline = choose_baseline(tally);
    tally->gathering_ns =
        (double)increase(tally->entries[tally->baseline].first_ns, tally->begun_ns);
    tally->taken_ns = tally->gathering_ns + (double)(now_ns - tally->begun_ns);
    tally->alone_ns = alone_ns(tally, totals, prefix_samples);
    return true;
}
