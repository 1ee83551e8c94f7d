/* SPDX-License-Identifier: MIT */
#include <node/node.h>

int node_open(struct worker **out, const struct node_config *config)
{
    static const struct worker_program program = {
        .config_len = sizeof *config, .select = node_job_select, .before_job = nn_thread_init};

    return worker_open(out, &config->worker, &program);
}

const struct node_job_type *node_job_select(const struct worker_config *config, uint64_t purpose,
                                            const char **objection)
{
    const bool has_offers = node_config_of(config)->offers;

    if (purpose == PURPOSE_FEDERATED) {
        *objection = "the run is federated, but the node offers no data (--offer)";
        return has_offers ? &federated_job_type : NULL;
    }
    *objection = "the members of this run bring their own model; start yours with GRADWIRE_JOIN";
    if (purpose == PURPOSE_GROUP)
        return NULL;
    /* Other jobs name files for the node to open. */
    *objection = "the node has private data (--offer) and joins only federated runs";
    if (has_offers)
        return NULL;
    return purpose == PURPOSE_PRODUCT ? &matrix_job_type : &training_job_type;
}
