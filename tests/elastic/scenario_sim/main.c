/* SPDX-License-Identifier: MIT */
/* sim_scenarios compares the default plan of an elastic group with the best fixed one, and checks
 * that each threshold of the planner is needed.  See ../scenarios/README.md. */
#include "cache.h"
#include "verdict.h"

#include <cluster/util/options.h>
#include <cluster/util/text.h>

#include <err.h>
#include <fnmatch.h>
#include <glob.h>
#include <malloc.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/times.h>
#include <unistd.h>

enum { SCENARIOS_MAX = 512, FILE_LEN_MAX = 1 << 20, BAD_USAGE = 2, KEPT_HEAP_LEN = 32 << 20 };

static const char usage[] =
    "usage: sim_scenarios [OPTION...] [SCENARIO...]\n"
    "       sim_scenarios [OPTION...] --thresholds [THRESHOLD...]\n"
    "       sim_scenarios [OPTION...] --find THRESHOLD...\n"
    "Names may be shell patterns.\n"
    "  --thresholds      check that a quarter and four times each fail their scenario\n"
    "  --find            list the scenarios that a quarter or four times fails\n"
    "  --long            take the scenarios marked long instead of the others\n"
    "  --files PATTERN   read these files instead of the project's\n"
    "  --set NAME=VALUE  change a threshold, but not for fixed plans\n"
    "  --seed N          of noise, costs and packet loss (default: 1)\n"
    "  --default-only    run no fixed plan, and judge no ratio\n"
    "  --whole           extrapolate no run\n"
    "  --verbose         print the default's events\n"
    "  --plans           print each fixed plan's time, and with --verbose its events\n"
    "  --cache FILE      keep the best fixed plans there\n"
    "  --shards N --shard I  do only part I of N, counted from 1\n";

static const char *const verdict_names[] = {"ok", "FAILED: ", "CRASHED: "};
static const double factors[] = {0.25, 4};

static struct {
    struct simulation base;
    const char *files, *cache, *names[SCENARIOS_MAX];
    size_t names_count;
    uint32_t shard, shards;
    bool checks_thresholds, finds, takes_long, is_default_only, lists_plans, wants_help;
} command = {.base.seed = 1, .files = SCENARIO_FILES, .shard = 1, .shards = 1};

static struct scenarios scenarios;

/* What has been computed for each scenario with the command's policy. */
static struct result {
    bool has_best, has_outcome;
    struct best_plan best;
    struct outcome outcome;
} results[SCENARIOS_MAX];

/* ---------- input ---------- */

static int take_threshold(void *policy, const char *option, const char *text,
                          char why[OPTIONS_WHY_MAX])
{
    const size_t name_len = strcspn(text, "=");
    char name[OPTIONS_WHY_MAX], *end;

    text_format(name, sizeof name, "%.*s", (int)name_len, text);
    double *threshold = policy_find(policy, name);

    if (threshold && text[name_len]) {
        *threshold = strtod(text + name_len + 1, &end);
        if (!*end && *threshold >= policy_value_min && *threshold <= policy_value_max)
            return 0;
    }
    text_format(why, OPTIONS_WHY_MAX,
                "%s %s: expected a threshold of policy.h, '=', and a number from %g to %g", option,
                text, policy_value_min, policy_value_max);
    return -1;
}

static void read_command(char **words)
{
    const struct option table[] = {
        {"--thresholds", .given = &command.checks_thresholds},
        {"--find", .given = &command.finds},
        {"--long", .given = &command.takes_long},
        {"--files", .text = &command.files},
        {"--set", .take = take_threshold},
        {"--seed", .number = &command.base.seed, .max = UINT32_MAX},
        {"--default-only", .given = &command.is_default_only},
        {"--whole", .given = &command.base.is_whole},
        {"--verbose", .given = &command.base.is_verbose},
        {"--plans", .given = &command.lists_plans},
        {"--cache", .text = &command.cache},
        {"--shard", .number = &command.shard, .min = 1, .max = SCENARIOS_MAX},
        {"--shards", .number = &command.shards, .min = 1, .max = SCENARIOS_MAX},
        {"--help", .given = &command.wants_help},
        {.name = NULL}};
    struct options options = {.program = "sim_scenarios",
                              .tables = {table},
                              .context = &command.base.policy,
                              .operands = command.names,
                              .operands_max = SCENARIOS_MAX};
    char why[OPTIONS_WHY_MAX];

    command.base.policy = policy_default;
    if (options_read(&options, words, why) < 0)
        errx(BAD_USAGE, "%s", why);
    if (command.shard > command.shards)
        errx(BAD_USAGE, "--shard is %u (allowed: 1 to --shards, which is %u)", command.shard,
             command.shards);
    command.names_count = options.operands_count;
}

