/* SPDX-License-Identifier: MIT */
/* Sets up the imitated machine before main, for a program that does not know that it runs on one.
 * tools/bench/cores/run sets the variables. */
#include <tools/bench/cores/imitated_machine.h>

#include <stdlib.h>

static double number_of(const char *variable, double otherwise)
{
    const char *text = getenv(variable);

    return text ? strtod(text, NULL) : otherwise;
}

__attribute__((constructor)) static void set_up(void)
{
    struct imitated_machine machine = imitated_machine_with_costs(number_of("IMITATED_COSTS", 1));

    machine.slow_speed = number_of("IMITATED_SLOW_SPEED", 0);
    machine.free_cores = (uint32_t)number_of("IMITATED_FREE_CORES", 0);
    machine.quota_cpus = number_of("IMITATED_QUOTA_CPUS", 0);
    machine.charges_real_time = true;
    imitated_machine_reset(&machine);
}
