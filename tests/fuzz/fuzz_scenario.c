/* SPDX-License-Identifier: MIT */
/* A file of planner scenarios is either refused with one line, or within the simulator's limits. */
#include "fuzz.h"

#include <tests/elastic/scenario_sim/scenario.h>

#include <assert.h>
#include <string.h>

static void expect_in_range(const struct scenario *scenario)
{
    const struct scenario_job *job = &scenario->job;

    assert(scenario->machines_count >= 1 && scenario->machines_count <= SCENARIO_MACHINES_MAX);
    assert(job->micro_batch >= 1 && job->micro_batch <= job->batch);
    assert(job->loops >= 1 && job->loops <= job->steps);
    assert((uint64_t)job->steps * job->batch <= SCENARIO_SAMPLES_MAX);
    for (uint32_t i = 0; i < scenario->machines_count; i++)
        assert(scenario_sample_ns(scenario, i) > 0);
    for (uint32_t i = 0; i < scenario->events_count; i++) {
        const struct scenario_event *event = &scenario->events[i];

        assert(event->machines != 0 && event->machines <= scenario_all_machines(scenario));
        assert(event->times == 1 || event->period > 0);
        assert(event->speed > 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *bytes, size_t len)
{
    static struct scenario all[3];
    struct scenarios list = {.all = all, .cap = sizeof all / sizeof *all};
    char why[SCENARIO_WHY_MAX] = "";

    if (!scenarios_parse(&list, "file", (const char *)bytes, len, why)) {
        assert(list.count == 0);
        assert(strstr(why, "file:") == why);
        assert(!strchr(why, '\n'));
    }
    for (size_t i = 0; i < list.count; i++) {
        assert(scenarios_find(&list, all[i].name) == &all[i]);
        expect_in_range(&all[i]);
    }
    return 0;
}