static void read_scenarios(void)
{
    static struct scenario all[SCENARIOS_MAX];
    static char text[FILE_LEN_MAX];
    char why[SCENARIO_WHY_MAX];
    glob_t paths;

    scenarios = (struct scenarios){.all = all, .cap = SCENARIOS_MAX};
    if (glob(command.files, 0, NULL, &paths) != 0)
        errx(BAD_USAGE, "no file matches %s", command.files);
    for (char **path = paths.gl_pathv; *path; path++) {
        FILE *file = fopen(*path, "r");
        const size_t len = file ? fread(text, 1, sizeof text, file) : 0;

        if (!file || ferror(file))
            err(BAD_USAGE, "cannot read %s", *path);
        fclose(file);
        if (len == sizeof text)
            errx(BAD_USAGE, "%s must be shorter than %zu bytes", *path, sizeof text);
        if (!scenarios_parse(&scenarios, *path, text, len, why))
            errx(BAD_USAGE, "%s", why);
    }
    globfree(&paths);
}

static void check_names(bool are_thresholds)
{
    const size_t count = are_thresholds ? POLICY_COUNT : scenarios.count;

    for (size_t n = 0; n < command.names_count; n++) {
        bool is_known = false;

        for (size_t i = 0; i < count; i++)
            is_known |=
                fnmatch(command.names[n],
                        are_thresholds ? policy_thresholds[i].name : scenarios.all[i].name, 0) == 0;
        if (!is_known)
            errx(BAD_USAGE, "no %s is called '%s'", are_thresholds ? "threshold" : "scenario",
                 command.names[n]);
    }
}

/* Call it once for each item in turn, since it deals the selected ones out to the shards. */
static bool selects(const char *name, bool is_default)
{
    static uint32_t selected;
    bool is_named = command.names_count == 0 && is_default;

    for (size_t n = 0; n < command.names_count; n++)
        is_named |= fnmatch(command.names[n], name, 0) == 0;
    return is_named && selected++ % command.shards + 1 == command.shard;
}

/* ---------- runs ---------- */

static struct simulation simulation_of(const struct scenario *scenario)
{
    struct simulation simulation = command.base;

    simulation.scenario = scenario;
    return simulation;
}

static const struct best_plan *best_of(const struct scenario *scenario)
{
    const struct simulation simulation = simulation_of(scenario);
    struct result *result = &results[scenario - scenarios.all];
    struct best_plan *best = &result->best;

    if (command.is_default_only)
        return NULL;
    if (result->has_best)
        return best;
    result->has_best = true;
    if (command.cache && !command.lists_plans && cache_find(command.cache, &simulation, best))
        return best;
    *best = fixed_find_best(&simulation, command.lists_plans);
    if (command.cache && !best->failure[0] && !cache_add(command.cache, &simulation, best))
        err(BAD_USAGE, "cannot write %s", command.cache);
    return best;
}

static const struct outcome *outcome_of(const struct scenario *scenario)
{
    const struct simulation simulation = simulation_of(scenario);
    struct result *result = &results[scenario - scenarios.all];

    if (!result->has_outcome)
        result->outcome = simulation_run(&simulation);
    result->has_outcome = true;
    return &result->outcome;
}

static struct verdict judge_default(const struct scenario *scenario)
{
    const struct outcome *outcome = outcome_of(scenario);

    return verdict_of(scenario, outcome, best_of(scenario));
}

static struct verdict judge_changed(const struct scenario *scenario, const char *threshold,
                                    double factor)
{
    struct simulation simulation = simulation_of(scenario);
    double *value = policy_find(&simulation.policy, threshold);

    assert(value);
    *value = fmin(fmax(*value * factor, policy_value_min), policy_value_max);
    const struct outcome outcome = simulation_run(&simulation);

    return verdict_of(scenario, &outcome, best_of(scenario));
}

static double children_cpu_s(void)
{
    struct tms used;

    times(&used);
    return (double)(used.tms_cutime + used.tms_cstime) / (double)sysconf(_SC_CLK_TCK);
}

/* ---------- commands, which return the number of failures ---------- */

