/* SPDX-License-Identifier: MIT */
#include <coordinator/run/cards.h>

#include <cluster/util/numbers.h>
#include <coordinator/launch/standalone.h>
#include <nn/internal/device.h>

/* One card finishes a shorter job before nodes on further cards have started. */
static const double long_job_flops = 2e13;

static double flops_left(const struct session *session)
{
    const struct schedule *schedule = &session->setup.schedule;
    const double share_left = 1 - (double)session->start.step / (double)schedule_steps(schedule);

    return share_left * schedule->epochs * (double)schedule->samples *
           (double)nn_model_flops(session->setup.model);
}

static bool wants_all_cards(const struct session *session)
{
    const struct device_choice device = session->args->device;

    if (!session->args->may_use_all_cards)
        return false;
    if (device.kind == DEVICE_AUTO)
        return flops_left(session) > long_job_flops;
    return device.kind == DEVICE_GPU && !device.has_idx;
}

uint32_t cards_count_nodes(const struct session *session)
{
    struct nn_error error;
    uint32_t nodes = 0;

    if (!wants_all_cards(session) || nn_device_count(NN_DEVICE_CUDA, &nodes, &error) < 0)
        return 0;
    nodes = min32(nodes, STANDALONE_MAX);
    while (nodes > 1 && !session_has_memory_for(session, nodes))
        nodes--;
    return nodes > 1 ? nodes : 0;
}
