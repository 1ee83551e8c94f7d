/* SPDX-License-Identifier: MIT */
#include <coordinator/store/run_migration.h>

#include <cluster/util/text.h>
#include <coordinator/store/checkpoint.h>
#include <coordinator/store/checkpoint_migration.h>
#include <coordinator/store/group_migration.h>
#include <coordinator/store/text_file.h>

#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

static uint32_t newest_checkpoint_format(const char *dir)
{
    char name[CHECKPOINT_NAME_MAX], path[PATH_MAX], text[CHECKPOINT_TEXT_MAX];
    uint64_t *steps;
    const long count = checkpoint_list(dir, &steps);
    uint32_t newest = 0;

    for (long i = 0; i < count; i++) {
        checkpoint_name(steps[i], name);
        text_format(path, sizeof path, "%s/%s", dir, name);
        text_file_read(path, "state.json", text, sizeof text);
        const uint32_t format = checkpoint_migration_format(text);

        newest = format > newest ? format : newest;
    }
    free(steps);
    return newest;
}

static bool is_known(uint32_t format, uint32_t own, const char *dir, char *why, size_t cap)
{
    if (format <= own)
        return true;
    text_format(why, cap, "%.400s: " CONFIG_NEWER_FORMAT, dir, format, own);
    return false;
}

bool run_migration_check(const char *dir, char *why, size_t cap)
{
    char path[PATH_MAX];

    text_format(path, sizeof path, "%s/config.json", dir);
    return is_known(config_format_of(path), CONFIG_FORMAT, dir, why, cap) &&
           is_known(newest_checkpoint_format(dir), CONFIG_FORMAT, dir, why, cap) &&
           is_known(group_migration_format_at(dir), GROUP_FORMAT, dir, why, cap);
}

bool run_migration_has_old_federation(const char *dir)
{
    char path[PATH_MAX];

    text_format(path, sizeof path, "%s/config.json", dir);
    return config_format_of(path) <= 4;
}

/* Logged rules.  Servers logged none up to 0.4.0, and rounds none up to 0.5.0. */
enum { LIMITED_RATE_WITHOUT_WARMUP = 2 };

/* NULL: today's code takes such a step as it was taken.  Each deleted rule differs from what
 * remains only for some optimizers. */
static const char *deleted_rule(const struct step_note *note, const struct config_train *train)
{
    const struct mode *mode = &note->mode;
    const char *optimizer = train->optimizer;
    const bool is_adam = config_choice("adam adamw", optimizer) >= 0;
    const bool has_velocity =
        config_choice("momentum nesterov", optimizer) >= 0 && train->momentum > 0;

    if (mode->workers < 2)
        return NULL;
    if (mode->servers > 0 && mode->rule != SERVER_RULE_LOOKAHEAD &&
        (is_adam || has_velocity || note->staleness > 1))
        return "a rule for stale gradients of the releases up to 0.9.0";
    if (mode->servers == 0 && mode->rule == LIMITED_RATE_WITHOUT_WARMUP)
        return "the rule for the rounds after a switch to auto of the releases up to 0.8.0";
    if (mode->rule != 0)
        return NULL;
    if (config_strategy(train).kind == STRATEGY_AUTO &&
        (is_adam || strcmp(optimizer, "rmsprop") == 0))
        return "the rule for the rounds of auto of the releases up to 0.5.0";
    return NULL;
}

bool run_migration_can_replay(const struct replay *replay, const struct config_train *train,
                              const char *dir, char *why, size_t cap)
{
    for (uint64_t step = 0; step < replay->count; step++) {
        const char *rule = deleted_rule(&replay->steps[step].note, train);

        if (!rule)
            continue;
        text_format(why, cap,
                    "--replay: %s/run.jsonl:%" PRIu64
                    ": the step used %s, which no longer exists; replay it with such a release, or "
                    "train without --replay",
                    dir, step + 1, rule);
        return false;
    }
    return true;
}
