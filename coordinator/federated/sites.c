/* SPDX-License-Identifier: MIT */
#include <coordinator/federated/sites.h>

#include <nn/nn.h>

#include <math.h>
#include <stdlib.h>

static const uint64_t settle_ns = 2000000000;

static int compare_names(const void *left, const void *right)
{
    const struct member *a = *(struct member *const *)left, *b = *(struct member *const *)right;
    const int order = strcmp(a->name, b->name);

    return order != 0 ? order : (a->id > b->id) - (a->id < b->id);
}

uint32_t sites_choose(struct sites *sites, const struct cohort_rule *rule,
                      struct member *cohort[MEMBERS_MAX])
{
    struct members *members = sites->members;
    uint32_t idle = 0, chosen = 0;

    for (uint32_t i = 0; i < members->end; i++) {
        const struct site_entry *entry = &sites->entries[i];

        if (member_is_able(&members->all[i]) && !entry->is_cancelling &&
            (entry->has_test || !rule->needs_test))
            cohort[idle++] = &members->all[i];
    }
    qsort(cohort, idle, sizeof(struct member *), compare_names);
    const uint32_t wanted =
        (uint32_t)fmin(fmax(round(rule->fraction * idle), rule->min), rule->max);

    /* Selection sampling: Knuth, The Art of Computer Programming, 3.4.2, algorithm S. */
    for (uint32_t i = 0; i < idle; i++) {
        const uint64_t key[] = {rule->seed, rule->draw, i};

        if (nn_hash64(key, sizeof key) % (idle - i) < wanted - chosen)
            cohort[chosen++] = cohort[i];
    }
    return chosen;
}

void sites_cancel(struct sites *sites, const struct member *member)
{
    sites->entries[member->idx].is_cancelling = true;
    sites->entries[member->idx].cancelled_ns = sites->members->now;
    member_send(sites->members, member, (struct message){.kind = MSG_FED_CANCEL});
}

static bool is_cancelling(const struct sites *sites, uint32_t idx)
{
    return member_is_able(&sites->members->all[idx]) && sites->entries[idx].is_cancelling;
}

bool sites_are_settling(const struct sites *sites)
{
    for (uint32_t i = 0; i < sites->members->end; i++)
        if (is_cancelling(sites, i) &&
            sites->members->now - sites->entries[i].cancelled_ns < settle_ns)
            return true;
    return false;
}

void sites_drop_stuck(struct sites *sites)
{
    struct members *members = sites->members;
    const uint64_t stuck_ns = members->config.stuck_ns;

    for (uint32_t i = 0; stuck_ns > 0 && i < members->end; i++)
        if (is_cancelling(sites, i) && members->now - sites->entries[i].cancelled_ns >= stuck_ns)
            member_drop(members, &members->all[i], MEMBER_STUCK);
}
