/* SPDX-License-Identifier: MIT */
/* What the values of a configuration mean.  Calls no other file of this folder. */
#include <cluster/config/config.h>

#include <math.h>
#include <string.h>

int config_choice(const char *choices, const char *word)
{
    int idx = 0;

    for (const char *at = choices; *at != '\0'; idx++) {
        size_t len = strcspn(at, " ");

        if (strlen(word) == len && memcmp(word, at, len) == 0)
            return idx;
        at += len + (at[len] == ' ');
    }
    return -1;
}

struct strategy_settings config_strategy(const struct config_train *train)
{
    const enum strategy_kind kind =
        config_is_federated(train)
            ? STRATEGY_LOCAL
            : (enum strategy_kind)config_choice(CONFIG_STRATEGIES, train->strategy);
    const struct strategy_traits *traits = strategy_traits(kind);

    return (struct strategy_settings){
        .kind = kind,
        .codec = (uint32_t)config_choice(CONFIG_CODECS, train->codec),
        .workers = train->workers,
        .period = traits->tunes_rounds ? 0 : train->sync_every,
        .servers = traits->options & STRATEGY_TAKES_SERVERS ? train->servers : 0,
        .staleness = train->staleness,
        .keeps_inner = traits->tunes_rounds || strcmp(train->inner_state, "keep") == 0,
        .overlap = traits->tunes_rounds || train->overlap,
        .nesterov = train->outer_nesterov,
        .topk = train->topk,
        .outer_lr = train->outer_lr};
}

bool config_has_normalized_optimizer(const struct config_train *train)
{
    return config_choice("adam adamw rmsprop", train->optimizer) >= 0;
}

double config_round_steps_max(const struct config_train *train)
{
    /* The rates of a round's steps together, at most. */
    const double normalized_max = 0.04, sgd_max = 1;
    const double momentum = strcmp(train->optimizer, "sgd") == 0 ? 0 : train->momentum;
    const double rates =
        config_has_normalized_optimizer(train) ? normalized_max : sgd_max * (1 - momentum);

    return fmax(round(rates / train->lr), 1);
}

bool config_is_federated(const struct config_train *train)
{
    return strcmp(train->strategy, "federated") == 0;
}

uint32_t config_secure_threshold(const struct config *config)
{
    if (strcmp(config->train.federated.aggregation, "secure") != 0)
        return 0;
    return config->cluster.min_nodes > 2 ? config->cluster.min_nodes : 2;
}

const char *config_samples(const struct config_files *files)
{
    return files->table[0] ? files->table : files->folder[0] ? files->folder : files->images;
}

const char *config_answers(const struct config_files *files)
{
    return files->targets[0] ? files->targets : files->labels;
}

const char *config_columns(const struct config_files *files)
{
    return files->target[0] ? files->target : files->label;
}

bool config_has_targets(const struct config_files *files)
{
    return files->targets[0] || files->target[0];
}

bool config_is_robust(const struct config_encoding *encoding)
{
    return strcmp(encoding->kind, "robust") == 0;
}

void config_take_open(struct config *config, const struct config *stored)
{
    struct config_data *data = &config->data;

    if (config->open.standardize)
        data->standardize = stored->data.standardize;
    if (config->open.encoding)
        memcpy(data->encoding.kind, stored->data.encoding.kind, sizeof data->encoding.kind);
    if (config->open.levels) {
        data->image.black = stored->data.image.black;
        data->image.white = stored->data.image.white;
    }
    if (config->open.background)
        memcpy(data->image.background, stored->data.image.background,
               sizeof data->image.background);
    if (config->open.drop_last)
        config->train.drop_last = stored->train.drop_last;
    const struct config_open left_to_sites =
        config_is_federated(&stored->train) ? stored->open : (struct config_open){0};

    config->open =
        (struct config_open){.standardize = config->open.standardize && left_to_sites.standardize,
                             .drop_last = config->open.drop_last && left_to_sites.drop_last,
                             .warmup = config->open.warmup,
                             .workers = config->open.workers,
                             .topk = config->open.topk};
}
