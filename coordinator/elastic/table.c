/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/table.h>

#include <cluster/util/text.h>

#include <inttypes.h>

enum { QUOTED_MAX = 96 };

uint32_t table_size(const struct group_table *table)
{
    return ELASTIC_MEMBERS_MAX + table->extra;
}

struct group_member *table_add(struct group_table *table, struct member *member)
{
    struct group_member *who = table_find(table, NULL);

    if (!who && table_size(table) < SPLIT_RANKS_MAX)
        who = &table->all[ELASTIC_MEMBERS_MAX + table->extra++];
    if (who)
        *who = (struct group_member){.member = member};
    return who;
}

bool table_move_forward(struct group_table *table, struct group_member *who)
{
    if (who < table->all + ELASTIC_MEMBERS_MAX)
        return true;
    struct group_member *unused = table_find(table, NULL);

    if (!unused || unused >= table->all + ELASTIC_MEMBERS_MAX)
        return false;
    *unused = *who;
    *who = (struct group_member){.member = NULL};
    return true;
}

struct group_member *table_find(struct group_table *table, const struct member *member)
{
    for (struct group_member *at = table->all; at < table->all + table_size(table); at++)
        if (at->member == member)
            return at;
    return NULL;
}

struct group_member *table_by_id(struct group_table *table, uint32_t id)
{
    for (struct group_member *at = NULL; (at = table_next(table, at));)
        if (at->member->id == id)
            return at;
    return NULL;
}

uint32_t table_index(const struct group_table *table, const struct group_member *who)
{
    return (uint32_t)(who - table->all);
}

bool group_member_is_present(const struct group_member *who)
{
    return who->member && who->has_report && member_is_able(who->member);
}

bool group_member_is_done(const struct group_member *who)
{
    return who->report.is_finished || who->report.is_leaving;
}

bool group_member_is_late(const struct group_member *who)
{
    return who->backoff.miss == MISS_SCRIPT || who->backoff.miss == MISS_LINK;
}

bool group_member_is_willing(const struct group_member *who)
{
    return !who->report.is_stalled && !who->is_behind && who->backoff.miss == MISS_NONE &&
           !group_member_is_done(who);
}

struct group_member *table_next(struct group_table *table, const struct group_member *after)
{
    for (ptrdiff_t i = after ? after - table->all + 1 : 0; i < table_size(table); i++)
        if (group_member_is_present(&table->all[i]))
            return &table->all[i];
    return NULL;
}

uint32_t table_count(struct group_table *table, enum role role)
{
    uint32_t count = 0;

    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        count += at->role == role;
    return count;
}

static bool is_any_measuring(struct group_table *table)
{
    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        if (at->role == ROLE_ACTIVE && at->report.fitness.verdict == FITNESS_PENDING)
            return true;
    return false;
}

bool table_note_fitness(struct group_table *table, const struct group_member *who)
{
    const struct elastic_fitness *own = &who->report.fitness;

    if (own->verdict <= table->fitness.verdict ||
        (own->verdict == FITNESS_PASSED && is_any_measuring(table)))
        return false;
    table->fitness = *own;
    return true;
}

static uint32_t support(struct group_table *table, const struct group_member *candidate)
{
    uint32_t votes = 0;

    for (const struct group_member *at = NULL; (at = table_next(table, at));)
        votes += history_equal(at->report.history, candidate->report.history);
    return votes;
}

/* Between histories of one length.  A new run begins with the home member's weights. */
static bool is_preferred(struct group_table *table, const struct group_member *who,
                         const struct group_member *other, bool is_running)
{
    const bool is_new_run = !is_running && who->report.history.samples == 0;

    if (is_new_run && who->report.is_home != other->report.is_home)
        return who->report.is_home;
    if (who->report.good_rank != other->report.good_rank)
        return who->report.good_rank > other->report.good_rank;
    return support(table, who) > support(table, other);
}

