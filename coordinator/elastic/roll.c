/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/roll.h>

#include <cluster/util/text.h>

#include <inttypes.h>

enum { QUOTED_MAX = 96 };

struct attendee *roll_find(struct roll *roll, const struct member *member)
{
    for (struct attendee *at = roll->all; at < roll->all + ELASTIC_MEMBERS_MAX; at++)
        if (at->member == member)
            return at;
    return NULL;
}

struct attendee *roll_by_id(struct roll *roll, uint32_t id)
{
    for (struct attendee *at = NULL; (at = roll_next(roll, at));)
        if (at->member->id == id)
            return at;
    return NULL;
}

bool attendee_is_present(const struct attendee *attendee)
{
    return attendee->member && attendee->has_report && member_is_able(attendee->member);
}

struct attendee *roll_next(struct roll *roll, const struct attendee *after)
{
    for (ptrdiff_t i = after ? after - roll->all + 1 : 0; i < ELASTIC_MEMBERS_MAX; i++)
        if (attendee_is_present(&roll->all[i]))
            return &roll->all[i];
    return NULL;
}

uint32_t roll_count(struct roll *roll, enum role role)
{
    uint32_t count = 0;

    for (const struct attendee *at = NULL; (at = roll_next(roll, at));)
        count += at->role == role;
    return count;
}

static uint32_t support(struct roll *roll, const struct attendee *candidate)
{
    char why[BODY_TEXT_MAX];
    uint32_t votes = 0;

    for (const struct attendee *at = NULL; (at = roll_next(roll, at));) {
        const bool has_same_history = history_equal(at->report.history, candidate->report.history);

        if (!model_differs(&at->model, &candidate->model, why))
            votes += 2u * ELASTIC_MEMBERS_MAX + has_same_history + (at->role == ROLE_ACTIVE);
    }
    return votes;
}

struct attendee *roll_leader(struct roll *roll)
{
    const bool is_running = roll_count(roll, ROLE_ACTIVE) > 0;
    struct attendee *best = NULL;

    for (struct attendee *at = NULL; (at = roll_next(roll, at));) {
        const uint64_t position = at->report.history.position;

        if (is_running && at->role == ROLE_FOLLOWER)
            continue;
        if (!best || position > best->report.history.position ||
            (position == best->report.history.position && support(roll, at) > support(roll, best)))
            best = at;
    }
    return best;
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
    if (a[at] != b[at])
        text_format(why, BODY_TEXT_MAX, "it has '%.*s', but the run has '%.*s'",
                    quoted_len(a + line), a + line, quoted_len(b + line), b + line);
    else if (own->count != run->count)
        text_format(why, BODY_TEXT_MAX,
                    "its model has %" PRIu64 " values, but the run's has %" PRIu64, own->count,
                    run->count);
    else if (own->mode != run->mode)
        text_format(why, BODY_TEXT_MAX, "its mode is %s, but the run's is %s",
                    elastic_mode_name(own->mode), elastic_mode_name(run->mode));
    else if (own->codec != run->codec)
        text_format(why, BODY_TEXT_MAX, "its codec is %s, but the run's is %s",
                    codec_text(own->codec), codec_text(run->codec));
    return why[0] != '\0';
}
