/* SPDX-License-Identifier: MIT */
#include <coordinator/federated/sites.h>

#include <cluster/util/text.h>
#include <nn/nn.h>

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

static const uint64_t settle_ns = 2000000000;

static void find_group(const struct sites *sites, struct site_entry *entry)
{
    if (entry->group == 0)
        entry->group = groups_find(&sites->groups, entry->name);
    if (entry->group != 0)
        entry->group_size = federated_group_size(groups_get(&sites->groups, entry->group));
}

const char *sites_admit(struct sites *sites, struct member *member, const struct body_ready *ready)
{
    const struct federated_group own = {ready->group, ready->group_len};
    struct site_entry *entry = &sites->entries[member->idx];

    *entry = (struct site_entry){.member = member,
                                 .group_size = 1,
                                 .samples = ready->samples,
                                 .has_test = ready->has_test,
                                 .weights_step = UINT64_MAX};
    memcpy(entry->name, ready->secure_min > 0 ? ready->site : member->name, sizeof entry->name);
    if (sites->group_min == 0)
        return NULL;
    if (own.len > 0 && (federated_group_size(own) == 0 || !federated_group_has(own, entry->name)))
        return "its group is malformed";
    const int err = own.len > 0 ? groups_add(&sites->groups, own) : 0;

    if (err == NN_ENOMEM)
        return "the coordinator is out of memory";
    if (err < 0)
        return "its data has been summed in a group that overlaps a different group of this run";
    find_group(sites, entry);
    if (entry->group != 0 && entry->group_size < ready->secure_min)
        return "its data has been summed in a group that is smaller than its --require-secure "
               "(default: 3)";
    if (ready->secure_min > sites->group_min)
        sites->group_min = ready->secure_min;
    return NULL;
}

/* ---------- groups ---------- */

/* Able nodes, sorted by name. */
struct site_list {
    struct site_entry *all[MEMBERS_MAX];
    uint32_t count;
};

static int compare_names(const void *left, const void *right)
{
    const struct site_entry *a = *(struct site_entry *const *)left;
    const struct site_entry *b = *(struct site_entry *const *)right;
    const int order = strcmp(a->name, b->name);

    return order != 0 ? order : (a->member->id > b->member->id) - (a->member->id < b->member->id);
}

static void list_able(struct sites *sites, struct site_list *list)
{
    list->count = 0;
    for (uint32_t i = 0; i < sites->members->end; i++)
        if (member_is_able(&sites->members->all[i]))
            list->all[list->count++] = &sites->entries[i];
    qsort(list->all, list->count, sizeof(struct site_entry *), compare_names);
}

static bool share_group(const struct site_entry *a, const struct site_entry *b)
{
    return a == b || (a->group_size > 1 && a->group == b->group);
}

/* The place in the list at which this node's group begins. */
static uint32_t first_of_group(const struct site_list *list, uint32_t idx)
{
    uint32_t first = list->all[idx]->group_size > 1 ? 0 : idx;

    while (!share_group(list->all[first], list->all[idx]))
        first++;
    return first;
}

static bool is_whole(const struct site_list *list, const struct site_entry *entry)
{
    uint32_t present = 0;

    if (entry->group_size == 1)
        return true;
    for (uint32_t i = 0; i < list->count; i++)
        present += share_group(list->all[i], entry);
    return present == entry->group_size;
}

/* Keeps one node of each name. */
static void list_distinct(const struct site_list *able, struct site_list *out)
{
    out->count = 0;
    for (uint32_t i = 0; i < able->count; i++)
        if (i == 0 || strcmp(able->all[i - 1]->name, able->all[i]->name) != 0)
            out->all[out->count++] = able->all[i];
}

