/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/plan/policy.h>

#include <string.h>

#define DEFAULT(name, value, ...) .name = (value),
const struct policy policy_default = {POLICY_THRESHOLDS(DEFAULT)};

#define DESCRIBE(name, value, unit, quarter, quadruple)                                            \
    {#name, unit, quarter, quadruple, offsetof(struct policy, name)},
const struct policy_threshold policy_thresholds[POLICY_COUNT] = {POLICY_THRESHOLDS(DESCRIBE)};

double *policy_find(struct policy *policy, const char *name)
{
    for (size_t i = 0; i < POLICY_COUNT; i++)
        if (strcmp(policy_thresholds[i].name, name) == 0)
            return (void *)((char *)policy + policy_thresholds[i].offset);
    return NULL;
}
