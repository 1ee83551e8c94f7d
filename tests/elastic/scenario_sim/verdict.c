/* SPDX-License-Identifier: MIT */
#include "verdict.h"

#include <cluster/util/text.h>

#include <math.h>

/* What a run has shown of an expectation's subject: either three sets, or a number. */
struct finding {
    uint32_t named, final, ever;
    double number;
};

static struct finding find(const struct scenario *scenario, const struct outcome *outcome,
                           const struct expectation *expectation)
{
    const struct observed_plan *final = &outcome->final;
    const uint32_t value = expectation->value;

    switch (expectation->subject) {
    case EXPECT_MODE:
        return (struct finding){1u << value, 1u << final->mode, outcome->modes, 0};
    case EXPECT_CODEC:
        return (struct finding){1u << value, 1u << final->codec, outcome->codecs, 0};
    case EXPECT_OVERLAP:
        return (struct finding){1u << value, 1u << final->overlaps, outcome->overlaps, 0};
    case EXPECT_WORKS:
        return (struct finding){value, final->working, outcome->worked, 0};
    case EXPECT_STANDS_BY: /* a member that is being measured again still has no share */
        return (struct finding){value, outcome->stood_by & ~final->working, outcome->stood_by, 0};
    case EXPECT_MEMBERS:
        return (struct finding){.number = final->members};
    case EXPECT_BATCH:
        return (struct finding){.number = final->batch};
    case EXPECT_VIEWS:
        return (struct finding){.number = (double)outcome->views};
    case EXPECT_TRANSFERS:
        return (struct finding){.number = (double)outcome->transfers};
    case EXPECT_ROUND_STEPS:
        return (struct finding){.number = outcome->round_steps};
    case EXPECT_PAUSE:
        return (struct finding){.number = outcome->pause_ns / 1e9};
    case EXPECT_SPEED_UP:
        break;
    }
    return (struct finding){.number = verdict_speed_up(scenario, outcome)};
}

static bool is_met(const struct expectation *expectation, struct finding found)
{
    if (expectation->subject >= EXPECT_MEMBERS)
        return found.number >= expectation->range.least && found.number <= expectation->range.most;
    return (found.named & (expectation->is_never ? found.ever : ~found.final)) == 0;
}

/* Returns the text, to which the caller appends a further reason. */
static char *fail(struct verdict *verdict)
{
    if (verdict->kind == VERDICT_FAILED)
        text_append(verdict->why, sizeof verdict->why, "; ");
    verdict->kind = VERDICT_FAILED;
    return verdict->why;
}

struct verdict verdict_of(const struct scenario *scenario, const struct outcome *outcome,
                          const struct best_plan *best)
{
    const char *failure = best && !outcome->failure[0] ? best->failure : outcome->failure;
    struct verdict verdict = {.kind = VERDICT_PASSED};
    char plan[PLAN_TEXT_MAX];

    if (failure[0]) {
        verdict.kind = VERDICT_CRASHED;
        text_format(verdict.why, sizeof verdict.why, "%s", failure);
        return verdict;
    }
    if (best && outcome->time_ns > scenario->ratio_max * best->time_ns)
        text_append(fail(&verdict), sizeof verdict.why, "the ratio %.3f exceeds %g",
                    outcome->time_ns / best->time_ns, scenario->ratio_max);
    if (!outcome_is_allowed(outcome, scenario))
        text_append(fail(&verdict), sizeof verdict.why,
                    "%.0f steps used a plan that is not allowed (%s)", outcome->forbidden_steps,
                    observed_plan_text(&outcome->forbidden, 0, plan));
    for (uint32_t i = 0; i < scenario->expectations_count; i++) {
        const struct expectation *expectation = &scenario->expectations[i];
        const struct finding found = find(scenario, outcome, expectation);

        if (is_met(expectation, found))
            continue;
        text_append(fail(&verdict), sizeof verdict.why, "expected %s", expectation->text);
        if (expectation->subject >= EXPECT_MEMBERS)
            text_append(verdict.why, sizeof verdict.why, ", found %.4g", found.number);
    }
    return verdict;
}

double verdict_speed_up(const struct scenario *scenario, const struct outcome *outcome)
{
    double alone_ns = (double)INFINITY;

    for (uint32_t idx = 0; idx < scenario->machines_count; idx++) {
        const struct scenario_machine *machine = &scenario->machines[idx];
        const double step_ns =
            scenario->job.batch * scenario_sample_ns(scenario, idx) + (double)machine->optimizer_ns;

        alone_ns = fmin(alone_ns, (double)machine->first_pass_ns + scenario->job.steps * step_ns);
    }
    return alone_ns / outcome->time_ns;
}