/* As many groups as possible, of sizes as equal as possible. */
static bool form_groups(struct sites *sites, const struct site_list *distinct)
{
    struct site_list fresh = {.count = 0};
    char names[FEDERATED_GROUP_MAX];

    for (uint32_t i = 0; i < distinct->count; i++) {
        find_group(sites, distinct->all[i]);
        if (distinct->all[i]->group == 0)
            fresh.all[fresh.count++] = distinct->all[i];
    }
    for (uint32_t left = fresh.count / sites->group_min, at = 0; left > 0; left--) {
        const uint32_t share = (fresh.count - at) / left;
        const uint32_t end = at + (share < SECAGG_CLIENTS_MAX ? share : SECAGG_CLIENTS_MAX);

        for (names[0] = '\0'; at < end; at++)
            text_append(names, sizeof names, "%s%s", names[0] ? " " : "", fresh.all[at]->name);
        if (groups_add(&sites->groups, (struct federated_group){names, strlen(names)}) < 0)
            return false;
    }
    return true;
}

static void count_usable(struct sites *sites, const struct site_list *able,
                         const struct site_list *distinct)
{
    uint32_t smallest = SECAGG_CLIENTS_MAX, largest = 1;

    /* Outside larger groups, a site that runs twice counts twice. */
    for (uint32_t i = 0; i < able->count; i++) {
        find_group(sites, able->all[i]);
        able->all[i]->is_usable = able->all[i]->group != 0 && able->all[i]->group_size == 1;
    }
    for (uint32_t i = 0; i < distinct->count; i++) {
        struct site_entry *entry = distinct->all[i];

        entry->is_usable = entry->group != 0 && is_whole(distinct, entry);
    }
    sites->usable = 0;
    for (uint32_t i = 0; i < able->count; i++) {
        const uint32_t size = able->all[i]->group_size;

        if (!able->all[i]->is_usable)
            continue;
        sites->usable++;
        smallest = size < smallest ? size : smallest;
        largest = size > largest ? size : largest;
    }
    /* If not all fit one sum, count those that fit whichever groups are drawn. */
    if (sites->usable > SECAGG_CLIENTS_MAX)
        sites->usable = (uint32_t)fmax(smallest, SECAGG_CLIENTS_MAX + 1 - largest);
}

static bool is_listed(const struct site_list *list, const char *name)
{
    for (uint32_t i = 0; i < list->count; i++)
        if (strcmp(list->all[i]->name, name) == 0)
            return true;
    return false;
}

static void describe_shortage(const struct sites *sites, const struct site_list *distinct,
                              char out[SITES_SHORTAGE_MAX])
{
    char missing[SITES_SHORTAGE_MAX / 2] = "", name[BODY_NAME_MAX];
    uint32_t fresh = 0;

    for (uint32_t i = 0; i < distinct->count; i++) {
        const struct site_entry *entry = distinct->all[i];

        fresh += entry->group == 0;
        if (entry->group == 0 || entry->is_usable || first_of_group(distinct, i) != i)
            continue;
        struct federated_group rest = groups_get(&sites->groups, entry->group);

        while (federated_group_next(&rest, name))
            if (!is_listed(distinct, name))
                text_append(missing, sizeof missing, " %s", name);
    }
    out[0] = '\0';
    if (fresh > 0)
        text_format(out, SITES_SHORTAGE_MAX, "a new group has %" PRIu32 " of %" PRIu32 " sites",
                    fresh, sites->group_min);
    if (missing[0])
        text_append(out, SITES_SHORTAGE_MAX, "%smissing:%s", out[0] ? "; " : "", missing);
}

bool sites_update(struct sites *sites)
{
    const struct members *members = sites->members;
    struct site_list able, distinct;
    char shortage[SITES_SHORTAGE_MAX];

    if (sites->view == members->view && sites->able == members->able)
        return true;
    sites->view = members->view;
    sites->usable = sites->able = members->able;
    if (sites->group_min == 0)
        return true;
    list_able(sites, &able);
    list_distinct(&able, &distinct);
    const bool has_memory = form_groups(sites, &distinct);

    count_usable(sites, &able, &distinct);
    describe_shortage(sites, &distinct, shortage);
    if (shortage[0] && strcmp(shortage, sites->shortage) != 0) {
        actions_event(members->out, EVENT_WARNING,
                      "left-out=%" PRIu32 " reason=\"secure sums hold only whole groups; %s\"",
                      members->able - sites->usable, shortage);
    }
    text_format(sites->shortage, sizeof sites->shortage, "%s", shortage);
    return has_memory;
}