static struct group_member *find_longest(struct group_table *table, bool may_be_late)
{
    const bool is_running = table_count(table, ROLE_ACTIVE) > 0;
    struct group_member *best = NULL;

    for (struct group_member *at = NULL; (at = table_next(table, at));) {
        const bool is_receiving =
            at->role == ROLE_FOLLOWER || (at->role == ROLE_STANDBY && at->transfer != 0);

        if ((is_running && is_receiving) || (!may_be_late && group_member_is_late(at)))
            continue;
        if (!best || history_is_longer(at->report.history, best->report.history) ||
            (!history_is_longer(best->report.history, at->report.history) &&
             is_preferred(table, at, best, is_running)))
            best = at;
    }
    return best;
}

struct group_member *table_leader(struct group_table *table)
{
    struct group_member *longest = find_longest(table, true);

    if (!longest || !group_member_is_late(longest))
        return longest;
    struct group_member *punctual = find_longest(table, false);
    const bool can_repeat =
        punctual && punctual->role == ROLE_ACTIVE && !group_member_is_done(punctual) &&
        longest->report.history.position <= punctual->report.history.position + 1;

    return can_repeat ? punctual : longest;
}

static const char *codec_text(uint32_t codec)
{
    return codec == STRATEGY_CODEC_AUTO ? "auto" : codec_name((enum codec_kind)codec);
}

static int quoted_len(const char *line)
{
    const size_t len = strcspn(line, "\n");

    return len < QUOTED_MAX ? (int)len : QUOTED_MAX;
}

bool model_differs(const struct elastic_model *own, const struct elastic_model *run,
                   char why[BODY_TEXT_MAX])
{
    const char *a = own->description, *b = run->description;
    size_t line = 0, at = 0;

    for (; a[at] && a[at] == b[at]; at++)
        line = a[at] == '\n' ? at + 1 : line;
    why[0] = '\0';
    if ((own->mode == ELASTIC_SPLIT) != (run->mode == ELASTIC_SPLIT)) {
        text_format(why, BODY_TEXT_MAX, "it uses %s, but the run uses %s",
                    own->mode == ELASTIC_SPLIT ? "Split" : "Elastic",
                    run->mode == ELASTIC_SPLIT ? "Split" : "Elastic");
    } else if (a[at] != b[at]) {
        text_format(why, BODY_TEXT_MAX, "it has '%.*s', but the run has '%.*s'",
                    quoted_len(a + line), a + line, quoted_len(b + line), b + line);
    } else if (own->count != run->count) {
        text_format(why, BODY_TEXT_MAX,
                    "its model has %" PRIu64 " values, but the run's has %" PRIu64, own->count,
                    run->count);
    } else if (own->buckets_hash != run->buckets_hash) {
        text_format(why, BODY_TEXT_MAX, "its tensors have other shapes or types than the run's");
    } else if (own->mode != run->mode) {
        text_format(why, BODY_TEXT_MAX, "its mode is %s, but the run's is %s",
                    elastic_mode_name(own->mode), elastic_mode_name(run->mode));
    } else if (own->codec != run->codec) {
        text_format(why, BODY_TEXT_MAX, "its codec is %s, but the run's is %s",
                    codec_text(own->codec), codec_text(run->codec));
    } else if (own->merge != run->merge) {
        text_format(why, BODY_TEXT_MAX, "its merge rule is %s, but the run's is %s",
                    elastic_merge_name(own->merge), elastic_merge_name(run->merge));
    } else if (own->parameters != run->parameters) {
        text_format(why, BODY_TEXT_MAX,
                    "its model has %" PRIu64 " parameters, but the run's has %" PRIu64,
                    own->parameters, run->parameters);
    } else if (own->hands_in_early != run->hands_in_early) {
        text_format(why, BODY_TEXT_MAX, "its hands_in_early is %d, but the run's is %d",
                    own->hands_in_early, run->hands_in_early);
    }
    return why[0] != '\0';
}
