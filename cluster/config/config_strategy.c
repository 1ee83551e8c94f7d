/* SPDX-License-Identifier: MIT */
/* The keys that belong to train.strategy, and which of them go together. */
#include <cluster/config/config_reading.h>

#include <inttypes.h>

struct strategy_settings config_strategy(const struct config_train *train)
{
    const enum strategy_kind kind =
        config_is_federated(train)
            ? STRATEGY_LOCAL
            : (enum strategy_kind)config_choice(CONFIG_STRATEGIES, train->strategy);
    const bool is_auto = kind == STRATEGY_AUTO;

    return (struct strategy_settings){
        .kind = kind,
        .codec = (uint32_t)config_choice(CONFIG_CODECS, train->codec),
        .workers = train->workers,
        .period = is_auto ? 0 : train->sync_every,
        .servers = kind > STRATEGY_LOCAL && !is_auto ? train->servers : 0,
        .staleness = train->staleness,
        .keeps_inner = is_auto || strcmp(train->inner_state, "keep") == 0,
        .overlap = is_auto || train->overlap,
        .nesterov = train->outer_nesterov,
        .topk = train->topk,
        .outer_lr = train->outer_lr};
}

static int check_rounds(const struct config_reading *r)
{
    const struct config_train *train = &r->config->train;

    if (train->outer_nesterov && train->outer_momentum <= 0)
        return config_fail(
            r, "train.outer.nesterov",
            "has no effect without momentum (allowed: with train.outer.momentum above 0)");
    if (train->workers > train->batch) {
        return config_fail(r, "train.workers",
                           "%" PRIu32 " workers cannot share a batch of %" PRIu32
                           " (allowed: at most train.batch)",
                           train->workers, train->batch);
    }
    if ((uint64_t)train->sync_every * train->batch > UINT32_MAX) {
        return config_fail(r, "train.sync_every",
                           "a round of %" PRIu32 " batches of %" PRIu32
                           " (allowed: fewer than 2^32 samples)",
                           train->sync_every, train->batch);
    }
    return 0;
}

/* Everything but plain all-reduce. */
static int check_workers(const struct config_reading *r, const struct strategy_settings *settings)
{
    const struct config_train *train = &r->config->train;
    const char *cause = settings->kind > STRATEGY_LOCAL ? "this train.strategy"
                        : settings->codec != CODEC_F32  ? "train.codec"
                        : settings->overlap             ? "train.overlap"
                        : settings->keeps_inner         ? "train.inner_state keep"
                                                        : "automatic settings";

    if (strcmp(train->reduce, "auto") != 0)
        return config_fail(r, "train.reduce", "%s cannot be combined with %s (allowed: auto)",
                           train->reduce, cause);
    if (train->workers > STRATEGY_SERVED_MAX)
        return config_fail(r, "train.workers", "is %" PRIu32 " (allowed: at most %d with %s)",
                           train->workers, STRATEGY_SERVED_MAX, cause);
    if (train->workers > 0 && settings->servers > train->workers) {
        return config_fail(r, "train.servers",
                           "is %" PRIu32
                           ", but every server also runs a worker (allowed: at most train.workers)",
                           train->servers);
    }
    if (strategy_is_adaptive(settings) && settings->period > STRATEGY_PERIOD_MAX) {
        return config_fail(r, "train.sync_every",
                           "is %" PRIu32
                           " (allowed: at most %d when train.codec or train.workers is auto)",
                           settings->period, STRATEGY_PERIOD_MAX);
    }
    return 0;
}

int config_check_strategy(const struct config_reading *r, bool has_workers)
{
    struct config_train *train = &r->config->train;
    struct strategy_settings settings = config_strategy(train);
    const bool shares_batch = settings.kind == STRATEGY_LOCAL ||
                              (settings.kind == STRATEGY_SYNC && settings.codec != CODEC_F32);

    if (config_is_federated(train)) {
        train->workers = train->sync_every = 1;
        return check_rounds(r) ? -1 : config_check_federated(r);
    }
    if (settings.kind != STRATEGY_LOCAL)
        train->sync_every = 1;
    if (!has_workers && (!shares_batch || settings.codec == STRATEGY_CODEC_AUTO))
        train->workers = 0;
    if (!has_workers && train->workers > train->batch)
        train->workers = train->batch;
    if (shares_batch && check_rounds(r))
        return -1;
    settings = config_strategy(train);
    return strategy_is_plain(&settings) ? 0 : check_workers(r, &settings);
}
