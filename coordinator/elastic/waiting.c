/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/waiting.h>

/* The pass that its caller is in or, between two, the next one. */
static uint32_t caller_pass(const struct elastic_report *report)
{
    return report->totals.passes - report->totals.is_in_pass;
}

/* The same, once the caller has applied the exchange that it may be behind. */
static uint32_t history_pass(const struct elastic_report *report)
{
    const bool lags = report->totals.applied < report->history.position;

    return caller_pass(report) + (lags && report->may_end_pass);
}

/* On standby, its report is exact from then on. */
static bool has_come_to_rest(const struct group_member *who)
{
    return who->transfer == 0 && who->report.installed >= who->standby_view &&
           who->report.totals.applied >= who->report.history.position;
}

void waiting_update(struct group_member *who, enum role next, const struct group_member *leader)
{
    const struct elastic_report *report = &who->report;
    const bool is_up_to_date = caller_pass(report) >= caller_pass(&leader->report);

    if (who->role != ROLE_STANDBY || has_come_to_rest(who) || next == ROLE_ACTIVE)
        who->waits_in.count = 0;
    if (group_member_is_done(who) || (next == ROLE_ACTIVE && is_up_to_date)) {
        who->waits_in.count = 0;
        return;
    }
    elastic_passes_add(&who->waits_in, caller_pass(report));
    elastic_passes_add(&who->waits_in, history_pass(report));
    /* It may have come as far as the group since its latest report. */
    if (next == ROLE_STANDBY && (who->role != ROLE_STANDBY || who->transfer != 0))
        elastic_passes_add(&who->waits_in, history_pass(&leader->report));
}

struct elastic_passes waiting_passes(struct group_table *table, const struct group_member *leader)
{
    struct elastic_passes passes = {.count = 0};

    for (struct group_member *at = table->all; at < table->all + ELASTIC_MEMBERS_MAX; at++) {
        if (!at->member || !at->report.ends_passes)
            continue;
        if (!at->has_report && at->cut_off_ns != 0 && at->waits_in.count == 0)
            elastic_passes_add(&at->waits_in, history_pass(&leader->report));
        for (uint32_t i = 0; i < at->waits_in.count; i++)
            elastic_passes_add(&passes, at->waits_in.list[i]);
    }
    return passes;
}

bool waiting_is_served_by(const struct group_member *who, const struct group_member *donor)
{
    return elastic_passes_include(&donor->report.kept_ends, caller_pass(&who->report));
}
