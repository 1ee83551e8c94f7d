/* SPDX-License-Identifier: MIT */
#include <node/job.h>

const struct node_job_type *node_job_select(const struct worker_config *config, uint64_t purpose,
                                            const char **objection)
{
    if (purpose == PURPOSE_FEDERATED) {
        *objection = "the run is federated, but the node offers no data (--offer)";
        return config->offers ? &federated_job_type : NULL;
    }
    /* Other jobs name files for the node to open. */
    *objection = "the node has private data (--offer) and joins only federated runs";
    if (config->offers)
        return NULL;
    return purpose == PURPOSE_PRODUCT ? &matrix_job_type : &training_job_type;
}
