/* SPDX-License-Identifier: MIT */
/* The keys that mean something else, or nothing, when the data is on the nodes. */
#include <cluster/config/config_reading.h>
#include <cluster/secagg/secagg.h>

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

int config_check_federated(const struct config_reading *r)
{
    const struct config_train *train = &r->config->train;
    const struct config_data *data = &r->config->data;
    const bool trains = r->needed && strcmp(r->needed, "data.") == 0;
    const uint32_t threshold = config_secure_threshold(r->config);
    const struct {
        bool is_broken;
        const char *key, *problem;
    } rules[] = {
        {strcmp(train->codec, "f32") != 0, "train.codec",
         "federated updates are not compressed (allowed: f32)"},
        {strcmp(train->reduce, "auto") != 0, "train.reduce",
         "federated updates go to the coordinator (allowed: auto)"},
        {data->train_limit > 0, "data.train_limit",
         "a federated node trains on all that it offers (allowed: 0)"},
        {data->validation > 0.5, "data.validation",
         "is too large for federated training (allowed: at most 0.5)"},
        {!train->federated.dataset[0], "train.federated.dataset",
         "is empty (allowed: a name that the nodes give to --offer)"},
        {train->federated.classes[0] && config_samples(&data->train)[0], "train.federated.classes",
         "cannot be combined with the template data.train (allowed: one of the two)"},
        {threshold > SECAGG_CLIENTS_MAX, "cluster.min_nodes",
         "is too large for secure aggregation (allowed: at most 255)"},
        {trains && threshold > 0 && r->config->cluster.nodes < 2, "train.federated.aggregation",
         "secure needs several nodes (allowed: with cluster.nodes or --nodes of at least 2)"},
    };

    for (size_t i = 0; i < sizeof rules / sizeof *rules; i++)
        if (rules[i].is_broken)
            return config_fail(r, rules[i].key, "%s", rules[i].problem);
    return 0;
}
