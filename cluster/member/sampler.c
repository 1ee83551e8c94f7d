/* SPDX-License-Identifier: MIT */
#include <cluster/member/sampler.h>

#include <cluster/member/reporter.h>
#include <cluster/member/worker.h>
#include <cluster/runtime/interfaces.h>

static void list_addresses(struct peering *peering)
{
    if (peering->bound.port == 0)
        return;
    const struct addresses own = interfaces_list(&peering->bound, NULL);

    peering_set_addresses(peering, &own);
}

void sampler_start(struct worker *worker, struct rdt_addr bound)
{
    worker_peering(worker)->bound = bound;
    list_addresses(worker_peering(worker));
}

void sampler_on_turn(void *worker, uint64_t now_ns)
{
    struct reporter *reporter = worker_due_reporter(worker, now_ns);

    if (!reporter)
        return;
    usage_read(&reporter->usage, "");
    reporter->has_sample = true;
    list_addresses(worker_peering(worker));
}