/* ---------- cohorts ---------- */

static bool is_eligible(const struct sites *sites, const struct cohort_rule *rule,
                        const struct site_entry *entry)
{
    return (entry->is_usable || sites->group_min == 0) && !entry->is_cancelling &&
           (entry->has_test || !rule->needs_test) &&
           !(rule->avoids_late && entry->is_late && entry->group_size > 1);
}

/* The groups in which every node is eligible. */
static void list_idle(struct sites *sites, const struct cohort_rule *rule, struct site_list *idle)
{
    struct site_list eligible = {.count = 0};

    list_able(sites, idle);
    for (uint32_t i = 0; i < idle->count; i++)
        if (is_eligible(sites, rule, idle->all[i]))
            eligible.all[eligible.count++] = idle->all[i];
    idle->count = 0;
    for (uint32_t i = 0; i < eligible.count; i++)
        if (is_whole(&eligible, eligible.all[i]))
            idle->all[idle->count++] = eligible.all[i];
}

uint32_t sites_choose(struct sites *sites, const struct cohort_rule *rule,
                      struct member *cohort[MEMBERS_MAX])
{
    struct site_list idle;
    uint32_t firsts[MEMBERS_MAX], groups = 0, smallest = UINT32_MAX;
    bool is_chosen[MEMBERS_MAX] = {false}; /* at the first node of a group */

    list_idle(sites, rule, &idle);
    if (idle.count == 0)
        return 0;
    for (uint32_t i = 0; i < idle.count; i++) {
        if (first_of_group(&idle, i) == i)
            firsts[groups++] = i;
        smallest = idle.all[i]->group_size < smallest ? idle.all[i]->group_size : smallest;
    }
    const double nodes = fmin(round(rule->fraction * idle.count), rule->max);
    uint32_t wanted =
        (uint32_t)fmax(round(nodes * groups / idle.count), ceil((double)rule->min / smallest));
    uint32_t count = 0;

    /* Selection sampling: Knuth, The Art of Computer Programming, 3.4.2, algorithm S. */
    for (uint32_t i = 0, capacity = rule->max; i < groups; i++) {
        const uint64_t key[] = {rule->seed, rule->draw, i};
        const uint32_t size = idle.all[firsts[i]]->group_size;

        if (nn_hash64(key, sizeof key) % (groups - i) >= wanted || size > capacity)
            continue;
        is_chosen[firsts[i]] = true;
        capacity -= size;
        wanted--;
    }
    for (uint32_t i = 0; i < idle.count; i++)
        if (is_chosen[first_of_group(&idle, i)])
            cohort[count++] = idle.all[i]->member;
    return count;
}

void sites_label(const struct sites *sites, struct member *const *cohort, uint32_t count,
                 uint8_t labels[SECAGG_CLIENTS_MAX])
{
    assert(count <= SECAGG_CLIENTS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const struct site_entry *entry = &sites->entries[cohort[i]->idx];

        labels[i] = 0;
        while (!share_group(&sites->entries[cohort[labels[i]]->idx], entry))
            labels[i]++;
    }
}

bool sites_align_corrections(struct sites *sites, struct member *const *cohort, uint32_t count)
{
    bool are_corrected = true;

    for (uint32_t i = 0; i < count; i++) {
        struct site_entry *entry = &sites->entries[cohort[i]->idx];

        for (uint32_t k = 0; k < count; k++) {
            const struct site_entry *other = &sites->entries[cohort[k]->idx];

            if (share_group(entry, other) && other->correction != entry->correction)
                entry->correction = 0;
        }
        are_corrected = are_corrected && entry->correction != 0;
    }
    return are_corrected;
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
