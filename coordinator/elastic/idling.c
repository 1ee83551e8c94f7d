/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/idling.h>

#include <math.h>

/* A view's first exchange includes the wait for its start. */
void idling_on_report(struct group_member *who, const struct elastic_report *before,
                      const struct policy *policy)
{
    const struct elastic_report *report = &who->report;
    const struct elastic_work *counted = &who->idle_counted;
    const bool is_settled = report->installed == before->installed && before->exchanges > 0;

    if (is_settled && report->work.exchanges <= counted->exchanges)
        return;
    if (is_settled && report->work.held_ns >= counted->held_ns) {
        const double steps = (double)(report->work.exchanges - counted->exchanges);
        const double idle_ns = (double)(report->work.held_ns - counted->held_ns) / steps;
        const double earlier_steps =
            who->idle_ns > 0 ? fmin(before->exchanges, policy->lasting_steps) : 0;

        who->idle_ns += (idle_ns - who->idle_ns) * steps / (steps + earlier_steps);
    } else {
        who->idle_ns = 0;
    }
    who->idle_counted = report->work;
}

static bool has_window_ended(const struct idling *idling, const struct roles_config *config,
                             uint64_t step)
{
    const double earlier_steps = (double)(idling->window_step - idling->first_step);
    const double steps_min = fmax(config->policy->lasting_steps, earlier_steps / 2);

    return (double)(step - idling->window_step) >= steps_min &&
           (double)(config->now_ns - idling->window_ns) >= 1e9 * config->policy->lasting_s;
}

void idling_observe(struct idling *idling, const struct roles_config *config, uint64_t step)
{
    const uint32_t size = config->running->size;
    uint64_t held_ns = 0;

    if (config->running->is_local || size < 2)
        return;
    for (uint32_t rank = 0; rank < size; rank++)
        held_ns += roles_ranked(config, rank)->report.work.held_ns / size;
    if (idling->window_ns == 0 || step < idling->window_step || held_ns < idling->window_held_ns) {
        *idling = (struct idling){.first_step = step};
    } else if (step > idling->window_step && has_window_ended(idling, config, step)) {
        const uint64_t idle_ns = (held_ns - idling->window_held_ns) / (step - idling->window_step);

        idling->idle_ns = idle_ns < idling->last_ns ? idle_ns : idling->last_ns;
        idling->last_ns = idle_ns;
    } else {
        return;
    }
    idling->window_step = step;
    idling->window_ns = config->now_ns;
    idling->window_held_ns = held_ns;
}
