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
    tally->has_rounds = false;
    tally->alone_leaves = 0;
    tally->first_step = tally->counted_step = leader->totals.steps;
    tally->first_samples = tally->counted_samples = leader->history.samples;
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

static void add_work(struct tally_entry *entry, const struct elastic_report *report,
                     const struct plan *running)
{
    const struct elastic_work *before = &entry->reported, *now = &report->work;
    const uint64_t exchanges = increase(before->exchanges, now->exchanges);

    entry->work.samples += increase(before->samples, now->samples);
    entry->work.exchanges += exchanges;
    entry->work.compute_ns += increase(before->compute_ns, now->compute_ns);
    entry->work.held_ns += increase(before->held_ns, now->held_ns);
    entry->work.leaves += increase(before->leaves, now->leaves);
    entry->work.cost += increase(before->cost, now->cost);
    entry->work.steps += increase(before->steps, now->steps);
    /* Alone, it would neither move gradients nor merge weights. */
    if (running->size > 1)
        entry->work.held_ns +=
            exchanges * (running->is_local ? report->times.merge_ns : report->times.overhead_ns);
    entry->reported = *now;
}

/* They are counted as the run goes, because its passes may differ in their micro-batches. */
static void count_alone_leaves(struct tally *tally, const struct elastic_totals *totals)
{
    if (tally->begun_ns == 0 || totals->batch == 0 || totals->steps <= tally->counted_step)
        return;
    const double steps = (double)(totals->steps - tally->counted_step);
    const double batches =
        (double)increase(tally->counted_samples, totals->samples) / totals->batch;
    const uint32_t leaves = elastic_leaves(totals->batch, totals->micro_batch);

    /* An epoch's short step has fewer than a full one, but at least one. */
    tally->alone_leaves += leaves == 1 ? steps : fmax(steps, batches * leaves);
    tally->counted_step = totals->steps;
    tally->counted_samples = totals->samples;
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
    add_work(entry, report, running);
    if (share)
        count_alone_leaves(tally, &report->totals);
    tally->has_rounds |= running->is_local && running->size > 1;
    entry->contact = (struct contact){who->member->peer, who->member->local};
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

static bool were_together(const struct tally_entry *a, const struct tally_entry *b)
{
    return a->first_ns <= b->last_ns && b->first_ns <= a->last_ns;
}

/* Returns for how long other members have computed on this one's machine. */
static double neighbours_ns(const struct tally *tally, const struct tally_entry *own)
{
    double sum_ns = 0;

    for (const struct tally_entry *at = tally->entries; at < tally->entries + tally->count; at++)
        if (at != own && were_together(at, own) &&
            contacts_share_machine(&at->contact, &own->contact))
            sum_ns += (double)at->work.compute_ns;
    return sum_ns;
}

static struct tally_alone estimate_alone(const struct tally *tally,
                                         const struct elastic_totals *totals, double prefix_samples)
{
    const struct tally_entry *own = &tally->entries[tally->baseline];
    const struct tally_baseline baseline = {
        .work = own->work,
        .times = own->times,
        .busy_ns = (double)increase(own->work.held_ns, own->last_ns - own->first_ns),
        .neighbours_ns = neighbours_ns(tally, own)};
    const struct tally_run run = {.steps = (double)(tally->last_step - tally->first_step),
                                  .leaves = tally->alone_leaves,
                                  .samples = (double)tally->samples,
                                  .prefix_samples = prefix_samples,
                                  .taken_ns = tally->taken_ns,
                                  .has_own_data = totals->has_own_data};

    return tally_alone_estimate(&baseline, &run);
}

static bool has_had_company(const struct tally *tally)
{
    const struct tally_entry *end = tally->entries + tally->count;

    for (const struct tally_entry *a = tally->entries; a < end; a++)
        for (const struct tally_entry *b = a + 1; b < end; b++)
            if (were_together(a, b))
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
    count_alone_leaves(tally, totals);
    tally->alone = estimate_alone(tally, totals, prefix_samples);
    return true;
}
