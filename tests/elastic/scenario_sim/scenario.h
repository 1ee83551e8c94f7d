/* SPDX-License-Identifier: MIT */
#ifndef TESTS_ELASTIC_SCENARIO_SIM_SCENARIO_H
#define TESTS_ELASTIC_SCENARIO_SIM_SCENARIO_H

/* Machines, a job, events and expectations, and the parser of their text.  ../scenarios/README.md
 * describes the format.  A set of machines has a bit for each index. */

#include <cluster/proto/elastic.h>
#include <rdt/link.h>

enum {
    SCENARIO_MACHINES_MAX = 16,
    SCENARIO_EVENTS_MAX = 16,
    SCENARIO_EXPECTATIONS_MAX = 16,
    SCENARIO_SAMPLES_MAX = 1 << 24,
    SCENARIO_NAME_MAX = 48, /* with the NUL, as is the next */
    SCENARIO_WHY_MAX = 512
};

struct scenario_machine {
    char name[SCENARIO_NAME_MAX]; /* shared by the machines of one line */
    uint64_t sample_ns, pass_ns, optimizer_ns, first_pass_ns, start_ns, checkpoint_ns;
    double noise;
    bool is_home;
    struct rdt_link_config link;
};

struct scenario_job {
    uint32_t parameters, batch, micro_batch, pass_samples;
    uint32_t steps, loops;           /* the steps of the whole run are a multiple of its loops */
    double cost_spread;              /* 0: the samples have no costs */
    uint32_t optimizer, mode, codec; /* as in struct elastic_model */
    bool is_planned, is_fine_tuning, overlaps, has_own_data, has_no_matrices, has_batch_norm,
        use_all;
};

struct scenario_event {
    enum scenario_change {
        SET_LINK,
        SET_MEDIUM,
        SET_SPEED,
        PAUSE_SCRIPT,
        DELAY_SAMPLE,
        CUT_LINK,
        KILL_PROCESS,
        RESTART_PROCESS
    } change;
    uint32_t machines;
    bool counts_steps; /* the next two are steps of the run, and otherwise nanoseconds */
    uint64_t first, period;
    uint32_t times;
    struct rdt_link_config link;
    double speed;
    uint64_t duration_ns;
};

struct expectation {
    enum subject {
        EXPECT_MODE,
        EXPECT_CODEC,
        EXPECT_OVERLAP,
        EXPECT_WORKS,
        EXPECT_STANDS_BY,
        /* The rest have a range, and no `never`. */
        EXPECT_MEMBERS,
        EXPECT_BATCH,
        EXPECT_VIEWS,
        EXPECT_TRANSFERS,
        EXPECT_ROUND_STEPS,
        EXPECT_PAUSE,
        EXPECT_SPEED_UP
    } subject;
    bool is_never;
    uint32_t value; /* a mode, a codec, a truth value or a set of machines */
    struct bounds {
        double least, most;
    } range;
    char text[2 * SCENARIO_NAME_MAX];
};

struct scenario {
    char name[SCENARIO_NAME_MAX];
    uint64_t hash; /* of the words that determine its runs */
    bool is_long, is_whole, has_medium;
    struct scenario_job job;
    struct rdt_link_config medium;
    double ratio_max;
    uint32_t machines_count, events_count, expectations_count;
    struct scenario_machine machines[SCENARIO_MACHINES_MAX];
    struct scenario_event events[SCENARIO_EVENTS_MAX];
    struct expectation expectations[SCENARIO_EXPECTATIONS_MAX];
};

struct scenarios {
    struct scenario *all; /* (cap), borrowed */
    size_t count, cap;
};

/* Appends the scenarios of a file's text.  On failure it appends none, and `why` has one line that
 * begins with the file and the line. */
bool scenarios_parse(struct scenarios *list, const char *file, const char *text, size_t len,
                     char why[SCENARIO_WHY_MAX]);

/* Returns NULL if no scenario has this name. */
const struct scenario *scenarios_find(const struct scenarios *list, const char *name);

static inline uint32_t scenario_all_machines(const struct scenario *scenario)
{
    return (1u << scenario->machines_count) - 1;
}

static inline bool machines_have(uint32_t machines, uint32_t idx)
{
    return (machines >> idx & 1) != 0;
}

/* Returns the mean time of a sample in full micro-batches, with its part of their fixed time. */
static inline double scenario_sample_ns(const struct scenario *scenario, uint32_t idx)
{
    const struct scenario_machine *machine = &scenario->machines[idx];
    const struct scenario_job *job = &scenario->job;
    const uint32_t pass_samples = job->cost_spread > 0 ? job->batch : job->micro_batch;

    return (double)machine->sample_ns + (double)machine->pass_ns / pass_samples;
}

#endif
