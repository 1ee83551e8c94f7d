/* SPDX-License-Identifier: MIT */
#ifndef TESTS_RDT_USUAL_H
#define TESTS_RDT_USUAL_H

/*
 * The congestion control of endpoints whose test does not ask for one.  It is named by the
 * environment, RDT_TEST_CC=cubic, so that ctest runs the same programs under every algorithm.
 */

#include <check.h>
#include <rdt/rdt.h>
#include <stdlib.h>
#include <string.h>

enum {
    USUAL_WINDOW = 64 << 10, /* RDT_CC_FIXED: a megabyte is under way for a while with it */
};

static inline enum rdt_cc usual_cc(enum rdt_cc asked)
{
    const char *wanted = getenv("RDT_TEST_CC");

    if (asked != RDT_CC_AUTO || !wanted)
        return asked;
    for (int i = 0; i <= RDT_CC_MAX; i++) {
        const char *name = rdt_cc_name((enum rdt_cc)i);

        if (name && strcmp(name, wanted) == 0)
            return (enum rdt_cc)i;
    }
    ck_abort_msg("RDT_TEST_CC: no such congestion control: %s", wanted);
}

static inline void usual_config(struct rdt_config *config)
{
    const bool was_asked = config->cc != RDT_CC_AUTO;

    config->cc = usual_cc(config->cc);
    if (getenv("RDT_TEST_ENCRYPTED"))
        config->key = (const uint8_t *)"the key of every test endpoint.";
    if (!was_asked && config->fixed_window == 0)
        config->fixed_window = USUAL_WINDOW;
}

/* 30 % of loss leave an algorithm that yields to each a window of two.  A transfer takes long
 * enough then to meet a burst of losses that lasts as long as a dead peer's silence. */
static inline bool usual_is_slow(void)
{
    return usual_cc(RDT_CC_AUTO) == RDT_CC_CUBIC;
}

#endif
