/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/decision_log.h>

static void clear_unused_ranks(struct plan *plan)
{
    for (uint32_t rank = plan->size; rank < ELASTIC_MEMBERS_MAX; rank++)
        plan->ranks[rank] = (struct share){.count = 0};
}

void decision_log_trim(struct logged_decision *entry)
{
    clear_unused_ranks(&entry->input.running);
    clear_unused_ranks(&entry->decision.winner);
    clear_unused_ranks(&entry->decision.runner_up);
}

void decision_log_add(struct decision_log *log, struct lifecycle *life,
                      const struct logged_decision *entry)
{
    struct logged_decision *slot = &log->slots[log->count++ % DECISION_LOG_SLOTS];

    *slot = *entry;
    decision_log_trim(slot);
    lifecycle_record(life, (struct record){.kind = RECORD_DECISION, .decision = slot});
}
