/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/identity.h>

#include <cluster/util/text.h>

#include <inttypes.h>

enum difference { DIFFERS_NOT, DIFFERS_IN_MODEL, DIFFERS_IN_RUN, DIFFERS_IN_DATA };

static bool is_of_other_run(const struct group_member *who, uint64_t run)
{
    return who->report.history.samples > 0 && who->report.run != run;
}

static enum difference compare(const struct run_identity *identity, const struct group_member *who)
{
    const struct elastic_report *report = &who->report;

    if (identity->model != 0 && who->model_hash != identity->model)
        return DIFFERS_IN_MODEL;
    if (is_of_other_run(who, identity->run))
        return DIFFERS_IN_RUN;
    if (identity->passes > 0 && report->totals.passes == identity->passes &&
        report->totals.data != identity->data)
        return DIFFERS_IN_DATA;
    return DIFFERS_NOT;
}

static struct run_identity identity_of(const struct group_member *who, uint64_t group)
{
    struct run_identity identity = {.group = group,
                                    .run =
                                        who->report.history.samples > 0 ? who->report.run : group,
                                    .model = who->model_hash};

    identity_learn(&identity, &who->report.totals);
    return identity;
}

static bool wins_tie(const struct elastic_report *own, const struct elastic_report *other)
{
    return history_is_longer(own->history, other->history) ||
           (own->is_home && !history_is_longer(other->history, own->history));
}

void identity_choose(struct run_identity *identity, struct group_table *table, uint64_t wanted)
{
    const struct group_member *best = NULL;
    uint32_t best_votes = 0;

    for (const struct group_member *at = NULL; (at = table_next(table, at));) {
        const struct run_identity candidate = identity_of(at, identity->group);
        uint32_t votes = 0;

        for (const struct group_member *voter = NULL; (voter = table_next(table, voter));)
            votes += compare(&candidate, voter) == DIFFERS_NOT;
        if (!best || votes > best_votes ||
            (votes == best_votes && wins_tie(&at->report, &best->report))) {
            best = at;
            best_votes = votes;
        }
    }
    assert(best);
    *identity = identity_of(best, identity->group);
    identity->run = wanted != 0 ? wanted : identity->run;
    assert(identity->run != 0);
}

void identity_learn(struct run_identity *identity, const struct elastic_totals *totals)
{
    if (identity->passes > 0 || totals->samples == 0)
        return;
    identity->passes = totals->passes;
    identity->data = totals->data;
}

static void explain_model(const struct run_identity *identity, struct group_table *table,
                          const struct group_member *who, char why[BODY_TEXT_MAX])
{
    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        if (at->model_hash == identity->model && model_differs(&who->model, &at->model, why))
            return;
    text_format(why, BODY_TEXT_MAX,
                "its model or settings differ from those of the unfinished run; for a different "
                "run, give the host or the coordinator a new --out");
}

bool identity_admits_to(uint64_t run, const struct group_member *who, char why[BODY_TEXT_MAX])
{
    if (!is_of_other_run(who, run))
        return true;
    text_format(why, BODY_TEXT_MAX,
                "its checkpoint is from step %" PRIu64 " of run %016" PRIx64
                ", but this is run %016" PRIx64
                "; check the address, or join with a different checkpoint directory",
                who->report.totals.steps, who->report.run, run);
    return false;
}

bool identity_admits(const struct run_identity *identity, struct group_table *table,
                     const struct group_member *who, char why[BODY_TEXT_MAX])
{
    assert(identity->run != 0);
    switch (compare(identity, who)) {
    case DIFFERS_NOT:
        return true;
    case DIFFERS_IN_MODEL:
        explain_model(identity, table, who, why);
        break;
    case DIFFERS_IN_RUN:
        return identity_admits_to(identity->run, who, why);
    case DIFFERS_IN_DATA:
        text_format(why, BODY_TEXT_MAX,
                    "its data set, batch or number of steps in pass %" PRIu64
                    " differs from the run's; for a different run, give the host or the "
                    "coordinator a new --out",
                    identity->passes);
        break;
    }
    return false;
}