static uint32_t print_row(const struct scenario *scenario)
{
    const double start_s = children_cpu_s();
    const struct outcome *outcome = outcome_of(scenario);
    const double middle_s = children_cpu_s();
    const struct best_plan *best = best_of(scenario);
    const struct verdict verdict = judge_default(scenario);
    char plan[PLAN_TEXT_MAX], ratio[TEXT_NUMBER_MAX] = "-";

    if (best)
        text_format(ratio, sizeof ratio, "%.3f", outcome->time_ns / best->time_ns);
    printf("%-26s ", scenario->name);
    if (!outcome->failure[0]) {
        printf("%-20s %8.1f%c %8.2f %5u %9u %6.1f  %-20s %6s %5.2f+%-5.2f ",
               observed_plan_text(&outcome->final, outcome->round_steps, plan),
               outcome->time_ns / 1e9, outcome->simulated_part < 1 ? '~' : ' ',
               verdict_speed_up(scenario, outcome), (unsigned)outcome->views,
               (unsigned)outcome->transfers, outcome->pause_ns / 1e9, best ? best->text : "-",
               ratio, middle_s - start_s, children_cpu_s() - middle_s);
    }
    printf("%s%s\n", verdict_names[verdict.kind], verdict.why);
    return verdict.kind != VERDICT_PASSED;
}

static uint32_t print_table(void)
{
    uint32_t failures = 0;

    printf("%-26s %-20s %8s  %8s %5s %9s %6s  %-20s %6s %s\n", "scenario", "default", "seconds",
           "speed-up", "views", "transfers", "pause", "best fixed", "ratio", "CPU seconds");
    for (const struct scenario *at = scenarios.all; at < scenarios.all + scenarios.count; at++)
        if (selects(at->name, at->is_long == command.takes_long))
            failures += print_row(at);
    return failures;
}

static uint32_t check_threshold(const char *threshold, double factor, const char *name)
{
    const struct scenario *scenario = scenarios_find(&scenarios, name);

    printf("%-26s x%-4g %-26s ", threshold, factor, name);
    if (!scenario) {
        printf("FAILED: there is no such scenario\n");
        return 1;
    }
    const struct verdict before = judge_default(scenario);

    if (before.kind != VERDICT_PASSED) {
        printf("%swith the default value, %s\n", verdict_names[before.kind], before.why);
        return 1;
    }
    const struct verdict after = judge_changed(scenario, threshold, factor);

    if (after.kind == VERDICT_PASSED)
        printf("FAILED: the scenario still passes\n");
    else
        printf("%s: %s\n", after.kind == VERDICT_FAILED ? "ok" : "CRASHED", after.why);
    return after.kind != VERDICT_FAILED;
}

static uint32_t find_scenarios(const char *threshold, double factor)
{
    bool is_found = false;

    for (const struct scenario *at = scenarios.all; at < scenarios.all + scenarios.count; at++) {
        if (at->is_long != command.takes_long || judge_default(at).kind != VERDICT_PASSED)
            continue;
        const struct verdict verdict = judge_changed(at, threshold, factor);

        if (verdict.kind != VERDICT_PASSED)
            printf("%-26s x%-4g %-26s %s%s\n", threshold, factor, at->name,
                   verdict.kind == VERDICT_CRASHED ? "CRASHED: " : "", verdict.why);
        is_found |= verdict.kind == VERDICT_FAILED;
    }
    if (!is_found)
        printf("%-26s x%-4g fails no scenario\n", threshold, factor);
    return !is_found;
}

static uint32_t vary_thresholds(void)
{
    uint32_t failures = 0;

    for (const struct policy_threshold *at = policy_thresholds;
         at < policy_thresholds + POLICY_COUNT; at++) {
        const char *const names[] = {at->quarter_scenario, at->quadruple_scenario};

        if (!selects(at->name, true))
            continue;
        for (size_t i = 0; i < sizeof factors / sizeof *factors; i++)
            failures += command.finds ? find_scenarios(at->name, factors[i])
                                      : check_threshold(at->name, factors[i], names[i]);
    }
    return failures;
}

int main(int argc, char **argv)
{
    read_command(argv + (argc > 0));
    if (command.wants_help) {
        fputs(usage, stdout);
        return 0;
    }
    const bool varies_thresholds = command.checks_thresholds || command.finds;

    /* Members allocate vectors in each step, and fresh pages would cost more than the step. */
    mallopt(M_MMAP_THRESHOLD, KEPT_HEAP_LEN);
    mallopt(M_TRIM_THRESHOLD, -1);
    read_scenarios();
    check_names(varies_thresholds);
    const uint32_t failures = varies_thresholds ? vary_thresholds() : print_table();

    printf("%u failed; %.1f s of CPU\n", failures, children_cpu_s());
    return failures > 0;
}
