/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/refresh.h>

#include <math.h>

bool refresh_is_running(const struct group_member *who)
{
    return who->role == ROLE_STANDBY && who->transfer != 0;
}

bool refresh_is_wanted(const struct roles_config *config, const struct group_member *who)
{
    const struct elastic_report *report = &who->report;

    if (who->role != ROLE_STANDBY || !report->is_home || report->is_leaving ||
        !history_is_longer(config->leader->report.history, report->history))
        return false;
    if (refresh_is_running(who))
        return history_is_longer(who->refreshed, report->history);
    if (main_role_is_due(config->table, who, config->now_ns))
        return true;
    /* The group pauses for two views, and while a donor writes the snapshot. */
    const double affordable_ns = fmax(1e9 * config->policy->refresh_min_s,
                                      roles_snapshot_ns(config) / config->policy->lost_time_part);
    const double interval_ns = fmax((double)report->refresh_ns, affordable_ns);

    return (double)(config->now_ns - who->refreshed_ns) >= interval_ns;
}

void refresh_note_state(struct group_member *who, struct history history, uint64_t now_ns)
{
    who->refreshed = history;
    who->refreshed_ns = now_ns;
}
