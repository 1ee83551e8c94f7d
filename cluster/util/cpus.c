/* SPDX-License-Identifier: MIT */
#include <cluster/util/cpus.h>

#include <cluster/util/budget.h>

uint32_t cpus_available(void)
{
    const struct machine_limits machine = machine_here();

    return budget_for(&machine, &(struct demand){.threads = 0}).cpus;
}
