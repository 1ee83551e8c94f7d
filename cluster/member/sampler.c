/* SPDX-License-Identifier: MIT */
#include <cluster/member/sampler.h>

#include <cluster/member/reporter.h>
#include <cluster/member/worker.h>

void sampler_on_turn(void *worker, uint64_t now_ns)
{
    struct reporter *reporter = worker_due_reporter(worker, now_ns);

    if (!reporter)
        return;
    usage_read(&reporter->usage, "");
    reporter->has_sample = true;
}
